//! What a round knows of a code package: its row, the runners that cannot run it, and its next tasks.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bessemer_model::work::{Capabilities, ImageFit, Requirements, Resources};
use bessemer_model::{CodeId, PoolName, RunnerId, TaskId};
use bessemer_seam::kv::Table;

use super::{Order, Pick};
use crate::apply::work::OpenCode;
use crate::code::lookup::revision_to_run;
use crate::fault::Fault;
use crate::runner::refill::{READ_AHEAD_MAX, Stop};
use crate::runner::worker;
use crate::state::State;
use crate::tables::code::{self, RevisionRow};
use crate::tables::line::{Head, Kind, Line, fleet_of};
use crate::tables::runner::RunnerRow;
use crate::tables::task::{self, TaskRow};
use crate::tables::{end_of, number_at};
use crate::task::lookup::WaitingTask;
use crate::task::lookup::lines::{kind_of, waiting_row};

/// Tasks of a line that are listed after its first start in a round. Most lines get no second one.
const READ_AHEAD_FIRST: usize = 2;

pub(super) struct Function {
    pub code: OpenCode,
    /// `Changes::saves` when `code` was read.
    saves: u64,
    /// What all of its tasks need of one of the cluster's runners, if they need the same.
    needs: Option<(Requirements, Resources)>,
    /// The indexes of the round's runners that cannot run it.
    unfit: Vec<usize>,
    /// The one that its latest task runs.
    revision: Option<(u32, Arc<RevisionRow>)>,
    /// The tasks behind the head of a line without keys.
    ahead: Option<(Line, VecDeque<TaskId>)>,
    /// The row of that head.
    next: Option<(TaskId, Box<TaskRow>)>,
}

impl Function {
    pub fn fits(&self, runner: usize) -> bool {
        !self.unfit.contains(&runner)
    }

    /// Whether no runner of this one's kind can run any of its waiting tasks. `known` has the
    /// results for the digests of workers.
    fn is_refused_by(
        &self,
        state: &State,
        (id, runner): (&RunnerId, &RunnerRow),
        known: &mut BTreeMap<Kind, bool>,
    ) -> Result<bool, Fault> {
        let Some(offer) = runner.worker() else {
            let has = runner.capabilities.as_ref();
            return Ok(self.needs.as_ref().is_some_and(|(needs, resources)| {
                !needs.are_supported_by(has)
                    || ImageFit::of(has, &needs.image) != ImageFit::Fits
                    || !resources.fits_in(&Capabilities::total_of(has))
            }));
        };
        if let Some(is_refused) = known.get(&offer.digest) {
            return Ok(*is_refused);
        }
        let is_refused = !worker::admit(state, id, runner, &self.code.row)?;
        known.insert(offer.digest, is_refused);
        Ok(is_refused)
    }
}

/// `Function::needs`.
fn common_needs(
    state: &mut State,
    code: &OpenCode,
) -> Result<Option<(Requirements, Resources)>, Fault> {
    if code.row.on_workers {
        return Ok(None);
    }
    let prefix = code::needed(code.id);
    let [(key, _)] = &state.rows.list(Table::Row, &prefix, &end_of(&prefix), 2)?[..] else {
        return Ok(None);
    };
    let number = code::revision_at(key)?;
    if revision_to_run(&state.rows, code.id, &code.row, number)? != number {
        return Ok(None);
    }
    let revision = state.find_revision(code.id, number)?;
    Ok(revision.map(|it| (Requirements::of(&it.settings), it.settings.program.resources())))
}

impl Order<'_> {
    /// The code package as it is now. The other methods here need this call first.
    pub(super) fn function(&mut self, state: &mut State, id: CodeId) -> Result<&Function, Stop> {
        let saves = state.lines.saves(id);
        if let Some(known) = self.functions.get_mut(&id) {
            if known.saves != saves {
                (known.code, known.saves) = (self.round.open(state, id)?, saves);
            }
        } else {
            let code = self.round.open(state, id)?;
            let (fleet, needs) = (fleet_of(&code.row), common_needs(state, &code)?);
            let (unfit, revision, ahead, next) = Default::default();
            let mut new = Function { code, saves, needs, unfit, revision, ahead, next };
            let mut known = BTreeMap::new();
            for (index, it) in self.round.vacant(fleet) {
                if new.is_refused_by(state, (&it.id, &it.row), &mut known)? {
                    new.unfit.push(index);
                }
            }
            self.round.spend(known.len().max(1))?;
            self.functions.insert(id, new);
        }
        Ok(&self.functions[&id])
    }

    /// The kinds in its fleet that cannot run it. Busy runners count too, or else the line would move
    /// again whenever another one has the vacancy.
    pub(super) fn refusers(&mut self, state: &State, id: CodeId) -> Result<Vec<Kind>, Stop> {
        let (function, mut known, mut kinds) =
            (&self.functions[&id], BTreeMap::new(), BTreeSet::new());
        let vacant = self.round.runners.iter().map(|it| (&it.id, &it.row));
        for (id, row) in vacant.chain(self.round.others.iter().map(|(id, row)| (id, row))) {
            if row.worker().map(|it| it.project) == fleet_of(&function.code.row)
                && function.is_refused_by(state, (id, row), &mut known)?
            {
                kinds.insert(kind_of(row.capabilities.as_ref()));
            }
        }
        self.round.spend(known.len().max(kinds.len()))?;
        Ok(Vec::from_iter(kinds))
    }

    /// The indexes of the runners with a vacancy that serve the code package and the pool. Those of
    /// the cluster count even if they cannot run it, so that `choose` leaves mixed pools to the placer.
    pub(super) fn takers(&self, id: CodeId, pool: &PoolName) -> Vec<usize> {
        let function = &self.functions[&id];
        let vacant = self.round.vacant(fleet_of(&function.code.row));
        let serving = vacant.filter(|(_, it)| it.row.pools.contains(pool)).map(|(index, _)| index);
        serving.filter(|index| !function.code.row.on_workers || function.fits(*index)).collect()
    }

    pub(super) fn fits_any(&self, id: CodeId, pool: &PoolName) -> bool {
        self.takers(id, pool).into_iter().any(|index| self.functions[&id].fits(index))
    }

    pub(super) fn waiting_task(&mut self, state: &State, head: Head) -> Result<WaitingTask, Fault> {
        let Function { code, revision, next, .. } =
            self.functions.get_mut(&head.code).expect("it was read");
        let mut row = match next.take_if(|(id, _)| *id == head.task) {
            Some((_, row)) => *row,
            None => waiting_row(&state.rows, head.task)?,
        };
        code.row.apply_move(&mut row);
        let number = revision_to_run(&state.rows, code.id, &code.row, row.revision)?;
        let (_, known) = match revision.take().filter(|(known, _)| *known == number) {
            Some(known) => revision.insert(known),
            None => {
                revision.insert((number, state.find_revision(code.id, number)?.unwrap_or_default()))
            }
        };
        Ok(WaitingTask::new(head.task, row, number, &known.settings))
    }

    /// Finds the head that follows a task without a key, which has started, without a scan for each.
    pub(super) fn read_ahead(
        &mut self,
        state: &mut State,
        Pick { line, head, .. }: &Pick,
        has_followers: bool,
    ) -> Result<(), Fault> {
        let function = self.functions.get_mut(&head.code).expect("it was read");
        let known = function.ahead.take().filter(|(known, _)| known == line);
        if line.is_keyed || has_followers {
            return Ok(());
        }
        let count = if known.is_some() { READ_AHEAD_MAX } else { READ_AHEAD_FIRST };
        let mut ids = known.map(|(_, ids)| ids).unwrap_or_default();
        // The row is still that from before the start.
        if ids.is_empty() && function.code.row.waiting > 1 {
            let prefix = task::waiting(head.code, line.priority, &line.pool);
            for (key, _) in state.rows.list(Table::Index, &prefix, &end_of(&prefix), count)? {
                ids.push_back(TaskId(number_at(&key, prefix.len())?));
            }
        }
        let mut next = None;
        if let Some(id) = ids.pop_front() {
            let row = waiting_row(&state.rows, id)?;
            next = Some(Head::unkeyed(head.code, id, row.in_line_since));
            function.next = Some((id, Box::new(row)));
        }
        function.ahead = Some((line.clone(), ids));
        state.lines.set_head(head.code, line, next);
        Ok(())
    }
}
