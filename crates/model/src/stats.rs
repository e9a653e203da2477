//! Counters and histograms about messages and tasks.
//!
//! Not here: when they change (crate `engine`). Counters only grow, and wrap at no realistic rate.

use crate::Millis;
use crate::work::End;

/// Milliseconds of a UTC day.
pub const DAY_MS: u64 = 86_400_000;

/// The UTC day of a time, counted from 1970-01-01.
pub fn day_of(time: Millis) -> u64 {
    time.0 / DAY_MS
}

/// What has happened to the messages of a queue or a project.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Activity {
    /// New messages, whoever created them. A move between queues creates none.
    pub posted: u64,
    /// Messages deleted by an ack, by a reserve with delete or by their completed task, or pushed
    /// without a failed delivery. Clearing a queue acknowledges nothing.
    pub acked: u64,
    /// Reservations of a message that was released or whose reservation timed out, and push
    /// attempts after the first of a delivery. A touch is none.
    pub redelivered: u64,
    pub expired: u64,
    /// Messages moved to a dead letter queue, or reported in an error queue after their last retry.
    pub dead_lettered: u64,
    /// Push attempts that succeeded.
    pub push_delivered: u64,
    /// Push attempts that failed.
    pub push_failed: u64,
}

/// Tasks by how they ended. A retry is a task of its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct EndCounts {
    pub complete: u64,
    pub error: u64,
    pub timed_out: u64,
    pub cancelled: u64,
}

impl EndCounts {
    pub fn count(&mut self, end: End) {
        *match end {
            End::Complete => &mut self.complete,
            End::Error => &mut self.error,
            End::TimedOut => &mut self.timed_out,
            End::Cancelled => &mut self.cancelled,
        } += 1;
    }

    /// Errors and timeouts.
    pub fn failed(&self) -> u64 {
        self.error + self.timed_out
    }

    pub fn total(&self) -> u64 {
        self.complete + self.failed() + self.cancelled
    }
}

/// Inclusive upper bounds of a histogram's buckets. Stored rows depend on them.
pub const BUCKET_BOUNDS_MS: [u64; 20] = [
    5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 30_000, 60_000, 120_000, 300_000,
    600_000, 1_800_000, 3_600_000, 14_400_000, 86_400_000,
];

/// A distribution of durations. All fields are 0 while it is empty.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Histogram {
    /// Observations per bucket, not cumulative. The last bucket has no upper bound.
    pub buckets: [u64; BUCKET_BOUNDS_MS.len() + 1],
    pub sum_ms: u64,
    pub min_ms: u64,
    pub max_ms: u64,
}

impl Histogram {
    pub fn observe(&mut self, duration: Millis) {
        let ms = duration.0;
        let mut one = Histogram { sum_ms: ms, min_ms: ms, max_ms: ms, ..Histogram::default() };
        one.buckets[BUCKET_BOUNDS_MS.partition_point(|bound| *bound < ms)] = 1;
        self.merge(&one);
    }

    pub fn merge(&mut self, other: &Histogram) {
        if other.count() == 0 {
            return;
        }
        self.min_ms = if self.count() == 0 { other.min_ms } else { self.min_ms.min(other.min_ms) };
        self.max_ms = self.max_ms.max(other.max_ms);
        self.sum_ms = self.sum_ms.saturating_add(other.sum_ms);
        for (own, added) in self.buckets.iter_mut().zip(other.buckets) {
            *own += added;
        }
    }

    pub fn count(&self) -> u64 {
        self.buckets.iter().sum()
    }

    /// Estimates a percentile from 1 to 100 by linear interpolation in its bucket, within the
    /// smallest and largest observation. `None` if the histogram is empty.
    pub fn percentile(&self, percent: u64) -> Option<Millis> {
        // In hundredths of an observation.
        let mut rank = u128::from(self.count()) * u128::from(percent);
        for (index, count) in self.buckets.iter().enumerate() {
            let count = u128::from(*count) * 100;
            if count == 0 || rank > count {
                rank -= count;
                continue;
            }
            let low = index.checked_sub(1).map_or(0, |below| BUCKET_BOUNDS_MS[below]);
            let high = BUCKET_BOUNDS_MS.get(index).copied().unwrap_or(u64::MAX);
            let (low, high) = (low.max(self.min_ms), high.min(self.max_ms));
            let above = u128::from(high.saturating_sub(low)).saturating_mul(rank) / count;
            return Some(Millis(low + above as u64));
        }
        None
    }
}

/// Tasks that have ended. The histograms have only those that started.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct TaskTotals {
    pub ended: EndCounts,
    /// From the end of a task's delay to its first start.
    pub wait: Histogram,
    /// How long its worker ran, over all attempts.
    pub run: Histogram,
    /// Failures that an automatic retry or a redelivery followed, from cluster version 4.
    pub retried: u64,
    pub used: UsageTotals,
}

/// The sum of the attempts whose memory and CPU time were measured, from cluster version 6.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct UsageTotals {
    pub attempts: u64,
    /// The sum and the maximum of their peaks.
    pub memory_kib: u64,
    pub memory_kib_max: u64,
    pub cpu_ms: u64,
    pub run_ms: u64,
}

impl UsageTotals {
    /// Of one attempt; nothing unless both were measured.
    pub fn of(took: &crate::work::Took) -> UsageTotals {
        let measured = took.usage.peak_memory_kib.map(u64::from).zip(took.usage.cpu_ms);
        measured.map_or_else(UsageTotals::default, |(memory_kib, cpu_ms)| UsageTotals {
            attempts: 1,
            memory_kib,
            memory_kib_max: memory_kib,
            cpu_ms,
            run_ms: took.run.0,
        })
    }

    pub fn merge(&mut self, other: &UsageTotals) {
        self.attempts += other.attempts;
        self.memory_kib = self.memory_kib.saturating_add(other.memory_kib);
        self.memory_kib_max = self.memory_kib_max.max(other.memory_kib_max);
        self.cpu_ms = self.cpu_ms.saturating_add(other.cpu_ms);
        self.run_ms = self.run_ms.saturating_add(other.run_ms);
    }
}

impl TaskTotals {
    pub fn final_failures(&self) -> u64 {
        self.ended.failed().saturating_sub(self.retried)
    }

    pub fn merge(&mut self, other: &TaskTotals) {
        self.ended.complete += other.ended.complete;
        self.ended.error += other.ended.error;
        self.ended.timed_out += other.ended.timed_out;
        self.ended.cancelled += other.ended.cancelled;
        self.wait.merge(&other.wait);
        self.run.merge(&other.run);
        self.retried += other.retried;
        self.used.merge(&other.used);
    }
}

/// How far back a project's history goes, and in which steps.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StatsRange {
    Hour,
    Day,
}

impl StatsRange {
    pub const fn step(self) -> Millis {
        match self {
            StatsRange::Hour => Millis::from_secs(15),
            StatsRange::Day => Millis::from_secs(900),
        }
    }

    pub const fn step_count(self) -> u64 {
        match self {
            StatsRange::Hour => 240,
            StatsRange::Day => 96,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(durations: impl IntoIterator<Item = u64>) -> Histogram {
        let mut histogram = Histogram::default();
        for ms in durations {
            histogram.observe(Millis(ms));
        }
        histogram
    }

    #[test]
    fn a_bound_belongs_to_its_bucket() {
        let histogram = of([0, 5, 6, u64::MAX]);
        assert_eq!((&histogram.buckets[..3], histogram.buckets[20]), (&[2, 1, 0][..], 1));
        assert_eq!((histogram.min_ms, histogram.sum_ms), (0, u64::MAX));
    }

    #[test]
    fn percentiles_interpolate_within_the_observed_range() {
        let estimate = |histogram: Histogram| {
            [50, 95, 100].map(|percent| histogram.percentile(percent).map(|ms| ms.0))
        };
        assert_eq!(estimate(of([])), [None; 3]);
        assert_eq!(estimate(of([7_000])), [Some(7_000); 3]);
        assert_eq!(estimate(of([DAY_MS * 3])), [Some(DAY_MS * 3); 3]);
        assert_eq!(estimate(of(1..=1_000)), [Some(500), Some(950), Some(1_000)]);
    }
}
