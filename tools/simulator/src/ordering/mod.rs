//! FIFO groups, deduplication, priorities, waits on several queues, and move tasks under faults, in
//! a project of their own. These are the use cases behind SQS and beanstalkd.
//!
//! `clients` and `waits` do the work, `history` holds what they saw and what the log did, and
//! `check` decides. The oracle replays the same project. This file holds what they share.

pub mod check;
mod clients;
pub mod history;
mod waits;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bessemer_history::event::Uid;
use bessemer_model::{ProjectId, QueueName};
use bessemer_service::{Service, ServiceError};

pub(crate) use clients::{run, set_up};

use self::history::History;
use crate::node::PATIENCE;
use crate::proofs::Proofs;
use crate::seed::Rng;
use crate::workload::Workload;

const FIFO: &str = "groups.fifo";
/// Consumed together, by priority.
const TUBES: [&str; 2] = ["tube-a", "tube-b"];
/// Waited on together. They are empty but for the one message that ends a wait.
const IDLE: [&str; 2] = ["idle-a", "idle-b"];
/// Its messages become dead letters in `DEAD`, from where move tasks take them.
const WORK: &str = "work";
const DEAD: &str = "dead";
const MOVED: &str = "moved";

fn project() -> ProjectId {
    ProjectId::new("ordering")
}

fn queue(name: &str) -> QueueName {
    QueueName::new(name)
}

fn uid_of(body: &[u8]) -> Option<Uid> {
    str::from_utf8(body).ok()?.parse().ok()
}

/// Shared by the clients. Cheap to clone.
#[derive(Clone, Default)]
pub struct Ledger(Arc<Mutex<Entries>>);

#[derive(Default)]
struct Entries {
    /// Without `log`, which is added at the end.
    history: History,
    is_started: bool,
    /// The queues were emptied, so the history is complete.
    is_settled: bool,
}

impl Ledger {
    fn lock(&self) -> MutexGuard<'_, Entries> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The faults are over, and the membership is repaired.
    pub fn recovered(&self, at: Duration) {
        self.lock().history.recovered_at = Some(at);
    }

    /// What the checks examined, and the violations.
    pub fn findings(&self, groups: &[bessemer_history::History]) -> (Proofs, Vec<String>) {
        let entries = &mut *self.lock();
        if !entries.is_started {
            return Default::default();
        }
        if !entries.is_settled {
            let what = "a wait or a move task did not end, or the queues did not drain";
            return (Proofs::new(), vec![what.into()]);
        }
        let mut logs = groups.iter().map(|group| &group.applied[..]);
        let log = logs.find(|log| log.iter().any(|it| it.request.project == project()));
        entries.history.log = history::events(log.unwrap_or_default());
        check::check(&entries.history)
    }
}

/// Sends a request once, to any node. `None` if it fails or its outcome is unknown.
async fn once<T, F>(
    workload: &Workload,
    rng: &mut Rng,
    send: impl FnOnce(Arc<Service>) -> F,
) -> Option<T>
where
    T: Send + 'static,
    F: Future<Output = Result<T, ServiceError>> + Send + 'static,
{
    let door = workload.doors.door(workload.doors.any(rng))?;
    let call = workload.doors.call(door, PATIENCE, |node| Box::pin(send(node.service().clone())));
    call.await?.ok()
}

/// Sends a request until its outcome is known. `None` if it is rejected.
async fn until_known<T, F>(
    workload: &Workload,
    rng: &mut Rng,
    send: impl Fn(Arc<Service>) -> F,
) -> Option<T>
where
    T: Send + 'static,
    F: Future<Output = Result<T, ServiceError>> + Send + 'static,
{
    crate::tasks::until_known(workload, rng, |service| Box::pin(send(service))).await
}
