//! The checker of deploys rejects wrong histories. `flow_control.rs` runs the workload.

use bessemer_history::event::Applied;
use bessemer_model::work::application::{ApplicationUpdate, OwnedResource, ResourceKind};
use bessemer_model::{
    Command, LogIndex, Millis, Outcome, ProjectId, Request, RetryKey, WorkCommand,
};
use bessemer_seam::kv_memory::MemoryKv;
use bessemer_simulator::flow::check::Findings;
use bessemer_simulator::flow::deploys::check;

fn lock(name: &str, id: &str, renew: bool) -> ApplicationUpdate {
    let (name, lock_id) = (name.into(), id.into());
    ApplicationUpdate { name, lock_id, lock_for: Millis(10), renew, ..Default::default() }
}

/// The violations if all updates succeeded at these times, and no row is left.
fn violations(updates: &[(u64, &ApplicationUpdate)]) -> String {
    let applied = |&(at, update): &(u64, &ApplicationUpdate)| Applied {
        index: LogIndex(at),
        log_time: Millis(at),
        lane: None,
        request: Request {
            project: ProjectId::new("flow"),
            retry: Some(RetryKey { key: at.to_string().into(), request_hash: [0; 16] }),
            origin: None,
            command: Command::Work(WorkCommand::UpdateApplication(update.clone().into())),
        },
        answer: Ok(Outcome::Done),
    };
    let (log, mut findings) = (Vec::from_iter(updates.iter().map(applied)), Findings::default());
    check(&log, &MemoryKv::new(), &mut findings).unwrap();
    findings.violations.join("\n")
}

#[test]
fn two_holders_two_owners_and_a_lost_owner_are_violations() {
    let (ann, bob) = (lock("shop", "ann", false), lock("shop", "bob", false));
    assert_eq!(violations(&[(0, &ann), (10, &bob)]), "");
    assert!(violations(&[(0, &ann), (9, &bob)]).contains("instead of ApplicationLocked"));
    let late = lock("shop", "ann", true);
    assert!(violations(&[(0, &ann), (10, &bob), (30, &late)]).contains("ApplicationLockLost"));
    let own = vec![OwnedResource { kind: ResourceKind::Queue, name: "q".into() }];
    let owner = |name| ApplicationUpdate { own: own.clone(), ..lock(name, "ann", false) };
    assert!(violations(&[(0, &owner("shop")), (1, &owner("blog"))]).contains("ResourceOwned"));
    assert!(violations(&[(0, &owner("shop"))]).starts_with("the owners are {}"));
}
