//! Lists of tasks, and their failures grouped by cause.

use std::ops::RangeInclusive;

use bessemer_model::work::failure;
use bessemer_model::{CodeName, Millis, PoolName, RunnerId};
use bessemer_service::{Cause, FailureGroup, FoundTask, ListTasks, StateSet, TaskSearch};
use bessemer_wire_core::v1::{
    FailureVersion, ListTaskFailuresRequest, ListTaskFailuresResponse, ListTasksRequest,
    ListTasksResponse, Task, TaskFailureGroup, TaskState, TaskTry,
};

use super::schedules::resolve_given;
use super::search::{matcher, shown_excerpt};
use super::tasks::{asked_state, shown_state, task};
use super::{Handled, Handler, listed, page};
use crate::arguments;
use crate::names::{moment, number, task_id};
use crate::pipeline::Context;
use crate::respond::Refusal;

fn end_times(request: &ListTasksRequest) -> Result<Option<RangeInclusive<Millis>>, Refusal> {
    let from = moment("ended_from_ms", request.ended_from_ms)?;
    let to = moment("ended_to_ms", request.ended_to_ms)?;
    let times = from.unwrap_or(Millis::ZERO)..=to.unwrap_or(Millis(u64::MAX));
    if times.is_empty() {
        return Err(Refusal::Bad("The range of end times starts after it ends".into()));
    }
    Ok(from.or(to).map(|_| times))
}

async fn search(cx: &Context, request: ListTasksRequest) -> Result<TaskSearch, Refusal> {
    let schedule = resolve_given(cx, &request.schedule).await?;
    let (ended, text) = (end_times(&request)?, matcher(&request.search)?);
    let mut states = StateSet::default();
    for given in request.states {
        states = listed("states", given)?.map_or(states, |given| states.with(asked_state(given)));
    }
    if request.suspended {
        states = states.with(asked_state(TaskState::Delayed));
    }
    let given = |text: String| (!text.is_empty()).then_some(text);
    let cause = given(request.cause).map(|text| {
        let why = "cause must be 16 hex digits, as `bessemer task failures` shows them";
        Cause::parse(&text).ok_or_else(|| Refusal::Bad(why.into()))
    });
    let most = TaskSearch::EXAMINE_MAX as u32;
    let asked = number("examine_max", request.examine_max, most, most)? as usize;
    Ok(TaskSearch {
        list: ListTasks {
            code: given(request.code).map(CodeName::new),
            pool: given(request.pool).map(PoolName::new),
            label: given(request.label),
            from: moment("from_ms", request.from_ms)?.unwrap_or(Millis::ZERO),
            to: moment("to_ms", request.to_ms)?.unwrap_or(Millis(u64::MAX)),
            states,
            page: page(given(request.previous).map(|id| task_id(&id)), request.per_page)?,
        },
        cause: cause.transpose()?,
        schedule,
        key: given(request.key),
        runner: given(request.runner).map(RunnerId::new),
        application: given(request.application),
        version: given(request.version),
        not_retried: request.not_retried,
        jobs: request.jobs,
        no_children: request.no_children,
        suspended: request.suspended,
        examine_max: if text.is_some() { asked.min(TaskSearch::SLICE_MAX) } else { asked },
        ended,
        text,
        preview: request.preview,
    })
}

fn found_task(found: FoundTask) -> Task {
    let excerpt = found.excerpt.map(shown_excerpt);
    let arguments = found.preview.as_ref().and_then(|text| arguments::of_payload(text.as_bytes()));
    let earlier_tries = found.earlier_tries.iter().map(|it| TaskTry {
        id: it.id.to_string(),
        state: shown_state(it.state).into(),
        summary: failure::summary(&it.message),
    });
    let earlier_tries = earlier_tries.collect();
    Task { payload_preview: found.preview, arguments, excerpt, earlier_tries, ..task(found.task) }
}

impl Handler for ListTasksRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let search = search(cx, self).await?;
        let found = cx.service.search_tasks(&cx.caller, &cx.project, &search, cx.freshness).await?;
        let is_counted = search.preview || search.text.is_some() || search.ended.is_some();
        Ok(ListTasksResponse {
            tasks: found.tasks.into_iter().map(found_task).collect(),
            next: found.next.map(|id| id.to_string()),
            examined: is_counted.then_some(found.examined),
        })
    }
}

fn group(group: FailureGroup) -> TaskFailureGroup {
    let versions = group.versions.iter().map(|version| FailureVersion {
        application: version.id.application().into(),
        version: version.id.name().into(),
        count: version.count,
        first_at_ms: version.first_at.0,
    });
    TaskFailureGroup {
        versions: versions.collect(),
        cause: group.cause.to_string(),
        code: group.example.code_name.to_string(),
        state: shown_state(group.example.state).into(),
        summary: failure::summary(&group.example.message),
        message: failure::shown(&group.example.message),
        count: group.count,
        first_at_ms: group.first_at.0,
        last_at_ms: group.last_at.0,
        example_task: group.example.id.to_string(),
        last_line: group.last_line,
    }
}

impl Handler for ListTaskFailuresRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let request = ListTasksRequest {
            previous: self.previous,
            code: self.code,
            pool: self.pool,
            label: self.label,
            schedule: self.schedule,
            from_ms: self.from_ms,
            to_ms: self.to_ms,
            not_retried: self.not_retried,
            ended_from_ms: self.ended_from_ms,
            ended_to_ms: self.ended_to_ms,
            application: self.application,
            version: self.version,
            examine_max: TaskSearch::SLICE_MAX as u32,
            ..Default::default()
        };
        let search = search(cx, request).await?;
        let found =
            cx.service.task_failures(&cx.caller, &cx.project, &search, cx.freshness).await?;
        Ok(ListTaskFailuresResponse {
            groups: found.groups.into_iter().map(group).collect(),
            examined: found.examined,
            partial: found.next.is_some(),
            next: found.next.map(|id| id.to_string()),
        })
    }
}
