//! Figures of a bench run: counted by all clients together, shown.
//!
//! Not here: what is measured (`client.rs`). Times are kept in microseconds.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use serde::Serialize;

use super::QueueArgs;

/// Longest time a histogram tells apart from longer ones: a minute.
const TIME_US_MAX: u64 = 60_000_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    Post,
    Reserve,
    Delete,
}

const STEPS: [(Step, &str); 3] =
    [(Step::Post, "post"), (Step::Reserve, "reserve"), (Step::Delete, "delete")];

/// The figures of all clients: each its own would take 400 KiB, and time from what is measured.
#[derive(Clone)]
pub struct Tally {
    figures: Arc<Mutex<Figures>>,
    /// What ends in this time counts.
    pub time: Range<Instant>,
}

impl Tally {
    pub fn new(time: Range<Instant>) -> Tally {
        Tally { figures: Arc::new(Mutex::new(Figures::new())), time }
    }

    /// Has `note` count what has ended `at` that moment, if that is measured.
    pub fn count(&self, at: Instant, note: impl FnOnce(&mut Figures)) {
        if self.time.contains(&at) {
            note(&mut self.lock());
        }
    }

    /// The same for what ends now, also after the measured time: what hangs until then is not to be left out.
    pub fn count_late(&self, note: impl FnOnce(&mut Figures)) {
        if Instant::now() >= self.time.start {
            note(&mut self.lock());
        }
    }

    fn lock(&self) -> MutexGuard<'_, Figures> {
        self.figures.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// What was counted.
pub struct Figures {
    cycles: u64,
    messages: u64,
    /// Cycles whose reserve gave fewer messages than were asked for.
    short: u64,
    errors: BTreeMap<&'static str, u64>,
    times_us: [Histogram<u64>; 3],
}

impl Figures {
    fn new() -> Figures {
        let empty = || {
            let mut histogram =
                Histogram::new_with_max(TIME_US_MAX, 3).expect("the bounds are valid");
            histogram.auto(false);
            histogram
        };
        let times_us = [empty(), empty(), empty()];
        Figures { cycles: 0, messages: 0, short: 0, errors: BTreeMap::new(), times_us }
    }

    pub fn cycle(&mut self, messages: usize, short: bool) {
        self.cycles += 1;
        self.messages += messages as u64;
        self.short += u64::from(short);
    }

    pub fn error(&mut self, class: &'static str) {
        *self.errors.entry(class).or_default() += 1;
    }

    pub fn step(&mut self, step: Step, took: Duration) {
        let us = u64::try_from(took.as_micros()).unwrap_or(TIME_US_MAX);
        self.times_us[step as usize].saturating_record(us);
    }
}

/// The result, as JSON shows it.
#[derive(Debug, Serialize)]
pub struct Report {
    pub clients: usize,
    pub batch: usize,
    pub body_bytes: usize,
    pub queues: usize,
    pub nodes: usize,
    pub secs: f64,
    /// Loops of post, reserve and delete, each of up to `batch` messages.
    pub cycles: u64,
    pub cycles_per_s: f64,
    pub messages_per_s: f64,
    pub short_reserves: u64,
    pub errors: BTreeMap<&'static str, u64>,
    pub steps: BTreeMap<&'static str, Times>,
}

/// Milliseconds an answer took.
#[derive(Debug, Serialize)]
pub struct Times {
    pub count: u64,
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub p999_ms: f64,
    pub max_ms: f64,
}

impl Report {
    pub fn new(args: &QueueArgs, nodes: usize, tally: &Tally) -> Report {
        let (figures, secs) = (tally.lock(), (tally.time.end - tally.time.start).as_secs_f64());
        let steps = STEPS.iter().map(|(step, name)| {
            let times = &figures.times_us[*step as usize];
            let ms = |us: u64| us as f64 / 1000.0;
            let times = Times {
                count: times.len(),
                p50_ms: ms(times.value_at_quantile(0.50)),
                p99_ms: ms(times.value_at_quantile(0.99)),
                p999_ms: ms(times.value_at_quantile(0.999)),
                max_ms: ms(times.max()),
            };
            (*name, times)
        });
        Report {
            clients: args.clients,
            batch: args.batch,
            body_bytes: args.size,
            queues: args.queues,
            nodes,
            secs: (secs * 1000.0).round() / 1000.0,
            cycles: figures.cycles,
            cycles_per_s: (figures.cycles as f64 / secs).round(),
            messages_per_s: (figures.messages as f64 / secs).round(),
            short_reserves: figures.short,
            errors: figures.errors.clone(),
            steps: steps.collect(),
        }
    }

    pub fn json(&self) -> anyhow::Result<String> {
        Ok(serde_json::to_string(self)?)
    }

    pub fn text(&self) -> String {
        let mut text = format!(
            "{} clients, batch {}, {} bytes, {} queues, {} nodes, {:.1} s\n\
             {:.0} cycles/s, {:.0} messages/s\n",
            self.clients,
            self.batch,
            self.body_bytes,
            self.queues,
            self.nodes,
            self.secs,
            self.cycles_per_s,
            self.messages_per_s
        );
        text += &format!("{:8} {:>9} {:>9} {:>9} {:>9}\n", "ms", "p50", "p99", "p99.9", "max");
        for (_, name) in STEPS {
            let times = &self.steps[name];
            text += &format!(
                "{name:8} {:9.2} {:9.2} {:9.2} {:9.2}\n",
                times.p50_ms, times.p99_ms, times.p999_ms, times.max_ms
            );
        }
        if self.short_reserves > 0 {
            text += &format!("short reserves: {}\n", self.short_reserves);
        }
        for (class, count) in &self.errors {
            text += &format!("errors, {class}: {count}\n");
        }
        text.trim_end().to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_hangs_beyond_the_measured_time_can_count_and_what_is_before_it_cannot() {
        let (now, hour) = (Instant::now(), Duration::from_secs(3600));
        for (from, counted) in [(now, 1), (now + hour, 0)] {
            let tally = Tally::new(from..from);
            tally.count_late(|figures| figures.error("connection lost"));
            assert_eq!(tally.lock().errors.len(), counted);
        }
    }

    #[test]
    fn what_ends_in_the_measured_time_counts() {
        let begun = Instant::now();
        let at = |secs| begun + Duration::from_secs(secs);
        let tally = Tally::new(at(1)..at(3));
        for (secs, us) in [(0, 9_000), (1, 1_000), (2, 3_000), (3, 9_000)] {
            tally.clone().count(at(secs), |figures| {
                figures.cycle(2, false);
                figures.step(Step::Reserve, Duration::from_micros(us));
                figures.error("503 not done");
            });
        }
        let args = QueueArgs {
            clients: 2,
            grpc: false,
            sqs: false,
            beanstalkd: Vec::new(),
            batch: 2,
            size: 1,
            queues: 1,
            connections: None,
            rate: None,
            secs: 1,
            warmup_secs: 0,
            patience_ms: 1,
            keep: false,
        };
        let report = Report::new(&args, 3, &tally);
        assert_eq!((report.cycles, report.cycles_per_s, report.messages_per_s), (2, 1.0, 2.0));
        assert_eq!(report.errors["503 not done"], 2);
        let times = &report.steps["reserve"];
        assert_eq!(times.count, 2);
        assert!((0.999..1.01).contains(&times.p50_ms), "{times:?}");
        assert!((2.99..3.01).contains(&times.max_ms), "{times:?}");
    }
}
