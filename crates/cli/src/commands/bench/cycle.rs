//! The closed loop of one benchmark client, for every protocol with one request in flight.
//!
//! Invariant: a cycle counts only if all its requests succeeded and it ended in the measured time.

use std::time::{Duration, Instant};

use bytes::Bytes;

use super::exchange::Broken;
use super::pace::Pace;
use super::report::{Step, Tally};

/// Keeps a client whose requests fail from overloading the server.
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(50);

pub const BAD_RESPONSE: StepError = StepError { class: "answer not understood", move_on: false };

pub struct StepError {
    /// The label under which the report counts it.
    pub class: &'static str,
    /// Whether the client should use the next node.
    pub move_on: bool,
}

impl From<Broken> for StepError {
    fn from(broken: Broken) -> StepError {
        let class = match broken {
            Broken::NotSent => "not sent",
            Broken::Lost => "connection lost",
        };
        StepError { class, move_on: true }
    }
}

pub trait Cycle {
    /// Posts, reserves and deletes, and returns how many messages it deleted. The latency of the
    /// post counts from `begun`.
    async fn cycle(&mut self, tally: &Tally, begun: Instant) -> Result<usize, StepError>;

    fn use_next_node(&mut self);
}

/// Runs cycles of `batch` messages until the measured time is over.
pub async fn run(mut client: impl Cycle, batch: usize, tally: Tally, mut pace: Pace) {
    loop {
        let begun = pace.next().await;
        if Instant::now() >= tally.time.end {
            return;
        }
        match client.cycle(&tally, begun).await {
            Ok(messages) => {
                tally.count(Instant::now(), |figures| figures.cycle(messages, messages < batch));
            }
            Err(error) => {
                tally.count_late(|figures| figures.error(error.class));
                if error.move_on {
                    client.use_next_node();
                }
                tokio::time::sleep(PAUSE_AFTER_ERROR).await;
            }
        }
    }
}

/// Records the latency of a successful HTTP request, and returns the body of its response.
pub fn record(
    tally: &Tally,
    step: Step,
    response: Result<(u16, Bytes), Broken>,
    begun: Instant,
) -> Result<Bytes, StepError> {
    let class = match response? {
        (200..=299, body) => {
            tally.count_late(|figures| figures.step(step, begun.elapsed()));
            return Ok(body);
        }
        (500, _) => "500 unknown",
        (503, _) => "503 not done",
        (400..=499, _) => "4xx refused",
        _ => "other status",
    };
    Err(StepError { class, move_on: false })
}
