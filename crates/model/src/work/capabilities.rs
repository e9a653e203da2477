//! What a runner can provide, and what a code package requires of it.
//!
//! Not here: which of those runners gets the task (crate `placement`).

use crate::egress::EgressReport;
use crate::limits::{RUNNER_STACKS_MAX, STACK_NAME_BYTES_MAX};
use crate::work::worker::WorkerOffer;
use crate::work::worker_version::WorkerVersion;
use crate::work::{Architecture, CodeSettings, GraceDefaults, GraceRequest};

/// Maximum length of `Capabilities::version`.
const VERSION_BYTES_MAX: usize = 64;

/// What a runner reports about itself. Recorded from cluster version 2.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Capabilities {
    /// It runs each task in a container.
    pub containers: bool,
    /// Names of the stacks that its operator configured.
    pub stacks: Vec<Box<str>>,
    /// `None` if it has no egress settings.
    pub egress: Option<EgressReport>,
    /// Version of its program; empty if it does not report one.
    pub version: Box<str>,
    /// It runs warm code packages. Recorded from cluster version 3.
    pub handlers: bool,
    /// Without it, the runner gets no task that declares memory. Recorded from cluster version 3.
    pub memory: Option<RunnerMemory>,
    /// It was asked to stop, and offers no slots: attempts that it loses are planned stops.
    /// Recorded from cluster version 3.
    pub stopping: bool,
    /// It is not expected back after a stop. Recorded from cluster version 3.
    pub transient: bool,
    /// It implements `Program::lambda_compat`. Recorded from cluster version 4.
    pub lambda_compat: bool,
    /// It runs the attempts of a shared slot in one instance. Recorded from cluster version 4.
    pub concurrent_instances: bool,
    /// A worker's default for `Program::instance_concurrency`; 0 counts as 1.
    pub threads: u32,
    /// Read it with `Architecture::of`. Recorded from cluster version 4.
    pub architecture: Option<Architecture>,
    /// Set for a project's worker. Needs cluster version 4.
    pub worker: Option<Box<WorkerOffer>>,
    /// `None` if it is too old to follow `Terms`. Recorded from cluster version 5.
    pub graces: Option<GraceDefaults>,
    /// Replaces `graces`. Recorded from cluster version 6.
    pub grace_request: Option<GraceRequest>,
    /// It is a worker whose functions share processes even if their concurrency differs. Recorded
    /// from cluster version 5.
    pub mixed_concurrency: bool,
}

/// The memory that a runner offers to tasks that declare theirs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RunnerMemory {
    /// For all of them together.
    pub total_mib: u32,
    /// Its operator's limit per task, if one is configured.
    pub task_mib_max: Option<u32>,
}

impl RunnerMemory {
    /// Zero for a runner that reports none.
    pub fn of(runner: Option<&Capabilities>) -> RunnerMemory {
        runner.and_then(|runner| runner.memory).unwrap_or_default()
    }

    /// The most that one task may declare. The limit of its pool replaces `task_mib_max`.
    pub fn largest_mib(self, pool_limit_mib: Option<u32>) -> u32 {
        self.total_mib.min(pool_limit_mib.or(self.task_mib_max).unwrap_or(u32::MAX))
    }
}

impl Capabilities {
    /// Tasks per slot of functions that set no concurrency; 0 if the runner cannot share slots.
    pub fn threads_of(runner: Option<&Capabilities>) -> u32 {
        runner.filter(|it| it.concurrent_instances).map_or(0, |it| it.threads.max(1))
    }

    /// Whether the runner has `mixed_concurrency`.
    pub fn mixes(runner: Option<&Capabilities>) -> bool {
        runner.is_some_and(|runner| runner.mixed_concurrency)
    }

    /// The version of a worker's code, if it reports one.
    pub fn worker_version(&self) -> Option<&WorkerVersion> {
        self.worker.as_ref()?.version.as_ref()
    }

    /// Whether the runner is leaving for good.
    pub fn is_departing(&self) -> bool {
        self.stopping && self.transient
    }

    /// Without the stacks that exceed `RUNNER_STACKS_MAX` or `STACK_NAME_BYTES_MAX`, so that a
    /// large configuration cannot keep a runner from joining. An invalid version is dropped too.
    pub fn bounded(mut self) -> Capabilities {
        self.stacks.retain(|name| (1..=STACK_NAME_BYTES_MAX).contains(&name.len()));
        self.stacks.truncate(RUNNER_STACKS_MAX);
        self.egress = self.egress.map(EgressReport::bounded);
        if !self.has_valid_version() {
            self.version = Box::default();
        }
        self
    }

    /// Whether `version` is at most 64 visible ASCII characters.
    pub fn has_valid_version(&self) -> bool {
        self.version.len() <= VERSION_BYTES_MAX
            && self.version.bytes().all(|byte| byte.is_ascii_graphic())
    }
}

/// What the tasks of a revision require of their runner.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Requirements {
    /// Empty for none.
    pub image: Box<str>,
    /// The name of a setting that a runner older than 0.2.0 would ignore, if the revision has one.
    pub newer_setting: Option<&'static str>,
    /// The runner must have `Capabilities::handlers`.
    pub handlers: bool,
    /// The runner must have `Capabilities::lambda_compat`.
    pub lambda_compat: bool,
    /// `None` for any.
    pub architecture: Option<Architecture>,
}

impl Requirements {
    pub fn of(settings: &CodeSettings) -> Requirements {
        let newer = [
            ("secrets", !settings.program.secrets.is_empty()),
            ("allow", !settings.program.allow.is_empty()),
            ("on_success", settings.scheduling.on_success.is_some()),
            ("writable_root", settings.program.writable_root),
        ];
        let newer_setting = newer.into_iter().find_map(|(name, is_set)| is_set.then_some(name));
        let (handlers, lambda_compat) = (settings.program.warm, settings.program.lambda_compat);
        let (image, architecture) =
            (settings.program.image.clone(), settings.required_architecture());
        Requirements { image, newer_setting, handlers, lambda_compat, architecture }
    }

    /// Whether the runner's CPU can run the revision's native code, if it has any.
    pub fn match_architecture_of(&self, runner: Option<&Capabilities>) -> bool {
        self.architecture.is_none_or(|required| required == Architecture::of(runner))
    }

    /// Whether the runner's release and CPU support the settings. From cluster version 2,
    /// every runner of 0.2.0 or later reports capabilities.
    pub fn are_supported_by(&self, runner: Option<&Capabilities>) -> bool {
        (self.newer_setting.is_none() || runner.is_some())
            && (!self.handlers || runner.is_some_and(|runner| runner.handlers))
            && (!self.lambda_compat || runner.is_some_and(|runner| runner.lambda_compat))
            && self.match_architecture_of(runner)
    }
}

/// How a runner would run a task, as far as the image of its code is concerned.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ImageFit {
    /// As specified: there is no image, or the runner has containers or a stack of that name.
    Fits,
    /// On the host, without the image.
    OnHost,
    /// The runner reports no capabilities: it or the cluster version is too old.
    Unknown,
}

impl ImageFit {
    pub fn of(runner: Option<&Capabilities>, image: &str) -> ImageFit {
        match runner {
            _ if image.is_empty() => ImageFit::Fits,
            None => ImageFit::Unknown,
            Some(runner) if runner.containers => ImageFit::Fits,
            Some(runner) if runner.stacks.iter().any(|name| **name == *image) => ImageFit::Fits,
            Some(_) => ImageFit::OnHost,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_fits_containers_and_a_stack_of_its_name() {
        let host = Capabilities { stacks: vec!["iron/ruby".into()], ..Capabilities::default() };
        let engine = Capabilities { containers: true, ..Capabilities::default() };
        assert_eq!(ImageFit::of(Some(&host), ""), ImageFit::Fits);
        assert_eq!(ImageFit::of(None, ""), ImageFit::Fits);
        assert_eq!(ImageFit::of(Some(&host), "iron/ruby"), ImageFit::Fits);
        assert_eq!(ImageFit::of(Some(&engine), "app:1"), ImageFit::Fits);
        assert_eq!(ImageFit::of(Some(&host), "app:1"), ImageFit::OnHost);
        assert_eq!(ImageFit::of(None, "app:1"), ImageFit::Unknown);
    }
}
