//! Rows: one file per kind, with the layout of its key and the bytes of its value.
//!
//! Not here: when a row is written. Every value begins with a version; numbers in keys are
//! big-endian, so that keys keep their order.
//!
//! `prefixes.rs` registers how the keys of the tables `Row` and `Index` start.
//! Keys of the table `Body` start with an id: a message's id · the same, 1 for its extras or 2 for the
//! body of a failed push · a task's id · the same, 1 for its result · a task's id, row of its log ·
//! a package's id, part. Task groups, references, journals and streams use their own numbers.

pub mod activity;
pub(crate) mod ahead;
pub mod annotations;
pub mod application;
pub mod attempt;
pub mod audit;
pub mod batch;
pub mod bucket;
pub mod closed;
pub mod code;
pub mod code_flow;
pub mod code_move;
pub mod code_policy;
pub mod deduplication;
pub mod deployment;
pub mod egress;
pub mod flow;
pub mod function_history;
pub mod garbage;
pub mod history;
pub mod job;
pub mod journal;
pub mod lane;
pub mod limit;
pub mod line;
pub mod lineage;
pub mod log;
pub mod login;
pub mod message;
pub mod moves;
pub mod operator;
pub mod outbox;
pub mod outcomes;
pub mod package;
pub mod pool;
pub mod prefixes;
pub mod project;
pub mod push;
pub mod push_retention;
pub mod queue;
pub mod reference;
pub mod refill;
pub mod retry;
pub mod rotation;
pub mod route;
pub mod runner;
pub mod schedule;
pub mod secret;
pub mod sign_in;
pub mod source;
pub mod stats;
pub mod stream;
pub mod subscription;
pub mod supersede;
pub mod task;
pub mod task_flow;
pub mod task_group;
pub mod task_group_retry;
pub mod task_key;
pub mod task_outcome;
pub mod task_steps;
pub mod timer;
pub mod usage;
pub mod worker_version;

use bessemer_seam::kv::{KvRead, Table};

use self::prefixes::Prefix;
use crate::fault::Fault;

/// The first key after all keys that begin with `prefix`.
pub fn end_of(prefix: &[u8]) -> Vec<u8> {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if last < 0xff {
            end.push(last + 1);
            return end;
        }
    }
    // Every prefix of ours begins with a letter.
    unreachable!("a prefix of bytes 0xff alone has no end")
}

/// Eight bytes at `at` of `key`, as a number.
pub(crate) fn number_at(key: &[u8], at: usize) -> Result<u64, Fault> {
    key.get(at..)
        .and_then(|rest| rest.first_chunk::<8>())
        .map(|bytes| u64::from_be_bytes(*bytes))
        .ok_or_else(|| Fault::corrupt("a key is too short", key))
}

/// A tag, then a number.
pub(crate) fn number_key(tag: Prefix, number: u64) -> Vec<u8> {
    let mut key = Vec::with_capacity(17);
    key.extend_from_slice(&tag);
    key.extend_from_slice(&number.to_be_bytes());
    key
}

/// `number_key` without an allocation, for the rows that every task reads many times.
#[inline]
pub(crate) fn short_key(tag: Prefix, number: u64) -> [u8; 9] {
    let [tag] = *tag.bytes() else { unreachable!("a short key has a prefix of one byte") };
    let mut key = [tag; 9];
    key[1..].copy_from_slice(&number.to_be_bytes());
    key
}

/// A tag, a number, then bytes.
pub(crate) fn bytes_key(tag: Prefix, number: u64, rest: &[u8]) -> Vec<u8> {
    let mut key = Vec::with_capacity(tag.len() + 8 + rest.len());
    key.extend_from_slice(&tag);
    key.extend_from_slice(&number.to_be_bytes());
    key.extend_from_slice(rest);
    key
}

/// Reads one row and decodes it, unless the current entry has it decoded already.
pub(crate) fn read<T: Clone + 'static>(
    rows: &dyn KvRead,
    table: Table,
    key: &[u8],
    decode: impl FnOnce(&[u8]) -> Result<T, crate::fault::DecodeError>,
) -> Result<Option<T>, Fault> {
    if let Some(row) = rows.decoded(table, key).and_then(|row| row.downcast_ref::<T>()) {
        return Ok(Some(row.clone()));
    }
    let (mut decode, mut row) = (Some(decode), None);
    rows.show(table, key, &mut |bytes| row = decode.take().map(|decode| decode(bytes)))?;
    Ok(row.transpose()?)
}
