//! A shared limit's row between a read and a write.
//!
//! Invariant: saving it derives whether it is closed, and marks its functions when that changes.

use bessemer_model::limits::LIMIT_NAME_BYTES_MAX;
use bessemer_model::text::abridged;
use bessemer_model::{CodeId, Effect, Millis, Rejection};

use crate::fault::{Fault, Refusal};
use crate::state::State;
use crate::tables::limit::{self, Claim, LimitRow};
use crate::tables::timer::Timer;

pub(crate) struct OpenLimit {
    pub number: u64,
    pub row: LimitRow,
}

/// Settles `Timer::Limit`.
pub(crate) fn wake(state: &mut State, number: u64) -> Result<(), Fault> {
    OpenLimit::stored(state, number).map(|open| open.save(state))
}

impl OpenLimit {
    pub fn stored(state: &State, number: u64) -> Result<OpenLimit, Fault> {
        Ok(OpenLimit { number, row: limit::get(&state.rows, number)? })
    }

    pub fn find(state: &State, project: u64, name: &str) -> Result<Option<OpenLimit>, Fault> {
        let number = limit::number(&state.rows, project, name)?;
        number.map(|number| OpenLimit::stored(state, number)).transpose()
    }

    /// Rejects: `LimitMissing`.
    pub fn named(state: &State, project: u64, name: &str) -> Result<OpenLimit, Refusal> {
        let missing =
            || Rejection::LimitMissing { limit: abridged(name, LIMIT_NAME_BYTES_MAX).into() };
        Ok(OpenLimit::find(state, project, name)?.ok_or_else(missing)?)
    }

    pub fn wake_at(&mut self, state: &mut State, due: Option<Millis>) {
        let limit = self.number;
        state.move_timer(&mut self.row.wake_at, due, |due| Timer::Limit { due, limit });
    }

    /// The caller saves the limit.
    pub fn set_claim(&mut self, state: &mut State, claim: Option<Claim>) {
        let before = std::mem::replace(&mut self.row.claim, claim);
        if before.map(|it| it.code) != claim.map(|it| it.code) {
            self.mark_functions(state);
        }
    }

    /// Ends the claim of this function, if it has one. The caller saves the limit.
    pub fn end_claim_of(&mut self, state: &mut State, code: CodeId) {
        self.set_claim(state, self.row.claim.filter(|claim| claim.code != code));
    }

    fn mark_functions(&self, state: &mut State) {
        state.stale_limits.extend(self.row.functions.iter().map(|id| (*id, "".into())));
        // If it closes, slots that were meant for its other functions stay free.
        state.effects.add(Effect::TasksWaiting);
    }

    pub fn save(mut self, state: &mut State) {
        let now = state.now();
        self.set_claim(state, self.row.claim_at(now));
        let row = &mut self.row;
        row.backoff = row.backoff.at(now);
        let is_closed = row.paused || row.closed_until(now).is_some() || row.free_permits() == 0;
        if std::mem::replace(&mut row.is_closed, is_closed) != is_closed {
            self.mark_functions(state);
        }
        self.wake_at(state, self.row.next_wake(now));
        state.save_row(limit::key(self.number), self.row.clone());
    }
}
