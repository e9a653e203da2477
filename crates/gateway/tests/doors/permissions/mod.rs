//! Who may do what, and what the audit log records of it.

mod audit;
mod console;
mod delegation;
mod fixture;
mod identities;
mod job_changes;
mod lists;
mod matrix;
mod revocation;
mod scopes;
mod streams;
mod task_groups;
mod task_options;
mod transport;
