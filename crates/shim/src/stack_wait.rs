//! Gives a loader time to print its stack, between SIGURG and SIGTERM.
//!
//! A timeout is most likely on a busy machine, so time that the loader spends waiting for a CPU
//! does not count.

use std::time::Duration;
use std::{fs, thread};

use crate::descendants::children;

const PERIOD: Duration = Duration::from_millis(25);
/// Periods in which the loader ran or was idle.
const PERIODS_NEEDED: usize = 10;
const WAIT_MAX: Duration = Duration::from_secs(3);

/// Of all threads of this process's children.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
struct Sample {
    cpu_ticks: u64,
    is_runnable: bool,
}

impl Sample {
    fn take() -> Sample {
        let processes = children("self").unwrap_or_default().into_iter();
        let threads = processes
            .flat_map(|pid| fs::read_dir(format!("/proc/{}/task", pid.as_raw_nonzero())))
            .flat_map(Iterator::flatten);
        let stats = threads.flat_map(|thread| fs::read(thread.path().join("stat")));
        stats.fold(Sample::default(), |sum, stat| sum.with(&String::from_utf8_lossy(&stat)))
    }

    fn with(self, stat: &str) -> Sample {
        // After the name come the state, ten other fields, and the user and system time.
        let mut fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
        let is_runnable = fields.next() == Some("R");
        let ticks: u64 = fields.skip(10).take(2).flat_map(str::parse::<u64>).sum();
        Sample { cpu_ticks: self.cpu_ticks + ticks, is_runnable: self.is_runnable || is_runnable }
    }
}

/// Takes 250 ms, or for a starved loader up to a quarter of `grace`.
pub(crate) fn wait(grace: Duration) {
    let later = std::iter::repeat_with(|| {
        thread::sleep(PERIOD);
        Sample::take()
    });
    consume(Sample::take(), later, grace);
}

fn consume(mut last: Sample, later: impl Iterator<Item = Sample>, grace: Duration) {
    let periods_max = (WAIT_MAX.min(grace / 4).as_millis() / PERIOD.as_millis()) as usize;
    let counts = |now: &Sample| {
        std::mem::replace(&mut last, *now).cpu_ticks != now.cpu_ticks || !now.is_runnable
    };
    later.take(periods_max.max(PERIODS_NEEDED)).filter(counts).take(PERIODS_NEEDED).for_each(drop);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn periods(grace_s: u64, at: impl Fn(u64) -> (u64, bool)) -> u64 {
        let mut count = 0;
        let samples = std::iter::repeat_with(|| {
            count += 1;
            let (cpu_ticks, is_runnable) = at(count);
            Sample { cpu_ticks, is_runnable }
        });
        consume(Sample::default(), samples, Duration::from_secs(grace_s));
        count
    }

    #[test]
    fn only_a_starved_loader_gets_more_time_and_that_is_bounded() {
        assert_eq!(periods(30, |_| (0, false)), 10, "idle");
        assert_eq!(periods(30, |period| (period, true)), 10, "busy");
        assert_eq!(periods(30, |period| (0, period <= 40)), 50, "starved for a second");
        assert_eq!([0, 4, 30].map(|grace_s| periods(grace_s, |_| (0, true))), [10, 40, 120]);
    }

    #[test]
    fn a_thread_may_have_any_name() {
        let sample = Sample::default().with("7 (a) S (b) R 1 7 7 0 -1 4194304 90 0 0 0 12 3 8 9");
        assert_eq!(sample, Sample { cpu_ticks: 15, is_runnable: true });
    }
}
