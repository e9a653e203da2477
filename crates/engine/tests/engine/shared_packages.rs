//! Equal packages of a project, in numbers too large for `transcripts/shared_packages.txt`.

use bessemer_model::{Millis, WorkCommand};

use crate::leftovers::{pass, say_all};
use crate::world::World;

/// The command for `package BYTES [NAME]`. Packages are equal only if they have the same name.
pub fn begin(world: &World, bytes: u64, name: &[&str]) -> WorkCommand {
    let name = match name {
        [] => world.engine.applied().index.0.to_string(),
        name => name.concat(),
    };
    WorkCommand::BeginPackage { digest: blake3::hash(name.as_bytes()).into(), bytes }
}

#[test]
fn an_equal_upload_succeeds_at_a_full_quota() {
    let mut world = World::new();
    say_all(&mut world, "package 3 app | part k1 0 app | code a package=k1 | package 67108861");
    for _ in 0..15 {
        say_all(&mut world, "package 67108864");
    }
    assert_eq!(world.say("package 1"), "rejected OverQuota PackageBytes");
    assert_eq!(world.say("package 3 app"), "k1");
    say_all(&mut world, "code b package=k1 | drop-code =a | at 1s tick");
    assert_eq!(world.say("package 1"), "rejected OverQuota PackageBytes");
    say_all(&mut world, "drop-code =b | at 2s package 3");
    assert_eq!(world.say("package 1"), "rejected OverQuota PackageBytes");
}

#[test]
fn the_upgrade_indexes_packages_in_steps() {
    let mut world = World::empty();
    say_all(&mut world, "init 2 | project");
    for number in 1..=250 {
        say_all(&mut world, &format!("package 1 zip{number}"));
    }
    say_all(&mut world, "upgrade 3");
    assert!(world.rows().contains("H 100,"), "{}", world.rows());
    pass(&mut world, Millis::from_secs(1));
    for number in 1..=250 {
        assert_eq!(world.say(&format!("package 1 zip{number}")), format!("k{number}"));
    }
    pass(&mut world, Millis::from_secs(7_200));
    assert_eq!(world.rows(), "L 1, P 1, n 2, w 1");
}
