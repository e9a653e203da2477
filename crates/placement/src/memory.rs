//! Declared memory during one placement.
//!
//! A task that lacks only memory claims the runner that has the most left. No task that ranks
//! behind it gets memory there, so what running tasks free adds up until it fits. Tasks that
//! declare none are not affected.

use bessemer_model::{Millis, RunnerId, TaskId};

use crate::shared::SlotClaim;
use crate::{PROMOTED_AFTER, Rank, Runner, View, Waiting};

/// A runner's free memory, or one of its shared slots, is kept for a waiting task.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Claim {
    pub(crate) runner: RunnerId,
    pub(crate) rank: Rank,
    /// `None` for memory.
    pub(crate) slot: Option<SlotClaim>,
}

impl Claim {
    pub fn task(&self) -> TaskId {
        self.rank.3
    }
}

/// Whether the task has waited for memory so long that its project's load no longer counts. Small
/// tasks of a project with less load could otherwise pass it forever.
pub(crate) fn is_overdue(task: &Waiting, now: Millis) -> bool {
    task.memory_mib > 0 && task.in_line_since.after(PROMOTED_AFTER) <= now
}

/// Each list is in the order of `View::runners`.
pub(crate) struct Memory<'a> {
    runners: &'a [Runner],
    free_mib: Vec<u32>,
    claimed_by: Vec<Option<Rank>>,
}

impl<'a> Memory<'a> {
    pub fn new(view: &'a View) -> Memory<'a> {
        let first = |runner: &Runner| {
            let own = view.claims.iter().filter(|it| it.runner == runner.id && it.slot.is_none());
            own.map(|it| it.rank).min()
        };
        Memory {
            runners: &view.runners,
            free_mib: view.runners.iter().map(|runner| runner.memory_free_mib).collect(),
            claimed_by: view.runners.iter().map(first).collect(),
        }
    }

    pub fn free_mib(&self, runner: usize) -> u32 {
        self.free_mib[runner]
    }

    /// Whether no claim keeps the task from the runner.
    pub fn is_open(&self, runner: usize, task: &Waiting, rank: Rank) -> bool {
        task.memory_mib == 0 || self.claimed_by[runner].is_none_or(|first| rank < first)
    }

    pub fn take(&mut self, runner: usize, task: &Waiting) {
        self.free_mib[runner] -= task.memory_mib;
    }

    pub fn claim(&mut self, runner: usize, rank: Rank) -> Claim {
        self.claimed_by[runner] = Some(rank);
        Claim { runner: self.runners[runner].id.clone(), rank, slot: None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::place;
    use crate::tests::{HIGH, LOW, code, placed, projects, runner, waiting};

    /// Tasks 1, 2 and so on, each of its own code, and the runners `a` and `b`.
    fn view_of(tasks_mib: &[u32], free_mib: &[u32]) -> View {
        let task = |(id, mib): (u64, &u32)| Waiting { memory_mib: *mib, ..waiting(id, LOW, 0) };
        let free = |(id, mib): (&str, &u32)| Runner { memory_free_mib: *mib, ..runner(id, 9) };
        View {
            projects: projects([0, 5]),
            codes: (1..).zip(tasks_mib).map(|one| code(1, vec![task(one)])).collect(),
            runners: ["a", "b"].into_iter().zip(free_mib).map(free).collect(),
            ..View::default()
        }
    }

    #[test]
    fn a_runner_gets_no_more_than_it_has_left() {
        assert_eq!(placed(&view_of(&[60, 40, 40, 1, 0], &[40, 100])), "1b 2a 3b 5a");
    }

    #[test]
    fn a_large_task_keeps_one_runner_from_those_behind_it() {
        let mut view = view_of(&[100, 10, 10, 0], &[90, 10]);
        assert_eq!(placed(&view), "2b 4a");
        view.codes[2].tasks[0].priority = HIGH;
        assert_eq!(placed(&view), "3a 2b 4a");
    }

    #[test]
    fn a_task_that_may_not_start_or_fits_nowhere_claims_nothing() {
        let mut view = view_of(&[100, 100, 10], &[90]);
        view.codes[0].room = Some(0);
        view.codes[1].tasks[0].only = Some([].into());
        assert_eq!(placed(&view), "3a");
    }

    #[test]
    fn a_claim_holds_in_a_view_without_its_task() {
        let mut view = view_of(&[100, 10], &[90]);
        view.claims = place(&view, 9).1;
        view.codes.remove(0);
        assert_eq!(placed(&view), "");
    }

    #[test]
    fn a_large_task_of_a_busy_project_is_not_passed_forever() {
        let mut view = view_of(&[100, 10], &[90]);
        (view.codes[0].project, view.codes[0].lacks_memory) = (2, true);
        assert_eq!(placed(&view), "2a");
        view.now = PROMOTED_AFTER;
        assert_eq!(placed(&view), "");
    }
}
