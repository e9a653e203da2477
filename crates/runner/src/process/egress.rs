//! The backend's side of egress: the check before a task starts, and a backend that runs no tasks
//! and only holds addresses.
//!
//! Not here: the bridge (`containers/egress.rs`).

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bessemer_egress::Group;
use bessemer_model::TaskId;
use bessemer_model::egress::EgressPlan;
use bessemer_model::work::{Capabilities, Job};
use bessemer_seam::BoxFuture;

use crate::backend::{Backend, Found, NoPlace, Package, Place};

pub(super) struct Gate {
    pub group: Group,
    /// The project of each task that is in `admit`.
    waiting: Mutex<BTreeMap<TaskId, u64>>,
}

impl Gate {
    pub fn new(group: Group) -> Gate {
        Gate { group, waiting: Mutex::default() }
    }

    fn waiting(&self) -> MutexGuard<'_, BTreeMap<TaskId, u64>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// As `Group::admit`.
    pub async fn admit(&self, task: TaskId, project: u64) -> Result<(), String> {
        self.waiting().insert(task, project);
        let admitted = self.group.admit(project).await;
        self.waiting().remove(&task);
        admitted
    }

    pub fn awaited(&self, task: TaskId) -> Option<String> {
        let project = *self.waiting().get(&task)?;
        self.group.awaited(project)
    }
}

/// The backend of a node without slots, which holds addresses for its push deliveries.
pub struct AddressHolder(pub Group);

impl Backend for AddressHolder {
    fn find(&self, boot: u64) -> BoxFuture<'_, Found> {
        Box::pin(async move { Found { boot, places: Vec::new() } })
    }

    fn prepare<'a>(
        &'a self,
        _attempt: u32,
        _job: Job,
        _package: Option<Package<'a>>,
    ) -> BoxFuture<'a, Result<Box<dyn Place>, NoPlace>> {
        Box::pin(async { Err(NoPlace::Machine("This node has no runner_slots".to_owned())) })
    }

    fn capabilities(&self) -> Capabilities {
        Capabilities { egress: Some(self.0.report()), ..Capabilities::default() }
    }

    fn lease_renewed(&self, until: Duration, plan: Option<Arc<EgressPlan>>) {
        self.0.lease_renewed(until, plan);
    }

    fn tidy(&self) -> BoxFuture<'_, ()> {
        Box::pin(ready(()))
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.0.leave())
    }
}
