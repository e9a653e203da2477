//! Rows: one file per kind, with the layout of its key and the bytes of its value.
//!
//! Not here: when a row is written. Every value begins with a version; numbers in keys are
//! big-endian, so that keys keep their order.
//!
//! Table `Row`: `P` project · `Z` project's token · `z` token's project · `Q` queue · `S` store's
//! queue · `M` message · `I` moved message · `H` head of an ordering key · `D` keyed retry ·
//! `L` lane · `G` ended store · `X` ended project · `x` how far its tasks are swept · `C` code's name · `c` code · `V` revision · `v` tasks
//! that need one · `B` package · `J` task · `N` runner · `U` schedule · `u` project's schedule · `w` usage of work ·
//! `n` its newest number · `g` project's name and password at a registry · `p` what a pool is to do ·
//! `s` secret · `k` active encryption key · `o` operator token · `a` audit record · `e` its links · `f` the newest one's number ·
//! `d` push delivery · `h` subscriber's channel · `y` status of a finished push · `t` route ·
//! `r` egress addresses · `m` project's egress settings · `b` statistics · `l` queue's annotations ·
//! `i` deduplication id · `j` move tasks · `K` task key · `R` its place by size · `=` unique value of a task ·
//! `A` application, its resources and history · `F` schedule's name · `>` departed runner · `@` sign-in ·
//! `^` a worker's functions · `~` a queue's history · `&` times of an operator token ·
//! `q` a store's range of push statuses · `Y` size of a project's push statuses.
//! Table `Index`: `R` ready · `K` waiting behind the head of an ordering key · `T` timers · `A` code that
//! may begin · `E` schedule without a plan · `W` waiting task · `O` runner's task · `Y` project's task ·
//! `F` ended task · `q` queue with a worker · `j` push queue · `m` running move task ·
//! `y` store with push statuses · `S` code with a `warm_min` · `G` protected failed task · `H` package's digest ·
//! `B` waiting task of a key · `N` key's turn ·
//! `l` priority, delay or burial order · `i` receive attempt.
//! Table `Body`: message id · the same, 1 for its extras or 2 for the body of a failed push · task id ·
//! the same, 1 for its result · task id, row of its log · package id, part.
//! `task/by_message.rs` has `@` in `Index`, and `n@` in `Row`.
//! `task_group.rs` has `O` in `Row`, `g` in `Index`, and the ids of groups in `Body`.
//! `reference.rs` has `%` and `#` in `Row`, `%` in `Index`, and its own numbers in `Body`.
//! `journal.rs` has `*` in `Row`, and its own numbers in `Body`.
//! `stream.rs` has `*s` and `*t` in `Row`, `*` in `Index`, and its own numbers in `Body`.
//! `subscription.rs` has `$` in `Row`. `outbox.rs` has `;` in `Row`.
//! `task/once.rs` has `+` in `Row`. `refill.rs` has `!` in `Row`. `code.rs` has `?` in `Row`.
//! `function_history.rs` has `[` in `Row`, and `[`, `]` and `}` in `Index`. `task/once.rs` also has `-`
//! and `]` in `Row`. `job.rs` has `}` in `Row`. `task/early_id.rs` has `_` in `Row`.
//! `supersede.rs` has `~f` in `Index`, and `task/unfit.rs` has `~u`.
//! `line.rs` has `!` in `Index`, and `!c`, `!p` and `!u` in `Row`. `rotation.rs` has `!k` and `!r` in `Row`.
//! `limit.rs` has `(`, `)`, `<` and `{` in `Row`.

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

use crate::fault::Fault;

/// The first key after all keys that begin with `prefix`.
pub(crate) fn end_of(prefix: &[u8]) -> Vec<u8> {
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
pub(crate) fn number_key(tag: u8, number: u64) -> Vec<u8> {
    let mut key = Vec::with_capacity(17);
    key.push(tag);
    key.extend_from_slice(&number.to_be_bytes());
    key
}

/// `number_key` without an allocation, for the rows that every task reads many times.
pub(crate) fn short_key(tag: u8, number: u64) -> [u8; 9] {
    let mut key = [tag; 9];
    key[1..].copy_from_slice(&number.to_be_bytes());
    key
}

/// A tag, a number, then bytes.
pub(crate) fn bytes_key(tag: u8, number: u64, rest: &[u8]) -> Vec<u8> {
    let mut key = Vec::with_capacity(9 + rest.len());
    key.push(tag);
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
