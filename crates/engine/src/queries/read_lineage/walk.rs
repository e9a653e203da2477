//! Builds a lineage: climbs from the requested step to the earliest one, and lists its descendants.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_model::push::PushState;
use bessemer_model::work::task_group::{GroupState, MemberState, TaskGroupId};
use bessemer_model::work::{End, TaskState};
use bessemer_model::{MessageId, QueueName, TaskId};

use super::links::{Links, Node, may_have_more_outputs, queue_of};
use super::{Lineage, Link, Presence, Step, Subject};
use crate::fault::Fault;
use crate::queries::read_messages::Stage;
use crate::queries::read_task_groups as groups;
use crate::queries::read_work::task_view;
use crate::tables::lineage::{Children, Provenance};
use crate::tables::task::TaskRow;
use crate::task::by_message;
use crate::task_group::lookup::MemberQuery;

const ANCESTORS_MAX: usize = 50;
/// After this many steps, only the path to the requested step is expanded.
const STEPS_MAX: usize = 100;
/// Listed retries of a task, tasks or pushes of a message, members of a group, or batch messages.
const LISTED_MAX: usize = 10;
/// Links from one try to the next that a request follows.
const RETRIES_READ_MAX: usize = 2_000;

/// A step's link, and the index of its parent.
type Edge = (Link, Option<usize>);

/// The time that a message spent in one queue, and its tasks there, oldest first.
struct Stay {
    queue: QueueName,
    tasks: Vec<(TaskId, TaskRow)>,
    /// How it left, if a redrive recorded that.
    end: Option<Presence>,
}

struct Walk<'a> {
    links: Links<'a>,
    /// From the requested step to the earliest one.
    path: Vec<Node>,
    /// The tasks of `path`, by their first try.
    path_tries: BTreeMap<TaskId, TaskId>,
    /// The first step of each node that is listed.
    listed: BTreeMap<Node, usize>,
    steps: Vec<Step>,
    retries_read: usize,
}

pub(super) fn from(mut links: Links<'_>, start: Node) -> Result<Lineage, Fault> {
    let (mut path, mut path_tries) = (Vec::new(), BTreeMap::new());
    let (mut node, mut consumer) = (start, None);
    loop {
        path.push(node.clone());
        let origin = match node {
            Node::Task(id) => {
                path_tries.entry(links.first_try(id)?).or_insert(id);
                consumer = Some(id);
                links.origin_of_task(id)?
            }
            Node::Message(id) => links.origin_of_message(id, consumer.take())?,
            Node::Group(id, _) => links.origin_of_group(id)?,
        };
        let Some(origin) = origin.filter(|origin| !path.contains(origin)) else { break };
        if path.len() > ANCESTORS_MAX {
            links.is_partial = true;
            break;
        }
        node = origin;
    }
    let (listed, steps) = (BTreeMap::new(), Vec::new());
    let mut walk = Walk { links, path, path_tries, listed, steps, retries_read: 0 };
    walk.visit(node, (Link::Start, None))?;
    Ok(Lineage { steps: walk.steps, is_partial: walk.links.is_partial })
}

impl Walk<'_> {
    fn add(&mut self, subject: Subject, (link, parent): Edge, is_failed: bool) -> usize {
        let step = Step { subject, link, parent, is_failed, is_last_error: false, omitted: 0 };
        self.steps.push(step);
        self.steps.len() - 1
    }

    /// The child of `node` that leads to the requested step.
    fn on_path_after(&self, node: &Node) -> Option<Node> {
        self.path.windows(2).find(|pair| pair[1] == *node).map(|pair| pair[0].clone())
    }

    fn visit(&mut self, node: Node, edge: Edge) -> Result<(), Fault> {
        if self.listed.contains_key(&node) {
            return Ok(());
        }
        let is_on_path = self.path.contains(&node)
            || matches!(&node, Node::Task(id) if self.path_tries.contains_key(id));
        if self.steps.len() >= STEPS_MAX && !is_on_path {
            self.links.is_partial = true;
            return Ok(());
        }
        match node {
            Node::Task(id) => self.task(id, edge),
            Node::Message(id) => self.message(id, edge),
            Node::Group(id, name) => self.group(id, name, edge),
        }
    }

    /// All tries of a task that can be found, oldest first.
    fn tries(&mut self, known: TaskId) -> Result<BTreeSet<TaskId>, Fault> {
        let (first, mut tries) = (self.links.first_try(known)?, BTreeSet::new());
        // An expired try, or a second manual retry of the same try, breaks the sequence.
        for mut next in [Some(first), Some(known), self.path_tries.get(&first).copied()] {
            while let Some(id) = next.filter(|id| tries.insert(*id)) {
                next = self.links.task(id)?.and_then(|row| row.again);
                self.retries_read += 1;
                if next.is_some() && self.retries_read > RETRIES_READ_MAX {
                    self.links.is_partial = true;
                    break;
                }
            }
        }
        Ok(tries)
    }

    fn task(&mut self, known: TaskId, mut edge: Edge) -> Result<(), Fault> {
        let (tries, first_step) = (self.tries(known)?, self.steps.len());
        let mut omitted = 0;
        for (index, &id) in tries.iter().enumerate() {
            let (node, later) = (Node::Task(id), tries.len() - 1 - index);
            if index > 0 && later >= LISTED_MAX && !self.path.contains(&node) {
                omitted += 1;
            } else if !self.listed.contains_key(&node) {
                edge = (Link::Retry, Some(self.one_try(id, edge, later == 0)?));
            }
        }
        if let Some(step) = self.steps.get_mut(first_step) {
            step.omitted += omitted;
        }
        Ok(())
    }

    fn one_try(&mut self, id: TaskId, edge: Edge, is_last: bool) -> Result<usize, Fault> {
        let (at, mut link) = (self.steps.len(), Link::Chain);
        self.listed.insert(Node::Task(id), at);
        let mut outputs = Vec::from_iter(self.on_path_after(&Node::Task(id)));
        let child = outputs.pop_if(|next| self.links.started.contains(next));
        if let Some(row) = self.links.task(id)? {
            let is_failed = has_error(&row) && is_last && row.again.is_none();
            self.add(Subject::Task(Box::new(task_view(id, row.clone()))), edge, is_failed);
            if edge.0 == Link::Start && row.messages.len() > 1 {
                self.batch(id, &row, at)?;
            }
            self.children(row.flow.children.as_deref(), child, at)?;
            self.links.is_partial |= may_have_more_outputs(&row);
            if has_error(&row) {
                link = Link::OnFailure;
            } else if row.state == TaskState::Ended(End::Cancelled) {
                link = Link::OnCancel;
            } else if !may_have_more_outputs(&row) {
                link = Link::OnSuccess;
            }
            outputs.extend(row.handed_to.map(|to| self.links.handed(to)));
        } else {
            self.add(Subject::ExpiredTask(id), edge, false);
            self.children(None, child, at)?;
        }
        for output in outputs {
            self.visit(output, (link, Some(at)))?;
        }
        Ok(at)
    }

    /// Lists what the task of step `at` started. The child on the path comes first, so that the
    /// others cannot use up `STEPS_MAX` before it.
    fn children(
        &mut self,
        recorded: Option<&Children>,
        on_path: Option<Node>,
        at: usize,
    ) -> Result<(), Fault> {
        let (mut nodes, mut omitted) = (Vec::new(), recorded.map_or(0, |it| it.omitted as usize));
        for child in recorded.iter().flat_map(|it| &it.listed) {
            match self.links.child(child)? {
                Some(node) => nodes.push(node),
                None => omitted += 1,
            }
        }
        if let Some(mut node) = on_path {
            if let Node::Task(id) = &mut node {
                *id = self.links.first_try(*id)?;
            }
            omitted = omitted.saturating_sub(usize::from(!nodes.contains(&node)));
            nodes.insert(0, node);
        }
        self.steps[at].omitted += omitted;
        nodes.into_iter().try_for_each(|node| self.visit(node, (Link::Started, Some(at))))
    }

    /// Lists the messages of a batch, failed ones first.
    fn batch(&mut self, id: TaskId, row: &TaskRow, at: usize) -> Result<(), Fault> {
        let (failed, mut messages) = (self.links.failed_items(id, row)?, row.messages.clone());
        messages.sort_by_key(|message| !failed.contains(message));
        self.steps[at].omitted += messages.len().saturating_sub(LISTED_MAX);
        let mut is_failed = false;
        for (index, message) in messages.into_iter().enumerate() {
            if !is_failed && (has_error(row) || failed.contains(&message)) {
                is_failed = self.links.tasks_of(message)?.first() == Some(&id);
            }
            if index < LISTED_MAX {
                self.visit(Node::Message(message), (Link::Batch, Some(at)))?;
            }
        }
        self.steps[at].is_failed = is_failed && row.again.is_none();
        Ok(())
    }

    /// The queues that a message is known to have been in, in order, and its omitted tasks.
    fn stays(&mut self, id: MessageId) -> Result<(Vec<Stay>, usize), Fault> {
        let all = self.links.tasks_of(id)?;
        let mut shown: BTreeSet<TaskId> = all.iter().copied().take(LISTED_MAX).collect();
        if let Some(Node::Task(task)) = self.on_path_after(&Node::Message(id)) {
            shown.insert(self.links.first_try(task)?);
        }
        let (mut stays, mut redrives) = (Vec::new(), 0);
        if let Some(queue) = self.links.first_queues.get(&id) {
            enter(&mut stays, queue.clone());
        }
        for &task in &shown {
            if let Some(row) = self.links.task(task)? {
                enter_redrive(&mut stays, &mut redrives, by_message::provenance(&row, id));
                enter(&mut stays, queue_of(&row)).tasks.push((task, row));
            }
        }
        if let Some(last) = stays.last() {
            self.links.locate(id, &last.queue)?;
        }
        if let Some((queue, present)) = self.links.located(id) {
            enter_redrive(&mut stays, &mut redrives, Some(&present.provenance));
            let last = stays.pop_if(|stay| stay.queue == queue && stay.end.is_none());
            if let Some(origin) = present.origin.filter(|_| present.report.is_none()) {
                enter(&mut stays, origin.queue);
            }
            stays.push(last.unwrap_or(Stay { queue, tasks: Vec::new(), end: None }));
        }
        Ok((stays, all.iter().filter(|task| !shown.contains(task)).count()))
    }

    fn message(&mut self, id: MessageId, mut edge: Edge) -> Result<(), Fault> {
        let (node, (stays, mut omitted)) = (Node::Message(id), self.stays(id)?);
        self.listed.insert(node.clone(), self.steps.len());
        let present = self.links.located(id).map(|(_, present)| present);
        let is_report = present.as_ref().is_some_and(|it| it.report.is_some());
        let is_dead = present.as_ref().is_some_and(|it| it.origin.is_some()) && !is_report;
        let mut has_failed_push =
            present.as_ref().is_some_and(|it| it.status.stage == Stage::Failed);
        let mut last_error = edge.1.filter(|_| edge.0 == Link::OnFailure);
        for (index, stay) in stays.iter().enumerate() {
            let later = &stays[index + 1..];
            let presence = stay.end.clone().unwrap_or_else(|| match (later.len(), &present) {
                (0, Some(it)) => Presence::Present(Box::new(it.clone())),
                (0, None) if self.links.unlocated.contains(&id) => Presence::Unknown,
                (0, None) => Presence::Gone,
                (1, _) if is_dead => Presence::DeadLettered,
                _ => Presence::Moved,
            });
            let has_moved = matches!(presence, Presence::Moved | Presence::Redriven(_));
            let link = if has_moved { Link::Moved } else { Link::DeadLetter };
            let at = self.add(Subject::Message(stay.queue.clone(), id, presence), edge, false);
            self.steps[at].omitted = std::mem::take(&mut omitted);
            // A queue keeps the status of the latest pushes only.
            let is_latest = later.iter().all(|it| it.queue != stay.queue);
            let pushed = if is_latest { self.pushes(&stay.queue, id, at)? } else { None };
            has_failed_push |= pushed == Some(PushState::Failed);
            let returns = later.iter().any(|it| it.queue == stay.queue && !it.tasks.is_empty());
            let (is_processed, error) = self.deliveries(id, stay, at, returns)?;
            last_error = error.or(last_error);
            if is_report && later.is_empty() {
                last_error = Some(at);
            }
            if let Subject::Message(_, _, presence @ Presence::Gone) = &mut self.steps[at].subject
                && (is_processed || pushed == Some(PushState::Delivered))
            {
                *presence = Presence::Processed;
            }
            edge = (link, Some(at));
        }
        let report = match (self.on_path_after(&node), stays.last()) {
            (Some(report @ Node::Message(_)), _) => Some(report),
            (_, Some(stay)) if has_failed_push => self.links.report_of(&stay.queue, id)?,
            _ => None,
        };
        if let Some(report) = report {
            self.visit(report.clone(), edge)?;
            last_error = self.listed.get(&report).copied().or(last_error);
        }
        if let Some(at) = last_error.filter(|_| self.path[0] == node) {
            self.steps[at].is_last_error = true;
        }
        Ok(())
    }

    /// Lists the tasks of a stay. Returns whether the last one processed the message, and the step
    /// of the latest that failed. `returns` is true if the same queue delivers it again later.
    fn deliveries(
        &mut self,
        id: MessageId,
        stay: &Stay,
        at: usize,
        returns: bool,
    ) -> Result<(bool, Option<usize>), Fault> {
        let (mut is_processed, mut last_error) = (false, None);
        for (index, (task, row)) in stay.tasks.iter().enumerate() {
            let has_failed = has_error(row) || self.links.failed_items(*task, row)?.contains(&id);
            // The tasks of a push queue are for different subscribers, and do not hold the message.
            let is_worker = row.source.is_some();
            is_processed = is_worker && !has_failed && row.state == TaskState::Ended(End::Complete);
            self.visit(Node::Task(*task), (Link::Delivery, Some(at)))?;
            let Some(&step) = self.listed.get(&Node::Task(*task)) else { continue };
            if has_failed || row.state == TaskState::Ended(End::Cancelled) {
                last_error = Some(step);
            }
            if is_worker {
                let is_last = !returns && index + 1 == stay.tasks.len() && row.again.is_none();
                self.steps[step].is_failed = has_failed && is_last;
            }
        }
        Ok((is_processed, last_error))
    }

    /// Lists the pushes of a message, failed ones first. Returns the state of the first.
    fn pushes(
        &mut self,
        queue: &QueueName,
        id: MessageId,
        at: usize,
    ) -> Result<Option<PushState>, Fault> {
        let mut pushes = self.links.pushes(queue, id)?;
        pushes.sort_by_key(|push| match push.state {
            PushState::Failed => 0,
            PushState::Retrying | PushState::Reserved => 1,
            PushState::Delivered => 2,
            PushState::Queued => 3,
        });
        // A unicast message needs only one subscriber.
        let is_delivered = pushes.iter().any(|push| push.state == PushState::Delivered)
            && self.links.is_unicast(queue)?;
        let first = pushes.first().map(|push| push.state);
        self.steps[at].omitted += pushes.len().saturating_sub(LISTED_MAX);
        for push in pushes.into_iter().take(LISTED_MAX) {
            let is_failed = push.state == PushState::Failed && !is_delivered;
            let subject = Subject::Push(queue.clone(), Box::new(push));
            self.add(subject, (Link::Delivery, Some(at)), is_failed);
        }
        Ok(if is_delivered { Some(PushState::Delivered) } else { first })
    }

    fn group(&mut self, id: TaskGroupId, name: Box<str>, edge: Edge) -> Result<(), Fault> {
        use MemberState::{Cancelled, Complete, Failed, Pending};
        let (at, view) = (self.steps.len(), self.links.view);
        self.listed.insert(Node::Group(id, name.clone()), at);
        let (mut members, mut callbacks) = (Vec::new(), Vec::new());
        let next = self.on_path_after(&Node::Group(id, name.clone()));
        let mut retry = next.clone().filter(|next| matches!(next, Node::Group(..)));
        if let Some(Node::Task(task)) = next {
            match self.links.task(task)?.and_then(|row| row.flow.group?.member) {
                Some(index) => members.push((index, task)),
                None => callbacks.push(Node::Task(task)),
            }
        }
        if let Some(row) = groups::with_id(view, id)? {
            for state in [Failed, Pending, Cancelled, Complete].map(Some) {
                let query = MemberQuery { from: 0, count: LISTED_MAX, state, with_results: false };
                for one in groups::members(view, &row, &query)?.members {
                    if members.len() < LISTED_MAX && members.iter().all(|it| it.0 != one.index) {
                        members.push((one.index, one.row.task));
                    }
                }
            }
            callbacks.extend(row.callback.clone().map(|to| self.links.handed(to)));
            let (total, is_failed) = (row.counts.total(), row.state == GroupState::Failed);
            retry = retry.or(row.retry.by.clone().map(|by| Node::Group(by.id, by.name)));
            self.add(Subject::Group(Box::new(row)), edge, is_failed && retry.is_none());
            self.steps[at].omitted = (total as usize).saturating_sub(members.len());
        } else {
            self.add(Subject::ExpiredGroup(name), edge, false);
        }
        members.sort_unstable();
        for (_, task) in members {
            self.visit(Node::Task(task), (Link::Member, Some(at)))?;
        }
        callbacks.into_iter().try_for_each(|node| self.visit(node, (Link::Callback, Some(at))))?;
        retry.map_or(Ok(()), |node| self.visit(node, (Link::Retry, Some(at))))
    }
}

pub(super) fn has_error(row: &TaskRow) -> bool {
    matches!(row.state, TaskState::Ended(End::Error | End::TimedOut))
}

/// The last stay, which is a new one unless it is already in `queue`.
fn enter(stays: &mut Vec<Stay>, queue: QueueName) -> &mut Stay {
    if stays.last().is_none_or(|stay| stay.queue != queue || stay.end.is_some()) {
        stays.push(Stay { queue, tasks: Vec::new(), end: None });
    }
    stays.last_mut().expect("one was just added")
}

/// Adds the stays that ended before a redrive, unless it is among the `seen` first ones.
fn enter_redrive(stays: &mut Vec<Stay>, seen: &mut u32, provenance: Option<&Provenance>) {
    let redrive = provenance.and_then(|it| it.redrive.as_deref());
    let Some(redrive) = redrive.filter(|it| it.number > *seen) else { return };
    *seen = redrive.number;
    // The dead-letter queue may have had a worker too.
    let dead = stays.pop_if(|stay| stay.queue == redrive.from);
    if let Some(queue) = &redrive.failed_in {
        enter(stays, queue.clone()).end = Some(Presence::DeadLettered);
    }
    stays.extend(dead);
    enter(stays, redrive.from.clone()).end = Some(Presence::Redriven(redrive.at));
}
