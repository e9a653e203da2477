//! Task groups: their commands and reads, and who may use them.
//!
//! A group has no permission of its own. Adding to it or sealing it triggers its callback, so that
//! needs the permission to send there.
//! Invariant: a scoped caller's command names the group by the id that it was authorized for.

use std::time::Duration;

use bessemer_engine::read_task_groups::{self as reads, GroupRow, MemberPage, MemberQuery};
use bessemer_engine::read_work::{Page, TaskView};
use bessemer_model::ScopedAction::{Invoke, ManageFunctions, Post, Read};
use bessemer_model::limits::WAIT_MAX;
use bessemer_model::push::Destination;
use bessemer_model::work::task_group::{
    GroupLink, GroupOutcome, GroupRef, GroupState, OWN_GROUP, TaskGroupCommand, TaskGroupId,
};
use bessemer_model::{
    CodeName, Command, Millis, NotDone, Outcome, ProjectId, Rejection, Role, WorkCommand,
    WorkOutcome,
};
use bessemer_seam::kv::KvRead;

use crate::caller::Caller;
use crate::command_access::{may_invoke, may_send};
use crate::failure::ServiceError;
use crate::service::{Freshness, Service, keyed, mismatched};

/// No group has this id.
const NO_GROUP: TaskGroupId = TaskGroupId(0);
/// Unsuccessful members whose pools are read to authorize a scoped caller's retry.
const POOL_CHECKS_MAX: u32 = 10_000;

impl Service {
    /// Returns the outcome, and the group as it is afterwards unless it is deleted.
    pub async fn change_task_group(
        &self,
        caller: &Caller,
        project: &ProjectId,
        command: TaskGroupCommand,
        key: Option<&str>,
    ) -> Result<(GroupOutcome, Option<GroupRow>), ServiceError> {
        // The idempotency key covers the name as it was given, and not the id.
        let mut request =
            keyed(project, Command::Work(WorkCommand::TaskGroup(command.into())), key);
        if caller.permissions().is_some()
            && let Command::Work(WorkCommand::TaskGroup(command)) = &mut request.command
            && let TaskGroupCommand::Add { group, .. }
            | TaskGroupCommand::Cancel { group }
            | TaskGroupCommand::Retry { group }
            | TaskGroupCommand::Delete { group } = &mut **command
        {
            self.catch_up_for(project, Freshness::Current).await?;
            *group = resolve(caller, &group.name);
            let found = self.look(project, |rows| reads::group(rows, project, group))?;
            group.id = Some(found.map_or(NO_GROUP, |row| row.id));
        }
        let Outcome::Work(WorkOutcome::TaskGroup(outcome)) = self.hand_in(caller, request).await?
        else {
            mismatched("TaskGroup")
        };
        let row = self.look(project, |rows| reads::with_id(rows, outcome.id))?;
        Ok((outcome, row))
    }

    pub(crate) async fn authorize_task_group(
        &self,
        caller: &Caller,
        project: &ProjectId,
        command: &TaskGroupCommand,
    ) -> Result<(), ServiceError> {
        let (action, which) = match command {
            TaskGroupCommand::Create { group, .. } => (Invoke, GroupRef::named(&group.name)),
            TaskGroupCommand::Add { group, .. } => (Invoke, group.clone()),
            TaskGroupCommand::Cancel { group }
            | TaskGroupCommand::Retry { group }
            | TaskGroupCommand::Delete { group } => (ManageFunctions, group.clone()),
        };
        caller.check(action, project, None, Freshness::Current)?;
        if caller.permissions().is_none() {
            return Ok(());
        }
        for member in command.members() {
            crate::command_access::may_create(caller, project, &member.task)?;
        }
        match command {
            // The log rejects it if the group exists with another callback.
            TaskGroupCommand::Create { group, .. } => match &group.then {
                Some(to) => return may_send(caller, project, to),
                None => self.catch_up_for(project, Freshness::Current).await?,
            },
            _ if which.id.is_none() => return caller.may(project, Role::Member),
            _ => {}
        }
        let found = self.look(project, |rows| reads::group(rows, project, &which))?;
        let Some(row) = found else { return Ok(()) };
        let manages = |name| caller.may_do(ManageFunctions, project, name).is_ok();
        match command {
            TaskGroupCommand::Add { seal: false, .. } if link_to(caller, &row).is_some() => Ok(()),
            _ if action == Invoke => may_fill(caller, project, &row),
            TaskGroupCommand::Retry { .. } if names(&row).all(manages) => {
                self.may_run_again(caller, project, &row)
            }
            _ if names(&row).all(manages) => Ok(()),
            _ => caller.lacks_unnamed(ManageFunctions, "the group's callback and all its members"),
        }
    }

    /// Whether a scoped caller could submit what a retry of the group runs.
    fn may_run_again(
        &self,
        caller: &Caller,
        project: &ProjectId,
        row: &GroupRow,
    ) -> Result<(), ServiceError> {
        row.then.iter().try_for_each(|to| may_send(caller, project, to))?;
        row.codes.iter().try_for_each(|code| caller.may_do(Invoke, project, code.as_str()))?;
        // Otherwise members could be added or fail between this check and the command.
        if !row.state.has_ended() || row.counts.pending > 0 || row.retry.progress.is_some() {
            return Err(Rejection::TaskGroupBusy { group: row.name.clone() }.into());
        }
        if row.counts.failed + row.counts.cancelled > POOL_CHECKS_MAX {
            return caller.may(project, Role::Member);
        }
        for (code, pool) in self.look(project, |rows| reads::retry_pools(rows, row))? {
            if self.task_defaults(project, &code).pool.as_ref() != Some(&pool) {
                may_invoke(caller, project, &code, &pool)?;
            }
        }
        Ok(())
    }

    /// The group once it has ended, or as it is when `wait` is over.
    ///
    /// Refuses: `TaskGroupMissing`, `WaitOutOfRange` over `WAIT_MAX`, and as a long poll.
    pub async fn task_group(
        &self,
        caller: &Caller,
        project: &ProjectId,
        name: &str,
        wait: Millis,
        freshness: Freshness,
    ) -> Result<GroupRow, ServiceError> {
        caller.is_in(project)?;
        if wait > WAIT_MAX {
            return Err(ServiceError::WaitOutOfRange { max: Duration::from_millis(WAIT_MAX.0) });
        }
        let until = self.runtime.elapsed() + Duration::from_millis(wait.0);
        self.catch_up_for(project, freshness).await?;
        self.check_still_current(caller)?;
        let read = |which: &GroupRef| {
            self.look(project, |rows| self.visible_group(rows, caller, project, which))
        };
        let row = read(&resolve(caller, name))?;
        if wait == Millis::ZERO || row.state.has_ended() {
            return Ok(row);
        }
        let _seat = self.waiters.sit(project, self.waiters_max(project).await?)?;
        let watch = self.watched.watch(row.id);
        let which = GroupRef { name: row.name, id: Some(row.id) };
        loop {
            if self.shutting_down() {
                return Err(ServiceError::NotDone(NotDone::ShuttingDown));
            }
            let row = read(&which)?;
            self.check_still_current(caller)?;
            let left = until.saturating_sub(self.runtime.elapsed());
            if left.is_zero() || row.state.has_ended() {
                return Ok(row);
            }
            self.news(&watch, left).await;
        }
    }

    fn visible_group(
        &self,
        rows: &dyn KvRead,
        caller: &Caller,
        project: &ProjectId,
        which: &GroupRef,
    ) -> Result<GroupRow, ServiceError> {
        self.project_exists(rows, project)?;
        let row = reads::group(rows, project, which)?.ok_or_else(|| which.missing())?;
        if !sees_group(caller, &row)
            && link_to(caller, &row).is_none()
            && may_fill(caller, project, &row).is_err()
        {
            caller.lacks_unnamed(Read, "the group's callback or one of its members")?;
        }
        Ok(row)
    }

    /// The groups of a page that the caller may read, newest first, and where the next page starts.
    pub async fn task_groups(
        &self,
        caller: &Caller,
        project: &ProjectId,
        state: Option<GroupState>,
        page: &Page<TaskGroupId>,
        freshness: Freshness,
    ) -> Result<(Vec<GroupRow>, Option<TaskGroupId>), ServiceError> {
        caller.may_read_some(project, freshness)?;
        let view = self.view(project, freshness).await?;
        self.project_exists(view.as_ref(), project)?;
        let mut rows = reads::list(view.as_ref(), project, state, page.after, page.count)?;
        let next = rows.last().filter(|_| rows.len() == page.count).map(|row| row.id);
        rows.retain(|row| sees_group(caller, row));
        Ok((rows, next))
    }

    /// For the group's callback, and for callers who may read all its members.
    pub async fn task_group_members(
        &self,
        caller: &Caller,
        project: &ProjectId,
        name: &str,
        query: &MemberQuery,
        freshness: Freshness,
    ) -> Result<MemberPage, ServiceError> {
        caller.is_in(project)?;
        let view = self.view(project, freshness).await?;
        self.check_still_current(caller)?;
        let row = self.visible_group(view.as_ref(), caller, project, &resolve(caller, name))?;
        readable_members(view.as_ref(), caller, project, &row, query, freshness)
    }

    /// Names the task's group and what that waits for; empty without a group.
    pub fn task_group_hint(
        &self,
        project: &ProjectId,
        task: &TaskView,
    ) -> Result<String, ServiceError> {
        let Some(GroupLink { id, name, member }) = task.group.as_deref() else {
            return Ok(String::new());
        };
        let role = if member.is_some() { "a member" } else { "the callback" };
        let status = match self.look(project, |rows| reads::with_id(rows, *id))? {
            None => "was deleted".to_owned(),
            Some(GroupRow { retry: reads::GroupRetry { by: Some(retry), .. }, .. }) => {
                format!("was retried as {}", retry.name)
            }
            Some(GroupRow { state, counts, message, .. }) => {
                let pending = format!("{} of {} members", counts.pending, counts.total());
                match state {
                    GroupState::Open => format!("waits to be sealed, and for {pending}"),
                    GroupState::Sealed => format!("waits for {pending}"),
                    GroupState::Failed => format!("has failed. {message}"),
                    GroupState::Complete | GroupState::Cancelled => format!("is {}", state.name()),
                }
            }
        };
        Ok(format!("The task is {role} of the group {name}, which {status}"))
    }
}

/// Refuses all but the group's callback, and callers who may read all its members: `Forbidden`.
pub(super) fn readable_members(
    rows: &dyn KvRead,
    caller: &Caller,
    project: &ProjectId,
    row: &GroupRow,
    query: &MemberQuery,
    freshness: Freshness,
) -> Result<MemberPage, ServiceError> {
    if link_to(caller, row).is_none_or(|link| link.member.is_some()) {
        for code in &row.codes {
            caller.may_read_named(project, code.as_str(), freshness)?;
        }
    }
    let mut page = reads::members(rows, row, query)?;
    // A message quotes the task's log, which `invoke` does not reveal.
    for member in page.members.iter_mut().filter(|it| !caller.sees(it.row.code.as_str())) {
        member.row.message = "".into();
    }
    Ok(page)
}

fn own_link(caller: &Caller) -> Option<&GroupLink> {
    caller.attempt()?.group.as_deref()
}

fn link_to<'a>(caller: &'a Caller, row: &GroupRow) -> Option<&'a GroupLink> {
    own_link(caller).filter(|link| link.id == row.id)
}

fn resolve(caller: &Caller, name: &str) -> GroupRef {
    match own_link(caller).filter(|_| name == OWN_GROUP) {
        Some(link) => GroupRef { name: link.name.clone(), id: Some(link.id) },
        None => GroupRef::named(name),
    }
}

/// The callback's queue or code package, and the members' code packages.
fn names(row: &GroupRow) -> impl Iterator<Item = &str> {
    let callback = row.then.iter().map(|to| match to {
        Destination::Queue(queue) => queue.as_str(),
        Destination::Code(task) => task.code.as_str(),
    });
    callback.chain(row.codes.iter().map(CodeName::as_str))
}

/// Whether a list shows the group.
pub(crate) fn sees_group(caller: &Caller, row: &GroupRow) -> bool {
    caller.may_read_cluster().is_ok() || names(row).any(|name| caller.sees(name))
}

/// Whether the caller may add members and seal. The error does not reveal the group's settings.
fn may_fill(caller: &Caller, project: &ProjectId, row: &GroupRow) -> Result<(), ServiceError> {
    match &row.then {
        Some(to) => may_send(caller, project, to).or_else(|_| {
            let action = if matches!(to, Destination::Code(_)) { Invoke } else { Post };
            caller.lacks_unnamed(action, "the group's callback")
        }),
        None => caller
            .check(Invoke, project, names(row).next(), Freshness::Current)
            .or_else(|_| caller.lacks_unnamed(Invoke, "the group's first member")),
    }
}
