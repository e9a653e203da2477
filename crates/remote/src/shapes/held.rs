//! Converts the lists of a runner's attempts to and from the protocol.

use bessemer_model::work::{Ahead, GrantedGrace, HeldTask, Terms};
use bessemer_model::{Millis, TaskId};
use bessemer_wire_core::v1;

pub fn list_of(tasks: Vec<HeldTask>) -> v1::RunnerHeldResponse {
    let held = |task| {
        let HeldTask { task: TaskId(task), attempt, incarnation, cancelled, evicted, terms, slot } =
            task;
        let Terms { confirms_start, grace: Millis(grace_ms), granted, ahead } = terms;
        let granted_grace = granted.map(|grace| v1::GrantedGrace {
            min_ms: grace.min.0,
            max_ms: grace.max.0,
            run_max_ms: grace.run_max.0,
            started_at_ms: grace.started_at.map(|at| at.0),
        });
        v1::HeldTask {
            task,
            attempt,
            incarnation,
            cancelled,
            evicted,
            confirms_start,
            grace_ms,
            granted_grace,
            ahead: ahead.map(|Ahead { number, places }| v1::AssignedAhead { number, places }),
            slot,
        }
    };
    v1::RunnerHeldResponse { tasks: tasks.into_iter().map(held).collect(), ..Default::default() }
}

pub fn list(list: v1::RunnerHeldResponse) -> Vec<HeldTask> {
    let held = |task| {
        let v1::HeldTask {
            task,
            attempt,
            incarnation,
            cancelled,
            evicted,
            confirms_start,
            grace_ms,
            granted_grace,
            ahead,
            slot,
        } = task;
        let granted = granted_grace.map(|grace| GrantedGrace {
            min: Millis(grace.min_ms),
            max: Millis(grace.max_ms),
            run_max: Millis(grace.run_max_ms),
            started_at: grace.started_at_ms.map(Millis),
        });
        let ahead = ahead.map(|v1::AssignedAhead { number, places }| Ahead { number, places });
        let terms = Terms { confirms_start, grace: Millis(grace_ms), granted, ahead };
        HeldTask { task: TaskId(task), attempt, incarnation, cancelled, evicted, terms, slot }
    };
    list.tasks.into_iter().map(held).collect()
}
