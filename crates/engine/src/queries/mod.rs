//! Queries over a frozen view of the state, for the API and the leader's background jobs.
//!
//! Invariant: no command calls a query, so an edit here cannot change replicated state. `xtask tidy`
//! checks this. What commands also need is in the `lookup` module of its noun. These modules
//! re-export the lookups that other crates use, and a change to one of those needs a cluster version.

pub mod explain;
pub mod read;
pub mod read_activity;
pub mod read_applications;
pub mod read_backlog;
pub mod read_blocked;
pub mod read_dead_letters;
pub mod read_demand;
pub mod read_dependents;
pub mod read_deployments;
pub mod read_egress;
pub mod read_graces;
pub mod read_history;
mod read_job;
pub mod read_keys;
pub mod read_limits;
pub mod read_lineage;
pub mod read_log;
pub mod read_logins;
pub mod read_messages;
pub mod read_monitoring;
pub mod read_notify;
pub mod read_outbox;
pub mod read_outcomes;
pub(crate) mod read_packages;
pub mod read_pools;
pub mod read_push;
pub mod read_queue_admin;
pub mod read_queues;
pub mod read_references;
pub mod read_routing;
pub mod read_running;
pub mod read_scan;
pub mod read_security;
pub mod read_smoke;
pub mod read_stats;
pub mod read_steps;
pub mod read_stream;
pub mod read_task_groups;
pub mod read_task_search;
pub mod read_traces;
pub mod read_trigger;
pub mod read_unfit;
pub mod read_versions;
pub mod read_waiting;
pub mod read_warm;
pub mod read_work;
pub mod read_workers;
mod task_view;
