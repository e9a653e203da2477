//! Measures the CPU time and the peak memory of a worker in its cgroups, of version 2 or 1.
//!
//! The kernel's peak includes the page cache, which grows to the limit in any task that reads large
//! files. So the result is that peak without the cache at the end, or the largest sample without it.

use std::fs::{File, read_to_string};
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use crate::limits::count;

const SAMPLE_PERIOD: Duration = Duration::from_secs(1);

/// What an attempt has used; `None` if the kernel does not say.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Used {
    pub peak_memory_kib: Option<u32>,
    pub cpu_ms: Option<u64>,
}

pub(crate) struct Meter {
    stat: PathBuf,
    peak: Option<File>,
    cpu: Option<File>,
    /// The kernel's figures at the last `lap`.
    peak_bytes: u64,
    cpu_us: u64,
    /// The result so far.
    used_bytes: u64,
    sampled_at: Instant,
}

fn read(file: &File) -> Option<String> {
    let mut bytes = [0; 64];
    let length = file.read_at(&mut bytes, 0).ok()?;
    Some(String::from_utf8_lossy(&bytes[..length]).into_owned())
}

/// From `cpu.stat`, whose first line has it, or from `cpuacct.usage`, which has nanoseconds.
fn cpu_us(file: &File) -> Option<u64> {
    let text = read(file)?;
    count(&text, "usage_usec").or_else(|| Some(text.trim().parse::<u64>().ok()? / 1_000))
}

/// The bytes of a `memory.stat` that the kernel cannot reclaim, and those of the page cache.
fn split(stat: &str) -> Option<(u64, u64)> {
    let either = |names: [&str; 2]| names.into_iter().find_map(|name| count(stat, name));
    let shared = count(stat, "shmem").unwrap_or(0);
    Some((either(["anon", "rss"])? + shared, either(["file", "cache"])?.saturating_sub(shared)))
}

impl Meter {
    /// `None` without a memory cgroup.
    pub fn start(groups: &[PathBuf]) -> Option<Meter> {
        let paths = |names: [&'static str; 2]| {
            names.into_iter().flat_map(|name| groups.iter().map(move |dir| dir.join(name)))
        };
        let stat = groups.iter().map(|dir| dir.join("memory.stat")).find(|path| path.exists())?;
        // A write resets the peak of a container that other tasks have had. Version 2 allows that
        // from Linux 6.12.
        let peak = paths(["memory.peak", "memory.max_usage_in_bytes"]).find_map(|path| {
            let writable = File::options().read(true).write(true).open(&path);
            let reset = writable.and_then(|mut file| file.write_all(b"0").map(|()| file));
            reset.or_else(|_| File::open(path)).ok()
        });
        let mut files = paths(["cpuacct.usage", "cpu.stat"]).filter_map(|it| File::open(it).ok());
        let (cpu_us, cpu) = files.find_map(|file| Some((cpu_us(&file)?, file))).unzip();
        let (cpu_us, sampled_at) = (cpu_us.unwrap_or(0), Instant::now());
        Some(Meter { stat, peak, cpu, peak_bytes: 0, cpu_us, used_bytes: 0, sampled_at })
    }

    /// Takes a sample if one is due.
    pub fn tick(&mut self) {
        if self.sampled_at.elapsed() >= SAMPLE_PERIOD {
            self.sample(0);
        }
    }

    fn sample(&mut self, peak_bytes: u64) {
        self.sampled_at = Instant::now();
        if let Some((held, cache)) = read_to_string(&self.stat).ok().as_deref().and_then(split) {
            self.used_bytes = self.used_bytes.max(held).max(peak_bytes.saturating_sub(cache));
        }
    }

    /// Leaves out the CPU time so far, which an instance has used to start or while it was idle.
    pub fn skip_cpu(&mut self) {
        self.cpu_us = self.cpu.as_ref().and_then(cpu_us).unwrap_or(self.cpu_us);
    }

    /// The CPU time since the last call, and the peak since the start, because an instance keeps
    /// its memory between attempts.
    pub fn lap(&mut self) -> Used {
        let peak = self.peak.as_ref().and_then(|file| read(file)?.trim().parse::<u64>().ok());
        // Reading `memory.stat` would be a large part of a short attempt.
        if let Some(peak) = peak.filter(|peak| *peak > self.peak_bytes) {
            self.peak_bytes = peak;
            self.sample(peak);
        }
        let now_us = self.cpu.as_ref().and_then(cpu_us);
        let cpu_us = now_us.map(|now| now.saturating_sub(std::mem::replace(&mut self.cpu_us, now)));
        Used {
            peak_memory_kib: u32::try_from(self.used_bytes >> 10).ok().filter(|kib| *kib > 0),
            cpu_ms: cpu_us.map(|us| (us + 500) / 1_000),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_2_is_read_without_the_page_cache() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name, text: &str| std::fs::write(dir.path().join(name), text).unwrap();
        write("memory.stat", "anon 1024\nfile 0\nshmem 0\n");
        write("memory.peak", "");
        write("cpu.stat", "usage_usec 5000\nuser_usec 1\n");
        let mut meter = Meter::start(&[dir.path().to_owned()]).unwrap();
        write("memory.stat", "anon 0\nfile 92160\nshmem 10240\n");
        write("memory.peak", "102400\n");
        write("cpu.stat", "usage_usec 12000\nuser_usec 1\n");
        assert_eq!(meter.lap(), Used { peak_memory_kib: Some(20), cpu_ms: Some(7) });
        assert_eq!(meter.lap(), Used { peak_memory_kib: Some(20), cpu_ms: Some(0) });
    }
}
