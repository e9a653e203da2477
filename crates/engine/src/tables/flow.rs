//! What decides the order of a queue's messages besides their position: its sorted indexes of
//! priorities, delays, and buried and rotated messages. It also has two rarely used counters.
//!
//! In `Index`: `l` store, kind, order, position. `Flow` is a field of the queue's row.
//! Invariants: a `Front` has the exact count and first entry of its index, so no read has to scan
//! deleted entries before the first or after the last; all of it is empty at cluster version 1.

use bessemer_model::{Position, StoreId};
use bessemer_seam::kv::{KvRead, Table};

use crate::codec::bytes::{Reader, Writer};
use crate::fault::{DecodeError, Fault};
use crate::paging::list;
use crate::tables::prefixes::index;
use crate::tables::{number_at, number_key};

/// Priorities of one queue whose deleted entries a scan can skip.
pub const CURSORS_MAX: usize = 8;

/// A sorted index of a store.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Sorted {
    /// Ready messages by priority. Those with the default priority are in `R` instead.
    Priority = 1,
    /// Delayed messages by due time, except those that were delayed at cluster version 1.
    Delay = 2,
    /// Buried messages in burial order.
    Burial = 3,
    /// Rotated messages by priority, with the number of their turn in place of a position. The
    /// value is a `Rank`. They are ready, but neither in `Priority` nor in `R`.
    Turn = 4,
    /// The same messages by the start of their age.
    TurnAge = 5,
}

impl Sorted {
    pub const ALL: [Sorted; 5] =
        [Sorted::Priority, Sorted::Delay, Sorted::Burial, Sorted::Turn, Sorted::TurnAge];
}

/// An entry of a sorted index.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Entry {
    /// A priority, a time or a burial number.
    pub order: u64,
    pub position: Position,
}

impl Entry {
    /// After every entry.
    pub const END: Entry = Entry::start_of(u64::MAX);

    /// Before every entry with this order.
    pub const fn start_of(order: u64) -> Entry {
        Entry { order, position: Position(0) }
    }

    /// The smallest entry after this one.
    pub fn successor(self) -> Entry {
        Entry { position: Position(self.position.0 + 1), ..self }
    }

    pub fn key(self, store: StoreId, index: Sorted) -> Vec<u8> {
        let mut key = number_key(index::MESSAGE_ORDER, store.0);
        key.reserve_exact(17);
        key.push(index as u8);
        key.extend_from_slice(&self.order.to_be_bytes());
        key.extend_from_slice(&self.position.0.to_be_bytes());
        key
    }

    pub fn of_key(key: &[u8]) -> Result<Entry, Fault> {
        Ok(Entry { order: number_at(key, 10)?, position: Position(number_at(key, 18)?) })
    }

    fn put(self, writer: &mut Writer) {
        writer.var(self.order);
        writer.var(self.position.0);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Entry, DecodeError> {
        Ok(Entry { order: reader.var()?, position: Position(reader.var()?) })
    }
}

/// The size and the first entry of a sorted index. Invariant: `first.is_some() == (count > 0)`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Front {
    pub count: u64,
    pub first: Option<Entry>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Flow {
    pub prioritized: Front,
    pub delayed: Front,
    pub buried: Front,
    /// Ready messages whose priority is below the default.
    pub urgent: u64,
    /// For the priorities that were consumed last, ascending: no entry with that priority is before
    /// this one. At most `CURSORS_MAX`.
    pub cursors: Vec<Entry>,
    /// The number of the last burial.
    pub burials: u64,
    /// Pause and resume commands since the queue was created.
    pub pauses: u64,
    /// Posted messages that were not stored because of their deduplication id, since then.
    pub deduplicated: u64,
    /// Stored in a field of its own.
    pub rotation: Rotation,
}

/// The state of `queue/rotation.rs`. Empty before cluster version 3.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Rotation {
    pub turns: Front,
    pub ages: Front,
    /// The number of the last turn; the first is 1.
    pub last_turn: u64,
    /// No ready message is ranked after this position. `None` if that was not tracked.
    pub back: Option<Position>,
}

impl Rotation {
    /// Writes nothing for a queue that cannot rotate and never has.
    pub fn put_field(&self, writer: &mut Writer, tag: u8) {
        writer.field(tag, (*self != Rotation::default()).then_some(self), |writer, rotation| {
            put_front(writer, rotation.turns);
            put_front(writer, rotation.ages);
            writer.var(rotation.last_turn);
            writer.option_var(rotation.back.map(|back| back.0));
        });
    }

    pub fn take_field(reader: &mut Reader<'_>, tag: u8) -> Result<Rotation, DecodeError> {
        match reader.field(tag, Rotation::take)? {
            // Each value has one form.
            Some(rotation) if rotation == Rotation::default() => Err(reader.malformed()),
            rotation => Ok(rotation.unwrap_or_default()),
        }
    }

    fn take(reader: &mut Reader<'_>) -> Result<Rotation, DecodeError> {
        Ok(Rotation {
            turns: take_front(reader)?,
            ages: take_front(reader)?,
            last_turn: reader.var()?,
            back: reader.option_var()?.map(Position),
        })
    }
}

impl Flow {
    /// Ready messages that are not in `R`.
    pub fn sorted_ready(&self) -> u64 {
        self.prioritized.count + self.rotation.turns.count
    }

    pub fn front(&self, index: Sorted) -> Front {
        match index {
            Sorted::Priority => self.prioritized,
            Sorted::Delay => self.delayed,
            Sorted::Burial => self.buried,
            Sorted::Turn => self.rotation.turns,
            Sorted::TurnAge => self.rotation.ages,
        }
    }

    pub fn front_mut(&mut self, index: Sorted) -> &mut Front {
        match index {
            Sorted::Priority => &mut self.prioritized,
            Sorted::Delay => &mut self.delayed,
            Sorted::Burial => &mut self.buried,
            Sorted::Turn => &mut self.rotation.turns,
            Sorted::TurnAge => &mut self.rotation.ages,
        }
    }

    /// Records that no entry with the priority of `cursor` is before it.
    pub fn advance_cursor(&mut self, cursor: Entry) {
        let cursors = &mut self.cursors;
        match cursors.binary_search_by_key(&cursor.order, |known| known.order) {
            Ok(at) => cursors[at] = cursor,
            Err(at) => cursors.insert(at, cursor),
        }
        if cursors.len() > CURSORS_MAX {
            let others = cursors.iter().filter(|known| **known != cursor);
            let stalest = others.min_by_key(|known| known.position).copied();
            cursors.retain(|known| Some(*known) != stalest);
        }
    }

    /// Moves the cursor of a priority back to a new entry, if it has passed that.
    pub fn rewind_cursor(&mut self, entry: Entry) {
        if let Some(known) = self.cursors.iter_mut().find(|known| known.order == entry.order) {
            *known = entry.min(*known);
        }
    }

    /// Up to `limit` entries of `from..to`, ascending. Skips the ranges that are known to be empty.
    pub fn scan(
        &self,
        rows: &dyn KvRead,
        (store, index): (StoreId, Sorted),
        (from, to): (Entry, Entry),
        limit: usize,
    ) -> Result<Vec<Entry>, Fault> {
        let Front { count, first: Some(first) } = self.front(index) else { return Ok(Vec::new()) };
        let limit = limit.min(usize::try_from(count).unwrap_or(usize::MAX));
        let cursors: &[Entry] = if index == Sorted::Priority { &self.cursors } else { &[] };
        let gaps = cursors.iter().map(|cursor| (Entry::start_of(cursor.order), *cursor));
        let (mut from, mut entries) = (from.max(first), Vec::new());
        for (gap_start, gap_end) in gaps.chain([(to, to)]) {
            let end = gap_start.min(to);
            if from < end && entries.len() < limit {
                let (start, end) = (from.key(store, index), end.key(store, index));
                for (key, _) in list(rows, Table::Index, &start, &end, limit - entries.len())? {
                    entries.push(Entry::of_key(&key)?);
                }
            }
            from = from.max(gap_end);
        }
        Ok(entries)
    }

    /// Writes nothing for a queue that has used none of it.
    pub fn put_field(&self, writer: &mut Writer, tag: u8) {
        let unused = Flow { rotation: self.rotation, ..Flow::default() };
        writer.field(tag, (*self != unused).then_some(self), |writer, flow| {
            for front in [flow.prioritized, flow.delayed, flow.buried] {
                put_front(writer, front);
            }
            writer.var(flow.urgent);
            writer.list(&flow.cursors, |writer, cursor| cursor.put(writer));
            writer.var(flow.burials);
            writer.var(flow.pauses);
            writer.var(flow.deduplicated);
        });
    }

    pub fn take_field(reader: &mut Reader<'_>, tag: u8) -> Result<Flow, DecodeError> {
        match reader.field(tag, Flow::take)? {
            // Each value has one form.
            Some(flow) if flow == Flow::default() => Err(reader.malformed()),
            flow => Ok(flow.unwrap_or_default()),
        }
    }

    fn take(reader: &mut Reader<'_>) -> Result<Flow, DecodeError> {
        Ok(Flow {
            prioritized: take_front(reader)?,
            delayed: take_front(reader)?,
            buried: take_front(reader)?,
            urgent: reader.var()?,
            cursors: reader.list(Entry::take)?,
            burials: reader.var()?,
            pauses: reader.var()?,
            deduplicated: reader.var()?,
            rotation: Rotation::default(),
        })
    }
}

fn put_front(writer: &mut Writer, front: Front) {
    writer.var(front.count);
    if let Some(first) = front.first {
        first.put(writer);
    }
}

fn take_front(reader: &mut Reader<'_>) -> Result<Front, DecodeError> {
    let count = reader.var()?;
    Ok(Front { count, first: if count > 0 { Some(Entry::take(reader)?) } else { None } })
}
