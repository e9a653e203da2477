//! The crate's integration tests, in one binary so that they are linked once.

mod access;
mod activity;
mod audit;
mod egress;
mod explain;
mod holding;
mod keys;
mod large_messages;
mod listings;
mod logs;
mod long_polls;
mod monitoring;
mod moves;
mod packages;
mod push_delivery;
mod queue_access;
mod schedules;
mod secrets;
mod waits;
