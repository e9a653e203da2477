//! Queries over a frozen view of the state. None of them changes anything.

pub mod explain;
pub mod read;
pub mod read_applications;
pub mod read_dependents;
pub mod read_egress;
mod read_job;
pub mod read_keys;
pub mod read_log;
pub mod read_logins;
pub mod read_messages;
pub mod read_monitoring;
pub(crate) mod read_packages;
pub mod read_pools;
pub mod read_push;
pub mod read_queue_admin;
pub mod read_queues;
pub mod read_routing;
pub mod read_running;
pub mod read_security;
pub mod read_stats;
pub mod read_task_groups;
pub mod read_traces;
pub mod read_trigger;
mod read_turns;
pub mod read_waiting;
pub mod read_warm;
pub mod read_work;
