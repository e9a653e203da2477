//! Schedules: create, update, look, list, pause, run now, preview, cancel.

use bessemer_model::limits::{PREVIEW_RUNS_DEFAULT, PREVIEW_RUNS_MAX};
use bessemer_model::work::{CatchUp, NewSchedule, Overlap, SchedulePatch, Timetable};
use bessemer_model::{Millis, Quota, ScheduleId};
use bessemer_service::{ScheduleView, UpcomingRun, parse_cron};
use bessemer_wire_core::v1::{
    self, CancelScheduleRequest, CancelScheduleResponse, CreateSchedulesRequest,
    CreateSchedulesResponse, GetScheduleRequest, ListSchedulesRequest, ListSchedulesResponse,
    PatchScheduleRequest, PauseScheduleRequest, PauseScheduleResponse, PreviewScheduleRequest,
    PreviewTimetableRequest, ResumeScheduleRequest, ResumeScheduleResponse, RunScheduleRequest,
    RunScheduleResponse, Schedule, SchedulePreview, ScheduleState, UpdateScheduleRequest,
    UpdateScheduleResponse,
};

use super::new_task::{asked_task, is_option, patched, trigger};
use super::pages::cut;
use super::{Handled, Handler};
use super::{last_of_full, listed, page};
use crate::names::{moment, number};
use crate::pipeline::Context;
use crate::respond::Refusal;

/// The schedule with this id or name.
pub(crate) async fn resolve(cx: &Context, text: &str) -> Result<ScheduleId, Refusal> {
    Ok(cx.service.resolve_schedule(&cx.project, text, cx.freshness).await?)
}

/// `None` for an empty text.
pub(super) async fn resolve_given(cx: &Context, text: &str) -> Result<Option<ScheduleId>, Refusal> {
    if text.is_empty() { Ok(None) } else { resolve(cx, text).await.map(Some) }
}

/// `time_zone` is empty if none is given.
pub(crate) fn timetable(
    every: Option<Millis>,
    cron: Option<&str>,
    time_zone: &str,
) -> Result<Timetable, Refusal> {
    match (every, cron) {
        (Some(_), Some(_)) => {
            Err(Refusal::Bad("Set either every_ms (run_every on /2) or cron, not both".to_owned()))
        }
        (_, None) if !time_zone.is_empty() => Err(Refusal::Bad(
            "time_zone applies only to cron schedules; set cron, or omit time_zone".to_owned(),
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
                "time_zone must not be empty, and applies only to cron schedules".to_owned(),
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
    let task = given.task.ok_or_else(|| Refusal::Bad("A schedule requires a task".to_owned()))?;
    let timetable = timetable(given.every_ms.map(Millis), given.cron.as_deref(), &given.time_zone)?;
    Ok(NewSchedule {
        name: given.name.into(),
        requested_start: None,
        task: *trigger(task, timetable.way_in(), quota)?,
        start: moment("start_at_ms", given.start_at_ms)?.unwrap_or(Millis::ZERO),
        timetable,
        end: moment("end_at_ms", given.end_at_ms)?,
        runs_max: given.runs_max,
        overlap: overlap(given.overlap)?.unwrap_or_default(),
        catch_up: catch_up(given.catch_up)?.unwrap_or_default(),
    })
}

fn patched_schedule(
    given: PatchScheduleRequest,
    old: ScheduleView,
    quota: &Quota,
) -> Result<NewSchedule, Refusal> {
    let (task, every) = (given.task.unwrap_or_default(), given.every_ms.map(Millis));
    let (cron, time_zone) = (given.cron.as_deref(), given.time_zone.as_deref());
    let mut patch = SchedulePatch {
        name: given.name.into(),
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
            name if is_option(name) => false,
            "repeat" => {
                patch.start = patch.start.or(old.next);
                patch.timetable.replace(Timetable::Once).is_some()
            }
            _ => {
                let why = format!(
                    "clear contains {name:.32}; allowed values are end_at_ms, runs_max, repeat, \
                     and the options of the task, such as priority, pool, timeout_ms and unique"
                );
                return Err(Refusal::Bad(why));
            }
        };
        if was_given {
            return Err(Refusal::Bad(format!("{name} cannot be both set and cleared")));
        }
    }
    let asked = patch.apply_to(old.asked);
    let cleared = given.clear.iter().map(String::as_str).filter(|name| is_option(name));
    Ok(NewSchedule { task: patched(asked.task, task, cleared, quota)?, ..asked })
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
        name: schedule.name.into(),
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

fn schedule(cx: &Context, mut view: ScheduleView) -> Schedule {
    let task = &mut view.asked.task;
    cx.show_trigger(&task.code, &mut task.pool, Some(&mut task.timeout));
    let state = match (view.cancelled, view.over) {
        (true, _) => ScheduleState::Cancelled,
        (false, true) => ScheduleState::Ended,
        (false, false) if view.paused => ScheduleState::Paused,
        (false, false) => ScheduleState::Active,
    };
    Schedule {
        id: view.id.to_string(),
        requested_start_at_ms: view.asked.requested_start.map(|at| at.0),
        asked: Some(asked(view.asked)),
        state: state.into(),
        created_at_ms: view.created_at.0,
        next_at_ms: view.next.filter(|_| !view.paused).map(|at| at.0),
        last_at_ms: view.last.map(|at| at.0),
        runs: view.runs,
        errors: view.errors,
        skipped: view.skipped,
        skipped_in_a_row: view.recent.skipped.count,
        running_task: view.running.map(|task| task.to_string()),
        last_success_at_ms: view.recent.last_success.map(|(at, _)| at.0),
        last_success_task: view.recent.last_success.map(|(_, task)| task.to_string()),
        queued: view.queued,
        message: view.message.into(),
    }
}

impl Handler for CreateSchedulesRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let quota = cx.service.quota(&cx.project)?;
        let schedules = self.schedules.into_iter().map(|given| new_schedule(given, &quota));
        let schedules: Vec<NewSchedule> = schedules.collect::<Result<_, _>>()?;
        for NewSchedule { task, .. } in &schedules {
            super::payloads::check(cx, &task.code, &task.payload)?;
        }
        let ids = cx.service.create_schedules(&cx.caller, &cx.project, schedules, cx.key()).await?;
        Ok(CreateSchedulesResponse { ids: ids.iter().map(ScheduleId::to_string).collect() })
    }
}

impl Handler for ListSchedulesRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let previous = resolve_given(cx, &self.previous).await?;
        let page = page(previous, self.per_page)?;
        let key = Some(self.key.as_str()).filter(|key| !key.is_empty());
        let found = cx.service.schedules(&cx.caller, &cx.project, key, &page, cx.freshness).await?;
        let next = last_of_full(&page, &found).map(|last| last.id.to_string());
        let mut schedules = found.into_iter().map(|view| schedule(cx, view)).collect();
        let next = cut(cx.response_bytes_max, &mut schedules).map(|last| last.id.clone()).or(next);
        Ok(ListSchedulesResponse { schedules, next })
    }
}

impl Handler for GetScheduleRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let id = resolve(cx, &self.schedule).await?;
        Ok(schedule(cx, cx.service.schedule(&cx.caller, &cx.project, id, cx.freshness).await?))
    }
}

impl Handler for UpdateScheduleRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let (id, given) = (resolve(cx, &self.schedule).await?, self.asked.unwrap_or_default());
        let keeps_start = given.start_at_ms.is_none();
        let mut asked = new_schedule(given, &cx.service.quota(&cx.project)?)?;
        super::payloads::check(cx, &asked.task.code, &asked.task.payload)?;
        if keeps_start {
            let old = cx.service.schedule_to_update(&cx.caller, &cx.project, id).await?.asked;
            let is_once = asked.timetable == Timetable::Once;
            asked.start = old.requested_start.filter(|_| !is_once).unwrap_or(old.start);
        }
        cx.service.update_schedule(&cx.caller, &cx.project, id, asked, cx.key()).await?;
        Ok(UpdateScheduleResponse {})
    }
}

impl Handler for PatchScheduleRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let id = resolve(cx, &self.schedule).await?;
        let old = cx.service.schedule_to_update(&cx.caller, &cx.project, id).await?;
        let asked = patched_schedule(self, old, &cx.service.quota(&cx.project)?)?;
        super::payloads::check(cx, &asked.task.code, &asked.task.payload)?;
        cx.service.update_schedule(&cx.caller, &cx.project, id, asked, cx.key()).await?;
        Ok(UpdateScheduleResponse {})
    }
}

impl Handler for PauseScheduleRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let id = resolve(cx, &self.schedule).await?;
        cx.service.pause_schedule(&cx.caller, &cx.project, id, true, cx.key()).await?;
        Ok(PauseScheduleResponse {})
    }
}

impl Handler for ResumeScheduleRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let id = resolve(cx, &self.schedule).await?;
        cx.service.pause_schedule(&cx.caller, &cx.project, id, false, cx.key()).await?;
        Ok(ResumeScheduleResponse {})
    }
}

impl Handler for RunScheduleRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let id = resolve(cx, &self.schedule).await?;
        let task = cx.service.run_schedule(&cx.caller, &cx.project, id, cx.key()).await?;
        Ok(RunScheduleResponse { id: task.to_string() })
    }
}

fn preview_count(given: u32) -> Result<u32, Refusal> {
    number("count", given, PREVIEW_RUNS_DEFAULT, PREVIEW_RUNS_MAX)
}

fn shown_preview(runs: Vec<UpcomingRun>) -> SchedulePreview {
    let run = |run: UpcomingRun| v1::UpcomingRun { at_ms: run.at.0, local_time: run.local_time };
    SchedulePreview { runs: runs.into_iter().map(run).collect() }
}

impl Handler for PreviewScheduleRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let id = resolve(cx, &self.schedule).await?;
        let count = preview_count(self.count)?;
        Ok(shown_preview(
            cx.service.preview_schedule(&cx.caller, &cx.project, id, count, cx.freshness).await?,
        ))
    }
}

impl Handler for PreviewTimetableRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let timetable =
            timetable(self.every_ms.map(Millis), self.cron.as_deref(), &self.time_zone)?;
        let start = moment("start_at_ms", self.start_at_ms)?.unwrap_or(Millis::ZERO);
        let period = (start, moment("end_at_ms", self.end_at_ms)?);
        let count = self.runs_max.unwrap_or(u64::MAX).min(preview_count(self.count)?.into());
        Ok(shown_preview(cx.service.preview_timetable(
            &cx.caller,
            &cx.project,
            &timetable,
            period,
            count,
        )?))
    }
}

impl Handler for CancelScheduleRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let id = resolve(cx, &self.schedule).await?;
        cx.service.cancel_schedule(&cx.caller, &cx.project, id, cx.key()).await?;
        Ok(CancelScheduleResponse {})
    }
}

impl Handler for v1::DeleteScheduleRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let id = resolve(cx, &self.schedule).await?;
        cx.service.delete_schedule(&cx.caller, &cx.project, id, cx.key()).await?;
        Ok(v1::DeleteScheduleResponse {})
    }
}
