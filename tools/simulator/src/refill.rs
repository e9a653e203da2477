//! Assignments that the engine makes at the end of an entry.
//!
//! They are recorded as if the leader had proposed them, so every check of assignments covers them.

use bessemer_engine::Told;
use bessemer_history::event::Applied;
use bessemer_model::{
    Command, LogIndex, Outcome, ProjectId, Request, RunnerId, WorkCommand, WorkOutcome,
};

/// The entry's assignments as a command, if it has any.
pub fn as_applied(index: LogIndex, told: &Told) -> Option<Applied> {
    if told.refilled.is_empty() {
        return None;
    }
    let (assignments, attempts) =
        told.refilled.iter().map(|(one, attempt)| (one.clone(), Some(*attempt))).unzip();
    let command = Command::Work(WorkCommand::AssignTasks { assignments });
    let request = Request { project: ProjectId::new(""), retry: None, origin: None, command };
    let answer = Ok(Outcome::Work(WorkOutcome::Assigned { attempts }));
    Some(Applied { index, log_time: told.now, lane: None, request, answer })
}

/// Describes the first of the entry's assignments that the leader's commands in `log` forbid.
pub fn check(log: &[Applied], told: &Told) -> Option<String> {
    let unavailable = log.iter().rev().find_map(|it| match (&it.request.command, &it.answer) {
        (Command::Work(WorkCommand::EnableRefill { unavailable }), Ok(_)) => Some(unavailable),
        _ => None,
    });
    let (wrong, _) = told.refilled.iter().find(|(one, _)| {
        unavailable.is_none_or(|nodes| nodes.iter().any(|it| RunnerId::of_node(*it) == one.runner))
    })?;
    Some(format!("task {} refilled {}, which is unavailable", wrong.task, wrong.runner))
}
