//! Codes: what a task runs. Source: ironworker-v2.md section 3.

use std::fmt;

use crate::ids::{CodeId, CodeName, PackageId};
use crate::permission::Permissions;
use crate::push::Destination;
use crate::units::Millis;
use crate::work::architecture::Architecture;
use crate::work::code_limits::LimitsPatch;
use crate::work::defaults::TaskDefaults;
use crate::work::resources::{Cpus, DeviceRequest};
use crate::work::task::Priority;
use crate::work::volume::Volumes;

/// Other names of one function.
pub const ALIASES_MAX: usize = 8;

/// Which code is meant. Another one may have the name later, and never the id.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CodeRef {
    Id(CodeId),
    Name(CodeName),
}

impl fmt::Display for CodeRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CodeRef::Id(id) => id.fmt(f),
            CodeRef::Name(name) => name.fmt(f),
        }
    }
}

/// One revision of a code. Texts that are not given are empty.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CodeSettings {
    pub program: Program,
    pub scheduling: Scheduling,
    /// What the revision was built from. Only shown. Needs cluster version 3.
    pub git_commit: Box<str>,
}

/// The settings that decide which process runs a task. A runner gets only these, and compares them
/// to find out which tasks can use the same instance.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Program {
    /// Container image.
    pub image: Box<str>,
    /// Command line; empty takes the image's own.
    pub command: Box<str>,
    /// What runs the package: `sh`, `python`, `node` and the like; and the file of it to begin with.
    pub runtime: Box<str>,
    pub file_name: Box<str>,
    /// A file is also told by flags what its environment says, as old packages expect. Source:
    /// ironworker-v2.md section 7.
    pub old_flags: bool,
    /// What is unpacked before each run. Other revisions of the code may have the same.
    pub package: Option<PackageId>,
    /// Handed to the worker as a file: 0..=`WORK_TEXT_BYTES_MAX` bytes.
    pub config: Box<str>,
    /// The worker's environment, by ascending name; together as large as `config` may be.
    pub env: Vec<(Box<str>, Box<str>)>,
    /// Tasks of this revision have a container one after the other, where they have containers.
    pub reuse: bool,
    /// Names a root or an image that runners are configured with. Needs cluster version 2.
    pub stack: Box<str>,
    /// A container's root file system is writable. Needs cluster version 2.
    pub writable_root: bool,
    /// Names of the project's secrets that the worker gets as environment variables, ascending.
    /// Needs cluster version 2.
    pub secrets: Vec<Box<str>>,
    /// What its tasks may do with their own tokens. Needs cluster version 2.
    pub allow: Permissions,
    /// Its process stays alive, and gets tasks through the Runtime API. Needs cluster version 3.
    pub warm: bool,
    /// `module.function`. Without a `command`, an embedded loader calls it. Implies `warm`.
    pub handler: Box<str>,
    /// Tasks that one instance runs at once; `None` for 1, or for a worker's threads. Requires
    /// `warm`, and cluster version 4.
    pub instance_concurrency: Option<u32>,
    /// A private `/tmp`, and AWS Lambda's rules in the loaders. Needs cluster version 4.
    pub lambda_compat: bool,
    /// It runs on its project's workers. Implies `warm`. Needs cluster version 4.
    pub on_workers: bool,
    /// Each task's memory limit, which also counts against its runner's total. Needs cluster
    /// version 3.
    pub memory_mib: Option<u32>,
    /// The same for CPU. This and the following need cluster version 6.
    pub cpus: Option<Cpus>,
    /// The same for disk.
    pub disk_mib: Option<u32>,
    /// The size of a container's `/dev/shm`, whose contents count as memory.
    pub shm_mib: Option<u32>,
    /// By ascending kind.
    pub devices: Vec<DeviceRequest>,
    pub volumes: Option<Box<Volumes>>,
}

/// The settings that decide when and where a task runs, and what follows it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Scheduling {
    /// Tasks of the code that run at once; `None` for any number.
    pub concurrency_max: Option<u32>,
    /// A task that failed is retried 0..=`TASK_RETRIES_MAX` times, each after `retry_delay`. With
    /// `None`, only a task that asks for it is retried. `Some(0)` needs cluster version 6.
    pub retries: Option<u32>,
    pub retry_delay: Millis,
    /// Unless 0, the delay doubles with each retry up to this. Needs cluster version 3.
    pub retry_delay_max: Millis,
    /// Of tasks that name none.
    pub priority: Priority,
    /// Gets the result of each task that completes. Needs cluster version 2.
    pub on_success: Option<Destination>,
    /// Gets the payload of each task that fails and is not retried. Needs cluster version 2.
    pub on_failure: Option<Destination>,
    /// Gets the payload of each job that is cancelled or expires. Needs cluster version 6.
    pub on_cancel: Option<Destination>,
    /// Other names of the same function, up to `ALIASES_MAX`. Functions that list each other share
    /// their `unique`, `once` and `supersede` values. Needs cluster version 6.
    pub aliases: Vec<CodeName>,
    /// Gets a task for each task that ends for good without a response of its handler. Needs
    /// cluster version 4.
    pub on_abort: Option<CodeName>,
    /// A task whose attempt is lost after it may have started fails, and is not retried. Needs
    /// cluster version 4.
    pub at_most_once: bool,
    /// As `Terms::grace`, up to `GRACE_MAX`; `None` for the runner's default. Needs cluster version 5.
    pub disconnect_grace: Option<Millis>,
    /// Instances that are kept ready without tasks. Implies `warm` unless it is 0.
    pub warm_min: u32,
    /// That of the package's native code; `None` if it runs on any. Needs cluster version 4.
    pub architecture: Option<Architecture>,
    /// `None` acts as `Pinned`, but the next upload through `/v1` replaces it with `Latest`.
    pub revision_policy: Option<RevisionPolicy>,
    /// Tasks that share one call of the handler, up to `BATCH_TASKS_MAX`. Needs cluster version 6.
    pub batch: Option<u32>,
    /// As `Batching::wait`; `None` for the default. Requires `batch`.
    pub batch_wait: Option<Millis>,
    pub defaults: TaskDefaults,
}

/// Which revision a waiting task runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RevisionPolicy {
    /// The newest when it was created. Needs cluster version 6.
    Pinned,
    /// The newest when it starts: this upload and the next one move all tasks that wait. Needs
    /// cluster version 4.
    Latest,
}

/// What an upload does besides storing its revision.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Upload {
    /// If the settings name no package, the revision gets that of the previous one.
    pub keeps_package: bool,
    /// The upload includes a `MoveWaitingTasks`.
    pub moves_waiting: bool,
    /// What it changes of the code package's limits.
    pub limits: LimitsPatch,
    /// The same for its policy.
    pub policy: super::PolicyPatch,
}

impl Scheduling {
    pub fn runs_latest(&self) -> bool {
        self.revision_policy == Some(RevisionPolicy::Latest)
    }

    /// Whether an upload has asked for that.
    pub fn is_pinned(&self) -> bool {
        self.revision_policy == Some(RevisionPolicy::Pinned)
    }

    /// The retries of a task that does not ask for one.
    pub fn retries(&self) -> u32 {
        self.retries.unwrap_or(0)
    }

    /// The destinations that it has, each with the name of its setting.
    pub fn destinations(&self) -> impl Iterator<Item = (&'static str, &Destination)> {
        let all = [
            ("on_success", &self.on_success),
            ("on_failure", &self.on_failure),
            ("on_cancel", &self.on_cancel),
        ];
        all.into_iter().filter_map(|(name, to)| Some((name, to.as_ref()?)))
    }

    /// Whether the end of a task can create another task or a message.
    pub fn hands_over(&self) -> bool {
        self.destinations().next().is_some() || self.on_abort.is_some()
    }

    /// The destinations that differ from the same setting in `before`. An inherited pool counts as
    /// `default`, which is how cluster version 2 stored it.
    pub fn changed_destinations<'a>(
        &'a self,
        before: Option<&'a Scheduling>,
    ) -> impl Iterator<Item = &'a Destination> {
        let plain = |to: &Option<Destination>| {
            let mut to = to.clone();
            if let Some(Destination::Code(task)) = &mut to {
                TaskDefaults::NONE.fall_back(&mut task.pool, None);
            }
            to
        };
        let pairs = [
            (&self.on_success, before.map(|before| &before.on_success)),
            (&self.on_failure, before.map(|before| &before.on_failure)),
            (&self.on_cancel, before.map(|before| &before.on_cancel)),
        ];
        pairs
            .into_iter()
            .filter(move |(new, old)| Some(plain(new)) != old.map(plain))
            .filter_map(|(new, _)| new.as_ref())
    }
}
