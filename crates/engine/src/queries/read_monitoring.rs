//! Reads for metrics and for the list of what needs attention: backlogs, quotas and failures.
//!
//! Not here: lifetime counters (`read_stats.rs`), thresholds (crate `service`).
//! Invariants: every read is bounded, and works at every cluster version. A missing project has
//! nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bessemer_model::limits::{
    CODES_MAX, TASK_GROUPS_BYTES_MAX, TASK_GROUPS_MAX, TASK_GROUPS_MEMBERS_MAX,
};
use bessemer_model::work::{MountNeeds, Requirements, Resources, reference, step};
use bessemer_model::{CodeId, Millis, PoolName, ProjectId, QueueName, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::code::lookup::revision_to_run;
use crate::fault::Fault;
use crate::loops::forks::Component;
use crate::loops::graph::{Graph, Step};
use crate::paging::{Page, each};
use crate::project::lookup::number_of;
use crate::push::channels::read_channels;
use crate::queries::read::ProjectInfo;
use crate::queries::read_stats::CodeStats;
use crate::queries::read_work::requirements;
use crate::queue::lookup::find_queue;
use crate::state::budget::Budget;
use crate::tables::code::{self, CodeRow};
use crate::tables::push::LastAttempt;
use crate::tables::queue::{self, QueueRow};
use crate::tables::task::{self, TaskRow};
use crate::tables::{end_of, number_at, read};

/// Combinations of priority and pool that are read for one code.
pub(crate) const WAITING_LINES_MAX: usize = 16;

/// The messages of a queue, by state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QueueBacklog {
    pub name: QueueName,
    /// Includes those that wait for an older one of their ordering key.
    pub ready: u64,
    pub reserved: u64,
    pub delayed: u64,
    pub buried: u64,
    /// Failed pushes that wait for a redrive of this queue. `size` leaves them out.
    pub failed: u64,
    /// What it uses of the quotas `messages` and `bytes`.
    pub stored_messages: u64,
    pub stored_bytes: u64,
    pub is_paused: bool,
    /// Messages that ever came in.
    pub total: u64,
    pub is_push: bool,
    /// Its dead-letter queue and its error queue.
    pub failure_queues: [Option<QueueName>; 2],
}

impl QueueBacklog {
    fn new(name: QueueName, row: QueueRow) -> QueueBacklog {
        let error_queue = row.settings.push.as_ref().and_then(|push| push.error_queue.clone());
        QueueBacklog {
            name,
            ready: row.unsent(),
            reserved: row.reserved,
            delayed: row.delayed,
            buried: row.flow.buried.count,
            failed: row.push.kept,
            stored_messages: row.size,
            stored_bytes: row.bytes,
            is_paused: row.is_paused(),
            total: row.total,
            is_push: row.settings.push.is_some(),
            failure_queues: [row.settings.dead_letter.map(|it| it.queue), error_queue],
        }
    }

    pub fn size(&self) -> u64 {
        self.ready + self.reserved + self.delayed + self.buried
    }
}

/// `None` if the queue is missing.
pub fn queue_backlog(
    view: &dyn KvRead,
    project: &ProjectId,
    queue: &QueueName,
) -> Result<Option<QueueBacklog>, Fault> {
    Ok(find_queue(view, project, queue)?.map(|row| QueueBacklog::new(queue.clone(), row)))
}

/// Up to `count` queues whose names follow `previous`, in byte order.
pub fn queue_backlogs(
    view: &dyn KvRead,
    project: &ProjectId,
    previous: &str,
    count: usize,
) -> Result<Vec<QueueBacklog>, Fault> {
    let Some(number) = number_of(view, project)? else { return Ok(Vec::new()) };
    let (prefix, mut found) = (queue::prefix(number), Vec::new());
    let page = Page { after: Some(previous.into()), skip: 0, count };
    each(view, Table::Row, &prefix, &page, &mut |key, value| {
        let name = QueueName::new(String::from_utf8_lossy(&key[prefix.len()..]));
        found.push(QueueRow::decode(value).map(|row| QueueBacklog::new(name, row)));
    })?;
    Ok(found.into_iter().collect::<Result<_, _>>()?)
}

/// The key of the first waiting task of each priority and pool, up to `WAITING_LINES_MAX`.
pub(crate) fn first_waiting(view: &dyn KvRead, code: CodeId) -> Result<Vec<Vec<u8>>, Fault> {
    let mut from = task::waiting_of(code);
    let (to, mut keys) = (end_of(&from), Vec::new());
    while keys.len() < WAITING_LINES_MAX {
        let mut first = None;
        view.scan(Table::Index, &from, &to, &mut |key, _| {
            first = Some(key.to_vec());
            ControlFlow::Break(())
        })?;
        let Some(key) = first else { break };
        from = end_of(&key[..key.len() - size_of::<TaskId>()]);
        keys.push(key);
    }
    Ok(keys)
}

/// How long the oldest of the tasks that are next to start has waited; `None` if none waits.
pub fn waiting_age(
    view: &dyn KvRead,
    code: &CodeStats,
    now: Millis,
) -> Result<Option<Millis>, Fault> {
    let ages = next_to_start(view, code)?
        .into_iter()
        .map(|row| Millis(now.0.saturating_sub(row.in_line_since.0)));
    Ok(ages.max())
}

/// The pool and the needs of each task that is next to start, and requires an architecture, mounts
/// or resources.
pub fn waiting_needs(
    view: &dyn KvRead,
    of: &CodeStats,
) -> Result<Vec<(PoolName, Requirements, Resources)>, Fault> {
    let mut found = Vec::new();
    for mut row in next_to_start(view, of)? {
        let Some(code) = read(view, Table::Row, &code::key(of.id), CodeRow::decode)? else { break };
        code.apply_move(&mut row);
        let revision = revision_to_run(view, of.id, &code, row.revision)?;
        let needs = requirements(view, of.id, revision)?;
        let has_mounts = needs.mounts != MountNeeds::default();
        if needs.architecture.is_some() || has_mounts || !row.resources.is_empty() {
            found.push((row.pool, needs, row.resources));
        }
    }
    Ok(found)
}

/// The tasks of `first_waiting`.
fn next_to_start(view: &dyn KvRead, code: &CodeStats) -> Result<Vec<TaskRow>, Fault> {
    if code.waiting == 0 {
        return Ok(Vec::new());
    }
    let rows = first_waiting(view, code.id)?.into_iter().map(|key| {
        let id = TaskId(number_at(&key, key.len() - size_of::<TaskId>())?);
        let row = read(view, Table::Row, &task::key(id), TaskRow::decode)?;
        row.ok_or_else(|| Fault::corrupt("a waiting task is missing", key))
    });
    rows.collect()
}

/// A limit on what a project holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct QuotaUse {
    pub name: &'static str,
    pub used: u64,
    pub limit: u64,
}

/// What a project holds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProjectLoad {
    pub messages: u64,
    pub queues: u64,
    pub codes: u64,
    /// Unfinished ones.
    pub tasks: u64,
    pub quotas: [QuotaUse; 18],
}

pub fn project_load(view: &dyn KvRead, project: &ProjectInfo) -> Result<ProjectLoad, Fault> {
    let number = number_of(view, &project.id)?;
    let references =
        number.map(|number| crate::read_references::usage(view, number)).transpose()?;
    let references = references.unwrap_or_default().active;
    let work = match number {
        Some(number) => Some(crate::read_stats::work_usage(view, number)?),
        None => None,
    };
    let (work, usage, quota) = (work.unwrap_or_default(), project.usage, project.quota);
    let groups = crate::read_task_groups::usage(view, &project.id)?.active;
    let quotas = [
        ("messages", usage.messages, quota.messages_max),
        ("bytes", usage.bytes, quota.bytes_max),
        ("queues", usage.queues, quota.queues_max),
        ("retry_keys", usage.retry_keys, quota.retry_keys_max),
        ("tokens", usage.tokens, quota.tokens_max),
        ("schedules", work.schedules, quota.schedules_max),
        ("codes", work.codes, CODES_MAX),
        ("tasks", work.tasks, work.limits().tasks_max),
        ("task_bytes", work.payload_bytes, work.limits().task_bytes_max),
        ("key_settings", work.key_settings, work.limits().key_settings_max),
        ("package_storage_bytes", work.package_bytes, quota.packages_bytes_max()),
        ("task_groups", groups.groups, TASK_GROUPS_MAX),
        ("task_group_members", groups.members, TASK_GROUPS_MEMBERS_MAX),
        ("task_group_bytes", groups.bytes, TASK_GROUPS_BYTES_MAX),
        ("references", references.rows, reference::ROWS_MAX),
        ("reference_bytes", references.bytes, reference::BYTES_MAX),
        ("step_bytes", work.step_bytes, step::JOURNALS_BYTES_MAX),
        ("stream_bytes", work.stream_bytes, bessemer_model::limits::STREAMS_BYTES_MAX),
    ];
    Ok(ProjectLoad {
        messages: usage.messages,
        queues: usage.queues,
        codes: work.codes,
        tasks: work.tasks,
        quotas: quotas.map(|(name, used, limit)| QuotaUse { name, used, limit }),
    })
}

/// A subscriber whose last attempt failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FailingSubscriber {
    pub name: Box<str>,
    pub failures_in_a_row: u32,
    /// Unfinished deliveries.
    pub waiting: u64,
    pub last_failure: LastAttempt,
}

/// In the order of the queue's settings.
pub fn failing_subscribers(
    view: &dyn KvRead,
    project: &ProjectId,
    queue: &QueueName,
) -> Result<Vec<FailingSubscriber>, Fault> {
    let Some(row) = find_queue(view, project, queue)? else { return Ok(Vec::new()) };
    let Some(push) = &row.settings.push else { return Ok(Vec::new()) };
    let mut channels = read_channels(view, row.store)?;
    let failing = push.subscribers.iter().filter_map(|(id, subscriber)| {
        let channel = channels.remove(id).filter(|channel| channel.failures_in_a_row > 0)?;
        Some(FailingSubscriber {
            name: subscriber.name.clone(),
            failures_in_a_row: channel.failures_in_a_row,
            waiting: channel.open,
            last_failure: channel.last_failure?,
        })
    });
    Ok(failing.collect())
}

/// Queues to which several copies of one message return, through dead-letter queues.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Forks {
    /// With the number of copies.
    pub queues: BTreeMap<QueueName, u64>,
    /// The search reached its limit, so some may be missing.
    pub is_partial: bool,
}

/// The forks of all loops through `dead_letter_queues`.
pub fn forks(
    view: &dyn KvRead,
    project: &ProjectId,
    dead_letter_queues: &BTreeSet<QueueName>,
) -> Result<Forks, Fault> {
    let (mut forks, budget) = (Forks::default(), Budget::default());
    let Some(number) = number_of(view, project)? else { return Ok(forks) };
    let mut graph = Graph {
        rows: view,
        project: number,
        find_queue: Box::new(|name| Ok(find_queue(view, project, name)?.map(|row| row.settings))),
        budget: &budget,
        known: BTreeMap::new(),
    };
    for queue in dead_letter_queues {
        if budget.is_spent() {
            return Ok(Forks { is_partial: true, ..forks });
        }
        let component = Component::of(&mut graph, &Step::Queue(queue.clone()))?;
        budget.charge(component.edges, 0);
        forks.is_partial |= component.is_partial;
        for (step, copies) in component.forks() {
            if let Step::Queue(name) = step {
                forks.queues.insert(name.clone(), copies as u64);
            }
        }
    }
    Ok(forks)
}
