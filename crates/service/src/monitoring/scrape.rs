//! What one scrape of `/metrics` reads: queues, code packages, projects and peers.
//!
//! Invariants: a scrape reads only this node's applied state, and only of groups in which that is
//! current. Its cost is bounded by the `SeriesLimits`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bessemer_engine::read_monitoring::{self as reads, ProjectLoad, QuotaUse};
use bessemer_engine::read_references::{self, ReferenceUsage};
use bessemer_engine::read_stats::{self, CodeStats, ProjectStats, QueueStats};
use bessemer_engine::read_steps::{self, StepUsage};
use bessemer_engine::read_task_groups::{self, GroupUsage};
use bessemer_engine::read_work::{self, Page};
use bessemer_engine::read_workers::{self, WorkerPool};
use bessemer_engine::{Fault, read, read_unfit};
use bessemer_model::egress::EgressOwner;
use bessemer_model::{CodeName, Millis, NodeId, PoolName, ProjectId, QueueName};
use bessemer_seam::BoxFuture;
use bessemer_seam::consensus::Consensus;
use bessemer_seam::health::Health;
use bessemer_seam::kv::KvRead;

use super::ByKind;
use super::selection::Subject;
use crate::egress::{EgressAddressView, assigned_addresses};
use crate::failure::ServiceError;
use crate::groups::group_of;
use crate::race::all;
use crate::service::Service;

/// A node that has more committed entries than this to apply is behind.
const LAG_ENTRIES_MAX: u64 = 1_000;
/// A stalled state store must not take the node's other metrics with it.
const VIEW_TIMEOUT: Duration = Duration::from_secs(1);
/// Projects of a group that a scrape lists. With more, the totals come from the ranking.
const PROJECTS_LISTED_MAX: usize = 1_000;

/// The replicated metrics, each list in ascending order of project and name.
#[derive(Debug, Default)]
pub struct WorkSamples {
    pub queues: Vec<QueueSample>,
    pub codes: Vec<CodeSample>,
    pub projects: Vec<ProjectSample>,
    /// The assigned egress addresses, in ascending order. Empty while group 0 is stale.
    pub egress: Vec<EgressAddressView>,
    /// Of every project that has a sample of any kind.
    pub project_names: Vec<(ProjectId, Box<str>)>,
    /// How many have no sample because of the limits; `None` while a group is stale.
    pub omitted: Option<ByKind<u64>>,
    /// Groups that are left out because this node has no leader in them or is behind.
    pub stale_groups: u64,
}

#[derive(Debug)]
pub struct QueueSample {
    pub project: ProjectId,
    pub stats: QueueStats,
}

#[derive(Debug)]
pub struct CodeSample {
    pub project: ProjectId,
    pub stats: CodeStats,
    /// 0 if no task waits.
    pub oldest_waiting_age: Millis,
    /// Tasks that wait because their arguments do not fit, up to 1,000.
    pub unfit_tasks: u64,
}

#[derive(Debug)]
pub struct ProjectSample {
    pub project: ProjectId,
    pub stats: ProjectStats,
    pub quotas: Vec<QuotaUse>,
    pub task_groups: GroupUsage,
    pub references: ReferenceUsage,
    pub steps: StepUsage,
    pub worker_pools: BTreeMap<PoolName, WorkerPool>,
    pub limits: Vec<bessemer_engine::read_limits::LimitView>,
}

/// Another member, as the leaders report it, in the group where it is worst.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PeerSample {
    pub is_up: bool,
    /// Committed entries that it lacks; `None` without a leader.
    pub lag_entries: Option<u64>,
    /// `None` if it never responded.
    pub last_contact: Option<Millis>,
}

/// `None` for a stale group.
type View = Option<Arc<dyn KvRead>>;

/// Frozen views for one scrape.
pub struct Scrape {
    service: Arc<Service>,
    /// At each group's number.
    views: Vec<View>,
}

impl Service {
    /// Asks no other node, and waits at most a second.
    pub async fn scrape(self: &Arc<Self>) -> Scrape {
        let mut views: Vec<BoxFuture<'_, View>> = Vec::new();
        for group in self.groups.all() {
            views.push(Box::pin(current_view(group.consensus.as_ref())));
        }
        let views = all(views).await;
        Scrape { service: self.clone(), views }
    }

    /// The other members. Never waits.
    pub fn peer_samples(&self) -> BTreeMap<NodeId, PeerSample> {
        let mut peers = BTreeMap::new();
        for group in self.groups.all() {
            let (me, report) = (group.consensus.status().me, group.consensus.report());
            for member in report.members.iter().filter(|member| member.node != me) {
                let unknown = PeerSample { is_up: true, lag_entries: None, last_contact: None };
                let peer = peers.entry(member.node).or_insert(unknown);
                let lag = member.matched.map(|index| report.committed.0.saturating_sub(index.0));
                peer.is_up &= member.health != Health::Unreachable;
                peer.lag_entries = peer.lag_entries.max(lag);
                peer.last_contact = peer.last_contact.max(member.last_contact);
            }
        }
        peers
    }
}

async fn current_view(consensus: &dyn Consensus) -> View {
    let status = consensus.status();
    // A follower's own commit index covers only the entries that it has received.
    let committed = consensus.report().committed.max(status.committed);
    let is_behind = committed.0.saturating_sub(status.applied.0) > LAG_ENTRIES_MAX;
    if is_behind || !status.health.is_healthy() {
        return None;
    }
    consensus.view(VIEW_TIMEOUT).await.ok()
}

struct GroupState<'a> {
    view: &'a dyn KvRead,
    /// Log time, so that nodes at the same index report the same ages.
    now: Millis,
}

/// The current groups, and the first projects of each.
struct Listing<'a> {
    groups: Vec<Option<GroupState<'a>>>,
    projects: Vec<(ProjectId, ProjectLoad)>,
    has_all_projects: bool,
}

/// How to count and list one kind of subject in a project.
struct Kind {
    count: fn(&ProjectLoad) -> u64,
    first_names: FirstNames,
}

type FirstNames = fn(&dyn KvRead, &ProjectId, usize) -> Result<Vec<String>, Fault>;

const QUEUES: Kind = Kind {
    count: |load| load.queues,
    first_names: |view, project, count| {
        let names = read::list_queues(view, project, "", "", count as u32)?;
        Ok(names.iter().map(QueueName::to_string).collect())
    },
};
const CODES: Kind = Kind {
    count: |load| load.codes,
    first_names: |view, project, count| {
        let codes = read_work::list_codes(view, project, &Page::first(count))?;
        Ok(codes.iter().map(|code| code.name.to_string()).collect())
    },
};
const PROJECTS: Kind = Kind { count: |_| 1, first_names: |_, _, _| Ok(vec![String::new()]) };

/// The subjects of one kind that get series.
struct Choice {
    subjects: BTreeSet<Subject>,
    /// How many there are in all.
    count: u64,
    needs_ranking: bool,
}

impl Choice {
    /// Those that all fit are the incumbents of the first ranking, once there are too many.
    fn keep_if_complete(self, chosen: &mut BTreeSet<Subject>) {
        if !self.needs_ranking {
            *chosen = self.subjects;
        }
    }
}

impl<'a> Listing<'a> {
    fn read(views: &'a [View], projects_max: usize) -> Result<Listing<'a>, Fault> {
        let mut listing = Listing { groups: vec![], projects: vec![], has_all_projects: true };
        for view in views {
            let Some(view) = view.as_deref() else {
                listing.groups.push(None);
                continue;
            };
            let group = read::group(view)?;
            listing.groups.push(Some(GroupState { view, now: group.log_time }));
            let projects = read::list_projects(view, "", projects_max as u32 + 1)?;
            listing.has_all_projects &= projects.len() <= projects_max;
            for project in projects {
                let load = reads::project_load(view, &project)?;
                listing.projects.push((project.id, load));
            }
        }
        Ok(listing)
    }

    fn group(&self, project: &ProjectId) -> Option<&GroupState<'a>> {
        self.groups[group_of(project, self.groups.len())].as_ref()
    }

    /// All subjects if they fit. Otherwise `ranked`, of `ranked_count` in all; places that it leaves
    /// free go to the first names of each project until the next ranking.
    fn choose(
        &self,
        kind: &Kind,
        limit: usize,
        (ranked, ranked_count): (&BTreeSet<Subject>, u64),
    ) -> Result<Choice, Fault> {
        let listed: u64 = self.projects.iter().map(|(_, load)| (kind.count)(load)).sum();
        let all_fit = self.has_all_projects && listed <= limit as u64;
        let owners = || self.projects.iter().filter(|(_, load)| (kind.count)(load) > 0);
        let (mut subjects, share) = match all_fit {
            true => (BTreeSet::new(), limit),
            false => (ranked.clone(), limit.div_ceil(owners().count().max(1))),
        };
        for (project, _) in owners() {
            let Some(group) = self.group(project).filter(|_| subjects.len() < limit) else { break };
            for name in (kind.first_names)(group.view, project, share)? {
                if subjects.len() < limit {
                    subjects.insert((project.clone(), name));
                }
            }
        }
        let count = if self.has_all_projects { listed } else { listed.max(ranked_count) };
        Ok(Choice { subjects, count, needs_ranking: !all_fit && limit > 0 })
    }

    fn egress(&self) -> Result<Vec<EgressAddressView>, Fault> {
        let first = self.groups.first().and_then(Option::as_ref);
        first.map_or(Ok(Vec::new()), |group| assigned_addresses(group.view))
    }

    fn project_names(
        &self,
        choices: [&Choice; 3],
        egress: &[EgressAddressView],
    ) -> Result<Vec<(ProjectId, Box<str>)>, Fault> {
        let subjects = choices.into_iter().flat_map(|choice| &choice.subjects);
        let mut ids: BTreeSet<&ProjectId> = subjects.map(|(project, _)| project).collect();
        ids.extend(egress.iter().filter_map(|address| match &address.owner {
            EgressOwner::Project(project) => Some(project),
            EgressOwner::Set(_) => None,
        }));
        let found =
            ids.into_iter().filter_map(|id| read::project(self.group(id)?.view, id).transpose());
        found.map(|project| project.map(|it| (it.id, it.name))).collect()
    }

    /// Leaves out subjects in stale groups, and those that were deleted since the ranking.
    fn sample<T>(
        &self,
        choice: &Choice,
        sample: impl Fn(&GroupState<'_>, &ProjectId, &str) -> Result<Option<T>, Fault>,
    ) -> Result<Vec<T>, Fault> {
        let samples = choice
            .subjects
            .iter()
            .filter_map(|(project, name)| sample(self.group(project)?, project, name).transpose());
        samples.collect()
    }
}

impl Scrape {
    /// Reads the views, and starts a ranking if one is needed. Blocks on the disk.
    pub fn read(self) -> Result<WorkSamples, ServiceError> {
        let (service, limits) = (&self.service, self.service.options.series_limits);
        let listing = Listing::read(&self.views, limits.projects.max(PROJECTS_LISTED_MAX))?;
        let (ranked, counts) = {
            let state = service.rankings.lock();
            (state.chosen.clone(), state.latest.as_ref().map(|it| it.counts).unwrap_or_default())
        };
        let queues = listing.choose(&QUEUES, limits.queues, (&ranked.queues, counts.queues))?;
        let codes = listing.choose(&CODES, limits.codes, (&ranked.codes, counts.codes))?;
        let projects =
            listing.choose(&PROJECTS, limits.projects, (&ranked.projects, counts.projects))?;
        let egress = listing.egress()?;
        let mut samples = WorkSamples {
            queues: listing.sample(&queues, queue_sample)?,
            codes: listing.sample(&codes, code_sample)?,
            projects: listing.sample(&projects, project_sample)?,
            project_names: listing.project_names([&queues, &codes, &projects], &egress)?,
            egress,
            omitted: None,
            stale_groups: self.views.iter().filter(|view| view.is_none()).count() as u64,
        };
        let paused = service.paused().tasks;
        for pool in samples.projects.iter_mut().flat_map(|it| it.worker_pools.values_mut()) {
            pool.demand = pool.demand.unless_paused(paused);
        }
        let needs_ranking = queues.needs_ranking || codes.needs_ranking || projects.needs_ranking;
        if samples.stale_groups == 0 {
            samples.omitted = Some(ByKind {
                queues: queues.count.saturating_sub(samples.queues.len() as u64),
                codes: codes.count.saturating_sub(samples.codes.len() as u64),
                projects: projects.count.saturating_sub(samples.projects.len() as u64),
            });
            let mut state = service.rankings.lock();
            queues.keep_if_complete(&mut state.chosen.queues);
            codes.keep_if_complete(&mut state.chosen.codes);
            projects.keep_if_complete(&mut state.chosen.projects);
        }
        if needs_ranking {
            service.request_ranking();
        }
        Ok(samples)
    }
}

fn queue_sample(
    group: &GroupState<'_>,
    project: &ProjectId,
    name: &str,
) -> Result<Option<QueueSample>, Fault> {
    let stats = read_stats::queue(group.view, project, &QueueName::new(name), group.now)?;
    let project = project.clone();
    Ok(stats.map(|stats| QueueSample { project, stats }))
}

fn code_sample(
    group: &GroupState<'_>,
    project: &ProjectId,
    name: &str,
) -> Result<Option<CodeSample>, Fault> {
    let stats = read_stats::code(group.view, project, &CodeName::new(name), group.now)?;
    let Some(stats) = stats else { return Ok(None) };
    let oldest_waiting_age = reads::waiting_age(group.view, &stats, group.now)?.unwrap_or_default();
    let project = project.clone();
    let unfit_tasks = match stats.delayed + stats.waiting {
        0 => 0,
        _ => read_unfit::tasks(group.view, stats.id, super::UNFIT_TASKS_COUNTED_MAX)?.len() as u64,
    };
    Ok(Some(CodeSample { project, stats, oldest_waiting_age, unfit_tasks }))
}

fn project_sample(
    group: &GroupState<'_>,
    project: &ProjectId,
    _name: &str,
) -> Result<Option<ProjectSample>, Fault> {
    let found = read::project(group.view, project)?.zip(read_stats::project(group.view, project)?);
    let Some((info, stats)) = found else { return Ok(None) };
    let quotas = reads::project_load(group.view, &info)?.quotas.to_vec();
    let task_groups = read_task_groups::usage(group.view, project)?;
    let Some(number) = read_workers::project_number(group.view, project)? else { return Ok(None) };
    let worker_pools = read_workers::pools(group.view, number, group.now)?;
    Ok(Some(ProjectSample {
        project: info.id,
        stats,
        quotas,
        task_groups,
        references: read_references::usage(group.view, number)?,
        steps: read_steps::usage(group.view, project)?,
        worker_pools,
        limits: bessemer_engine::read_limits::all(group.view, project)?,
    }))
}
