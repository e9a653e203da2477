//! Whole clusters: seeds keep every promise, repeat exactly, and find planted bugs.
//!
//! `SIM_SEED` and `SIM_SEEDS` choose other seeds than the few of every build.

use bessemer_history::{Check, Summary, Verdict};
use bessemer_seam::mutants::Mutant;
use bessemer_simulator::proofs::{self, Proofs};
use bessemer_simulator::run::{Plan, run};
use bessemer_simulator::shrink::shrink;
use bessemer_simulator::trace::TraceTo;

/// Seeds of every build; the nightly run takes more, with the `sim` program.
const SEEDS: u64 = 40;
/// A planted bug must be found in this many seeds.
const MUTANT_SEEDS_MAX: u64 = 20;

fn variable(name: &str, usual: u64) -> u64 {
    std::env::var(name).map_or(usual, |text| text.parse().expect("a seed is a number"))
}

#[test]
fn seeds_keep_every_promise() {
    let first = variable("SIM_SEED", 0);
    let (mut summary, mut proofs) = (Summary::default(), Proofs::new());
    for seed in first..first + variable("SIM_SEEDS", SEEDS) {
        let report = run(&Plan::of(seed), TraceTo::Hash);
        println!("{report}");
        let complaints = report.complaints();
        assert!(complaints.is_empty(), "{complaints:#?}\nrepeat: ./dev sim --seed {seed} --trace");
        summary.add(&report.judged);
        proofs::add(&mut proofs, &report.proofs);
    }
    // Every check examined something, and faults struck.
    let all = summary.report(Check::ALL);
    println!("{all}{proofs:#?}");
    assert_eq!(all.verdict, Verdict::Valid, "{all}");
    assert_eq!(proofs::missing(&proofs, summary.runs), [""; 0], "never happened");
}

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
