//! From a request to a log entry: each node's proposal stream, rate limits, and batching on the leader.

pub(crate) mod forward;
pub(crate) mod intake;
pub(crate) mod lane;
pub(crate) mod pace;
pub(crate) mod proposer;
pub(crate) mod rate_limits;
pub(crate) mod ticker;
