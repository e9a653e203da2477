//! Push queues: their settings, their subscribers, and the status of a message.

use super::new_task::{asked_task, code_destination};
use bessemer_model::limits::PUSH_CONCURRENCY_DEFAULT;
use bessemer_model::push::{
    Destination, PushKind, PushPatch, PushSettings, PushState, Subscriber, SubscribersPatch,
    WebhookId,
};
use bessemer_model::work::{NewTask, WayIn};
use bessemer_model::{Millis, PoolName, QueueName, QueueSettings};
use bessemer_service::{LastAttempt, PushStatus, SubscriberView};
use bessemer_wire_core::v1::{
    self, AddSubscribersRequest, GetPushStatusRequest, GetPushStatusResponse,
    ListSubscribersRequest, ListSubscribersResponse, QueueType, RemoveSubscriberRequest,
    ReplaceSubscribersRequest,
};

use super::metadata::{headers, shown_headers};
use super::{Handled, Handler, listed};
use crate::pipeline::Context;
use crate::respond::Refusal;

pub(crate) const PULL_WITH_PUSH: &str =
    "A pull queue has no push settings. Use the type unicast or multicast";

impl Handler for ListSubscribersRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let queue = QueueName::new(self.queue);
        let found = cx.service.subscribers(&cx.caller, &cx.project, &queue, cx.freshness).await?;
        let hint = hint(cx, found.iter().map(|one| &one.subscriber))?;
        Ok(ListSubscribersResponse {
            subscribers: found.into_iter().map(shown_state).collect(),
            hint,
        })
    }
}

impl Handler for AddSubscribersRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        if self.subscribers.is_empty() {
            return Err(Refusal::Bad("subscribers is empty; give at least one".into()));
        }
        let queue = QueueName::new(self.queue.as_str());
        let current = cx.service.current_settings(&cx.caller, &cx.project, &queue).await?;
        let current = current.and_then(|settings| settings.push);
        let omits_secret = self.subscribers.iter().map(|given| given.signing_secret.is_none());
        let omits_secret = Vec::from_iter(omits_secret);
        let mut given = subscribers(self.subscribers)?;
        for (new, omits_secret) in given.iter_mut().zip(omits_secret) {
            let Some(known) = current.as_ref().and_then(|push| push.named(&new.name)) else {
                continue;
            };
            if omits_secret && has_scheme(new, "http") {
                new.signing_secret.clone_from(&known.signing_secret);
            }
            keep_task(new, known);
        }
        change(cx, self.queue, SubscribersPatch::Add(given)).await
    }
}

fn has_scheme(subscriber: &Subscriber, start: &str) -> bool {
    subscriber.url.get(..start.len()).is_some_and(|own| own.eq_ignore_ascii_case(start))
}

/// Gives a subscriber that starts tasks, and names no options for them, those of its namesake.
pub(crate) fn keep_task(new: &mut Subscriber, known: &Subscriber) {
    if new.local.is_none() && has_scheme(new, "ironworker:") {
        new.local = own_task(known).map(|task| Destination::Code(Box::new(task)));
    }
}

/// The subscriber's task, if it has options that its URL does not show.
fn own_task(subscriber: &Subscriber) -> Option<NewTask> {
    let to = subscriber.local.as_ref()?;
    let mut task = to.task()?.clone();
    // The only parameter of such a URL is the pool.
    if subscriber.url.contains('=') {
        task.pool = PoolName::inherited();
    }
    (to.needs_version_7() || !task.pool.is_inherited()).then_some(task)
}

impl Handler for ReplaceSubscribersRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        change(cx, self.queue, SubscribersPatch::Replace(subscribers(self.subscribers)?)).await
    }
}

impl Handler for RemoveSubscriberRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let (queue, name) = (QueueName::new(self.queue), &self.subscriber);
        let removed = cx.service.remove_subscriber(&cx.caller, &cx.project, queue, name, cx.key());
        Ok(all_subscribers(&removed.await?))
    }
}

impl Handler for GetPushStatusRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let (queue, id) = (QueueName::new(self.queue), cx.message_id(&self.message)?);
        let found =
            cx.service.push_status(&cx.caller, &cx.project, &queue, id, cx.freshness).await?;
        let waiting =
            found.iter().filter(|one| matches!(one.state, PushState::Queued | PushState::Retrying));
        let hint = hint(cx, waiting.map(|one| &one.subscriber))?;
        Ok(GetPushStatusResponse {
            subscribers: found.into_iter().map(shown_status).collect(),
            hint,
        })
    }
}

/// Why deliveries to `subscribers` cannot start; otherwise empty.
fn hint<'a>(
    cx: &Context,
    subscribers: impl Iterator<Item = &'a Subscriber>,
) -> Result<String, Refusal> {
    let mut subscribers = subscribers.peekable();
    if subscribers.peek().is_some() && cx.service.paused().pushes {
        return Ok(
            "Push deliveries are paused in the whole cluster. An operator resumes them with \
                   `bessemer cluster resume --pushes`"
                .to_owned(),
        );
    }
    if subscribers.all(|subscriber| subscriber.local.is_some()) {
        return Ok(String::new());
    }
    Ok(cx.service.push_egress_hint(&cx.project)?.unwrap_or_default())
}

async fn change(
    cx: &Context,
    queue: String,
    change: SubscribersPatch,
) -> Result<v1::Subscribers, Refusal> {
    let queue = QueueName::new(queue);
    let changed = cx.service.change_subscribers(&cx.caller, &cx.project, queue, change, cx.key());
    Ok(all_subscribers(&changed.await?))
}

/// The push settings that a queue's `type` and `push` stand for.
pub(super) async fn push_patch(
    cx: &Context,
    queue: &QueueName,
    kind: i32,
    given: Option<v1::PushPatch>,
) -> Result<Option<Box<PushPatch>>, Refusal> {
    let kind = match listed("type", kind)? {
        Some(QueueType::Pull) => {
            cx.service.check_not_push(&cx.caller, &cx.project, queue).await?;
            return given.map_or(Ok(None), |_| Err(Refusal::Bad(PULL_WITH_PUSH.into())));
        }
        Some(QueueType::Unicast) => Some(PushKind::Unicast),
        Some(QueueType::Multicast) => Some(PushKind::Multicast),
        Some(QueueType::Unspecified) | None if given.is_none() => return Ok(None),
        Some(QueueType::Unspecified) | None => None,
    };
    let given = given.unwrap_or_default();
    let replace =
        |all: v1::Subscribers| subscribers(all.subscribers).map(SubscribersPatch::Replace);
    Ok(Some(Box::new(PushPatch {
        kind,
        subscribers: given.replace.map(replace).transpose()?,
        retries: given.retries,
        retries_delay: given.retries_delay_ms.map(Millis),
        retries_delay_max: given.retries_delay_max_ms.map(Millis),
        honor_retry_after: given.honor_retry_after,
        timeout: given.timeout_ms.map(Millis),
        error_queue: given.error_queue.map(QueueName::new),
        keep_failed: given.keep_failed,
    })))
}

fn subscribers(given: Vec<v1::Subscriber>) -> Result<Vec<Subscriber>, Refusal> {
    let one = |given: v1::Subscriber| {
        // The service replaces this with the function that the URL names.
        let task = given.task.map(|task| v1::NewTask { code: given.url.clone(), ..task });
        Ok(Subscriber {
            headers: headers(given.headers),
            concurrency: given.concurrency.unwrap_or(PUSH_CONCURRENCY_DEFAULT),
            rate_per_s: given.rate_per_s,
            signing_secret: given.signing_secret.filter(|name| !name.is_empty()).map(Into::into),
            delivered_on_202: given.delivered_on_202,
            is_paused: given.paused,
            local: task.map(|task| code_destination(task, WayIn::Trigger)).transpose()?,
            webhook_id: match listed("webhook_id", given.webhook_id)? {
                Some(v1::WebhookId::Unique) => Some(WebhookId::Unique),
                Some(v1::WebhookId::MessageId) => Some(WebhookId::MessageId),
                Some(v1::WebhookId::Unspecified) | None => None,
            },
            ..Subscriber::new(&given.name, &given.url)
        })
    };
    given.into_iter().map(one).collect()
}

pub(super) fn shown_type(settings: &QueueSettings) -> QueueType {
    match settings.push.as_ref().map(|push| push.kind) {
        None => QueueType::Pull,
        Some(PushKind::Unicast) => QueueType::Unicast,
        Some(PushKind::Multicast) => QueueType::Multicast,
    }
}

pub(super) fn shown_push(push: &PushSettings) -> v1::PushSettings {
    v1::PushSettings {
        subscribers: push.subscribers.iter().map(|(_, one)| shown_subscriber(one)).collect(),
        retries: push.retries,
        retries_delay_ms: push.retries_delay.0,
        retries_delay_max_ms: push.retries_delay_max.0,
        honor_retry_after: push.honor_retry_after,
        timeout_ms: push.timeout.0,
        error_queue: push.error_queue.as_ref().map(ToString::to_string),
        keep_failed: push.keep_failed.then_some(true),
    }
}

fn all_subscribers(settings: &QueueSettings) -> v1::Subscribers {
    let all = settings.push.iter().flat_map(|push| &push.subscribers);
    v1::Subscribers { subscribers: all.map(|(_, one)| shown_subscriber(one)).collect() }
}

fn shown_subscriber(subscriber: &Subscriber) -> v1::Subscriber {
    v1::Subscriber {
        name: subscriber.name.to_string(),
        url: subscriber.url.to_string(),
        headers: shown_headers(&subscriber.headers),
        concurrency: Some(subscriber.concurrency),
        rate_per_s: subscriber.rate_per_s,
        signing_secret: subscriber.signing_secret.as_deref().map(str::to_owned),
        delivered_on_202: Some(subscriber.is_delivered_on_202()),
        paused: subscriber.is_paused,
        task: own_task(subscriber).map(asked_task),
        webhook_id: match subscriber.has_unique_ids() {
            true => v1::WebhookId::Unspecified.into(),
            false => v1::WebhookId::MessageId.into(),
        },
    }
}

fn shown_state(view: SubscriberView) -> v1::SubscriberState {
    v1::SubscriberState {
        subscriber: Some(shown_subscriber(&view.subscriber)),
        waiting: view.waiting,
        in_flight: view.in_flight,
        delivered: view.delivered,
        failures: view.failures,
        throttled: view.is_throttled,
        paused_until_ms: view.paused_until.map(|at| at.0),
        last_failure: view.last_failure.map(shown_attempt),
    }
}

fn shown_attempt(last: LastAttempt) -> v1::PushAttempt {
    v1::PushAttempt {
        at_ms: last.at.0,
        status_code: last.status.into(),
        detail: last.detail.into(),
    }
}

fn shown_status(status: PushStatus) -> v1::PushStatus {
    let state = match status.state {
        PushState::Queued => v1::PushState::Queued,
        PushState::Reserved => v1::PushState::Reserved,
        PushState::Retrying => v1::PushState::Retrying,
        PushState::Delivered => v1::PushState::Delivered,
        PushState::Failed => v1::PushState::Failed,
    };
    v1::PushStatus {
        name: status.subscriber.name.into(),
        url: status.subscriber.url.into(),
        state: state.into(),
        tries: status.tries,
        retries_remaining: status.retries_remaining,
        last_attempt: status.last.map(shown_attempt),
        next_try_at_ms: status.next_try_at.map(|at| at.0),
    }
}
