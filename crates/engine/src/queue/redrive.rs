//! Redrive: moves dead letters and failed pushes back to a queue.
//!
//! Invariants: a message leaves its queue and arrives in the target in one entry, or does neither.
//! A failed push arrives as the original message, and under its id while the source is still kept.
//! A message of a FIFO queue never moves ahead of an older one of its ordering key.
//! Of a push queue, only the failed messages that it keeps are moved, by default to its own tail.

use bessemer_model::limits::REDRIVE_COUNT_MAX;
use bessemer_model::push::PushKind;
use bessemer_model::{
    ClusterVersion, DeadLetterOrigin, DeadLetterReason, MessageId, NewMessage, Outcome, Position,
    ProjectId, QueueName, Redriven, Rejection,
};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::{Fault, Refusal};
use crate::queue::dead_letter::{open_target, rejoin};
use crate::queue::depart::{depart, remove};
use crate::queue::{content, ordering, post};
use crate::state::{OpenProject, Place, State};
use crate::stats::age;
use crate::tables::lineage::{Provenance, Redrive};
use crate::tables::message::{self, Details, MessageRow, MessageState};
use crate::tables::queue::QueueRow;

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    queue: &QueueName,
    moves: &[(MessageId, QueueName)],
) -> Result<Outcome, Refusal> {
    let mut place = check(state, project, queue, moves)?;
    let results = moves.iter().map(|(id, target)| move_one(state, &mut place, *id, target));
    let results = results.collect::<Result<_, _>>()?;
    age::skip_removed(state, &mut place.queue)?;
    state.save(&mut place);
    Ok(Outcome::Redriven { results })
}

fn check(
    state: &State,
    project: &ProjectId,
    queue: &QueueName,
    moves: &[(MessageId, QueueName)],
) -> Result<Place, Refusal> {
    let place = state.queue(state.project(project)?, queue)?;
    if !(1..=REDRIVE_COUNT_MAX).contains(&moves.len()) {
        let why = format!("One redrive request moves 1 to {REDRIVE_COUNT_MAX} messages");
        return Err(Rejection::setting(why).into());
    }
    moves.iter().try_for_each(|(_, target)| check_source(queue, &place.queue.row, Some(target)))?;
    Ok(place)
}

pub(crate) fn check_source(
    name: &QueueName,
    row: &QueueRow,
    target: Option<&QueueName>,
) -> Result<(), Rejection> {
    let why = match &row.settings.push {
        Some(push) if row.push.kept == 0 && (push.error_queue.is_some() || !push.keep_failed) => {
            format!("Queue {name} is a push queue. Redrive its error queue instead")
        }
        None if target == Some(name) => format!("Queue {name} cannot be redriven to itself"),
        Some(_) | None => return Ok(()),
    };
    Err(Rejection::setting(why))
}

/// Refuses to select the messages of a push queue by their source.
pub(crate) fn check_origin(
    name: &QueueName,
    row: &QueueRow,
    origin: Option<&QueueName>,
) -> Result<(), Rejection> {
    if row.settings.push.is_some() && origin.is_some() {
        let why = format!("Queue {name} is a push queue, so a redrive cannot select a source");
        return Err(Rejection::setting(why));
    }
    Ok(())
}

/// Whether a redrive of `queue` considers the message.
pub(crate) fn is_candidate(queue: &QueueRow, row: &MessageRow) -> bool {
    queue.settings.push.is_none() || row.is_kept()
}

/// Where a message of the queue `source` has failed, and so returns to by default.
pub(crate) fn failed_in<'a>(source: &'a QueueName, row: &'a MessageRow) -> Option<&'a QueueName> {
    if row.is_kept() { Some(source) } else { row.origin() }
}

/// Why a message of the queue `source` cannot move to `target`.
pub(crate) fn obstacle(
    source: &QueueName,
    row: &MessageRow,
    target: Option<(&QueueName, &QueueRow)>,
) -> Option<Redriven> {
    if matches!(row.state, MessageState::Reserved { .. }) {
        return Some(Redriven::Reserved);
    }
    let Some((name, target)) = target else { return Some(Redriven::TargetMissing) };
    let only = recipients(source, row, name, target);
    let mut subscribers = target.settings.push.iter().flat_map(|push| &push.subscribers);
    let has_recipient = only.is_empty() || subscribers.any(|(_, one)| only.contains(&one.name));
    (!has_recipient).then_some(Redriven::SubscribersMissing)
}

/// The subscribers of `target` that have not had the message; empty for all.
fn recipients<'a>(
    source: &QueueName,
    row: &'a MessageRow,
    name: &QueueName,
    target: &QueueRow,
) -> &'a [Box<str>] {
    let is_multicast =
        target.settings.push.as_ref().is_some_and(|push| push.kind == PushKind::Multicast);
    match row.details.dead_letter.as_deref().map(|origin| &origin.reason) {
        _ if !is_multicast || failed_in(source, row) != Some(name) => &[],
        _ if row.is_kept() => &row.details.only,
        Some(DeadLetterReason::PushFailed { subscribers, .. }) => subscribers,
        _ => &[],
    }
}

/// Moves one message to the queue `name`. The caller calls `age::skip_removed` and saves the place.
pub(crate) fn move_one(
    state: &mut State,
    place: &mut Place,
    id: MessageId,
    name: &QueueName,
) -> Result<Redriven, Fault> {
    let found = state.find_message(place.queue.row.store, id)?;
    let Some((position, row)) = found.filter(|(_, row)| is_candidate(&place.queue.row, row)) else {
        return Ok(Redriven::Missing);
    };
    let target = state.find_queue(&place.project, name)?;
    let (source, is_kept) = (&place.queue.name, row.is_kept());
    if let Some(obstacle) = obstacle(source, &row, target.as_ref().map(|it| (name, &*it.row))) {
        return Ok(obstacle);
    }
    if place.queue.row.settings.options.fifo
        && !is_kept
        && ordering::is_blocked(&state.rows, place.queue.row.store, position, &row)?
    {
        return Ok(Redriven::Reserved);
    }
    let only = target
        .map(|target| recipients(source, &row, name, &target.row).to_vec())
        .unwrap_or_default();
    let failed_in = failed_in(source, &row).cloned();
    let (position, row) = match row.details.dead_letter.as_deref() {
        Some(DeadLetterOrigin {
            queue,
            reason: DeadLetterReason::PushFailed { source, .. },
            ..
        }) if !is_kept => {
            let kept = take_source(state, &place.project, queue, *source)?;
            let copy = kept.is_none().then(|| original(state, &row)).transpose()?;
            remove(state, place, position, &row)?;
            let Some(kept) = kept else {
                let mut target = open_target(state, &mut place.project, name)?;
                let provenance = redriven(state, place, &row, failed_in);
                let details = Details { only, provenance, ..Details::default() };
                post::add(
                    state,
                    &mut place.project,
                    &mut target,
                    copy.unwrap_or_default(),
                    details,
                )?;
                state.save_queue(&place.project, &mut target);
                return Ok(Redriven::Moved);
            };
            kept
        }
        _ => {
            depart(state, &place.project.id, &mut place.queue, position, &row)?;
            (position, row)
        }
    };
    let Details { posted_at, has_extras, original_bytes, priority, time_to_run, .. } = row.details;
    let details = Details {
        posted_at,
        has_extras,
        original_bytes,
        priority,
        time_to_run,
        never_expires: row.details.never_expires,
        labels: row.details.labels.clone(),
        push_nonce: row.details.push_nonce,
        provenance: redriven(state, place, &row, failed_in),
        only,
        // A kept message may itself be a dead letter or a report, and is pushed again as one.
        dead_letter: row.details.dead_letter.clone().filter(|_| is_kept),
        ..Details::default()
    };
    let row = MessageRow { reserved_count: 0, details, ..row };
    if *name == place.queue.name {
        rejoin(state, &place.project.id, &mut place.queue, position, row)?;
        return Ok(Redriven::Moved);
    }
    // Read again: taking the source may have changed it.
    let mut target = open_target(state, &mut place.project, name)?;
    rejoin(state, &place.project.id, &mut target, position, row)?;
    state.save_queue(&place.project, &mut target);
    Ok(Redriven::Moved)
}

/// The provenance of a message that leaves `place` now.
fn redriven(
    state: &State,
    place: &Place,
    row: &MessageRow,
    failed_in: Option<QueueName>,
) -> Provenance {
    let Provenance { started_by, redrive } = &row.details.provenance;
    let number = redrive.as_ref().map_or(1, |last| last.number.saturating_add(1));
    let redrive = Redrive { number, at: state.now(), from: place.queue.name.clone(), failed_in };
    let redrive = state.is_at_least(ClusterVersion::V4).then(|| Box::new(redrive));
    Provenance { started_by: *started_by, redrive }
}

/// Takes a failed message out of its push queue, all but its content, if it is still kept there.
fn take_source(
    state: &mut State,
    project: &OpenProject,
    queue: &QueueName,
    id: MessageId,
) -> Result<Option<(Position, MessageRow)>, Fault> {
    let Some(mut queue) = state.find_queue(project, queue)? else { return Ok(None) };
    let found = state.find_message(queue.row.store, id)?;
    let found = found.filter(|(_, row)| row.state == MessageState::Failed);
    if let Some((position, row)) = &found {
        depart(state, &project.id, &mut queue, *position, row)?;
        state.save_queue(project, &mut queue);
    }
    Ok(found)
}

/// The message whose failed push `report` reports.
fn original(state: &State, report: &MessageRow) -> Result<NewMessage, Fault> {
    let key = message::original_key(report.id);
    let body = state.rows.get(Table::Body, &key)?;
    Ok(NewMessage {
        body: body.ok_or_else(|| Fault::corrupt("a failed push has no body", key))?,
        ordering_key: report.ordering_key.clone(),
        extras: content::extras(&state.rows, report)?,
        ..NewMessage::default()
    })
}
