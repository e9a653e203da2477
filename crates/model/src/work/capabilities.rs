//! What a runner can provide, and what a code package requires of it.
//!
//! Not here: which of those runners gets the task (crate `placement`).

use crate::egress::EgressReport;
use crate::limits::{
    RUNNER_DEVICES_MAX, RUNNER_STACKS_MAX, RUNNER_VOLUMES_MAX, STACK_NAME_BYTES_MAX,
};
use crate::work::worker::WorkerOffer;
use crate::work::worker_version::WorkerVersion;
use crate::work::{
    Architecture, CodeSettings, GraceDefaults, GraceRequest, Program, Resources, RunnerResources,
    TaskLimits, VolumeGrant, Volumes,
};

/// Maximum length of `Capabilities::version`.
const VERSION_BYTES_MAX: usize = 64;
/// Maximum length of the name of a volume or a kind of device, and of a project's id.
const NAME_BYTES_MAX: usize = 64;

/// What a runner reports about itself. Recorded from cluster version 2.
///
/// A new capability gets its own flag. Never infer it from another field that the same release
/// added, because the logs then depend on that coincidence for good. A capability that every runner
/// of the oldest served release has needs no flag, because the nodes refuse older runners.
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
    /// Without it, the runner gets no task that requests any. Recorded from cluster version 3.
    pub resources: Option<RunnerResources>,
    /// The grants of the volumes that it has now. `None` if it is too old to follow
    /// `Program::volumes` and `Program::shm_mib`. Recorded from cluster version 6.
    pub volumes: Option<Vec<VolumeGrant>>,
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

impl Capabilities {
    /// `RunnerResources::total` of a runner; nothing if it reports none.
    pub fn total_of(runner: Option<&Capabilities>) -> Resources {
        let offered = runner.and_then(|runner| runner.resources.as_ref());
        offered.map(|it| it.total.clone()).unwrap_or_default()
    }

    /// The same for `RunnerResources::largest`.
    pub fn largest_of(runner: Option<&Capabilities>, pool: TaskLimits) -> Resources {
        let offered = runner.and_then(|runner| runner.resources.as_ref());
        offered.map(|it| it.largest(pool)).unwrap_or_default()
    }

    /// Whether it reports resources or volumes that cluster version 6 added.
    pub fn has_newer_resources(&self) -> bool {
        self.volumes.is_some() || self.resources.as_ref().is_some_and(|it| *it != it.only_memory())
    }

    /// Whether its devices and volumes are within their limits.
    pub fn has_bounded_resources(&self) -> bool {
        let devices = || self.resources.iter().flat_map(|it| it.total.devices());
        let grants = self.volumes.as_deref().unwrap_or_default();
        let projects = grants.iter().filter_map(|it| Some(it.project.as_ref()?.as_str()));
        let names = devices().map(|(kind, _)| kind).chain(grants.iter().map(|it| &*it.volume));
        devices().count() <= RUNNER_DEVICES_MAX as usize
            && grants.len() <= RUNNER_VOLUMES_MAX
            && names.chain(projects).all(|name| name.len() <= NAME_BYTES_MAX)
    }

    /// Tasks per slot of functions that set no concurrency; 0 if the runner cannot share slots.
    pub fn threads_of(runner: Option<&Capabilities>) -> u32 {
        runner.filter(|it| it.concurrent_instances).map_or(0, |it| it.threads.max(1))
    }

    /// Whether the runner has `mixed_concurrency`.
    pub fn mixes(runner: Option<&Capabilities>) -> bool {
        runner.is_some_and(|runner| runner.mixed_concurrency)
    }

    /// Whether a runner understands the response to a batch, as every runner that can join does.
    /// The logs of cluster version 6 have older runners, which lack a `grace_request`.
    pub fn runs_batches(runner: Option<&Capabilities>) -> bool {
        runner.is_some_and(|runner| runner.grace_request.is_some())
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
    pub mounts: MountNeeds,
    /// It must understand the response to a batch. A worker says that for each function instead.
    pub batches: bool,
}

/// What a runner must mount in the sandbox of a task.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MountNeeds {
    pub volumes: Option<Box<Volumes>>,
    /// It must follow `Program::shm_mib`.
    pub has_shm: bool,
}

impl MountNeeds {
    /// A worker's tasks use the files of its machine as they are.
    pub fn of(program: &Program) -> MountNeeds {
        match program.on_workers {
            true => MountNeeds::default(),
            false => {
                MountNeeds { volumes: program.volumes.clone(), has_shm: program.shm_mib.is_some() }
            }
        }
    }

    pub fn are_met_by(&self, runner: Option<&Capabilities>) -> bool {
        let has_all = |grants: &Vec<VolumeGrant>| {
            self.volumes.as_ref().is_none_or(|own| own.first_missing(grants).is_none())
        };
        *self == MountNeeds::default()
            || runner.and_then(|runner| runner.volumes.as_ref()).is_some_and(has_all)
    }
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
        let mounts = MountNeeds::of(&settings.program);
        let batches = settings.scheduling.batch.is_some() && !settings.program.on_workers;
        Requirements {
            image,
            newer_setting,
            handlers,
            lambda_compat,
            architecture,
            mounts,
            batches,
        }
    }

    /// Whether the runner's CPU can run the revision's native code, if it has any.
    pub fn match_architecture_of(&self, runner: Option<&Capabilities>) -> bool {
        self.architecture.is_none_or(|required| required == Architecture::of(runner))
    }

    /// Whether the runner's release, CPU and volumes support the settings. From cluster version 2,
    /// every runner of 0.2.0 or later reports capabilities.
    pub fn are_supported_by(&self, runner: Option<&Capabilities>) -> bool {
        (self.newer_setting.is_none() || runner.is_some())
            && (!self.handlers || runner.is_some_and(|runner| runner.handlers))
            && (!self.lambda_compat || runner.is_some_and(|runner| runner.lambda_compat))
            && self.match_architecture_of(runner)
            && self.mounts.are_met_by(runner)
            && (!self.batches || Capabilities::runs_batches(runner))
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
