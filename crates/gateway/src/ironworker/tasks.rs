//! Tasks of `/2`. Source: ironworker-v2.md section 4.

use bessemer_model::limits::TASKS_COUNT_MAX;
use bessemer_model::rejection::Counted;
use bessemer_model::work::{Bounds, End, NewTask, TaskOptions, TaskState};
use bessemer_model::{CodeName, Millis, ProjectId, Quota, Rejection, TaskId};
use bessemer_service::{Freshness, ListTasks, ServiceError, StateSet, TaskView};
use serde::{Deserialize, Serialize};

use super::codes::revision_id;
use super::{needed, page, pool};
use crate::call::Call;
use crate::handlers::tasks::{hint, percent, warning};
use crate::iron::errors::{Msg, seconds};
use crate::iron::loose::{Number, Text};
use crate::iron::shapes::{Object, parse};
use crate::iron::time;
use crate::json::Capped;
use crate::reply::Reply;
use crate::respond::Refusal;
use crate::{trace_context, webhook};

#[derive(Deserialize, Default)]
#[serde(default)]
struct SubmitBody {
    tasks: Option<Capped<Object<AskedTask>, TASKS_COUNT_MAX>>,
}

/// What is to be run, of a task and of a schedule. Other keys are ignored.
#[derive(Deserialize, Default)]
#[serde(default)]
pub(super) struct AskedTask {
    pub code_name: Text,
    pub payload: Text,
    pub priority: Number,
    pub timeout: Number,
    pub delay: Number,
    pub cluster: Text,
    pub label: Text,
    /// A schedule ignores these two.
    pub traceparent: Text,
    pub tracestate: Text,
}

impl AskedTask {
    pub fn read(self, quota: Quota) -> Result<NewTask, Refusal> {
        Ok(NewTask {
            code: CodeName::new(needed("code_name", self.code_name.given())?),
            payload: self.payload.or_empty().into_bytes(),
            priority: self.priority.priority(),
            timeout: quota.trigger_timeout(self.timeout.seconds()),
            delay: self.delay.seconds().unwrap_or(Millis::ZERO),
            pool: pool(self.cluster.given()),
            label: self.label.or_empty().into(),
            trace: None,
            options: Default::default(),
        })
    }

    /// As `read`, for a submit: with the trace context, and within the limits of this API.
    fn read_traced(mut self, quota: Quota) -> Result<NewTask, Refusal> {
        let [parent, state] = [&mut self.traceparent, &mut self.tracestate].map(std::mem::take);
        let trace = trace_context::of_fields(&parent.or_empty(), &state.or_empty())?;
        let task = NewTask { trace, ..self.read(quota)? };
        Bounds::V3.check_payload(&task.payload)?;
        Bounds::V3.check_delay(task.delay)?;
        Ok(task)
    }

    /// The task of a schedule with the given fields, apart from the delay.
    pub fn read_over(self, old: NewTask, quota: Quota) -> NewTask {
        let (code, payload) = (self.code_name.given(), self.payload.given());
        let is_checked = old.options.is_checked && code.is_none() && payload.is_none();
        let timeout = self.timeout.seconds().map(|given| quota.trigger_timeout(Some(given)));
        NewTask {
            code: code.map_or(old.code, CodeName::new),
            payload: payload.map_or(old.payload, String::into_bytes),
            priority: self.priority.priority().or(old.priority),
            timeout: timeout.unwrap_or(old.timeout),
            pool: self.cluster.given().map_or(old.pool, |cluster| pool(Some(cluster))),
            label: self.label.given().map_or(old.label, Into::into),
            options: TaskOptions { is_checked, ..old.options },
            ..old
        }
    }
}

#[derive(Serialize)]
struct Id {
    id: String,
}

#[derive(Serialize)]
struct Submitted {
    msg: &'static str,
    tasks: Vec<Id>,
}

fn submitted(ids: &[TaskId]) -> Reply {
    let tasks = ids.iter().map(|id| Id { id: id.to_string() }).collect();
    Reply::ok(&Submitted { msg: "Queued up", tasks })
}

pub(super) async fn submit(call: Call) -> Result<Reply, Refusal> {
    call.need_json()?;
    let body: SubmitBody = parse(&call.body)?;
    let asked = needed("tasks", body.tasks)?.some(Counted::Tasks)?;
    let quota = call.service.quota(&call.project())?;
    let tasks =
        asked.into_iter().map(|Object(task)| task.read_traced(quota)).collect::<Result<_, _>>()?;
    let ids = call.service.submit(&call.caller, &call.project(), tasks, call.key()).await?;
    Ok(submitted(&ids))
}

#[derive(Serialize)]
struct Hooked {
    id: String,
    msg: &'static str,
}

/// The raw body is the payload, whatever its type says.
pub(super) async fn webhook(call: Call) -> Result<Reply, Refusal> {
    let given = |name: &str| call.query.get(name).map(str::to_owned);
    let task = NewTask {
        code: CodeName::new(needed("code_name", given("code_name"))?),
        payload: call.body.to_vec(),
        priority: given("priority").and_then(|text| Number::of(&text)?.priority()),
        timeout: call
            .service
            .quota(&call.project())?
            .trigger_timeout(call.query.seconds("timeout")?),
        delay: call.query.seconds("delay")?.unwrap_or(Millis::ZERO),
        pool: pool(given("cluster")),
        label: given("label").unwrap_or_default().into(),
        trace: None,
        options: Default::default(),
    };
    Bounds::V3.check_delay(task.delay)?;
    let (project, headers) = (call.project(), webhook::headers(&call));
    let id = call.service.submit_webhook(&call.caller, &project, task, headers, call.key()).await?;
    Ok(Reply::ok(&Hooked { id: id.to_string(), msg: "Queued up." }))
}

async fn task(call: &Call) -> Result<TaskId, Refusal> {
    call.task_id(call.name("task")).await
}

#[derive(Serialize)]
struct Shown<'a> {
    id: String,
    created_at: String,
    updated_at: String,
    project_id: &'a str,
    code_id: String,
    code_name: &'a str,
    code_rev: String,
    code_history_id: String,
    status: &'static str,
    priority: u8,
    timeout: u64,
    cluster: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    msg: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    label: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    payload: Option<std::borrow::Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    percent: Option<u8>,
    /// The Ruby and Java clients read these, also where there is nothing yet.
    start_time: String,
    end_time: String,
    delay: u64,
    /// In milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    duration: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    log_size: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schedule_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    message_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    retry_count: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    original_task_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    retry_task_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
}

/// Never `preparing`: the Go and PHP clients take that for an end.
fn status(state: TaskState) -> &'static str {
    match state {
        TaskState::Delayed { .. }
        | TaskState::Waiting
        | TaskState::Assigned
        | TaskState::Preparing => "queued",
        TaskState::Running => "running",
        TaskState::Ended(End::Complete) => "complete",
        TaskState::Ended(End::Error) => "error",
        TaskState::Ended(End::TimedOut) => "timeout",
        TaskState::Ended(End::Cancelled) => "cancelled",
    }
}

fn show<'a>(project: &'a ProjectId, task: &'a TaskView, payload: Option<&'a [u8]>) -> Shown<'a> {
    let changed_at = task.ended_at.or(task.started_at).unwrap_or(task.created_at);
    let ran = task.ended_at.zip(task.started_at);
    Shown {
        id: task.id.to_string(),
        created_at: time::show(task.created_at),
        updated_at: time::show(changed_at),
        project_id: project.as_str(),
        code_id: task.code.to_string(),
        code_name: task.code_name.as_str(),
        code_rev: task.revision.to_string(),
        code_history_id: revision_id(task.code, task.revision),
        status: status(task.state),
        priority: task.priority as u8,
        timeout: seconds(task.timeout),
        cluster: task.pool.as_str(),
        msg: &task.message,
        label: &task.label,
        payload: payload.map(String::from_utf8_lossy),
        percent: (task.percent > 0).then_some(task.percent),
        start_time: time::show_or_never(task.started_at),
        end_time: time::show_or_never(task.ended_at),
        delay: seconds(task.delay),
        duration: ran.map(|(ended_at, started_at)| ended_at.0.saturating_sub(started_at.0)),
        log_size: task.ended_at.map(|_| task.log_bytes),
        schedule_id: task.schedule.map(|schedule| schedule.to_string()),
        message_id: task.message_id.map(|message| message.to_string()),
        retry_count: task.original.map(|_| task.retry),
        original_task_id: task.original.map(|task| task.to_string()),
        retry_task_id: task.again.map(|task| task.to_string()),
        warning: warning(task),
    }
}

pub(super) async fn get(call: Call) -> Result<Reply, Refusal> {
    let (project, id) = (call.project(), task(&call).await?);
    let (mut found, payload) =
        call.service.task(&call.caller, &project, id, Freshness::Current).await?;
    if found.message.is_empty() {
        found.message = hint(&call.service, &call.caller, &project, &found).await?.into();
    }
    Ok(Reply::ok(&show(&project, &found, Some(&payload))))
}

#[derive(Serialize)]
struct Listed<'a> {
    tasks: Vec<Shown<'a>>,
}

/// States that a listing can ask for, by their names.
const STATES: [(&str, TaskState); 11] = [
    ("queued", TaskState::Delayed { until: Millis::ZERO }),
    ("queued", TaskState::Waiting),
    ("queued", TaskState::Assigned),
    ("queued", TaskState::Preparing),
    ("preparing", TaskState::Preparing),
    ("running", TaskState::Running),
    ("complete", TaskState::Ended(End::Complete)),
    ("error", TaskState::Ended(End::Error)),
    ("timeout", TaskState::Ended(End::TimedOut)),
    ("cancelled", TaskState::Ended(End::Cancelled)),
    ("killed", TaskState::Ended(End::Cancelled)),
];

pub(super) async fn list(call: Call) -> Result<Reply, Refusal> {
    let given = |name: &str| call.query.get(name).map(str::to_owned);
    // The Go client says `%!d(bool=true)` for yes.
    let asked =
        |name: &str| call.query.get(name).is_some_and(|text| !matches!(text, "0" | "false"));
    let states = STATES.into_iter().filter(|(name, _)| asked(name));
    let list = ListTasks {
        code: given("code_name").map(CodeName::new),
        pool: given("cluster").map(|name| pool(Some(name))),
        label: given("label"),
        from: call.query.seconds("from_time")?.unwrap_or(Millis::ZERO),
        // The whole second counts.
        to: call.query.seconds("to_time")?.map_or(Millis(u64::MAX), |to| to.after(Millis(999))),
        states: states.fold(StateSet::default(), |states, (_, state)| states.with(state)),
        page: page(&call)?,
    };
    let project = call.project();
    let tasks = call.service.all_tasks(&call.caller, &project, list, Freshness::Current).await?;
    let tasks = tasks.iter().map(|task| show(&project, task, None)).collect();
    Ok(Reply::ok(&Listed { tasks }))
}

/// Both streams as they came; the same for `outlog`.
pub(super) async fn log(call: Call) -> Result<Reply, Refusal> {
    let (project, id) = (call.project(), task(&call).await?);
    match call.service.task_log(&call.caller, &project, id, Freshness::Current).await? {
        Some(log) => Ok(Reply::text(log)),
        // The Node client looks for the word `log`, and asks again.
        None => Err(Refusal::NoLog),
    }
}

/// A task that has ended stays as it is. Iron's clients cancel without looking, and expect success.
pub(super) async fn cancel(call: Call) -> Result<Reply, Refusal> {
    match call
        .service
        .cancel_task(&call.caller, &call.project(), task(&call).await?, call.key())
        .await
    {
        Ok(()) | Err(ServiceError::Rejected(Rejection::TaskEnded { .. })) => {
            Ok(Reply::ok(&Msg { msg: "Cancelled" }))
        }
        Err(error) => Err(error.into()),
    }
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct ProgressBody {
    percent: Number,
    msg: Text,
}

pub(super) async fn progress(call: Call) -> Result<Reply, Refusal> {
    let body: ProgressBody = parse(&call.body)?;
    let percent = percent(body.percent.count().unwrap_or(0))?;
    let (project, message) = (call.project(), body.msg.or_empty());
    let (task, key) = (task(&call).await?, call.key());
    call.service.set_progress(&call.caller, &project, task, percent, &message, key).await?;
    Ok(Reply::ok(&Msg { msg: "Progress set" }))
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct RetryBody {
    delay: Number,
}

pub(super) async fn retry(call: Call) -> Result<Reply, Refusal> {
    call.need_json()?;
    let body: RetryBody = parse(&call.body)?;
    let delay = body.delay.seconds().unwrap_or(Millis::ZERO);
    Bounds::V3.check_delay(delay)?;
    let (project, task) = (call.project(), task(&call).await?);
    let options = bessemer_service::RetryOptions { delay, ..Default::default() };
    let (id, _) =
        call.service.retry_task(&call.caller, &project, task, options, call.key()).await?;
    Ok(submitted(&[id]))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The Go and PHP clients take whatever is neither `queued` nor `running` for an end.
    #[test]
    fn a_task_on_its_way_is_queued_also_in_listings() {
        let delayed = TaskState::Delayed { until: Millis::ZERO };
        for state in [delayed, TaskState::Waiting, TaskState::Assigned, TaskState::Preparing] {
            assert_eq!(status(state), "queued");
            assert!(STATES.contains(&("queued", state)), "{state:?}");
        }
    }
}
