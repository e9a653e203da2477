//! Durable steps: reads and writes of a run's journal.
//!
//! Not here: who may write (`command_access.rs`).
//! Invariant: a caller who may only signal gets no value but the one that it sent.

use bessemer_engine::read_steps::{self, StepPage};
use bessemer_engine::read_task_groups::GroupRow;
use bessemer_engine::read_work;
use bessemer_model::work::step::{STEPS_MAX, Step, StepAction, StepCommand, StepKind};
use bessemer_model::{ProjectId, Rejection, TaskId, WorkCommand, WorkOutcome};

use crate::caller::{Caller, Denial};
use crate::failure::ServiceError;
use crate::service::{Freshness, Service, mismatched};

const RUN_PURPOSE: &str = "bessemer 2027-01-02 run name";

impl Caller {
    /// The number of the caller's attempt. Refuses all but the token of `task`: `Forbidden`.
    pub fn attempt_of(&self, task: TaskId) -> Result<u32, ServiceError> {
        let own = self.fence().filter(|own| own.task == task);
        own.map(|own| own.number).ok_or(ServiceError::Forbidden(Denial::AttemptRequired))
    }
}

impl Service {
    /// A page of the journal, oldest first, for the task itself and for callers who may read it.
    /// A task may come from `authenticate_locally`.
    pub async fn steps(
        &self,
        caller: &Caller,
        project: &ProjectId,
        task: TaskId,
        from: u32,
        freshness: Freshness,
    ) -> Result<StepPage, ServiceError> {
        caller.is_in(project)?;
        let own = caller.attempt().filter(|own| own.id.task == task);
        // A node that knows an attempt has applied all that was saved before its assignment.
        if caller.attempt().is_some() && (own.is_none() || freshness == Freshness::Current) {
            self.catch_up_for(project, Freshness::Current).await?;
            self.check_still_current(caller)?;
        }
        match own {
            // The log would refuse only the result, after the step has had its effects.
            Some(own) if own.messages.is_some() => {
                let why = "A queue worker cannot use steps. Submit a task that has them".into();
                return Err(Rejection::StepInvalid { why }.into());
            }
            Some(_) => {}
            None => drop(self.look_at_task(caller, project, task, freshness, |_, _| Ok(())).await?),
        }
        let count = STEPS_MAX as usize;
        let page =
            self.look(project, |rows| read_steps::steps(rows, project, task, from, count))?;
        Ok(page.ok_or(Rejection::TaskMissing { task })?)
    }

    /// The name of the wait for `group`, from this node's state, if the caller may read its task.
    pub fn wait_name(
        &self,
        caller: &Caller,
        project: &ProjectId,
        group: &GroupRow,
    ) -> Result<Option<Box<str>>, ServiceError> {
        if caller.may_read_some(project, Freshness::Stale).is_err() {
            return Ok(None);
        }
        let found = self.look(project, |rows| read_steps::wait_for(rows, project, group))?;
        Ok(found.filter(|(_, code)| caller.sees(code.as_str())).map(|(name, _)| name))
    }

    /// The text from which clients derive idempotency keys. Task ids alone would repeat in another
    /// cluster that calls the same external service. A restore keeps the text.
    pub async fn run_name(&self, project: &ProjectId, run: TaskId) -> Result<String, ServiceError> {
        let cluster = blake3::Hash::from_bytes(self.derived_key(project, RUN_PURPOSE).await?);
        Ok(format!("{run}-{}", &cluster.to_hex()[..12]))
    }

    /// Returns the entry as it is stored, with an empty value if the caller may not see that.
    pub async fn write_step(
        &self,
        caller: &Caller,
        project: &ProjectId,
        command: StepCommand,
    ) -> Result<Step, ServiceError> {
        if let StepAction::Wait { kind: StepKind::Tasks, group, timeout, .. } = &command.action {
            Box::pin(self.hold_for_children(project, command.task, group, *timeout)).await?;
        }
        let signal = match &command.action {
            StepAction::Signal { value } => Some(value.clone()),
            StepAction::Save { .. } | StepAction::Wait { .. } => None,
        };
        let (task, command) = (command.task, WorkCommand::Step(Box::new(command)));
        let WorkOutcome::Step { mut step, .. } = self.work(caller, project, command, None).await?
        else {
            mismatched("Step")
        };
        if signal.is_some_and(|sent| sent != step.value) {
            let found = self.look(project, |rows| read_work::task(rows, project, task))?;
            if found.is_none_or(|task| !caller.sees(task.code_name.as_str())) {
                step.value = "".into();
            }
        }
        Ok(*step)
    }
}
