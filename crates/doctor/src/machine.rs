//! Verdicts on one machine: its configuration, files, disk, limits and clock.

use std::time::Duration;

use bessemer_seam::health::LogTimeOffset;

use crate::{Check, Finding, Status, counted, or_else, span};

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
/// A disk is nearly full with less than a tenth free, unless that is more than this.
const FREE_BYTES_AMPLE: u64 = 10 * GIB;
const FREE_INODES_MIN: u64 = 1_000;
/// Network block devices take 1 to 5 ms, and spinning disks about 10.
const FSYNC_SLOW: Duration = Duration::from_millis(50);
const FSYNC_FAILING: Duration = Duration::from_millis(500);
/// As the warning in a node's log.
const EXPIRY_WARNING_S: i64 = 30 * 86_400;
const EXPIRY_FAILURE_S: i64 = 7 * 86_400;
/// Between a node and the machine that runs the command, which may be a laptop.
const WORKSTATION_OFFSET_MS_MAX: u64 = 5_000;

const SYNC_CLOCK: &str =
    "Run a time service such as chrony on the machine: see docs/operate/nodes.md";

fn size(bytes: u64) -> String {
    match bytes {
        ..GIB => format!("{} MiB", bytes / MIB),
        _ => format!("{:.1} GiB", bytes as f64 / GIB as f64),
    }
}

/// `loaded` is the warnings or the error of `config check`. `pending` are the keys that differ
/// from those of the running process, and that only a restart applies.
pub fn config(loaded: Result<&[String], &str>, pending: &[String]) -> Vec<Finding> {
    let fix = "Correct the configuration: see docs/reference/configuration.md";
    let warnings = match loaded {
        Ok(warnings) => warnings,
        Err(why) => {
            let mut found = Check::CONFIG.quoting(Status::Failure, why, fix);
            found.message = format!("the next start will fail: {}", found.message);
            return vec![found];
        }
    };
    let warning = |text: &String| Check::CONFIG.quoting(Status::Warning, text, fix);
    let mut found: Vec<Finding> = warnings.iter().map(warning).collect();
    if !pending.is_empty() {
        let message = format!("changes to {} are not in effect", pending.join(", "));
        found.push(Check::CONFIG.warning(message, "Restart the node, or undo the changes"));
    }
    or_else(found, Check::CONFIG.ok("the configuration is valid"))
}

/// `files` has each certificate file with the seconds until it expires, or why it is invalid.
pub fn certificates(files: &[Result<(String, i64), String>]) -> Vec<Finding> {
    let check = Check::CERTIFICATES;
    let fix = "Renew it, with `bessemer cluster renew` if `cluster init` issued it, and copy the \
               files to the node: see docs/cluster/setup.md#renew-certificates";
    let found = files.iter().filter_map(|file| match file {
        Err(why) if why.ends_with(". Renew it") => {
            Some(check.failure(why.trim_end_matches(". Renew it"), fix))
        }
        Err(why) => Some(check.quoting(
            Status::Failure,
            why,
            "Install valid files: see docs/security/tls.md",
        )),
        Ok((name, left_s)) => {
            let span = span(left_s.unsigned_abs());
            match *left_s {
                ..0 => Some(check.failure(format!("{name} expired {span} ago"), fix)),
                0..EXPIRY_FAILURE_S => {
                    Some(check.failure(format!("{name} expires in {span}"), fix))
                }
                EXPIRY_FAILURE_S..EXPIRY_WARNING_S => {
                    Some(check.warning(format!("{name} expires in {span}"), fix))
                }
                _ => None,
            }
        }
    });
    let soonest = files.iter().flatten().map(|(_, left_s)| left_s.unsigned_abs()).min();
    let ok = match soonest {
        Some(left_s) => check.ok(format!("valid for {}", span(left_s))),
        None => check.unused("no certificate is configured"),
    };
    or_else(found.collect(), ok)
}

/// For a client certificate in `file` that is not valid for `host`, which the node advertises.
pub fn wrong_host(file: &str, host: &str) -> Finding {
    Check::CERTIFICATES.warning(
        format!("{file} is not valid for {host}, so clients cannot connect to the node there"),
        "Issue a certificate for that host, or correct http_advertise: see \
         docs/operate/recovery.md#changing-addresses",
    )
}

/// A file with a secret, or the data directory.
#[derive(Clone, Debug)]
pub struct PrivatePath {
    /// The key that names it.
    pub key: String,
    /// Quoted for a shell.
    pub path: String,
    pub is_dir: bool,
    /// Its permission bits, or why they cannot be read.
    pub mode: Result<u32, String>,
    /// Every user can enter all directories above it.
    pub is_reachable: bool,
}

pub fn file_modes(paths: &[PrivatePath]) -> Vec<Finding> {
    let check = Check::FILE_MODES;
    let found = paths.iter().filter_map(|PrivatePath { key, path, is_dir, mode, is_reachable }| {
        let mode = match mode {
            Ok(mode) => mode & 0o777,
            Err(why) => {
                let fix = "Create the file, or run this command as the user of the service";
                return Some(check.unknown(format!("cannot examine {key} {path}: {why}"), fix));
            }
        };
        let chmod = format!("Run `chmod {} {path}`", if *is_dir { 700 } else { 600 });
        let fact = format!("{key} {path} has mode {mode:04o}");
        // The files in a data directory have private modes of their own.
        let exposing = if *is_dir { 0o002 } else { 0o006 };
        if mode & exposing != 0 && *is_reachable {
            let verb = if mode & 0o002 != 0 { "change" } else { "read" };
            let rotate =
                if *is_dir { "" } else { ", and replace the secret if others use the machine" };
            Some(check.failure(format!("{fact}: every user can {verb} it"), chmod + rotate))
        } else {
            let message = format!("{fact}, which gives others than its owner access");
            (mode & 0o066 != 0).then(|| check.warning(message, chmod))
        }
    });
    let ok = match paths {
        [] => check.unused("there is no file with a secret, and no data yet"),
        _ => check.ok("secrets and data are private"),
    };
    or_else(found.collect(), ok)
}

/// A warning if the owner of the data directory, `service_uid`, cannot read a file that a start
/// needs. Root does not notice this by reading it. `path` is quoted for a shell.
pub fn file_owner(path: &str, owner: u32, mode: u32, service_uid: u32) -> Option<Finding> {
    (![0, owner].contains(&service_uid) && mode & 0o044 == 0).then(|| {
        Check::FILE_MODES.warning(
            format!("user {service_uid}, who owns data_dir, cannot read {path}"),
            format!("Unless the service runs as root, run `chown {service_uid} {path}`"),
        )
    })
}

/// The limit on open files, and what is asked of it.
#[derive(Clone, Copy, Debug)]
pub struct OpenFiles {
    pub limit: u64,
    /// Files open now. `None` if the process is not running, and `limit` is that of this shell.
    pub open: Option<u64>,
    /// For everything but client connections, under `limit`.
    pub needed: u64,
    /// Client connections that `limit` allows, and `connections_max`. Both 0 for a runner.
    pub connections: (u64, u64),
}

pub fn open_files(facts: OpenFiles) -> Finding {
    const USUAL_LIMIT: u64 = 65_536;
    let OpenFiles { limit, open, needed, connections: (allowed, configured) } = facts;
    let check = Check::OPEN_FILES;
    let enough = needed.saturating_add(configured).saturating_mul(2).max(USUAL_LIMIT);
    let fix = format!("Raise the hard limit (LimitNOFILE={enough}, or `ulimit -Hn`), and restart");
    let whose = if open.is_some() { "the" } else { "this shell's" };
    let fact = format!("{whose} limit is {limit} open files");
    match open {
        _ if needed + allowed > limit => {
            let message = format!("{fact}, but {needed} may be needed under load");
            // A service manager may set another limit.
            if open.is_some() { check.failure(message, fix) } else { check.warning(message, fix) }
        }
        Some(open) if open > limit - limit / 10 => {
            check.warning(format!("{fact}, and {open} are in use"), fix)
        }
        _ if allowed < configured / 2 => check.warning(
            format!("{fact}, which lowers connections_max from {configured} to {allowed}"),
            fix,
        ),
        _ if configured == 0 => check.ok(fact),
        _ => check.ok(format!("{fact}, enough for {allowed} client connections")),
    }
}

/// The file system of a data directory.
#[derive(Clone, Debug)]
pub struct Disk {
    pub path: String,
    pub free_bytes: u64,
    pub total_bytes: u64,
    /// `None` if the file system does not count them.
    pub free_inodes: Option<u64>,
    pub is_in_memory: bool,
    /// A node's `disk_low_water_bytes`; `None` for a runner, which keeps nothing durable.
    pub low_water_bytes: Option<u64>,
}

pub(crate) const FULL_DISK_FIX: &str = "Add space, or delete messages or part of the task history \
    (`bessemer task history`, `bessemer task delete`): see docs/operate/nodes.md#full-disk";

pub fn disk(facts: &Disk) -> Finding {
    const RUNNER_FREE_BYTES_MIN: u64 = 64 * MIB;
    let Disk { path, free_bytes: free, total_bytes: total, low_water_bytes, .. } = facts;
    let check = Check::DISK;
    let fact = format!("{} of {} are free", size(*free), size(*total));
    let (floor, fix) = match *low_water_bytes {
        Some(bytes) => (bytes, FULL_DISK_FIX),
        None => (RUNNER_FREE_BYTES_MIN, "Add space, or remove files that are not Bessemer's"),
    };
    if *free < floor {
        let effect = match low_water_bytes {
            Some(_) => {
                format!(
                    "below disk_low_water_bytes ({}), so submits and posts are refused",
                    size(floor)
                )
            }
            None => "too little to run tasks".to_owned(),
        };
        check.failure(format!("{fact} in {path}: {effect}"), fix)
    } else if let Some(inodes) = facts.free_inodes.filter(|inodes| *inodes < FREE_INODES_MIN) {
        let fix = "Remove small files that are not Bessemer's, or use a larger file system";
        check.failure(format!("only {inodes} inodes are free in {path}"), fix)
    } else if *free < floor.saturating_mul(2).max((total / 10).min(FREE_BYTES_AMPLE)) {
        check.warning(format!("only {fact} in {path}"), fix)
    } else if facts.is_in_memory && low_water_bytes.is_some() {
        let message = format!("{path} is in memory (tmpfs), so a reboot loses this node's data");
        check.warning(message, "Put data_dir on a persistent disk")
    } else {
        check.ok(fact)
    }
}

/// `samples` are the times of small synced writes. The median counts, since one slow write says
/// little on a busy machine.
pub fn fsync(samples: &[Duration]) -> Finding {
    let check = Check::FSYNC;
    let mut sorted = samples.to_vec();
    sorted.sort();
    let Some(slowest) = sorted.last() else {
        return check.unknown("no write was timed", "Run the command again");
    };
    let median = sorted[(sorted.len() - 1) / 2];
    let [median_ms, slowest_ms] = [median, *slowest].map(|time| time.as_secs_f64() * 1e3);
    let writes = counted(sorted.len(), "synced write");
    let fact = format!("median {median_ms:.1} ms, slowest {slowest_ms:.1} ms, of {writes}");
    let fix = "Every post waits for a sync. Give data_dir an SSD that no other program writes to, \
               and check the volume's IOPS limit";
    match median {
        _ if median >= FSYNC_FAILING => check.failure(fact, fix),
        _ if median >= FSYNC_SLOW => check.warning(fact, fix),
        _ => check.ok(fact),
    }
}

/// A node's clock, as the node itself compares it.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    /// From the clocks of a majority; `None` without contact with one.
    pub offset_ms: Option<u64>,
    /// The offset is too large for the node to lead.
    pub is_wrong: bool,
    pub is_only_voter: bool,
    pub log_time: LogTimeOffset,
}

pub fn clock(facts: Clock) -> Finding {
    let check = Check::CLOCK;
    match facts.offset_ms {
        Some(ms) if facts.is_wrong => check.failure(
            format!("the clock is {ms} ms off the majority's, so this node cannot lead"),
            SYNC_CLOCK,
        ),
        None => check.unknown("clocks cannot be compared without a quorum", "Restore the quorum"),
        Some(_) if facts.log_time.is_excessive() => {
            check.quoting(Status::Warning, &facts.log_time.to_string(), SYNC_CLOCK)
        }
        Some(_) if facts.is_only_voter => check.ok("agrees with log time"),
        Some(_) => check.ok("agrees with the majority and with log time"),
    }
}

/// Compares a node's clock with this machine's, which shows if all nodes are wrong together. The
/// node read `node_ms` between `sent_ms` and `received_ms`.
pub fn clock_against_own(node_ms: u64, sent_ms: u64, received_ms: u64) -> Option<Finding> {
    let (offset_ms, direction) = match node_ms < sent_ms {
        true => (sent_ms - node_ms, "behind"),
        false => (node_ms.saturating_sub(received_ms), "ahead of"),
    };
    (offset_ms > WORKSTATION_OFFSET_MS_MAX).then(|| {
        let span = span(offset_ms / 1000);
        Check::CLOCK.warning(
            format!("the clock is {span} {direction} that of the machine that runs this command"),
            "Run a time service such as chrony on whichever is wrong: see docs/operate/nodes.md",
        )
    })
}

/// An image for code packages that name none.
#[derive(Clone, Debug)]
pub struct Image {
    pub name: String,
    /// On the engine, or as an archive.
    pub is_local: bool,
    pub may_pull: bool,
}

/// The first of `images` is that of shell scripts, which `--smoke` pulls.
pub fn images(images: &[Image]) -> Finding {
    let check = Check::IMAGES;
    let absent = |may_pull: bool| {
        let absent = images.iter().filter(|it| !it.is_local && it.may_pull == may_pull);
        absent.map(|it| &*it.name).collect::<Vec<_>>().join(", ")
    };
    let (missing, unpulled) = (absent(false), absent(true));
    if !missing.is_empty() {
        check.warning(
            format!(
                "tasks that need {missing} cannot start: not on this machine, and never pulled"
            ),
            "Name a registry's images in container_images, such as sh=debian:stable-slim: see \
             docs/code/containers.md",
        )
    } else if images.first().is_some_and(|shell| !shell.is_local) {
        check.unknown(
            format!("not pulled yet, so not known to work: {unpulled}"),
            "Run `bessemer doctor --smoke`, or pull them with `docker pull`",
        )
    } else if unpulled.is_empty() {
        check.ok(format!("{} on this machine", counted(images.len(), "image")))
    } else {
        check.ok(format!("shell scripts have their image; pulled on first use: {unpulled}"))
    }
}
