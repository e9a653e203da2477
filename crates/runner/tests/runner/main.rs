//! The crate's integration tests, in one binary so that they are linked once.

mod ahead;
mod drains;
mod graces;
mod leases;
mod partial_lists;
mod processes;
mod renewals;
mod reports;
