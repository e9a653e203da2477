//! Tests of the history limits that the end of a task enforces.

use std::collections::BTreeMap;

use bessemer_engine::internals::apply::work::OpenCode;
use bessemer_engine::internals::state::State;
use bessemer_engine::internals::state::core::Core;
use bessemer_engine::internals::state::overlay::Overlay;
use bessemer_engine::internals::tables::closed::Closed;
use bessemer_engine::internals::tables::code::CodeRow;
use bessemer_engine::internals::tables::task_flow::TaskFlow;
use bessemer_engine::internals::tables::usage::WorkUsage;
use bessemer_engine::internals::task::life::*;
use bessemer_model::limits::{HISTORY_BYTES_DEFAULT, HISTORY_STEP_BYTES, HISTORY_TASKS_DEFAULT};
use bessemer_model::work::{End, Priority, Ran, Took};
use bessemer_model::{CodeId, CodeName, GroupId};
use bessemer_model::{Millis, PoolName, TaskId};
use bessemer_seam::kv_memory::MemoryKv;

fn code() -> OpenCode {
    let row = CodeRow {
        project: 1,
        name: CodeName::new("hello"),
        revision: 1,
        oldest: 1,
        created_at: Millis::ZERO,
        changed_at: Millis::ZERO,
        paused: false,
        deleted: false,
        concurrency_max: None,
        delayed: 0,
        waiting: 0,
        running: 0,
        followers: 0,
        run_time: Default::default(),
        window: None,
        closed: Closed::default(),
        on_workers: false,
        moved: None,
        registration: bessemer_engine::internals::tables::code::Registration::Done,
        recent: Default::default(),
        flow: Default::default(),
        policy: Default::default(),
    };
    OpenCode { id: CodeId(1), row }
}

/// Makes a task with a payload of so many bytes, and ends it.
fn end_one(state: &mut State, bytes: usize) -> TaskId {
    let (mut code, new) = (
        code(),
        Fresh {
            payload: vec![0; bytes],
            header_bytes: 0,
            context_bytes: 0,
            parent: None,
            revision: 1,
            priority: Priority::Low,
            timeout: Millis(1),
            delay: Millis::ZERO,
            pool: PoolName::new("default"),
            resources: Default::default(),
            label: "".into(),
            retries: 0,
            retry_delay: Millis::ZERO,
            retry: 0,
            original: None,
            schedule: None,
            slot: None,
            source: None,
            trace: None,
            flow: TaskFlow::default(),
        },
    );
    let id = begin(state, &mut code, new).unwrap();
    let row = state.find_task(id).unwrap().unwrap();
    let ran = Ran {
        end: End::Cancelled,
        message: "".into(),
        took: Took::default(),
        result: None,
        retry: None,
        cause: None,
    };
    finish(state, &mut code, id, row, ran).unwrap();
    id
}

#[test]
fn a_history_with_too_many_bytes_loses_its_oldest_bit_by_bit() {
    let rows = Overlay::new(Box::new(MemoryKv::new()));
    let mut state = State::new(GroupId(0), rows, Core::default(), BTreeMap::new());
    let old: Vec<TaskId> = (0..6).map(|_| end_one(&mut state, 5)).collect();
    let there = |state: &State| {
        old.iter().filter(|task| state.find_task(**task).unwrap().is_some()).count()
    };
    assert_eq!(there(&state), 6);
    // As if those after them were large.
    let usage = state.work_usage(1).unwrap();
    let usage = WorkUsage { ended_bytes: usage.ended_bytes + HISTORY_BYTES_DEFAULT, ..usage };
    state.save_work_usage(1, usage);
    end_one(&mut state, 5);
    assert_eq!(there(&state), 5, "one with each that ends");
    end_one(&mut state, 3 * HISTORY_STEP_BYTES as usize);
    assert_eq!(there(&state), 1, "and one for each step of bytes");
}

#[test]
fn a_history_with_too_many_tasks_loses_its_oldest() {
    let rows = Overlay::new(Box::new(MemoryKv::new()));
    let mut state = State::new(GroupId(0), rows, Core::default(), BTreeMap::new());
    let old = end_one(&mut state, 5);
    let usage = state.work_usage(1).unwrap();
    state.save_work_usage(1, WorkUsage { ended: HISTORY_TASKS_DEFAULT - 1, ..usage });
    let new = end_one(&mut state, 5);
    assert!(state.find_task(old).unwrap().is_some(), "they are not too many yet");
    end_one(&mut state, 5);
    assert!(state.find_task(old).unwrap().is_none());
    assert!(state.find_task(new).unwrap().is_some());
}
