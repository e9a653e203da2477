//! Whether process tasks get cgroups, found out without changing any.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};

use super::{MADE, Places, controls};

/// What is known of the cgroups of one runner.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CgroupSupport {
    /// The runner has created its cgroups; `has_cpu` if they control CPU too.
    Active { has_cpu: bool },
    /// The runner could not create cgroups when it last started.
    Refused,
    /// The memory and pids controllers exist, and this process may create cgroups.
    Available,
    /// They exist, but this process may not.
    NotDelegated,
    /// The memory or the pids controller is missing.
    Missing,
}

impl CgroupSupport {
    /// For the runner whose directory is `runner`: what it recorded at its start, or else what this
    /// process would find. `cgroup` is `Limits::cgroup`.
    pub fn of(runner: &Path, cgroup: &str) -> io::Result<CgroupSupport> {
        match fs::read_to_string(runner.join(MADE)) {
            Ok(noted) if noted.lines().all(|dir| Path::new(dir).exists()) => {
                let has = |file| noted.lines().any(|dir| Path::new(dir).join(file).exists());
                let has_cpu = has("cpu.weight") || has("cpu.shares");
                return Ok(match has("pids.max") {
                    true => CgroupSupport::Active { has_cpu },
                    false => CgroupSupport::Refused,
                });
            }
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            // It has stopped, or has never started.
            Ok(_) | Err(_) => {}
        }
        let places = Places::read(cgroup.to_owned())?;
        let dirs: Option<Vec<PathBuf>> = match places.dir(None).filter(|dir| controls(dir)) {
            Some(dir) => Some(vec![dir]),
            None => ["memory", "pids"].into_iter().map(|name| places.dir(Some(name))).collect(),
        };
        // With version 1, the runner creates a missing `cgroup`.
        let is_writable = |dir: &PathBuf| {
            let existing = dir.ancestors().find(|dir| dir.exists());
            existing.is_some_and(|dir| access(dir, Access::WRITE_OK).is_ok())
        };
        Ok(match dirs {
            None => CgroupSupport::Missing,
            Some(dirs) if dirs.iter().all(is_writable) => CgroupSupport::Available,
            Some(_) => CgroupSupport::NotDelegated,
        })
    }
}
