//! The `Place` of an attempt that shares its instance.

use std::future::ready;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bessemer_model::TaskId;
use bessemer_model::limits::LOG_BYTES_MAX;
use bessemer_model::work::TaskResult;
use bessemer_seam::BoxFuture;
use bessemer_shim::files::shared_log;
use bessemer_shim::{Assigned, Invocation, Order, Record};
use tokio::sync::oneshot;

use super::group::Group;
use crate::backend::{Finish, Log, LogPart, Place, Times};
use crate::process::files::{blocking, log_part};
use crate::process::warm::Instance;
use crate::process::worker::{Outcome, Worker, ms};

pub(super) struct Member {
    pub group: Arc<Group>,
    /// Its request id.
    id: String,
    /// Until it is started.
    pub invocation: Option<Box<Invocation>>,
    /// Until `outcome` has arrived.
    pending: Option<oneshot::Receiver<Outcome>>,
    outcome: Outcome,
    /// The instance starts for this attempt.
    is_cold: bool,
    /// Its job's image has no digest yet.
    pub is_unpinned: bool,
}

/// Adds the places of an instance that an earlier start of the runner left with these attempts.
pub(in crate::process) fn adopt_shared(
    worker: Box<Worker>,
    records: Vec<Record>,
    places: &mut Vec<(TaskId, u32, Box<dyn Place>)>,
) -> io::Result<()> {
    let mut instance = Box::new(Instance::new(worker));
    let group = Group::new(&instance, u64::MAX);
    for Record { assigned, .. } in &records {
        let task = assigned.task.parse().map_err(|_| ErrorKind::InvalidData)?;
        let member = Member::join(&group, assigned).expect("a new group is open");
        places.push((task, assigned.attempt, Box::new(member)));
    }
    group.state().restore(&mut instance.worker, records);
    group.run(instance, None);
    Ok(())
}

impl Member {
    /// `None` if the group is closed.
    pub fn join(group: &Arc<Group>, assigned: &Assigned) -> Option<Member> {
        Some(Member {
            pending: Some(group.add(assigned)?),
            group: group.clone(),
            id: assigned.id(),
            invocation: None,
            outcome: Outcome::default(),
            is_cold: false,
            is_unpinned: false,
        })
    }

    /// The attempt that a group was created for.
    pub fn first(group: &Arc<Group>, assigned: &Assigned, worker: &Worker) -> Member {
        let mut member = Member::join(group, assigned).expect("a new group is open");
        (member.is_cold, member.outcome.times.code) = (!worker.is_ready, worker.times().code);
        member
    }

    /// Applies `read` to a log that is in memory. The error is the file that has it instead.
    fn in_memory<T>(&self, read: impl FnOnce(&[u8]) -> T) -> Result<T, PathBuf> {
        let state = self.group.state();
        let log = state.members[&self.id].log.as_deref();
        log.map(read).ok_or_else(|| shared_log(&self.group.dir, &self.id))
    }

    /// As `log_part`.
    async fn read_log(&self, from: u64, bytes_max: usize) -> (LogPart, u64) {
        let read = self.in_memory(|log| {
            let rest = log.get(from as usize..).unwrap_or_default();
            (LogPart { from, bytes: rest[..rest.len().min(bytes_max)].to_vec() }, log.len() as u64)
        });
        match read {
            Ok(read) => read,
            Err(file) => log_part(file, from, bytes_max).await,
        }
    }
}

impl Place for Member {
    fn limit_graces(&mut self, at: Duration) {
        self.invocation.iter_mut().for_each(|invocation| invocation.grace.limit_ms = ms(at));
    }

    fn start(&mut self, until: Duration) -> BoxFuture<'_, ()> {
        let mut invocation = self.invocation.take().expect("an attempt is started once");
        invocation.until_ms = ms(until);
        let mut state = self.group.state();
        state.members.get_mut(&self.id).expect("it is a member until `remove`").is_started = true;
        state.until = until;
        state.orders.push(Order::Invoke(invocation));
        self.group.changed.notify_one();
        Box::pin(ready(()))
    }

    fn prolong(&mut self, until: Duration) -> BoxFuture<'_, ()> {
        // All members have the runner's lease, so only the first passes it on.
        let mut state = self.group.state();
        if std::mem::replace(&mut state.until, until) != until {
            state.orders.push(Order::Until(ms(until)));
            self.group.changed.notify_one();
        }
        Box::pin(ready(()))
    }

    fn grant(&mut self, until: Duration) -> BoxFuture<'_, ()> {
        self.group.order(Order::Grant { id: self.id.clone(), until_ms: ms(until) });
        Box::pin(ready(()))
    }

    fn stop(&mut self) -> BoxFuture<'_, ()> {
        self.group.order(Order::Cancel(self.id.clone()));
        Box::pin(ready(()))
    }

    fn ended(&mut self) -> BoxFuture<'_, Option<Finish>> {
        Box::pin(async {
            if let Some(pending) = &mut self.pending {
                self.outcome = pending.await.unwrap_or_default();
                self.pending = None;
            }
            self.outcome.finish.clone()
        })
    }

    fn is_undelivered(&self) -> bool {
        self.outcome.is_undelivered
    }

    fn log(&mut self) -> BoxFuture<'_, Log> {
        Box::pin(async {
            let (part, bytes) = self.read_log(0, LOG_BYTES_MAX).await;
            Log { tail: part.bytes, bytes }
        })
    }

    fn log_from(&mut self, from: u64, bytes_max: usize) -> BoxFuture<'_, LogPart> {
        Box::pin(async move { self.read_log(from, bytes_max).await.0 })
    }

    fn result(&mut self) -> BoxFuture<'_, Result<Option<TaskResult>, String>> {
        Box::pin(ready(Ok(self.outcome.returned.take())))
    }

    fn retry_hint(&mut self) -> BoxFuture<'_, Result<String, String>> {
        Box::pin(ready(Ok(self.outcome.retry_hint.take().unwrap_or_default())))
    }

    fn times(&self) -> Times {
        match self.is_cold {
            true => Times { is_cold_start: true, ..self.outcome.times },
            false => Times { run: self.outcome.times.run, ..Times::default() },
        }
    }

    fn pinned(&self) -> Option<&str> {
        self.group.pinned.as_deref().filter(|_| self.is_unpinned)
    }

    fn remove(mut self: Box<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            if self.invocation.is_none() && self.pending.is_some() {
                self.group.order(Order::Abandon(self.id.clone()));
                self.ended().await;
            }
            if let Err(file) = self.in_memory(|_| ()) {
                // Otherwise it goes with the instance.
                let _ = blocking(move || std::fs::remove_file(file)).await;
            }
            let Member { group, id, .. } = *self;
            group.remove(id).await;
        })
    }
}
