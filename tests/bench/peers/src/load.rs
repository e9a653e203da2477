//! The closed loop: each client begins its next cycle when the last one has ended.
//!
//! Invariant, as in `bessemer bench queue`: a cycle counts only when all its steps were confirmed, and it
//! began and ended in the measured time.

use std::fmt;
use std::time::Duration;

use anyhow::ensure;
use bytes::Bytes;
use serde::Serialize;
use tokio::time::{Instant, sleep, timeout_at};

use crate::cluster::random;

pub const BODY_BYTES: usize = 1024;
pub const WARMUP_SECS: u64 = 1;
/// A client that was refused does not hammer.
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(50);

pub trait Client: Send + 'static {
    /// Posts a batch, receives as many messages, acknowledges them.
    fn cycle(&mut self) -> impl Future<Output = anyhow::Result<()>> + Send;
}

#[derive(Clone, Copy, Serialize)]
pub struct Load {
    /// Each has one connection, to the nodes in turn.
    pub clients: usize,
    /// Messages of one cycle.
    pub batch: u16,
    pub queues: usize,
    pub secs: u64,
}

impl Load {
    /// New ones each time.
    pub fn queue_names(self) -> Vec<String> {
        let run = random() as u32;
        (0..self.queues).map(|i| format!("bench-{run:08x}-{i}")).collect()
    }
}

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} clients × {}, {} queues", self.clients, self.batch, self.queues)
    }
}

#[derive(Serialize)]
pub struct Figures {
    #[serde(rename = "messages_per_s")]
    pub per_s: f64,
    pub errors: u64,
}

#[derive(Default)]
struct Tally {
    cycles: u64,
    errors: u64,
    /// The last one.
    error: Option<String>,
}

/// Lets all clients work for the time of `load`; what is not done by then is given up.
pub async fn run<C: Client>(load: Load, clients: Vec<C>) -> anyhow::Result<Figures> {
    let from = Instant::now() + Duration::from_secs(WARMUP_SECS);
    let end = from + Duration::from_secs(load.secs);
    let mut tasks = tokio::task::JoinSet::new();
    for client in clients {
        tasks.spawn(work(client, from, end));
    }
    let mut all = Tally::default();
    while let Some(tally) = tasks.join_next().await {
        let tally = tally?;
        all.cycles += tally.cycles;
        all.errors += tally.errors;
        all.error = tally.error.or(all.error);
    }
    ensure!(all.cycles > 0, "not one cycle was completed; last error: {:?}", all.error);
    let messages = all.cycles * u64::from(load.batch);
    Ok(Figures { per_s: messages as f64 / load.secs as f64, errors: all.errors })
}

async fn work(mut client: impl Client, from: Instant, end: Instant) -> Tally {
    let mut tally = Tally::default();
    loop {
        let counts = Instant::now() >= from;
        match timeout_at(end, client.cycle()).await {
            Err(_) => return tally,
            Ok(Ok(())) => tally.cycles += u64::from(counts),
            Ok(Err(error)) => {
                tally.errors += u64::from(counts);
                tally.error = Some(format!("{error:#}"));
                sleep(PAUSE_AFTER_ERROR).await;
            }
        }
    }
}

/// A body that nothing can compress away.
pub fn body() -> Bytes {
    (0..BODY_BYTES / 16).map(|_| format!("{:016x}", random())).collect::<String>().into()
}
