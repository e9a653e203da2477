//! When the cycles of one client begin.
//!
//! Invariant: a cycle that begins late, because the one before took too long, has waited since it was due:
//! else a slow server would slow its own measurement down ("coordinated omission", wrk2).

use std::time::{Duration, Instant};

use super::QueueArgs;

pub struct Pace {
    /// Time between the beginnings of two cycles; `None` for as soon as possible.
    gap: Option<Duration>,
    due: Instant,
}

impl Pace {
    /// Of the client `number`. All clients together keep the rate of `args`, each in its turn.
    pub fn new(args: &QueueArgs, begun: Instant, number: usize) -> Pace {
        let gap = args
            .rate
            .map(|rate| Duration::from_secs_f64((args.clients * args.batch) as f64 / rate as f64));
        let share = number as f64 / args.clients as f64;
        Pace { gap, due: begun + gap.unwrap_or_default().mul_f64(share) }
    }

    /// Waits until the next cycle is due; gives the moment from which it counts.
    pub async fn next(&mut self) -> Instant {
        let Some(gap) = self.gap else { return Instant::now() };
        let due = self.due;
        self.due += gap;
        if due <= Instant::now() {
            return due;
        }
        tokio::time::sleep_until(due.into()).await;
        // Timers are late by up to a millisecond, for which the server can do nothing.
        Instant::now()
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: QueueArgs,
    }

    fn args(words: &str) -> QueueArgs {
        Line::parse_from(std::iter::once("bench").chain(words.split(' '))).args
    }

    #[tokio::test]
    async fn clients_take_turns_and_what_is_late_has_waited() {
        let args = args("--clients 4 --batch 10 --rate 4000");
        let long_ago = Instant::now() - Duration::from_secs(60);
        let mut third = Pace::new(&args, long_ago, 2);
        let first = third.next().await;
        assert_eq!(first - long_ago, Duration::from_millis(5));
        assert_eq!(third.next().await - first, Duration::from_millis(10));
    }

    #[tokio::test]
    async fn without_a_rate_every_cycle_begins_now() {
        let mut pace = Pace::new(&args("--clients 4"), Instant::now() - Duration::from_secs(60), 1);
        assert!(pace.next().await.elapsed() < Duration::from_secs(50));
    }
}
