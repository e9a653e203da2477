//! The `webhook-id` of a delivery across clusters, subscribers, retries and restores.

use std::collections::BTreeSet;

use bessemer_engine::Detach;
use bessemer_model::{Command, Outcome, ProjectId, Request};

use crate::leftovers::say_all;
use crate::security::request;
use crate::world::World;

/// Equal secrets give equal states, as copies of one backup have.
fn cluster(secret: u8) -> World {
    let mut world = World::empty();
    let command = Command::InitGroup { cluster_version: 3, secret: [secret; 32] };
    world.entry(
        None,
        &[Request { project: ProjectId::new(""), retry: None, origin: None, command }],
    );
    say_all(&mut world, "project | put q subs=a,b retries=0 errors=e | post q x x");
    world
}

/// Leases every ready delivery.
fn ids(world: &mut World) -> BTreeSet<u128> {
    let request = request(world, "dispatch q a b");
    let outcome = world.request(request).0.unwrap();
    world.outcome(&outcome);
    let Outcome::Dispatched(dispatched) = outcome else { panic!("{outcome:?}") };
    dispatched.leases.iter().map(|lease| lease.unique_id.unwrap()).collect()
}

#[test]
fn ids_differ_between_messages_subscribers_and_clusters() {
    assert_eq!(ids(&mut cluster(1)).union(&ids(&mut cluster(2))).count(), 8);
}

#[test]
fn an_id_survives_a_lapsed_lease_a_changed_subscriber_and_a_redrive() {
    let mut world = cluster(1);
    let first = ids(&mut world);
    say_all(&mut world, "dispatch q m1:r1=500 m1:r2=500 | peek e 1 | redrive e m3>q");
    say_all(&mut world, "restart | at 1m put q subs=b,a:conc5");
    assert_eq!(ids(&mut world), first);
}

#[test]
fn restores_of_one_backup_share_only_the_ids_of_its_messages() {
    let pending = ids(&mut cluster(1));
    // Equal configurations give equal salts, and both post the same body at the same time.
    let [first, second] = ["at 1s tick", "at 2s tick"].map(|start| {
        let mut world = cluster(1);
        let detach = Detach { salt: [9; 32], action: "restore", target: "", keeps_drains: false };
        world.engine.detach(&detach).unwrap();
        let mut world = World::over(world.engine.kv().clone());
        say_all(&mut world, start);
        say_all(&mut world, "at 3s post q x");
        ids(&mut world)
    });
    assert_eq!((first.len(), second.len()), (6, 6));
    assert_eq!(&first & &second, pending);
}
