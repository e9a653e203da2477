//! Gives attempts their terms, and decides which of them outlast their runner's lease.
//!
//! Invariant: an attempt is kept for at least as long as its runner may keep its process alive. The
//! runner does that while any attempt in the process is within its grace, and none has outrun its
//! `GrantedGrace::run_max`.

use std::collections::BTreeMap;

use bessemer_model::Millis;
use bessemer_model::work::{CodeSettings, TaskState, Terms};
use bessemer_seam::mutants::{self, Mutant};

use crate::tables::runner::RunnerRow;
use crate::tables::task::TaskRow;

/// Sets the terms of a task that has just taken its slot. The caller saves both rows.
pub(super) fn set_terms(runner: &mut RunnerRow, task: &mut TaskRow, settings: &CodeSettings) {
    let mut terms = Terms::of(settings, task.timeout, runner.capabilities.as_ref());
    if task.flow.slot.is_some() && terms.granted.is_none() {
        runner.shares_graces |= terms.grace > Millis::ZERO;
        // Without a confirmation, a task that never arrived would wait for its neighbors' graces.
        terms.confirms_start |= runner.shares_graces;
    }
    task.flow.terms = Terms { ahead: task.flow.terms.ahead, ..terms };
}

/// Whether a process may have started the task's current attempt.
pub(super) fn may_have_started(task: &TaskRow) -> bool {
    task.state == TaskState::Running
        || !task.flow.terms.confirms_start
        || mutants::on(Mutant::UnconfirmedTaskFails)
}

/// For each of a runner's tasks, how long it may continue after the lease.
pub(crate) fn of_each<'a>(
    runner: &RunnerRow,
    tasks: impl Iterator<Item = &'a TaskRow> + Clone,
) -> Vec<Millis> {
    let own = |task: &TaskRow| match (task.state, task.flow.terms.granted) {
        (_, Some(granted))
            if mutants::on(Mutant::DefaultGraceIgnored) && granted.min < granted.max =>
        {
            Millis::ZERO
        }
        (TaskState::Running, Some(granted)) => granted.length(runner.renewed_at),
        (TaskState::Running, None) => task.flow.terms.grace,
        _ => Millis::ZERO,
    };
    let mut longest = BTreeMap::<u32, Millis>::new();
    for (slot, task) in tasks.clone().filter_map(|task| Some((task.flow.slot?, task))) {
        let grace = longest.entry(slot).or_default();
        *grace = own(task).max(*grace);
    }
    let effective = |task: &TaskRow| match task.flow.slot {
        Some(slot) if may_have_started(task) => {
            let (grace, granted) = (longest[&slot], task.flow.terms.granted);
            granted.map_or(grace, |granted| granted.limit(grace, runner.renewed_at))
        }
        Some(_) | None => own(task),
    };
    tasks.map(effective).collect()
}
