//! What `stats` reports about connections and commands, per project and on this node only, and the
//! tubes that each connection uses and watches.
//!
//! Invariant: memory is bounded by the open connections, plus `IDLE_MAX` projects without one.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bessemer_model::limits::RESERVE_QUEUES_MAX;
use bessemer_model::{ProjectId, QueueName};

use super::command::Verb;

/// The tube that always exists, and that a new connection uses and watches.
pub(super) const DEFAULT_TUBE: &str = "default";
/// Beyond this many, the counters of projects without a connection are dropped.
const IDLE_MAX: usize = 1024;

#[derive(Default)]
pub(super) struct Counters(Mutex<BTreeMap<ProjectId, Arc<Mutex<ProjectCounts>>>>);

#[derive(Default)]
pub(super) struct ProjectCounts {
    /// By `Verb`.
    pub commands: [u64; Verb::ALL.len()],
    pub connections_total: u64,
    pub connections: u64,
    /// Open connections that have sent a put.
    pub producers: u64,
    /// Open connections that have sent a reserve, or reserved a job by its id.
    pub workers: u64,
    pub waiting: u64,
    /// Jobs whose time to run ended while a connection held them.
    pub timeouts: u64,
    /// The tubes that a connection uses or watches.
    pub tubes: BTreeMap<QueueName, TubeCounts>,
}

#[derive(Clone, Copy, Default)]
pub(super) struct TubeCounts {
    pub using: u64,
    pub watching: u64,
    pub waiting: u64,
}

impl ProjectCounts {
    fn update(&mut self, tube: &QueueName, change: impl FnOnce(&mut TubeCounts)) {
        let counts = self.tubes.entry(tube.clone()).or_default();
        change(counts);
        if counts.using + counts.watching == 0 {
            self.tubes.remove(tube);
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A connection's tubes. It counts in its project's statistics until it is dropped.
pub(super) struct Tubes {
    project: Arc<Mutex<ProjectCounts>>,
    used: QueueName,
    /// 1..=`RESERVE_QUEUES_MAX` distinct names.
    watched: Vec<QueueName>,
    is_producer: bool,
    is_worker: bool,
}

impl Tubes {
    pub fn new(counters: &Counters, project: &ProjectId) -> Tubes {
        let mut projects = lock(&counters.0);
        if projects.len() > IDLE_MAX && !projects.contains_key(project) {
            projects.retain(|_, counts| Arc::strong_count(counts) > 1);
        }
        let project = projects.entry(project.clone()).or_default().clone();
        let used = QueueName::new(DEFAULT_TUBE);
        let mut counts = lock(&project);
        counts.connections += 1;
        counts.connections_total += 1;
        counts.update(&used, |tube| {
            tube.using += 1;
            tube.watching += 1;
        });
        drop(counts);
        Tubes { project, watched: vec![used.clone()], used, is_producer: false, is_worker: false }
    }

    pub fn counts(&self) -> MutexGuard<'_, ProjectCounts> {
        lock(&self.project)
    }

    pub fn count(&self, verb: Verb) {
        self.counts().commands[verb as usize] += 1;
    }

    pub fn count_worker(&mut self) {
        if !std::mem::replace(&mut self.is_worker, true) {
            self.counts().workers += 1;
        }
    }

    pub fn count_producer(&mut self) {
        if !std::mem::replace(&mut self.is_producer, true) {
            self.counts().producers += 1;
        }
    }

    /// The counters of a tube that exists even without a queue: `default`, or one that a connection
    /// uses or watches.
    pub fn named(&self, tube: &QueueName) -> Option<TubeCounts> {
        let counts = self.counts().tubes.get(tube).copied();
        counts.or_else(|| (tube.as_str() == DEFAULT_TUBE).then(TubeCounts::default))
    }

    pub fn used(&self) -> &QueueName {
        &self.used
    }

    pub fn watched(&self) -> &[QueueName] {
        &self.watched
    }

    pub fn set_used(&mut self, tube: QueueName) {
        let mut counts = lock(&self.project);
        counts.update(&tube, |tube| tube.using += 1);
        counts.update(&std::mem::replace(&mut self.used, tube), |tube| tube.using -= 1);
    }

    /// Returns false if the connection cannot watch another tube.
    pub fn watch(&mut self, tube: QueueName) -> bool {
        if !self.watched.contains(&tube) {
            if self.watched.len() == RESERVE_QUEUES_MAX {
                return false;
            }
            self.counts().update(&tube, |tube| tube.watching += 1);
            self.watched.push(tube);
        }
        true
    }

    /// Returns false for the last watched tube.
    pub fn ignore(&mut self, tube: &QueueName) -> bool {
        if let Some(index) = self.watched.iter().position(|watched| watched == tube) {
            if self.watched.len() == 1 {
                return false;
            }
            // The order that beanstalkd's list has.
            self.watched.swap_remove(index);
            self.counts().update(tube, |tube| tube.watching -= 1);
        }
        true
    }

    /// Counts the connection as waiting until the result is dropped.
    pub fn wait(&self) -> Waiting<'_> {
        let mut counts = self.counts();
        counts.waiting += 1;
        self.watched.iter().for_each(|tube| counts.update(tube, |tube| tube.waiting += 1));
        Waiting(self)
    }
}

impl Drop for Tubes {
    fn drop(&mut self) {
        let mut counts = self.counts();
        counts.connections -= 1;
        counts.producers -= u64::from(self.is_producer);
        counts.workers -= u64::from(self.is_worker);
        counts.update(&self.used, |tube| tube.using -= 1);
        self.watched.iter().for_each(|tube| counts.update(tube, |tube| tube.watching -= 1));
    }
}

pub(super) struct Waiting<'a>(&'a Tubes);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let mut counts = self.0.counts();
        counts.waiting -= 1;
        self.0.watched.iter().for_each(|tube| counts.update(tube, |tube| tube.waiting -= 1));
    }
}
