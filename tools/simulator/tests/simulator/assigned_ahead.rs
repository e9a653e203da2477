//! The workload of tasks that are assigned ahead: its checker rejects wrong histories, and runs that
//! all have it pass.

use std::time::Duration;

use bessemer_model::TaskId;
use bessemer_model::work::{Ahead, HeldTask, Terms};
use bessemer_simulator::ahead::check::{Assigned, check_single_place, check_workers};
use bessemer_simulator::ahead::ledger::{Boot, Observed, Run, Sighting};
use bessemer_simulator::faults::Fault;
use bessemer_simulator::flow::check::Findings;
use bessemer_simulator::proofs::{self, Proofs};
use bessemer_simulator::run::{Plan, run};
use bessemer_simulator::trace::TraceTo;

/// Each check must have had a case after this many seeds.
const SEEDS_MAX: u64 = 10;

#[test]
fn tasks_are_assigned_ahead_under_faults_and_each_check_has_a_case() {
    let mut all = Proofs::new();
    for seed in 0..SEEDS_MAX {
        let plan = Plan { ahead: true, upgrade: false, ..Plan::of(seed).with_task_clients(0) };
        let plan = Plan { push: false, ordering: false, flow: false, remote: false, ..plan };
        let kinds = vec![Fault::KillOne, Fault::Transfer];
        let report = run(&Plan { clients: 1, kinds, ..plan }, TraceTo::Hash);
        assert_eq!(report.complaints(), [""; 0], "seed {seed}");
        proofs::add(&mut all, &report.proofs);
        if proofs::OF_AHEAD.iter().all(|name| all.get(name) > Some(&0)) {
            return;
        }
    }
    panic!("one of {:?} never happened: {all:#?}", proofs::OF_AHEAD);
}

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// The worker with one place has taken on tasks 0 and 1 at once, and has run each for 5 ms.
fn observed() -> Observed {
    let sighting = |number| Sighting {
        boot: 0,
        held: HeldTask {
            task: TaskId(number),
            attempt: 1,
            incarnation: 1,
            cancelled: false,
            evicted: false,
            terms: Terms { ahead: Some(Ahead { number, places: 1 }), ..Terms::default() },
            slot: None,
        },
        is_cancelled: false,
        taken_at: Some(ms(0)),
        fetched_at: Some(ms(0)),
        turn_at: Some(ms(5 * number)),
        ready_at: Some(ms(5 * number)),
        returned_at: None,
    };
    let runs =
        vec![Run { sighting: 0, time: ms(0)..ms(5) }, Run { sighting: 1, time: ms(5)..ms(10) }];
    Observed { boots: vec![Boot::default()], sightings: vec![sighting(0), sighting(1)], runs }
}

#[test]
fn each_fault_of_a_worker_is_found() {
    let violations = |change: fn(&mut Observed)| {
        let (mut observed, mut findings) = (observed(), Findings::default());
        change(&mut observed);
        check_workers(&observed, &mut findings);
        findings.violations.join("; ")
    };
    assert_eq!(violations(|_| ()), "");
    for (found, expected) in [
        (violations(|it| it.runs[1].sighting = 0), "started twice"),
        (violations(|it| it.runs[0].time.end = ms(6)), "overfills"),
        (violations(|it| it.sightings[1].is_cancelled = true), "after its cancel"),
        (violations(|it| it.sightings[1].ready_at = Some(ms(21))), "started late"),
        (violations(|it| it.sightings[1].returned_at = Some(ms(1))), "ran and was returned"),
        (violations(|it| it.sightings[1].returned_at = Some(ms(21))), "returned late"),
        (violations(|it| it.boots[0].drained_at = Some(ms(2))), "during a drain"),
    ] {
        assert!(found.contains(expected), "{found:?} lacks {expected:?}");
    }
}

#[test]
fn a_task_that_overtakes_another_on_one_place_is_found() {
    let is_valid = |log: &[(u64, Option<usize>)]| {
        let assignments = Vec::from_iter(log.iter().map(|&(task, returned_after)| Assigned {
            task: TaskId(task),
            attempt: 1,
            worker: 0,
            returned_after,
        }));
        let mut findings = Findings::default();
        check_single_place(&assignments, &observed(), &mut findings);
        findings.violations.is_empty()
    };
    assert!(is_valid(&[(0, None), (1, Some(2)), (1, None)]));
    assert!(!is_valid(&[(1, None), (0, None)]));
    assert!(!is_valid(&[(0, None), (7, Some(3)), (1, None)]));
}
