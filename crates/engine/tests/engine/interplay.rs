//! Random commands over push, FIFO and standard queues that feed each other, with transactions that
//! roll back and clock rewinds. The reference model has no push queues, so this checks only that
//! nothing faults, that caches decide nothing, and that no row or usage is left behind.

use bessemer_model::Millis;

use crate::operations::Chance;
use crate::world::World;

const QUEUES: [(&str, &str); 5] = [
    ("e", "life=20s"),
    ("f", "fifo dead=e/3 life=10s timeout=2s"),
    ("s", "sqs dead=e/2 life=5s timeout=0"),
    ("p", "multicast subs=a,b>f retries=0 errors=e life=10s"),
    ("u", "unicast fifo subs=a,b retries=1 delay=5s errors=f life=30s forever"),
];
/// A reservation is chosen among this many of the newest.
const RECENT: usize = 8;

struct Script {
    chance: Chance,
    /// Queue, message and reservation, by their names.
    held: Vec<(&'static str, String, String)>,
    messages: u64,
}

impl Script {
    fn message(&mut self) -> String {
        let chance = &mut self.chance;
        [
            "x",
            chance.pick(&["", "@j", "@j", "@k"]),
            chance.pick(&["", "", "", "+2s"]),
            chance.pick(&["", "", "~3s"]),
            chance.pick(&["", "", "!pri=0", "!pri=9000"]),
            chance.pick(&["", "", "!forever", "!ttr=4s", "!id=d"]),
        ]
        .concat()
    }

    /// A command, and the queue of the reservations that it may return.
    fn next(&mut self) -> (&'static str, String) {
        let (q, settings) = self.chance.pick(&QUEUES);
        let (other, _) = self.chance.pick(&QUEUES);
        let m = format!("m{}", self.messages.saturating_sub(self.chance.below(12)));
        let back = 1 + self.chance.below(self.held.len().min(RECENT) as u64) as usize;
        let (of, message, reservation) = self.held[self.held.len() - back].clone();
        let held = format!("{message}:{reservation}");
        let line = match self.chance.below(40) {
            0..=6 => format!("post {q} {} {} {}", self.message(), self.message(), self.message()),
            7..=9 => {
                let rest = self.chance.pick(&["", "for 0", "for 9s", "for 9s attempt a"]);
                format!("receive {q} 3 {rest}")
            }
            10 => format!("reserve {q} 2 {}", self.chance.pick(&["", "delete"])),
            11 => format!("reserve-any {q} {other}"),
            12 => format!("reserve-id {q} {m}"),
            13..=16 => format!("dispatch {q} a=2 b=2"),
            17..=19 => format!("dispatch {of} {held}={}", self.chance.pick(&[200, 202, 500, 500])),
            20..=22 => format!("change {of} bury:{held}:{}", self.chance.pick(&["-", "7"])),
            23 => format!("change {of} release:{held}:{}", self.chance.pick(&["-:2s", "7:0"])),
            24 => format!("change {of} hide:{held}:{}", self.chance.pick(&["0", "20s"])),
            25 => format!("change {of} delete:{held}"),
            26 => format!("undo {of} {held}"),
            27 => format!("change {q} {}:{m}", self.chance.pick(&["kick", "remove"])),
            28 => format!("ack {q} {m}"),
            29 | 30 => format!("kick {q} 2"),
            31 => format!("pause-queue {q} {} must-exist", self.chance.pick(&["0", "3s"])),
            32..=34 => format!("redrive {q} {m}>{other}"),
            35 => {
                let post = self.message();
                format!("tx post {q} {post} ; reserve {q} 2 ; clear {other} ; ack {q} m0")
            }
            36 => format!("{} {q}", self.chance.pick(&["stats", "states", "clear"])),
            37 => format!("put {q} {settings}"),
            38 => format!("peek {q} 9"),
            _ => "sweep".into(),
        };
        (q, line)
    }

    /// Notes the names in an answer.
    fn hear(&mut self, queue: &'static str, answer: &str) {
        let mut message = "m0";
        for word in answer.split([' ', ',', '[', ']', ';']) {
            let number = |letter: char| word.strip_prefix(letter)?.parse::<u64>().ok();
            if let Some(number) = number('m') {
                (message, self.messages) = (word, self.messages.max(number));
            } else if number('r').is_some() {
                self.held.push((queue, message.into(), word.into()));
            }
        }
    }
}

fn run(seed: u64) {
    let (mut warm, mut cold) = (World::new(), World::new());
    let mut say = |now: u64, line: &str| {
        warm.set_time(Millis(now));
        cold.set_time(Millis(now));
        cold.engine.clear_caches();
        let answer = warm.say(line);
        assert_eq!(answer, cold.say(line), "seed {seed}: {line}");
        if warm.engine.applied().index.0 % 50 == 49 {
            warm.assert_invariants(&format!("seed {seed}: {line}"));
        }
        answer
    };
    for (queue, settings) in QUEUES {
        let answer = say(0, &format!("put {queue} {settings}"));
        assert!(answer.starts_with("created"), "{queue}: {answer}");
    }
    let held = vec![("e", "m0".into(), "r0".into())];
    let (mut script, mut now) = (Script { chance: Chance(seed), held, messages: 0 }, 0);
    for _ in 0..1000 {
        now += script.chance.pick(&[0, 0, 100, 500]);
        if script.chance.one_in(200) {
            say(now, &format!("rewind {}", script.chance.below(now + 1)));
        }
        let (queue, line) = script.next();
        let answer = say(now, &line);
        script.hear(queue, &answer);
    }
    for (queue, _) in QUEUES {
        say(now, &format!("delete {queue}"));
    }
    let usage = say(now, "usage");
    assert!(usage.starts_with("0 bytes, 0 messages, 0 queues"), "seed {seed}: {usage}");
    say(now, "drop-project");
    for _ in 0..100 {
        say(now + 86_400_000, "sweep");
    }
    assert_eq!(say(now + 86_400_000, "rows"), "L 1, n 1", "seed {seed}");
}

#[test]
fn queues_that_feed_each_other_never_fault_and_leave_nothing_behind() {
    (0..crate::rounds(10, 200)).for_each(run);
}
