//! Snapshots: when they are taken, how much log is kept, and their transfer.

pub(crate) mod growth;
pub(crate) mod retention;
pub(crate) mod snapshot;
pub(crate) mod snapshot_receive;
pub(crate) mod snapshot_send;
