//! Queues of `/3`. Source: ironmq-v3.md sections 3, 7 and 8.

use bessemer_model::alert::{AlertRule, AlertsPatch};
use bessemer_model::limits::MESSAGE_EXPIRATION_MAX;
use bessemer_model::queue::DeadLetterPatch;
use bessemer_model::{ProjectId, QueueName, QueuePatch, QueueSettings};
use bessemer_service::{Freshness, ListQueues};
use serde::{Deserialize, Serialize};

use super::{alerts, push};
use crate::call::Call;
use crate::iron::errors::{Msg, seconds};
use crate::iron::shapes::{Object, Whole, parse};
use crate::reply::Reply;
use crate::respond::Refusal;

#[derive(Deserialize, Default)]
#[serde(default)]
struct PutBody {
    queue: Object<PutQueue>,
}

/// `push::Asked` reads the type, the push settings and the alerts.
#[derive(Deserialize, Default)]
#[serde(default)]
struct PutQueue {
    message_timeout: Whole,
    message_expiration: Whole,
    dead_letter: Option<Object<PutDeadLetter>>,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct PutDeadLetter {
    queue_name: Option<String>,
    max_reservations: Whole,
}

#[derive(Serialize)]
struct Wrapped<'a> {
    queue: Shown<'a>,
}

/// A queue as `/3` shows it. `size` and `total_messages` on GET alone.
#[derive(Serialize)]
struct Shown<'a> {
    project_id: &'a str,
    name: &'a str,
    r#type: &'static str,
    message_timeout: u64,
    message_expiration: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    dead_letter: Option<ShownDeadLetter<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    push: Option<push::ShownPush<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    alerts: Vec<alerts::ShownAlert<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    size: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    total_messages: Option<u64>,
}

#[derive(Serialize)]
struct ShownDeadLetter<'a> {
    queue_name: &'a str,
    max_reservations: u32,
}

fn show<'a>(
    project: &'a ProjectId,
    queue: &'a QueueName,
    settings: &'a QueueSettings,
) -> Shown<'a> {
    Shown {
        project_id: project.as_str(),
        name: queue.as_str(),
        r#type: settings.push.as_ref().map_or("pull", |push| push.kind.name()),
        message_timeout: seconds(settings.reservation_timeout()),
        // The API has no value for "never", so it shows its longest expiration.
        message_expiration: seconds(settings.message_life().min(MESSAGE_EXPIRATION_MAX)),
        dead_letter: settings.dead_letter.as_ref().map(|dead| ShownDeadLetter {
            queue_name: dead.queue.as_str(),
            max_reservations: dead.max_reservations,
        }),
        push: settings.push.as_deref().map(push::show),
        alerts: settings.alerts.iter().map(alerts::show).collect(),
        size: None,
        total_messages: None,
    }
}

/// Creates the queue or changes what is given. Its alerts are replaced.
pub(super) async fn put(call: Call) -> Result<Reply, Refusal> {
    change(call, AlertsPatch::Replace).await
}

/// As `put`, also for a missing queue (13.1), but alerts are added (13.7).
pub(super) async fn patch(call: Call) -> Result<Reply, Refusal> {
    change(call, AlertsPatch::Add).await
}

async fn change(
    call: Call,
    alerts_patch: fn(Vec<AlertRule>) -> AlertsPatch,
) -> Result<Reply, Refusal> {
    let asked = parse::<PutBody>(&call.body)?.queue.0;
    let mut more = push::Asked::parse(&call.body)?;
    let (project, queue) = (call.project(), call.queue());
    let alerts = match more.alerts.take().map(alerts_patch) {
        Some(AlertsPatch::Add(rules)) if rules.is_empty() => None,
        other => other,
    };
    let patch = QueuePatch {
        message_timeout: asked.message_timeout.seconds(),
        message_expiration: asked.message_expiration.seconds(),
        dead_letter: asked.dead_letter.map(|asked| dead_letter(asked.0)),
        push: more.into_patch(&call).await?,
        alerts,
        ..QueuePatch::default()
    };
    let put =
        call.service.put_queue(&call.caller, &project, queue.clone(), patch, call.key()).await;
    let (settings, _created) = put?;
    Ok(Reply::ok(&Wrapped { queue: show(&project, &queue, &settings) }))
}

/// `""` as the queue's name removes the setting; no name keeps it. Section 8.
fn dead_letter(asked: PutDeadLetter) -> DeadLetterPatch {
    match asked.queue_name {
        Some(name) if name.is_empty() => DeadLetterPatch::Remove,
        name => DeadLetterPatch::Set {
            queue: name.map(QueueName::new),
            max_reservations: asked.max_reservations.count(),
        },
    }
}

pub(super) async fn info(call: Call) -> Result<Reply, Refusal> {
    let (project, queue) = (call.project(), call.queue());
    let info = call.service.queue(&call.caller, &project, &queue, Freshness::Current).await?;
    let mut shown = show(&project, &queue, &info.settings);
    shown.size = Some(info.size);
    shown.total_messages = Some(info.total);
    Ok(Reply::ok(&Wrapped { queue: shown }))
}

pub(super) async fn remove(call: Call) -> Result<Reply, Refusal> {
    call.service.delete_queue(&call.caller, &call.project(), call.queue(), call.key()).await?;
    // With a full stop, as the hosted service (3.5).
    Ok(Reply::ok(&Msg { msg: "Deleted." }))
}

#[derive(Serialize)]
struct Listed<'a> {
    queues: Vec<Name<'a>>,
}

#[derive(Serialize)]
struct Name<'a> {
    name: &'a str,
}

pub(super) async fn list(call: Call) -> Result<Reply, Refusal> {
    let page = ListQueues {
        previous: call.query.get("previous").unwrap_or("").to_owned(),
        prefix: call.query.get("prefix").unwrap_or("").to_owned(),
        per_page: call.query.clamped_per_page()?,
    };
    let names =
        call.service.list_queues(&call.caller, &call.project(), &page, Freshness::Current).await?;
    let queues = names.iter().map(|name| Name { name: name.as_str() }).collect();
    Ok(Reply::ok(&Listed { queues }))
}
