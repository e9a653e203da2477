//! Verbs of tasks, one a file, and the life of a task that they share.

mod abort;
pub(crate) mod backoff;
pub(crate) mod by_message;
pub(crate) mod cancel;
pub(crate) mod chain;
pub(crate) mod children;
pub(crate) mod delete;
pub(crate) mod expiry;
pub(crate) mod history;
pub(crate) mod input;
pub(crate) mod keys;
pub(crate) mod life;
pub(crate) mod log;
pub(crate) mod lookup;
pub(crate) mod lost;
pub(crate) mod once;
pub(crate) mod progress;
pub(crate) mod retry;
pub(crate) mod retry_of;
pub(crate) mod source;
pub(crate) mod spans;
pub(crate) mod submit;
pub(crate) mod successor;
pub(crate) mod suspension;
pub(crate) mod throttled;
pub(crate) mod unique;
pub(crate) mod webhook;
