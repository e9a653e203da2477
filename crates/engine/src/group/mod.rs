//! Verbs of the group itself: they name no project.

pub(crate) mod cluster;
pub(crate) mod detach;
pub(crate) mod init;
pub(crate) mod lookup;
pub(crate) mod sweep;
mod sweep_work;
