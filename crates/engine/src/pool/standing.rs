//! How pools stand while slots are given out: which are free, and which of those somebody has reserved.
//!
//! Not here: the rule itself (`model::work::pool`), which whoever places tasks goes by, too.

use std::collections::BTreeMap;

use bessemer_model::PoolName;
use bessemer_model::work::Standing;
use bessemer_model::work::pool::Part;
use bessemer_seam::kv::{KvRead, Table};
use bessemer_seam::mutants::{self, Mutant};

use crate::fault::Fault;
use crate::paging::{Page, each};
use crate::state::State;
use crate::tables::pool::PoolRow;
use crate::tables::prefixes::row;
use crate::tables::runner::RunnerRow;

/// Runners that are here and serve this pool alone.
pub(crate) fn own_runners(rows: &dyn KvRead, pool: &PoolName) -> Result<Vec<RunnerRow>, Fault> {
    let mut runners = Vec::new();
    each(rows, Table::Row, row::RUNNER.bytes(), &Page::first(usize::MAX), &mut |_, value| {
        runners.push(RunnerRow::decode(value));
    })?;
    let runners = runners.into_iter().collect::<Result<Vec<RunnerRow>, _>>()?;
    Ok(runners.into_iter().filter(|row| !row.lost && row.only_pool() == Some(pool)).collect())
}

/// `None` where nothing is reserved.
pub(crate) fn standing(
    rows: &dyn KvRead,
    pool: &PoolName,
    row: &PoolRow,
) -> Result<Option<Standing>, Fault> {
    if row.reserved.is_empty() {
        return Ok(None);
    }
    let part = |(number, (_, slots)): (&u64, &(_, u32))| {
        (*number, Part { reserved: u64::from(*slots), running: 0 })
    };
    let mut standing = Standing { free: 0, projects: row.reserved.iter().map(part).collect() };
    for runner in own_runners(rows, pool)? {
        standing.free += u64::from(runner.offered().saturating_sub(runner.used()));
        for (project, tasks) in &runner.tasks {
            if let Some(part) = standing.projects.get_mut(project) {
                part.running += u64::from(*tasks);
            }
        }
    }
    Ok(Some(standing))
}

/// Pools as they stand during one command.
#[derive(Default)]
pub(crate) struct Pools(BTreeMap<PoolName, Option<Standing>>);

impl Pools {
    /// Whether the project may take a slot of the runner, as far as others have reserved some.
    pub fn admit(
        &mut self,
        state: &State,
        runner: &RunnerRow,
        project: u64,
    ) -> Result<bool, Fault> {
        let admits = self.of(state, runner)?.is_none_or(|standing| standing.admits(project));
        Ok(admits || mutants::on(Mutant::ReservedSlotTaken))
    }

    /// The same for one more task in a shared slot that the project has there.
    pub fn may_share(
        &mut self,
        state: &State,
        runner: &RunnerRow,
        project: u64,
    ) -> Result<bool, Fault> {
        Ok(self.of(state, runner)?.is_none_or(|standing| standing.may_keep(project)))
    }

    fn of(&mut self, state: &State, runner: &RunnerRow) -> Result<Option<&Standing>, Fault> {
        let Some(pool) = runner.only_pool() else { return Ok(None) };
        if !self.0.contains_key(pool) {
            let row = state.find_pool(pool)?.unwrap_or_default();
            self.0.insert(pool.clone(), standing(&state.rows, pool, &row)?);
        }
        Ok(self.0[pool].as_ref())
    }

    /// One of its slots was given to the project.
    pub fn take(&mut self, runner: &RunnerRow, project: u64) {
        if let Some(Some(standing)) = runner.only_pool().and_then(|pool| self.0.get_mut(pool)) {
            standing.take(project);
        }
    }
}
