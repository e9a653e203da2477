//! Move tasks: start, cancel and list them.
//!
//! Not here: advancing them, which is a duty of the leader (crate `duties`).

use bessemer_engine::read_queue_admin;
use bessemer_model::{
    Command, MoveId, MoveMode, MoveTask, Outcome, ProjectId, QueueName, RoutingCommand,
    ScopedAction,
};

use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::{Freshness, Service, mismatched};

/// The settings of a new `MoveTask`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NewMove {
    pub target: Option<QueueName>,
    pub per_second: Option<u32>,
    pub mode: MoveMode,
}

impl Service {
    /// `RoutingCommand::StartMove`. Needs consume on `queue` and post on `target`; without a target,
    /// post on the selected origin, or else on every queue.
    pub async fn start_move(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: QueueName,
        NewMove { target, per_second, mode }: NewMove,
        key: Option<&str>,
    ) -> Result<MoveTask, ServiceError> {
        let command = RoutingCommand::StartMove { queue, target, per_second, mode };
        self.propose_move(caller, project, command, key).await
    }

    /// `RoutingCommand::CancelMove`. Needs consume on `queue`.
    pub async fn cancel_move(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: QueueName,
        id: MoveId,
        key: Option<&str>,
    ) -> Result<MoveTask, ServiceError> {
        self.propose_move(caller, project, RoutingCommand::CancelMove { queue, id }, key).await
    }

    async fn propose_move(
        &self,
        caller: &Caller,
        project: &ProjectId,
        command: RoutingCommand,
        key: Option<&str>,
    ) -> Result<MoveTask, ServiceError> {
        match self.propose(caller, project, Command::Routing(command), key).await? {
            Outcome::Move(task) => Ok(*task),
            _ => mismatched("StartMove or CancelMove"),
        }
    }

    /// The queue's kept move tasks, newest first. Needs read or consume. Rejects: `QueueMissing`.
    pub async fn move_tasks(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: &QueueName,
        freshness: Freshness,
    ) -> Result<Vec<MoveTask>, ServiceError> {
        caller.may_inspect(&[ScopedAction::Consume], project, queue, freshness)?;
        self.catch_up_for(project, freshness).await?;
        Ok(self.look(project, |rows| read_queue_admin::move_tasks(rows, project, queue))??)
    }
}
