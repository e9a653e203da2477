//! Schedules: create, update, look, list, pause, run now, cancel.

use bessemer_engine::read_work::{self, Page, ScheduleView};
use bessemer_model::limits::{CRON_BYTES_MAX, TIME_ZONE_BYTES_MAX};
use bessemer_model::rejection::Named;
use bessemer_model::work::{NewSchedule, Timetable};
use bessemer_model::{
    Command, Millis, Outcome, ProjectId, Rejection, ScheduleId, ScopedAction, TaskId, WorkCommand,
    WorkOutcome,
};
use bessemer_timetable as timetable;

use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::listing::{matching, visible};
use crate::service::{Freshness, Service, keyed, mismatched};
use crate::work::tasks::submitted;

/// The timetable for a cron expression as a user wrote it; `time_zone` may be empty.
/// Refuses one that would run at other times than it suggests: `TimetableInvalid`.
pub fn parse_cron(expression: &str, time_zone: &str) -> Result<Timetable, Rejection> {
    if expression.len() > CRON_BYTES_MAX {
        let (bytes, bytes_max) = (expression.len() as u64, CRON_BYTES_MAX as u64);
        return Err(Rejection::LengthOutOfRange { what: Named::Cron, bytes, bytes_max });
    }
    let parsed = timetable::parse(expression, time_zone);
    parsed.map_err(|why| Rejection::TimetableInvalid { why: why.to_string().into() })
}

impl Service {
    /// What schedules go by: log time of the project's group, or the wall clock when nothing was stamped for a
    /// while.
    pub fn now(&self, project: &ProjectId) -> Millis {
        let stamped = self.groups.of_project(project).consensus.log_time();
        stamped.max(Millis(self.runtime.wall_ms()))
    }

    /// Makes 1..=100 schedules, all or none; ids in their order. Those of cron expressions begin with the
    /// first slot at their `start` or later.
    ///
    /// Refuses an expression or a time zone that cannot be read, or never comes true: `TimetableInvalid`.
    pub async fn create_schedules(
        &self,
        caller: &Caller,
        project: &ProjectId,
        schedules: Vec<NewSchedule>,
        key: Option<&str>,
    ) -> Result<Vec<ScheduleId>, ServiceError> {
        let now = self.now(project);
        let first = schedules.iter().map(|schedule| first_slot(schedule, now));
        let first = first.collect::<Result<Vec<Millis>, Rejection>>()?;
        // One that is sent again is the same, whatever the first slot is by then.
        let command = WorkCommand::CreateSchedules { schedules };
        let mut request = keyed(project, Command::Work(command), key);
        if let Command::Work(WorkCommand::CreateSchedules { schedules }) = &mut request.command {
            for (schedule, first) in schedules.iter_mut().zip(first) {
                start_at(schedule, first);
            }
        }
        match self.hand_in(caller, request).await? {
            Outcome::Work(WorkOutcome::Scheduled { ids }) => Ok(ids),
            _ => mismatched("CreateSchedules"),
        }
    }

    /// Has a schedule do from now on what is asked for. One that has begun keeps its rhythm, if `start` is past.
    ///
    /// Refuses what `create_schedules` refuses, and a schedule that has ended: `TimetableInvalid`.
    pub async fn update_schedule(
        &self,
        caller: &Caller,
        project: &ProjectId,
        schedule: ScheduleId,
        asked: NewSchedule,
        key: Option<&str>,
    ) -> Result<(), ServiceError> {
        let first = first_slot(&asked, self.now(project))?;
        let command = WorkCommand::UpdateSchedule { schedule, asked: Box::new(asked) };
        let mut request = keyed(project, Command::Work(command), key);
        if let Command::Work(WorkCommand::UpdateSchedule { asked, .. }) = &mut request.command {
            start_at(asked, first);
        }
        match self.hand_in(caller, request).await? {
            Outcome::Done => Ok(()),
            _ => mismatched("UpdateSchedule"),
        }
    }

    /// Pauses or resumes a schedule. Refuses one that has ended: `TimetableInvalid`.
    pub async fn pause_schedule(
        &self,
        caller: &Caller,
        project: &ProjectId,
        schedule: ScheduleId,
        paused: bool,
        key: Option<&str>,
    ) -> Result<(), ServiceError> {
        self.do_work(caller, project, WorkCommand::PauseSchedule { schedule, paused }, key).await
    }

    /// Creates the schedule's task now. Refuses: `ScheduleBusy`.
    pub async fn run_schedule(
        &self,
        caller: &Caller,
        project: &ProjectId,
        schedule: ScheduleId,
        key: Option<&str>,
    ) -> Result<TaskId, ServiceError> {
        let outcome =
            self.work(caller, project, WorkCommand::RunSchedule { schedule }, key).await?;
        Ok(submitted(outcome)?.remove(0))
    }

    /// The id that `text` is or names. An unknown name gives an id that no schedule has. The use
    /// case that gets the id authorizes the caller.
    pub async fn resolve_schedule(
        &self,
        project: &ProjectId,
        text: &str,
        freshness: Freshness,
    ) -> Result<ScheduleId, ServiceError> {
        if let Ok(id) = text.parse() {
            return Ok(id);
        }
        self.catch_up_for(project, freshness).await?;
        let found = self.look(project, |rows| read_work::named_schedule(rows, project, text))?;
        Ok(found.unwrap_or(ScheduleId(0)))
    }

    pub async fn schedule(
        &self,
        caller: &Caller,
        project: &ProjectId,
        id: ScheduleId,
        freshness: Freshness,
    ) -> Result<ScheduleView, ServiceError> {
        self.schedule_for(caller, ScopedAction::Read, project, id, freshness).await
    }

    /// `schedule`, for an update that keeps some of its fields. Needs `manage` instead of `read`.
    pub async fn schedule_to_update(
        &self,
        caller: &Caller,
        project: &ProjectId,
        id: ScheduleId,
    ) -> Result<ScheduleView, ServiceError> {
        let found = self.schedule_for(
            caller,
            ScopedAction::ManageFunctions,
            project,
            id,
            Freshness::Current,
        );
        self.audit_if_denied(caller, project, "update_schedule", id, found.await).await
    }

    async fn schedule_for(
        &self,
        caller: &Caller,
        action: ScopedAction,
        project: &ProjectId,
        id: ScheduleId,
        freshness: Freshness,
    ) -> Result<ScheduleView, ServiceError> {
        caller.check(action, project, None, freshness)?;
        let view = self.view(project, freshness).await?;
        self.project_exists(view.as_ref(), project)?;
        let found = read_work::schedule(view.as_ref(), project, id)?;
        let found = found.ok_or(Rejection::ScheduleMissing { schedule: id })?;
        caller.check_found(action, project, found.asked.task.code.as_str(), freshness)?;
        Ok(found)
    }

    /// Schedules, the oldest first. With `key`, only those whose tasks have it.
    pub async fn schedules(
        &self,
        caller: &Caller,
        project: &ProjectId,
        key: Option<&str>,
        page: &Page<ScheduleId>,
        freshness: Freshness,
    ) -> Result<Vec<ScheduleView>, ServiceError> {
        caller.may_read_some(project, freshness)?;
        let view = self.view(project, freshness).await?;
        self.project_exists(view.as_ref(), project)?;
        let list =
            |page: &Page<ScheduleId>| read_work::list_schedules(view.as_ref(), project, page);
        let Some(key) = key else {
            return Ok(visible(caller, page, list, |one| (one.id, one.asked.task.code.as_str()))?);
        };
        let wanted = |ScheduleView { asked: NewSchedule { task, .. }, .. }: &ScheduleView| {
            let keys = [&task.options.key, &task.options.inherited_key];
            keys.into_iter().find(|it| !it.is_empty()).is_some_and(|it| **it == *key)
                && caller.sees(task.code.as_str())
        };
        Ok(matching(page, list, |one| one.id, wanted)?)
    }

    pub async fn delete_schedule(
        &self,
        caller: &Caller,
        project: &ProjectId,
        schedule: ScheduleId,
        key: Option<&str>,
    ) -> Result<(), ServiceError> {
        self.do_work(caller, project, WorkCommand::DeleteSchedule { schedule }, key).await
    }

    pub async fn cancel_schedule(
        &self,
        caller: &Caller,
        project: &ProjectId,
        schedule: ScheduleId,
        key: Option<&str>,
    ) -> Result<(), ServiceError> {
        self.do_work(caller, project, WorkCommand::CancelSchedule { schedule }, key).await
    }
}

/// Where the schedule begins: what its timetable says, where that is an expression. Refuses one that never
/// runs.
fn first_slot(schedule: &NewSchedule, now: Millis) -> Result<Millis, Rejection> {
    let NewSchedule { start, timetable, end, runs_max, .. } = schedule;
    let invalid = |why: String| Rejection::TimetableInvalid { why: why.into() };
    if *runs_max == Some(0) {
        return Err(invalid(
            "The schedule would never run; set a run limit of at least 1, or none".into(),
        ));
    }
    let Timetable::Cron { expression, time_zone } = timetable else {
        if end.is_some_and(|end| end < now.max(*start)) {
            return Err(invalid("The schedule ends before its first run; set a later end".into()));
        }
        return Ok(*start);
    };
    if expression.len() > CRON_BYTES_MAX || time_zone.len() > TIME_ZONE_BYTES_MAX {
        // The log refuses it.
        return Ok(*start);
    }
    let first = timetable::first_slot(expression, time_zone, now.max(*start));
    let first = first.map_err(|why| invalid(why.to_string()))?;
    if end.is_some_and(|end| end < first) {
        return Err(invalid(format!("\"{expression}\" matches no time before the schedule's end")));
    }
    Ok(first)
}

/// Makes the first run the schedule's start, and records the start that was requested.
fn start_at(schedule: &mut NewSchedule, first: Millis) {
    let is_cron = matches!(schedule.timetable, Timetable::Cron { .. });
    schedule.requested_start = is_cron.then_some(schedule.start);
    schedule.start = first;
}
