//! The limits that are too large to reach with commands. The tests raise the counters instead.

use std::collections::BTreeMap;

use bessemer_engine::internals::apply::apply_request;
use bessemer_engine::internals::state::State;
use bessemer_engine::internals::state::core::Core;
use bessemer_engine::internals::state::overlay::Overlay;
use bessemer_engine::internals::tables::usage::WorkUsage;
use bessemer_engine::internals::task::history::*;
use bessemer_model::limits::{HISTORY_BYTES_DEFAULT, ONCE_VALUES_MIN};
use bessemer_model::work::{NewTask, TaskOptions};
use bessemer_model::{CodeName, Command, GroupId, PoolName, Request, WorkCommand, WorkOutcome};
use bessemer_model::{Millis, Outcome, ProjectId, Quota, TaskId};
use bessemer_seam::kv_memory::MemoryKv;

const PROJECT: u64 = 1;

fn state() -> State {
    let rows = Overlay::new(Box::new(MemoryKv::new()));
    let mut state = State::new(GroupId(0), rows, Core::default(), BTreeMap::new());
    apply(&mut state, Command::InitGroup { cluster_version: 6, secret: [7; 32] });
    let quota = Quota { history_tasks_max: 1, ..Quota::default() };
    apply(&mut state, Command::CreateProject { name: "p".into(), quota });
    let (name, settings, upload) = (CodeName::new("job"), Box::default(), Box::default());
    apply(&mut state, Command::Work(WorkCommand::PutCode { name, settings, upload }));
    state
}

fn apply(state: &mut State, command: Command) -> Outcome {
    let request = Request { project: ProjectId::new("p"), retry: None, origin: None, command };
    apply_request(state, request).unwrap().unwrap()
}

/// Applies a command that returns a task, and cancels that task if it is new.
fn end_new(state: &mut State, command: WorkCommand) -> Option<TaskId> {
    let Outcome::Work(WorkOutcome::Submitted { ids }) = apply(state, Command::Work(command)) else {
        return None;
    };
    apply(state, Command::Work(WorkCommand::CancelTask { task: ids[0] }));
    state.core.log_time = state.now().after(Millis(1));
    Some(ids[0])
}

fn submit(once: &str) -> WorkCommand {
    let task = NewTask {
        code: CodeName::new("job"),
        payload: Vec::new(),
        priority: None,
        timeout: Millis::from_secs(1),
        delay: Millis::ZERO,
        pool: PoolName::new("default"),
        label: "".into(),
        trace: None,
        options: TaskOptions { once: once.into(), ..TaskOptions::default() },
    };
    WorkCommand::SubmitTasks { tasks: vec![task] }
}

fn retry(task: TaskId) -> WorkCommand {
    WorkCommand::RetryTask {
        task,
        delay: Millis::ZERO,
        pool: None,
        keeps_due: false,
        fresh: false,
        payload: None,
    }
}

fn edit_usage(state: &mut State, edit: impl FnOnce(&mut WorkUsage)) {
    let mut usage = state.work_usage(PROJECT).unwrap();
    edit(&mut usage);
    state.save_work_usage(PROJECT, usage);
}

#[test]
fn the_quota_of_once_values_forgets_the_one_that_expires_first() {
    let mut state = state();
    edit_usage(&mut state, |usage| usage.jobs.once_values = ONCE_VALUES_MIN - 2);
    for once in ["a", "b", "c", "d"] {
        end_new(&mut state, submit(once)).unwrap();
    }
    let is_new = ["d", "c", "b", "a"].map(|once| end_new(&mut state, submit(once)).is_some());
    assert_eq!(is_new, [false, false, false, true]);
}

#[test]
fn a_job_keeps_only_the_tries_that_it_needs_while_unfinished_jobs_hold_too_much() {
    let mut state = state();
    let mut ids = vec![end_new(&mut state, submit("")).unwrap()];
    for _ in 0..4 {
        ids.extend(end_new(&mut state, retry(*ids.last().unwrap())));
    }
    let kept = |state: &State| tries(state, ids[0], &stored(state, ids[0]).unwrap()).unwrap();
    assert_eq!(kept(&state), ids);
    edit_usage(&mut state, |usage| {
        usage.ended_bytes += HISTORY_BYTES_DEFAULT;
        usage.jobs.held.bytes += HISTORY_BYTES_DEFAULT;
    });
    let newest = end_new(&mut state, retry(ids[4])).unwrap();
    assert_eq!(kept(&state), [ids[0], ids[4], newest]);
    assert_eq!(stored(&state, ids[0]).unwrap().again, Some(ids[4]));
}
