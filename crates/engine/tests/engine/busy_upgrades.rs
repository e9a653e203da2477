//! Upgrades that share their entry with other commands, so that the rules change in the middle of it.

use bessemer_engine::{Batch, Fault, Part, Told, decode_batch};
use bessemer_model::{ClusterVersion, Command, LogIndex};

use crate::compat::hex;
use crate::decoder::encode;
use crate::formats::read_logs;
use crate::leftovers::say_all;
use crate::operations::Chance;
use crate::security::request;
use crate::world::World;

/// The commands that `|` separates, as a part of the leader.
fn part(world: &mut World, lines: &str) -> Part {
    Part { lane: None, requests: lines.split('|').map(|line| request(world, line)).collect() }
}

fn apply(world: &mut World, batch: &Batch) -> Result<Told, Fault> {
    let index = LogIndex(world.engine.applied().index.0 + 1);
    let told = world.engine.apply(index, &encode(batch))?;
    world.engine.commit(&[])?;
    Ok(told)
}

/// Applies `entry` at cluster version 4, with an idle runner and after `setup`. Returns the number
/// of tasks that the entry assigned, and the start of the hash chain.
fn at_version_4(setup: &str, entry: &str) -> (usize, String) {
    let mut world = World::empty();
    say_all(&mut world, "init 4 | project | code f image=image | join a 9");
    say_all(&mut world, &format!("refill | {setup}"));
    let parts = vec![part(&mut world, entry)];
    let batch = Batch { stamp: world.now(), parts };
    let told = apply(&mut world, &batch).unwrap_or_else(|fault| panic!("{entry}: {fault}"));
    world.assert_invariants(entry);
    (told.refilled.len(), hex(&world.engine.applied().chain[..8]))
}

#[test]
fn a_queue_can_get_its_trigger_in_the_entry_that_upgrades() {
    for to in [5, 6] {
        let entry = format!("put q worker=f | upgrade {to} | submit f a");
        let assigned = |setup| at_version_4(&format!("code f | {setup}"), &entry).0;
        assert_eq!(assigned("tick"), 1, "a new queue");
        assert_eq!(assigned("put q"), 1, "an empty queue");
        assert_eq!(assigned("post q x"), 0, "the message is ahead of the task");
    }
}

/// The queue's stored row names its first message with a priority.
#[test]
fn a_triggered_queue_can_lose_its_first_message_in_the_entry_that_upgrades() {
    let setup = "put q worker=f | post q x~1s!pri=1";
    assert_eq!(at_version_4(setup, "ack q m1 | upgrade 5 | submit f a").0, 1);
    assert_eq!(at_version_4(setup, "at 2s upgrade 5 | submit f a").0, 1, "a timer removes it");
}

/// Release 0.5.0 computed these chains. They cover the order of the writes, and that refill does not
/// see the message that was posted before the upgrade.
#[test]
fn busy_upgrades_that_did_not_stop_the_last_release_write_the_same_rows() {
    for (entry, assigned, chain) in [
        ("post other x | upgrade 5 | post other y | submit f a", 1, "3b53fb7470c4655a"),
        ("post q x | upgrade 5 | submit f a", 1, "9add2b3809de059c"),
    ] {
        assert_eq!(at_version_4("put q worker=f", entry), (assigned, chain.into()), "{entry}");
    }
}

/// Leaves a task and a free slot at the end of an entry, so that refill reads the whole state.
const REFILL: &str = "project | code waiting | join idle 1 | submit waiting x | refill";

/// Changes a recorded log so that it upgrades in an entry that was merged from several. The log may
/// also start at a lower version, which puts the commands of a new version right after its upgrade.
fn with_busy_upgrade(mut log: Vec<Batch>, chance: &mut Chance) -> Option<Vec<Batch>> {
    let first = &mut log.first_mut()?.parts.first_mut()?.requests.first_mut()?.command;
    let Command::InitGroup { cluster_version: from, .. } = first else { return None };
    if chance.one_in(2) {
        *from = 1 + chance.below(u64::from(*from)) as u32;
    }
    let to = *from + 1 + chance.below(u64::from(ClusterVersion::NEWEST.0 - *from)) as u32;

    let length = log.len() as u64;
    let at = 1 + chance.below(length);
    let (start, end) =
        (at.saturating_sub(chance.below(6)).max(1), length.min(at + chance.below(6)));
    let (start, at, end) = (start as usize, at as usize, end as usize);
    let parts_of =
        |entries: &[Batch]| Vec::from_iter(entries.iter().flat_map(|it| it.parts.clone()));
    let mut words = World::empty();
    let mut parts = parts_of(&log[start..at]);
    parts.push(part(&mut words, &format!("upgrade {to}")));
    parts.extend(parts_of(&log[at..end]));
    // These commands use up ids, after which the log names the wrong tasks. So some logs go without.
    if !chance.one_in(3) {
        words.say("in refilled");
        parts.push(part(&mut words, REFILL));
    }
    let stamp = log[end - 1].stamp;
    log.splice(start..end, [Batch { stamp, parts }]);
    Some(log)
}

/// Commands may be rejected, because the logs were recorded at other versions.
#[test]
fn recorded_logs_survive_an_upgrade_in_a_busy_entry() {
    let (mut chance, mut replayed) = (Chance(1), 0);
    for format in 1..=ClusterVersion::RELEASED.0 {
        for (number, log) in read_logs(format).iter().enumerate() {
            let log = Vec::from_iter(log.iter().map(|entry| decode_batch(entry).unwrap()));
            for round in 0..crate::rounds(2, 100) {
                let Some(log) = with_busy_upgrade(log.clone(), &mut chance) else { continue };
                let case = format!("format {format}, log {number}, round {round}");
                let mut world = World::empty();
                for batch in &log {
                    if let Err(fault) = apply(&mut world, batch) {
                        panic!("{case}: {fault}, in {batch:?}");
                    }
                }
                world.assert_invariants(&case);
                replayed += 1;
            }
        }
    }
    assert!(replayed > 4_000, "only {replayed} logs were replayed");
}
