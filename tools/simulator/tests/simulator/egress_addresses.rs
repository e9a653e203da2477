//! Egress under faults, and the histories that its checker must reject. Only some of the runs of
//! `seeds.rs` have egress; these all do.

use std::net::Ipv4Addr;
use std::time::Duration;

use bessemer_model::egress::EgressOwner;
use bessemer_model::{NodeId, TaskId};
use bessemer_simulator::egress::check::{STALE_MAX, check};
use bessemer_simulator::egress::history::{
    Attempt, Confirmation, Handover, History, Settings, Source, Span, Use,
};
use bessemer_simulator::faults::Fault;
use bessemer_simulator::proofs::{self, Proofs};
use bessemer_simulator::queues::project_of;
use bessemer_simulator::run::{Plan, run};
use bessemer_simulator::trace::TraceTo;

/// Each check must have had a case after this many seeds.
const SEEDS_MAX: u64 = 30;
const ADDRESS: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 1);
const FROM_ADDRESS: Source = Source::Address(ADDRESS);

#[test]
fn egress_holds_under_faults_and_each_check_has_a_case() {
    let mut all = Proofs::new();
    for seed in 0..SEEDS_MAX {
        let mut plan = Plan::of(seed).with_task_clients(2);
        plan.settings.groups = 1 + seed as usize % 2;
        // Removing a member and cutting off the remote machine both outlast a lease.
        let kinds = vec![Fault::Isolate, Fault::Pause, Fault::KillOne, Fault::Membership];
        let (upgrade, push, work) = (false, false, Duration::from_secs(30));
        let plan = Plan {
            egress: true,
            ordering: false,
            remote: true,
            clients: 1,
            upgrade,
            push,
            kinds,
            work,
            ..plan
        };
        let report = run(&plan, TraceTo::Hash);
        assert_eq!(report.complaints(), [""; 0], "seed {seed}");
        assert!(seed > 0 || run(&plan, TraceTo::Hash).hash == report.hash, "a run repeats exactly");
        proofs::add(&mut all, &report.proofs);
        if seed > 0 && proofs::OF_EGRESS.iter().all(|name| all.contains_key(name)) {
            return;
        }
    }
    panic!("one of {:?} never happened: {all:#?}", proofs::OF_EGRESS);
}

fn second(number: u64) -> Duration {
    Duration::from_secs(number)
}

fn span(machine: u64, what: Use, from: u64, until: u64) -> Span {
    let (from, until) = (second(from), second(until));
    Span { machine: NodeId(machine), what, from, until, has_failed: false }
}

fn own(tenant: u64, from: u64, addresses: &[Ipv4Addr]) -> Settings {
    let owner = Some(EgressOwner::Project(project_of(tenant)));
    Settings { from: second(from), owner, addresses: addresses.iter().copied().collect() }
}

fn attempt(machine: u64, assigned: u64, ended: u64) -> Attempt {
    let (assigned, ended) = (second(assigned), second(ended));
    Attempt {
        task: TaskId(1),
        tenant: 0,
        machine: NodeId(machine),
        assigned,
        started: assigned,
        ended,
    }
}

/// Tenant 0 gets the address at second 10, and tenant 1 at second 50. Machine 1 holds it and then
/// machine 2. Machine 3 has no egress settings.
fn valid() -> History {
    History {
        groups: 1,
        settings: vec![
            vec![Settings::default(), own(0, 10, &[ADDRESS]), own(0, 50, &[])],
            vec![own(1, 0, &[]), own(1, 50, &[ADDRESS])],
        ],
        confirmations: vec![Confirmation { tenant: 0, since: second(11), at: second(13) }],
        spans: vec![
            span(1, Use::Routes(0, Source::Host), 0, 11),
            span(1, Use::Holds(ADDRESS), 12, 55),
            span(1, Use::Routes(0, FROM_ADDRESS), 12, 55),
            span(2, Use::Holds(ADDRESS), 58, 99),
            span(2, Use::Routes(1, FROM_ADDRESS), 58, 99),
            span(3, Use::Routes(0, Source::Host), 0, 99),
        ],
        attempts: vec![attempt(3, 5, 14), attempt(1, 15, 60)],
        handovers: vec![Handover { address: ADDRESS, machine: NodeId(1), at: second(54) }],
        unconfigured: [NodeId(3)].into(),
        unheld: Some(Vec::new()),
    }
}

/// Asserts that the change makes `valid` invalid, for this reason.
fn rejects(reason: &str, change: impl FnOnce(&mut History)) {
    let mut history = valid();
    assert_eq!(check(&history).violations, [""; 0]);
    change(&mut history);
    let violations = check(&history).violations;
    assert!(violations.iter().any(|text| text.contains(reason)), "{reason}: {violations:?}");
}

#[test]
fn the_checker_rejects_a_handover_under_a_running_task() {
    rejects("while task", |history| history.handovers[0].at = second(20));
}

#[test]
fn the_checker_rejects_a_wrong_source() {
    let outdated = "gives tenant 0 the source";
    rejects(outdated, |history| history.spans[0].until = second(14));
    rejects(outdated, |history| history.spans[2].until = second(51) + STALE_MAX);
    rejects(outdated, |history| history.spans[2].from = second(9));
    rejects("has the source Host", |history| {
        history.spans[1].from = second(10);
        history.spans[0].until = second(12);
        history.attempts.push(attempt(1, 11, 12));
    });
}

#[test]
fn the_checker_rejects_an_attempt_on_a_machine_without_the_address() {
    rejects("is no holder", |history| history.attempts.push(attempt(2, 20, 21)));
    rejects("is no holder", |history| history.attempts.push(attempt(3, 11, 12)));
    rejects("has the source Host", |history| history.attempts[0].ended = second(11) + STALE_MAX);
}

#[test]
fn the_checker_rejects_two_holders_and_two_owners_and_no_holder() {
    rejects("both hold", |history| history.spans[3].from = second(55));
    rejects("is used for", |history| {
        history.spans.push(span(1, Use::Routes(1, FROM_ADDRESS), 51, 55))
    });
    rejects("nobody holds", |history| history.unheld = Some(vec![ADDRESS]));
    rejects("did not finish", |history| history.unheld = None);
}
