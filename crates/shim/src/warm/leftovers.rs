//! Finds the programs that earlier attempts have left running with the instance's output.
//!
//! Invariant: processes are listed only if the machine has created one since the last check, so a
//! check usually costs one read.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::{FileExt, MetadataExt};

use rustix::process::Pid;
use serde::Serialize;

use crate::descendants::{children, resident_kib_of};

/// Ends the search in an instance that forks faster than it can be listed.
const PROCESSES_MAX: usize = 4_096;

/// Why the output of a process may not be that of the attempt that runs alone in it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Leftovers {
    /// An earlier attempt has left a program running that can write to it.
    Programs,
    /// The process has written much between two attempts, as a thread or a timer does.
    Output,
}

pub(crate) struct Programs {
    init: Pid,
    /// The device and inode of the output's pipe.
    pipe: (u64, u64),
    /// The processes that the instance had when it became ready.
    original: Vec<Pid>,
    /// The others, at the last listing.
    later: Vec<Pid>,
    load: Option<File>,
    /// The machine's newest process before the last listing.
    newest: Option<u32>,
}

impl Programs {
    pub fn new(init: Pid, pipe: (u64, u64)) -> Programs {
        let load = File::open("/proc/loadavg").ok();
        let newest = load.as_ref().and_then(newest_process);
        Programs { init, pipe, original: descendants(init), later: Vec::new(), load, newest }
    }

    pub fn are_running(&mut self) -> bool {
        let newest = self.load.as_ref().and_then(newest_process);
        if std::mem::replace(&mut self.newest, newest) != newest || newest.is_none() {
            self.later = descendants(self.init);
            self.later.retain(|process| !self.original.contains(process));
        }
        self.later.retain(|process| has_output(*process, self.pipe));
        !self.later.is_empty()
    }
}

/// The last field of `/proc/loadavg`. Source: proc_loadavg(5).
fn newest_process(load: &File) -> Option<u32> {
    let mut text = [0; 128];
    let length = load.read_at(&mut text, 0).ok()?;
    str::from_utf8(&text[..length]).ok()?.split_whitespace().next_back()?.parse().ok()
}

fn descendants(init: Pid) -> Vec<Pid> {
    let (mut found, mut next) = (vec![init], 0);
    while let Some(process) = found.get(next).filter(|_| next < PROCESSES_MAX) {
        // It may have exited.
        found.extend(children(&process.to_string()).unwrap_or_default());
        next += 1;
    }
    found
}

/// A process whose descriptors are hidden counts, unless it is a zombie, which has no memory.
fn has_output(process: Pid, pipe: (u64, u64)) -> bool {
    [1, 2].into_iter().any(|number| match fs::metadata(format!("/proc/{process}/fd/{number}")) {
        Ok(file) => (file.dev(), file.ino()) == pipe,
        Err(error) => {
            error.kind() == ErrorKind::PermissionDenied
                && resident_kib_of(process.as_raw_pid() as u32).is_some()
        }
    })
}
