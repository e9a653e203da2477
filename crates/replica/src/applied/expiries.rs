//! Counts and logs messages that expired, since nothing else shows that they are gone.
//!
//! Invariant: at most `QUEUES_MAX + 1` log lines per `LOG_PERIOD`, which together count every message.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use bessemer_model::{Effect, ProjectId, QueueName};

use crate::event::lock;

const LOG_PERIOD: Duration = Duration::from_secs(10);
/// Queues that are named in one period.
const QUEUES_MAX: usize = 20;

#[derive(Default)]
pub(crate) struct Expiries(Mutex<State>);

#[derive(Default)]
struct State {
    total: u64,
    /// Not logged yet: by queue, and of all further queues.
    queues: BTreeMap<(ProjectId, QueueName), u64>,
    others: u64,
    log_at: Duration,
}

impl Expiries {
    /// Messages that expired in the entries applied since this process started.
    pub fn total(&self) -> u64 {
        lock(&self.0).total
    }

    /// Takes the effects of applied entries. The leader's ticks make it log what is left.
    pub fn record(&self, effects: &[Effect], now: Duration) {
        let mut state = lock(&self.0);
        for effect in effects {
            let Effect::MessagesExpired { project, queue, count } = effect else { continue };
            state.total += count;
            let name = (project.clone(), queue.clone());
            if state.queues.len() < QUEUES_MAX || state.queues.contains_key(&name) {
                *state.queues.entry(name).or_default() += count;
            } else {
                state.others += count;
            }
        }
        if state.queues.is_empty() || now < state.log_at {
            return;
        }
        state.log_at = now + LOG_PERIOD;
        for ((project, queue), count) in std::mem::take(&mut state.queues) {
            let (project, queue) = (project.as_str(), queue.as_str());
            tracing::warn!(project, queue, count, "messages expired before they were acknowledged");
        }
        if let count @ 1.. = std::mem::take(&mut state.others) {
            tracing::warn!(count, "messages expired in further queues");
        }
    }
}
