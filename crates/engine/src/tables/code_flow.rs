//! The part of a code's row for limits and keys, which format 3 added. Unused, it writes nothing.

use bessemer_model::work::{CodeLimits, Priority};
use bessemer_model::{Millis, PoolName};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::code_limits::{put_limits, take_limits};
use crate::codec::work::{put_priority, take_priority};
use crate::fault::DecodeError;
use crate::tables::bucket::Bucket;

/// Combinations of priority and pool for which the turn of tasks without a key is remembered.
const UNKEYED_TURNS_MAX: usize = 16;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CodeFlow {
    pub limits: CodeLimits,
    /// A `LimitsPatch` set the code's `concurrency_max`, so revisions without one keep it.
    pub keeps_concurrency: bool,
    /// Of `limits.rate`.
    pub bucket: Bucket,
    /// Set, with a `Timer::Rate`, exactly while `bucket` allows no start.
    pub throttled_until: Option<Millis>,
    /// The `Timer::Keys` that applies changed limits to further keys.
    pub review_at: Option<Millis>,
    /// Rows of keys, idle ones included.
    pub keys: u64,
    /// Waiting tasks that have a key, and those of them whose key is at a limit.
    pub waiting: u64,
    pub limited: u64,
    /// The number of keys in each size class.
    pub class_sizes: Vec<u32>,
    /// Counts the turns that were given out, and was their number before cluster version 6.
    last_turn: u64,
    /// Tasks without a key take turns as if they shared one. The latest start is last.
    unkeyed_turns: Vec<(Priority, PoolName, u64)>,
}

impl CodeFlow {
    /// A lower bound of the starts that the rate allows, 0 only if it allows none.
    pub fn starts_min(&self) -> Option<u64> {
        let rate = self.limits.rate?;
        Some(if self.throttled_until.is_some() { 0 } else { self.bucket.starts_min(rate) })
    }

    /// Keys with waiting or running tasks.
    pub fn active_keys(&self) -> u64 {
        self.class_sizes.iter().copied().map(u64::from).sum()
    }

    pub fn next_turn(&mut self) -> u64 {
        self.last_turn += 1;
        self.last_turn
    }

    pub fn unkeyed_turn(&self, priority: Priority, pool: &PoolName) -> u64 {
        let found = self.unkeyed_turns.iter().find(|it| (it.0, &it.1) == (priority, pool));
        found.map_or(0, |(.., turn)| *turn)
    }

    /// Gives the tasks without a key a later turn. `None` means that no key waits.
    pub fn move_unkeyed_turn(&mut self, priority: Priority, pool: &PoolName, turn: Option<u64>) {
        let Some(turn) = turn else { return self.unkeyed_turns.clear() };
        self.unkeyed_turns.retain(|it| (it.0, &it.1) != (priority, pool));
        if self.unkeyed_turns.len() == UNKEYED_TURNS_MAX {
            self.unkeyed_turns.remove(0);
        }
        self.unkeyed_turns.push((priority, pool.clone(), turn));
    }

    pub fn put_field(&self, writer: &mut Writer, tag: u8) {
        writer.field(tag, (*self != CodeFlow::default()).then_some(()), |writer, ()| {
            put_limits(writer, &self.limits);
            writer.u8(u8::from(self.keeps_concurrency));
            self.bucket.put(writer);
            writer.option_var(self.throttled_until.map(|at| at.0));
            writer.option_var(self.review_at.map(|at| at.0));
            for number in [self.keys, self.waiting, self.limited, self.last_turn] {
                writer.var(number);
            }
            writer.list(&self.class_sizes, |writer, size| writer.var(u64::from(*size)));
            writer.list(&self.unkeyed_turns, |writer, (priority, pool, turn)| {
                put_priority(writer, *priority);
                writer.text(pool.as_str());
                writer.var(*turn);
            });
        });
    }

    pub fn take_field(reader: &mut Reader<'_>, tag: u8) -> Result<CodeFlow, DecodeError> {
        let found = reader.field(tag, |reader| {
            Ok(CodeFlow {
                limits: take_limits(reader)?,
                keeps_concurrency: reader.flag()?,
                bucket: Bucket::take(reader)?,
                throttled_until: reader.option_var()?.map(Millis),
                review_at: reader.option_var()?.map(Millis),
                keys: reader.var()?,
                waiting: reader.var()?,
                limited: reader.var()?,
                last_turn: reader.var()?,
                class_sizes: reader.list(Reader::var32)?,
                unkeyed_turns: reader.list(|reader| {
                    Ok((take_priority(reader)?, PoolName::new(reader.text()?), reader.var()?))
                })?,
            })
        })?;
        match found {
            Some(flow) if flow == CodeFlow::default() => Err(reader.malformed()),
            flow => Ok(flow.unwrap_or_default()),
        }
    }
}
