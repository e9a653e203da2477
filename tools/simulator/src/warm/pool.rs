//! The idle instances of one start of a runner: a model of the pool in crate `runner`.
//!
//! Invariant: an instance ends only with its lease, with its runner, or by a plan. There is no idle
//! timeout, which would hide a plan that never arrives.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bessemer_model::NodeId;
use bessemer_model::work::{Job, Sensitive, WarmPlan, WarmVersion};
use bessemer_seam::runtime::Runtime;

use crate::proofs::Proofs;
use crate::runtime::{Life, NodeRuntime, Sim};

/// Longer than the time between two plans, so that plans overtake starts.
const START_MS_MAX: u64 = 3_000;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Instance {
    pub node: NodeId,
    pub version: WarmVersion,
    pub revision: u32,
    secrets: Vec<(Box<str>, Sensitive)>,
}

/// Clones share the instances.
#[derive(Clone)]
pub struct Pool {
    sim: Sim,
    life: Life,
    clock: NodeRuntime,
    node: NodeId,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    idle: Vec<Instance>,
    /// The end of the lease, by `clock`.
    until: Duration,
    is_closed: bool,
    proofs: Proofs,
}

impl State {
    fn count(&mut self, name: &'static str, times: usize) {
        *self.proofs.entry(name).or_default() += times as u64;
    }
}

impl Pool {
    pub(super) fn new(life: Life, node: NodeId) -> Pool {
        let sim = Sim::current();
        Pool { clock: sim.runtime(life), sim, life, node, state: Arc::default() }
    }

    /// The state, after the guards have ended what they must.
    fn state(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if state.is_closed || !self.sim.is_alive(self.life) {
            state.idle.clear();
        } else if self.clock.elapsed() >= state.until {
            let expired = std::mem::take(&mut state.idle).len();
            state.count("instances ended with a lease", expired);
        }
        state
    }

    fn instance(&self, job: &Job) -> Option<Instance> {
        assert_eq!(job.warm.is_some(), job.program.warm, "exactly the warm jobs have a version");
        let (version, secrets) = (job.warm.as_ref()?.version, job.secrets.clone());
        Some(Instance { node: self.node, version, revision: job.revision, secrets })
    }

    /// An idle or a new instance, and whether it is new. `None` unless the job is warm.
    pub fn take(&self, job: &Job) -> Option<(Instance, bool)> {
        let (wanted, mut state) = (self.instance(job)?, self.state());
        let found = state.idle.iter().position(|idle| idle.version == wanted.version);
        if let Some(index) = found {
            assert_eq!(state.idle.remove(index), wanted, "a version determines its instances");
            state.count("instances reused", 1);
        }
        Some((wanted, found.is_none()))
    }

    pub fn release(&self, instance: Instance) {
        self.state().idle.push(instance);
    }

    /// As `Backend::warm_up`.
    pub async fn warm_up(&self, job: &Job) -> bool {
        let wanted = self.instance(job).expect("a standby job is warm");
        assert!(
            job.credential.iter().all(|it| it.token.0.is_empty()),
            "a standby job has no token"
        );
        let ready = self.state().idle.iter().filter(|idle| **idle == wanted).count();
        let is_needed = ready < job.warm_min as usize;
        if is_needed {
            self.state().count("standby instances started", 1);
            self.clock.sleep(Duration::from_millis(self.clock.random() % START_MS_MAX)).await;
            self.release(wanted);
        }
        is_needed
    }

    pub fn renew(&self, until: Duration) {
        self.state().until = until;
    }

    pub fn versions(&self) -> Vec<WarmVersion> {
        let versions: BTreeSet<_> = self.state().idle.iter().map(|idle| idle.version).collect();
        versions.into_iter().collect()
    }

    pub fn follow(&self, plan: &WarmPlan) {
        let mut state = self.state();
        let stale = state.idle.extract_if(.., |idle| plan.stale.contains(&idle.version)).count();
        state.count("stale instances stopped", stale);
    }

    pub fn close(&self) {
        self.state().is_closed = true;
    }

    pub(super) fn idle(&self) -> Vec<Instance> {
        self.state().idle.clone()
    }

    pub(super) fn proofs(&self) -> Proofs {
        self.state().proofs.clone()
    }
}
