//! The instances of a runner: which are kept, for how long, and when a failed start is tried again.
//!
//! Invariants: an instance is either idle here or has one `Claim`; an idle one has the runner's
//! present lease. At `instances_max`, a start replaces an idle instance. Idle instances give
//! their declared memory and their devices to tasks that need it. Up to `instances_max` further ones may be draining,
//! so that a long attempt does not delay the replacement of its shared instance.

mod fixed;

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bessemer_model::work::{Job, WarmPlan, WarmVersion};
use tokio::sync::Notify;
use tokio::time::timeout;

use super::identity::Identity;
use super::{Instance, WorkerEgress};
use crate::backend::Place;
use crate::process::Api;
use crate::process::worker::Worker;

/// For an instance whose result is being reported: far less than a cold start takes.
const RETURNS_WITHIN: Duration = Duration::from_millis(20);
/// Waiting tasks of an older revision keep their instances busy, and so keep them.
const STALE_IDLE_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MIN: Duration = Duration::from_millis(250);
/// A task holds its slot during the backoff, so it waits far less than a standby instance does.
const TASK_BACKOFF_MAX: Duration = Duration::from_secs(5);
const BACKOFF_MAX: Duration = Duration::from_secs(300);

/// Limits of a runner's warm instances.
#[derive(Clone, Debug)]
pub struct WarmSettings {
    /// Busy and idle ones. Should be at least the runner's slots.
    pub instances_max: usize,
    /// The runner's total of declared memory, which instances share with other tasks.
    pub memory_mib_max: u32,
    pub idle_max: Duration,
    pub age_max: Duration,
    pub tasks_max: u64,
    /// For a fixed pool: an instance with more resident memory after a task is replaced.
    pub resident_kib_max: Option<u64>,
    /// Until an instance asks for its first event.
    pub start_max: Duration,
    /// For a fixed pool: it says which instances are stale.
    pub egress: Option<Arc<dyn WorkerEgress>>,
    /// Of all runners with clones of these settings.
    pub counts: Arc<WarmCounts>,
}

impl Default for WarmSettings {
    fn default() -> WarmSettings {
        WarmSettings {
            instances_max: 8,
            memory_mib_max: u32::MAX,
            idle_max: Duration::from_secs(300),
            age_max: Duration::from_secs(3_600),
            tasks_max: 10_000,
            resident_kib_max: None,
            start_max: Duration::from_secs(60),
            egress: None,
            counts: Arc::default(),
        }
    }
}

/// For metrics.
#[derive(Debug, Default)]
pub struct WarmCounts {
    pub idle: AtomicI64,
    /// Including those that are starting.
    pub busy: AtomicI64,
    pub starts: AtomicU64,
    pub failed_starts: AtomicU64,
}

pub(crate) struct Pool {
    pub settings: WarmSettings,
    api: Arc<Api>,
    state: Mutex<State>,
    returned: Notify,
}

#[derive(Default)]
struct State {
    /// The least recently used first.
    idle: Vec<Idle>,
    /// By the number of their claim, and whether the attempt has ended.
    busy: BTreeMap<u64, (Arc<Identity>, bool)>,
    /// Those of `busy` that end with their present shared attempts.
    draining: BTreeSet<u64>,
    claims: u64,
    /// The sum of all `MemoryShare`s.
    shares_mib: u64,
    /// Failed starts in a row, and the time of the last.
    failures: BTreeMap<WarmVersion, (u32, Instant)>,
    lease: Duration,
    is_closed: bool,
    /// For a fixed pool: why the newest start failed.
    start_error: Option<String>,
    /// For a fixed pool: how many of `busy` are starting.
    starting: usize,
}

struct Idle {
    instance: Box<Instance>,
    identity: Arc<Identity>,
    since: Instant,
    /// It counts towards a `warm_min`.
    is_standby: bool,
}

/// Counts an instance that is starting or busy, until it is dropped.
pub(super) struct Claim {
    pool: Arc<Pool>,
    pub number: u64,
    pub identity: Arc<Identity>,
}

/// Counts the declared memory of a task that runs in no instance, until it is dropped.
pub(crate) struct MemoryShare {
    pool: Arc<Pool>,
    mib: u64,
}

impl Drop for MemoryShare {
    fn drop(&mut self) {
        self.pool.state().shares_mib -= self.mib;
    }
}

impl Pool {
    pub fn new(settings: WarmSettings, api: Arc<Api>) -> Arc<Pool> {
        Arc::new(Pool { settings, api, state: Mutex::default(), returned: Notify::new() })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn claim(self: &Arc<Pool>, state: &mut State, identity: Arc<Identity>) -> Claim {
        state.claims += 1;
        state.busy.insert(state.claims, (identity.clone(), false));
        self.settings.counts.busy.fetch_add(1, Ordering::Relaxed);
        Claim { pool: self.clone(), number: state.claims, identity }
    }

    /// Stops an instance in the background. `Processes::stop` waits for its guard.
    fn discard(&self, idle: Idle) {
        self.settings.counts.idle.fetch_sub(1, Ordering::Relaxed);
        match idle.instance.worker.is_command() {
            true => drop(tokio::spawn(fixed::exit(idle.instance))),
            false => drop(tokio::spawn(idle.instance.worker.remove())),
        }
    }

    fn discard_if(&self, state: &mut State, is_unwanted: impl FnMut(&mut Idle) -> bool) {
        state.idle.extract_if(.., is_unwanted).for_each(|idle| self.discard(idle));
    }

    /// The most recently used instance that can run the job, so that surplus ones expire.
    pub(super) async fn take(
        self: &Arc<Pool>,
        wanted: &Identity,
    ) -> Option<(Box<Instance>, Claim)> {
        let taken = async {
            loop {
                let returned = self.returned.notified();
                match self.take_now(wanted) {
                    Ok(taken) => return Some(taken),
                    Err(true) => returned.await,
                    Err(false) => return None,
                }
            }
        };
        timeout(RETURNS_WITHIN, pin!(taken)).await.ok().flatten()
    }

    /// The error says whether a suitable instance is about to return.
    fn take_now(self: &Arc<Pool>, wanted: &Identity) -> Result<(Box<Instance>, Claim), bool> {
        let mut state = self.state();
        while let Some(index) = state.idle.iter().rposition(|idle| idle.identity.serves(wanted)) {
            let mut idle = state.idle.remove(index);
            if !idle.instance.worker.has_left() && self.is_usable(&mut idle.instance) {
                self.settings.counts.idle.fetch_sub(1, Ordering::Relaxed);
                Arc::make_mut(&mut idle.identity).add(wanted.version());
                return Ok((idle.instance, self.claim(&mut state, idle.identity)));
            }
            self.discard(idle);
        }
        Err(state.busy.values().any(|(identity, has_ended)| *has_ended && identity.serves(wanted)))
    }

    fn is_usable(&self, instance: &mut Instance) -> bool {
        !instance.is_spent
            && !instance.worker.is_draining
            && instance.tasks < self.settings.tasks_max
            && instance.started_at.elapsed() < self.settings.age_max
            && instance.endpoint == self.api.current()
            && !self.is_stale(instance.started_at)
            && instance.worker.shim.is_alive()
    }

    /// As `WorkerEgress::is_stale`.
    pub(super) fn is_stale(&self, started_at: Instant) -> bool {
        self.settings.egress.as_ref().is_some_and(|egress| egress.is_stale(started_at))
    }

    /// Counts an instance that is about to start for a task.
    pub(super) fn admit(self: &Arc<Pool>, identity: Identity) -> Claim {
        let mut state = self.state();
        self.free_memory(&mut state, identity.memory_mib());
        if !self.has_room(&state) && !state.idle.is_empty() {
            let index = state.idle.iter().position(|idle| !idle.is_standby);
            self.discard(state.idle.remove(index.unwrap_or(0)));
        }
        self.claim(&mut state, Arc::new(identity))
    }

    /// The same for a standby instance, if there is room and the job has fewer than `warm_min`.
    pub(super) fn admit_standby(self: &Arc<Pool>, job: &Job) -> Option<Claim> {
        let (mut state, wanted) = (self.state(), Identity::of(job));
        let is_due = state.backoff(wanted.version(), BACKOFF_MAX).is_zero();
        let all = state.idle.iter().map(|idle| &idle.identity);
        let all = all.chain(state.busy.values().map(|(identity, _)| identity));
        let is_needed = all.filter(|it| it.serves(&wanted)).count() < job.warm_min as usize;
        let has_room = self.has_room(&state) && self.has_memory(&state, wanted.memory_mib());
        (is_due && is_needed && !state.is_closed && has_room)
            .then(|| self.claim(&mut state, Arc::new(wanted)))
    }

    fn has_room(&self, state: &State) -> bool {
        let instances_max = self.settings.instances_max;
        state.idle.len() + state.busy.len()
            < instances_max + state.draining.len().min(instances_max)
    }

    /// Waits while too many instances are draining.
    pub(super) async fn wait_for_drains(&self) {
        loop {
            let returned = self.returned.notified();
            if self.state().draining.len() <= self.settings.instances_max {
                return;
            }
            returned.await;
        }
    }

    fn has_memory(&self, state: &State, mib: u64) -> bool {
        let all = state.idle.iter().map(|idle| &idle.identity);
        let all = all.chain(state.busy.values().map(|(identity, _)| identity));
        mib == 0
            || all.map(|identity| identity.memory_mib()).sum::<u64>() + state.shares_mib + mib
                <= u64::from(self.settings.memory_mib_max)
    }

    /// Stops idle instances, the least recently used first, until `mib` are left.
    fn free_memory(&self, state: &mut State, mib: u64) {
        while !self.has_memory(state, mib)
            && let Some(index) = state.idle.iter().position(|idle| idle.identity.memory_mib() > 0)
        {
            self.discard(state.idle.remove(index));
        }
    }

    /// Takes the least recently used idle instance that has such a device, for the caller to stop.
    pub fn evict_for(&self, kind: &str) -> Option<Box<Worker>> {
        let mut state = self.state();
        let index = state.idle.iter().position(|idle| idle.identity.has_device(kind))?;
        self.settings.counts.idle.fetch_sub(1, Ordering::Relaxed);
        Some(state.idle.remove(index).instance.worker)
    }

    /// Makes room for a task that runs in no instance.
    pub fn share_memory(self: &Arc<Pool>, mib: u32) -> MemoryShare {
        let (mut state, mib) = (self.state(), u64::from(mib));
        self.free_memory(&mut state, mib);
        state.shares_mib += mib;
        MemoryShare { pool: self.clone(), mib }
    }

    /// How long a task must wait before it starts an instance.
    pub(super) fn backoff(&self, version: WarmVersion) -> Duration {
        self.state().backoff(version, TASK_BACKOFF_MAX)
    }

    /// The end of the runner's lease; `None` once the pool is closed.
    pub(super) fn lease(&self) -> Option<Duration> {
        let state = self.state();
        (!state.is_closed).then_some(state.lease)
    }

    /// Passes the lease on to idle instances, and stops those that have expired.
    pub fn renew(&self, until: Duration) {
        let mut state = self.state();
        state.lease = until;
        state.failures.retain(|_, (_, at)| at.elapsed() < 2 * BACKOFF_MAX);
        self.discard_if(&mut state, |idle| {
            let is_wanted = idle.is_standby || idle.since.elapsed() < self.settings.idle_max;
            let is_wanted = is_wanted && !idle.instance.worker.has_left();
            !(is_wanted && self.is_usable(&mut idle.instance) && idle.instance.renew(until))
        });
    }

    pub fn versions(&self) -> Vec<WarmVersion> {
        let state = self.state();
        let all = state.idle.iter().flat_map(|idle| idle.identity.versions.iter().copied());
        all.collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Stops stale instances, and exempts those that `warm_min` asks for from `idle_max`.
    pub fn follow(&self, plan: &WarmPlan) {
        let mut state = self.state();
        self.discard_if(&mut state, |idle| {
            idle.is_standby = false;
            idle.since.elapsed() >= STALE_IDLE_MIN
                && idle.identity.versions.iter().any(|version| plan.stale.contains(version))
        });
        for job in &plan.standby {
            let wanted = Identity::of(job);
            let suitable = state.idle.iter_mut().rev().filter(|idle| idle.identity.serves(&wanted));
            suitable.take(job.warm_min as usize).for_each(|idle| idle.is_standby = true);
        }
    }

    /// Stops the idle instances, and keeps none from now on.
    pub async fn close(&self) {
        let idle = {
            let mut state = self.state();
            state.is_closed = true;
            std::mem::take(&mut state.idle)
        };
        self.settings.counts.idle.fetch_sub(idle.len() as i64, Ordering::Relaxed);
        futures_util::future::join_all(idle.into_iter().map(|it| it.instance.worker.remove()))
            .await;
    }
}

impl State {
    fn unclaim(&mut self, number: u64) {
        self.busy.remove(&number);
        self.draining.remove(&number);
    }

    fn backoff(&self, version: WarmVersion, longest: Duration) -> Duration {
        self.failures.get(&version).map_or(Duration::ZERO, |(count, at)| {
            (BACKOFF_MIN * (1 << (count - 1).min(16))).min(longest).saturating_sub(at.elapsed())
        })
    }
}

impl Claim {
    /// Records whether a new instance got as far as asking for an event.
    pub fn note_start(&self, is_ready: bool) {
        let (mut state, version) = (self.pool.state(), self.identity.version());
        let count = state.failures.remove(&version).map_or(0, |(count, _)| count);
        if !is_ready {
            self.pool.settings.counts.failed_starts.fetch_add(1, Ordering::Relaxed);
            state.failures.insert(version, (count.saturating_add(1), Instant::now()));
        }
    }

    /// The instance will be released once its result is reported.
    pub fn note_end(&self) {
        self.pool.state().busy.insert(self.number, (self.identity.clone(), true));
    }

    /// The instance ends with its present attempts, and another one may take its place.
    pub fn note_drain(&self) {
        let mut state = self.pool.state();
        state.busy.insert(self.number, (self.identity.clone(), false));
        state.draining.insert(self.number);
    }

    /// Whether the instance has reached a limit, and must be replaced.
    pub fn is_spent(&self, instance: &mut Instance) -> bool {
        !self.pool.is_usable(instance) || self.pool.is_oversized(instance)
    }

    /// Keeps an idle instance for further attempts, or stops it.
    pub async fn release(self, mut instance: Box<Instance>) {
        let is_oversized = !instance.is_spent && self.pool.is_oversized(&instance);
        let is_fixed = {
            let (pool, mut state) = (&self.pool, self.pool.state());
            state.unclaim(self.number);
            let has_room = !state.is_closed
                && pool.has_room(&state)
                && pool.has_memory(&state, self.identity.memory_mib());
            // A fixed pool passes its lease on periodically, which saves a message per task.
            let is_fixed = state.lease == fixed::LEASE;
            let lease = if is_fixed { instance.until } else { state.lease };
            if has_room && !is_oversized && pool.is_usable(&mut instance) && instance.renew(lease) {
                pool.settings.counts.idle.fetch_add(1, Ordering::Relaxed);
                let (identity, since) = (self.identity.clone(), Instant::now());
                let is_standby = instance.has_minimum;
                return state.idle.push(Idle { instance, identity, since, is_standby });
            }
            is_fixed
        };
        match is_fixed {
            true => fixed::exit(instance).await,
            false => instance.worker.remove().await,
        }
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.pool.state().unclaim(self.number);
        self.pool.settings.counts.busy.fetch_sub(1, Ordering::Relaxed);
        self.pool.returned.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use bessemer_model::work::Program;
    use bessemer_model::{CodeName, Millis, TaskId};

    use super::*;

    fn job(warm_min: u32) -> Job {
        let program = Program { warm: true, ..Program::default() };
        Job { warm_min, ..Job::new(TaskId(1), CodeName::new("a"), program, Millis(1)) }
    }

    #[test]
    fn standby_instances_stop_at_their_minimum_and_at_the_runners_maximum() {
        let pool = Pool::new(WarmSettings::default(), Arc::default());
        let started =
            |job: Job| std::iter::from_fn(|| pool.admit_standby(&job)).collect::<Vec<_>>();
        assert_eq!([2, 100].map(|minimum| started(job(minimum)).len()), [2, 8]);
    }

    #[test]
    fn failed_starts_back_off_until_one_succeeds() {
        let (pool, job) = (Pool::new(WarmSettings::default(), Arc::default()), job(1));
        (0..40).for_each(|_| pool.admit(Identity::of(&job)).note_start(false));
        assert!(pool.admit_standby(&job).is_none());
        assert!(pool.backoff(WarmVersion::default()) <= TASK_BACKOFF_MAX);
        pool.admit(Identity::of(&job)).note_start(true);
        assert!(pool.admit_standby(&job).is_some());
    }
}
