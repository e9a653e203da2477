//! The crate's integration tests, in one binary so that they are linked once.

mod deploy_locks;
mod egress_addresses;
mod flow_control;
mod groups;
mod net;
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
mod warm_instances;
