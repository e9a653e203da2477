//! A runner's way to the cluster from a machine without a replica, over gRPC.
//!
//! Not here: running tasks (crate `runner`), serving the calls (crate `gateway`).
//! Where to begin: `dispatcher.rs`. `shapes` has the words for both ends.

#[cfg(feature = "calls")]
mod dispatcher;
pub mod egress;
#[cfg(feature = "calls")]
mod members;
#[cfg(feature = "calls")]
mod packages;
mod resources;
pub mod shapes;
pub mod warm;

#[cfg(feature = "calls")]
pub use dispatcher::Remote;
#[cfg(feature = "calls")]
pub use members::{follow_members, recall_members};
#[cfg(feature = "calls")]
pub use packages::Packages;
