//! The crate's integration tests, in one binary so that they are linked once.

mod leases;
mod processes;
mod renewals;
mod reports;
