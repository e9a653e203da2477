//! The background scan that finds the largest backlogs when there are too many to read at once.
//!
//! Not here: who wins a place (`selection.rs`).
//! Invariants: a scan starts only because a scrape or a request needed its result, so an unobserved
//! node runs none; at most one runs at a time; it reads frozen views in small steps, with pauses.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bessemer_engine::read::{self, ProjectInfo};
use bessemer_engine::read_monitoring::{self as reads, QueueBacklog};
use bessemer_engine::read_stats;
use bessemer_model::{NotDone, ProjectId, QueueName};
use bessemer_seam::kv::KvRead;

use super::selection::{Selection, Smallest, Subject};
use super::{ByKind, QUEUES_EXAMINED_MAX};
use crate::failure::ServiceError;
use crate::groups::Group;
use crate::service::{Freshness, Service};

/// Rows that are read between two pauses.
const STEP_ROWS: usize = 256;
const STEP_PAUSE: Duration = Duration::from_millis(4);
/// Rows that are read from one view. A view delays compaction, and a new one costs a write.
const VIEW_ROWS_MAX: usize = 256 * STEP_ROWS;
/// A code package and a project cost as much as this many rows of a scan, because they need seeks.
const CODE_ROWS: usize = 8;
const PROJECT_ROWS: usize = 16;
/// The time between scans grows with their size, which keeps them well below 1% of a core.
const REST_MIN: Duration = Duration::from_secs(5);
const REST_PER_ROW: Duration = Duration::from_micros(300);
/// Large projects for which candidates are kept.
const LARGE_PROJECTS_MAX: usize = 256;

/// The result of the scans, and when the next one may start.
#[derive(Default)]
pub(crate) struct Rankings(Mutex<State>);

#[derive(Default)]
pub(super) struct State {
    pub latest: Option<Arc<Ranking>>,
    /// What gets series: set by a scan, or by a scrape in which all of a kind fit.
    pub chosen: ByKind<BTreeSet<Subject>>,
    is_scanning: bool,
    rest_until: Duration,
}

impl Rankings {
    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(super) struct Ranking {
    /// By `Runtime::elapsed`.
    pub ended_at: Duration,
    /// How many there were in all.
    pub counts: ByKind<u64>,
    /// For projects with more than `QUEUES_EXAMINED_MAX` queues.
    pub candidates: BTreeMap<ProjectId, Candidates>,
}

/// The queues of a large project that can need attention: at most `QUEUES_EXAMINED_MAX`.
pub(super) struct Candidates {
    pub queues: BTreeSet<QueueName>,
    /// Dead-letter and error queues; all are in `queues`.
    pub failure_queues: BTreeSet<QueueName>,
    pub is_complete: bool,
}

struct CandidateSearch {
    backlogs: Smallest<(Reverse<u64>, QueueName)>,
    push_queues: Smallest<(Reverse<u64>, QueueName)>,
    failure_queues: Smallest<QueueName>,
}

impl CandidateSearch {
    fn new() -> CandidateSearch {
        CandidateSearch {
            backlogs: Smallest::new(QUEUES_EXAMINED_MAX / 2),
            push_queues: Smallest::new(QUEUES_EXAMINED_MAX / 4),
            failure_queues: Smallest::new(QUEUES_EXAMINED_MAX / 4),
        }
    }

    fn offer(&mut self, queue: &QueueBacklog) {
        if queue.is_push {
            self.push_queues.offer((Reverse(queue.size() + queue.failed), queue.name.clone()));
        } else if queue.ready + queue.buried > 0 || queue.is_paused {
            self.backlogs.offer((Reverse(queue.ready + queue.buried), queue.name.clone()));
        }
        for name in queue.failure_queues.iter().flatten() {
            self.failure_queues.offer(name.clone());
        }
    }

    fn finish(mut self) -> Candidates {
        let is_complete = !(self.backlogs.has_overflowed
            || self.push_queues.has_overflowed
            || self.failure_queues.has_overflowed);
        let failure_queues: BTreeSet<QueueName> = self.failure_queues.take().collect();
        let ranked = self.backlogs.take().chain(self.push_queues.take()).map(|(_, name)| name);
        let queues = ranked.chain(failure_queues.iter().cloned()).collect();
        Candidates { queues, failure_queues, is_complete }
    }
}

impl Service {
    /// Starts a scan, unless one is running or the last one is recent.
    pub(super) fn request_ranking(self: &Arc<Self>) {
        let mut state = self.rankings.lock();
        if state.is_scanning || self.runtime.elapsed() < state.rest_until {
            return;
        }
        state.is_scanning = true;
        let (service, incumbents) = (self.clone(), state.chosen.clone());
        drop(state);
        self.runtime.spawn(Box::pin(async move {
            let mut scan = Scan::new(&service, incumbents);
            // An error means shutdown, overload or a failed disk. The old ranking stays.
            let is_whole = scan.run().await.is_ok();
            let now = service.runtime.elapsed();
            let rest = REST_PER_ROW.saturating_mul(u32::try_from(scan.rows).unwrap_or(u32::MAX));
            let result = is_whole.then(|| scan.finish(now));
            let mut state = service.rankings.lock();
            if let Some((chosen, ranking)) = result {
                (state.chosen, state.latest) = (chosen, Some(Arc::new(ranking)));
            }
            (state.is_scanning, state.rest_until) = (false, now + rest.max(REST_MIN));
        }));
    }
}

struct Scan<'a> {
    service: &'a Service,
    selections: ByKind<Selection>,
    counts: ByKind<u64>,
    candidates: BTreeMap<ProjectId, Candidates>,
    /// Read so far.
    rows: usize,
}

/// The view that a scan reads a group from.
struct Source<'a> {
    group: &'a Group,
    view: Arc<dyn KvRead>,
}

impl<'a> Scan<'a> {
    fn new(service: &'a Service, incumbents: ByKind<BTreeSet<Subject>>) -> Scan<'a> {
        let limits = service.options.series_limits;
        let selections = ByKind {
            queues: Selection::new(limits.queues, incumbents.queues),
            codes: Selection::new(limits.codes, incumbents.codes),
            projects: Selection::new(limits.projects, incumbents.projects),
        };
        let (counts, candidates) = Default::default();
        Scan { service, selections, counts, candidates, rows: 0 }
    }

    async fn run(&mut self) -> Result<(), ServiceError> {
        let service = self.service;
        for group in service.groups.all() {
            let view = service.view_of(group, Freshness::Stale).await?;
            let (mut source, mut previous) = (Source { group, view }, String::new());
            loop {
                let projects = read::list_projects(&*source.view, &previous, STEP_ROWS as u32)?;
                let Some(last) = projects.last() else { break };
                previous = last.id.to_string();
                for project in &projects {
                    self.project(&mut source, project).await?;
                }
            }
        }
        Ok(())
    }

    async fn project(
        &mut self,
        source: &mut Source<'_>,
        project: &ProjectInfo,
    ) -> Result<(), ServiceError> {
        let load = reads::project_load(&*source.view, project)?;
        let (subject, backlog) = ((project.id.clone(), String::new()), load.messages + load.tasks);
        self.selections.projects.offer(subject, backlog, load.queues + load.codes);
        self.selections.projects.end_project();
        self.counts.projects += 1;
        self.counts.queues += load.queues;
        self.counts.codes += load.codes;
        if load.queues > 0 {
            self.queues(source, &project.id, load.queues > QUEUES_EXAMINED_MAX as u64).await?;
        }
        if load.codes > 0 {
            self.codes(source, &project.id).await?;
        }
        self.pace(source, PROJECT_ROWS).await
    }

    async fn queues(
        &mut self,
        source: &mut Source<'_>,
        project: &ProjectId,
        is_large: bool,
    ) -> Result<(), ServiceError> {
        let has_room = self.candidates.len() < LARGE_PROJECTS_MAX;
        let mut search = (is_large && has_room).then(CandidateSearch::new);
        let mut previous = String::new();
        loop {
            let queues = reads::queue_backlogs(&*source.view, project, &previous, STEP_ROWS)?;
            for queue in &queues {
                let subject = (project.clone(), queue.name.as_str().to_owned());
                self.selections.queues.offer(subject, queue.size(), queue.total);
                search.iter_mut().for_each(|search| search.offer(queue));
            }
            self.pace(source, queues.len()).await?;
            let Some(last) = queues.get(STEP_ROWS - 1) else { break };
            previous = last.name.to_string();
        }
        self.selections.queues.end_project();
        self.candidates.extend(search.map(|search| (project.clone(), search.finish())));
        Ok(())
    }

    async fn codes(
        &mut self,
        source: &mut Source<'_>,
        project: &ProjectId,
    ) -> Result<(), ServiceError> {
        const COUNT: usize = STEP_ROWS / CODE_ROWS;
        let mut previous = String::new();
        loop {
            let now = source.group.consensus.log_time();
            let codes = read_stats::codes(&*source.view, project, &previous, COUNT as u32, now)?;
            for code in &codes {
                let subject = (project.clone(), code.name.as_str().to_owned());
                // Tasks that fail at once leave no backlog, but their series matter most.
                let backlog = code.delayed + code.waiting + code.running + code.failed_last_hour;
                self.selections.codes.offer(subject, backlog, code.completed_last_hour);
            }
            self.pace(source, codes.len() * CODE_ROWS).await?;
            let Some(last) = codes.get(COUNT - 1) else { break };
            previous = last.name.to_string();
        }
        self.selections.codes.end_project();
        Ok(())
    }

    /// Accounts for `rows` that were read, and pauses or renews the view when that is due.
    async fn pace(&mut self, source: &mut Source<'_>, rows: usize) -> Result<(), ServiceError> {
        let before = self.rows;
        self.rows += rows;
        if before / STEP_ROWS != self.rows / STEP_ROWS {
            self.service.runtime.sleep(STEP_PAUSE).await;
        }
        if self.service.shutting_down() {
            return Err(ServiceError::NotDone(NotDone::ShuttingDown));
        }
        if before / VIEW_ROWS_MAX != self.rows / VIEW_ROWS_MAX {
            source.view = self.service.view_of(source.group, Freshness::Stale).await?;
        }
        Ok(())
    }

    fn finish(self, ended_at: Duration) -> (ByKind<BTreeSet<Subject>>, Ranking) {
        let ByKind { queues, codes, projects } = self.selections;
        let chosen =
            ByKind { queues: queues.finish(), codes: codes.finish(), projects: projects.finish() };
        (chosen, Ranking { ended_at, counts: self.counts, candidates: self.candidates })
    }
}
