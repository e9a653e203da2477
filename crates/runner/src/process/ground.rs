//! What a worker stands in, and what bounds it: control groups of this runner's, or a container.

use std::path::{Path, PathBuf};

use bessemer_shim::Spec;
use bessemer_shim::files::read_limit;
use bessemer_shim::limits::{self, Limit};

use super::cgroups::Group;
use crate::containers::{Container, Running};

pub(crate) enum Ground {
    Group(Group),
    Container { container: Container, groups: Vec<PathBuf>, running: Option<Running> },
}

impl Ground {
    /// The directories of its control groups.
    pub fn groups(&self) -> &[PathBuf] {
        match self {
            Ground::Group(group) => group.dirs(),
            Ground::Container { groups, .. } => groups,
        }
    }

    pub fn container(&self) -> Option<&Container> {
        match self {
            Ground::Group(_) => None,
            Ground::Container { container, .. } => Some(container),
        }
    }

    /// The container whose network it shares.
    pub fn network(&self) -> Option<&str> {
        match self {
            Ground::Group(_) => None,
            Ground::Container { container, .. } => container.network(),
        }
    }

    /// The limit to which the worker of the attempt in `dir` was held.
    pub fn limit(&self, dir: &Path) -> Option<Limit> {
        match self {
            Ground::Group(group) => limits::met(group.dirs()),
            Ground::Container { .. } => read_limit(dir),
        }
    }

    /// Removes what is no file. Nothing runs there any more.
    pub fn remove(self) {
        match self {
            Ground::Group(group) => group.remove(),
            Ground::Container { container, .. } => container.remove(),
        }
    }
}

/// What a worker was refused or ended for, as a sentence for the user.
pub(crate) fn complaint(limit: Limit, spec: &Spec) -> String {
    match limit {
        Limit::Memory => {
            let mib = spec.memory_bytes >> 20;
            format!(
                "exceeded the memory limit of {mib} MiB (`code upload --memory-mib`, \
                 task_memory_bytes_max, or the pool's limit)"
            )
        }
        Limit::Processes => {
            let processes = spec.processes;
            format!("exceeded the limit of {processes} processes (task_processes_max)")
        }
    }
}
