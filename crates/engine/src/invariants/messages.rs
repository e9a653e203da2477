//! Invariants of queues and their messages.
//!
//! A store that has ended, or whose project has, keeps its bodies and index entries until the sweep
//! reaches their message. Its timers and the heads of its ordering keys can go earlier.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_model::{Millis, OrderingKey, Position, Priority, QueueName, StoreId};
use bessemer_seam::kv::Table;

use super::checker::{Checker, number_and_name};
use super::projects::Projects;
use super::{Rule, push};
use crate::fault::Fault;
use crate::tables::flow::{Entry, Front, Sorted};
use crate::tables::message::{self, MessageRow, MessageState};
use crate::tables::prefixes::row;
use crate::tables::push::listed_key;
use crate::tables::queue::{self, QueueRow, StoreOwner};
use crate::tables::timer::{ExpiryRun, Timer};
use crate::tables::{number_at, number_key};

/// What the messages of one store add up to.
#[derive(Default)]
pub(super) struct Store {
    pub id: StoreId,
    pub is_live: bool,
    counters: Vec<(&'static str, u64)>,
    first_ready: Option<Position>,
    fronts: BTreeMap<Sorted, Front>,
    /// The row keys of the heads that were found so far.
    heads: BTreeSet<Vec<u8>>,
    /// The positions of each expiry run.
    runs: BTreeMap<(Millis, Position), Vec<Position>>,
}

/// Log time has never been later than `latest`, even before a clock rewind.
pub(super) fn check(checker: &mut Checker<'_>, projects: &Projects, latest: Millis) {
    let mut stores = BTreeSet::new();
    checker.each(Table::Row, b"Q", |checker, key, value| {
        let row = QueueRow::decode(value)?;
        checker.ensure(stores.insert(row.store.0), Rule::Queues, key, "shares its store");
        check_queue(checker, projects, key, &row)?.check_runs(checker, latest)
    });
    checker.each(Table::Row, b"G", |checker, key, _| {
        let id = number_at(key, 1)?;
        checker.ensure(stores.insert(id), Rule::Queues, key, "is the store of a queue");
        Store::check(checker, StoreId(id), false).check_runs(checker, latest)
    });
    for (prefix, rule) in [(b"M", Rule::Queues), (b"y", Rule::Push)] {
        checker.each(Table::Row, prefix, |checker, key, _| {
            checker.ensure(stores.contains(&number_at(key, 1)?), rule, key, "has no store");
            Ok(())
        });
    }
}

fn check_queue(
    checker: &mut Checker<'_>,
    projects: &Projects,
    key: &[u8],
    row: &QueueRow,
) -> Result<Store, Fault> {
    let (number, name) = number_and_name(key)?;
    let name = QueueName::new(name);
    let is_live = projects.is_live(checker, number, Rule::Queues, key);
    projects.count(checker, number, &[("queues", 1), ("messages", row.size), ("bytes", row.bytes)]);
    if let Some(owner) = checker.require(Rule::Queues, Table::Row, &queue::store_key(row.store)) {
        let owner = StoreOwner::decode(owner)?;
        let is_owner = owner.number == number && owner.queue == name;
        checker.ensure(is_owner, Rule::Queues, key, "does not own its store");
    }
    if row.settings.worker.is_some() {
        checker.require(Rule::Queues, Table::Index, &queue::worker_key(number, &name));
    }
    if row.settings.push.is_some() {
        checker.require(Rule::Queues, Table::Index, &listed_key(number, &name));
    }
    if let Some(pause) = row.settings.options.pause.filter(|pause| pause.until != Millis::NEVER) {
        checker.claim_timer(&Timer::Unpause { due: pause.until, store: row.store }, is_live);
    }
    let store = Store::check(checker, row.store, is_live);
    checker.stored(key, &[("size", row.size), ("bytes", row.bytes), ("urgent", row.flow.urgent)]);
    checker.stored(key, &[("reserved", row.reserved), ("delayed", row.delayed)]);
    checker.stored(key, &[("failed", row.push.failed), ("kept", row.push.kept)]);
    checker.count(key, &store.counters);
    let is_bound = store.first_ready.is_none_or(|first| row.ready_from <= first);
    checker.ensure(is_bound, Rule::MessageIndexes, key, "ready_from skips a ready message");
    for index in Sorted::ALL {
        let found = store.fronts.get(&index).copied().unwrap_or_default();
        if row.flow.front(index) != found {
            let problem = format!("{index:?} should have {found:?}");
            checker.report(Rule::MessageIndexes, Table::Row, key, &problem);
        }
    }
    Ok(store)
}

impl Store {
    fn check(checker: &mut Checker<'_>, id: StoreId, is_live: bool) -> Store {
        let mut store = Store { id, is_live, ..Store::default() };
        let channels = push::check_channels(checker, &store);
        checker.each(Table::Row, &number_key(row::MESSAGE, id.0), |checker, key, value| {
            let (position, row) = (Position(number_at(key, 9)?), MessageRow::decode(value)?);
            check_bodies(checker, &row);
            store.check_placement(checker, position, &row);
            store.counters.extend([("size", 1), ("bytes", row.body_bytes)]);
            if row.expires_at != Millis::NEVER {
                store.runs.entry((row.expires_at, row.run)).or_default().push(position);
            }
            if row.moved_from.is_some() {
                let (moved, place) = (message::moved_key(id, row.id), position.0.to_be_bytes());
                checker.require_value(Rule::MessageIndexes, Table::Row, &moved, &place);
            }
            if row.is_fanned_out() {
                return push::check_deliveries(checker, &mut store, &channels, position, &row);
            }
            let is_head = store.join_key(checker, id, row.ordering_key.as_ref(), position);
            let wrong = if is_head { MessageState::Parked } else { MessageState::Ready };
            let problem = "is a parked head, or is ready behind its head";
            checker.ensure(!is_live || row.state != wrong, Rule::OrderingKeys, key, problem);
            Ok(())
        });
        store
    }

    /// Claims a place in an ordering key of this store or of a channel. Positions must ascend.
    /// Returns whether nothing is ahead of it.
    pub fn join_key(
        &mut self,
        checker: &mut Checker<'_>,
        index: StoreId,
        key: Option<&OrderingKey>,
        position: Position,
    ) -> bool {
        let Some(key) = key else { return true };
        let head = message::head_key(index, key);
        let parked = message::parked_key(index, key, position);
        let is_head = self.heads.insert(head.clone());
        if !self.is_live {
            checker.allow(Table::Row, &head);
            checker.allow(Table::Index, &parked);
        } else if is_head {
            checker.require_value(Rule::OrderingKeys, Table::Row, &head, &position.0.to_be_bytes());
        } else {
            checker.require(Rule::OrderingKeys, Table::Index, &parked);
        }
        is_head
    }

    fn check_placement(&mut self, checker: &mut Checker<'_>, position: Position, row: &MessageRow) {
        let store = self.id;
        match row.state {
            MessageState::Ready => self.check_ready(checker, position, row),
            MessageState::Parked => {}
            MessageState::Delayed { until } => {
                self.counters.push(("delayed", 1));
                checker.claim_timer(&Timer::Delay { due: until, store, position }, self.is_live);
                // A delay of cluster version 1 has no entry. The front's count reveals a lost one.
                let entry = Entry { order: until.0, position };
                if checker.allow(Table::Index, &entry.key(store, Sorted::Delay)).is_some() {
                    self.require_sorted(checker, Sorted::Delay, entry);
                }
            }
            MessageState::Reserved { until, .. } => {
                self.counters.push(("reserved", 1));
                if let Some(due) = until {
                    checker.claim_timer(&Timer::Lapse { due, store, position }, self.is_live);
                }
            }
            MessageState::Buried { number } => {
                self.require_sorted(checker, Sorted::Burial, Entry { order: number, position });
            }
            MessageState::Pushing { .. } => self.counters.push(("reserved", 1)),
            MessageState::Failed => {
                self.counters.extend([("failed", 1), ("kept", row.is_kept().into())])
            }
        }
    }

    fn check_ready(&mut self, checker: &mut Checker<'_>, position: Position, row: &MessageRow) {
        let (priority, rule) = (row.details.priority, Rule::MessageIndexes);
        let order = u64::from(priority.0);
        self.counters.push(("urgent", u64::from(priority.is_urgent())));
        if let Some(turn) = row.details.turn {
            let entry = Entry { order, position: Position(turn.number) };
            let rank = self.require_sorted(checker, Sorted::Turn, entry);
            let is_own = rank.is_none_or(|rank| rank.ends_with(&position.0.to_be_bytes()));
            let key = message::key(self.id, position);
            checker.ensure(is_own, rule, &key, "has the turn of another message");
            let age = Entry { order: turn.waits_since.0, position };
            self.require_sorted(checker, Sorted::TurnAge, age);
        } else if priority == Priority::DEFAULT {
            self.first_ready.get_or_insert(position);
            checker.require(rule, Table::Index, &message::ready_key(self.id, position));
        } else {
            self.require_sorted(checker, Sorted::Priority, Entry { order, position });
        }
    }

    fn require_sorted<'a>(
        &mut self,
        checker: &mut Checker<'a>,
        index: Sorted,
        entry: Entry,
    ) -> Option<&'a [u8]> {
        let front = self.fronts.entry(index).or_default();
        front.count += 1;
        front.first = Some(front.first.map_or(entry, |first| first.min(entry)));
        checker.require(Rule::MessageIndexes, Table::Index, &entry.key(self.id, index))
    }

    fn check_runs(&self, checker: &mut Checker<'_>, latest: Millis) -> Result<(), Fault> {
        for (&(due, first), positions) in &self.runs {
            let timer = Timer::Expiry { due, store: self.id, first };
            // Reserved and buried messages outlive their run.
            checker.claim_timer(&timer, self.is_live && due > latest);
            let Some(value) = checker.allow(Table::Index, &timer.key()) else { continue };
            let run = ExpiryRun::decode(value)?;
            let covers_all = positions.iter().all(|position| (first..=run.last).contains(position));
            if !covers_all || run.live != positions.len() as u64 {
                let problem = format!("{run:?} has the messages {positions:?}");
                checker.report(Rule::Timers, Table::Index, &timer.key(), &problem);
            }
        }
        Ok(())
    }
}

fn check_bodies(checker: &mut Checker<'_>, row: &MessageRow) {
    checker.require(Rule::Bodies, Table::Body, &message::body_key(row.id));
    if row.details.has_extras {
        checker.require(Rule::Bodies, Table::Body, &message::extras_key(row.id));
    }
    if row.details.original_bytes.is_some() {
        checker.require(Rule::Bodies, Table::Body, &message::original_key(row.id));
    }
}
