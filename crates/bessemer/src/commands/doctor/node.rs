//! What a running node responds to `GET /v1/doctor`.
//!
//! Invariant: one examination runs at a time, so requests cannot pile up threads on a hung disk.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use bessemer_doctor::machine::{Clock, clock};
use bessemer_doctor::{Check, Finding};
use bessemer_gateway::Examiner;
use bessemer_seam::BoxFuture;
use bessemer_seam::health::Health;
use bessemer_service::ClusterView;
use bessemer_wire_core::v1::NodeChecks;
use tokio::sync::{Semaphore, watch};
use tokio::time::timeout;

use super::machine::{self, PROBE_TIMEOUT, Reloaded, Role, Subject};
use crate::commands::node::Machine;
use crate::config::{Loaded, NodeConfig};

type Load = dyn Fn() -> anyhow::Result<Loaded<NodeConfig>> + Send + Sync;

pub struct NodeExaminer {
    config: watch::Receiver<NodeConfig>,
    file: Option<PathBuf>,
    load: Arc<Load>,
    stuck: Option<Arc<AtomicU64>>,
    turn: Arc<Semaphore>,
}

impl NodeExaminer {
    /// `config` is in force, and `load` reads it again from `file`, the environment and the flags.
    pub fn new(
        config: watch::Receiver<NodeConfig>,
        file: Option<PathBuf>,
        load: impl Fn() -> anyhow::Result<Loaded<NodeConfig>> + Send + Sync + 'static,
    ) -> NodeExaminer {
        let turn = Arc::new(Semaphore::new(1));
        NodeExaminer { config, file, load: Arc::new(load), stuck: None, turn }
    }

    pub fn with_machine(self, machine: &Machine) -> Arc<dyn Examiner> {
        let stuck = machine.settings.containers.as_ref().map(|it| it.stuck.clone());
        Arc::new(NodeExaminer { stuck, ..self })
    }

    async fn machine(&self) -> Vec<Finding> {
        let Ok(Ok(permit)) = timeout(PROBE_TIMEOUT, self.turn.clone().acquire_owned()).await else {
            let message = "an earlier examination has not finished";
            let fix = "Run the command again. If this lasts, the node's disk is stalled";
            return Check::OF_MACHINE.map(|check| check.unknown(message, fix)).into();
        };
        let (running, load) = (self.config.borrow().clone(), self.load.clone());
        let role = Role::Node(Box::new(running.clone()));
        let load = Box::new(move || match load() {
            Ok(Loaded { config, warnings }) => {
                let pending = crate::reload::pending_restart(&running, &config);
                Reloaded { loaded: Ok(warnings), pending }
            }
            Err(error) => Reloaded { loaded: Err(format!("{error:#}")), pending: Vec::new() },
        });
        let (file, stuck, process) = (self.file.clone(), self.stuck.clone(), Some("self".into()));
        let subject = Subject { role, file, load, process, stuck, _permit: Some(permit) };
        machine::examine(&Arc::new(subject)).await
    }
}

impl Examiner for NodeExaminer {
    fn examine(&self, view: ClusterView) -> BoxFuture<'_, NodeChecks> {
        Box::pin(async move {
            let mut findings = vec![clock(clock_of(&view))];
            findings.extend(self.machine().await);
            NodeChecks {
                node: view.groups[0].status.me.0,
                wall_clock_ms: super::now_ms(),
                findings,
            }
        })
    }
}

impl fmt::Debug for NodeExaminer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeExaminer").finish_non_exhaustive()
    }
}

fn clock_of(view: &ClusterView) -> Clock {
    let statuses = || view.groups.iter().map(|group| &group.status);
    let is_wrong = statuses().any(|status| status.clock_wrong);
    // Without a majority's clocks, the offset reads 0.
    let is_known = is_wrong || statuses().any(|status| status.health == Health::Healthy);
    Clock {
        offset_ms: statuses().map(|status| status.clock_off.0).max().filter(|_| is_known),
        is_wrong,
        is_only_voter: view.groups[0].status.members.len() == 1,
        log_time: view.log_time_offset(),
    }
}
