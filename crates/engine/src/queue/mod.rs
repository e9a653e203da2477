//! Verbs of queues, one a file, and the steps they share.
//!
//! Not here: projects, transactions, time. Each verb has `check` (reads; the only place that may
//! refuse), `change` (writes; fails only with a `Fault`) and `tell`.

pub(crate) mod ack;
pub(crate) mod ack_many;
pub(crate) mod alerts;
pub(crate) mod annotations;
pub(crate) mod arrive;
pub(crate) mod attempt;
pub(crate) mod change;
pub(crate) mod clear;
pub(crate) mod content;
pub(crate) mod dead_letter;
pub(crate) mod deduplication;
pub(crate) mod defaults;
pub(crate) mod delete;
pub(crate) mod depart;
pub(crate) mod expiry;
pub(crate) mod extend;
pub(crate) mod forward;
pub(crate) mod kick;
pub(crate) mod lookup;
pub(crate) mod moves;
pub(crate) mod options;
pub(crate) mod ordering;
pub(crate) mod pause;
pub(crate) mod placement;
pub(crate) mod post;
pub(crate) mod put;
pub(crate) mod receive;
pub(crate) mod redrive;
pub(crate) mod release;
pub mod reservation;
pub(crate) mod reserve;
pub(crate) mod reserve_one;
pub(crate) mod rotation;
pub(crate) mod screen;
pub(crate) mod store;
pub(crate) mod touch;
pub(crate) mod unblock;
pub(crate) mod undo;
pub(crate) mod verbs;
pub(crate) mod worker;

use bessemer_model::Rejection;
use bessemer_model::rejection::{Counted, Named};

/// Refuses a name or key that is empty or longer than `bytes_max`.
pub(crate) fn check_length(what: Named, text: &str, bytes_max: usize) -> Result<(), Rejection> {
    if text.is_empty() || text.len() > bytes_max {
        let (bytes, bytes_max) = (text.len() as u64, bytes_max as u64);
        return Err(Rejection::LengthOutOfRange { what, bytes, bytes_max });
    }
    Ok(())
}

/// Refuses a count outside `1..=count_max`.
pub(crate) fn check_count(what: Counted, count: u64, count_max: u64) -> Result<(), Rejection> {
    if !(1..=count_max).contains(&count) {
        return Err(Rejection::CountOutOfRange { what, count, count_max });
    }
    Ok(())
}

/// Refuses a time outside `min..=max`.
pub(crate) fn check_time(
    what: bessemer_model::rejection::Timed,
    given: bessemer_model::Millis,
    min: bessemer_model::Millis,
    max: bessemer_model::Millis,
) -> Result<(), Rejection> {
    if given < min || given > max {
        return Err(Rejection::TimeOutOfRange { what, given, min, max });
    }
    Ok(())
}
