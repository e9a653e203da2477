//! Tasks that are assigned ahead: a busy worker gets them before it has a free place, so that it
//! does not idle for a commit between short tasks. They need cluster version 6.
//!
//! A *lane* is a set of equal places on a worker: the threads of one shared slot, or all of its
//! processes for tasks that run alone. It is named by `HeldTask::slot`.

use crate::units::Millis;

/// An attempt that has not started this long after it reached its worker goes back.
pub const AHEAD_WAIT_MAX: Millis = Millis(20);

/// The terms of an attempt that was assigned ahead.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Ahead {
    /// Counts the worker's assignments ahead, from 1. They start in this order. It also tells the
    /// assignments of one task apart, because a return does not use up the attempt's number.
    pub number: u64,
    /// The attempt may start once fewer attempts than this run in its lane.
    pub places: u32,
}
