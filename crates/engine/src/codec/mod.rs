//! Versioned bytes of requests and outcomes.

pub(crate) mod activity;
pub(crate) mod application;
pub(crate) mod batch;
pub(crate) mod bytes;
pub(crate) mod code_limits;
pub(crate) mod egress;
pub mod entry;
mod fields;
pub(crate) mod message;
pub(crate) mod notify;
pub(crate) mod options;
pub mod outcome;
pub(crate) mod push;
pub(crate) mod queue_command;
pub mod quota;
mod reference;
pub(crate) mod report;
pub mod request;
pub(crate) mod routing;
pub(crate) mod security;
pub(crate) mod step;
pub(crate) mod task_group;
pub(crate) mod task_options;
pub(crate) mod trace;
pub mod work;
pub mod work_fields;
mod work_values;
