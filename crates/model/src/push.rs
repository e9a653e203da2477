//! Push queues: their settings, their subscribers, and the deliveries to each.
//!
//! A *delivery* is one message for one subscriber, or for any one subscriber of a unicast queue. A
//! node *leases* it for one *attempt*. All of it needs cluster version 2.

use crate::work::NewTask;
use std::sync::Arc;

use crate::ids::{CodeName, MessageId, PoolName, QueueName, ReservationId, SubscriberId};
use crate::limits::{
    PUSH_BACKOFF_MAX_DEFAULT, PUSH_CONCURRENCY_DEFAULT, PUSH_RETRIES_DEFAULT,
    PUSH_RETRIES_DELAY_DEFAULT, PUSH_RETRIES_MAX, PUSH_RETRY_PERIOD, PUSH_TIMEOUT_DEFAULT,
};
use crate::message::{Metadata, shortened};
use crate::units::Millis;
use crate::work::Headers;

/// Fixed when the queue is created.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PushKind {
    /// Each message goes to one subscriber.
    Unicast,
    /// Each message goes to every subscriber.
    Multicast,
}

impl PushKind {
    pub fn name(self) -> &'static str {
        match self {
            PushKind::Unicast => "unicast",
            PushKind::Multicast => "multicast",
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PushSettings {
    pub kind: PushKind,
    /// 1..=`SUBSCRIBERS_MAX`, with different names.
    pub subscribers: Vec<(SubscriberId, Subscriber)>,
    /// Attempts after the first. On a unicast queue, one retry tries every subscriber.
    pub retries: u32,
    /// The wait before a retry, and the time to acknowledge after a 202.
    pub retries_delay: Millis,
    /// If longer than `retries_delay`, the wait doubles with each retry, up to this.
    pub retries_delay_max: Millis,
    /// A `Retry-After` header lengthens the wait; with 429 or 503 it also pauses the subscriber.
    pub honor_retry_after: bool,
    /// Limits one attempt, from resolving the name to the end of the response.
    pub timeout: Millis,
    pub error_queue: Option<QueueName>,
    /// A message that failed and is in no error queue stays for a redrive, instead of being deleted.
    pub keep_failed: bool,
}

/// The wait before retry `round + 1`. It doubles from `first`, if `longest` is longer.
pub fn backoff(first: Millis, longest: Millis, round: u32) -> Millis {
    Millis(first.0 << round.min(30)).min(longest).max(first)
}

/// The `retries` and `retries_delay_max` of a queue that does not set `retries`: enough retries to
/// span `PUSH_RETRY_PERIOD`, but at most `PUSH_RETRIES_MAX`.
pub fn default_retries(first: Millis, longest: Option<Millis>) -> (u32, Millis) {
    let longest = longest.unwrap_or(PUSH_BACKOFF_MAX_DEFAULT.max(first));
    let (mut retries, mut waited) = (0, Millis::ZERO);
    while waited < PUSH_RETRY_PERIOD && retries < PUSH_RETRIES_MAX {
        waited = waited.after(backoff(first, longest, retries));
        retries += 1;
    }
    (retries, longest)
}

impl PushSettings {
    /// With IronMQ's defaults, and no subscriber yet.
    pub fn new(kind: PushKind) -> PushSettings {
        PushSettings {
            kind,
            subscribers: Vec::new(),
            retries: PUSH_RETRIES_DEFAULT,
            retries_delay: PUSH_RETRIES_DELAY_DEFAULT,
            retries_delay_max: Millis::ZERO,
            honor_retry_after: false,
            timeout: PUSH_TIMEOUT_DEFAULT,
            error_queue: None,
            keep_failed: false,
        }
    }

    pub fn named(&self, name: &str) -> Option<&Subscriber> {
        self.subscribers.iter().map(|(_, subscriber)| subscriber).find(|it| *it.name == *name)
    }

    pub fn subscriber(&self, id: SubscriberId) -> Option<&Subscriber> {
        self.subscribers.iter().find(|(known, _)| *known == id).map(|(_, subscriber)| subscriber)
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Subscriber {
    /// Setting a subscriber with a known name keeps its id, and so its waiting deliveries.
    pub name: Box<str>,
    /// As the user gave it. May contain credentials.
    pub url: Box<str>,
    /// What `url` names in the queue's own project. The engine delivers there itself, exactly once.
    pub local: Option<Destination>,
    /// Names keep their case. Values may be credentials.
    pub headers: Headers,
    /// Attempts in flight at once, over all nodes.
    pub concurrency: u32,
    /// Attempts per second, over all nodes. 0 disables the limit.
    pub rate_per_s: u32,
    /// The name of the project's secret that signs requests (Standard Webhooks).
    pub signing_secret: Option<Box<str>>,
    /// Whether a 202 response completes the delivery. True needs cluster version 3, and false needs
    /// version 6. In a patch, `None` keeps the choice of a known subscriber from version 6 on, and
    /// gives a new one the default. Stored settings have `None` for false.
    pub delivered_on_202: Option<bool>,
    /// Needs cluster version 3. In a patch, `None` keeps the form of a known subscriber and gives a
    /// new one the cluster's default. In stored settings it means `MessageId`.
    pub webhook_id: Option<WebhookId>,
    /// It gets no new messages, but keeps its waiting deliveries. Needs cluster version 6.
    pub is_paused: bool,
}

/// The form of a subscriber's `webhook-id` header.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WebhookId {
    /// `Lease::unique_id`, in every request.
    Unique,
    /// The message id, only in signed requests.
    MessageId,
}

impl Subscriber {
    /// With the defaults.
    pub fn new(name: &str, url: &str) -> Subscriber {
        Subscriber {
            name: name.into(),
            url: url.into(),
            local: None,
            headers: Vec::new(),
            concurrency: PUSH_CONCURRENCY_DEFAULT,
            rate_per_s: 0,
            signing_secret: None,
            delivered_on_202: None,
            webhook_id: None,
            is_paused: false,
        }
    }

    pub fn is_delivered_on_202(&self) -> bool {
        self.delivered_on_202 == Some(true)
    }

    pub fn has_unique_ids(&self) -> bool {
        self.webhook_id == Some(WebhookId::Unique)
    }
}

/// `url` without user information, query and fragment, which is where credentials are.
pub fn without_credentials(url: &str) -> String {
    let url = url.split(['?', '#']).next().unwrap_or_default();
    let Some((scheme, rest)) = url.split_once("://") else { return url.to_owned() };
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    format!("{scheme}://{}{path}", authority.rsplit('@').next().unwrap_or_default())
}

/// Replaces a value that the reader may not see.
pub const MASK: &str = "***";

/// The path of an HTTP URL can be a credential. That of any other names a queue or a code.
pub fn masked_url(url: &str) -> String {
    let url = without_credentials(url);
    match url.splitn(4, '/').collect::<Vec<_>>()[..] {
        [scheme, _, host, path] if !path.is_empty() && scheme.starts_with(['h', 'H']) => {
            format!("{scheme}//{host}/{MASK}")
        }
        _ => url.clone(),
    }
}

/// Whether an attempt's detail quotes the subscriber's response, which may repeat a credential.
/// Without a response, and after 2xx and 3xx, the detail is Bessemer's own text.
pub fn quotes_response(status: u16) -> bool {
    !matches!(status, 0 | 200..400)
}

/// Set by the delivery itself or by the HTTP client.
const RESERVED_HEADERS: [&str; 17] = [
    "iron-message-id",
    "iron-reservation-id",
    "iron-subscriber-name",
    "iron-subscriber-message-url",
    "webhook-id",
    "webhook-timestamp",
    "webhook-signature",
    "host",
    "content-length",
    "transfer-encoding",
    "connection",
    "keep-alive",
    "proxy-connection",
    "upgrade",
    "te",
    "trailer",
    "expect",
];

/// Whether a user may add this header to a delivery. The error is a sentence for the user, and
/// never quotes the value.
pub fn check_header(name: &str, value: &str) -> Result<(), String> {
    let is_token = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
    if name.is_empty() || !name.bytes().all(is_token) {
        return Err(format!("{:?} is not a valid HTTP header name", shortened(name)));
    }
    let (lower, name) = (name.to_ascii_lowercase(), shortened(name));
    if RESERVED_HEADERS.contains(&&*lower) || lower.starts_with("bessemer-") {
        return Err(format!("The header {name} is set by Bessemer and cannot be replaced"));
    }
    if value.bytes().any(|byte| byte.is_ascii_control() && byte != b'\t') {
        return Err(format!("The value of the header {name} contains a control character"));
    }
    Ok(())
}

/// A queue or a code of the same project.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Destination {
    /// Created as a pull queue if it is missing.
    Queue(QueueName),
    /// The task to create, without its payload. An inherited timeout is `Millis::INHERITED`.
    Code(Box<NewTask>),
}

impl Destination {
    /// A task that has no option but its pool, which may be `PoolName::inherited`.
    pub fn code(code: CodeName, pool: PoolName) -> Destination {
        Destination::Code(Box::new(NewTask { pool, ..NewTask::of(code) }))
    }

    pub fn task(&self) -> Option<&NewTask> {
        match self {
            Destination::Queue(_) => None,
            Destination::Code(task) => Some(task),
        }
    }

    /// Whether its task has any option but a pool.
    pub fn needs_version_7(&self) -> bool {
        self.task().is_some_and(|task| task.has_options() || task.timeout != Millis::INHERITED)
    }
}

/// Changes to push settings; `None` leaves a setting as it is. Any patch makes a new queue a push
/// queue, multicast unless `kind` is given.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PushPatch {
    pub kind: Option<PushKind>,
    pub subscribers: Option<SubscribersPatch>,
    pub retries: Option<u32>,
    pub retries_delay: Option<Millis>,
    /// Zero turns exponential backoff off.
    pub retries_delay_max: Option<Millis>,
    pub honor_retry_after: Option<bool>,
    pub timeout: Option<Millis>,
    /// The empty name turns the error queue off.
    pub error_queue: Option<QueueName>,
    /// Needs cluster version 6.
    pub keep_failed: Option<bool>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SubscribersPatch {
    /// Replaces those of the same name.
    Add(Vec<Subscriber>),
    Replace(Vec<Subscriber>),
    /// Unknown names are ignored. Their unfinished deliveries are dropped.
    Remove(Vec<Box<str>>),
}

impl PushPatch {
    pub fn needs_version_3(&self) -> bool {
        self.given().iter().any(|one| one.is_delivered_on_202() || one.webhook_id.is_some())
    }

    pub fn needs_version_6(&self) -> bool {
        self.keep_failed.is_some()
            || self.given().iter().any(|one| one.delivered_on_202 == Some(false) || one.is_paused)
    }

    /// The subscribers that it adds or replaces.
    pub fn given(&self) -> &[Subscriber] {
        match &self.subscribers {
            Some(SubscribersPatch::Add(given) | SubscribersPatch::Replace(given)) => given,
            Some(SubscribersPatch::Remove(_)) | None => &[],
        }
    }
}

/// One node's exchange with a push queue: the results of its attempts, and room for new ones.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Dispatch {
    pub queue: QueueName,
    /// At most `DISPATCH_COUNT_MAX`. One whose lease has ended is ignored, so they can be resent.
    pub reports: Vec<AttemptReport>,
    /// How many leases it accepts for each subscriber. The total is cut to
    /// `DISPATCH_COUNT_MAX`. The engine serves them in turns, so their order does not matter.
    pub wants: Vec<(SubscriberId, u32)>,
    /// Leasing stops once the bodies total at least this, so they exceed it by less than one body.
    pub bytes_max: u64,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AttemptReport {
    pub message: MessageId,
    pub reservation: ReservationId,
    pub result: AttemptResult,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AttemptResult {
    /// 202 waits for an acknowledgement unless the subscriber has `delivered_on_202`. Any other 2xx
    /// is a success, and the rest are failures. `detail` is cut to `PUSH_DETAIL_BYTES_MAX`.
    Response { status: u16, retry_after: Option<Millis>, detail: Box<str> },
    /// A failure without an HTTP status.
    NoResponse { detail: Box<str> },
    /// No request was sent. It does not count as an attempt.
    NotSent,
}

/// The result of a `Dispatch`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Dispatched {
    /// As they were when the leases were granted.
    pub settings: Arc<PushSettings>,
    pub leases: Vec<Lease>,
}

/// The right to one attempt, for `PushSettings::timeout` plus `PUSH_LEASE_MARGIN` of log time.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Lease {
    pub subscriber: SubscriberId,
    pub message: MessageId,
    /// Fences the report, and lets the subscriber acknowledge after a 202.
    pub reservation: ReservationId,
    /// Identifies this message for this subscriber among all clusters. The same in every attempt.
    /// `None` unless the subscriber has `WebhookId::Unique`.
    pub unique_id: Option<u128>,
    /// From 1, for this subscriber.
    pub attempt: u32,
    /// Empty, like `metadata`, on every node but the one that proposed.
    pub body: Vec<u8>,
    pub metadata: Metadata,
}

/// Where a message stands with one subscriber.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PushState {
    /// No attempt was made yet. Also a unicast subscriber that was not needed.
    Queued,
    /// A request is in flight, or was answered with 202.
    Reserved,
    Retrying,
    Delivered,
    /// The last attempt failed, and there will be no other.
    Failed,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_doubles_only_up_to_a_maximum_that_is_set() {
        let waits =
            |longest| [0, 1, 2, 3, 100].map(|round| backoff(Millis(100), Millis(longest), round).0);
        assert_eq!(waits(0), [100; 5]);
        assert_eq!(waits(500), [100, 200, 400, 500, 500]);
    }

    #[test]
    fn default_retries_span_three_days_for_any_first_delay() {
        for first in [100, 1_000, 60_000, 7_200_000, 86_400_000].map(Millis) {
            let (retries, longest) = default_retries(first, None);
            let waited = |count| (0..count).map(|it| backoff(first, longest, it).0).sum::<u64>();
            assert!((waited(retries - 1) + 1..=waited(retries)).contains(&PUSH_RETRY_PERIOD.0));
        }
        assert_eq!(default_retries(Millis(100), Some(Millis::ZERO)).0, PUSH_RETRIES_MAX);
    }

    #[test]
    fn credentials_are_removed_from_urls() {
        for (url, expected) in [
            ("https://user:p@ss@example.com:1/a@b?oauth=x#y", "https://example.com:1/a@b"),
            ("ironmq://project:token@/orders", "ironmq:///orders"),
            ("http://example.com?key=a/b@c", "http://example.com"),
        ] {
            assert_eq!(without_credentials(url), expected);
        }
    }
}
