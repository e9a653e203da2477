//! Whole clusters: seeds repeat exactly, and find planted bugs.
//!
//! Not here: that seeds keep every promise. `./dev test` checks that with the `sim` program.

use bessemer_history::Verdict;
use bessemer_seam::mutants::Mutant;
use bessemer_simulator::run::{Plan, run};
use bessemer_simulator::shrink::shrink;
use bessemer_simulator::trace::TraceTo;

/// A planted bug must be found in this many seeds.
const MUTANT_SEEDS_MAX: u64 = 20;

#[test]
fn a_seed_repeats_exactly_and_another_differs() {
    let hash = |seed| {
        let report = run(&Plan::of(seed), TraceTo::Hash);
        (report.hash, report.trace_lines, report.polls)
    };
    let first = hash(3);
    assert_eq!(first, hash(3));
    assert_ne!(first, hash(4));
}

/// In this seed, a node is paused for 14 s while it stops.
#[test]
fn a_pause_does_not_count_as_a_slow_stop() {
    let report = run(&Plan::of(20_482), TraceTo::Hash);
    assert_ne!(report.verdict(), Verdict::Violation, "{report}");
}

/// The sim's own two mutants; `./dev mutants` runs all of them.
#[test]
#[cfg_attr(not(feature = "mutants"), ignore = "nothing is planted: ./dev mutants runs this")]
fn planted_bugs_are_found_and_shrunk() {
    for mutant in [Mutant::SyncBeforeDurable, Mutant::WrongByteInState] {
        let mut plans = (0..MUTANT_SEEDS_MAX).map(|seed| Plan::of(seed).with_mutant(mutant));
        let failed = plans.find_map(|plan| {
            let report = run(&plan, TraceTo::Hash);
            (report.verdict() == Verdict::Violation).then_some((plan, report))
        });
        let Some((plan, report)) = failed else {
            panic!("{mutant} is not found in {MUTANT_SEEDS_MAX} seeds");
        };
        let (before, operations) = (report.broken(), report.events);
        let shrunk = shrink(plan, report, 60);
        assert!(!before.is_disjoint(&shrunk.report.broken()), "it fails otherwise");
        assert!(shrunk.report.events < operations, "{operations}: {}", shrunk.report);
        assert_eq!(run(&shrunk.plan, TraceTo::Hash).hash, shrunk.report.hash);
    }
}
