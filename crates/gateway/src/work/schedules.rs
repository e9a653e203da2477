//! Schedules: create, update, look, list, cancel.

use bessemer_model::work::{CatchUp, NewSchedule, Overlap, Timetable};
use bessemer_model::{Millis, ProjectId, ScheduleId};
use bessemer_service::{Caller, Freshness, ScheduleView, Service};
use bessemer_wire::v1::{
    self, CancelScheduleRequest, CancelScheduleResponse, CreateSchedulesRequest,
    CreateSchedulesResponse, GetScheduleRequest, ListSchedulesRequest, ListSchedulesResponse,
    Schedule, ScheduleState, UpdateScheduleRequest, UpdateScheduleResponse,
};

use super::tasks::{asked_task, new_task};
use super::{freshness, last_of_full, listed, page};
use crate::names::{key, schedule_id};
use crate::respond::Refusal;

/// Whose clocks a cron expression means when it names none.
const UTC: &str = "UTC";

fn timetable(given: &mut v1::NewSchedule) -> Result<Timetable, Refusal> {
    let time_zone = std::mem::take(&mut given.time_zone);
    match (given.every_ms, given.cron.take()) {
        (Some(_), Some(_)) => {
            Err(Refusal::Bad("A schedule has either every_ms or cron".to_owned()))
        }
        (_, None) if !time_zone.is_empty() => Err(Refusal::Bad(
            "time_zone is for cron; other times are the same everywhere".to_owned(),
        )),
        (None, None) => Ok(Timetable::Once),
        (Some(every), None) => Ok(Timetable::Every(Millis(every))),
        (None, Some(expression)) => Ok(Timetable::Cron {
            expression: expression.into(),
            time_zone: if time_zone.is_empty() { UTC.into() } else { time_zone.into() },
        }),
    }
}

fn new_schedule(mut given: v1::NewSchedule) -> Result<NewSchedule, Refusal> {
    let task =
        given.task.take().ok_or_else(|| Refusal::Bad("A schedule needs a task".to_owned()))?;
    let overlap = match listed("overlap", given.overlap)? {
        None | Some(v1::Overlap::Unspecified | v1::Overlap::Allow) => Overlap::Allow,
        Some(v1::Overlap::Skip) => Overlap::Skip,
        Some(v1::Overlap::Replace) => Overlap::Replace,
        Some(v1::Overlap::Queue) => Overlap::Queue,
    };
    let catch_up = match listed("catch_up", given.catch_up)? {
        None | Some(v1::CatchUp::Unspecified | v1::CatchUp::One) => CatchUp::One,
        Some(v1::CatchUp::Never) => CatchUp::Never,
        Some(v1::CatchUp::All) => CatchUp::All,
    };
    Ok(NewSchedule {
        task: new_task(task)?,
        start: given.start_at_ms.map_or(Millis::ZERO, Millis),
        timetable: timetable(&mut given)?,
        end: given.end_at_ms.map(Millis),
        runs_max: given.runs_max,
        overlap,
        catch_up,
    })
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
        (false, false) => ScheduleState::Active,
    };
    Schedule {
        id: view.id.to_string(),
        asked: Some(asked(view.asked)),
        state: state.into(),
        created_at_ms: view.created_at.0,
        next_at_ms: view.next.map(|at| at.0),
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
    let schedules = body.schedules.into_iter().map(new_schedule).collect::<Result<_, _>>()?;
    let (project, key) = (ProjectId::new(body.project), key(&body.idempotency_key));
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
    let (id, mut given) = (schedule_id(&body.schedule), body.asked.unwrap_or_default());
    if given.start_at_ms.is_none() {
        let found = service.schedule(caller, &project, id, Freshness::Current).await?;
        given.start_at_ms = Some(found.asked.start.0);
    }
    service.update_schedule(caller, &project, id, new_schedule(given)?, key).await?;
    Ok(UpdateScheduleResponse {})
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
