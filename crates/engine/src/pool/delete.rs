//! Delete pool: nothing is set for it any more. Its runners go on, and so do its tasks.

use bessemer_model::{Outcome, PoolName, Rejection};
use bessemer_seam::kv::Table;

use crate::fault::Refusal;
use crate::state::State;
use crate::tables::pool;

pub(crate) fn apply(state: &mut State, pool: &PoolName) -> Result<Outcome, Refusal> {
    check(state, pool)?;
    change(state, pool);
    Ok(tell())
}

fn check(state: &State, pool: &PoolName) -> Result<(), Refusal> {
    match state.find_pool(pool)? {
        Some(_) => Ok(()),
        None => Err(Rejection::PoolMissing { pool: pool.clone() }.into()),
    }
}

fn change(state: &mut State, pool: &PoolName) {
    state.rows.delete(Table::Row, pool::key(pool));
    crate::task::lines::wake_all(state);
}

fn tell() -> Outcome {
    Outcome::Done
}
