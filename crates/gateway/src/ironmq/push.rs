//! Push queues of `/3`: settings, subscribers and push status. Source: ironmq-v3.md section 6.
//!
//! Invariants: subscribers are honored wherever a client puts them, or refused; a change through
//! this API keeps the options of a subscriber that only the native API can set.

use std::collections::BTreeMap;
use std::sync::Arc;

use bessemer_model::alert::AlertRule;
use bessemer_model::limits::{PUSH_RETRIES_DELAY_MAX, SUBSCRIBERS_MAX};
use bessemer_model::push::{
    PushKind, PushPatch, PushSettings, PushState, Subscriber, SubscribersPatch,
};
use bessemer_model::{Millis, QueueName};
use bessemer_service::{Freshness, PushStatus};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::alerts::{self, GivenAlerts};
use crate::call::Call;
use crate::handlers::metadata::{headers, shown_headers};
use crate::handlers::push::PULL_WITH_PUSH;
use crate::iron::errors::{Msg, seconds};
use crate::iron::shapes::{List, Object, TextOr, Whole, given, parse};
use crate::iron::time;
use crate::reply::Reply;
use crate::respond::Refusal;

/// The native API allows less.
const RETRIES_DELAY_MIN: Millis = Millis::from_secs(3);
/// `last_try_at` before the first attempt: the zero value of a time in Go.
const NEVER: &str = "0001-01-01T00:00:00Z";

/// The keys that belong in `queue` or in `queue.push`. Clients of older API versions put them
/// directly on the queue, or at the top level of the body.
#[derive(Deserialize, Default)]
#[serde(default)]
struct Keys {
    r#type: Option<String>,
    push_type: Option<String>,
    subscribers: Option<GivenSubscribers>,
    /// Unlike elsewhere, 0 is a value: do not retry.
    retries: Option<Whole>,
    retries_delay: Whole,
    error_queue: Option<String>,
    alerts: Option<GivenAlerts>,
    push: Option<Object<Box<Keys>>>,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct InQueue {
    queue: Object<Keys>,
}

type GivenSubscribers = List<GivenSubscriber, SUBSCRIBERS_MAX>;

#[derive(Deserialize, Default)]
#[serde(default)]
struct GivenSubscriber {
    name: Option<String>,
    url: Option<String>,
    headers: Object<BTreeMap<String, String>>,
    /// The name in IronMQ's Swagger file.
    header: Object<BTreeMap<String, String>>,
    /// Only the native API sets it. Ignoring it would send requests unsigned.
    signing_secret: Option<String>,
    delivered_on_202: Option<bool>,
}

/// What the body of a PUT or PATCH of a queue says about its type, push settings and alerts.
#[derive(Default)]
pub(super) struct Asked {
    kind: Option<String>,
    subscribers: Option<Vec<Subscriber>>,
    retrying: Retrying,
    /// Given outside `push`. Older clients send these with pull queues too, where they are ignored.
    outside: Vec<Retrying>,
    pub alerts: Option<Vec<AlertRule>>,
}

#[derive(Default, PartialEq)]
struct Retrying {
    retries: Option<u32>,
    delay: Option<Millis>,
    error_queue: Option<String>,
}

impl Retrying {
    fn merge(&mut self, other: Retrying) -> Result<(), Refusal> {
        merge("retries", &mut self.retries, other.retries)?;
        merge("retries_delay", &mut self.delay, other.delay)?;
        merge("error_queue", &mut self.error_queue, other.error_queue)
    }
}

impl Asked {
    pub fn parse(body: &[u8]) -> Result<Asked, Refusal> {
        let mut pending: Vec<(Keys, bool)> =
            vec![(parse(body)?, false), (parse::<InQueue>(body)?.queue.0, false)];
        let mut asked = Asked::default();
        while let Some((keys, is_in_push)) = pending.pop() {
            merge("type", &mut asked.kind, given(keys.r#type))?;
            merge("type", &mut asked.kind, given(keys.push_type))?;
            let list = keys.subscribers.map(subscribers).transpose()?;
            merge_list("subscribers", &mut asked.subscribers, list)?;
            let retries = keys.retries.map(|retries| retries.count().unwrap_or(0));
            let delay = keys.retries_delay.seconds();
            let retrying = Retrying { retries, delay, error_queue: keys.error_queue };
            if is_in_push {
                asked.retrying.merge(retrying)?;
            } else if retrying != Retrying::default() {
                asked.outside.push(retrying);
            }
            let rules = keys.alerts.map(alerts::rules).transpose()?;
            merge_list("alerts", &mut asked.alerts, rules)?;
            pending.extend(keys.push.map(|Object(inner)| (*inner, true)));
        }
        Ok(asked)
    }

    /// The change of the push settings; `None` if there is none.
    pub async fn into_patch(mut self, call: &Call) -> Result<Option<Box<PushPatch>>, Refusal> {
        let has_subscribers = self.subscribers.as_ref().is_some_and(|list| !list.is_empty());
        let asks_push = has_subscribers || self.kind.as_ref().is_some_and(|kind| kind != "pull");
        if !self.outside.is_empty() && (asks_push || current(call).await?.is_some()) {
            self.outside.into_iter().try_for_each(|outside| self.retrying.merge(outside))?;
        }
        let Retrying { retries, delay: retries_delay, error_queue } = self.retrying;
        // Some clients send these zero values with every queue.
        let is_blank = !has_subscribers
            && retries.is_none_or(|retries| retries == 0)
            && retries_delay.is_none()
            && error_queue.as_ref().is_none_or(String::is_empty);
        let kind = match self.kind.as_deref() {
            None => None,
            Some("unicast") => Some(PushKind::Unicast),
            Some("multicast") => Some(PushKind::Multicast),
            Some("pull") => {
                call.service.check_not_push(&call.caller, &call.project, &call.queue()).await?;
                return if is_blank { Ok(None) } else { Err(Refusal::Bad(PULL_WITH_PUSH.into())) };
            }
            Some(_) => return Err(Refusal::Bad("type must be pull, unicast or multicast".into())),
        };
        if let Some(delay) = retries_delay
            && !(RETRIES_DELAY_MIN..=PUSH_RETRIES_DELAY_MAX).contains(&delay)
        {
            let [delay, min, max] = [delay, RETRIES_DELAY_MIN, PUSH_RETRIES_DELAY_MAX].map(seconds);
            let why = format!("retries_delay is {delay} seconds; it must be {min} to {max}");
            return Err(Refusal::Bad(why));
        }
        let mut patch = PushPatch {
            kind,
            retries,
            retries_delay,
            error_queue: error_queue.map(QueueName::new),
            ..PushPatch::default()
        };
        if patch == PushPatch::default() && self.subscribers.is_none() {
            return Ok(None);
        }
        let current = current(call).await?;
        if is_blank && kind.is_none() && current.is_none() {
            return Ok(None);
        }
        let subscribers = self.subscribers.map(|given| keep_options(given, current.as_deref()));
        patch.subscribers = subscribers.map(SubscribersPatch::Replace);
        Ok(Some(Box::new(patch)))
    }
}

fn merge<T: PartialEq>(name: &str, known: &mut Option<T>, new: Option<T>) -> Result<(), Refusal> {
    match (&known, new) {
        (Some(known), Some(new)) if *known != new => Err(Refusal::Bad(format!(
            "{name} is given in two places, with different values. Give it once"
        ))),
        (None, new) => {
            *known = new;
            Ok(())
        }
        (Some(_), _) => Ok(()),
    }
}

/// As `merge`, but an empty list does not contradict another.
fn merge_list<T: PartialEq>(
    name: &str,
    known: &mut Option<Vec<T>>,
    new: Option<Vec<T>>,
) -> Result<(), Refusal> {
    if known.as_ref().is_none_or(Vec::is_empty) {
        *known = new.or(known.take());
        return Ok(());
    }
    merge(name, known, new.filter(|list| !list.is_empty()))
}

fn subscribers(list: GivenSubscribers) -> Result<Vec<Subscriber>, Refusal> {
    let one = |(number, mut one): (usize, GivenSubscriber)| {
        let required = |key| Refusal::Bad(format!("subscribers[{number}]: {key} is required"));
        let name = given(one.name).ok_or_else(|| required("name"))?;
        let url = given(one.url).ok_or_else(|| required("url"))?;
        if given(one.signing_secret).is_some() {
            let why = "signing_secret cannot be set through /3. Use /v1 or the CLI";
            return Err(Refusal::Bad(format!("subscribers[{number}]: {why}")));
        }
        one.header.0.append(&mut one.headers.0);
        let headers = headers(one.header.0);
        let delivered_on_202 = one.delivered_on_202;
        Ok(Subscriber { headers, delivered_on_202, ..Subscriber::new(&name, &url) })
    };
    list.0.into_iter().enumerate().map(one).collect()
}

async fn current(call: &Call) -> Result<Option<Arc<PushSettings>>, Refusal> {
    let found = call.service.current_settings(&call.caller, &call.project, &call.queue()).await?;
    Ok(found.and_then(|settings| settings.push))
}

/// Gives subscribers with known names the options that IronMQ's clients do not send.
fn keep_options(given: Vec<Subscriber>, current: Option<&PushSettings>) -> Vec<Subscriber> {
    let one = |mut new: Subscriber| {
        if let Some(known) = current.and_then(|push| push.named(&new.name)) {
            crate::handlers::push::keep_task(&mut new, known);
            (new.concurrency, new.rate_per_s) = (known.concurrency, known.rate_per_s);
            new.signing_secret.clone_from(&known.signing_secret);
            new.delivered_on_202 = new.delivered_on_202.or(known.delivered_on_202);
        }
        new
    };
    given.into_iter().map(one).collect()
}

/// The body of the subscriber routes.
#[derive(Deserialize)]
struct Listed<T> {
    subscribers: Option<List<T, SUBSCRIBERS_MAX>>,
}

fn listed<T: DeserializeOwned>(call: &Call) -> Result<List<T, SUBSCRIBERS_MAX>, Refusal> {
    let body: Listed<T> = parse(&call.body)?;
    body.subscribers.ok_or_else(|| Refusal::Bad("subscribers is required".into()))
}

pub(super) async fn add_subscribers(call: Call) -> Result<Reply, Refusal> {
    set_subscribers(&call, SubscribersPatch::Add).await
}

pub(super) async fn replace_subscribers(call: Call) -> Result<Reply, Refusal> {
    set_subscribers(&call, SubscribersPatch::Replace).await
}

async fn set_subscribers(
    call: &Call,
    patch: fn(Vec<Subscriber>) -> SubscribersPatch,
) -> Result<Reply, Refusal> {
    let given = subscribers(listed(call)?)?;
    let given = keep_options(given, current(call).await?.as_deref());
    change(call, patch(given)).await
}

#[derive(Deserialize)]
struct Named {
    name: String,
}

pub(super) async fn remove_subscribers(call: Call) -> Result<Reply, Refusal> {
    let names = listed(&call)?.0.into_iter().map(|entry| match entry {
        TextOr::Text(name) | TextOr::Object(Named { name }) => name.into(),
    });
    change(&call, SubscribersPatch::Remove(names.collect())).await
}

async fn change(call: &Call, change: SubscribersPatch) -> Result<Reply, Refusal> {
    let (project, queue) = (call.project(), call.queue());
    call.service.change_subscribers(&call.caller, &project, queue, change, call.key()).await?;
    Ok(Reply::ok(&Msg { msg: "Updated" }))
}

/// All four fields are always present: the Rust client requires them (1.2).
#[derive(Serialize)]
pub(super) struct ShownPush<'a> {
    subscribers: Vec<ShownSubscriber<'a>>,
    retries: u32,
    retries_delay: u64,
    error_queue: &'a str,
}

#[derive(Serialize)]
struct ShownSubscriber<'a> {
    name: &'a str,
    url: &'a str,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    headers: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    delivered_on_202: bool,
}

pub(super) fn show(push: &PushSettings) -> ShownPush<'_> {
    let subscribers = push.subscribers.iter().map(|(_, one)| ShownSubscriber {
        name: &one.name,
        url: &one.url,
        headers: shown_headers(&one.headers),
        delivered_on_202: one.is_delivered_on_202(),
    });
    ShownPush {
        subscribers: subscribers.collect(),
        retries: push.retries,
        retries_delay: seconds(push.retries_delay),
        error_queue: push.error_queue.as_ref().map_or("", QueueName::as_str),
    }
}

#[derive(Serialize)]
struct Statuses<'a> {
    subscribers: Vec<ShownStatus<'a>>,
}

/// The union of the fields that the clients read (6.7).
#[derive(Serialize)]
struct ShownStatus<'a> {
    name: &'a str,
    subscriber_name: &'a str,
    url: &'a str,
    status: &'static str,
    status_code: u16,
    msg: &'a str,
    tries: u32,
    retries_total: u32,
    retries_remaining: u32,
    last_try_at: String,
}

pub(super) async fn status(call: Call) -> Result<Reply, Refusal> {
    let (project, queue, id) = (call.project(), call.queue(), call.message());
    let found =
        call.service.push_status(&call.caller, &project, &queue, id, Freshness::Current).await?;
    Ok(Reply::ok(&Statuses { subscribers: found.iter().map(show_status).collect() }))
}

fn show_status(status: &PushStatus) -> ShownStatus<'_> {
    let (subscriber, last) = (&status.subscriber, status.last.as_ref());
    ShownStatus {
        name: &subscriber.name,
        subscriber_name: &subscriber.name,
        url: &subscriber.url,
        status: match status.state {
            PushState::Queued => "queued",
            PushState::Reserved => "reserved",
            PushState::Retrying => "retrying",
            PushState::Delivered => "deleted",
            PushState::Failed => "error",
        },
        status_code: last.map_or(0, |last| last.status),
        msg: last.map_or("", |last| &last.detail),
        tries: status.tries,
        retries_total: status.retries_total,
        retries_remaining: status.retries_remaining,
        last_try_at: last.map_or_else(|| NEVER.to_owned(), |last| time::show_seconds(last.at)),
    }
}
