//! The events of AWS Lambda that workers get from queues, routes and schedules, and the meaning of
//! their responses.
//!
//! Invariants: an event is built when its job is read and is never stored, so its headers and
//! receipt handles reach only the worker. A response is interpreted by the node that proposes the
//! report, so neither a runner nor `apply` needs to know these formats.

pub(crate) mod batch;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod http;
mod lenient;
mod queue;
mod reports;

use bessemer_engine::read_trigger::{Trigger, trigger};
use bessemer_engine::{Fault, read_work};
use bessemer_model::work::Job;
use bessemer_model::{Millis, ProjectId, ScheduleId, TaskId};
use bessemer_seam::kv::KvRead;
use chrono::{DateTime, SecondsFormat, Utc};
use serde_json::{Value, json};

pub(crate) use reports::interpret;

use crate::sqs::{Account, account_number};

const REGION: &str = "us-east-1";

/// Replaces the payload of `job` with the event of its trigger.
pub(crate) fn add_event(
    rows: &dyn KvRead,
    project: &ProjectId,
    job: &mut Job,
) -> Result<(), Fault> {
    let (is_warm, is_empty) = (job.program.warm, job.payload.is_empty());
    // A fresh process gets only a batch as an event, and a batch has no payload.
    if !is_warm && !is_empty {
        return Ok(());
    }
    let Some(trigger) = trigger(rows, job.task)? else { return Ok(()) };
    let account = Account { region: REGION, number: account_number(project) };
    let event = match trigger {
        Trigger::Queue(batch) => queue::event(&batch, account),
        Trigger::Route { variables, at } if is_warm => {
            http::event(job, &variables, at, project, account)
        }
        Trigger::Schedule { id, run, at } if is_warm && is_empty => scheduled(id, run, at, account),
        Trigger::Route { .. } | Trigger::Schedule { .. } => return Ok(()),
    };
    job.payload = encode(&event);
    Ok(())
}

/// The payload of a task for whoever may read it; `None` if it is missing. Of a batch, that is the
/// ids and bodies: attributes can hold the signature of a request.
pub fn shown_payload(rows: &dyn KvRead, task: TaskId) -> Result<Option<Vec<u8>>, Fault> {
    let payload = read_work::payload(rows, task)?;
    if payload.as_ref().is_some_and(Vec::is_empty)
        && let Some(Trigger::Queue(batch)) = trigger(rows, task)?
    {
        return Ok(Some(encode(&queue::summary(&batch))));
    }
    Ok(payload)
}

fn scheduled(id: ScheduleId, run: TaskId, at: Millis, account: Account<'_>) -> Value {
    let Account { region, number } = account;
    json!({
        "version": "0",
        "id": run.to_string(),
        "detail-type": "Scheduled Event",
        "source": "aws.events",
        "account": number.to_string(),
        "region": region,
        "time": utc(at).to_rfc3339_opts(SecondsFormat::Secs, true),
        "resources": [format!("arn:aws:events:{region}:{number}:rule/{id}")],
        "detail": {},
    })
}

fn encode(event: &Value) -> Vec<u8> {
    serde_json::to_vec(event).expect("its keys are strings")
}

fn utc(at: Millis) -> DateTime<Utc> {
    i64::try_from(at.0).ok().and_then(DateTime::from_timestamp_millis).unwrap_or_default()
}
