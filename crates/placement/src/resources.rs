//! Requested memory, CPU, disk and devices during one placement.
//!
//! A task that lacks only resources claims the runner that is closest to having them. Tasks that
//! rank behind it get only what the claims leave there, so what running tasks free adds up until it
//! fits. A task that waits for a device therefore keeps no other from the runner's spare cores.

use bessemer_model::work::Resources;
use bessemer_model::{Millis, RunnerId, TaskId};

use crate::shared::SlotClaim;
use crate::{PROMOTED_AFTER, Rank, Runner, View, Waiting};

/// A runner's free resources, or one of its shared slots, is kept for a waiting task.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Claim {
    pub(crate) runner: RunnerId,
    pub(crate) rank: Rank,
    /// `None` for resources.
    pub(crate) slot: Option<SlotClaim>,
    /// Empty for a slot.
    pub(crate) resources: Resources,
}

impl Claim {
    pub fn task(&self) -> TaskId {
        self.rank.3
    }
}

/// Whether the task has waited for resources so long that its project's load no longer counts. Small
/// tasks of a project with less load could otherwise pass it forever.
pub(crate) fn is_overdue(task: &Waiting, now: Millis) -> bool {
    !task.resources.is_empty() && task.in_line_since.after(PROMOTED_AFTER) <= now
}

/// Each list is in the order of `View::runners`.
pub(crate) struct Stock<'a> {
    runners: &'a [Runner],
    free: Vec<Resources>,
    claims: Vec<Vec<(Rank, Resources)>>,
}

impl<'a> Stock<'a> {
    pub fn new(view: &'a View) -> Stock<'a> {
        let claims = |runner: &Runner| {
            let own = view.claims.iter().filter(|it| it.runner == runner.id && it.slot.is_none());
            own.map(|it| (it.rank, it.resources.clone())).collect()
        };
        Stock {
            runners: &view.runners,
            free: view.runners.iter().map(|runner| runner.resources.clone()).collect(),
            claims: view.runners.iter().map(claims).collect(),
        }
    }

    /// For each resource that the task requests: that amount, and what the claims ahead of it leave
    /// of the runner's, which is negative if they lack some.
    fn left(&self, runner: usize, task: &Waiting, rank: Rank) -> impl Iterator<Item = (i64, i64)> {
        task.resources.iter().map(move |(resource, amount)| {
            let ahead = self.claims[runner].iter().filter(|(own, _)| *own <= rank);
            let claimed: i64 = ahead.map(|(_, it)| i64::from(it.get(resource))).sum();
            (amount.into(), i64::from(self.free[runner].get(resource)) - claimed)
        })
    }

    /// Whether no task ahead of this one lacks a resource there that this one requests too.
    pub fn is_open(&self, runner: usize, task: &Waiting, rank: Rank) -> bool {
        self.left(runner, task, rank).all(|(_, left)| left >= 0)
    }

    pub fn has(&self, runner: usize, task: &Waiting, rank: Rank) -> bool {
        self.left(runner, task, rank).all(|(wanted, left)| wanted <= left)
    }

    /// The part of the task's scarcest resource that the runner has, in small steps.
    pub fn closeness(&self, runner: usize, task: &Waiting, rank: Rank) -> Option<i64> {
        self.left(runner, task, rank).map(|(wanted, left)| (left << 20) / wanted).min()
    }

    pub fn take(&mut self, runner: usize, task: &Waiting) {
        if !task.resources.is_empty() {
            self.free[runner] = self.free[runner].without(&task.resources);
        }
    }

    pub fn claim(&mut self, runner: usize, task: &Waiting, rank: Rank) -> Claim {
        let resources = task.resources.clone();
        self.claims[runner].push((rank, resources.clone()));
        Claim { runner: self.runners[runner].id.clone(), rank, slot: None, resources }
    }
}

#[cfg(test)]
mod tests {
    use bessemer_model::work::Resource;

    use super::*;
    use crate::place;
    use crate::tests::{HIGH, LOW, code, placed, projects, runner, waiting};

    /// Tasks 1, 2 and so on, each of its own code, and the runners `a` and `b`.
    fn view_of(tasks_mib: &[u32], free_mib: &[u32]) -> View {
        let task = |(id, mib): (u64, &u32)| Waiting {
            resources: Resources::memory(*mib),
            ..waiting(id, LOW, 0)
        };
        let free = |(id, mib): (&str, &u32)| Runner {
            resources: Resources::memory(*mib),
            ..runner(id, 9)
        };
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

    /// Each pair is cores and devices. There is one runner.
    fn placed_on(free: (u32, u32), tasks: &[(u32, u32)]) -> String {
        let of = |(cores, devices): (u32, u32)| {
            let gpu = Resource::Device("gpu".into());
            Resources::from_iter([(Resource::Cpu, cores * 1_000), (gpu, devices)])
        };
        let mut view = view_of(&vec![0; tasks.len()], &[0]);
        view.runners[0].resources = of(free);
        view.codes.iter_mut().zip(tasks).for_each(|(code, it)| code.tasks[0].resources = of(*it));
        placed(&view)
    }

    #[test]
    fn a_task_that_waits_for_a_device_keeps_only_its_own_cores() {
        assert_eq!(
            placed_on((4, 1), &[(1, 1), (1, 1), (0, 1), (1, 0), (1, 0), (1, 0)]),
            "1a 4a 5a"
        );
    }

    #[test]
    fn a_large_task_behind_one_that_waits_for_a_device_is_not_passed() {
        assert_eq!(placed_on((4, 0), &[(1, 1), (4, 0), (1, 0), (0, 0)]), "4a");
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
        (view.codes[0].project, view.codes[0].lacks_resources) = (2, true);
        assert_eq!(placed(&view), "2a");
        view.now = PROMOTED_AFTER;
        assert_eq!(placed(&view), "");
    }
}
