//! Finds single messages: by sequence number in any queue of a project, and by state in one queue.
//!
//! There is no index from an id to its queue (decision 0040).
//! Invariant: a message in a queue that the caller may not describe is reported as missing.

use std::time::Duration;

use bessemer_engine::read_messages::{self, BuriedPage, Located, MessageStatus, Peek};
use bessemer_engine::{Fault, read};
use bessemer_model::ScopedAction::Consume;
use bessemer_model::ids::MESSAGE_SEQ_BITS;
use bessemer_model::{GroupId, MessageId, MessageRef, Millis, ProjectId, QueueName};
use bessemer_seam::kv::KvRead;

use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::groups::group_of;
use crate::messages::{MessageView, check_count};
use crate::queue_access::DESCRIBING;
use crate::routes::hide_signatures;
use crate::service::{Freshness, Service};

/// Likely queues that are probed first. The search of the whole project covers any others.
const LIKELY_MAX: usize = 32;
/// Queues that are searched before other tasks get a turn.
const PAGE_QUEUES: u32 = 256;

/// A message's queue and status.
type Found = (QueueName, MessageStatus);

impl Service {
    /// The id of the project's message with this `MessageId::sequence`; `None` if no id has it.
    pub fn message_id(&self, project: &ProjectId, sequence: u64) -> Option<MessageId> {
        (sequence < 1 << MESSAGE_SEQ_BITS)
            .then(|| self.resolve_message(project, MessageRef::Job(sequence)))
    }

    /// The id that `given` stands for in this project.
    pub fn resolve_message(&self, project: &ProjectId, given: MessageRef) -> MessageId {
        given.resolve(|| GroupId(group_of(project, self.groups.all().len()) as u16))
    }

    /// The present in the project's log time, for ages and remaining times. Log time itself stands
    /// still while the group is idle.
    pub fn log_now(&self, project: &ProjectId) -> Millis {
        let log_time = self.groups.of_project(project).consensus.log_time();
        log_time.max(Millis(self.runtime.wall_ms()))
    }

    /// The queue and status of the message with this sequence number; linearizable. It looks in the
    /// `likely` queues first. Needs any permission for the message's queue: without one, and for
    /// the messages of other projects, the result is `None`.
    pub async fn find_message(
        &self,
        caller: &Caller,
        project: &ProjectId,
        sequence: u64,
        likely: &[QueueName],
    ) -> Result<Option<Found>, ServiceError> {
        caller.may_inspect_some(DESCRIBING, project, Freshness::Current)?;
        let Some(id) = self.message_id(project, sequence) else { return Ok(None) };
        self.catch_up_for(project, Freshness::Current).await?;
        // A look is cheaper than a view, and workers ask about the jobs that they hold.
        let found = match self.look(project, |rows| probe(rows, project, id, likely))? {
            Some(found) => Some(found),
            None => {
                let view = self.view(project, Freshness::Stale).await?;
                self.search(view.as_ref(), project, id).await?
            }
        };
        Ok(found.filter(|(queue, _)| caller.inspects(DESCRIBING, queue.as_str())))
    }

    /// `find_message` with the content, which needs read or consume for the message's queue.
    pub async fn find_message_content(
        &self,
        caller: &Caller,
        project: &ProjectId,
        sequence: u64,
        likely: &[QueueName],
    ) -> Result<Option<(QueueName, MessageView)>, ServiceError> {
        caller.may_inspect_some(&[Consume], project, Freshness::Current)?;
        let Some(id) = self.message_id(project, sequence) else { return Ok(None) };
        let view = self.view(project, Freshness::Current).await?;
        let found = match probe(view.as_ref(), project, id, likely)? {
            Some(found) => Some(found),
            None => self.search(view.as_ref(), project, id).await?,
        };
        let Some((queue, _)) =
            found.filter(|(queue, _)| caller.inspects(&[Consume], queue.as_str()))
        else {
            return Ok(None);
        };
        let mut message = read::get_message(view.as_ref(), project, &queue, id)??;
        hide_signatures(caller, project, &queue, [&mut message]);
        Ok(Some((queue, message)))
    }

    /// Searches all queues of the project. Its quota of queues bounds the pages.
    async fn search(
        &self,
        view: &dyn KvRead,
        project: &ProjectId,
        id: MessageId,
    ) -> Result<Option<Found>, Fault> {
        let mut previous = QueueName::new("");
        loop {
            match read_messages::locate(view, project, id, previous.as_str(), PAGE_QUEUES)? {
                Located::Found(queue, status) => return Ok(Some((queue, status))),
                Located::Missing => return Ok(None),
                Located::After(last) => previous = last,
            }
            self.runtime.sleep(Duration::ZERO).await;
        }
    }

    /// The queue's next message to be reserved, to come due or to be kicked. Needs read or consume.
    /// Rejects: `QueueMissing`.
    pub async fn peek_next(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: &QueueName,
        which: Peek,
        freshness: Freshness,
    ) -> Result<Option<MessageView>, ServiceError> {
        caller.may_inspect(&[Consume], project, queue, freshness)?;
        let view = self.view(project, freshness).await?;
        let mut message = read_messages::peek_next(view.as_ref(), project, queue, which)??;
        hide_signatures(caller, project, queue, &mut message);
        Ok(message)
    }

    /// Up to `count` (1..=100) buried messages in burial order. `from` is 0, or `BuriedPage::next`.
    /// Needs read. Rejects: `QueueMissing`.
    pub async fn buried(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: &QueueName,
        from: u64,
        count: u32,
        freshness: Freshness,
    ) -> Result<BuriedPage, ServiceError> {
        caller.may_read_named(project, queue.as_str(), freshness)?;
        check_count(count)?;
        let view = self.view(project, freshness).await?;
        let mut page = read_messages::buried(view.as_ref(), project, queue, from, count)??;
        hide_signatures(caller, project, queue, &mut page.messages);
        Ok(page)
    }
}

fn probe(
    rows: &dyn KvRead,
    project: &ProjectId,
    id: MessageId,
    likely: &[QueueName],
) -> Result<Option<Found>, Fault> {
    for queue in likely.iter().take(LIKELY_MAX) {
        if let Some(status) = read_messages::status(rows, project, queue, id)? {
            return Ok(Some((queue.clone(), status)));
        }
    }
    Ok(None)
}
