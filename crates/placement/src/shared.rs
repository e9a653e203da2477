//! Shared slots during one placement.
//!
//! A shared slot that is always refilled would never be free. So the first task of a code that finds
//! no slot claims the emptiest slot of each other kind that it could use. Such a slot takes no task
//! that would lose it to the claimant if it were free, and so it drains.

use std::collections::BTreeMap;

use bessemer_model::Millis;
use bessemer_model::work::shared::OpenSlot;
use bessemer_model::work::{Resources, Standing};

use crate::{Board, Claim, Project, Rank, Runner, Waiting};

/// How long a new shared slot yields only to a higher priority. Without it, two code packages whose
/// tasks alternate would trade a slot after every task.
const TURN: Millis = Millis::from_secs(2);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SlotClaim {
    number: u32,
    /// The claimant's.
    project: u64,
    /// Whether being older is enough: the claimant's kind has no slot, or at least two fewer.
    is_by_age: bool,
}

impl Board<'_> {
    /// The index of the runner and the number of the shared slot that the task would join.
    pub(crate) fn shared_slot_for(&self, task: &Waiting, rank: Rank) -> Option<(usize, u32)> {
        let sharing = task.sharing.as_ref()?;
        let found = self.runners.iter().enumerate().filter_map(|(index, (runner, _))| {
            let slot = self.joinable(index, task, rank)?;
            Some((task.was_on(runner), sharing.cost(slot, runner.threads), index, slot.number))
        });
        found.min().map(|(.., index, number)| (index, number))
    }

    /// Whether the engine would put the task into a shared slot of this runner instead of a free one.
    pub(crate) fn would_join(&self, index: usize, task: &Waiting, rank: Rank) -> bool {
        let (runner, free) = self.runners[index];
        let joinable = task.sharing.as_ref().zip(self.joinable(index, task, rank));
        joinable.is_some_and(|(sharing, slot)| !sharing.prefers_free(slot, runner.threads, free))
    }

    /// The best shared slot for the task on the runner at this index.
    fn joinable(&self, index: usize, task: &Waiting, rank: Rank) -> Option<&OpenSlot> {
        let (sharing, runner) = (task.sharing.as_ref()?, self.runners[index].0);
        let allowed = |slot: &OpenSlot| self.is_open(index, slot, task, rank);
        let slot = self.shared[index].best(sharing, runner.threads, allowed)?;
        let pool = self.standing(runner);
        let fits =
            runner.serves(task) && pool.is_none_or(|it| it.may_keep(sharing.process.project));
        fits.then_some(slot)
    }

    fn standing(&self, runner: &Runner) -> Option<&Standing> {
        if let [pool] = &runner.pools[..] { self.pools.get(pool) } else { None }
    }

    /// Whether no claim keeps the task from the slot.
    fn is_open(&self, index: usize, slot: &OpenSlot, task: &Waiting, rank: Rank) -> bool {
        let (is_new, project) = (self.now < slot.opened_at.after(TURN), slot.process.project);
        let yields_to = |claim: &Claim| {
            let is_here = claim.runner == self.runners[index].0.id;
            let Some(of) = claim.slot.filter(|it| is_here && it.number == slot.number) else {
                return false;
            };
            let own = self.projects[&project];
            let without = Project { running: own.running.saturating_sub(1), ..own };
            let load = if of.project == project { claim.rank.1 } else { without.load() };
            match (is_new, of.is_by_age) {
                (true, _) => claim.rank.0 < rank.0,
                (false, true) => claim.rank < (rank.0, load, rank.2, rank.3),
                (false, false) => (claim.rank.0, claim.rank.1) < (rank.0, load),
            }
        };
        (is_new || self.stock.is_open(index, task, rank)) && !self.claims.iter().any(yields_to)
    }

    /// The claims of a task of `project` that has no slot.
    pub(crate) fn slot_claims(&self, task: &Waiting, project: u64, rank: Rank) -> Vec<Claim> {
        let (mut own, mut kinds) = (0, BTreeMap::<_, Vec<_>>::new());
        for ((runner, _), shared) in self.runners.iter().zip(&self.shared) {
            for slot in &shared.0 {
                if task.sharing.as_ref().is_some_and(|it| it.matches(slot, runner.threads)) {
                    own += 1;
                } else if self.would_help(task, project, runner, slot.process.project) {
                    let kind = kinds.entry((&slot.process, slot.concurrency)).or_default();
                    kind.push((slot.tasks, &runner.id, slot.number));
                }
            }
        }
        let claims = kinds.values().filter_map(|slots| {
            let &(_, runner, number) = slots.iter().min()?;
            let slot = SlotClaim { number, project, is_by_age: own == 0 || own + 1 < slots.len() };
            Some(Claim {
                runner: runner.clone(),
                rank,
                slot: Some(slot),
                resources: Resources::default(),
            })
        });
        claims.collect()
    }

    /// Whether the task could start if the project `holder` gave up a slot of the runner.
    fn would_help(&self, task: &Waiting, project: u64, runner: &Runner, holder: u64) -> bool {
        if self.projects[&project].room == Some(0) {
            let is_free = |(other, free): &(&Runner, u32)| *free > 0 && other.serves(task);
            return holder == project && (runner.serves(task) || self.runners.iter().any(is_free));
        }
        runner.serves(task)
            && self.standing(runner).is_none_or(|pool| pool.without_slot_of(holder).admits(project))
    }
}

#[cfg(test)]
mod tests {
    use bessemer_model::work::Sharing;
    use bessemer_model::work::pool::Part;
    use bessemer_model::work::shared::Process;
    use bessemer_model::{CodeId, PoolName, RunnerId};

    use super::*;
    use crate::tests::{HIGH, LOW, code, placed, projects, runner, waiting};
    use crate::{View, place};

    fn sharing(code: u64) -> Sharing {
        let process = Process { project: 1, revision: Some((CodeId(code), 1)), pool: None };
        Sharing { process, concurrency: Some(3) }
    }

    /// Tasks 5 to 9 of project 1 wait. The runner's slots are all theirs, with so many tasks each.
    fn view_of(slots: &[u32]) -> View {
        let mut a = Runner { threads: 1, ..runner("a", 0) };
        for tasks in slots {
            let number =
                a.shared.open(&sharing(1), (1, false), Resources::default(), Millis::ZERO).unwrap();
            (1..*tasks).for_each(|_| _ = a.shared.join(number, &sharing(1), 1));
        }
        let tasks = (5..10).map(|id| Waiting { sharing: Some(sharing(1)), ..waiting(id, LOW, id) });
        let (projects, codes) = (projects([slots.len() as u64, 0]), vec![code(1, tasks.collect())]);
        View { now: TURN, projects, codes, runners: vec![a], ..View::default() }
    }

    #[test]
    fn deployed_code_packs_a_worker_spreads_and_an_old_runner_does_not_share() {
        for (threads, expected) in [(1, "5a 6a 7a 8b 9b"), (3, "5a 6b 7a 8b 9a"), (0, "5a 6b")] {
            let runners = ["a", "b"].map(|id| Runner { threads, ..runner(id, 1) }).into();
            assert_eq!(placed(&View { runners, ..view_of(&[]) }), expected);
        }
    }

    #[test]
    fn a_task_spreads_to_an_idle_worker_before_it_joins_a_busy_one() {
        let mut view = view_of(&[1]);
        view.codes[0].tasks.truncate(1);
        (view.runners[0].threads, view.runners[0].free) = (3, 1);
        view.runners.push(Runner { threads: 3, ..runner("b", 1) });
        assert_eq!(placed(&view), "5b");
    }

    #[test]
    fn a_slot_that_is_packed_goes_before_one_that_is_spread() {
        let mut view = view_of(&[1]);
        view.codes[0].tasks.truncate(1);
        view.runners.push(Runner { id: RunnerId::new("b"), ..view.runners[0].clone() });
        view.runners[0].threads = 3;
        assert_eq!(placed(&view), "5b");
    }

    #[test]
    fn a_project_limit_counts_slots_and_a_code_limit_counts_tasks() {
        let mut view = view_of(&[]);
        view.runners[0].free = 9;
        view.projects.get_mut(&1).unwrap().room = Some(1);
        assert_eq!(placed(&view), "5a 6a 7a");
        view.codes[0].room = Some(2);
        assert_eq!(placed(&view), "5a 6a");
    }

    #[test]
    fn the_emptiest_slot_drains_for_a_task_that_would_win_it() {
        let (drains, fills) = ("5a", "5a 6a 7a");
        let elsewhere = Waiting { pool: PoolName::new("gpu"), ..waiting(1, HIGH, 0) };
        for (project, task, now, expected) in [
            (1, waiting(1, LOW, 0), TURN, drains),
            (1, waiting(1, LOW, 99), TURN, fills),
            (2, waiting(1, LOW, 99), TURN, drains),
            (2, waiting(1, LOW, 0), Millis(100), fills),
            (1, waiting(1, HIGH, 99), Millis(100), drains),
            (1, elsewhere, TURN, fills),
        ] {
            let mut view = View { now, ..view_of(&[1, 2]) };
            view.codes.push(code(project, vec![task]));
            assert_eq!(placed(&view), expected, "{view:?}");
            let (assignments, claims) = place(&view, 9);
            assert!(expected == fills || assignments[0].slot == Some(1));
            view.codes.pop();
            assert_eq!(placed(&View { claims, ..view }), expected);
        }
    }

    #[test]
    fn two_shared_codes_keep_their_slots_once_they_are_even() {
        for (slots, expected) in [(&[2, 2][..], "5a 6a"), (&[2, 2, 3], "5a")] {
            let mut view = view_of(slots);
            let shared = &mut view.runners[0].shared;
            let number =
                shared.open(&sharing(2), (1, false), Resources::default(), Millis::ZERO).unwrap();
            (0..2).for_each(|_| _ = shared.join(number, &sharing(2), 1));
            let older = Waiting { sharing: Some(sharing(2)), ..waiting(1, LOW, 0) };
            view.codes.push(code(1, vec![older]));
            assert_eq!(placed(&view), expected);
        }
    }

    #[test]
    fn a_slot_drains_for_a_reservation_and_for_memory() {
        let mut view = view_of(&[1]);
        let projects = [(2, Part { reserved: 1, running: 0 })].into();
        view.pools.insert(PoolName::new("default"), Standing { free: 0, projects });
        assert_eq!(placed(&view), "");
        view.pools.clear();
        view.runners[0].free = 1;
        view.codes[0].tasks.iter_mut().for_each(|task| task.resources = Resources::memory(64));
        assert_eq!(placed(&view), "5a 6a");
        view.codes.push(code(
            1,
            vec![Waiting { resources: Resources::memory(64), ..waiting(1, LOW, 0) }],
        ));
        assert_eq!(placed(&view), "");
    }
}
