//! Finds and signals the processes of a task, from its init or its guard.
//!
//! Invariant: the caller is process 1 of a namespace or a subreaper, so a process that detaches
//! from its parent stays a descendant.

use std::collections::HashSet;
use std::{fs, io};

use rustix::process::{Pid, Signal, getpgid, getpid, kill_process_group};

/// Ends the search in a task that forks faster than it can be listed.
const VISITED_MAX: usize = 1 << 16;

/// The children of `process`, which is a name in `/proc`: a process id, or `self`.
pub(crate) fn children(process: &str) -> io::Result<Vec<Pid>> {
    let mut found = Vec::new();
    for thread in fs::read_dir(format!("/proc/{process}/task"))? {
        // A thread may exit meanwhile.
        let listed = fs::read_to_string(thread?.path().join("children")).unwrap_or_default();
        found.extend(listed.split_whitespace().filter_map(|pid| Pid::from_raw(pid.parse().ok()?)));
    }
    Ok(found)
}

/// Sends SIGTERM once to every descendant. `worker` leads the first process group.
///
/// The kernel signals a group or a namespace atomically, so a process that a signal handler starts
/// for its cleanup is not signaled.
pub(crate) fn terminate(worker: Pid) {
    // Group 1 is `kill(-1)`: every other process of this namespace.
    let groups = if getpid().is_init() { HashSet::from([Pid::INIT]) } else { groups(worker) };
    for group in groups {
        // A stopped process handles SIGTERM only when it continues.
        for signal in [Signal::TERM, Signal::CONT] {
            // The group may be empty by now.
            let _ = kill_process_group(group, signal);
        }
    }
}

/// The process groups of all descendants. `setsid`, `timeout` and job control create new ones.
fn groups(worker: Pid) -> HashSet<Pid> {
    let mut groups = HashSet::from([worker]);
    let mut unvisited = children("self").unwrap_or_default();
    for _ in 0..VISITED_MAX {
        let Some(process) = unvisited.pop() else { break };
        groups.extend(getpgid(Some(process)));
        unvisited.extend(children(&process.as_raw_nonzero().to_string()).unwrap_or_default());
    }
    // The guard is in this process's group.
    let own = getpgid(None);
    groups.retain(|group| Ok(*group) != own && !group.is_init());
    groups
}
