//! Redrive: moves dead letters and failed pushes back to their source, or to another queue.
//!
//! A call reads one page and proposes the moves that it expects to succeed. The engine checks each
//! again, so concurrent and repeated calls move a message once.

use std::collections::BTreeSet;

use bessemer_engine::read;
use bessemer_engine::read_routing::{COPIED_BYTES_MAX, Candidate, Selection, redrive_candidates};
use bessemer_model::limits::REDRIVE_COUNT_MAX;
use bessemer_model::rejection::Counted;
use bessemer_model::{
    Command, MessageId, Outcome, Position, ProjectId, QueueName, Redriven, Rejection,
    RoutingCommand, ScopedAction,
};

use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::{Freshness, Service, mismatched};

/// What a redrive request asks for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Redrive {
    pub messages: RedriveMessages,
    /// Limits `RedriveMessages::All` to the dead letters of this queue.
    pub source: Option<QueueName>,
    /// `None` moves each message to its source queue.
    pub to: Option<QueueName>,
    pub dry_run: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RedriveMessages {
    /// At most `REDRIVE_COUNT_MAX`. Repeated ids count once.
    Ids(Vec<MessageId>),
    /// A page of all messages: the first, or the one at the cursor.
    All(Option<RedriveCursor>),
}

/// The positions that are left. `until` is fixed by the first page, so a redrive ends even if its
/// messages fail again and return.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RedriveCursor {
    pub from: Position,
    pub until: Position,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RedrivePage {
    pub messages: Vec<RedriveEntry>,
    /// `None` after the last page.
    pub next: Option<RedriveCursor>,
    /// Messages in the queue before this page was moved.
    pub size: u64,
    /// Examined messages that are not of `Redrive::source`.
    pub others: u64,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RedriveEntry {
    pub id: MessageId,
    /// `None` if none was given and the message has no source queue.
    pub target: Option<QueueName>,
    /// In a dry run, the expected result. `None` if the caller may not post to `target`.
    pub result: Option<Redriven>,
    copied_bytes: u64,
}

impl Service {
    /// Redrives one page. Needs consume on `queue` and post on `to`, also for a dry run.
    /// Rejects: `QueueMissing`, `CountOutOfRange`, and `SettingInvalid` for a bad `to` or a push queue
    /// whose failed messages go elsewhere.
    pub async fn redrive(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: QueueName,
        ask: Redrive,
    ) -> Result<RedrivePage, ServiceError> {
        let may_post = |to: &QueueName| caller.may_do(ScopedAction::Post, project, to.as_str());
        caller.may_do(ScopedAction::Consume, project, queue.as_str())?;
        ask.to.iter().try_for_each(may_post)?;
        let mut page = self.plan_redrive(project, &queue, &ask).await?;
        for entry in &mut page.messages {
            if entry.target.as_ref().is_some_and(|to| may_post(to).is_err()) {
                entry.result = None;
            }
        }
        if ask.dry_run {
            return Ok(page);
        }
        for (number, batch) in batches(&mut page.messages).into_iter().enumerate() {
            let moves = batch.iter().filter_map(|entry| Some((entry.id, entry.target.clone()?)));
            let redrive = RoutingCommand::Redrive { queue: queue.clone(), moves: moves.collect() };
            let results = match self.propose(caller, project, Command::Routing(redrive), None).await
            {
                Ok(Outcome::Redriven { results }) => results,
                Ok(_) => mismatched("Redrive"),
                // A transient error would say that nothing was done.
                Err(error) if number > 0 && error.is_transient() => {
                    return Err(ServiceError::Unknown);
                }
                Err(error) => return Err(error),
            };
            for (entry, result) in batch.into_iter().zip(results) {
                entry.result = Some(result);
            }
        }
        Ok(page)
    }

    async fn plan_redrive(
        &self,
        project: &ProjectId,
        queue: &QueueName,
        ask: &Redrive,
    ) -> Result<RedrivePage, ServiceError> {
        let (ids, mut until);
        let selection = match &ask.messages {
            RedriveMessages::Ids(given) => {
                (ids, until) = (distinct(given)?, Position(0));
                Selection::Ids(&ids)
            }
            RedriveMessages::All(cursor) => {
                let from = cursor.map_or(Position(0), |cursor| cursor.from);
                until = cursor.map_or(Position(u64::MAX), |cursor| cursor.until);
                let origin = ask.source.as_ref();
                Selection::Range { from, until, count: REDRIVE_COUNT_MAX, origin }
            }
        };
        let view = self.view(project, Freshness::Current).await?;
        let found = redrive_candidates(view.as_ref(), project, queue, selection, ask.to.as_ref())??;
        if let Some(to) = &ask.to
            && read::queue_info(view.as_ref(), project, to)?.is_none()
        {
            let why = format!("The target queue {to:.255} does not exist. Create it first");
            return Err(Rejection::setting(why).into());
        }
        until = until.min(found.end);
        let entry = |Candidate { id, target, expected, copied_bytes, .. }| RedriveEntry {
            id,
            target,
            result: Some(expected),
            copied_bytes,
        };
        Ok(RedrivePage {
            messages: found.messages.into_iter().map(entry).collect(),
            next: found.next.map(|from| RedriveCursor { from, until }),
            size: found.size,
            others: found.others,
        })
    }
}

/// The entries that are expected to move, in groups that each copy at most `COPIED_BYTES_MAX`.
fn batches(entries: &mut [RedriveEntry]) -> Vec<Vec<&mut RedriveEntry>> {
    let (mut batches, mut bytes) = (Vec::<Vec<_>>::new(), 0);
    for entry in entries.iter_mut().filter(|entry| entry.result == Some(Redriven::Moved)) {
        bytes += entry.copied_bytes;
        match batches.last_mut() {
            Some(batch) if bytes <= COPIED_BYTES_MAX => batch.push(entry),
            _ => {
                bytes = entry.copied_bytes;
                batches.push(vec![entry]);
            }
        }
    }
    batches
}

fn distinct(ids: &[MessageId]) -> Result<Vec<MessageId>, Rejection> {
    if ids.len() > REDRIVE_COUNT_MAX {
        let (count, count_max) = (ids.len() as u64, REDRIVE_COUNT_MAX as u64);
        return Err(Rejection::CountOutOfRange { what: Counted::Messages, count, count_max });
    }
    let mut seen = BTreeSet::new();
    Ok(ids.iter().copied().filter(|id| seen.insert(*id)).collect())
}
