//! Rows that the current entry has changed, kept decoded until the entry ends.
//!
//! The commands of one entry change the same few rows again and again, such as a project's usage or
//! a queue. Each of those rows is decoded once and encoded once, however many commands there are.
//!
//! Invariants: a row here is newer than the overlay's bytes for its key; nothing is here between two
//! entries; decoding a row's bytes gives that row again, so no command can tell where it came from.

use std::any::Any;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fmt::Debug;

use bessemer_model::stats::TaskTotals;

use crate::fault::DecodeError;
use crate::state::key::Key;
use crate::tables::code::CodeRow;
use crate::tables::function_history::FunctionRow;
use crate::tables::limit::LimitRow;
use crate::tables::project::ProjectRow;
use crate::tables::queue::QueueRow;
use crate::tables::rotation::Rotation;
use crate::tables::runner::RunnerRow;
use crate::tables::stats::{self, CodeStatsRow};
use crate::tables::task::TaskRow;
use crate::tables::usage::WorkUsage;
use crate::tables::worker_version::VersionRow;

/// A value of `Table::Row` that `State::save_row` can keep decoded.
pub trait Row: Any + Send + Sync + Debug {
    fn to_bytes(&self) -> Vec<u8>;

    /// Whether decoding `bytes` gives this row.
    fn is_decoded_from(&self, bytes: &[u8]) -> bool;
}

macro_rules! rows {
    ($($row:ty: $encode:expr, $decode:expr;)*) => {$(
        impl Row for $row {
            fn to_bytes(&self) -> Vec<u8> {
                $encode(self)
            }

            fn is_decoded_from(&self, bytes: &[u8]) -> bool {
                let decoded: Result<Self, DecodeError> = $decode(bytes);
                decoded.is_ok_and(|decoded| decoded == *self)
            }
        }
    )*};
}

rows! {
    CodeRow: CodeRow::encode, CodeRow::decode;
    CodeStatsRow: CodeStatsRow::encode, CodeStatsRow::decode;
    FunctionRow: FunctionRow::encode, FunctionRow::decode;
    LimitRow: LimitRow::encode, LimitRow::decode;
    ProjectRow: ProjectRow::encode, ProjectRow::decode;
    QueueRow: QueueRow::encode, QueueRow::decode;
    Rotation: Rotation::encode, Rotation::decode;
    RunnerRow: RunnerRow::encode, RunnerRow::decode;
    TaskRow: TaskRow::encode, TaskRow::decode;
    TaskTotals: stats::encode_usage, stats::decode_usage;
    VersionRow: VersionRow::encode, VersionRow::decode;
    WorkUsage: WorkUsage::encode, WorkUsage::decode;
}

/// Who sees a decoded row before it is encoded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Visibility {
    /// Every read does, and a write of bytes under its key replaces it.
    All,
    /// Only `Decoded::find` does. This is the rule of cluster versions up to 4, which keep only
    /// projects and queues decoded. An upgrade later in the entry does not make the row visible.
    Typed,
}

struct Slot {
    row: Box<dyn Row>,
    visibility: Visibility,
}

/// Few kinds of rows are here, and most kinds have one row. With a map for each first byte of a key,
/// most searches therefore compare one key or none.
pub(crate) struct Decoded {
    by_tag: Box<[BTreeMap<Key, Slot>; 256]>,
}

impl Default for Decoded {
    fn default() -> Decoded {
        Decoded { by_tag: Box::new([const { BTreeMap::new() }; 256]) }
    }
}

fn tag_of(key: &[u8]) -> usize {
    key.first().map_or(0, |tag| usize::from(*tag))
}

impl Decoded {
    fn slot(&self, key: &[u8]) -> Option<&Slot> {
        let slots = &self.by_tag[tag_of(key)];
        (!slots.is_empty()).then(|| slots.get(&Key::new(key)))?
    }

    /// `visible`, to change it.
    pub fn visible_mut<R: Row>(&mut self, key: &[u8]) -> Option<&mut R> {
        let slot = self.by_tag[tag_of(key)].get_mut(&Key::new(key))?;
        let row: &mut dyn Any = &mut *slot.row;
        row.downcast_mut().filter(|_| slot.visibility == Visibility::All)
    }

    /// The row under `key`, whatever its visibility.
    pub fn find<R: Row>(&self, key: &[u8]) -> Option<&R> {
        let row: &dyn Any = &*self.slot(key)?.row;
        row.downcast_ref()
    }

    /// The row that a read of the bytes under `key` must see.
    pub fn visible(&self, key: &[u8]) -> Option<&dyn Row> {
        self.slot(key).filter(|slot| slot.visibility == Visibility::All).map(|slot| &*slot.row)
    }

    /// The rows that a scan of `from..to` must see, in ascending order. Requires `from < to`.
    pub fn visible_in(&self, from: &[u8], to: &[u8]) -> impl Iterator<Item = (&[u8], &dyn Row)> {
        let (maps, keys) = (&self.by_tag[tag_of(from)..=tag_of(to)], Key::new(from)..Key::new(to));
        let range = maps.iter().flat_map(move |slots| slots.range(keys.clone()));
        let visible = range.filter(|(_, slot)| slot.visibility == Visibility::All);
        visible.map(|(key, slot)| (key.bytes(), &*slot.row))
    }

    pub fn save<R: Row>(&mut self, key: &[u8], row: R, visibility: Visibility) {
        match self.by_tag[tag_of(key)].entry(Key::new(key)) {
            Entry::Vacant(entry) => drop(entry.insert(Slot { row: Box::new(row), visibility })),
            Entry::Occupied(entry) => {
                let slot = entry.into_mut();
                let known: &mut dyn Any = &mut *slot.row;
                *known.downcast_mut().expect("a key has one type of row") = row;
                slot.visibility = visibility;
            }
        }
    }

    /// Forgets the row under `key`, if there is one.
    pub fn discard(&mut self, key: &[u8]) {
        self.by_tag[tag_of(key)].remove(&Key::new(key));
    }

    /// Removes all rows, and returns them encoded, in ascending order of key.
    pub fn take(&mut self) -> impl Iterator<Item = (Key, Vec<u8>)> + use<> {
        let used = self.by_tag.iter_mut().filter(|slots| !slots.is_empty());
        Vec::from_iter(used.map(std::mem::take)).into_iter().flatten().map(
            |(key, Slot { row, visibility })| {
                let bytes = row.to_bytes();
                if cfg!(feature = "invariants") && visibility == Visibility::All {
                    assert!(row.is_decoded_from(&bytes), "encoding loses nothing of {row:?}");
                }
                (key, bytes)
            },
        )
    }
}
