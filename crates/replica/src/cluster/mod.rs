//! The cluster as a whole: membership, versions, leadership, health, disk space and log time.

pub(crate) mod addresses;
pub(crate) mod disk;
pub(crate) mod divergence;
pub(crate) mod follow;
pub(crate) mod health;
pub(crate) mod membership;
pub(crate) mod probes;
pub(crate) mod report_codec;
pub(crate) mod reports;
pub(crate) mod role;
pub(crate) mod steering;
pub(crate) mod versions;
pub(crate) mod watch;
