//! Versioned bytes of requests and outcomes.

pub(crate) mod bytes;
pub mod entry;
mod fields;
pub mod outcome;
pub mod quota;
pub mod request;
pub(crate) mod security;
pub mod work;
pub mod work_fields;
