//! Alerts of `/3`. Source: ironmq-v3.md section 7.

use bessemer_model::alert::{Alert, AlertDirection, AlertKind, AlertRule, AlertsPatch};
use bessemer_model::{Millis, QueueName};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::call::Call;
use crate::iron::errors::{Msg, seconds};
use crate::iron::shapes::{List, TextOr, Whole, given, parse};
use crate::reply::Reply;
use crate::respond::Refusal;

/// Bounds the parsing only. The engine states the limit of a queue.
const LISTED_MAX: usize = 100;

pub(super) type GivenAlerts = List<GivenAlert, LISTED_MAX>;

#[derive(Deserialize, Default)]
#[serde(default)]
pub(super) struct GivenAlert {
    r#type: Option<String>,
    direction: Option<String>,
    trigger: Whole,
    queue: Option<String>,
    snooze: Whole,
}

pub(super) fn rules(list: GivenAlerts) -> Result<Vec<AlertRule>, Refusal> {
    let one = |(number, alert): (usize, GivenAlert)| {
        rule(alert).map_err(|why| Refusal::Bad(format!("alerts[{number}]: {why}")))
    };
    list.0.into_iter().enumerate().map(one).collect()
}

fn rule(alert: GivenAlert) -> Result<AlertRule, &'static str> {
    Ok(AlertRule {
        kind: match alert.r#type.as_deref() {
            Some("fixed") => AlertKind::Fixed,
            Some("progressive") => AlertKind::Progressive,
            _ => return Err("type must be fixed or progressive"),
        },
        direction: match alert.direction.as_deref() {
            None | Some("" | "asc") => AlertDirection::Ascending,
            Some("desc") => AlertDirection::Descending,
            Some(_) => return Err("direction must be asc or desc"),
        },
        trigger: alert.trigger.given().ok_or("trigger must be at least 1")?,
        queue: QueueName::new(given(alert.queue).ok_or("queue is required")?),
        snooze: alert.snooze.seconds().unwrap_or(Millis::ZERO),
    })
}

/// The body of the alert routes. The Python client wraps the list in `queue`.
#[derive(Deserialize)]
struct Listed<T> {
    alerts: Option<List<T, LISTED_MAX>>,
    queue: Option<Box<Listed<T>>>,
}

fn listed<T: DeserializeOwned>(call: &Call) -> Result<List<T, LISTED_MAX>, Refusal> {
    let body: Listed<T> = parse(&call.body)?;
    let wrapped = body.queue.and_then(|queue| queue.alerts);
    body.alerts.or(wrapped).ok_or_else(|| Refusal::Bad("alerts is required".into()))
}

pub(super) async fn add(call: Call) -> Result<Reply, Refusal> {
    change(&call, AlertsPatch::Add(rules(listed(&call)?)?), "Alerts were added.").await
}

pub(super) async fn replace(call: Call) -> Result<Reply, Refusal> {
    change(&call, AlertsPatch::Replace(rules(listed(&call)?)?), "Alerts were replaced.").await
}

#[derive(Deserialize)]
struct Identified {
    id: String,
}

const DELETED: &str = "Alerts were deleted.";

/// Text that is not an id is ignored like any unknown id.
pub(super) async fn remove_many(call: Call) -> Result<Reply, Refusal> {
    let ids = listed(&call)?.0.into_iter().filter_map(|entry| match entry {
        TextOr::Text(id) | TextOr::Object(Identified { id }) => id.parse().ok(),
    });
    change(&call, AlertsPatch::Remove(ids.collect()), DELETED).await
}

pub(super) async fn remove_one(call: Call) -> Result<Reply, Refusal> {
    let ids = Vec::from_iter(call.name("alert").parse().ok());
    change(&call, AlertsPatch::Remove(ids), DELETED).await
}

async fn change(call: &Call, change: AlertsPatch, msg: &'static str) -> Result<Reply, Refusal> {
    let (project, queue) = (call.project(), call.queue());
    call.service.change_alerts(&call.caller, &project, queue, change, call.key()).await?;
    Ok(Reply::ok(&Msg { msg }))
}

#[derive(Serialize)]
pub(super) struct ShownAlert<'a> {
    id: String,
    r#type: &'static str,
    direction: &'static str,
    trigger: u64,
    queue: &'a str,
    snooze: u64,
    /// Seconds since the Unix epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    last_triggered_at: Option<u64>,
}

pub(super) fn show(Alert { id, rule, last_triggered_at }: &Alert) -> ShownAlert<'_> {
    ShownAlert {
        id: id.to_string(),
        r#type: rule.kind.name(),
        direction: rule.direction.name(),
        trigger: rule.trigger,
        queue: rule.queue.as_str(),
        snooze: seconds(rule.snooze),
        last_triggered_at: last_triggered_at.map(|at| at.0 / 1000),
    }
}
