//! Reads the links between the tasks, messages and task groups of one project.
//!
//! Invariant: searches share the budgets below, and one that stops early sets `is_partial`.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_model::push::PushKind;
use bessemer_model::work::task_group::TaskGroupId;
use bessemer_model::work::{End, TaskState};
use bessemer_model::{
    Attribute, DeadLetterOrigin, DeadLetterReason, MessageId, Position, ProjectId, QueueName,
    TaskId,
};
use bessemer_seam::kv::{KvRead, Table};

use super::Present;
use crate::codec::routing::decode_result;
use crate::fault::Fault;
use crate::paging::list;
use crate::queries::read_messages::{self, Located, MessageStatus};
use crate::queries::read_push::{PushStatus, push_status};
use crate::queue::content::find_extras;
use crate::queue::lookup::find_queue;
use crate::state::{body, find_message};
use crate::tables::lineage::Child;
use crate::tables::message::{self, MessageRow};
use crate::tables::prefixes::{index, row};
use crate::tables::task::{self, HandedTo, TaskRow};
use crate::tables::{number_key, read};
use crate::task::{by_message, input};
use crate::task_group::lookup::{numbers, with_id};

/// Rows that one search reads: tasks, queues, or messages of an error queue.
const SEARCH_ROWS_MAX: usize = 2_000;
/// Searches through queues, error queues or push statuses in one request.
const SEARCHES_MAX: usize = 12;
/// Bytes of task inputs that one request reads for their attributes.
const INPUT_BYTES_MAX: usize = 8 << 20;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Node {
    Task(TaskId),
    Message(MessageId),
    Group(TaskGroupId, Box<str>),
}

pub(super) struct Links<'a> {
    pub view: &'a dyn KvRead,
    project: &'a ProjectId,
    number: u64,
    pub is_partial: bool,
    /// The earliest queue that each message is known to have been in.
    pub first_queues: BTreeMap<MessageId, QueueName>,
    /// Messages for which `locate` gave up.
    pub unlocated: BTreeSet<MessageId>,
    /// Nodes whose origin is the task that started them.
    pub started: BTreeSet<Node>,
    located: BTreeMap<MessageId, Option<(QueueName, Present)>>,
    /// Tasks from before cluster version 3, newest first. Read on first use.
    unindexed: Option<Vec<(MessageId, TaskId)>>,
    searches: usize,
    input_bytes: usize,
}

impl<'a> Links<'a> {
    pub fn new(view: &'a dyn KvRead, project: &'a ProjectId, number: u64) -> Links<'a> {
        Links {
            view,
            project,
            number,
            is_partial: false,
            first_queues: BTreeMap::new(),
            unlocated: BTreeSet::new(),
            started: BTreeSet::new(),
            located: BTreeMap::new(),
            unindexed: None,
            searches: 0,
            input_bytes: 0,
        }
    }

    fn may_search(&mut self) -> bool {
        self.searches += 1;
        self.is_partial |= self.searches > SEARCHES_MAX;
        self.searches <= SEARCHES_MAX
    }

    pub fn task(&self, id: TaskId) -> Result<Option<TaskRow>, Fault> {
        let row = read(self.view, Table::Row, &task::key(id), TaskRow::decode)?;
        Ok(row.filter(|row| row.project == self.number))
    }

    pub fn first_try(&self, id: TaskId) -> Result<TaskId, Fault> {
        Ok(self.task(id)?.and_then(|row| row.original).unwrap_or(id))
    }

    pub fn handed(&mut self, to: HandedTo) -> Node {
        match to {
            HandedTo::Task(id) => Node::Task(id),
            HandedTo::Message(queue, id) => {
                self.first_queues.insert(id, queue);
                Node::Message(id)
            }
        }
    }

    /// What created a task's first try. A batch of several messages has no single origin.
    pub fn origin_of_task(&mut self, id: TaskId) -> Result<Option<Node>, Fault> {
        let first = self.task(self.first_try(id)?)?;
        let Some(row) = first.or(self.task(id)?) else { return Ok(None) };
        let message = match row.messages[..] {
            [only] => Some(only),
            _ => row.only_source().map(|source| source.message),
        };
        if let Some(message) = message {
            self.locate(message, &queue_of(&row))?;
            return Ok(Some(Node::Message(message)));
        }
        let group = row.flow.group.map(|link| Node::Group(link.id, link.name));
        let origin = group.or(row.parent.map(Node::Task));
        Ok(origin.or_else(|| self.started_by(Node::Task(id), row.flow.started_by)))
    }

    pub fn origin_of_group(&mut self, id: TaskGroupId) -> Result<Option<Node>, Fault> {
        let Some(row) = with_id(self.view, id)? else { return Ok(None) };
        if let Some(source) = row.retry.of {
            return Ok(Some(Node::Group(source.id, source.name)));
        }
        Ok(self.started_by(Node::Group(id, row.name), row.started_by))
    }

    fn started_by(&mut self, child: Node, parent: Option<TaskId>) -> Option<Node> {
        self.started.extend(parent.map(|_| child));
        parent.map(Node::Task)
    }

    /// `None` for a group that is no longer kept.
    pub fn child(&mut self, child: &Child) -> Result<Option<Node>, Fault> {
        Ok(match child {
            Child::Task(id) => Some(Node::Task(*id)),
            Child::Group(id) => with_id(self.view, *id)?.map(|row| Node::Group(*id, row.name)),
            Child::Message(queue, id) => Some(self.handed(HandedTo::Message(queue.clone(), *id))),
        })
    }

    /// The message whose failed push this one reports, or the task that posted it. `consumer` is a
    /// task of the message, if one is known.
    pub fn origin_of_message(
        &mut self,
        id: MessageId,
        consumer: Option<TaskId>,
    ) -> Result<Option<Node>, Fault> {
        let (parent, attributes) = match self.located(id) {
            Some((_, present)) => match present.origin.as_ref().and_then(reported) {
                Some((queue, source)) => {
                    self.locate(source, queue)?;
                    self.first_queues.insert(source, queue.clone());
                    return Ok(Some(Node::Message(source)));
                }
                None => (present.provenance.started_by, find_extras(self.view, id)?.attributes),
            },
            None => match consumer.or(self.tasks_of(id)?.first().copied()) {
                Some(task) => {
                    let first = self.task(self.first_try(task)?)?;
                    let parent = first.and_then(|row| by_message::provenance(&row, id)?.started_by);
                    (parent, self.copied_attributes(task, id)?)
                }
                None => (None, Vec::new()),
            },
        };
        if parent.is_some() {
            return Ok(self.started_by(Node::Message(id), parent));
        }
        let named = attributes.iter().find(|one| &*one.name == "bessemer.task_id");
        let named = named.and_then(|one| str::from_utf8(&one.value).ok()?.parse::<TaskId>().ok());
        let Some(task) = named else { return Ok(None) };
        // Copies of a message have the attribute too, and any producer can set it.
        let agrees = self.task(task)?.is_none_or(|row| {
            may_have_more_outputs(&row)
                || matches!(row.handed_to, Some(HandedTo::Message(_, posted)) if posted == id)
        });
        Ok(agrees.then_some(Node::Task(task)))
    }

    /// The attributes of a message, from the input of its task.
    fn copied_attributes(&mut self, task: TaskId, id: MessageId) -> Result<Vec<Attribute>, Fault> {
        let Some(row) = self.task(task)?.filter(|row| row.context_bytes > 0) else {
            return Ok(Vec::new());
        };
        self.input_bytes += row.payload_bytes as usize;
        if self.input_bytes > INPUT_BYTES_MAX {
            self.is_partial = true;
            return Ok(Vec::new());
        }
        let input = input::read(self.view, task, &row)?.unwrap_or_default();
        let mut batch = input.batch.into_iter().flat_map(|batch| batch.messages);
        let found = batch.find(|one| one.id == id);
        Ok(found.map_or(input.attributes, |one| one.metadata.extras.attributes))
    }

    /// The tasks that a message was delivered to, newest first.
    pub fn tasks_of(&mut self, id: MessageId) -> Result<Vec<TaskId>, Fault> {
        let mut tasks = by_message::tasks(self.view, self.number, id, SEARCH_ROWS_MAX)?;
        self.is_partial |= tasks.len() == SEARCH_ROWS_MAX;
        let Some(until) = by_message::unindexed_until(self.view, id)? else { return Ok(tasks) };
        if self.unindexed.is_none() {
            let (prefix, after) =
                (number_key(index::PROJECT_TASK, self.number), (!until.0).checked_sub(1));
            let listed = numbers(self.view, &prefix, after, SEARCH_ROWS_MAX)?;
            self.is_partial |= listed.len() == SEARCH_ROWS_MAX;
            let mut found = Vec::new();
            for task in listed.into_iter().map(|inverted| TaskId(!inverted)) {
                let source = self.task(task)?.and_then(|row| row.source);
                found.extend(source.map(|source| (source.message, task)));
            }
            self.unindexed = Some(found);
        }
        let older = self.unindexed.iter().flatten().filter(|(message, _)| *message == id);
        tasks.extend(older.map(|(_, task)| *task));
        Ok(tasks)
    }

    /// The messages that a complete batch task reported as failed.
    pub fn failed_items(&self, id: TaskId, row: &TaskRow) -> Result<Vec<MessageId>, Fault> {
        let has_some = row.batch.as_ref().is_some_and(|batch| batch.counts.failed > 0);
        if row.state != TaskState::Ended(End::Complete) || !has_some {
            return Ok(Vec::new());
        }
        let result = read(self.view, Table::Body, &task::result_key(id), decode_result)?;
        Ok(result.map(|result| result.failed_messages).unwrap_or_default())
    }

    /// The result of an earlier `locate`.
    pub fn located(&self, id: MessageId) -> Option<(QueueName, Present)> {
        self.located.get(&id).cloned().flatten()
    }

    /// Where a message is now. Tries `likely` and its dead-letter queue before all others.
    pub fn locate(
        &mut self,
        id: MessageId,
        likely: &QueueName,
    ) -> Result<Option<(QueueName, Present)>, Fault> {
        if !self.located.contains_key(&id) {
            let found = self.search(id, likely)?;
            self.located.insert(id, found);
        }
        Ok(self.located(id))
    }

    fn search(
        &mut self,
        id: MessageId,
        likely: &QueueName,
    ) -> Result<Option<(QueueName, Present)>, Fault> {
        if !self.view.show(Table::Body, &message::body_key(id), &mut |_| {})? {
            return Ok(None);
        }
        let queue = find_queue(self.view, self.project, likely)?;
        let dead = queue.as_ref().and_then(|queue| queue.settings.dead_letter.as_ref());
        for name in [likely].into_iter().chain(dead.map(|dead| &dead.queue)) {
            if let Some(found) = self.present_in(name, id)? {
                return Ok(Some(found));
            }
        }
        if self.may_search() {
            match read_messages::locate(self.view, self.project, id, "", SEARCH_ROWS_MAX as u32)? {
                Located::Found(name, _) => return self.present_in(&name, id),
                Located::Missing => return Ok(None),
                Located::After(_) => self.is_partial = true,
            }
        }
        self.unlocated.insert(id);
        Ok(None)
    }

    fn present_in(
        &self,
        name: &QueueName,
        id: MessageId,
    ) -> Result<Option<(QueueName, Present)>, Fault> {
        let Some(queue) = find_queue(self.view, self.project, name)? else { return Ok(None) };
        let Some((_, row)) = find_message(self.view, queue.store, id)? else { return Ok(None) };
        let origin = row.details.dead_letter.as_deref().cloned();
        let report = origin.as_ref().and_then(reported).map(|_| body(self.view, id)).transpose()?;
        let status = MessageStatus::new(&queue, &row);
        // Every other move records an origin, except at cluster version 1, which has no post times.
        let is_redriven =
            row.moved_from.is_some() && origin.is_none() && row.details.posted_at.is_some();
        let provenance = row.details.provenance;
        Ok(Some((name.clone(), Present { status, origin, report, is_redriven, provenance })))
    }

    /// Empty for a pull queue, and once the status is no longer kept.
    pub fn pushes(&mut self, name: &QueueName, id: MessageId) -> Result<Vec<PushStatus>, Fault> {
        let queue = find_queue(self.view, self.project, name)?;
        if queue.is_none_or(|queue| queue.settings.push.is_none()) || !self.may_search() {
            return Ok(Vec::new());
        }
        Ok(push_status(self.view, self.project, name, id)?.unwrap_or_default())
    }

    pub fn is_unicast(&self, name: &QueueName) -> Result<bool, Fault> {
        let push = find_queue(self.view, self.project, name)?.and_then(|it| it.settings.push);
        Ok(push.is_some_and(|push| push.kind == PushKind::Unicast))
    }

    /// The report of a message's failed push, in the error queue of `name`.
    pub fn report_of(&mut self, name: &QueueName, id: MessageId) -> Result<Option<Node>, Fault> {
        let push = find_queue(self.view, self.project, name)?.and_then(|it| it.settings.push);
        let Some(errors) = push.and_then(|push| push.error_queue.clone()) else { return Ok(None) };
        let queue = find_queue(self.view, self.project, &errors)?;
        let Some(queue) = queue.filter(|_| self.may_search()) else { return Ok(None) };
        // A report is newer than its message.
        let from = message::key(queue.store, Position(id.sequence().unwrap_or(0)));
        let to = message::store_end(row::MESSAGE, queue.store);
        let rows = list(self.view, Table::Row, &from, &to, SEARCH_ROWS_MAX)?;
        for (_, value) in &rows {
            let row = MessageRow::decode(value)?;
            if row.details.dead_letter.as_deref().and_then(reported) == Some((name, id)) {
                return Ok(Some(self.handed(HandedTo::Message(errors, row.id))));
            }
        }
        self.is_partial |= rows.len() == SEARCH_ROWS_MAX;
        Ok(None)
    }
}

/// The task of a queue worker or subscriber has the queue's name as its label.
pub(super) fn queue_of(row: &TaskRow) -> QueueName {
    QueueName::new(&*row.label)
}

/// A batch can hand over its result and each failed message, but `handed_to` names only the last.
pub(super) fn may_have_more_outputs(row: &TaskRow) -> bool {
    let counts = row.batch.as_ref().map(|batch| batch.counts);
    row.handed_to.is_some() && counts.is_some_and(|counts| counts.messages > 1 && counts.failed > 0)
}

fn reported(origin: &DeadLetterOrigin) -> Option<(&QueueName, MessageId)> {
    match origin.reason {
        DeadLetterReason::PushFailed { source, .. } => Some((&origin.queue, source)),
        _ => None,
    }
}
