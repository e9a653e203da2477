//! The mover: while this node leads, it proposes the steps of running move tasks.
//!
//! Not here: what a step moves, and how fast. The engine enforces each task's rate.
//! Invariant: a task's progress is in the state, so a new leader continues it, and a step that is
//! early, late or repeated does no harm.

use std::sync::Arc;
use std::time::Duration;

use bessemer_engine::read_queue_admin;
use bessemer_model::{Command, Effect, MoveTask, ProjectId, Request, RoutingCommand};
use bessemer_seam::consensus::Consensus;
use bessemer_seam::runtime::SharedRuntime;
use futures_util::future::{Either, join_all, select};

use crate::PATIENCE;

/// The longest time between two reads of the tasks: a new leader gets no effect for them.
const PERIOD: Duration = Duration::from_secs(1);
/// The pause after a round in which a step failed.
const BACKOFF: Duration = Duration::from_millis(200);
/// Steps in flight, each of another task.
const STEPS_MAX: usize = 16;

/// Advances the move tasks of a group, for as long as its node runs.
pub async fn advance_moves(group: Arc<dyn Consensus>, runtime: SharedRuntime) {
    let mut effects = group.effects(|effect| matches!(effect, Effect::MoveStarted));
    let mut pause = Duration::ZERO;
    loop {
        let status = group.status();
        let tasks = match status.leader == Some(status.me) {
            true => group.find(read_queue_admin::running_moves),
            false => Ok(Vec::new()),
        };
        // A state that cannot be read ends the node, and this with it.
        let Ok(tasks) = tasks else { return };
        // Log time stands still in an idle group, so the wait is measured on this node's clock.
        let (log_time, began) = (group.log_time(), runtime.elapsed());
        let due_in = |task: &MoveTask| {
            Duration::from_millis(task.next_step_at.0.saturating_sub(log_time.0)).min(PERIOD)
        };
        let wait = tasks.iter().map(|(_, task)| due_in(task)).min().unwrap_or(PERIOD).max(pause);
        let waited = match select(effects.next(), runtime.sleep(wait)).await {
            Either::Left((None, _)) => return,
            Either::Left((Some(_), _)) => runtime.elapsed().saturating_sub(began),
            Either::Right(_) => wait,
        };
        let due: Vec<_> = tasks.iter().filter(|(_, task)| due_in(task) <= waited).collect();
        pause = Duration::ZERO;
        for some in due.chunks(STEPS_MAX) {
            let mut steps = Vec::new();
            for (project, task) in some {
                steps.push(group.propose(step(project, task), PATIENCE));
            }
            if join_all(steps).await.iter().any(Result::is_err) {
                pause = BACKOFF;
            }
        }
    }
}

fn step(project: &ProjectId, task: &MoveTask) -> Request {
    let step = RoutingCommand::StepMove { queue: task.source.clone(), id: task.id };
    Request { project: project.clone(), retry: None, origin: None, command: Command::Routing(step) }
}
