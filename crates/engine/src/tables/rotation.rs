//! The round robin of a project's keys across its code packages, which format 6 added.
//!
//! Table `Row`: `!r` project → `Rotation` · `!k` project, priority, pool, key → `KeyTurns`.
//! A turn's number is `FIRST_TURN`, plus its round in the high bits, plus its place in that round.
//! The turns of earlier cluster versions are lower, and no row here counts them.

use bessemer_model::PoolName;
use bessemer_model::work::Priority;
use bessemer_seam::kv::{KvRead, Table};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::work::put_priority;
use crate::fault::{DecodeError, Fault};
use crate::tables::prefixes::row;
use crate::tables::read;

const VERSION: u8 = 1;

pub(crate) const FIRST_TURN: u64 = 1 << 63;
const PLACE_BITS: u32 = 20;
/// The first places of a round are for the turns that were given out before the previous round.
const EARLY_PLACES: u64 = 1 << (PLACE_BITS - 1);
/// Decades of starts away. From then on, keys would take turns in the order of their arrival.
const ROUND_MAX: u64 = (1 << (63 - PLACE_BITS)) - (1 << 32);

/// Exists from the project's first turn until the project is deleted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Rotation {
    /// The latest round of which a turn was taken. Never decreases.
    pub round: u64,
    /// Turns that were given out since `round` changed.
    given: u64,
    /// Rows of `KeyTurns`.
    pub keys: u64,
    /// The latest start was that of a task with a key.
    pub was_keyed: bool,
}

/// The turns of one key, priority and pool: one for each code package in which it may start a task.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct KeyTurns {
    /// Never 0 in a stored row.
    pub count: u64,
    /// The round of the newest.
    pub round: u64,
}

pub(crate) fn key(project: u64) -> Vec<u8> {
    [row::ROTATION.bytes(), &project.to_be_bytes()].concat()
}

pub(crate) fn turns_key(project: u64, priority: Priority, pool: &PoolName, name: &str) -> Vec<u8> {
    let mut writer = Writer::with_capacity(32 + name.len());
    writer.raw(row::KEY_TURNS.bytes());
    writer.fixed(project);
    put_priority(&mut writer, priority);
    writer.text(pool.as_str());
    writer.raw(name.as_bytes());
    writer.finish()
}

pub(crate) fn get(rows: &dyn KvRead, project: u64) -> Result<Rotation, Fault> {
    Ok(read(rows, Table::Row, &key(project), Rotation::decode)?.unwrap_or_default())
}

pub(crate) fn round_of(turn: u64) -> u64 {
    turn.saturating_sub(FIRST_TURN) >> PLACE_BITS
}

impl Rotation {
    /// A turn at the end of the next round, or at the start of a later one. There, `spread` keeps
    /// the turns of one code package apart.
    pub fn give(&mut self, round: u64, spread: u64) -> u64 {
        self.given += 1;
        let is_next = round <= self.round + 1;
        let place = if is_next { EARLY_PLACES + self.given } else { spread % EARLY_PLACES };
        FIRST_TURN + (round.min(ROUND_MAX) << PLACE_BITS) + place
    }

    /// What the first turn of any key counts as against tasks without a key. Their starts begin no
    /// round, so they would pass a turn in a later round forever.
    pub fn against_unkeyed(&self, turn: u64) -> u64 {
        let next = self.round + 1;
        if round_of(turn) > next { FIRST_TURN + (next << PLACE_BITS) } else { turn }
    }

    /// A key has started a task in this turn.
    pub fn take(&mut self, turn: u64) {
        self.was_keyed = true;
        let round = round_of(turn).min(ROUND_MAX);
        if round > self.round {
            (self.round, self.given) = (round, 0);
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(24);
        writer.u8(VERSION);
        [self.round, self.given, self.keys].into_iter().for_each(|number| writer.var(number));
        writer.u8(self.was_keyed.into());
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<Rotation, DecodeError> {
        let mut reader = Reader::new("rotation of keys", bytes);
        reader.version(VERSION)?;
        let row = Rotation {
            round: reader.var()?,
            given: reader.var()?,
            keys: reader.var()?,
            was_keyed: reader.flag()?,
        };
        reader.end()?;
        Ok(row)
    }
}

impl KeyTurns {
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(16);
        writer.u8(VERSION);
        writer.var(self.count);
        writer.var(self.round);
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<KeyTurns, DecodeError> {
        let mut reader = Reader::new("turns of a key", bytes);
        reader.version(VERSION)?;
        let row = KeyTurns { count: reader.var()?, round: reader.var()? };
        reader.end()?;
        Ok(row)
    }
}
