//! The order of a refill among the functions of a shared limit.
//!
//! Invariant: of the functions that could start a task of at least the same priority, the one whose
//! last start is the oldest goes first. Among tasks with the same key, the key's own rotation decides.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use bessemer_model::CodeId;
use bessemer_model::work::Priority;

use super::{Order, Pick};
use crate::pool::lookup::admits;
use crate::runner::refill::{LIMITS_COMPARED_MAX, Stop};
use crate::state::State;
use crate::tables::limit;
use crate::tables::line::{self, Conditions, Head, Line};
use crate::task::lines::current_head;
use crate::task::lookup::lines::waiting_row;

impl Order<'_> {
    /// The task that takes the place of `first`. A task whose turn it is under one limit must also
    /// have the turn under its other limits.
    pub(super) fn take_turn(&mut self, state: &mut State, first: Pick) -> Result<Pick, Stop> {
        let (mut next, mut compared) = (first, Vec::new());
        while compared.len() < LIMITS_COMPARED_MAX {
            let links = &self.functions[&next.head.code].code.row.policy.links;
            let mut limits = links.iter().map(|link| link.limit);
            let Some(limit) = limits.find(|limit| !compared.contains(limit)) else { break };
            compared.push(limit);
            next = self.turn_under(state, next, limit)?;
        }
        Ok(next)
    }

    /// The task that takes the place of `first` under one of its limits.
    fn turn_under(&mut self, state: &mut State, first: Pick, limit: u64) -> Result<Pick, Stop> {
        let mut rivals = Vec::new();
        for id in limit::get(&state.rows, limit)?.functions {
            if self.functions.contains_key(&id)
                || state.find_code(id)?.is_some_and(|it| it.row.may_begin())
            {
                let row = &self.function(state, id)?.code.row;
                let link = row.policy.link(limit).filter(|_| row.may_begin());
                rivals.extend(link.map(|link| (link.turn, id != first.head.code, id)));
            }
        }
        rivals.sort_unstable();
        let mut next = first.clone();
        for (.., id) in rivals.iter().take_while(|(_, is_other, _)| *is_other) {
            if let Some(pick) = self.best_of(state, *id, first.line.priority)? {
                next = pick;
                break;
            }
        }
        if rivals.len() == 1 || !next.line.is_keyed {
            return Ok(next);
        }
        let key_of = |state: &State, pick: &Pick| {
            waiting_row(&state.rows, pick.head.task).map(|row| row.flow.key_name().into_owned())
        };
        let key = key_of(state, &next)?;
        for id in limit::find_key(&state.rows, limit, &key)?.unwrap_or_default().functions {
            let pick = match id {
                _ if id == next.head.code => break,
                _ if id == first.head.code => Some(first.clone()),
                _ if rivals.iter().any(|(.., rival)| *rival == id) => {
                    self.best_of(state, id, first.line.priority)?
                }
                _ => None,
            };
            if let Some(pick) = pick
                && key_of(state, &pick)? == key
            {
                return Ok(pick);
            }
        }
        Ok(next)
    }

    /// The function's next task that has at least this priority, and a runner with a vacancy.
    fn best_of(
        &mut self,
        state: &mut State,
        id: CodeId,
        least: Priority,
    ) -> Result<Option<Pick>, Stop> {
        self.round.spend(1)?;
        let Some(row) = line::find_lines(&state.rows, id)? else { return Ok(None) };
        let conditions = Conditions::of(&self.functions[&id].code.row);
        let mut groups = BTreeMap::<Line, [Option<Head>; 2]>::new();
        for (line, listing) in row.listings() {
            if line.priority >= least
                && conditions.admit(line)
                && self.fits_any(id, &line.pool)
                && admits(&state.rows, &line.pool, conditions.project)?
            {
                let heads = groups.entry(Line { is_keyed: false, ..line.clone() }).or_default();
                heads[usize::from(line.is_keyed)] = current_head(state, line, listing.head)?;
            }
        }
        let mut picks = Vec::new();
        for (line, heads) in groups {
            picks.extend(self.pick(state, &line, heads)?);
        }
        Ok(picks.into_iter().min_by_key(|pick| (Reverse(pick.line.priority), pick.since)))
    }
}
