//! Which limit of its control groups a worker has met.

use std::fs::read_to_string;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Limit {
    Memory,
    Processes,
}

/// The limit that the groups in `dirs` have held somebody to; memory first.
pub fn met(dirs: &[PathBuf]) -> Option<Limit> {
    let counted = |file: &str, name: &str| {
        let texts = dirs.iter().filter_map(|dir| read_to_string(dir.join(file)).ok());
        texts.flat_map(|text| count(&text, name)).sum::<u64>() > 0
    };
    if counted("memory.events", "oom_kill") || counted("memory.oom_control", "oom_kill") {
        return Some(Limit::Memory);
    }
    counted("pids.events", "max").then_some(Limit::Processes)
}

/// The number that follows `name` at the beginning of a line.
pub(crate) fn count(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    line?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_counted_by_their_whole_name() {
        let text = "low 0\nmax 7\noom 1\noom_kill 2\n";
        assert_eq!((count(text, "oom_kill"), count(text, "max")), (Some(2), Some(7)));
        assert_eq!(count(text, "oom_k"), None);
    }
}
