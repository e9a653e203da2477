//! Forms the batch of a task that is being assigned, and passes what happens to its call on to the
//! other tasks.
//!
//! Invariants: a batch has one function, key, pool, revision and timeout; only its first task counts
//! towards a slot or a limit; its attempts all end in one entry.

use bessemer_model::TaskId;
use bessemer_model::limits::BATCHED_MESSAGES_MAX;
use bessemer_model::work::batch::BATCH_PAYLOAD_BYTES_MAX;
use bessemer_model::work::{Cause, End, Priority, Ran, TaskState, Took};
use bessemer_seam::kv::Table;
use bessemer_seam::mutants::{self, Mutant};

use crate::apply::work::OpenCode;
use crate::code::delete::forget;
use crate::code::lookup::revision_to_run;
use crate::code::window;
use crate::fault::Fault;
use crate::state::State;
use crate::tables::batch::BatchCall;
use crate::tables::task::{self, TaskRow};
use crate::tables::{end_of, number_at, task_key};
use crate::task::cancel;

/// A command or a refill starts no further batch once it has this many followers.
pub(crate) const FOLLOWERS_PER_COMMAND_MAX: usize = BATCHED_MESSAGES_MAX;

/// Chooses up to `size - 1` waiting tasks to follow `first`, and records the call in all rows. The
/// caller hands them out, the first one last, and saves the code. It reads at most twice `size` tasks.
pub(crate) fn gather(
    state: &mut State,
    code: &mut OpenCode,
    (id, first): (TaskId, &mut TaskRow),
    size: u32,
) -> Result<Vec<(TaskId, TaskRow)>, Fault> {
    let mut followers = match may_join(first) {
        true => choose(state, code, (id, first), size as usize - 1)?,
        false => Vec::new(),
    };
    let size = followers.len() as u32 + 1;
    if let Some(window) = &mut code.row.window {
        window.totals.calls += 1;
        window.totals.tasks += u64::from(size);
    }
    for (_, row) in &mut followers {
        row.flow.call = Some(Box::new(BatchCall::Follower { size, first: id }));
    }
    let ids = followers.iter().map(|(id, _)| *id).collect();
    first.flow.call = Some(Box::new(BatchCall::First { size, followers: ids }));
    Ok(followers)
}

/// The callback of a group needs its own token to read the group's results.
fn may_join(row: &TaskRow) -> bool {
    row.may_share() && row.flow.group.as_ref().is_none_or(|link| link.member.is_some())
}

/// The highest priority goes first, and then the oldest task.
fn choose(
    state: &mut State,
    code: &OpenCode,
    (first_id, first): (TaskId, &TaskRow),
    count: usize,
) -> Result<Vec<(TaskId, TaskRow)>, Fault> {
    let to_run = |state: &State, row: &TaskRow| {
        revision_to_run(&state.rows, code.id, &code.row, row.revision)
    };
    let (revision, mut bytes) = (to_run(state, first)?, u64::from(first.payload_bytes));
    let (queues, waiting) = queues(state, code, first)?;
    let (mut chosen, mut unread) = (Vec::new(), (2 * count + 1).min(waiting as usize));
    for (prefix, mut from) in queues {
        while chosen.len() < count {
            let wanted = unread.min(count - chosen.len() + 1);
            let keys = state.rows.list(Table::Index, &from, &end_of(&prefix), wanted)?;
            let Some((last, _)) = keys.last() else { break };
            (from, unread) = ([last.as_slice(), &[0]].concat(), unread - keys.len());
            for (key, _) in &keys {
                let id = TaskId(number_at(key, prefix.len())?);
                let missing = || Fault::corrupt("a waiting task is missing", key);
                let mut row = state.find_task(id)?.ok_or_else(missing)?;
                code.row.apply_move(&mut row);
                let fits = id != first_id
                    && may_join(&row)
                    && row.timeout == first.timeout
                    && to_run(state, &row)? == revision;
                if !fits {
                    continue;
                }
                bytes += u64::from(row.payload_bytes);
                if chosen.len() == count || bytes > BATCH_PAYLOAD_BYTES_MAX {
                    return Ok(chosen);
                }
                chosen.push((id, row));
            }
        }
    }
    Ok(chosen)
}

/// The prefix of a queue's index keys, and the key at which its scan starts.
type Queue = (Vec<u8>, Vec<u8>);

/// The queues of the task's key and pool, and how many tasks of that key wait in all.
fn queues(state: &State, code: &OpenCode, task: &TaskRow) -> Result<(Vec<Queue>, u64), Fault> {
    let priorities = Priority::ALL.into_iter().rev();
    if task.flow.key.is_empty() {
        let prefixes = priorities.map(|priority| task::waiting(code.id, priority, &task.pool));
        return Ok((prefixes.map(|it| (it.clone(), it)).collect(), window::waiting(code)));
    }
    let name = task.flow.key_name();
    let key = task_key::get(&state.rows, code.id, &name)?;
    let queues = priorities.filter_map(|priority| {
        let first = key.queues.iter().find(|queue| queue.is(priority, &task.pool))?.first;
        let prefix = task_key::queue(code.id, &name, priority, &task.pool);
        Some((prefix.clone(), task_key::entry(&prefix, first.0)))
    });
    Ok((queues.collect(), key.waiting))
}

/// Calls `becomes` for each follower of a call that has ended, with its place in the event. No code's
/// row may be on loan.
pub(crate) fn end_followers(
    state: &mut State,
    followers: &[TaskId],
    mut becomes: impl FnMut(&mut State, &mut OpenCode, (usize, TaskId), TaskRow) -> Result<(), Fault>,
) -> Result<(), Fault> {
    for (place, id) in (1..).zip(followers.iter().copied()) {
        // The sweep of a deleted project removes the tasks one by one.
        let Some(row) = state.find_task(id)? else { continue };
        assert!(row.is_follower() && row.ended_at.is_none(), "a follower ends only with its call");
        let mut code = state.code_of(&row)?;
        becomes(state, &mut code, (place, id), row)?;
        state.save_code(&code)?;
        forget(state, &code)?;
    }
    Ok(())
}

/// Records the start of the call in its followers.
pub(crate) fn start_followers(state: &mut State, first: &TaskRow) -> Result<(), Fault> {
    let started_at = first.newest().and_then(|attempt| attempt.started_at);
    for &id in first.followers() {
        let Some(mut row) = state.find_task(id)? else { continue };
        row.state = TaskState::Running;
        row.attempts.last_mut().expect("a follower has an attempt").started_at = started_at;
        crate::pool::aim::begun(state, id, &mut row)?;
        state.save_task(id, row);
    }
    Ok(())
}

/// How the task at `place` ends, whose call has ended as `call`. An item is moved out of `call`.
pub(crate) fn end_of_item(call: &mut Ran, place: usize, size: usize, task: &TaskRow) -> Ran {
    // Only the first task accounts for what the call has used.
    let took = if place == 0 { call.took } else { Took { run: call.took.run, ..Took::default() } };
    let place = if mutants::on(Mutant::BatchResultsShifted) { (place + 1) % size } else { place };
    let items = call.result.as_mut().map(|result| &mut result.items);
    let ran = match items.filter(|items| items.len() == size) {
        _ if task.cancelled => cancel::ran(""),
        Some(items) => std::mem::replace(&mut items[place], cancel::ran("")),
        None if call.end == End::Complete => Ran {
            end: End::Error,
            cause: Some(Cause::Raised),
            ..cancel::ran("The batch ended without a result for each of its tasks")
        },
        None => call.clone(),
    };
    Ran { took, ..ran }
}
