//! Gives out and ends the turns of keys. From cluster version 6, the turns of a project's code
//! packages are comparable, so its keys take turns across them.
//!
//! Invariants: a key gets one turn per round, so one with tasks of many code packages has turns in
//! as many rounds; a key without a turn gets one in the next round. Callers save the code.

use bessemer_model::{ClusterVersion, CodeId};
use bessemer_seam::kv::{KvRead, Table};

use crate::apply::work::OpenCode;
use crate::fault::Fault;
use crate::state::State;
use crate::tables::code_flow::CodeFlow;
use crate::tables::line::Line;
use crate::tables::read;
use crate::tables::rotation::{self, FIRST_TURN, KeyTurns, round_of};
use crate::tables::task::TaskRow;
use crate::tables::task_key::{self, KeyQueue, entry};
use crate::task::lines;

/// A key of a code package.
#[derive(Clone, Copy)]
pub(super) struct Owner<'a> {
    pub project: u64,
    pub code: CodeId,
    pub name: &'a str,
}

/// Gives a turn to a queue that has none.
pub(super) fn give_turn(
    state: &mut State,
    owner: Owner<'_>,
    flow: &mut CodeFlow,
    queue: &mut KeyQueue,
) -> Result<(), Fault> {
    let prefix = task_key::turns(owner.code, queue.priority, &queue.pool);
    let mut turn = flow.next_turn();
    if state.is_at_least(ClusterVersion::V6) {
        let key = rotation::turns_key(owner.project, queue.priority, &queue.pool, owner.name);
        let own = read(&state.rows, Table::Row, &key, KeyTurns::decode)?.unwrap_or_default();
        let mut all = rotation::get(&state.rows, owner.project)?;
        // Turns that have ended without a start must not push the key ever further back.
        let round = own.round.clamp(all.round, all.round + own.count) + 1;
        turn = all.give(round, turn);
        // Only after half a million turns in one round, or of one code package.
        while state.rows.show(Table::Index, &entry(&prefix, turn), &mut |_| ())? {
            turn += 1;
        }
        let value = KeyTurns { count: own.count + 1, round }.encode();
        if own.count == 0 {
            all.keys += 1;
            state.rows.insert(Table::Row, key, value);
        } else {
            state.rows.put(Table::Row, key, value);
        }
        state.save_row(rotation::key(owner.project), all);
        state.lines.without_keys = None;
    }
    queue.turn = Some(turn);
    state.rows.insert(Table::Index, entry(&prefix, turn), owner.name.into());
    mark(state, owner, queue);
    Ok(())
}

/// Ends the queue's turn, if it has one. It `is_taken` if a task has started in it.
pub(super) fn end_turn(
    state: &mut State,
    owner: Owner<'_>,
    queue: &mut KeyQueue,
    is_taken: bool,
) -> Result<(), Fault> {
    let Some(turn) = queue.turn.take() else { return Ok(()) };
    let prefix = task_key::turns(owner.code, queue.priority, &queue.pool);
    state.rows.delete(Table::Index, entry(&prefix, turn));
    mark(state, owner, queue);
    if turn < FIRST_TURN {
        return Ok(());
    }
    let key = rotation::turns_key(owner.project, queue.priority, &queue.pool, owner.name);
    let own = read(&state.rows, Table::Row, &key, KeyTurns::decode)?;
    let own = own.ok_or_else(|| Fault::corrupt("a turn is not counted", &key))?;
    let mut all = rotation::get(&state.rows, owner.project)?;
    if is_taken {
        all.take(turn);
    }
    if own.count > 1 {
        state.rows.put(Table::Row, key, KeyTurns { count: own.count - 1, ..own }.encode());
    } else {
        all.keys -= 1;
        state.rows.delete(Table::Row, key);
    }
    state.save_row(rotation::key(owner.project), all);
    Ok(())
}

fn mark(state: &mut State, owner: Owner<'_>, queue: &KeyQueue) {
    let line = Line { priority: queue.priority, pool: queue.pool.clone(), is_keyed: true };
    lines::mark(state, owner.code, line);
}

/// A task without a key has started, so the others of its line go behind the keys that wait.
pub(super) fn end_unkeyed_turn(
    state: &mut State,
    code: &mut OpenCode,
    task: &TaskRow,
) -> Result<(), Fault> {
    let (project, flow) = (code.row.project, &mut code.row.flow);
    if !state.is_at_least(ClusterVersion::V6) {
        let turn = (flow.waiting > 0).then(|| flow.next_turn());
        flow.move_unkeyed_turn(task.priority, &task.pool, turn);
        return Ok(());
    }
    let mut turn = None;
    if state.lines.without_keys != Some(project) {
        let mut all = rotation::get(&state.rows, project)?;
        if all.keys == 0 {
            state.lines.without_keys = Some(project);
        } else {
            // These starts do not begin a round, because they may use runners that no key waits for.
            let was_early = round_of(flow.unkeyed_turn(task.priority, &task.pool)) > all.round;
            turn = Some(all.give(all.round + 1 + u64::from(was_early), 0));
            all.was_keyed = false;
            state.save_row(rotation::key(project), all);
        }
    }
    flow.move_unkeyed_turn(task.priority, &task.pool, turn);
    Ok(())
}
