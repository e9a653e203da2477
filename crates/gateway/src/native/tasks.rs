//! Tasks of `/v1`. What they do is in `work/tasks.rs`, their logs are in `logs.rs`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bessemer_model::limits::TASKS_COUNT_MAX;
use bessemer_wire::v1::{
    Attempt, CancelTaskRequest, ExplainTaskRequest, GetTaskRequest, ListTasksRequest, NewTask,
    Priority, RetryTaskRequest, SetProgressRequest, SubmitTasksRequest, Task, TaskPart, TaskState,
};
use serde::{Deserialize, Serialize};

use super::shapes::{Done, parse};
use crate::call::Call;
use crate::json::Capped;
use crate::reply::Reply;
use crate::respond::Refusal;
use crate::webhook;
use crate::words::Word;
use crate::work::tasks;

/// What is to be run, of a task and of a schedule. At most one of `payload` and `payload_base64`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewTaskBody {
    code: String,
    payload: Option<String>,
    payload_base64: Option<String>,
    priority: Option<Word<Priority>>,
    timeout_ms: Option<u64>,
    #[serde(default)]
    delay_ms: u64,
    #[serde(default)]
    pool: String,
    #[serde(default)]
    label: String,
}

impl NewTaskBody {
    pub fn read(self) -> Result<NewTask, Refusal> {
        let payload = read_payload(self.payload, self.payload_base64)?.unwrap_or_default();
        Ok(NewTask {
            code: self.code,
            payload: payload.into(),
            priority: self.priority.map_or(0, |word| word.0.into()),
            timeout_ms: self.timeout_ms,
            delay_ms: self.delay_ms,
            pool: self.pool,
            label: self.label,
        })
    }
}

/// The payload of a task, from whichever of its two fields is given.
pub(super) fn read_payload(
    text: Option<String>,
    base64: Option<String>,
) -> Result<Option<Vec<u8>>, Refusal> {
    match (text, base64) {
        (text, None) => Ok(text.map(String::into_bytes)),
        (None, Some(coded)) => STANDARD
            .decode(coded)
            .map(Some)
            .map_err(|error| Refusal::Bad(format!("payload_base64 is not base64: {error}"))),
        (Some(_), Some(_)) => {
            Err(Refusal::Bad("A task has either payload or payload_base64".into()))
        }
    }
}

/// A payload as it was given: as text when it is UTF-8, otherwise as base64.
#[derive(Serialize, Default)]
pub(super) struct Payload {
    #[serde(skip_serializing_if = "Option::is_none")]
    payload: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    payload_base64: Option<String>,
}

impl Payload {
    pub fn of(bytes: &[u8]) -> Payload {
        match std::str::from_utf8(bytes) {
            Ok(text) => Payload { payload: Some(text.to_owned()), payload_base64: None },
            Err(_) => Payload { payload: None, payload_base64: Some(STANDARD.encode(bytes)) },
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SubmitBody {
    tasks: Capped<NewTaskBody, TASKS_COUNT_MAX>,
}

#[derive(Serialize)]
struct Ids {
    ids: Vec<String>,
}

#[derive(Serialize)]
struct Id<'a> {
    id: &'a str,
}

pub(super) async fn submit(call: Call) -> Result<Reply, Refusal> {
    let body: SubmitBody = parse(&call.body)?;
    let asked = body.tasks.0.into_iter().map(NewTaskBody::read).collect::<Result<_, _>>()?;
    let (project, idempotency_key) = (call.text("project"), call.given_key());
    let body = SubmitTasksRequest { project, tasks: asked, idempotency_key };
    let ids = tasks::submit(&call.service, &call.caller, body).await?.ids;
    Ok(Reply::created(&Ids { ids }))
}

/// One task for whoever calls this address: the body is its payload, as it is.
pub(super) async fn webhook(call: Call) -> Result<Reply, Refusal> {
    let priority = call.query.get("priority").map(Word::<Priority>::read).transpose()?;
    let task = NewTask {
        code: call.text("code"),
        payload: call.body.bytes(),
        priority: priority.map_or(0, |word| word.0.into()),
        timeout_ms: call.query.whole("timeout_ms")?,
        delay_ms: call.query.whole("delay_ms")?.unwrap_or(0),
        pool: call.asked("pool"),
        label: call.asked("label"),
    };
    let (project, headers) = (call.project(), webhook::headers(&call));
    let task = tasks::new_task(task, &call.service.quota(&project)?)?;
    let id = call.service.submit_webhook(&call.caller, &project, task, headers, call.key()).await?;
    Ok(Reply::created(&Id { id: &id.to_string() }))
}

#[derive(Serialize)]
struct ShownTask {
    id: String,
    code: String,
    revision: u32,
    state: Word<TaskState>,
    message: String,
    percent: u32,
    priority: Word<Priority>,
    timeout_ms: u64,
    pool: String,
    label: String,
    created_at_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    started_at_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ended_at_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schedule: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    slot_at_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    original: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    again: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
    #[serde(flatten)]
    payload: Payload,
    #[serde(skip_serializing_if = "Option::is_none")]
    attempts: Option<Vec<ShownAttempt>>,
}

#[derive(Serialize)]
struct ShownAttempt {
    number: u32,
    runner: String,
    assigned_at_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    preparing_at_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    started_at_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ended_at_ms: Option<u64>,
    lost: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    lost_reason: Option<String>,
    code_ms: u64,
    create_ms: u64,
    release_ms: u64,
    run_ms: u64,
    log_from: u64,
}

fn show_attempt(attempt: Attempt) -> ShownAttempt {
    ShownAttempt {
        number: attempt.number,
        runner: attempt.runner,
        assigned_at_ms: attempt.assigned_at_ms,
        preparing_at_ms: attempt.preparing_at_ms,
        started_at_ms: attempt.started_at_ms,
        ended_at_ms: attempt.ended_at_ms,
        lost: attempt.lost,
        lost_reason: attempt.lost_reason,
        code_ms: attempt.code_ms,
        create_ms: attempt.create_ms,
        release_ms: attempt.release_ms,
        run_ms: attempt.run_ms,
        log_from: attempt.log_from,
    }
}

fn show(task: Task) -> ShownTask {
    // A list has neither payloads nor attempts.
    let whole = task.payload.is_some();
    ShownTask {
        state: Word(task.state()),
        priority: Word(task.priority()),
        payload: task.payload.as_deref().map(Payload::of).unwrap_or_default(),
        id: task.id,
        code: task.code,
        revision: task.revision,
        message: task.message,
        percent: task.percent,
        timeout_ms: task.timeout_ms,
        pool: task.pool,
        label: task.label,
        created_at_ms: task.created_at_ms,
        started_at_ms: task.started_at_ms,
        ended_at_ms: task.ended_at_ms,
        schedule: task.schedule,
        slot_at_ms: task.slot_at_ms,
        original: task.original,
        again: task.again,
        warning: task.warning,
        attempts: whole.then(|| task.attempts.into_iter().map(show_attempt).collect()),
    }
}

pub(super) async fn get(mut call: Call) -> Result<Reply, Refusal> {
    // What may wait for long holds no body.
    drop(std::mem::take(&mut call.body));
    let stale = call.query.is("stale");
    let body = GetTaskRequest {
        project: call.text("project"),
        task: call.text("task"),
        wait_ms: call.query.whole("wait_ms")?.unwrap_or(0),
        stale,
    };
    let found = tasks::get(&call.service, &call.caller, body).await?;
    Ok(Reply::ok(&show(found)).stale(stale))
}

#[derive(Serialize)]
struct Tasks {
    tasks: Vec<ShownTask>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
}

pub(super) async fn list(call: Call) -> Result<Reply, Refusal> {
    let stale = call.query.is("stale");
    let states = call.query.get("state").into_iter().flat_map(|words| words.split(','));
    let number = |word| Word::<TaskState>::read(word).map(|word| word.0.into());
    let body = ListTasksRequest {
        project: call.text("project"),
        previous: call.asked("previous"),
        per_page: call.per_page()?,
        code: call.asked("code"),
        pool: call.asked("pool"),
        label: call.asked("label"),
        states: states.map(number).collect::<Result<_, _>>()?,
        from_ms: call.query.whole("from_ms")?,
        to_ms: call.query.whole("to_ms")?,
        stale,
    };
    let found = tasks::list(&call.service, &call.caller, body).await?;
    let tasks = found.tasks.into_iter().map(show).collect();
    Ok(Reply::ok(&Tasks { tasks, next: found.next }).stale(stale))
}

#[derive(Serialize)]
struct Explained {
    total_ms: u64,
    parts: Vec<ShownSpent>,
    #[serde(skip_serializing_if = "String::is_empty")]
    hint: String,
}

#[derive(Serialize)]
struct ShownSpent {
    part: Word<TaskPart>,
    ms: u64,
}

pub(super) async fn explain(call: Call) -> Result<Reply, Refusal> {
    let stale = call.query.is("stale");
    let body = ExplainTaskRequest { project: call.text("project"), task: call.text("task"), stale };
    let found = tasks::explain(&call.service, &call.caller, body).await?;
    let parts = found.parts.iter().map(|one| ShownSpent { part: Word(one.part()), ms: one.ms });
    let shown = Explained { total_ms: found.total_ms, parts: parts.collect(), hint: found.hint };
    Ok(Reply::ok(&shown).stale(stale))
}

pub(super) async fn cancel(call: Call) -> Result<Reply, Refusal> {
    let body = CancelTaskRequest {
        project: call.text("project"),
        task: call.text("task"),
        idempotency_key: call.given_key(),
    };
    tasks::cancel(&call.service, &call.caller, body).await?;
    Ok(Reply::ok(&Done {}))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RetryBody {
    #[serde(default)]
    delay_ms: u64,
}

pub(super) async fn retry(call: Call) -> Result<Reply, Refusal> {
    let RetryBody { delay_ms } = parse(&call.body)?;
    let body = RetryTaskRequest {
        project: call.text("project"),
        task: call.text("task"),
        delay_ms,
        idempotency_key: call.given_key(),
    };
    let id = tasks::retry(&call.service, &call.caller, body).await?.id;
    Ok(Reply::created(&Id { id: &id }))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ProgressBody {
    #[serde(default)]
    percent: u32,
    #[serde(default)]
    message: String,
}

pub(super) async fn progress(call: Call) -> Result<Reply, Refusal> {
    let ProgressBody { percent, message } = parse(&call.body)?;
    let body = SetProgressRequest {
        project: call.text("project"),
        task: call.text("task"),
        percent,
        message,
        idempotency_key: call.given_key(),
    };
    tasks::progress(&call.service, &call.caller, body).await?;
    Ok(Reply::ok(&Done {}))
}
