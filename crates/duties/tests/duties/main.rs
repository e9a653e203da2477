//! The crate's integration tests, in one binary so that they are linked once.

mod architectures;
mod duties;
mod jobs;
mod memory;
mod refill;
mod warm_plans;
