//! Notices an instance that leaks memory, so that it is replaced before a task is killed for it.

use std::fs::{File, read_to_string};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use crate::limits::count;

/// For cgroup v2 and v1: the file with the total, and the entry of `memory.stat` without caches.
const NAMES: [(&str, &str); 2] = [("memory.current", "anon"), ("memory.usage_in_bytes", "rss")];

pub(super) struct Memory {
    total: File,
    stat: (PathBuf, &'static str),
    trend: Trend,
}

#[derive(Default)]
struct Trend {
    bytes_max: u64,
    /// After the previous task. The first one is expected to load things.
    used: Option<u64>,
    /// The most that one task has added.
    growth_max: u64,
}

impl Memory {
    /// `None` without a memory cgroup.
    pub fn open(groups: &[PathBuf], bytes_max: u64) -> Option<Memory> {
        let mut candidates = groups.iter().flat_map(|dir| NAMES.map(|names| (dir, names)));
        candidates.find_map(|(dir, (total, entry))| {
            let (total, stat) = (File::open(dir.join(total)).ok()?, dir.join("memory.stat"));
            let trend = Trend { bytes_max, ..Trend::default() };
            Some(Memory { total, stat: (stat, entry), trend })
        })
    }

    /// Called after each task. Returns the bytes in use if the next ones would not fit.
    pub fn leaked(&mut self) -> Option<u64> {
        let mut text = [0; 24];
        let length = self.total.read_at(&mut text, 0).ok()?;
        let mut used: u64 = str::from_utf8(&text[..length]).ok()?.trim().parse().ok()?;
        // The exact figure is slower to read.
        if used > self.trend.bytes_max / 4 {
            used = count(&read_to_string(&self.stat.0).ok()?, self.stat.1)?;
        }
        self.trend.nears_limit(used).then_some(used)
    }
}

impl Trend {
    fn nears_limit(&mut self, used: u64) -> bool {
        let growth = self.used.replace(used).map_or(0, |before| used.saturating_sub(before));
        self.growth_max = self.growth_max.max(growth);
        growth > 0 && used + self.growth_max > self.bytes_max / 10 * 9
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_growth_towards_the_limit_counts() {
        let replaced_at = |used: &[u64]| {
            let mut trend = Trend { bytes_max: 100, ..Trend::default() };
            used.iter().copied().find(|used| trend.nears_limit(*used))
        };
        assert_eq!(replaced_at(&[20, 40, 60, 80, 100]), Some(80));
        assert_eq!(replaced_at(&[95, 95, 94]), None);
        assert_eq!(replaced_at(&[60, 62, 61, 63]), None);
    }
}
