//! Schedules of `/2`. Source: ironworker-v2.md section 5.

use bessemer_model::limits::SCHEDULES_COUNT_MAX;
use bessemer_model::rejection::Counted;
use bessemer_model::work::{Bounds, CatchUp, NewSchedule, Overlap, SchedulePatch, Timetable};
use bessemer_model::{Millis, ProjectId, Quota};
use bessemer_service::{Freshness, ScheduleView};
use serde::{Deserialize, Serialize};

use super::tasks::AskedTask;
use super::{needed, page};
use crate::call::Call;
use crate::handlers::schedules::{changed_timetable, resolve, timetable};
use crate::iron::errors::{Msg, seconds};
use crate::iron::loose::{Number, Text, Time};
use crate::iron::shapes::{Object, parse};
use crate::iron::time;
use crate::json::Capped;
use crate::reply::Reply;
use crate::respond::Refusal;

#[derive(Deserialize, Default)]
#[serde(default)]
struct CreateBody<T: Default> {
    schedules: Option<Capped<Object<T>, SCHEDULES_COUNT_MAX>>,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct Asked {
    /// Read from the same object in a second pass: with `flatten`, an error names no field.
    #[serde(skip)]
    task: AskedTask,
    start_at: Time,
    end_at: Time,
    run_every: Number,
    run_times: Number,
    task_delay: Number,
    /// Not part of the original API, but ignoring it would run the task at the wrong time.
    cron: Text,
    time_zone: Text,
    timezone: Text,
}

impl Asked {
    fn read(self, now: Millis, quota: Quota) -> Result<NewSchedule, Refusal> {
        let cron = self.cron.given();
        // Without cron it is an unknown key like any other.
        let zone = self.time_zone.given().or(self.timezone.given()).filter(|_| cron.is_some());
        let timetable =
            timetable(self.run_every.seconds(), cron.as_deref(), &zone.unwrap_or_default())?;
        let after = self.task.delay.seconds().unwrap_or(Millis::ZERO);
        let start = self.start_at.0.unwrap_or(now.after(after));
        if self.end_at.0.is_some_and(|end| end < start.max(now)) {
            return Err(Refusal::Bad("end_at is before the first run; set a later time".into()));
        }
        let once = (timetable == Timetable::Once).then_some(1);
        let mut task = self.task.read(quota)?;
        task.delay = self.task_delay.seconds().unwrap_or(Millis::ZERO);
        Bounds::V3.check_delay(task.delay)?;
        Bounds::V3.check_interval(&timetable)?;
        Ok(NewSchedule {
            name: "".into(),
            requested_start: None,
            task,
            start,
            timetable,
            end: self.end_at.0,
            runs_max: once.or(self.run_times.positive()),
            overlap: Overlap::default(),
            catch_up: CatchUp::default(),
        })
    }

    /// What is left out stays as it is in `old`.
    fn read_over(
        self,
        old: NewSchedule,
        now: Millis,
        quota: Quota,
    ) -> Result<NewSchedule, Refusal> {
        let delayed = self.task.delay.seconds().map(|delay| now.after(delay));
        let (every, cron) = (self.run_every.seconds(), self.cron.given());
        let is_cron =
            cron.is_some() || every.is_none() && matches!(old.timetable, Timetable::Cron { .. });
        let zone = self.time_zone.given().or(self.timezone.given()).filter(|_| is_cron);
        let patch = SchedulePatch {
            start: self.start_at.0.or(delayed),
            timetable: changed_timetable(&old.timetable, every, cron.as_deref(), zone.as_deref())?,
            end: self.end_at.0.map(Some),
            runs_max: self.run_times.positive().map(Some),
            ..SchedulePatch::default()
        };
        let delay = self.task_delay.seconds();
        // A client may send back the wider values of a schedule that `/v1` created.
        if let Some(delay) = delay.filter(|new| *new != old.task.delay) {
            Bounds::V3.check_delay(delay)?;
        }
        if let Some(timetable) = patch.timetable.as_ref().filter(|new| **new != old.timetable) {
            Bounds::V3.check_interval(timetable)?;
        }
        let mut asked = patch.apply_to(old);
        asked.task = self.task.read_over(asked.task, quota);
        asked.task.delay = delay.unwrap_or(asked.task.delay);
        Ok(asked)
    }
}

#[derive(Serialize)]
struct Id {
    id: String,
}

#[derive(Serialize)]
struct Created {
    msg: &'static str,
    schedules: Vec<Id>,
}

pub(super) async fn create(call: Call) -> Result<Reply, Refusal> {
    call.need_json()?;
    let body: CreateBody<Asked> = parse(&call.body)?;
    let tasks = parse::<CreateBody<AskedTask>>(&call.body)?.schedules.unwrap_or_default();
    let asked = needed("schedules", body.schedules)?.some(Counted::Schedules)?;
    let project = call.project();
    let now = call.service.now(&project);
    let quota = call.service.quota(&call.project())?;
    let read = std::iter::zip(asked, tasks.0)
        .map(|(Object(asked), Object(task))| Asked { task, ..asked }.read(now, quota));
    let schedules = read.collect::<Result<_, _>>()?;
    let asked = call.service.create_schedules(&call.caller, &project, schedules, call.key());
    let schedules = asked.await?.into_iter().map(|id| Id { id: id.to_string() }).collect();
    Ok(Reply::ok(&Created { msg: "Scheduled", schedules }))
}

#[derive(Serialize)]
struct Shown<'a> {
    id: String,
    created_at: String,
    updated_at: String,
    project_id: &'a str,
    code_name: &'a str,
    payload: std::borrow::Cow<'a, str>,
    status: &'static str,
    run_count: u64,
    error_count: u64,
    timeout: u64,
    task_delay: u64,
    cluster: String,
    start_at: String,
    #[serde(skip_serializing_if = "str::is_empty")]
    label: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    msg: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    priority: Option<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    run_every: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    run_times: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cron: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    time_zone: Option<&'a str>,
    /// The Ruby and Java clients read these, also where there is none.
    end_at: String,
    last_run_time: String,
    next_start: String,
}

fn show<'a>(call: &Call, project: &'a ProjectId, schedule: &'a ScheduleView) -> Shown<'a> {
    let NewSchedule { task, start, timetable, end, runs_max, .. } = &schedule.asked;
    let defaults = call.service.task_defaults(project, &task.code);
    let every = if let Timetable::Every(every) = timetable { Some(*every) } else { None };
    let (cron, time_zone) = match timetable {
        Timetable::Cron { expression, time_zone } => (Some(&**expression), Some(&**time_zone)),
        Timetable::Once | Timetable::Every(_) => (None, None),
    };
    let (status, msg) = match schedule.over {
        false if schedule.paused => ("scheduled", "Paused"),
        false => ("scheduled", &*schedule.message),
        true if schedule.cancelled => ("cancelled", ""),
        true if schedule.runs == 0 => ("error", &*schedule.message),
        true if runs_max.is_some_and(|max| schedule.runs + schedule.errors >= max) => {
            ("complete", "Ran max times.")
        }
        true => ("complete", ""),
    };
    Shown {
        id: schedule.id.to_string(),
        created_at: time::show(schedule.created_at),
        updated_at: time::show(schedule.last.unwrap_or(schedule.created_at)),
        project_id: project.as_str(),
        code_name: task.code.as_str(),
        payload: String::from_utf8_lossy(&task.payload),
        status,
        run_count: schedule.runs,
        error_count: schedule.errors,
        timeout: seconds(defaults.timeout_for(task.timeout)),
        task_delay: seconds(task.delay),
        cluster: defaults.pool_for(task.pool.clone()).to_string(),
        // 0 stands for a start that was not given.
        start_at: time::show(if *start == Millis::ZERO { schedule.created_at } else { *start }),
        label: &task.label,
        msg,
        priority: task.priority.map(|priority| priority as u8),
        run_every: every.map(seconds),
        run_times: *runs_max,
        cron,
        time_zone,
        end_at: time::show_or_never(*end),
        last_run_time: time::show_or_never(schedule.last),
        next_start: time::show_or_never(schedule.next.filter(|_| !schedule.paused)),
    }
}

#[derive(Serialize)]
struct Listed<'a> {
    schedules: Vec<Shown<'a>>,
}

pub(super) async fn list(call: Call) -> Result<Reply, Refusal> {
    let (project, page) = (call.project(), page(&call)?);
    let found =
        call.service.schedules(&call.caller, &project, None, &page, Freshness::Current).await?;
    let schedules = found.iter().map(|schedule| show(&call, &project, schedule)).collect();
    Ok(Reply::ok(&Listed { schedules }))
}

pub(super) async fn get(call: Call) -> Result<Reply, Refusal> {
    let (project, id) = (call.project(), resolve(&call, call.name("schedule")).await?);
    let found = call.service.schedule(&call.caller, &project, id, Freshness::Current).await?;
    Ok(Reply::ok(&show(&call, &project, &found)))
}

pub(super) async fn update(call: Call) -> Result<Reply, Refusal> {
    call.need_json()?;
    let asked = Asked { task: parse(&call.body)?, ..parse(&call.body)? };
    let (project, id) = (call.project(), resolve(&call, call.name("schedule")).await?);
    let now = call.service.now(&project);
    let old = call.service.schedule_to_update(&call.caller, &project, id).await?.asked;
    let old = NewSchedule { start: old.requested_start.unwrap_or(old.start), ..old };
    let asked = asked.read_over(old, now, call.service.quota(&call.project())?)?;
    call.service.update_schedule(&call.caller, &project, id, asked, call.key()).await?;
    Ok(Reply::ok(&Msg { msg: "Updated" }))
}

pub(super) async fn cancel(call: Call) -> Result<Reply, Refusal> {
    let (project, id) = (call.project(), resolve(&call, call.name("schedule")).await?);
    call.service.cancel_schedule(&call.caller, &project, id, call.key()).await?;
    Ok(Reply::ok(&Msg { msg: "Cancelled" }))
}
