//! Verbs of runners, one a file. They are of no project: the leader asks for them.

mod ahead;
pub(crate) mod assign;
pub(crate) mod assign_messages;
pub(crate) mod drain;
pub(crate) mod egress;
pub(crate) mod grace;
pub(crate) mod image;
pub(crate) mod join;
pub(crate) mod lookup;
pub(crate) mod lose;
pub(crate) mod refill;
pub(crate) mod report;
mod resources;
pub(crate) mod slots;
pub(crate) mod version;
mod worker;
