//! The order in which the tasks of one code, priority and pool start when some have keys: round
//! robin, in which the tasks without a key count as one key.
//!
//! Invariant: the rows read depend on the number of tasks wanted, not on that of keys or tasks.

use std::collections::VecDeque;

use bessemer_model::work::Priority;
use bessemer_model::{CodeId, Millis, PoolName, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::paging::{Page, each};
use crate::tables::code_flow::CodeFlow;
use crate::tables::code_policy::Link;
use crate::tables::{limit, number_at, task_key};
use crate::task::lookup::{Turn, WaitingTask};

pub(super) struct Turns<'a> {
    pub view: &'a dyn KvRead,
    pub code: CodeId,
    pub flow: &'a CodeFlow,
    pub links: &'a [Link],
    pub priority: Priority,
    pub pool: &'a PoolName,
    /// The most tasks of one key that are wanted.
    pub per_key: usize,
    /// Reads a task; `None` if no runner may take it.
    pub load: &'a dyn Fn(TaskId) -> Result<Option<WaitingTask>, Fault>,
}

/// A position in the queue of one key.
struct Cursor {
    turn: u64,
    prefix: Vec<u8>,
    /// The next tasks, as far as they were read from the index, and the last one taken.
    ids: VecDeque<TaskId>,
    last: TaskId,
    /// Tasks that the key may still start.
    left: usize,
}

impl Turns<'_> {
    /// `unkeyed` and up to `count` tasks with keys, in the order of their turns. Passes over at
    /// most `skips` tasks that cannot start.
    pub fn merge(
        &self,
        unkeyed: Vec<WaitingTask>,
        count: usize,
        mut skips: usize,
    ) -> Result<Vec<WaitingTask>, Fault> {
        let (mut found, mut cursors) = (Vec::new(), VecDeque::new());
        for (cursor, task) in self.first_round(count, &mut skips)? {
            found.push(((0, cursor.turn), task));
            cursors.push_back((1, cursor));
        }
        while found.len() < count
            && let Some((round, mut cursor)) = cursors.pop_front()
        {
            if let Some(task) = self.next_task(&mut cursor, &mut skips)? {
                found.push(((round, cursor.turn), task));
                cursors.push_back((round + 1, cursor));
            }
        }
        if found.is_empty() {
            return Ok(unkeyed);
        }
        for ((behind, number), task) in &mut found {
            task.turn = Some(Turn { number: *number, behind: *behind });
        }
        let turn = self.flow.unkeyed_turn(self.priority, self.pool);
        found.extend(unkeyed.into_iter().enumerate().map(|(round, task)| ((round, turn), task)));
        found.sort_by_key(|(order, _)| *order);
        Ok(trade_ages(found.into_iter().map(|(_, task)| task).collect()))
    }

    /// The first task of each of the next `count` keys.
    fn first_round(
        &self,
        count: usize,
        skips: &mut usize,
    ) -> Result<Vec<(Cursor, WaitingTask)>, Fault> {
        let prefix = task_key::turns(self.code, self.priority, self.pool);
        let (mut found, mut page) = (Vec::new(), Page::first(count));
        // Each further page replaces the keys that were passed over in the one before.
        while page.count > 0 && *skips > 0 {
            let mut turns = Vec::new();
            each(self.view, Table::Index, &prefix, &page, &mut |key, name| {
                turns.push((number_at(key, prefix.len()), task_key::decode_name(name)));
            })?;
            page.count = 0;
            for (turn, name) in turns {
                let mut cursor = self.cursor(turn?, &name?, count)?;
                page.after = Some(cursor.turn.to_be_bytes().to_vec());
                match self.next_task(&mut cursor, skips)? {
                    Some(task) => found.push((cursor, task)),
                    None => (page.count, *skips) = (page.count + 1, skips.saturating_sub(1)),
                }
            }
        }
        Ok(found)
    }

    fn cursor(&self, turn: u64, name: &str, count: usize) -> Result<Cursor, Fault> {
        let row = task_key::get(self.view, self.code, name)?;
        let prefix = task_key::queue(self.code, name, self.priority, self.pool);
        let queue = row.queues.iter().find(|queue| queue.turn == Some(turn));
        let first = queue.ok_or_else(|| Fault::corrupt("a turn has no queue", &prefix))?.first;
        let mut starts = row.starts_min(&self.flow.limits).min(row.waiting);
        for link in self.links {
            if let Some(shared) = limit::find_key(self.view, link.limit, name)? {
                starts = starts.min(shared.permits.starts_min(&link.limits));
            }
        }
        let left = starts.min(count.min(self.per_key) as u64) as usize;
        Ok(Cursor { turn, prefix, ids: [first].into(), last: first, left })
    }

    fn next_task(
        &self,
        cursor: &mut Cursor,
        skips: &mut usize,
    ) -> Result<Option<WaitingTask>, Fault> {
        while cursor.left > 0 {
            if cursor.ids.is_empty() && *skips > 0 {
                let after = Some(cursor.last.0.to_be_bytes().to_vec());
                let (page, mut ids) = (Page { after, skip: 0, count: cursor.left }, Vec::new());
                each(self.view, Table::Index, &cursor.prefix, &page, &mut |key, _| {
                    ids.push(number_at(key, cursor.prefix.len()).map(TaskId));
                })?;
                cursor.ids = ids.into_iter().collect::<Result<_, _>>()?;
            }
            let Some(id) = cursor.ids.pop_front() else { break };
            cursor.last = id;
            if let Some(task) = (self.load)(id)? {
                cursor.left -= 1;
                return Ok(Some(task));
            }
            *skips = skips.saturating_sub(1);
        }
        Ok(None)
    }
}

/// How many tasks without a key may start before the next key's turn; `None` if no key has one.
pub(crate) fn unkeyed_ahead(
    view: &dyn KvRead,
    code: CodeId,
    flow: &CodeFlow,
    priority: Priority,
    pool: &PoolName,
) -> Result<Option<usize>, Fault> {
    if flow.waiting == 0 {
        return Ok(None);
    }
    let (prefix, mut next) = (task_key::turns(code, priority, pool), None);
    each(view, Table::Index, &prefix, &Page::first(1), &mut |key, _| {
        next = Some(number_at(key, prefix.len()));
    })?;
    Ok(next.transpose()?.map(|turn| usize::from(flow.unkeyed_turn(priority, pool) < turn)))
}

/// Placement prefers older tasks. Giving the greatest age to the first task, and so on, makes it
/// follow this order, while the code as a whole keeps its standing against other codes.
fn trade_ages(mut tasks: Vec<WaitingTask>) -> Vec<WaitingTask> {
    let mut times: Vec<Millis> = tasks.iter().map(|task| task.in_line_since).collect();
    times.sort_unstable();
    let mut earliest = Millis::ZERO;
    for (task, time) in tasks.iter_mut().zip(times) {
        task.in_line_since = time.max(earliest);
        earliest = task.in_line_since.after(Millis(1));
    }
    tasks
}
