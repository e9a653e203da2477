//! How many containers wait for a worker, by project, image and limits: as many as ran at once lately.
//!
//! A revision of a code is no matter here, since its package comes with the task; but where tasks have containers one
//! after the other, it has its own.
//! Not here: the containers themselves (`boxes.rs`), which are any `T`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bessemer_model::work::{Cpus, Job, TaskLimits};
use bessemer_model::{CodeName, PackageId};
use bessemer_seam::mutants::{self, Mutant};

use super::engine::Image;
use super::volumes::Bind;

/// Containers of one kind that wait, however many ran at once.
pub(super) const WAITING_MAX: usize = 32;
/// Of all kinds together: each takes some 5 MB.
const ALL_WAITING_MAX: usize = 64;
/// That many are ready for the next tasks while others run.
const WAITING_MIN: usize = 2;
/// Looks for which the most that ran at once is remembered: some five minutes.
const LOOKS: usize = 16;
/// Those that nobody has needed for so long end, unless the operator says otherwise.
pub const IDLE_MS_MAX: u64 = 600_000;

/// Tasks that may share a container's name spaces, one after the other.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Kind {
    pub project: u64,
    pub image: String,
    /// Of their pool. That of the disk, too: one that is used again can never have more than it had.
    pub limits: TaskLimits,
    pub writable_root: bool,
    /// For warm instances. Each has a network of its own, which protects its Runtime API.
    pub warm: bool,
    /// The revision of a code whose tasks have containers one after the other.
    pub code: Option<(CodeName, u32, Option<PackageId>)>,
    pub attached: Attached,
}

/// What a container gets when it is created, for the requests of its task.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(super) struct Attached {
    pub cpus: Option<Cpus>,
    pub shm_mib: Option<u32>,
    pub binds: Vec<Bind>,
    /// The sources of particular devices.
    pub devices: Vec<String>,
}

impl Kind {
    pub fn of(job: &Job, image: &str, attached: Attached) -> Kind {
        let Job { project, code, revision, program: settings, limits, .. } = job;
        let revision = if mutants::on(Mutant::ContainerOfOldRevision) { 0 } else { *revision };
        let project = if mutants::on(Mutant::ContainerOfAnotherProject) { 0 } else { *project };
        // Another code may have the name by now, and begin with the same number: its package tells them apart. Two
        // without one share what their image and project have in common anyway.
        let code = super::is_reused(settings).then(|| (code.clone(), revision, settings.package));
        let (writable_root, warm) = (settings.writable_root, settings.warm);
        Kind {
            project,
            image: image.to_owned(),
            limits: *limits,
            writable_root,
            warm,
            code,
            attached,
        }
    }
}

pub(super) type Pools<T> = BTreeMap<Kind, Pool<T>>;

/// The containers of one kind.
pub(super) struct Pool<T> {
    /// As it was when a container was last started.
    pub image: Option<Arc<Image>>,
    /// Revisions whose first task has checked what the name of a local image stands for. The
    /// package tells a revision from that of a deleted code with the same name and number.
    pub checked: BTreeSet<(CodeName, u32, Option<PackageId>)>,
    /// The oldest first.
    pub waiting: VecDeque<T>,
    /// Somebody starts the next.
    pub filling: bool,
    /// With those that are cleared for the next task.
    pub running: usize,
    /// The most that ran at once since the last look, and between those before.
    most: [usize; LOOKS],
    used_at: Option<Instant>,
}

impl<T> Default for Pool<T> {
    fn default() -> Pool<T> {
        let (waiting, most) = (VecDeque::new(), [0; LOOKS]);
        let checked = BTreeSet::new();
        Pool { image: None, checked, waiting, filling: false, running: 0, most, used_at: None }
    }
}

impl<T> Pool<T> {
    /// A task wants a container.
    pub fn begins(&mut self, now: Instant) {
        self.running += 1;
        self.most[0] = self.most[0].max(self.running);
        self.used_at = Some(now);
    }

    /// How many are to wait.
    pub fn wanted(&self, kind: &Kind) -> usize {
        let most = self.most.into_iter().max().unwrap_or(0);
        match kind.code {
            // Instances are kept themselves; one spare container shortens the next cold start.
            None if kind.warm => 1,
            None => most.saturating_sub(self.running).clamp(WAITING_MIN, WAITING_MAX),
            // Those that run come back.
            Some(_) => (most + 1).saturating_sub(self.running).min(WAITING_MAX),
        }
    }
}

/// Room for one more that waits. Where there are too many, it is that of one that was needed before those of `kind`,
/// which is to be ended; `None` where there is no such.
pub(super) fn make_room<T>(pools: &mut Pools<T>, kind: &Kind) -> Option<Option<T>> {
    if pools.values().map(|pool| pool.waiting.len()).sum::<usize>() < ALL_WAITING_MAX {
        return Some(None);
    }
    let used_at = pools.get(kind)?.used_at;
    let others = pools.values_mut().filter(|pool| !pool.waiting.is_empty());
    let oldest = others.min_by_key(|pool| pool.used_at)?;
    (oldest.used_at < used_at).then(|| oldest.waiting.pop_front())
}

/// One look: gives those that nobody needs any more, which are to be ended.
pub(super) fn trim<T>(pools: &mut Pools<T>, now: Instant, idle_max: Duration) -> Vec<T> {
    let mut ended = Vec::new();
    for (kind, pool) in pools.iter_mut() {
        pool.most.rotate_right(1);
        pool.most[0] = pool.running;
        let is_idle = pool.used_at.is_none_or(|used_at| now - used_at > idle_max);
        let keep = if is_idle { 0 } else { pool.wanted(kind) };
        ended.extend(pool.waiting.split_off(keep.min(pool.waiting.len())));
    }
    pools.retain(|_, pool| pool.running > 0 || pool.filling || !pool.waiting.is_empty());
    ended
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn kind(project: u64) -> Kind {
        Kind {
            project,
            image: "a".to_owned(),
            limits: TaskLimits::default(),
            writable_root: false,
            warm: false,
            code: None,
            attached: Attached::default(),
        }
    }

    /// So many tasks of a project have run at once; afterwards as many containers wait as are wanted. Each is the
    /// project's number.
    fn after_burst(project: u64, tasks: usize, at: Instant) -> (Kind, Pool<u64>) {
        let (kind, mut pool) = (kind(project), Pool::default());
        (0..tasks).for_each(|_| pool.begins(at));
        pool.running = 0;
        pool.waiting.resize(pool.wanted(&kind), project);
        (kind, pool)
    }

    #[test]
    fn as_many_wait_as_ran_at_once_within_bounds() {
        let waiting = |tasks| after_burst(1, tasks, Instant::now()).1.waiting.len();
        assert_eq!([1, 2, 7, 32, 100].map(waiting), [2, 2, 7, 32, 32]);
    }

    #[test]
    fn those_that_come_back_are_counted() {
        let (fresh, mut pool) = after_burst(1, 7, Instant::now());
        let reused = Kind { code: Some((CodeName::new("a"), 1, None)), ..kind(1) };
        pool.running = 7;
        assert_eq!((pool.wanted(&fresh), pool.wanted(&reused)), (2, 1));
    }

    #[test]
    fn a_burst_is_forgotten_and_in_the_end_none_waits() {
        let began = Instant::now();
        let mut pools = Pools::from([after_burst(1, 7, began)]);
        let ended = |secs| (secs, trim(&mut pools, began + SECOND * secs, SECOND * 600).len());
        let ended: Vec<_> =
            (20..999).step_by(20).map(ended).filter(|(_, some)| *some > 0).collect();
        assert_eq!(ended, [(320, 5), (620, 2)]);
        assert!(pools.is_empty());
    }

    #[test]
    fn where_too_many_wait_those_that_were_needed_longest_ago_make_room() {
        let began = Instant::now();
        let burst = |(project, tasks, secs)| after_burst(project, tasks, began + SECOND * secs);
        let mut pools = Pools::from([(1, 31, 5), (2, 30, 0), (3, 2, 9)].map(burst));
        assert_eq!(make_room(&mut pools, &kind(2)), Some(None), "63 wait");
        pools.get_mut(&kind(2)).unwrap().waiting.push_back(2);
        assert_eq!(make_room(&mut pools, &kind(2)), None, "all others were needed since");
        assert_eq!(make_room(&mut pools, &kind(3)), Some(Some(2)));
    }
}
