//! Which tasks are assigned ahead, to which lane of a busy worker, and what their return changes.
//!
//! Not here: their order, which is that of any assignment (`refill.rs`); the wait for a place, which
//! is the worker's business.
//! Invariants: tasks that were assigned ahead count towards their lane, so an ordinary assignment
//! always finds a free place; a returned task has no trace of the assignment.

use bessemer_model::work::shared::OpenSlot;
use bessemer_model::work::{Ahead, CodeLimits, CodeSettings, Sharing, TaskState, Terms};
use bessemer_model::{ClusterVersion, Millis};
use bessemer_seam::mutants::{self, Mutant};

use crate::runner::slots::Slot;
use crate::tables::code::CodeRow;
use crate::tables::runner::RunnerRow;
use crate::tables::task::TaskRow;
use crate::tables::usage::WorkUsage;

/// A larger payload takes too long to send for a task that may come back.
const PAYLOAD_BYTES_MAX: u32 = 16 << 10;
/// A worker with this many tasks fills log entries anyway. More only take longer to come around,
/// by which time their rows have left the CPU's caches.
const TASKS_MAX: u32 = 256;

impl RunnerRow {
    /// Whether it is a worker that runs short tasks, and has a lane that could take one more.
    pub fn may_take_ahead(&self, version: ClusterVersion) -> bool {
        let depth = self.ahead.run_time.depth();
        depth > 0
            && self.understands_ahead(version)
            && !self.lost
            && self.offered() > 0
            && self.held() < TASKS_MAX
            && (self.takes_lone(depth) || self.shared_lanes(depth).next().is_some())
    }

    /// Every worker that can join at cluster version 7 follows `Terms::ahead`. Version 6 also had
    /// older workers, and its logs recognize them by their lack of a `grace_request`.
    fn understands_ahead(&self, version: ClusterVersion) -> bool {
        version >= ClusterVersion::V7
            || self.capabilities.as_ref().is_some_and(|it| it.grace_request.is_some())
    }

    fn held(&self) -> u32 {
        self.used() + self.shared.extra_tasks()
    }

    /// Whether its processes take another task that runs alone.
    fn takes_lone(&self, depth: u32) -> bool {
        self.shared.0.is_empty()
            && !self.ahead.stalled.contains(&None)
            && self.used() < self.slots * (depth + 1)
    }

    fn shared_lanes(&self, depth: u32) -> impl Iterator<Item = &OpenSlot> {
        self.shared.0.iter().filter(move |slot| {
            slot.mixed.is_none()
                && slot.tasks < slot.concurrency.saturating_mul(depth + 1)
                && !self.ahead.stalled.contains(&Some(slot.number))
        })
    }

    /// Its tasks for each place. Of several workers, the lowest gets the next task.
    pub fn load_ahead(&self) -> u32 {
        (self.held() << 10) / (self.slots * self.threads()).max(1)
    }

    /// Notes the run of a task of this function, which has just ended on this runner. Runners
    /// round up, so zero is an unmeasured run.
    pub fn note_run(&mut self, code: &mut CodeRow, run: Millis) {
        if self.worker().is_some() && run > Millis::ZERO {
            code.run_time = code.run_time.or(self.ahead.run_time);
            code.run_time.note(run);
            self.ahead.run_time.note(run);
        }
    }
}

/// Whether anything limits the function's starts. A task takes its permits when it is assigned, so
/// one that starts later could exceed a rate, and would keep a permit from tasks that can start.
fn has_limit(code: &CodeRow, usage: &WorkUsage) -> bool {
    code.concurrency_max.is_some()
        || code.flow.limits != CodeLimits::default()
        || !code.policy.links.is_empty()
        || code.policy.has_key_settings
        || usage.share.running_max.is_some()
}

/// Whether nothing has happened to the task that a return would have to undo.
fn is_untouched(task: &TaskRow) -> bool {
    task.original.or(task.again).is_none()
        && task.log.next == 0
        // A signal gives a task a journal, whatever its state.
        && task.flow.steps.wait.is_none()
        && task.flow.stream_bytes.is_none()
        && task.flow.children.is_none()
}

/// The lane in which the task may wait; `None` if it must not be assigned ahead to this runner.
pub(super) fn choose(
    (code, settings, usage): (&CodeRow, &CodeSettings, &WorkUsage),
    runner: &RunnerRow,
    task: &TaskRow,
    sharing: Option<&Sharing>,
) -> Option<Slot> {
    let depth = code.run_time.or(runner.ahead.run_time).depth().min(runner.ahead.run_time.depth());
    // This covers `at_most_once`. Such a task waits for a commit before each start anyway.
    let terms = Terms::of(settings, task.timeout, runner.capabilities.as_ref());
    let is_eligible = depth > 0
        && (!has_limit(code, usage) || mutants::on(Mutant::LimitedTaskAssignedAhead))
        && !terms.confirms_start
        && settings.scheduling.batch.is_none()
        && task.flow.unique.is_empty()
        && task.flow.expires_at.is_none()
        && task.payload_bytes <= PAYLOAD_BYTES_MAX
        && task.attempts.is_empty()
        && is_untouched(task);
    if !is_eligible {
        return None;
    }
    let threads = runner.threads();
    match sharing.filter(|it| it.concurrency_on(threads).is_some()) {
        Some(sharing) => {
            let fitting = runner.shared_lanes(depth).filter(|slot| sharing.matches(slot, threads));
            let slot = fitting.min_by_key(|slot| slot.tasks)?;
            Some(Slot::Ahead { lane: Some(slot.number), places: slot.concurrency })
        }
        None => {
            runner.takes_lone(depth).then_some(Slot::Ahead { lane: None, places: runner.slots })
        }
    }
}

/// Counts a task in the lane that `choose` returned.
pub(super) fn take(runner: &mut RunnerRow, task: &mut TaskRow, lane: Option<u32>, places: u32) {
    match lane {
        Some(number) => runner.shared.join_ahead(number),
        None => runner.take(task),
    }
    runner.ahead.count += 1;
    task.flow.slot = lane;
    task.flow.terms.ahead = Some(Ahead { number: runner.ahead.count, places });
}

/// Whether `Event::Unstarted` with this number is about the task's present assignment.
pub(super) fn is_current(task: &TaskRow, number: u64) -> bool {
    let is_same = task.flow.terms.ahead.is_some_and(|ahead| ahead.number == number);
    is_same || mutants::on(Mutant::StaleReturnAccepted)
}

/// Whether the assignment can be undone. Only a faulty worker returns a task that it has used.
pub(super) fn may_undo(task: &TaskRow) -> bool {
    task.state == TaskState::Assigned && is_untouched(task)
}
