//! Task groups: create, fill, seal, cancel, retry, delete and read.

use std::str::FromStr;

use bessemer_model::limits::{
    TASK_GROUP_PAGE_DEFAULT, TASK_GROUP_PAGE_MAX, TASK_GROUP_SEAL_DEFAULT,
};
use bessemer_model::work::WayIn;
use bessemer_model::work::task_group::{
    CallbackOptions, GroupOutcome, GroupRef, GroupState, MemberState, NewGroup, NewMember,
    TaskGroupCommand, TaskGroupId,
};
use bessemer_model::{CodeName, Millis, TaskId};
use bessemer_service::{Caller, GroupRow, MemberQuery, MemberView};
use bessemer_wire_core::v1::{self, TaskGroup, TaskGroupMemberState, TaskGroupState};

use super::new_task::{destination, new_task, sender, shown_destination};
use super::tasks::{handed_to, times};
use super::{Handled, Handler, listed, page};
use crate::arguments;
use crate::names::number;
use crate::pipeline::Context;
use crate::respond::Refusal;

fn new_members(
    cx: &Context,
    given: Vec<v1::NewTaskGroupMember>,
) -> Result<Vec<NewMember>, Refusal> {
    let quota = cx.service.quota(&cx.project)?;
    let member = |given: v1::NewTaskGroupMember| {
        let task = new_task(given.task.unwrap_or_default(), &quota)?;
        super::payloads::check(cx, &task.code, &task.payload)?;
        Ok(NewMember { name: given.name.into(), task })
    };
    given.into_iter().map(member).collect()
}

/// For a command whose response has the group. A repeated request may find it deleted.
async fn change(
    cx: &Context,
    caller: &Caller,
    name: &str,
    command: TaskGroupCommand,
) -> Result<(GroupOutcome, TaskGroup), Refusal> {
    let (outcome, row) =
        cx.service.change_task_group(caller, &cx.project, command, cx.key()).await?;
    Ok((outcome, shown(row.ok_or_else(|| GroupRef::named(name).missing())?)))
}

impl Handler for v1::CreateTaskGroupRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let mut group = NewGroup {
            name: self.name.as_str().into(),
            then: None,
            payload: self.then_payload.into(),
            callback_on_success: self.callback_on_success,
            seal_within: self.seal_within_ms.map_or(TASK_GROUP_SEAL_DEFAULT, Millis),
            trace: None,
            callback_options: CallbackOptions {
                accepts_unknown: self.then_accept_unknown,
                inherited_key: self.then_inherited_key.into(),
            },
        };
        if let Some(given) = self.then {
            group.set_callback(destination("then", given, WayIn::Callback)?);
        }
        let caller = sender(&cx.caller, self.outbox);
        let (members, seal) = (new_members(cx, self.tasks)?, self.seal);
        let all_accept = members.iter().all(|member| member.task.options.accepts_unknown);
        let command = TaskGroupCommand::Create { group, members, seal };
        let (outcome, group) =
            change(cx, &caller, &self.name, command).await.map_err(|error| match error {
                // If it is the callback that is missing, `accept_unknown` does not help.
                Refusal::Service(error) if !all_accept => Refusal::of_submit(error),
                error => error,
            })?;
        let ids = outcome.tasks.iter().map(TaskId::to_string).collect();
        Ok(v1::CreateTaskGroupResponse { group: Some(group), created: outcome.created, ids })
    }
}

impl Handler for v1::AddTaskGroupMembersRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let (group, members) = (GroupRef::named(&self.group), new_members(cx, self.tasks)?);
        let command = TaskGroupCommand::Add { group, members, seal: self.seal };
        let (outcome, _) = cx
            .service
            .change_task_group(&sender(&cx.caller, self.outbox), &cx.project, command, cx.key())
            .await
            .map_err(Refusal::of_submit)?;
        let ids = outcome.tasks.iter().map(TaskId::to_string).collect();
        Ok(v1::AddTaskGroupMembersResponse { ids })
    }
}

impl Handler for v1::SealTaskGroupRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let group = GroupRef::named(&self.group);
        let command = TaskGroupCommand::Add { group, members: Vec::new(), seal: true };
        Ok(change(cx, &cx.caller, &self.group, command).await?.1)
    }
}

impl Handler for v1::CancelTaskGroupRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let command = TaskGroupCommand::Cancel { group: GroupRef::named(&self.group) };
        Ok(change(cx, &cx.caller, &self.group, command).await?.1)
    }
}

impl Handler for v1::RetryTaskGroupRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let command = TaskGroupCommand::Retry { group: GroupRef::named(&self.group) };
        let (outcome, group) = change(cx, &cx.caller, &self.group, command).await?;
        Ok(v1::RetryTaskGroupResponse { group: Some(group), created: outcome.created })
    }
}

impl Handler for v1::DeleteTaskGroupRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let command = TaskGroupCommand::Delete { group: GroupRef::named(&self.group) };
        cx.service.change_task_group(&cx.caller, &cx.project, command, cx.key()).await?;
        Ok(v1::DeleteTaskGroupResponse {})
    }
}

impl Handler for v1::GetTaskGroupRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let wait = Millis(self.wait_ms);
        let found = cx.service.task_group(&cx.caller, &cx.project, &self.group, wait, cx.freshness);
        shown_with_wait(cx, found.await?)
    }
}

impl Handler for v1::ListTaskGroupsRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let page = page(cursor(&self.previous)?.map(TaskGroupId), self.per_page)?;
        let wanted = listed::<TaskGroupState>("state", self.state)?;
        let state = GroupState::ALL.into_iter().find(|state| Some(shown_state(*state)) == wanted);
        let (rows, next) =
            cx.service.task_groups(&cx.caller, &cx.project, state, &page, cx.freshness).await?;
        let groups =
            rows.into_iter().map(|row| shown_with_wait(cx, row)).collect::<Result<_, _>>()?;
        Ok(v1::ListTaskGroupsResponse { groups, next: next.map(|id| id.0.to_string()) })
    }
}

impl Handler for v1::ListTaskGroupMembersRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let wanted = listed::<TaskGroupMemberState>("state", self.state)?;
        let count =
            number("per_page", self.per_page, TASK_GROUP_PAGE_DEFAULT, TASK_GROUP_PAGE_MAX)?;
        let query = MemberQuery {
            from: cursor::<u32>(&self.previous)?.map_or(0, |index| index.saturating_add(1)),
            count: count as usize,
            state: MemberState::ALL.into_iter().find(|it| Some(shown_member_state(*it)) == wanted),
            with_results: self.results,
        };
        let page = cx
            .service
            .task_group_members(&cx.caller, &cx.project, &self.group, &query, cx.freshness)
            .await?;
        let next = page.members.last().filter(|_| page.has_more).map(|last| last.index.to_string());
        let tasks = page.members.iter().filter(|_| self.arguments).map(|it| it.row.task).collect();
        let payloads = cx.service.payload_starts(&cx.caller, &cx.project, tasks).await?;
        let member = |it: MemberView| v1::TaskGroupMember {
            arguments: payloads.get(&it.row.task).map(|(_, payload)| arguments::shown(payload)),
            times: payloads.get(&it.row.task).map(|(task, _)| times(task)),
            ..shown_member(it)
        };
        let members = page.members.into_iter().map(member).collect();
        Ok(v1::ListTaskGroupMembersResponse { members, next })
    }
}

fn cursor<T: FromStr>(previous: &str) -> Result<Option<T>, Refusal> {
    let invalid = |_| Refusal::Bad("previous must be the `next` of an earlier response".into());
    (!previous.is_empty()).then(|| previous.parse().map_err(invalid)).transpose()
}

fn shown_with_wait(cx: &Context, row: GroupRow) -> Result<TaskGroup, Refusal> {
    let wait = cx.service.wait_name(&cx.caller, &cx.project, &row)?.map(Into::into);
    Ok(TaskGroup { wait, ..shown(row) })
}

fn shown(row: GroupRow) -> TaskGroup {
    let uncopied = row.retry.progress.map_or(0, |it| it.total.saturating_sub(row.counts.total()));
    TaskGroup {
        name: row.name.into(),
        state: shown_state(row.state).into(),
        message: row.message.into(),
        total: row.counts.total() + uncopied,
        pending: row.counts.pending + uncopied,
        complete: row.counts.complete,
        failed: row.counts.failed,
        cancelled: row.counts.cancelled,
        results_dropped: row.results_dropped,
        then: row.then.map(shown_destination),
        callback_on_success: row.callback_on_success,
        callback: row.callback.map(handed_to),
        codes: row.codes.iter().map(CodeName::to_string).collect(),
        retry_of: row.retry.of.map(|group| group.name.into()).unwrap_or_default(),
        retried_as: row.retry.by.map(|group| group.name.into()).unwrap_or_default(),
        not_rerun: row.retry.not_rerun,
        preparing: row.retry.progress.is_some(),
        created_at_ms: row.created_at.0,
        started_by: row.started_by.map(|id| id.to_string()),
        wait: None,
        seal_by_ms: (row.state == GroupState::Open).then_some(row.seal_by.0),
        ended_at_ms: row.ended_at.map(|at| at.0),
    }
}

fn shown_member(MemberView { index, row, result }: MemberView) -> v1::TaskGroupMember {
    v1::TaskGroupMember {
        index,
        name: row.name.into(),
        task: row.task.to_string(),
        code: row.code.to_string(),
        state: shown_member_state(row.state).into(),
        summary: bessemer_model::work::failure::summary(&row.message),
        message: bessemer_model::work::failure::shown(&row.message),
        result: result.map(Into::into),
        result_dropped: row.is_result_dropped,
        arguments: None,
        times: None,
    }
}

fn shown_state(state: GroupState) -> TaskGroupState {
    match state {
        GroupState::Open => TaskGroupState::Open,
        GroupState::Sealed => TaskGroupState::Sealed,
        GroupState::Complete => TaskGroupState::Complete,
        GroupState::Failed => TaskGroupState::Failed,
        GroupState::Cancelled => TaskGroupState::Cancelled,
    }
}

fn shown_member_state(state: MemberState) -> TaskGroupMemberState {
    match state {
        MemberState::Pending => TaskGroupMemberState::Pending,
        MemberState::Complete => TaskGroupMemberState::Complete,
        MemberState::Failed => TaskGroupMemberState::Failed,
        MemberState::Cancelled => TaskGroupMemberState::Cancelled,
    }
}
