//! The order of a refill among the functions of a shared limit, at cluster version 5.
//!
//! Invariant: of the functions that could start a task of at least the same priority, the one whose
//! last start is the oldest goes first. Among tasks with the same key, the key's own rotation decides.

use std::cmp::Reverse;

use super::Line;
use crate::apply::work::OpenCode;
use crate::runner::refill::{LIMITS_COMPARED_MAX, Round, Stop};
use crate::state::State;
use crate::tables::limit;

/// A task, by the index of its line and its index there.
type Head = (usize, usize);

impl Line {
    fn is_under(&self, limit: u64) -> bool {
        self.code.row.policy.link(limit).is_some()
    }
}

impl Round {
    /// The task that takes the place of `first`, which is first by age. A task whose turn it is
    /// under one limit must also have the turn under its other limits.
    pub(super) fn take_turn(&self, state: &State, first: Head) -> Result<Head, Stop> {
        let (mut next, mut compared) = (first, Vec::new());
        while compared.len() < LIMITS_COMPARED_MAX {
            let links = &self.lines[next.0].code.row.policy.links;
            let Some(link) = links.iter().find(|link| !compared.contains(&link.limit)) else {
                break;
            };
            compared.push(link.limit);
            next = self.turn_under(state, next, link.limit)?;
        }
        Ok(next)
    }

    /// The task that takes the place of `first` under one of its limits.
    fn turn_under(&self, state: &State, first: Head, limit: u64) -> Result<Head, Stop> {
        let priority = self.lines[first.0].tasks[first.1].priority;
        let mut rivals = vec![first];
        for (index, line) in self.lines.iter().enumerate() {
            if index != first.0 && line.is_under(limit) {
                let heads = line.heads().filter(|(_, task)| task.priority >= priority);
                let best =
                    heads.min_by_key(|(_, task)| (Reverse(task.priority), task.in_line_since));
                rivals.extend(best.map(|(head, _)| (index, head)));
            }
        }
        let code = |head: &Head| &self.lines[head.0].code;
        rivals.sort_by_key(|head| code(head).row.policy.link(limit).map(|link| link.turn));
        let next = rivals[0];
        if rivals.len() == 1 || code(&next).row.flow.waiting == 0 {
            return Ok(next);
        }
        let key_of = |(index, head): Head| {
            state
                .find_task(self.lines[index].tasks[head].id)
                .map(|row| row.map(|row| row.flow.key_name().into_owned()).unwrap_or_default())
        };
        let key = key_of(next)?;
        let rotation = limit::find_key(&state.rows, limit, &key)?.unwrap_or_default().functions;
        for id in rotation {
            if let Some(rival) = rivals.iter().find(|rival| code(rival).id == id)
                && key_of(*rival)? == key
            {
                return Ok(*rival);
            }
        }
        Ok(next)
    }

    /// Reads the other lines of a function's shared limits again, if its start may have closed a
    /// limit or one of its keys.
    pub(super) fn follow_limit(
        &mut self,
        state: &mut State,
        started: &OpenCode,
    ) -> Result<(), Stop> {
        for link in &started.row.policy.links {
            // The end of a claim can open the limit to functions that have no line.
            self.needs_placer |= link.unused_claims > 0;
            let is_other = |line: &Line| line.is_under(link.limit) && line.code.id != started.id;
            let others =
                Vec::from_iter(self.lines.iter().filter(|it| is_other(it)).map(|it| it.code.id));
            if !others.is_empty()
                && (started.row.flow.waiting > 0 || limit::get(&state.rows, link.limit)?.is_closed)
            {
                self.lines.retain(|line| !is_other(line));
                for id in others {
                    self.read_line(state, id, None)?;
                }
            }
        }
        Ok(())
    }
}
