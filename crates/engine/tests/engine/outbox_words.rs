//! Transcript words for outboxes.
//!
//! ```text
//! row NAME[/HASH] WRITTEN_AT [by=t1] [caller=KEY] submit …      sends a row
//! outbox-deleted KEY...              reports keys whose rows are deleted
//! outbox-status NAME WAITING REFUSED [continuous]
//! ```

use bessemer_engine::read_outbox::statuses;
use bessemer_model::work::outbox::{OutboxReport, OutboxRow, OutboxStatus, STATUSES_MAX};
use bessemer_model::{Millis, ProjectId, TaskId, WorkCommand};

use crate::leftovers::say_all;
use crate::words::{millis, number};
use crate::world::World;

/// Also returns the words of its command.
pub fn row<'a>(world: &World, written: &str, words: &'a [&'a str]) -> (OutboxRow, &'a [&'a str]) {
    let (own, rest) = words.split_at(words.iter().take_while(|it| it.contains('=')).count());
    let given = |name| own.iter().find_map(|word| word.strip_prefix(name));
    let row = OutboxRow {
        written_at_us: millis(written).0 * 1_000,
        writer: given("by=").map(|name| TaskId(world.number_of(name))),
        caller_key: given("caller=").map(Into::into),
    };
    (row, rest)
}

pub fn command(words: &[&str]) -> Option<WorkCommand> {
    let mut report = OutboxReport::default();
    match words {
        ["outbox-deleted", keys @ ..] => {
            report.deleted_keys.extend(keys.iter().map(|&key| key.into()))
        }
        ["outbox-status", name, waiting, refused, rest @ ..] => {
            let is_continuous = rest == ["continuous"];
            let (name, waiting, refused) = ((*name).into(), number(waiting), number(refused));
            report.status =
                Some(OutboxStatus { name, waiting, refused, is_continuous, ..Default::default() });
        }
        _ => return None,
    }
    Some(WorkCommand::ReportOutbox(Box::new(report)))
}

#[test]
fn statuses_are_bounded_and_expire() {
    let mut world = World::empty();
    say_all(&mut world, "init 5 | project");
    let names = |world: &World, now| {
        let all = statuses(world.engine.kv(), &ProjectId::new("p"), now).unwrap();
        Vec::from_iter(all.into_iter().map(|(status, _)| status.name.parse::<usize>().unwrap()))
    };
    for name in (0..=STATUSES_MAX).chain([1]) {
        say_all(&mut world, &format!("outbox-status {name} 1 0"));
    }
    say_all(&mut world, "outbox-status 2 0 0");
    assert_eq!(names(&world, Millis::ZERO), Vec::from_iter((3..=STATUSES_MAX).chain([1])));
    assert_eq!(names(&world, Millis(u64::MAX)), [0; 0]);
}

#[test]
fn an_empty_outbox_keeps_its_status_only_for_a_continuous_sweeper() {
    let mut world = World::new();
    say_all(
        &mut world,
        "outbox-status a 1 0 | outbox-status b 0 0 continuous | outbox-status c 0 0",
    );
    let all = statuses(world.engine.kv(), &ProjectId::new("p"), Millis(300_000)).unwrap();
    let all =
        Vec::from_iter(all.iter().map(|(it, silence)| (&*it.name, it.is_continuous, silence.0)));
    assert_eq!(all, [("a", false, 300_000), ("b", true, 300_000)]);
}
