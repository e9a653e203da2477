//! The crate's integration tests, in one binary so that they are linked once.

mod duties;
mod jobs;
mod memory;
mod warm_plans;
