//! Unit tests of `src/world/disk.rs`.

use std::io;

use bessemer_model::NodeId;
use bessemer_seam::log_disk::{LogDisk, LogFile};
use bessemer_seam::mutants::{self, Mutant};
use bessemer_simulator::runtime::{Clock, Sim, SimRuntime};
use bessemer_simulator::trace::TraceTo;
use bessemer_simulator::world::disk::Disk;

fn disk(seed: u64) -> (Sim, Disk) {
    let sim = SimRuntime::with_seed(seed, TraceTo::Hash).sim();
    let disk = Disk::new(&sim, NodeId(1), 4096);
    (sim, disk)
}

/// Whether eight synced bytes survive a power cut.
fn synced_bytes_survive_a_cut(seed: u64) -> bool {
    let (sim, disk) = disk(seed);
    let first = disk.open_for(sim.begin_life(NodeId(1), Clock::exact()));
    let file = first.create("a", 64).unwrap();
    file.write_at(0, &[1; 8]).unwrap();
    file.sync().unwrap();
    disk.cut_power();
    let mut into = [0; 8];
    first.open("a").unwrap().read_at(0, &mut into).unwrap();
    into == [1; 8]
}

#[test]
fn synced_bytes_survive() {
    assert!((0..32).all(synced_bytes_survive_a_cut));
}

#[test]
#[cfg_attr(not(feature = "mutants"), ignore = "nothing is planted: ./dev mutants runs this")]
fn a_disk_that_lies_loses_them() {
    mutants::choose(Some(Mutant::SyncBeforeDurable));
    assert!(!(0..32).all(synced_bytes_survive_a_cut));
    mutants::choose(None);
}

#[test]
fn a_dead_life_writes_nothing_and_a_power_failure_ends_one() {
    let (sim, disk) = disk(1);
    let life = sim.begin_life(NodeId(1), Clock::exact());
    let old = disk.open_for(life);
    let file = old.create("a", 64).unwrap();
    disk.power_fails_after(1);
    file.write_at(0, &[1]).unwrap();
    assert!(sim.is_alive(life));
    assert!(file.sync().is_err());
    assert!(!sim.is_alive(life) && old.list().is_err());
    disk.cut_power();
    let new = disk.open_for(sim.begin_life(NodeId(1), Clock::exact()));
    assert_eq!((new.list().unwrap().len(), disk.counters().halfway), (1, 1));
}

#[test]
fn only_a_fault_that_struck_excuses_and_a_heal_ends_those_that_did_not() {
    let (sim, disk) = disk(1);
    let file = disk.open_for(sim.begin_life(NodeId(1), Clock::exact())).create("a", 64).unwrap();
    disk.fail_syncs();
    disk.fail_reads(1_000_000);
    disk.power_fails_after(1);
    assert!(!disk.struck());
    disk.works_again();
    file.sync().unwrap();
    file.read_at(0, &mut [0]).unwrap();
    assert!(!disk.struck());
    disk.fail_syncs();
    assert!(file.sync().is_err() && disk.struck());
    disk.kill();
    assert!(!disk.struck(), "the next life has no excuse");
}

#[test]
fn a_full_disk_refuses_and_leaves_nothing_behind() {
    let (sim, disk) = disk(1);
    let sim_disk = disk.open_for(sim.begin_life(NodeId(1), Clock::exact()));
    sim_disk.create("a", 4000).unwrap();
    let error = sim_disk.create("b", 100).err().unwrap();
    assert_eq!(error.kind(), io::ErrorKind::StorageFull);
    assert_eq!((sim_disk.list().unwrap().len(), disk.counters().full), (1, 1));
}
