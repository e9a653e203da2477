//! The order of a refill at cluster versions 4 and 5, which reads every code package that may start
//! a task. Version 6 uses it until its index is complete.
//!
//! Invariant: it decides as release 0.5.0 did, including where it stops at a bound.

mod shared_limits;

use std::cmp::Reverse;
use std::collections::BTreeSet;

use bessemer_model::work::Priority;
use bessemer_model::{ClusterVersion, CodeId, Millis, PoolName};
use bessemer_seam::kv::Table;

use super::{Candidate, PROMOTED_AFTER, READ_AHEAD_MAX, Round, Stop, load_of, promoted, within};
use crate::apply::work::OpenCode;
use crate::state::State;
use crate::tables::line::fleet_of;
use crate::tables::prefixes::index;
use crate::tables::{end_of, number_at};
use crate::task::lookup::{WaitingTask, startable_code};

/// Code packages with startable tasks.
const CODES_MAX: usize = 64;

/// A code package with its first tasks of each priority and pool.
pub(super) struct Line {
    code: OpenCode,
    /// Those of one priority and pool are adjacent, and in their order.
    tasks: Vec<WaitingTask>,
}

impl Line {
    /// The first task of each priority and pool, with its index.
    fn heads(&self) -> impl Iterator<Item = (usize, &WaitingTask)> {
        let tasks = self.tasks.iter().enumerate();
        tasks.filter(|(at, task)| *at == 0 || !in_one_list(&self.tasks[at - 1], task))
    }
}

fn in_one_list(one: &WaitingTask, other: &WaitingTask) -> bool {
    one.priority == other.priority && one.pool == other.pool
}

impl Round {
    pub(super) fn fill_by_codes(&mut self, state: &mut State) -> Result<(), Stop> {
        let codes = state.rows.list(
            Table::Index,
            index::STARTABLE_CODE.bytes(),
            &end_of(index::STARTABLE_CODE.bytes()),
            CODES_MAX + 1,
        )?;
        within(codes.len(), CODES_MAX)?;
        for (key, _) in codes {
            self.read_line(state, CodeId(number_at(&key, 1)?), None)?;
        }
        self.defer_queues(state, !self.lines.is_empty())?;
        while let Some(first) = self.first(state.now()) {
            let (index, head) = self.take_turn(state, first)?;
            self.check_bounds(state)?;
            let mut line = self.lines.swap_remove(index);
            let task = line.tasks.remove(head);
            let takers = self.takers(state, &line.code, &task.pool)?;
            if let Some(taker) = self.choose(state, &line.code, &task, &takers)?
                && self.assign(state, task.id, taker)?
            {
                let has_next = line.tasks.get(head).is_some_and(|next| in_one_list(next, &task));
                // The next task that was read may be one without a key, whose turn comes later.
                let is_stale =
                    line.code.row.flow.waiting > 0 && state.is_at_least(ClusterVersion::V5);
                self.read_line(state, line.code.id, (has_next && !is_stale).then_some(line.tasks))?;
                self.follow_limit(state, &line.code)?;
            } else {
                line.tasks.retain(|other| !in_one_list(other, &task));
                self.defer(&line.code, &takers);
                self.lines.push(line);
            }
        }
        Ok(())
    }

    /// The line's likely share of the vacancies. With keys, each start changes the order.
    fn read_ahead(&self, code: &OpenCode) -> usize {
        if self.assigned.is_empty() || code.row.flow.waiting > 0 {
            return 1;
        }
        let vacancies = self.vacant(fleet_of(&code.row)).map(|(_, Candidate { row, .. })| {
            let free = row.slots.saturating_sub(row.used()) as usize;
            row.shared.vacancies() as usize + free * row.threads().max(1) as usize
        });
        (vacancies.sum::<usize>() / (self.lines.len() + 1)).clamp(1, READ_AHEAD_MAX)
    }

    /// `known` are the tasks that were read ahead, if they still include every head.
    fn read_line(
        &mut self,
        state: &mut State,
        id: CodeId,
        known: Option<Vec<WaitingTask>>,
    ) -> Result<(), Stop> {
        let code = self.open(state, id)?;
        let usage = state.work_usage(code.row.project)?;
        self.loads.insert(code.row.project, load_of(code.row.project, &usage));
        if !code.row.may_begin() || !usage.may_start() {
            return Ok(());
        }
        if let Some(tasks) = known {
            self.lines.push(Line { code, tasks });
            return Ok(());
        }
        let pools: BTreeSet<PoolName> =
            self.vacant(fleet_of(&code.row)).flat_map(|(_, it)| &it.row.pools).cloned().collect();
        if pools.is_empty() {
            return Ok(());
        }
        self.spend(pools.len() * Priority::ALL.len())?;
        let count = self.read_ahead(&code);
        let tasks =
            startable_code(&state.rows, (id, &code.row), count, &pools, &|_, _, _, _| Ok(false))?
                .tasks;
        self.spend(tasks.len())?;
        // Placement ranks a task that has long lacked resources by rules of its own.
        for task in tasks.iter().filter(|task| !task.resources.is_empty() && code.row.running == 0)
        {
            if task.in_line_since.after(PROMOTED_AFTER) <= state.now() {
                let takers = self.takers(state, &code, &task.pool)?;
                self.defer(&code, &takers);
            }
        }
        self.lines.push(Line { code, tasks });
        Ok(())
    }

    /// The task that goes first, by the index of its line and its index there.
    fn first(&self, now: Millis) -> Option<(usize, usize)> {
        let ranked = self.lines.iter().enumerate().flat_map(|(index, line)| {
            let load = self.loads[&line.code.row.project];
            line.heads().map(move |(head, task)| {
                let priority = promoted(task.priority, task.in_line_since, now);
                (Reverse(priority), load, task.in_line_since, task.id, (index, head))
            })
        });
        ranked.min().map(|(.., found)| found)
    }
}
