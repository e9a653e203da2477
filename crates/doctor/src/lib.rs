//! The verdicts of `bessemer doctor`: pure functions from facts to findings.
//!
//! Not here: collecting the facts, and printing (crate `bessemer`).
//! Invariants: a check without facts is skipped, never ok; every warning and failure has a fix; a
//! skipped check has a fix exactly if it applies and could not run.

pub mod cluster;
pub mod machine;
pub mod services;
pub mod settings;
pub mod smoke;

pub use bessemer_wire_core::v1::{Finding, FindingStatus as Status};

/// The name of a check. Scripts select findings by it, so names never change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Check(pub &'static str);

impl Check {
    pub const QUORUM: Check = Check("quorum");
    pub const MEMBERS: Check = Check("members");
    pub const VERSIONS: Check = Check("versions");
    pub const SETTINGS: Check = Check("settings");
    pub const CLUSTER: Check = Check("cluster");
    pub const NODE: Check = Check("node");
    pub const RUNNERS: Check = Check("runners");
    pub const BACKUP: Check = Check("backup");
    pub const EGRESS: Check = Check("egress");
    pub const CLOCK: Check = Check("clock");
    pub const CONFIG: Check = Check("config");
    pub const CERTIFICATES: Check = Check("certificates");
    pub const FILE_MODES: Check = Check("file_modes");
    pub const OPEN_FILES: Check = Check("open_files");
    pub const DISK: Check = Check("disk");
    pub const FSYNC: Check = Check("fsync");
    pub const CGROUPS: Check = Check("cgroups");
    pub const ENGINE: Check = Check("engine");
    pub const IMAGES: Check = Check("images");
    pub const PROCESS: Check = Check("process");
    pub const DATA: Check = Check("data");
    pub const PORTS: Check = Check("ports");
    pub const ISOLATION: Check = Check("isolation");
    pub const CONNECTION: Check = Check("connection");
    pub const SMOKE_MESSAGE: Check = Check("smoke_message");
    pub const SMOKE_TASK: Check = Check("smoke_task");

    /// The checks of `--smoke`.
    pub const OF_SMOKE: [Check; 2] = [Check::SMOKE_MESSAGE, Check::SMOKE_TASK];

    /// The checks that run on each machine.
    pub const OF_MACHINE: [Check; 10] = [
        Check::CONFIG,
        Check::CERTIFICATES,
        Check::FILE_MODES,
        Check::OPEN_FILES,
        Check::DISK,
        Check::FSYNC,
        Check::CGROUPS,
        Check::ENGINE,
        Check::IMAGES,
        Check::EGRESS,
    ];

    fn finding(self, status: Status, message: String, fix: Option<String>) -> Finding {
        Finding { check: self.0.to_owned(), status: status.into(), message, fix }
    }

    pub fn ok(self, message: impl Into<String>) -> Finding {
        self.finding(Status::Ok, message.into(), None)
    }

    /// The check does not apply.
    pub fn unused(self, message: impl Into<String>) -> Finding {
        self.finding(Status::Skipped, message.into(), None)
    }

    /// The check applies, and could not run.
    pub fn unknown(self, message: impl Into<String>, fix: impl Into<String>) -> Finding {
        self.finding(Status::Skipped, message.into(), Some(fix.into()))
    }

    pub fn warning(self, message: impl Into<String>, fix: impl Into<String>) -> Finding {
        self.finding(Status::Warning, message.into(), Some(fix.into()))
    }

    pub fn failure(self, message: impl Into<String>, fix: impl Into<String>) -> Finding {
        self.finding(Status::Failure, message.into(), Some(fix.into()))
    }

    /// A finding from one of Bessemer's own messages, which have the form "fact. Remedy" or "fact;
    /// remedy". `fix` is for one without a remedy.
    pub fn quoting(self, status: Status, text: &str, fix: &str) -> Finding {
        let starts_sentence = |at: &usize| text[at + 2..].starts_with(char::is_uppercase);
        let end = text.match_indices(". ").map(|(at, _)| at).find(starts_sentence);
        let (fact, remedy) = match end.or_else(|| text.find("; ")) {
            Some(end) => (&text[..end], &text[end + 2..]),
            None => (text, fix),
        };
        let mut letters = remedy.chars();
        let remedy = letters.next().into_iter().flat_map(char::to_uppercase).chain(letters);
        self.finding(status, fact.to_owned(), Some(remedy.collect()))
    }
}

/// `found`, or else the finding that says that all is well.
fn or_else(mut found: Vec<Finding>, ok: Finding) -> Vec<Finding> {
    if found.is_empty() {
        found.push(ok);
    }
    found
}

/// `1 node`, `2 nodes`.
pub fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// `node 1`, `nodes 1, 2`.
pub fn node_names(ids: &[u64]) -> String {
    let list: Vec<String> = ids.iter().map(u64::to_string).collect();
    format!("node{} {}", if ids.len() == 1 { "" } else { "s" }, list.join(", "))
}

/// A duration in whole units, such as `3 days`.
fn span(seconds: u64) -> String {
    let units = [(86_400, "day"), (3_600, "hour"), (60, "minute")];
    let (unit, name) =
        units.into_iter().find(|(unit, _)| seconds >= 2 * unit).unwrap_or((1, "second"));
    counted((seconds / unit) as usize, name)
}
