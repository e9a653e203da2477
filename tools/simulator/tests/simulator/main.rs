//! The crate's integration tests, in one binary so that they are linked once.

mod assigned_ahead;
mod deploy_locks;
mod divergence;
mod durable_steps;
mod egress_addresses;
mod flow_control;
mod groups;
mod moved_tasks;
mod net;
mod notifications;
mod operations;
mod ordering;
mod pushing;
mod regressions;
mod rewind;
mod runtime;
mod secrets_and_tokens;
mod seeds;
mod slots;
mod slow_links;
mod streams;
mod unit;
mod warm_instances;
mod worker_placement;
