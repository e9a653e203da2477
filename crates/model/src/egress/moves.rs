//! Planned moves of addresses from their holders to standbys. They need cluster version 3.
//!
//! Group 0 decides. Every other group gets a copy, because it places its own tasks.

use core::net::Ipv4Addr;
use std::collections::BTreeMap;

use crate::ids::RunnerId;

/// The moves in progress.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AddressMoves {
    /// Grows by 1 with each change in group 0; 0 before the first.
    pub version: u64,
    /// At most `EGRESS_ADDRESSES_MAX`.
    pub by_address: BTreeMap<Ipv4Addr, AddressMove>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AddressMove {
    pub from: RunnerId,
    pub to: RunnerId,
    pub cause: MoveCause,
    pub stage: MoveStage,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MoveCause {
    Request,
    /// The end of the holder's drain cancels the move.
    Drain,
    /// The holder's tasks cannot connect, so the move does not wait for them.
    BrokenPath,
}

/// In order. Each stage keeps the restrictions of the earlier ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum MoveStage {
    /// The holder gets no tasks of the projects that use the address.
    AwaitingTasks,
    /// It has no such tasks left, and starts no push requests from the address.
    AwaitingPushes,
    /// The address is revoked at the standby's next join.
    HandingOver,
}
