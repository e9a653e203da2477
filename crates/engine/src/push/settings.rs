//! Checks and applies changes to the settings of a push queue.
//!
//! Not here: the search for loops (`queue/put.rs`), and what a URL means (crate `service`).

use bessemer_model::work::WayIn;
use std::sync::Arc;

use bessemer_model::limits::{
    PUSH_CONCURRENCY_MAX, PUSH_RETRIES_DELAY_MAX, PUSH_RETRIES_DELAY_MIN, PUSH_RETRIES_MAX,
    PUSH_TIMEOUT_MAX, PUSH_TIMEOUT_MIN, QUEUE_NAME_BYTES_MAX, SUBSCRIBER_HEADERS_MAX,
    SUBSCRIBER_NAME_BYTES_MAX, SUBSCRIBERS_BYTES_MAX, SUBSCRIBERS_MAX,
};
use bessemer_model::message::shortened;
use bessemer_model::push::{
    Destination, PushKind, PushPatch, PushSettings, Subscriber, SubscribersPatch, WebhookId,
    check_header, default_retries,
};
use bessemer_model::rejection::{Named, Timed};
use bessemer_model::units::ByteSize;
use bessemer_model::{
    ClusterVersion, DeadLetterPatch, Millis, ProjectId, QueueName, QueuePatch, QueueSettings,
    Rejection, SubscriberId, WorkerPatch,
};
use bessemer_seam::kv::Table;

use crate::fault::{Fault, Refusal};
use crate::push::channels::{self, SHARED};
use crate::push::settings_of;
use crate::queue::defaults::Defaults;
use crate::queue::{check_length, check_time};
use crate::security::secrets;
use crate::state::{OpenProject, OpenQueue, State};
use crate::tables::push::listed_key;
use crate::tables::queue::{QueueRow, StoreOwner};
use crate::task::submit::check_template;

/// The id of a subscriber that `assign_ids` has not seen yet.
const NEW: SubscriberId = SHARED;
/// Bounds the channels of removed subscribers, which stay until their deliveries are dropped.
const CHANNELS_MAX: usize = 5 * SUBSCRIBERS_MAX;

/// The push settings after the patch. `existing` is `None` for a queue that has no type yet.
pub(crate) fn check(
    state: &State,
    project: &OpenProject,
    name: &QueueName,
    existing: Option<Option<Arc<PushSettings>>>,
    patch: &QueuePatch,
    defaults: Defaults,
) -> Result<Option<Arc<PushSettings>>, Refusal> {
    let is_new = existing.is_none();
    let fixed = |kind| Err(Rejection::QueueTypeFixed { queue: name.clone(), kind }.into());
    let mut settings = match (existing, patch.push.as_deref().map(|push| push.kind)) {
        (None | Some(None), None) => return Ok(None),
        (None, Some(kind)) => Arc::new(PushSettings::new(kind.unwrap_or(PushKind::Multicast))),
        (Some(None), Some(Some(_))) => return fixed("pull"),
        (Some(None), Some(None)) => {
            return Err(Rejection::setting(format!(
                "Queue {name} is a pull queue, so it cannot have subscribers or push settings. \
                 Delete it, or create another queue"
            ))
            .into());
        }
        (Some(Some(known)), Some(Some(kind))) if kind != known.kind => {
            return fixed(known.kind.name());
        }
        (Some(Some(known)), _) => known,
    };
    check_pull_settings(patch)?;
    if let Some(patch) = &patch.push {
        let settings = Arc::make_mut(&mut settings);
        patch_options(settings, patch)?;
        if is_new && defaults == Defaults::Native {
            set_native_defaults(settings, patch);
        }
        patch_subscribers(state, settings, patch, defaults)?;
        for secret in patch.given().iter().filter_map(|one| one.signing_secret.as_deref()) {
            secrets::check_exists(state, project.row.number, secret)?;
        }
    }
    Ok(Some(settings))
}

fn check_pull_settings(patch: &QueuePatch) -> Result<(), Rejection> {
    Err(Rejection::setting(if patch.alerts.iter().any(|alerts| !alerts.given().is_empty()) {
        // IronMQ's text.
        "Push queues do not support alerts."
    } else if matches!(patch.dead_letter, Some(DeadLetterPatch::Set { .. })) {
        "Push queues do not support dead_letter. Use error_queue"
    } else if matches!(patch.worker, Some(WorkerPatch::Set(_))) {
        "Push queues do not support a worker. Add a subscriber with the URL ironworker:///CODE"
    } else {
        return Ok(());
    }))
}

/// A patch with `retries` describes the whole schedule, so its delay doubles only on request.
fn set_native_defaults(settings: &mut PushSettings, patch: &PushPatch) {
    settings.keep_failed = patch.keep_failed.unwrap_or(true);
    if patch.retries.is_none() {
        (settings.retries, settings.retries_delay_max) =
            default_retries(settings.retries_delay, patch.retries_delay_max);
    }
}

fn patch_options(settings: &mut PushSettings, patch: &PushPatch) -> Result<(), Rejection> {
    settings.retries = patch.retries.unwrap_or(settings.retries);
    settings.retries_delay = patch.retries_delay.unwrap_or(settings.retries_delay);
    settings.retries_delay_max = patch.retries_delay_max.unwrap_or(settings.retries_delay_max);
    settings.honor_retry_after = patch.honor_retry_after.unwrap_or(settings.honor_retry_after);
    settings.timeout = patch.timeout.unwrap_or(settings.timeout);
    settings.keep_failed = patch.keep_failed.unwrap_or(settings.keep_failed);
    if let Some(queue) = &patch.error_queue {
        settings.error_queue = Some(queue.clone()).filter(|queue| !queue.as_str().is_empty());
    }
    if settings.retries > PUSH_RETRIES_MAX {
        let why = format!("retries is {}; it must be 0 to {PUSH_RETRIES_MAX}", settings.retries);
        return Err(Rejection::setting(why));
    }
    let (min, max) = (PUSH_RETRIES_DELAY_MIN, PUSH_RETRIES_DELAY_MAX);
    check_time(Timed::RetryDelay, settings.retries_delay, min, max)?;
    if let Some(longest) = patch.retries_delay_max.filter(|longest| *longest != Millis::ZERO) {
        check_time(Timed::RetryDelayMax, longest, settings.retries_delay, max)?;
    }
    check_time(Timed::PushTimeout, settings.timeout, PUSH_TIMEOUT_MIN, PUSH_TIMEOUT_MAX)?;
    settings
        .error_queue
        .iter()
        .try_for_each(|queue| check_length(Named::QueueName, queue.as_str(), QUEUE_NAME_BYTES_MAX))
}

fn patch_subscribers(
    state: &State,
    settings: &mut PushSettings,
    patch: &PushPatch,
    defaults: Defaults,
) -> Result<(), Rejection> {
    let default_id = state.is_at_least(ClusterVersion::V3).then_some(WebhookId::Unique);
    let (given, subscribers) = (patch.given(), &mut settings.subscribers);
    let too_many =
        || Rejection::setting(format!("A queue can have at most {SUBSCRIBERS_MAX} subscribers"));
    if given.len() > SUBSCRIBERS_MAX {
        return Err(too_many());
    }
    let before = match &patch.subscribers {
        Some(SubscribersPatch::Replace(_)) => std::mem::take(subscribers),
        Some(SubscribersPatch::Remove(names)) => {
            subscribers.retain(|(_, known)| !names.contains(&known.name));
            Vec::new()
        }
        Some(SubscribersPatch::Add(_)) | None => Vec::new(),
    };
    for (index, new) in given.iter().enumerate() {
        check_subscriber(new)?;
        if given[..index].iter().any(|other| other.name == new.name) {
            return Err(Rejection::setting(format!("Subscriber {} is given twice", new.name)));
        }
        let is_it = |known: &Subscriber| known.name == new.name;
        let known = subscribers.iter().chain(&before).find(|(_, known)| is_it(known));
        let (id, form) = known.map_or((NEW, default_id), |(id, known)| (*id, known.webhook_id));
        let on_202 = new.delivered_on_202.unwrap_or(match known {
            Some((_, known)) => {
                known.is_delivered_on_202() && state.is_at_least(ClusterVersion::V6)
            }
            None => defaults == Defaults::Native,
        });
        let (webhook_id, delivered_on_202) = (new.webhook_id.or(form), on_202.then_some(true));
        let changed = Subscriber { webhook_id, delivered_on_202, ..new.clone() };
        match subscribers.iter_mut().find(|(_, known)| is_it(known)) {
            Some((_, known)) => *known = changed,
            None => subscribers.push((id, changed)),
        }
    }
    let bytes: usize = subscribers.iter().map(|(_, subscriber)| size(subscriber)).sum();
    match subscribers.len() {
        // IronMQ's text.
        0 => Err(Rejection::setting("Push queues must have at least one subscriber")),
        _ if subscribers.iter().all(|(_, subscriber)| subscriber.is_paused) => {
            Err(Rejection::setting("A push queue needs a subscriber that is not paused"))
        }
        count if count > SUBSCRIBERS_MAX => Err(too_many()),
        _ if bytes > SUBSCRIBERS_BYTES_MAX => Err(Rejection::setting(format!(
            "The names, URLs and headers of the subscribers have {bytes} bytes; the limit is {}",
            ByteSize(SUBSCRIBERS_BYTES_MAX as u64)
        ))),
        _ => Ok(()),
    }
}

fn size(subscriber: &Subscriber) -> usize {
    let headers = subscriber.headers.iter().map(|(name, value)| name.len() + value.len());
    subscriber.name.len() + subscriber.url.len() + headers.sum::<usize>()
}

fn check_subscriber(subscriber: &Subscriber) -> Result<(), Rejection> {
    let Subscriber { name, url, headers, concurrency, .. } = subscriber;
    if !(1..=SUBSCRIBER_NAME_BYTES_MAX).contains(&name.len()) || name.contains(char::is_control) {
        return Err(Rejection::setting(format!(
            "Subscriber name {:?} is invalid. Use 1 to {SUBSCRIBER_NAME_BYTES_MAX} bytes without \
             control characters",
            shortened(name)
        )));
    }
    let invalid = |why: String| Rejection::setting(format!("Subscriber {name}: {why}"));
    if url.is_empty() || url.contains(char::is_control) {
        return Err(invalid("the URL is empty or contains a control character".into()));
    }
    if !(1..=PUSH_CONCURRENCY_MAX).contains(concurrency) {
        return Err(invalid(format!("concurrency must be 1 to {PUSH_CONCURRENCY_MAX}")));
    }
    if headers.len() > SUBSCRIBER_HEADERS_MAX {
        return Err(invalid(format!("at most {SUBSCRIBER_HEADERS_MAX} headers are allowed")));
    }
    headers.iter().try_for_each(|(name, value)| check_header(name, value)).map_err(invalid)
}

/// The queue or the code need not exist.
pub(crate) fn check_destination(
    state: &State,
    project: &OpenProject,
    destination: &Destination,
    way: WayIn,
) -> Result<(), Rejection> {
    match destination {
        Destination::Queue(queue) => {
            check_length(Named::QueueName, queue.as_str(), QUEUE_NAME_BYTES_MAX)
        }
        Destination::Code(task) => {
            let mut task = task.clone();
            if task.timeout.is_inherited() {
                task.timeout = state.quota(project).inherited_timeout();
            }
            check_template(state, project, &task, way)
        }
    }
}

/// Refuses to add subscribers while too many removed ones still have deliveries.
pub(crate) fn check_removed(
    state: &State,
    row: &QueueRow,
    patch: &QueuePatch,
) -> Result<(), Refusal> {
    let adds = patch.push.as_ref().is_some_and(|push| !push.given().is_empty());
    if adds && channels::read_channels(&state.rows, row.store)?.len() >= CHANNELS_MAX {
        let why =
            "Too many removed subscribers still have deliveries. Retry later, or clear the queue";
        return Err(Rejection::setting(why).into());
    }
    Ok(())
}

pub(crate) fn assign_ids(state: &mut State, settings: &mut QueueSettings) -> Result<(), Fault> {
    let Some(push) = &mut settings.push else { return Ok(()) };
    for (id, _) in Arc::make_mut(push).subscribers.iter_mut().filter(|(id, _)| *id == NEW) {
        *id = SubscriberId(state.next_number()?);
    }
    Ok(())
}

/// After the settings changed: a subscriber that was changed or removed is no longer paused or
/// throttled, so that the fix of a URL takes effect at once.
pub(crate) fn follow(
    state: &mut State,
    project: &ProjectId,
    queue: &OpenQueue,
    before: &PushSettings,
) -> Result<(), Fault> {
    let (settings, store) = (settings_of(queue), queue.row.store);
    for (id, subscriber) in &before.subscribers {
        if settings.subscriber(*id) != Some(subscriber)
            && let Some(mut channel) = channels::find(&state.rows, store, *id)?
        {
            (channel.failures_in_a_row, channel.used_until_us) = (0, 0);
            channels::unpause(state, store, *id, &mut channel);
            channels::save(state, queue, *id, channel);
        }
    }
    state.tell_ready(project, queue);
    Ok(())
}

/// Adds a queue that has just got its type to the list of push queues, if it is one.
pub(crate) fn list(state: &mut State, project: &OpenProject, queue: &OpenQueue) {
    if queue.row.settings.push.is_some() {
        let number = project.row.number;
        let owner = StoreOwner { number, project: project.id.clone(), queue: queue.name.clone() };
        state.rows.insert(Table::Index, listed_key(number, &queue.name), owner.encode());
    }
}

pub(crate) fn unlist(state: &mut State, project: u64, name: &QueueName, row: &QueueRow) {
    if row.settings.push.is_some() {
        state.rows.delete(Table::Index, listed_key(project, name));
    }
}
