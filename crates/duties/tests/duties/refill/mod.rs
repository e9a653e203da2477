//! The engine's refill may defer a task, but never contradicts the placer.
//!
//! Each random state is copied twice. On one copy refill runs and then the placer, and on the other
//! only the placer. `compare` states what must be equal, and `scenario` which states are covered.
//!
//! `BESSEMER_TESTS=full` runs more seeds, and `BESSEMER_REFILL_SEED=7` only that one.

mod cost;
mod node;
mod scenario;

use std::collections::{BTreeMap, BTreeSet};

use bessemer_model::ClusterVersion;

use node::{Mode, Node, Start};
use scenario::{FEATURES, Feature, Scenario};

const SEEDS_QUICK: u64 = 120;
const SEEDS_FULL: u64 = 2_000;
/// States that are compared in the history of one seed.
const STATES: usize = 4;

/// Something that a seed has exercised.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Case {
    Assigned,
    /// Refill assigned in a cluster that has this feature.
    AssignedWith(Feature),
    /// One entry gave slots of one runner to several projects.
    ProjectsCompeted,
    /// One entry started a task before one that was submitted earlier.
    Reordered,
    /// The placer started something that refill had left.
    Deferred,
    /// Refill started a task that the placer starts only after a deferred one.
    PassedDeferred,
    /// Several assignments of refill were compared with whole batches of the placer.
    Batch,
}

/// The starts in their order, for each value of `key`.
fn group<K: Ord>(starts: &[Start], key: fn(&Start) -> K) -> BTreeMap<K, Vec<&Start>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    starts.iter().for_each(|start| groups.entry(key(start)).or_default().push(start));
    groups
}

/// Checks the property in one state, and returns the cases that it exercised.
fn compare(node: &Node, mode: Mode) -> Vec<Case> {
    let with_refill = node.copy();
    let (refilled, wakes_placer) = with_refill.refill();
    let deferred = with_refill.place(mode);
    let expected = node.copy().place(mode);
    let check = |holds: bool, rule: &str| {
        assert!(
            holds,
            "{rule}\nmode: {mode:?}\nrefill: {refilled:#?}\nthen the placer: {deferred:#?}\n\
             the placer alone: {expected:#?}"
        );
    };

    let mut remaining = expected.iter();
    check(
        refilled.iter().all(|start| remaining.any(|other| other == start)),
        "The placer must start refill's tasks too, in the same order and the same slots.",
    );
    check(wakes_placer || deferred.is_empty(), "Refill must wake the placer for what it defers.");
    // A task may pass a deferred one only if they have neither a runner nor a project in common.
    let actual = [&refilled[..], &deferred].concat();
    let runner = |start: &Start| start.runner.clone();
    check(
        group(&actual, runner) == group(&expected, runner),
        "Each runner must get the same tasks in the same order, with and without refill.",
    );
    check(
        group(&actual, |start| start.project) == group(&expected, |start| start.project),
        "Each project must start the same tasks in the same order, with and without refill.",
    );

    let is_mixed = |starts: &Vec<&Start>| starts.iter().any(|it| it.project != starts[0].project);
    let cases = [
        (Case::Assigned, !refilled.is_empty()),
        (Case::ProjectsCompeted, group(&refilled, runner).values().any(is_mixed)),
        (Case::Reordered, !refilled.is_sorted_by_key(|start| &start.work)),
        (Case::Deferred, !deferred.is_empty()),
        (Case::PassedDeferred, !expected.starts_with(&refilled)),
        (Case::Batch, mode == Mode::Batch && refilled.len() > 1),
    ];
    cases.into_iter().filter_map(|(case, occurred)| occurred.then_some(case)).collect()
}

/// Prints the seed after any panic, including one in the engine.
struct SeedGuard(u64);

impl Drop for SeedGuard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let seed = self.0;
            eprintln!("Seed {seed} failed: BESSEMER_REFILL_SEED={seed} ./dev test duties refill::");
        }
    }
}

fn run(seed: u64) -> BTreeSet<Case> {
    let _guard = SeedGuard(seed);
    // The placer must also agree with the frozen refill of a cluster that was not upgraded.
    let version = [ClusterVersion::NEWEST, ClusterVersion::OLDEST_SERVED][seed as usize % 2];
    let mut scenario = Scenario::new(seed, version);
    let mut cases = BTreeSet::new();
    for _ in 0..STATES {
        scenario.advance();
        cases.extend(compare(&scenario.node, Mode::Stepwise));
        if !scenario.needs_fresh_views {
            cases.extend(compare(&scenario.node, Mode::Batch));
        }
        scenario.node.place(Mode::Batch);
    }
    if cases.contains(&Case::Assigned) {
        cases.extend(scenario.features.into_iter().map(Case::AssignedWith));
    }
    cases
}

#[test]
fn refill_may_defer_but_never_contradicts_the_placer() {
    if let Ok(seed) = std::env::var("BESSEMER_REFILL_SEED") {
        run(seed.parse().unwrap());
        return;
    }
    let is_full = std::env::var_os("BESSEMER_TESTS").is_some_and(|size| size == "full");
    let seeds = if is_full { SEEDS_FULL } else { SEEDS_QUICK };
    let mut counts = BTreeMap::<Case, u64>::new();
    (0..seeds).flat_map(run).for_each(|case| *counts.entry(case).or_default() += 1);
    println!("Cases in {seeds} seeds: {counts:?}");

    let percentages_min = [
        (Case::Assigned, 70),
        (Case::ProjectsCompeted, 20),
        (Case::Reordered, 40),
        (Case::Deferred, 20),
        (Case::PassedDeferred, 2),
        (Case::Batch, 15),
    ];
    let features = FEATURES.map(|(feature, _)| (Case::AssignedWith(feature), 5));
    for (case, percent) in percentages_min.into_iter().chain(features) {
        let count = counts.get(&case).copied().unwrap_or(0);
        assert!(count * 100 >= seeds * percent, "Only {count} of {seeds} seeds reached {case:?}.");
    }
}
