//! One client of the bench over gRPC: posts through one stream, takes and acknowledges through another.
//!
//! Not here: what the figures mean. Counts as `client.rs` does: a cycle is `batch` messages posted,
//! then as many received and acknowledged, with an answer for each.

use std::iter::repeat_with;
use std::time::{Duration, Instant};

use bessemer_client::{Consumer, Error, Outcome, Producer, Queue};
use bytes::Bytes;

use super::pace::Pace;
use super::report::{Step, Tally};
use crate::world::tokio_runtime::random_bytes;

/// A client that was refused does not hammer.
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(50);

pub struct StreamClient {
    producer: Producer,
    consumer: Consumer,
    /// Of a batch. All differ, so that nothing compresses away.
    bodies: Vec<Bytes>,
    tally: Tally,
}

impl StreamClient {
    /// Must be called inside a tokio runtime. Holds at most `batch` messages at once.
    pub fn new(queue: &Queue, batch: usize, body_bytes: usize, tally: Tally) -> StreamClient {
        let body = |_| repeat_with(random_bytes::<1024>).flatten().take(body_bytes).collect();
        StreamClient {
            producer: queue.producer(),
            consumer: queue.consumer(batch as u32),
            bodies: (0..batch).map(body).collect(),
            tally,
        }
    }

    /// Works until the measured time is over.
    pub async fn run(mut self, mut pace: Pace) {
        let end = self.tally.time.end.into();
        let work = async {
            loop {
                if let Err(error) = self.cycle(pace.next().await).await {
                    self.tally.count(Instant::now(), |figures| figures.error(class(&error)));
                    tokio::time::sleep(PAUSE_AFTER_ERROR).await;
                }
            }
        };
        // In the middle of a cycle: others may have ended with messages that this one waits for.
        let _: Result<(), _> = tokio::time::timeout_at(end, work).await;
    }

    async fn cycle(&mut self, begun: Instant) -> Result<(), Error> {
        let batch = self.bodies.len();
        let mut receipts = Vec::with_capacity(batch);
        for body in &self.bodies {
            receipts.push(self.producer.send(body.clone()).await);
        }
        for receipt in receipts {
            receipt.await?;
        }
        let posted = Instant::now();
        let mut deliveries = Vec::with_capacity(batch);
        for _ in 0..batch {
            deliveries.push(self.consumer.next().await?);
        }
        let received = Instant::now();
        let settled: Vec<_> = deliveries.into_iter().map(|delivery| delivery.ack()).collect();
        for settled in settled {
            settled.await?;
        }
        let ended = Instant::now();
        self.tally.count(ended, |figures| {
            figures.cycle(batch, false);
            figures.step(Step::Post, posted - begun);
            figures.step(Step::Reserve, received - posted);
            figures.step(Step::Delete, ended - received);
        });
        Ok(())
    }
}

fn class(error: &Error) -> &'static str {
    match error.outcome {
        Outcome::Refused => "refused",
        Outcome::NotDone => "not done",
        Outcome::Unknown => "unknown",
    }
}
