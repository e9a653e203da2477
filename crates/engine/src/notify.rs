//! Subscriptions to notifications, and the outbox: the internal project with their push queues.
//!
//! Not here: finding problems and writing messages (crate `service`); delivery (`push`).
//! Invariants: open items change in the command that enqueues their message; a subscription has one
//! queue for each `Stream`; the outbox has no other queues, and exists only while it has any.

pub(crate) mod lookup;

use bessemer_model::limits::PUSH_RETRIES_MAX;
use bessemer_model::notify::{
    MUTE_MAX, Notice, NotifyAction, OPEN_ITEMS_MAX, OUTBOX, PENDING_MAX, REPORT_MESSAGES_MAX,
    SUBSCRIPTIONS_MAX, Stream, SubscriptionPatch, check_name, is_outbox,
};
use bessemer_model::push::{PushPatch, Subscriber, SubscribersPatch};
use bessemer_model::{
    ClusterVersion, Command, Millis, NewMessage, OrderingKey, Outcome, ProjectId, QueueName,
    QueuePatch, Quota, Rejection, RoutingCommand,
};
use bessemer_seam::kv::Table;

use crate::fault::{Fault, Refusal};
use crate::security::keys;
use crate::state::State;
use crate::tables::subscription::{SubscriptionRow, key};
use crate::{project, queue};

/// With `PUSH_RETRIES_MAX`, an event is retried for about eight hours.
const RETRY_DELAY: Millis = Millis::from_secs(3);
const RETRY_DELAY_MAX: Millis = Millis::from_secs(300);
/// In a queued message, between its body and its minimal form.
const SEPARATOR: u8 = 0;

fn outbox() -> ProjectId {
    ProjectId::new(OUTBOX)
}

/// Only deliveries may name the outbox, so that no request can forge, drop or redirect a message.
pub(crate) fn guard(
    state: &State,
    project: &ProjectId,
    command: &Command,
) -> Result<(), Rejection> {
    if is_outbox(project)
        && state.is_at_least(ClusterVersion::V4)
        && !matches!(command, Command::Routing(RoutingCommand::Dispatch(_)))
    {
        return Err(Rejection::ProjectMissing { project: project.clone() });
    }
    Ok(())
}

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    name: &str,
    action: NotifyAction,
) -> Result<Outcome, Refusal> {
    if !project.as_str().is_empty() {
        state.project(project)?;
    }
    check_name(name)?;
    match (lookup::subscription(&state.rows, project, name)?, action) {
        (row, NotifyAction::Put(patch)) if row.is_some() || patch.has_receiver() => {
            put(state, project, name, row, *patch)?;
        }
        (None, _) | (_, NotifyAction::Put(_)) => {
            return Err(Rejection::NotificationMissing { name: name.into() }.into());
        }
        (Some(_), NotifyAction::Delete) => delete(state, project, name)?,
        (Some(_), NotifyAction::Test { body }) => {
            enqueue(state, project, name, Stream::Tests, vec![body])?;
        }
        (Some(row), NotifyAction::Report { version, open, messages }) => {
            let is_too_large = open.len() > OPEN_ITEMS_MAX || messages.len() > REPORT_MESSAGES_MAX;
            if version != row.version || is_too_large {
                return Err(Rejection::setting("The report is outdated or too large").into());
            }
            if !messages.is_empty() {
                let bodies = messages.into_iter().map(queued).collect();
                enqueue(state, project, name, Stream::Events, bodies)?;
            }
            save(state, project, SubscriptionRow { open, ..row })?;
        }
        (Some(row), NotifyAction::Heartbeat) => {
            let status = lookup::status(&state.rows, project, name, Stream::Heartbeats)?;
            if status.pending == 0 && !row.heartbeat_url.is_empty() {
                enqueue(state, project, name, Stream::Heartbeats, vec![b"{}".to_vec()])?;
            }
        }
    }
    Ok(Outcome::Done)
}

fn queued(Notice { body, minimal }: Notice) -> Vec<u8> {
    if minimal.is_empty() { body } else { [body, minimal].join(&SEPARATOR) }
}

/// What an attempt sends of a queued message. Only those in the outbox have a second form.
pub(crate) fn form(project: &ProjectId, queued: Vec<u8>, is_minimal: bool) -> Vec<u8> {
    if !is_outbox(project) {
        return queued;
    }
    let mut forms = queued.split(|byte| *byte == SEPARATOR);
    if is_minimal { forms.next_back() } else { forms.next() }.unwrap_or_default().to_vec()
}

/// Whether `status`, in response to a message of `queue`, means that its receiver is deleted.
pub(crate) fn is_gone(state: &State, queue: &QueueName, status: u16) -> Result<bool, Fault> {
    let Some((Stream::Events, project, name)) = Stream::of_queue(queue) else { return Ok(false) };
    Ok(lookup::subscription(&state.rows, &project, name)?.is_some_and(|row| row.is_gone(status)))
}

fn put(
    state: &mut State,
    project: &ProjectId,
    name: &str,
    before: Option<SubscriptionRow>,
    patch: SubscriptionPatch,
) -> Result<(), Refusal> {
    let (is_new, before) = (before.is_none(), before.unwrap_or_default());
    let [url, routing_key] = before.receiver_after(&patch)?;
    check_put(state, project, is_new, &patch)?;
    let mut first_key = None;
    let given = [&patch.url, &patch.heartbeat_url, &patch.signing_secret, &patch.routing_key];
    for ciphertext in given.into_iter().flatten().filter(|ciphertext| !ciphertext.is_empty()) {
        first_key = keys::check(state, ciphertext)?;
    }
    first_key.into_iter().for_each(|key| keys::activate(state, key));
    if is_new {
        create_queues(state, project, name)?;
    }
    let format = patch.format.unwrap_or(before.format);
    let mut repeat_before = before.repeat_before;
    if state.is_at_least(ClusterVersion::V6) {
        if (&url, &routing_key, format) != (&before.url, &before.routing_key, before.format) {
            let ends = before.open.iter().map(|item| item.since.after(Millis(1)));
            repeat_before = ends.max().unwrap_or_default();
        }
        if format != before.format {
            // The new receiver could not read the undelivered messages.
            queue::clear::apply(state, &outbox(), &Stream::Events.queue(project, name))?;
        }
    }
    let now = state.now();
    let row = SubscriptionRow {
        name: name.into(),
        changed_at: now,
        url,
        routing_key,
        heartbeat_url: patch.heartbeat_url.unwrap_or(before.heartbeat_url),
        signing_secret: patch.signing_secret.unwrap_or(before.signing_secret),
        format,
        repeat_before,
        kinds: patch.kinds.unwrap_or(before.kinds),
        include_errors: patch.include_errors.unwrap_or(before.include_errors),
        muted_until: match patch.mute_for {
            None => before.muted_until,
            // Not `now`, which a clock rewind would turn into a mute.
            Some(Millis::ZERO) => Millis::ZERO,
            Some(time) => now.after(time),
        },
        ..before
    };
    Ok(save(state, project, row)?)
}

fn check_put(
    state: &State,
    project: &ProjectId,
    is_new: bool,
    patch: &SubscriptionPatch,
) -> Result<(), Refusal> {
    let why = if patch.mute_for > Some(MUTE_MAX) {
        "A notification can be muted for at most 30 days. Use a shorter time, or remove it".into()
    } else if is_new && lookup::subscriptions(&state.rows, project)?.len() >= SUBSCRIPTIONS_MAX {
        format!("The limit of {SUBSCRIPTIONS_MAX} notifications is reached. Remove one first")
    } else {
        return Ok(());
    };
    Err(Rejection::setting(why).into())
}

/// Never rejects: the names and settings are valid, and the outbox has no quota to exceed.
fn create_queues(state: &mut State, project: &ProjectId, name: &str) -> Result<(), Refusal> {
    if state.find_project(&outbox())?.is_none() {
        // `SUBSCRIPTIONS_MAX` and `PENDING_MAX` bound each project's part.
        let [bytes_max, messages_max, queues_max] = [1 << 48; 3];
        let quota = Quota { bytes_max, messages_max, queues_max, ..Quota::default() };
        project::create::apply(state, &outbox(), "notifications".into(), quota)?;
    }
    for stream in Stream::ALL {
        // The sending node takes the URL from the subscription.
        let subscriber = Subscriber {
            concurrency: 1,
            delivered_on_202: Some(true),
            ..Subscriber::new(name, "encrypted:")
        };
        let push = PushPatch {
            subscribers: Some(SubscribersPatch::Add(vec![subscriber])),
            retries: Some(if stream == Stream::Events { PUSH_RETRIES_MAX } else { 0 }),
            retries_delay: Some(RETRY_DELAY),
            retries_delay_max: Some(RETRY_DELAY_MAX),
            honor_retry_after: Some(stream == Stream::Events),
            ..PushPatch::default()
        };
        let patch = QueuePatch { push: Some(Box::new(push)), ..QueuePatch::default() };
        queue::put::apply(state, &outbox(), stream.queue(project, name), &patch)?;
    }
    Ok(())
}

fn save(state: &mut State, project: &ProjectId, mut row: SubscriptionRow) -> Result<(), Fault> {
    row.version = state.next_number()?;
    state.rows.put(Table::Row, key(project, &row.name), row.encode());
    Ok(())
}

/// A rejection changes nothing.
fn enqueue(
    state: &mut State,
    project: &ProjectId,
    name: &str,
    stream: Stream,
    bodies: Vec<Vec<u8>>,
) -> Result<(), Refusal> {
    if lookup::status(&state.rows, project, name, stream)?.pending >= PENDING_MAX {
        let why = format!(
            "Notification {name} has {PENDING_MAX} undelivered messages. Try again later, and \
             check that pushes are not paused"
        );
        return Err(Rejection::setting(why).into());
    }
    let ordering_key = Some(OrderingKey::new(stream.name()));
    let message =
        |body| NewMessage { body, ordering_key: ordering_key.clone(), ..NewMessage::default() };
    let messages = bodies.into_iter().map(message).collect();
    queue::post::apply(state, &outbox(), stream.queue(project, name), messages).map(drop)
}

fn delete(state: &mut State, project: &ProjectId, name: &str) -> Result<(), Refusal> {
    state.rows.delete(Table::Row, key(project, name));
    for stream in Stream::ALL {
        queue::delete::apply(state, &outbox(), &stream.queue(project, name))?;
    }
    if state.project(&outbox())?.row.usage.queues == 0 {
        project::delete::apply(state, &outbox())?;
    }
    Ok(())
}

/// For a project that is being deleted. Never rejects.
pub(crate) fn delete_all(state: &mut State, project: &ProjectId) -> Result<(), Refusal> {
    let rows = lookup::subscriptions(&state.rows, project)?;
    rows.iter().try_for_each(|row| delete(state, project, &row.name))
}

/// Replaces each ciphertext that is still `from`.
pub(crate) fn reencrypt(
    state: &mut State,
    project: &ProjectId,
    name: &str,
    from: &[u8],
    to: &[u8],
) -> Result<(), Fault> {
    let Some(mut row) = lookup::subscription(&state.rows, project, name)? else {
        return Ok(());
    };
    let SubscriptionRow { url, heartbeat_url, signing_secret, routing_key, .. } = &mut row;
    for ciphertext in [url, heartbeat_url, signing_secret, routing_key] {
        if ciphertext.as_slice() == from {
            *ciphertext = to.to_vec();
        }
    }
    state.rows.put(Table::Row, key(project, name), row.encode());
    Ok(())
}
