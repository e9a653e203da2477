//! The commands of the beanstalkd protocol, and the parser of one command line. No I/O.

use bessemer_model::QueueName;

pub(super) const TUBE_NAME_BYTES_MAX: usize = 200;

macro_rules! verbs {
    ($($verb:ident = $word:literal,)+) => {
        /// The first word of a command.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub(super) enum Verb {
            $($verb,)+
        }

        impl Verb {
            /// In the order of their counters in `stats`.
            pub const ALL: &[Verb] = &[$(Verb::$verb,)+];

            pub const fn word(self) -> &'static str {
                match self {
                    $(Verb::$verb => $word,)+
                }
            }
        }
    };
}

verbs! {
    Put = "put",
    Peek = "peek",
    PeekReady = "peek-ready",
    PeekDelayed = "peek-delayed",
    PeekBuried = "peek-buried",
    Reserve = "reserve",
    ReserveWithTimeout = "reserve-with-timeout",
    Delete = "delete",
    Release = "release",
    Use = "use",
    Watch = "watch",
    Ignore = "ignore",
    Bury = "bury",
    Kick = "kick",
    Touch = "touch",
    Stats = "stats",
    StatsJob = "stats-job",
    StatsTube = "stats-tube",
    ListTubes = "list-tubes",
    ListTubeUsed = "list-tube-used",
    ListTubesWatched = "list-tubes-watched",
    PauseTube = "pause-tube",
    ReserveJob = "reserve-job",
    KickJob = "kick-job",
    Quit = "quit",
}

/// The arguments of `put`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Put {
    pub priority: u32,
    pub delay_s: u32,
    pub ttr_s: u32,
    /// The length of the body, without its CRLF.
    pub bytes: u32,
}

/// A command that has no body. `job` is a job id as the client sent it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Command {
    Peek { job: u64 },
    PeekReady,
    PeekDelayed,
    PeekBuried,
    Reserve { timeout_s: Option<u32> },
    ReserveJob { job: u64 },
    Delete { job: u64 },
    Release { job: u64, priority: u32, delay_s: u32 },
    Use { tube: QueueName },
    Watch { tube: QueueName },
    Ignore { tube: QueueName },
    Bury { job: u64, priority: u32 },
    Kick { count_max: u32 },
    KickJob { job: u64 },
    Touch { job: u64 },
    Stats,
    StatsJob { job: u64 },
    StatsTube { tube: QueueName },
    ListTubes,
    ListTubeUsed,
    ListTubesWatched,
    PauseTube { tube: QueueName, delay_s: u32 },
    Quit,
}

/// What a command line contains.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Line {
    Put(Put),
    Command(Verb, Command),
    BadFormat,
    Unknown,
}

/// Whether a queue's name is also a tube's.
pub(super) fn is_tube_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"+/;.$_()-".contains(&byte);
    (1..=TUBE_NAME_BYTES_MAX).contains(&name.len())
        && !name.starts_with('-')
        && name.bytes().all(is_allowed)
}

/// Parses a line without its CRLF.
pub(super) fn parse(line: &[u8]) -> Line {
    let (word, rest) = split_word(line);
    let Some(&verb) = Verb::ALL.iter().find(|verb| verb.word().as_bytes() == word) else {
        return Line::Unknown;
    };
    let mut arguments = Arguments(rest);
    match arguments.of(verb) {
        Some(parsed) if arguments.0.is_empty() => parsed,
        // beanstalkd recognizes these words only with a space after them.
        None if rest.is_empty() && !is_known_alone(verb) => Line::Unknown,
        _ => Line::BadFormat,
    }
}

fn is_known_alone(verb: Verb) -> bool {
    use Verb::{PauseTube, ReserveJob, ReserveWithTimeout, StatsJob, StatsTube};
    matches!(verb, PauseTube | ReserveJob | ReserveWithTimeout | StatsJob | StatsTube)
}

/// Splits before the first space.
fn split_word(text: &[u8]) -> (&[u8], &[u8]) {
    text.split_at(text.iter().position(|byte| *byte == b' ').unwrap_or(text.len()))
}

/// The rest of a line: empty, or starting with a space.
struct Arguments<'a>(&'a [u8]);

impl<'a> Arguments<'a> {
    fn of(&mut self, verb: Verb) -> Option<Line> {
        let command = match verb {
            Verb::Put => {
                return Some(Line::Put(Put {
                    priority: self.number()?,
                    delay_s: self.number()?,
                    ttr_s: self.number()?,
                    bytes: self.number()?,
                }));
            }
            Verb::Peek => Command::Peek { job: self.number()? },
            Verb::PeekReady => Command::PeekReady,
            Verb::PeekDelayed => Command::PeekDelayed,
            Verb::PeekBuried => Command::PeekBuried,
            Verb::Reserve => Command::Reserve { timeout_s: None },
            Verb::ReserveWithTimeout => Command::Reserve { timeout_s: Some(self.number()?) },
            Verb::ReserveJob => Command::ReserveJob { job: self.number()? },
            Verb::Delete => Command::Delete { job: self.number()? },
            Verb::Release => Command::Release {
                job: self.number()?,
                priority: self.number()?,
                delay_s: self.number()?,
            },
            Verb::Use => Command::Use { tube: self.tube()? },
            Verb::Watch => Command::Watch { tube: self.tube()? },
            Verb::Ignore => Command::Ignore { tube: self.tube()? },
            Verb::Bury => Command::Bury { job: self.number()?, priority: self.number()? },
            Verb::Kick => Command::Kick { count_max: self.number()? },
            Verb::KickJob => Command::KickJob { job: self.number()? },
            Verb::Touch => Command::Touch { job: self.number()? },
            Verb::Stats => Command::Stats,
            Verb::StatsJob => Command::StatsJob { job: self.number()? },
            Verb::StatsTube => Command::StatsTube { tube: self.tube()? },
            Verb::ListTubes => Command::ListTubes,
            Verb::ListTubeUsed => Command::ListTubeUsed,
            Verb::ListTubesWatched => Command::ListTubesWatched,
            Verb::PauseTube => Command::PauseTube { tube: self.tube()?, delay_s: self.number()? },
            Verb::Quit => Command::Quit,
        };
        Some(Line::Command(verb, command))
    }

    /// What follows the next space, up to the one after it.
    fn word(&mut self) -> Option<&'a str> {
        let (word, rest) = split_word(self.0.strip_prefix(b" ")?);
        self.0 = rest;
        str::from_utf8(word).ok()
    }

    /// Decimal digits after one or more spaces.
    fn number<N: std::str::FromStr>(&mut self) -> Option<N> {
        while self.0.starts_with(b"  ") {
            self.0 = &self.0[1..];
        }
        self.word().filter(|word| !word.starts_with('+'))?.parse().ok()
    }

    fn tube(&mut self) -> Option<QueueName> {
        self.word().filter(|name| is_tube_name(name)).map(QueueName::new)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_unsigned_decimal_and_in_range() {
        let put = Put { priority: u32::MAX, delay_s: 7, ttr_s: 0, bytes: 1 };
        assert_eq!(parse(b"put 4294967295  007 0 1"), Line::Put(put));
        let delete = Line::Command(Verb::Delete, Command::Delete { job: u64::MAX });
        assert_eq!(parse(b"delete 18446744073709551615"), delete);
        for number in ["4294967296", "-1", "+1", "1x", "0x1", "1 ", "", "\t1", "1\0"] {
            assert_eq!(parse(format!("kick {number}").as_bytes()), Line::BadFormat, "{number}");
        }
    }

    #[test]
    fn tube_names_are_bounded_and_cannot_break_a_reply() {
        let longest = "a".repeat(TUBE_NAME_BYTES_MAX);
        assert!(is_tube_name(&longest) && is_tube_name("A9+/;.$_()-"));
        for name in ["", "-a", "a b", "a:b", "a\nb", "é", &format!("{longest}a")] {
            assert_eq!(parse(format!("use {name}").as_bytes()), Line::BadFormat, "{name}");
        }
    }
}
