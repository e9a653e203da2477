//! One client of the bench over gRPC: posts through one stream, takes and acknowledges through another.
//!
//! Not here: what the figures mean. Counts as `client.rs` does: a cycle is `batch` messages posted,
//! then as many received and acknowledged, with an answer for each.

use std::iter::repeat_with;
use std::pin::{Pin, pin};
use std::time::{Duration, Instant};

use bessemer_client_core::{Consumer, Error, Outcome, Producer, Queue};
use bessemer_connection::random::random_bytes;
use bytes::Bytes;
use tokio::time::{Sleep, sleep, sleep_until, timeout_at};

use super::pace::Pace;
use super::report::{Step, Tally};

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

    /// Works until the measured time is over; an answer that is awaited then has `patience` more.
    pub async fn run(mut self, mut pace: Pace, patience: Duration) {
        let end = self.tally.time.end;
        let work = async {
            let mut over = pin!(sleep_until(end.into()));
            loop {
                let begun = tokio::select! {
                    biased;
                    () = &mut over => return,
                    begun = pace.next() => begun,
                };
                if let Err(error) = self.cycle(begun, over.as_mut()).await {
                    self.tally.count_late(|figures| figures.error(class(error.outcome)));
                    sleep(PAUSE_AFTER_ERROR).await;
                }
            }
        };
        if timeout_at((end + patience).into(), work).await.is_err() {
            self.tally.count_late(|figures| figures.error(class(Outcome::Unknown)));
        }
    }

    async fn cycle(&mut self, begun: Instant, mut over: Pin<&mut Sleep>) -> Result<(), Error> {
        let batch = self.bodies.len();
        let mut receipts = Vec::with_capacity(batch);
        for body in &self.bodies {
            receipts.push(self.producer.send(body.clone()).await);
        }
        for receipt in receipts {
            receipt.await?;
        }
        let posted = Instant::now();
        self.tally.count_late(|figures| figures.step(Step::Post, posted - begun));
        let mut deliveries = Vec::with_capacity(batch);
        for _ in 0..batch {
            tokio::select! {
                biased;
                delivery = self.consumer.next() => deliveries.push(delivery?),
                // Others may have ended with messages that this one waits for.
                () = &mut over => return Ok(()),
            }
        }
        let received = Instant::now();
        let settled: Vec<_> = deliveries.into_iter().map(|delivery| delivery.ack()).collect();
        for settled in settled {
            settled.await?;
        }
        let ended = Instant::now();
        self.tally.count_late(|figures| {
            figures.step(Step::Reserve, received - posted);
            figures.step(Step::Delete, ended - received);
        });
        self.tally.count(ended, |figures| figures.cycle(batch, false));
        Ok(())
    }
}

fn class(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::Refused => "refused",
        Outcome::NotDone => "not done",
        Outcome::Unknown => "unknown",
    }
}
