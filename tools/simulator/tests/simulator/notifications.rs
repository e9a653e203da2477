//! Notifications: the checker rejects wrong histories, and runs with leader changes pass it.

use bessemer_simulator::faults::Fault;
use bessemer_simulator::proofs::{self, Proofs};
use bessemer_simulator::push::notify::{Notice, check};
use bessemer_simulator::run::{Plan, run};
use bessemer_simulator::trace::TraceTo;

const PROOFS: [&str; 3] = ["notifications", "notifications repeated", "notification heartbeats"];

#[test]
fn notifications_survive_leader_changes_and_key_rotation() {
    let mut all = Proofs::new();
    for seed in 0..20 {
        let mut plan = Plan::of(seed).with_task_clients(0);
        (plan.push, plan.security, plan.clients) = (true, true, 2);
        (plan.ordering, plan.flow, plan.remote) = (false, false, false);
        plan.upgrade = false;
        plan.settings.groups = 1 + seed as usize % 2;
        plan.kinds = vec![Fault::KillOne, Fault::Pause, Fault::Isolate, Fault::Transfer];
        let report = run(&plan, TraceTo::Hash);
        assert_eq!(report.complaints(), [""; 0], "seed {seed}");
        proofs::add(&mut all, &report.proofs);
        if seed > 0 && PROOFS.iter().all(|name| all.contains_key(name)) {
            return;
        }
    }
    panic!("one of {PROOFS:?} never happened: {all:#?}");
}

/// `1+a` is an accepted request with the id 1 in which `a` appears. `1+a!` was not accepted.
fn notices(words: &str) -> Vec<Notice> {
    let notice = |word: &str| {
        let subjects = |sign| Vec::from_iter(word.contains(sign).then(|| word[2..3].to_owned()));
        let (id, is_accepted) = (word[..1].to_owned(), !word.ends_with('!'));
        Notice { id, appeared: subjects('+'), cleared: subjects('-'), is_accepted }
    };
    words.split(' ').map(notice).collect()
}

#[test]
fn the_checker_rejects_wrong_notifications() {
    assert_eq!(check(&notices("1+a! 1+a 2-a 1+a 3+b")), Ok(["b"].into()));
    for (words, expected) in [
        ("1+a 2+a", "repeats"),
        ("2-a 1+a", "not open"),
        ("1+a! 2-a", "overtook"),
        ("1+a! 1+b", "changed"),
    ] {
        assert!(check(&notices(words)).unwrap_err().contains(expected), "{words}");
    }
}
