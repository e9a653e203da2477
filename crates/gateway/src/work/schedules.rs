//! Schedules: create, update, look, list, pause, run now, preview, cancel.

use bessemer_model::limits::{PREVIEW_RUNS_DEFAULT, PREVIEW_RUNS_MAX};
use bessemer_model::work::{CatchUp, NewSchedule, Overlap, SchedulePatch, Timetable};
use bessemer_model::{CodeName, Millis, PoolName, ProjectId, Quota, ScheduleId};
use bessemer_service::{Caller, Freshness, ScheduleView, Service, UpcomingRun, parse_cron};
use bessemer_wire::v1::{
    self, CancelScheduleRequest, CancelScheduleResponse, CreateSchedulesRequest,
    CreateSchedulesResponse, GetScheduleRequest, ListSchedulesRequest, ListSchedulesResponse,
    PatchScheduleRequest, PauseScheduleRequest, PauseScheduleResponse, PreviewScheduleRequest,
    PreviewTimetableRequest, ResumeScheduleRequest, ResumeScheduleResponse, RunScheduleRequest,
    RunScheduleResponse, Schedule, SchedulePreview, ScheduleState, UpdateScheduleRequest,
    UpdateScheduleResponse,
};

use super::tasks::{asked_task, new_task};
use super::{freshness, last_of_full, listed, page, priority};
use crate::names::{DEFAULT_POOL, key, moment, number, schedule_id};
use crate::respond::Refusal;

/// `time_zone` is empty if none is given.
pub(crate) fn timetable(
    every: Option<Millis>,
    cron: Option<&str>,
    time_zone: &str,
) -> Result<Timetable, Refusal> {
    match (every, cron) {
        (Some(_), Some(_)) => {
            Err(Refusal::Bad("A schedule has either every_ms (run_every on /2) or cron".to_owned()))
        }
        (_, None) if !time_zone.is_empty() => Err(Refusal::Bad(
            "time_zone is for cron; other times are the same everywhere".to_owned(),
        )),
        (None, None) => Ok(Timetable::Once),
        (Some(every), None) => Ok(Timetable::Every(every)),
        (None, Some(expression)) => Ok(parse_cron(expression, time_zone)?),
    }
}

/// The timetable that replaces `old`; `None` if no part of one is given. A new expression keeps the
/// old time zone unless it names its own, and a new time zone keeps the old expression.
pub(crate) fn changed_timetable(
    old: &Timetable,
    every: Option<Millis>,
    cron: Option<&str>,
    time_zone: Option<&str>,
) -> Result<Option<Timetable>, Refusal> {
    Ok(Some(match (old, every, cron, time_zone) {
        (_, None, None, None) => return Ok(None),
        (Timetable::Cron { expression, .. }, None, None, Some(zone)) if !zone.is_empty() => {
            Timetable::Cron { expression: expression.clone(), time_zone: zone.into() }
        }
        (Timetable::Cron { time_zone, .. }, None, Some(new), None) if !new.contains("TZ=") => {
            parse_cron(new, time_zone)?
        }
        (_, None, None, Some(_)) => {
            return Err(Refusal::Bad(
                "time_zone needs a name, and a schedule with cron".to_owned(),
            ));
        }
        _ => timetable(every, cron, time_zone.unwrap_or_default())?,
    }))
}

fn overlap(given: i32) -> Result<Option<Overlap>, Refusal> {
    Ok(listed("overlap", given)?.map(|given| match given {
        v1::Overlap::Unspecified | v1::Overlap::Allow => Overlap::Allow,
        v1::Overlap::Skip => Overlap::Skip,
        v1::Overlap::Replace => Overlap::Replace,
        v1::Overlap::Queue => Overlap::Queue,
    }))
}

fn catch_up(given: i32) -> Result<Option<CatchUp>, Refusal> {
    Ok(listed("catch_up", given)?.map(|given| match given {
        v1::CatchUp::Unspecified | v1::CatchUp::One => CatchUp::One,
        v1::CatchUp::Never => CatchUp::Never,
        v1::CatchUp::All => CatchUp::All,
    }))
}

fn new_schedule(given: v1::NewSchedule, quota: &Quota) -> Result<NewSchedule, Refusal> {
    let task = given.task.ok_or_else(|| Refusal::Bad("A schedule needs a task".to_owned()))?;
    Ok(NewSchedule {
        requested_start: None,
        task: new_task(task, quota)?,
        start: moment("start_at_ms", given.start_at_ms)?.unwrap_or(Millis::ZERO),
        timetable: timetable(given.every_ms.map(Millis), given.cron.as_deref(), &given.time_zone)?,
        end: moment("end_at_ms", given.end_at_ms)?,
        runs_max: given.runs_max,
        overlap: overlap(given.overlap)?.unwrap_or_default(),
        catch_up: catch_up(given.catch_up)?.unwrap_or_default(),
    })
}

fn schedule_patch(
    given: PatchScheduleRequest,
    old: &ScheduleView,
) -> Result<SchedulePatch, Refusal> {
    let (task, every) = (given.task.unwrap_or_default(), given.every_ms.map(Millis));
    let (cron, time_zone) = (given.cron.as_deref(), given.time_zone.as_deref());
    let mut patch = SchedulePatch {
        code: task.code.map(CodeName::new),
        payload: task.payload.map(Into::into),
        priority: priority(task.priority)?.map(Some),
        timeout: task.timeout_ms.map(Millis),
        delay: task.delay_ms.map(Millis),
        pool: task
            .pool
            .map(|pool| PoolName::new(if pool.is_empty() { DEFAULT_POOL } else { &pool })),
        label: task.label.map(Into::into),
        start: moment("start_at_ms", given.start_at_ms)?,
        timetable: changed_timetable(&old.asked.timetable, every, cron, time_zone)?,
        end: moment("end_at_ms", given.end_at_ms)?.map(Some),
        runs_max: given.runs_max.map(Some),
        overlap: overlap(given.overlap)?,
        catch_up: catch_up(given.catch_up)?,
    };
    for name in given.clear.iter().collect::<std::collections::BTreeSet<_>>() {
        let was_given = match name.as_str() {
            "end_at_ms" => patch.end.replace(None).is_some(),
            "runs_max" => patch.runs_max.replace(None).is_some(),
            "priority" => patch.priority.replace(None).is_some(),
            "repeat" => {
                patch.start = patch.start.or(old.next);
                patch.timetable.replace(Timetable::Once).is_some()
            }
            _ => {
                let why = format!(
                    "clear has {name:.32}; it takes end_at_ms, runs_max, priority and repeat"
                );
                return Err(Refusal::Bad(why));
            }
        };
        if was_given {
            return Err(Refusal::Bad(format!("{name} is both given and cleared")));
        }
    }
    Ok(patch)
}

/// As it was asked for.
fn asked(schedule: NewSchedule) -> v1::NewSchedule {
    let overlap = match schedule.overlap {
        Overlap::Allow => v1::Overlap::Allow,
        Overlap::Skip => v1::Overlap::Skip,
        Overlap::Replace => v1::Overlap::Replace,
        Overlap::Queue => v1::Overlap::Queue,
    };
    let catch_up = match schedule.catch_up {
        CatchUp::One => v1::CatchUp::One,
        CatchUp::Never => v1::CatchUp::Never,
        CatchUp::All => v1::CatchUp::All,
    };
    let (every_ms, cron, time_zone) = match schedule.timetable {
        Timetable::Once => (None, None, String::new()),
        Timetable::Every(every) => (Some(every.0), None, String::new()),
        Timetable::Cron { expression, time_zone } => {
            (None, Some(expression.into()), time_zone.into())
        }
    };
    v1::NewSchedule {
        task: Some(asked_task(schedule.task)),
        start_at_ms: Some(schedule.start.0),
        every_ms,
        cron,
        time_zone,
        end_at_ms: schedule.end.map(|at| at.0),
        runs_max: schedule.runs_max,
        overlap: overlap.into(),
        catch_up: catch_up.into(),
    }
}

fn schedule(view: ScheduleView) -> Schedule {
    let state = match (view.cancelled, view.over) {
        (true, _) => ScheduleState::Cancelled,
        (false, true) => ScheduleState::Ended,
        (false, false) if view.paused => ScheduleState::Paused,
        (false, false) => ScheduleState::Active,
    };
    Schedule {
        id: view.id.to_string(),
        asked: Some(asked(view.asked)),
        state: state.into(),
        created_at_ms: view.created_at.0,
        next_at_ms: view.next.filter(|_| !view.paused).map(|at| at.0),
        last_at_ms: view.last.map(|at| at.0),
        runs: view.runs,
        errors: view.errors,
        skipped: view.skipped,
        queued: view.queued,
        message: view.message.into(),
    }
}

pub(crate) async fn create(
    service: &Service,
    caller: &Caller,
    body: CreateSchedulesRequest,
) -> Result<CreateSchedulesResponse, Refusal> {
    let (project, key) = (ProjectId::new(body.project), key(&body.idempotency_key));
    let quota = service.quota(&project)?;
    let schedules = body.schedules.into_iter().map(|given| new_schedule(given, &quota));
    let schedules = schedules.collect::<Result<_, _>>()?;
    let ids = service.create_schedules(caller, &project, schedules, key).await?;
    Ok(CreateSchedulesResponse { ids: ids.iter().map(ScheduleId::to_string).collect() })
}

pub(crate) async fn list(
    service: &Service,
    caller: &Caller,
    body: ListSchedulesRequest,
) -> Result<ListSchedulesResponse, Refusal> {
    let previous = (!body.previous.is_empty()).then(|| schedule_id(&body.previous));
    let page = page(previous, body.per_page)?;
    let (project, freshness) = (ProjectId::new(body.project), freshness(body.stale));
    let found = service.schedules(caller, &project, &page, freshness).await?;
    let next = last_of_full(&page, &found).map(|last| last.id.to_string());
    Ok(ListSchedulesResponse { schedules: found.into_iter().map(schedule).collect(), next })
}

pub(crate) async fn get(
    service: &Service,
    caller: &Caller,
    body: GetScheduleRequest,
) -> Result<Schedule, Refusal> {
    let (project, freshness) = (ProjectId::new(body.project), freshness(body.stale));
    let id = schedule_id(&body.schedule);
    Ok(schedule(service.schedule(caller, &project, id, freshness).await?))
}

pub(crate) async fn update(
    service: &Service,
    caller: &Caller,
    body: UpdateScheduleRequest,
) -> Result<UpdateScheduleResponse, Refusal> {
    let (project, key) = (ProjectId::new(body.project), key(&body.idempotency_key));
    let (id, given) = (schedule_id(&body.schedule), body.asked.unwrap_or_default());
    let keeps_start = given.start_at_ms.is_none();
    let mut asked = new_schedule(given, &service.quota(&project)?)?;
    if keeps_start {
        let old = service.schedule(caller, &project, id, Freshness::Current).await?.asked;
        let is_once = asked.timetable == Timetable::Once;
        asked.start = old.requested_start.filter(|_| !is_once).unwrap_or(old.start);
    }
    service.update_schedule(caller, &project, id, asked, key).await?;
    Ok(UpdateScheduleResponse {})
}

pub(crate) async fn patch(
    service: &Service,
    caller: &Caller,
    mut body: PatchScheduleRequest,
) -> Result<UpdateScheduleResponse, Refusal> {
    let (project, id) = (ProjectId::new(body.project.as_str()), schedule_id(&body.schedule));
    let given_key = std::mem::take(&mut body.idempotency_key);
    let old = service.schedule(caller, &project, id, Freshness::Current).await?;
    let patch = schedule_patch(body, &old)?;
    let asked = patch.apply_to(old.asked);
    service.update_schedule(caller, &project, id, asked, key(&given_key)).await?;
    Ok(UpdateScheduleResponse {})
}

pub(crate) async fn pause(
    service: &Service,
    caller: &Caller,
    body: PauseScheduleRequest,
) -> Result<PauseScheduleResponse, Refusal> {
    let (project, key) = (ProjectId::new(body.project), key(&body.idempotency_key));
    service.pause_schedule(caller, &project, schedule_id(&body.schedule), true, key).await?;
    Ok(PauseScheduleResponse {})
}

pub(crate) async fn resume(
    service: &Service,
    caller: &Caller,
    body: ResumeScheduleRequest,
) -> Result<ResumeScheduleResponse, Refusal> {
    let (project, key) = (ProjectId::new(body.project), key(&body.idempotency_key));
    service.pause_schedule(caller, &project, schedule_id(&body.schedule), false, key).await?;
    Ok(ResumeScheduleResponse {})
}

pub(crate) async fn run(
    service: &Service,
    caller: &Caller,
    body: RunScheduleRequest,
) -> Result<RunScheduleResponse, Refusal> {
    let (project, key) = (ProjectId::new(body.project), key(&body.idempotency_key));
    let task = service.run_schedule(caller, &project, schedule_id(&body.schedule), key).await?;
    Ok(RunScheduleResponse { id: task.to_string() })
}

fn preview_count(given: u32) -> Result<u32, Refusal> {
    number("count", given, PREVIEW_RUNS_DEFAULT, PREVIEW_RUNS_MAX)
}

fn shown_preview(runs: Vec<UpcomingRun>) -> SchedulePreview {
    let run = |run: UpcomingRun| v1::UpcomingRun { at_ms: run.at.0, local_time: run.local_time };
    SchedulePreview { runs: runs.into_iter().map(run).collect() }
}

pub(crate) async fn preview(
    service: &Service,
    caller: &Caller,
    body: PreviewScheduleRequest,
) -> Result<SchedulePreview, Refusal> {
    let (project, id) = (ProjectId::new(body.project), schedule_id(&body.schedule));
    let (count, freshness) = (preview_count(body.count)?, freshness(body.stale));
    Ok(shown_preview(service.preview_schedule(caller, &project, id, count, freshness).await?))
}

pub(crate) async fn preview_timetable(
    service: &Service,
    caller: &Caller,
    body: PreviewTimetableRequest,
) -> Result<SchedulePreview, Refusal> {
    let timetable = timetable(body.every_ms.map(Millis), body.cron.as_deref(), &body.time_zone)?;
    let start = moment("start_at_ms", body.start_at_ms)?.unwrap_or(Millis::ZERO);
    let period = (start, moment("end_at_ms", body.end_at_ms)?);
    let count = body.runs_max.unwrap_or(u64::MAX).min(preview_count(body.count)?.into());
    let project = ProjectId::new(body.project);
    Ok(shown_preview(service.preview_timetable(caller, &project, &timetable, period, count)?))
}

pub(crate) async fn cancel(
    service: &Service,
    caller: &Caller,
    body: CancelScheduleRequest,
) -> Result<CancelScheduleResponse, Refusal> {
    let (project, key) = (ProjectId::new(body.project), key(&body.idempotency_key));
    service.cancel_schedule(caller, &project, schedule_id(&body.schedule), key).await?;
    Ok(CancelScheduleResponse {})
}
