//! Schedules of `/v1`. What they do is in `work/schedules.rs`.

use bessemer_model::limits::SCHEDULES_COUNT_MAX;
use bessemer_wire::v1::{
    CancelScheduleRequest, CatchUp, CreateSchedulesRequest, GetScheduleRequest,
    ListSchedulesRequest, NewSchedule, NewTask, Overlap, PatchScheduleRequest,
    PauseScheduleRequest, PreviewScheduleRequest, PreviewTimetableRequest, Priority,
    ResumeScheduleRequest, RunScheduleRequest, Schedule, SchedulePreview, ScheduleState, TaskPatch,
    UpdateScheduleRequest,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::shapes::{Done, parse};
use super::tasks::{NewTaskBody, Payload, read_payload};
use crate::call::Call;
use crate::json::Capped;
use crate::reply::Reply;
use crate::respond::Refusal;
use crate::words::Word;
use crate::work::schedules;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CreateBody {
    schedules: Capped<NewScheduleBody, SCHEDULES_COUNT_MAX>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewScheduleBody {
    task: NewTaskBody,
    start_at_ms: Option<u64>,
    every_ms: Option<u64>,
    cron: Option<String>,
    #[serde(default)]
    time_zone: String,
    end_at_ms: Option<u64>,
    runs_max: Option<u64>,
    overlap: Option<Word<Overlap>>,
    catch_up: Option<Word<CatchUp>>,
}

impl NewScheduleBody {
    fn read(self) -> Result<NewSchedule, Refusal> {
        Ok(NewSchedule {
            task: Some(self.task.read()?),
            start_at_ms: self.start_at_ms,
            every_ms: self.every_ms,
            cron: self.cron,
            time_zone: self.time_zone,
            end_at_ms: self.end_at_ms,
            runs_max: self.runs_max,
            overlap: self.overlap.map_or(0, |word| word.0.into()),
            catch_up: self.catch_up.map_or(0, |word| word.0.into()),
        })
    }
}

#[derive(Serialize)]
struct Ids {
    ids: Vec<String>,
}

pub(super) async fn create(call: Call) -> Result<Reply, Refusal> {
    let body: CreateBody = parse(&call.body)?;
    let asked = body.schedules.0.into_iter().map(NewScheduleBody::read);
    let body = CreateSchedulesRequest {
        project: call.text("project"),
        schedules: asked.collect::<Result<_, _>>()?,
        idempotency_key: call.given_key(),
    };
    let ids = schedules::create(&call.service, &call.caller, body).await?.ids;
    Ok(Reply::created(&Ids { ids }))
}

#[derive(Serialize)]
struct ShownTask {
    code: String,
    #[serde(flatten)]
    payload: Payload,
    #[serde(skip_serializing_if = "Option::is_none")]
    priority: Option<Word<Priority>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    timeout_ms: Option<u64>,
    delay_ms: u64,
    pool: String,
    label: String,
}

fn show_task(task: NewTask) -> ShownTask {
    // Left out, it is the code's.
    let priority = Some(task.priority()).filter(|given| *given != Priority::Unspecified);
    ShownTask {
        code: task.code,
        payload: Payload::of(&task.payload),
        priority: priority.map(Word),
        timeout_ms: task.timeout_ms,
        delay_ms: task.delay_ms,
        pool: task.pool,
        label: task.label,
    }
}

#[derive(Serialize)]
struct Shown {
    id: String,
    task: ShownTask,
    #[serde(skip_serializing_if = "Option::is_none")]
    start_at_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    every_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cron: Option<String>,
    #[serde(skip_serializing_if = "String::is_empty")]
    time_zone: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    end_at_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    runs_max: Option<u64>,
    overlap: Word<Overlap>,
    catch_up: Word<CatchUp>,
    state: Word<ScheduleState>,
    created_at_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_at_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_at_ms: Option<u64>,
    runs: u64,
    errors: u64,
    skipped: u64,
    queued: u64,
    message: String,
}

fn show(schedule: Schedule) -> Shown {
    let state = Word(schedule.state());
    let asked = schedule.asked.unwrap_or_default();
    Shown {
        id: schedule.id,
        overlap: Word(asked.overlap()),
        catch_up: Word(asked.catch_up()),
        task: show_task(asked.task.unwrap_or_default()),
        start_at_ms: asked.start_at_ms,
        every_ms: asked.every_ms,
        cron: asked.cron,
        time_zone: asked.time_zone,
        end_at_ms: asked.end_at_ms,
        runs_max: asked.runs_max,
        state,
        created_at_ms: schedule.created_at_ms,
        next_at_ms: schedule.next_at_ms,
        last_at_ms: schedule.last_at_ms,
        runs: schedule.runs,
        errors: schedule.errors,
        skipped: schedule.skipped,
        queued: schedule.queued,
        message: schedule.message,
    }
}

#[derive(Serialize)]
struct Schedules {
    schedules: Vec<Shown>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
}

pub(super) async fn list(call: Call) -> Result<Reply, Refusal> {
    let (per_page, stale) = (call.per_page()?, call.query.is("stale"));
    let (project, previous) = (call.text("project"), call.asked("previous"));
    let body = ListSchedulesRequest { project, previous, per_page, stale };
    let found = schedules::list(&call.service, &call.caller, body).await?;
    let schedules = found.schedules.into_iter().map(show).collect();
    Ok(Reply::ok(&Schedules { schedules, next: found.next }).stale(stale))
}

pub(super) async fn get(call: Call) -> Result<Reply, Refusal> {
    let stale = call.query.is("stale");
    let (project, schedule) = (call.text("project"), call.text("schedule"));
    let body = GetScheduleRequest { project, schedule, stale };
    let found = schedules::get(&call.service, &call.caller, body).await?;
    Ok(Reply::ok(&show(found)).stale(stale))
}

pub(super) async fn update(call: Call) -> Result<Reply, Refusal> {
    let asked: NewScheduleBody = parse(&call.body)?;
    let body = UpdateScheduleRequest {
        project: call.text("project"),
        schedule: call.text("schedule"),
        asked: Some(asked.read()?),
        idempotency_key: call.given_key(),
    };
    schedules::update(&call.service, &call.caller, body).await?;
    Ok(Reply::ok(&Done {}))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PatchBody {
    task: Option<TaskPatchBody>,
    start_at_ms: Option<u64>,
    every_ms: Option<u64>,
    cron: Option<String>,
    time_zone: Option<String>,
    end_at_ms: Option<u64>,
    runs_max: Option<u64>,
    overlap: Option<Word<Overlap>>,
    catch_up: Option<Word<CatchUp>>,
    #[serde(default)]
    clear: Capped<String, 16>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TaskPatchBody {
    code: Option<String>,
    payload: Option<String>,
    payload_base64: Option<String>,
    priority: Option<Word<Priority>>,
    timeout_ms: Option<u64>,
    delay_ms: Option<u64>,
    pool: Option<String>,
    label: Option<String>,
}

impl TaskPatchBody {
    fn read(self) -> Result<TaskPatch, Refusal> {
        Ok(TaskPatch {
            code: self.code,
            payload: read_payload(self.payload, self.payload_base64)?.map(Into::into),
            priority: self.priority.map_or(0, |word| word.0.into()),
            timeout_ms: self.timeout_ms,
            delay_ms: self.delay_ms,
            pool: self.pool,
            label: self.label,
        })
    }
}

pub(super) async fn patch(call: Call) -> Result<Reply, Refusal> {
    let given: PatchBody = parse(&call.body)?;
    let body = PatchScheduleRequest {
        project: call.text("project"),
        schedule: call.text("schedule"),
        task: given.task.map(TaskPatchBody::read).transpose()?,
        start_at_ms: given.start_at_ms,
        every_ms: given.every_ms,
        cron: given.cron,
        time_zone: given.time_zone,
        end_at_ms: given.end_at_ms,
        runs_max: given.runs_max,
        overlap: given.overlap.map_or(0, |word| word.0.into()),
        catch_up: given.catch_up.map_or(0, |word| word.0.into()),
        clear: given.clear.0,
        idempotency_key: call.given_key(),
    };
    schedules::patch(&call.service, &call.caller, body).await?;
    Ok(Reply::ok(&Done {}))
}

pub(super) async fn pause(call: Call) -> Result<Reply, Refusal> {
    let body = PauseScheduleRequest {
        project: call.text("project"),
        schedule: call.text("schedule"),
        idempotency_key: call.given_key(),
    };
    schedules::pause(&call.service, &call.caller, body).await?;
    Ok(Reply::ok(&Done {}))
}

pub(super) async fn resume(call: Call) -> Result<Reply, Refusal> {
    let body = ResumeScheduleRequest {
        project: call.text("project"),
        schedule: call.text("schedule"),
        idempotency_key: call.given_key(),
    };
    schedules::resume(&call.service, &call.caller, body).await?;
    Ok(Reply::ok(&Done {}))
}

pub(super) async fn run(call: Call) -> Result<Reply, Refusal> {
    let body = RunScheduleRequest {
        project: call.text("project"),
        schedule: call.text("schedule"),
        idempotency_key: call.given_key(),
    };
    let id = schedules::run(&call.service, &call.caller, body).await?.id;
    Ok(Reply::created(&json!({ "id": id })))
}

fn show_preview(preview: SchedulePreview) -> Value {
    let runs =
        preview.runs.iter().map(|run| json!({ "at_ms": run.at_ms, "local_time": run.local_time }));
    json!({ "runs": runs.collect::<Value>() })
}

pub(super) async fn preview(call: Call) -> Result<Reply, Refusal> {
    let (count, stale) = (call.query.number("count", 0, u32::MAX)?, call.query.is("stale"));
    let (project, schedule) = (call.text("project"), call.text("schedule"));
    let body = PreviewScheduleRequest { project, schedule, count, stale };
    let found = schedules::preview(&call.service, &call.caller, body).await?;
    Ok(Reply::ok(&show_preview(found)).stale(stale))
}

#[derive(Deserialize, Default)]
#[serde(default, deny_unknown_fields)]
struct TimetableBody {
    start_at_ms: Option<u64>,
    every_ms: Option<u64>,
    cron: Option<String>,
    time_zone: String,
    end_at_ms: Option<u64>,
    runs_max: Option<u64>,
    count: u32,
}

pub(super) async fn preview_timetable(call: Call) -> Result<Reply, Refusal> {
    let TimetableBody { start_at_ms, every_ms, cron, time_zone, end_at_ms, runs_max, count } =
        parse(&call.body)?;
    let project = call.text("project");
    let body = PreviewTimetableRequest {
        project,
        start_at_ms,
        every_ms,
        cron,
        time_zone,
        end_at_ms,
        runs_max,
        count,
    };
    let found = schedules::preview_timetable(&call.service, &call.caller, body).await?;
    Ok(Reply::ok(&show_preview(found)))
}

pub(super) async fn cancel(call: Call) -> Result<Reply, Refusal> {
    let body = CancelScheduleRequest {
        project: call.text("project"),
        schedule: call.text("schedule"),
        idempotency_key: call.given_key(),
    };
    schedules::cancel(&call.service, &call.caller, body).await?;
    Ok(Reply::ok(&Done {}))
}
