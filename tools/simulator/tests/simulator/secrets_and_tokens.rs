//! Secrets, key rotations, tokens and posts of attempts under faults. Only some of the runs of
//! `seeds.rs` have them; these all do.

use bessemer_simulator::faults::Fault;
use bessemer_simulator::proofs::{self, Proofs};
use bessemer_simulator::run::{Plan, run};
use bessemer_simulator::trace::TraceTo;

/// Groups, whether there is a remote runner, and whether the cluster is upgraded meanwhile.
const CLUSTERS: [(usize, bool, bool); 3] = [(1, false, false), (2, true, false), (1, true, true)];
/// Each check must have had a case after this many seeds.
const SEEDS_MAX: usize = 30;

#[test]
fn security_holds_under_faults_and_each_check_has_a_case() {
    let mut all = Proofs::new();
    for (seed, (groups, remote, upgrade)) in (0..SEEDS_MAX).zip(CLUSTERS.into_iter().cycle()) {
        // A power loss ends a node's workers, so other attempts supersede theirs.
        let kinds = vec![Fault::KillOne, Fault::KillAll];
        let mut plan = Plan::of(seed as u64).with_task_clients(4);
        plan.settings.groups = groups;
        let plan =
            Plan { security: true, ordering: false, clients: 2, kinds, remote, upgrade, ..plan };
        let report = run(&plan, TraceTo::Hash);
        assert_eq!(report.complaints(), [""; 0], "seed {seed}");
        assert!(seed > 0 || run(&plan, TraceTo::Hash).hash == report.hash, "a run repeats exactly");
        proofs::add(&mut all, &report.proofs);
        let has_cases = proofs::OF_SECURITY.iter().all(|name| all.contains_key(name));
        if has_cases && seed + 1 >= CLUSTERS.len() {
            return;
        }
    }
    panic!("one of {:?} never happened: {all:#?}", proofs::OF_SECURITY);
}
