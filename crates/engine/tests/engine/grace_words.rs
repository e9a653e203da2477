//! Transcript words for graces and unknown functions.
//!
//! ```text
//! graces 0s 10m join a 2        any join, with its default graces: the second is for at_most_once
//! clock 90s [grace=1m] join a 2   any join that asks for graces, with the runner's clock and setting
//! clock 5s report t1.1@a/1 running    a start, with the runner's clock
//! end-grace a 1 30s             how often it had joined, and for how long its lease has been over
//! unknown submit job a b        a submit, hook or group command, with accept_unknown
//! ```

use bessemer_model::work::task_group::TaskGroupCommand;
use bessemer_model::work::{Event, GraceDefaults, GraceRequest};
use bessemer_model::{RunnerId, WorkCommand};

use crate::words::{millis, number};
use crate::world::World;
use crate::{group_words, shared_slots, work_words, workers};

pub fn command(world: &World, words: &[&str]) -> Option<WorkCommand> {
    let inner = |words| {
        let command =
            shared_slots::command(world, words).or_else(|| workers::command(world, words));
        command.or_else(|| work_words::command(world, words))
    };
    match words {
        ["end-grace", runner, joins, grace] => {
            let (runner, joins, grace) = (RunnerId::new(*runner), number(joins), millis(grace));
            Some(WorkCommand::EndGrace { runner, joins, grace })
        }
        ["graces", rerun, at_most_once, rest @ ..] => {
            let mut join = inner(rest)?;
            let WorkCommand::JoinRunner { capabilities, .. } = &mut join else { return None };
            let (rerun, at_most_once) = (millis(rerun), millis(at_most_once));
            capabilities.get_or_insert_default().graces =
                Some(GraceDefaults { rerun, at_most_once });
            Some(join)
        }
        ["clock", clock, rest @ ..] => {
            let (clock, grace) = (millis(clock), rest[0].strip_prefix("grace=").map(millis));
            let mut command = inner(&rest[usize::from(grace.is_some())..])?;
            match &mut command {
                WorkCommand::JoinRunner { capabilities, .. } => {
                    let (known, request) =
                        (capabilities.get_or_insert_default(), GraceRequest { clock, grace });
                    known.grace_request = Some(request);
                }
                WorkCommand::ReportAttempts { reports } => {
                    let Event::Running(took) = &mut reports[0].event else { return None };
                    took.clock = Some(clock);
                }
                _ => return None,
            }
            Some(command)
        }
        ["unknown", rest @ ..] => {
            let mut submit = group_words::command(rest).or_else(|| inner(rest))?;
            let tasks = match &mut submit {
                WorkCommand::SubmitTasks { tasks } => Vec::from_iter(tasks),
                WorkCommand::SubmitWebhook { task, .. } => vec![&mut **task],
                WorkCommand::TaskGroup(command) => {
                    let TaskGroupCommand::Create { members, .. } = &mut **command else {
                        return None;
                    };
                    members.iter_mut().map(|member| &mut member.task).collect()
                }
                _ => return None,
            };
            tasks.into_iter().for_each(|task| task.options.accepts_unknown = true);
            Some(submit)
        }
        _ => None,
    }
}
