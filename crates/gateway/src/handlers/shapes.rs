//! Between the protocol's types and the words of the model.

use super::new_task::{trigger, with_short_fields};
use bessemer_model::QueueWorker;
use bessemer_model::alert::AlertsPatch;
use bessemer_model::work::WayIn;
use bessemer_model::{
    DeadLetterPatch, Handle, Millis, NewMessage, OrderingKey, Outcome, QueueName, QueuePatch,
    QueueSettings, ReservedMessage, WorkerPatch,
};
use bessemer_service::{MessageView, Stage};
use bessemer_wire_core::v1;

use super::alerts::{rules, shown_alerts};
use super::metadata::{extras, shown_metadata};
use super::options::{message_options, options_patch, shown_options};
use super::push::{push_patch, shown_push, shown_type};
use crate::names::{NO_MESSAGE, reservation_id};
use crate::pipeline::Context;
use crate::respond::Refusal;
use crate::trace_context;

/// Keeps the list's allocation exact, which collecting into a `Result` would not.
pub(crate) fn all_messages(given: Vec<v1::NewMessage>) -> Result<Vec<NewMessage>, Refusal> {
    let mut messages = Vec::with_capacity(given.len());
    for message in given {
        messages.push(new_message(message)?);
    }
    Ok(messages)
}

fn new_message(new: v1::NewMessage) -> Result<NewMessage, Refusal> {
    let trace = trace_context::of_fields(&new.traceparent, &new.tracestate)?;
    Ok(NewMessage {
        options: message_options(&new)?,
        body: new.body.into(),
        delay: Millis(new.delay_ms),
        expiration: new.expiration_ms.map(Millis),
        ordering_key: new.ordering_key.map(OrderingKey::new),
        extras: extras(new.attributes, new.push_headers, trace),
    })
}

/// A malformed id is skipped like that of a missing message, unless all are malformed.
pub(super) fn handles(cx: &Context, given: &[v1::Handle]) -> Result<Vec<Handle>, Refusal> {
    let handle = |given: &v1::Handle| Handle {
        message: cx.message_id(&given.id).unwrap_or(NO_MESSAGE),
        reservation: given.reservation_id.as_deref().map(reservation_id),
    };
    let handles: Vec<Handle> = given.iter().map(handle).collect();
    if let Some(first) = given.first()
        && handles.iter().all(|handle| handle.message == NO_MESSAGE)
    {
        cx.message_id(&first.id)?;
    }
    Ok(handles)
}

/// A message under its new reservation.
pub(super) fn reserved(message: ReservedMessage) -> v1::Message {
    v1::Message {
        id: message.id.to_string(),
        body: message.body.map(Into::into),
        reserved_count: message.reserved_count,
        reservation_id: Some(message.reservation.to_string()),
        metadata: Some(shown_metadata(message.metadata)),
    }
}

/// A message as it is looked at.
pub(super) fn seen(message: MessageView) -> v1::Message {
    v1::Message {
        id: message.id.to_string(),
        body: Some(message.body.into()),
        reserved_count: message.reserved_count,
        reservation_id: None,
        metadata: Some(shown_metadata(message.metadata)),
    }
}

/// `seen`, with its state, ordering key and expiry.
pub(super) fn described(message: MessageView) -> v1::Message {
    let status = message.status.clone();
    let state = match status.stage {
        Stage::Ready | Stage::Blocked => v1::MessageState::Ready,
        Stage::Delayed { .. } => v1::MessageState::Delayed,
        Stage::Reserved { .. } => v1::MessageState::Reserved,
        Stage::Buried => v1::MessageState::Buried,
        Stage::Failed => v1::MessageState::Failed,
    };
    let mut shown = seen(message);
    let metadata = shown.metadata.get_or_insert_default();
    metadata.set_state(state);
    metadata.blocked = status.stage == Stage::Blocked;
    metadata.ordering_key = status.ordering_key.map(|key| key.as_str().to_owned());
    metadata.expires_at_ms = status.expires_at.map(|at| at.0);
    shown
}

pub(super) async fn patch(
    cx: &Context,
    queue: &QueueName,
    given: Option<v1::QueuePatch>,
) -> Result<QueuePatch, Refusal> {
    use v1::queue_patch::{DeadLetterChange, WorkerChange};
    let given = given.unwrap_or_default();
    let options = options_patch(&given)?;
    let dead_letter = match given.dead_letter_change {
        None => None,
        Some(DeadLetterChange::DeadLetterRemoved(true)) => Some(DeadLetterPatch::Remove),
        Some(DeadLetterChange::DeadLetterRemoved(false)) => {
            let why = "dead_letter_removed must be true or omitted";
            return Err(Refusal::Bad(why.to_owned()));
        }
        Some(DeadLetterChange::DeadLetter(set)) => Some(DeadLetterPatch::Set {
            queue: set.queue.map(QueueName::new),
            max_reservations: set.max_reservations,
        }),
    };
    let worker = match given.worker_change {
        None => None,
        Some(WorkerChange::WorkerRemoved(true)) => Some(WorkerPatch::Remove),
        Some(WorkerChange::WorkerRemoved(false)) => {
            return Err(Refusal::Bad("worker_removed must be true or omitted".to_owned()));
        }
        Some(WorkerChange::Worker(set)) => {
            let quota = cx.service.quota(&cx.project)?;
            let task =
                with_short_fields(set.task.map(|task| *task), &set.code, &set.pool, set.timeout_ms);
            let task = trigger(task, WayIn::QueueWorker, &quota)?;
            Some(WorkerPatch::Set(QueueWorker { task, batch: set.batch }))
        }
    };
    let alerts = given.replace_alerts.map(|all| rules(all.alerts)).transpose()?;
    Ok(QueuePatch {
        message_timeout: given.message_timeout_ms.map(Millis),
        message_expiration: given.message_expiration_ms.map(Millis),
        dead_letter,
        worker,
        push: push_patch(cx, queue, given.r#type, given.push).await?,
        alerts: alerts.map(AlertsPatch::Replace),
        must_exist: false,
        options,
    })
}

/// A queue without its counts.
pub(super) fn queue(cx: &Context, name: String, settings: &QueueSettings) -> v1::Queue {
    v1::Queue {
        name,
        message_timeout_ms: settings.reservation_timeout().0,
        message_expiration_ms: settings.message_expiration.0,
        dead_letter: settings.dead_letter.as_ref().map(|dead| v1::DeadLetter {
            queue: dead.queue.to_string(),
            max_reservations: dead.max_reservations,
        }),
        worker: settings.worker.clone().map(|worker| cx.shown_worker(worker)),
        r#type: shown_type(settings).into(),
        push: settings.push.as_deref().map(shown_push),
        alerts: shown_alerts(&settings.alerts).alerts,
        ..shown_options(&settings.options)
    }
}

/// What became of a command of a transaction, on the queue `name`.
pub(super) fn transacted(cx: &Context, name: String, outcome: Outcome) -> v1::TransactOutcome {
    use v1::transact_outcome::Outcome as Shown;
    let shown = match outcome {
        Outcome::QueuePut { settings, created } => {
            Shown::PutQueue(v1::Queue { created: Some(created), ..queue(cx, name, &settings) })
        }
        Outcome::QueueDeleted => Shown::DeleteQueue(v1::DeleteQueueResponse {}),
        Outcome::Cleared => Shown::Clear(v1::ClearQueueResponse {}),
        Outcome::Posted { ids } => Shown::Post(v1::PostMessagesResponse {
            ids: ids.iter().map(ToString::to_string).collect(),
        }),
        Outcome::Reserved { messages } => {
            Shown::Reserve(v1::Messages { messages: messages.into_iter().map(reserved).collect() })
        }
        Outcome::Deleted { count } => Shown::Ack(v1::AckMessagesResponse { deleted: count }),
        Outcome::Touched { reservation } => {
            Shown::Touch(v1::TouchMessageResponse { reservation_id: reservation.to_string() })
        }
        Outcome::Extended => Shown::Extend(v1::ExtendMessageResponse {}),
        Outcome::Released => Shown::Release(v1::ReleaseMessageResponse {}),
        Outcome::Done
        | Outcome::ProjectCreated { .. }
        | Outcome::QuotaUpdated { .. }
        | Outcome::TokenCreated { .. }
        | Outcome::Dispatched(_)
        | Outcome::Redriven { .. }
        | Outcome::PostedEach { .. }
        | Outcome::ReservedOne(_)
        | Outcome::Changed { .. }
        | Outcome::Kicked { .. }
        | Outcome::Move(_)
        | Outcome::Work(_)
        | Outcome::Transacted { .. } => panic!("no command of a transaction has this outcome"),
    };
    v1::TransactOutcome { outcome: Some(shown) }
}
