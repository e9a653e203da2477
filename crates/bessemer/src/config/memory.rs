//! The memory that a machine offers to tasks, from the `task_memory_*` keys.

use std::fs::read_to_string;
use std::path::Path;

use bessemer_model::limits::TASK_MEMORY_MIB_MIN;

const UNDECLARED_BYTES_DEFAULT: u64 = 1 << 30;

pub(super) fn check(task_bytes_max: u64, total_bytes: u64) -> Result<(), String> {
    let bytes_min = u64::from(TASK_MEMORY_MIB_MIN) << 20;
    for (key, bytes) in
        [("task_memory_bytes_max", task_bytes_max), ("task_memory_total_bytes", total_bytes)]
    {
        if (1..bytes_min).contains(&bytes) {
            return Err(format!("{key} must be at least {bytes_min}, or 0 for the default"));
        }
    }
    Ok(())
}

/// The limit of a task that gets none from its code package or pool.
pub(super) fn undeclared_bytes(task_bytes_max: u64) -> u64 {
    if task_bytes_max == 0 { UNDECLARED_BYTES_DEFAULT } else { task_bytes_max }
}

/// For the runners of all groups together.
pub(super) fn offered_bytes(task_bytes_max: u64, total_bytes: u64) -> u64 {
    match total_bytes {
        0 => machine_bytes(Path::new("/"))
            .map_or(undeclared_bytes(task_bytes_max), |bytes| bytes / 4 * 3),
        given => given,
    }
}

fn machine_bytes(root: &Path) -> Option<u64> {
    lowest_limit(|path| read_to_string(root.join(path)).unwrap_or_default())
}

/// The lowest of the physical memory and the limits of this process's cgroup and its ancestors, in
/// bytes. `read` takes a path relative to `/`, and returns an empty text for a missing file.
pub(super) fn lowest_limit(mut read: impl FnMut(&Path) -> String) -> Option<u64> {
    let physical = read("proc/meminfo".as_ref()).lines().find_map(|line| {
        line.strip_prefix("MemTotal:")?.strip_suffix("kB")?.trim().parse::<u64>().ok()
    });
    let mut limits = Vec::from_iter(physical.map(|kib| kib.saturating_mul(1024)));
    for line in read("proc/self/cgroup".as_ref()).lines() {
        let (mount, own, file) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
            [_, "", own] => ("sys/fs/cgroup", own, "memory.max"),
            [_, names, own] if names.split(',').any(|name| name == "memory") => {
                ("sys/fs/cgroup/memory", own, "memory.limit_in_bytes")
            }
            _ => continue,
        };
        // The process is outside its cgroup namespace, so no visible cgroup limits it.
        if own.split('/').any(|name| name == "..") {
            continue;
        }
        for group in Path::new(own.trim_start_matches('/')).ancestors() {
            limits.extend(read(&Path::new(mount).join(group).join(file)).trim().parse::<u64>());
        }
    }
    limits.into_iter().min()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// On a machine whose every cgroup is limited to 5,000 bytes.
    fn limit_of(physical_kib: u64, cgroups: &str) -> Option<u64> {
        lowest_limit(|path| match path.to_str() {
            Some("proc/meminfo") => format!("MemTotal: {physical_kib} kB"),
            Some("proc/self/cgroup") => cgroups.to_owned(),
            _ => "5000".to_owned(),
        })
    }

    #[test]
    fn the_memory_controller_may_share_its_hierarchy() {
        assert_eq!(limit_of(8, "4:cpu,memory:/a"), Some(5_000));
        assert_eq!(limit_of(8, "4:cpu,name=memory:/a"), Some(8_192));
    }

    #[test]
    fn a_cgroup_namespace_does_not_limit_a_process_outside_it() {
        assert_eq!(limit_of(8, "0::/../other"), Some(8_192));
    }

    #[test]
    fn physical_memory_does_not_wrap_to_zero() {
        assert_eq!(limit_of(1 << 54, "0::/"), Some(5_000));
    }

    #[test]
    fn the_lowest_limit_of_the_machine_and_the_cgroups_counts() {
        let root = tempfile::tempdir().unwrap();
        for (path, text, expected) in [
            ("proc/self/cgroup", "4:memory:/docker/a\n0::/slice/unit\n", None),
            ("proc/meminfo", "MemTotal:       8 kB\nMemFree: 1 kB\n", Some(8_192)),
            ("sys/fs/cgroup/slice/unit/memory.max", "max\n", Some(8_192)),
            ("sys/fs/cgroup/slice/memory.max", "5000\n", Some(5_000)),
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "4000\n", Some(4_000)),
        ] {
            let path = root.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(&path, text).unwrap();
            assert_eq!(machine_bytes(root.path()), expected, "{path:?}");
        }
    }
}
