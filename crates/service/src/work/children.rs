//! Keeps a loop of waits for child tasks cheap, although each resumption replays the whole loop.
//!
//! A replay gets the children's outcomes with the journal, and a parent whose replay is long is not
//! suspended for children that end soon.
//! Invariant: a parent keeps its slot only while each of its pending children has a slot too.

use std::time::Duration;

use bessemer_engine::read_steps::{self, RunningChildren};
use bessemer_engine::read_task_groups::{self, MemberQuery, MemberView};
use bessemer_engine::read_work::{self, TaskView};
use bessemer_model::work::step::{Step, StepKind, StepState};
use bessemer_model::work::task_group::{GroupRef, GroupState, MemberState};
use bessemer_model::{Millis, ProjectId, TaskId};

use super::Subject;
use super::task_groups::readable_members;
use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::{Freshness, Service};

/// A larger group costs more than the requests or the suspension that it would save.
const CHILDREN_MAX: u32 = 100;
/// What a child counts besides its texts.
const CHILD_OVERHEAD_BYTES: usize = 128;
/// A shorter journal is replayed at almost no cost.
const HOLD_STEPS_MIN: u32 = 10;
/// A parent is held longer the more a replay would cost.
const HOLD_PER_STEP: Millis = Millis(2);
const HOLD_MAX: Millis = Millis(250);
/// An older attempt is suspended, so that a loop delays neither a drain nor a new revision.
const HOLD_ATTEMPT_MAX: Millis = Millis::from_secs(1);
/// Holding uses at most this part of the attempt's timeout, and of the wait's.
const HOLD_TIMEOUT_DIVISOR: u64 = 10;

/// A member of the group of a wait that is done.
pub struct Child {
    pub member: MemberView,
    /// Its task if that is retained, unless the member has completed.
    pub failed: Option<TaskView>,
    /// The document of that task's exception.
    pub error: Option<Vec<u8>>,
}

impl Child {
    fn bytes(&self) -> usize {
        let MemberView { row, result, .. } = &self.member;
        let bodies = result.iter().chain(&self.error).map(Vec::len).sum::<usize>();
        CHILD_OVERHEAD_BYTES + row.name.len() + row.code.as_str().len() + row.message.len() + bodies
    }
}

impl Service {
    /// All children of a wait that is done, from this node's state. Empty if they exceed
    /// `bytes_left`, which it reduces, or in any case that the caller must learn from the group.
    pub fn children(
        &self,
        caller: &Caller,
        project: &ProjectId,
        step: &Step,
        bytes_left: &mut usize,
    ) -> Result<Vec<Child>, ServiceError> {
        if (step.kind, step.state) != (StepKind::Tasks, StepState::Done) || *bytes_left == 0 {
            return Ok(Vec::new());
        }
        let page = self.look(project, |rows| {
            let row = read_task_groups::group(rows, project, &GroupRef::named(&step.group))?
                .filter(|it| it.state == GroupState::Complete && it.counts.total() <= CHILDREN_MAX);
            let count = CHILDREN_MAX as usize;
            let query = MemberQuery { from: 0, count, state: None, with_results: true };
            let read =
                |row| readable_members(rows, caller, project, &row, &query, Freshness::Stale);
            row.map(read).transpose()
        });
        let page = match page {
            Ok(None) | Err(ServiceError::Forbidden(_)) => return Ok(Vec::new()),
            Ok(Some(page)) => page,
            Err(error) => return Err(error),
        };
        let mut children = Vec::new();
        for member in page.members {
            let child = self.child(caller, project, member)?;
            *bytes_left = bytes_left.saturating_sub(child.bytes());
            children.push(child);
        }
        Ok(if page.has_more || *bytes_left == 0 { Vec::new() } else { children })
    }

    fn child(
        &self,
        caller: &Caller,
        project: &ProjectId,
        member: MemberView,
    ) -> Result<Child, ServiceError> {
        if member.row.state == MemberState::Complete {
            return Ok(Child { member, failed: None, error: None });
        }
        let failed = self.look(project, |rows| read_work::task(rows, project, member.row.task))?;
        let failed = failed.filter(|task| caller.sees(task.code_name.as_str()));
        let error = failed.as_ref().map(|task| self.task_error(project, task)).transpose()?;
        Ok(Child { member, failed, error: error.flatten() })
    }

    /// Delays a wait for `group` while its members are running, for up to `HOLD_MAX`. If they end
    /// meanwhile, the wait is done at once, and the parent's attempt continues.
    pub(super) async fn hold_for_children(
        &self,
        project: &ProjectId,
        parent: TaskId,
        group: &str,
        timeout: Millis,
    ) -> Result<(), ServiceError> {
        let read = || {
            self.look(project, |rows| {
                read_steps::running_children(rows, project, parent, group, CHILDREN_MAX)
            })
        };
        let Some(running) = read()? else { return Ok(()) };
        let now = self.groups.of_project(project).consensus.log_time();
        let until = self.runtime.elapsed() + hold_time(&running, timeout, now);
        let tasks = running.children.into_iter().chain([parent]).map(Subject::Task);
        let watch = self.watched.watch_all(tasks.chain([running.group.into()]).collect());
        loop {
            let left = until.saturating_sub(self.runtime.elapsed());
            if left.is_zero() || self.shutting_down() || read()?.is_none() {
                return Ok(());
            }
            self.news(&watch, left).await;
        }
    }
}

fn hold_time(parent: &RunningChildren, wait_timeout: Millis, now: Millis) -> Duration {
    if parent.steps < HOLD_STEPS_MIN {
        return Duration::ZERO;
    }
    let attempt_ms = HOLD_ATTEMPT_MAX.0.min(parent.timeout.0 / HOLD_TIMEOUT_DIVISOR);
    let ms = (u64::from(parent.steps) * HOLD_PER_STEP.0)
        .min(HOLD_MAX.0)
        .min(wait_timeout.0 / HOLD_TIMEOUT_DIVISOR)
        .min(attempt_ms.saturating_sub(now.0.saturating_sub(parent.assigned_at.0)));
    Duration::from_millis(ms)
}

#[cfg(test)]
mod tests {
    use bessemer_model::work::task_group::TaskGroupId;

    use super::*;

    #[test]
    fn a_hold_grows_with_the_journal_and_spares_the_timeouts() {
        let hold = |steps, age: u64, attempt_timeout, wait_timeout| {
            let parent = RunningChildren {
                group: TaskGroupId(1),
                children: Vec::new(),
                steps,
                assigned_at: Millis(5000),
                timeout: Millis(attempt_timeout),
            };
            hold_time(&parent, Millis(wait_timeout), Millis(5000 + age)).as_millis()
        };
        assert_eq!([9, 10, 1000].map(|steps| hold(steps, 0, 60_000, 60_000)), [0, 20, 250]);
        assert_eq!([900, 1000, 2000].map(|age| hold(1000, age, 60_000, 60_000)), [100, 0, 0]);
        assert_eq!(hold(1000, 70, 1000, 60_000), 30);
        assert_eq!([0, 500].map(|wait| hold(1000, 0, 60_000, wait)), [0, 50]);
    }
}
