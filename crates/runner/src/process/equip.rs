//! Prepares a worker: its directory, package, sandbox, shim and specification.
//!
//! Invariant: where a step fails, nothing of the earlier ones is left.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bessemer_model::work::{Job, Resource};
use bessemer_shim::layers::Layers;
use bessemer_shim::script::{self, Detected};
use bessemer_shim::{Isolation, Spec};

use super::environment::Environment;
use super::files::{Files, Home, Owner};
use super::ground::Ground;
use super::package::{Entry, Layer, Packages};
use super::program::{self, Launch};
use super::shims::{Shim, Shims};
use super::worker::{GRACE_MS, Worker};
use super::{Limits, Local, Processes, Stacks, here};
use crate::backend::{NoPlace, Package, Place};
use crate::containers::{self, Container, Containers, DEFAULT_UID, DeviceLease, Taken, Why};

/// Longer than an attempt takes to end after it was told to stop.
const DEVICE_WAIT_MAX: Duration = Duration::from_millis(2 * GRACE_MS);
const DEVICE_POLL_PERIOD: Duration = Duration::from_millis(10);

/// What a runner creates workers from: for tasks, and for its own compilations.
pub(super) struct Sandboxes {
    pub files: Arc<Files>,
    pub shims: Shims,
    pub limits: Limits,
    pub stacks: Stacks,
    pub containers: Option<Containers>,
    pub isolation: Option<Isolation>,
    pub packages: Packages,
    /// Set for `bessemer worker`.
    pub local: Option<Arc<Local>>,
}

/// A process or container with its directory, still without files.
pub(super) struct Sandbox {
    home: Home,
    shim: Shim,
    ground: Ground,
    pub program: Launch,
    /// As `Place::pinned`.
    pub pinned: Option<String>,
    /// How long its package has taken so far.
    code: Duration,
    /// As in `Spec`.
    attempt: u32,
    lasts: bool,
}

impl Sandbox {
    fn new(home: Home, shim: Shim, ground: Ground, program: Launch) -> Sandbox {
        let code = Duration::ZERO;
        Sandbox { home, shim, ground, program, pinned: None, code, attempt: 0, lasts: false }
    }

    pub fn image_id(&self) -> Option<&str> {
        match &self.ground {
            Ground::Container { running, .. } => running.as_ref()?.image_id(),
            Ground::Group(_) => None,
        }
    }

    pub async fn remove(self) {
        self.shim.end().await;
        self.home.remove(Some(self.ground)).await;
    }
}

impl Processes {
    pub(super) async fn environment(&self, job: &Job) -> Result<Environment, NoPlace> {
        let environment = Environment::of(job, &self.api, self.containers.is_some()).await;
        environment.map_err(|error| here("Cannot read the CA file for tasks", &error))
    }

    /// The cluster has counted the job's devices as free. An idle instance may still have them, or an
    /// attempt that is just ending.
    async fn devices(&self, job: &Job) -> Result<DeviceLease, NoPlace> {
        let wanted = &job.program.devices;
        let Some(containers) = self.containers.as_ref().filter(|_| !wanted.is_empty()) else {
            return Ok(DeviceLease::default());
        };
        let (devices, began) = (containers.devices(), Instant::now());
        loop {
            let lacking = match devices.acquire(wanted) {
                Ok(lease) => return Ok(lease),
                Err(lacking) => lacking,
            };
            if devices.total().get(&Resource::Device(lacking.kind.clone())) < lacking.count {
                return Err(NoPlace::Machine(format!("task_devices does not provide {lacking}")));
            }
            if began.elapsed() > DEVICE_WAIT_MAX {
                return Err(NoPlace::Machine(format!(
                    "The devices for {lacking} are still in use"
                )));
            }
            match self.instances.evict_for(&lacking.kind) {
                Some(worker) => worker.remove().await,
                None => tokio::time::sleep(DEVICE_POLL_PERIOD).await,
            }
        }
    }

    /// A worker that is ready to start, in a new directory of this `name`.
    pub(super) async fn worker(
        &self,
        (name, attempt): (&str, u32),
        job: &Job,
        package: Option<Package<'_>>,
        environment: Environment,
    ) -> Result<Box<Worker>, NoPlace> {
        let (sandboxes, began) = (&*self.sandboxes, Instant::now());
        let mut source = package.map(|package| sandboxes.packages.source(job, package));
        // The `#!` line can choose the image. A process takes its shim after the fetch, because a
        // runner that stops waits for all shims.
        let (is_process, settings) = (self.containers.is_none(), &job.program);
        let detects =
            program::is_self_describing(settings) && (is_process || settings.image.is_empty());
        let root = match source.as_mut().filter(|_| detects || is_process) {
            Some(source) => sandboxes.packages.peek(source, sandboxes.owner(None)).await?.task(),
            None => Default::default(),
        };
        let detected = detects.then(|| script::detect(&root, &settings.file_name));
        let (detected, code) = (detected.unwrap_or_default(), began.elapsed());
        let devices = self.devices(job).await?;
        let sandbox = sandboxes.create(name, job, source.is_some(), detected, devices);
        let sandbox = Box::pin(sandbox).await?;

        let (began, mut package) = (Instant::now(), None);
        if let Some(source) = source {
            let owner = sandboxes.owner(sandbox.ground.container());
            let entry = match sandboxes.packages.get(source, owner).await {
                Ok(entry) => entry,
                Err(why) => {
                    sandbox.remove().await;
                    return Err(why);
                }
            };
            let bytecode = self.compiler.bytecode(&entry, job, &sandbox, detected).await;
            package = Some((entry, bytecode));
        }
        let (code, lasts) = (code + began.elapsed(), self.lasting.load(Ordering::Relaxed));
        let sandbox = Sandbox { code, attempt, lasts, ..sandbox };
        Box::pin(sandboxes.equip(sandbox, job, package, environment)).await
    }
}

impl Sandboxes {
    /// Of a worker's files. Before its container is known, that of most images.
    fn owner(&self, container: Option<&Container>) -> Option<Owner> {
        match self.containers {
            Some(_) => Owner::of_container(container.map_or(DEFAULT_UID, Container::uid)),
            None => self.isolation.as_ref().map(Owner::of_process),
        }
    }

    pub async fn create(
        &self,
        name: &str,
        job: &Job,
        has_package: bool,
        detected: Detected,
        devices: DeviceLease,
    ) -> Result<Sandbox, NoPlace> {
        let no_home = |error| here("Cannot create the task's directory", &error);
        let Some(containers) = &self.containers else {
            let program = match &self.local {
                Some(local) if local.is_command() => {
                    Launch { words: local.words.clone(), ..Launch::default() }
                }
                Some(local) => Launch::file(&job.program, local.words.clone()),
                None if job.program.volumes.is_some() || !job.program.devices.is_empty() => {
                    let why = "Volumes and devices need containers. Set container_engine";
                    return Err(NoPlace::Machine(why.to_owned()));
                }
                None => program::of(job, &self.stacks, detected).map_err(NoPlace::Task)?,
            };
            let home = self.files.home(name, None).await.map_err(no_home)?;
            return match self.shims.take(job.limits.memory_bytes(), job.program.cpus).await {
                Ok((shim, group)) => Ok(Sandbox::new(home, shim, Ground::Group(group), program)),
                Err(error) => {
                    home.remove(None).await;
                    Err(here("Cannot start a process", &error))
                }
            };
        };
        let taken = containers.take(job, has_package, detected, devices).await;
        let taken = taken.map_err(|why| match why {
            Why::Task(why) => NoPlace::Task(why),
            Why::Machine(why) => NoPlace::Machine(why),
        });
        let (Taken { shim, container, groups, home, running }, program, pinned) = taken?;
        let ground = Ground::Container { container, groups, running };
        match self.files.home(name, Some(home)).await {
            Ok(home) => Ok(Sandbox { pinned, ..Sandbox::new(home, shim, ground, program) }),
            Err(error) => {
                shim.end().await;
                ground.remove();
                Err(no_home(error))
            }
        }
    }

    /// Adds the package with its bytecode, the job's files, and the specification.
    pub async fn equip(
        &self,
        mut sandbox: Sandbox,
        job: &Job,
        package: Option<(Arc<Entry>, Option<Arc<Layer>>)>,
        Environment { private, files, env_files, warm }: Environment,
    ) -> Result<Box<Worker>, NoPlace> {
        let filled = async {
            let mut spec = Spec { env_files, warm, ..self.spec(job, &sandbox) };
            if let Some(package) = package {
                let (began, owner) = (Instant::now(), self.owner(sandbox.ground.container()));
                let may_mount = self.containers.as_ref().is_none_or(Containers::is_secure);
                let home = &mut sandbox.home;
                spec.layers = self.packages.install(package, home, owner, may_mount).await?;
                sandbox.code += began.elapsed();
            }
            let filled = sandbox.home.fill(job, &spec, files).await;
            filled.map(|()| spec).map_err(|error| here("Cannot write the task's files", &error))
        };
        let spec = match filled.await {
            Ok(spec) => spec,
            Err(why) => {
                sandbox.remove().await;
                return Err(why);
            }
        };
        let Sandbox { home, shim, ground, pinned, code, .. } = sandbox;
        let mut worker = Worker::new(shim, spec, home, ground, code);
        worker.pinned = pinned;
        worker.private = private;
        Ok(Box::new(worker))
    }

    fn spec(&self, job: &Job, sandbox: &Sandbox) -> Spec {
        let (home, ground, program) = (&sandbox.home, &sandbox.ground, sandbox.program.clone());
        let env = job.program.env.iter();
        let env = env.map(|(name, value)| (name.to_string(), value.to_string()));
        let Limits { memory_bytes, processes, files, disk_bytes, .. } = self.limits;
        let container = ground.container();
        let base = match container {
            // An image has its own.
            Some(_) => Vec::new(),
            None => program::base_env(program.bin_dir.as_deref()),
        };
        Spec {
            home: home.mounted(),
            log: home.log_path(),
            root: program.root,
            container: container.map(|container| container.name().to_owned()),
            user_home: container.and_then(Container::user_home),
            writable_layer: container.and_then(Container::writable_layer),
            schedule: job.schedule.map(|id| id.to_string()),
            plain: program.plain,
            network: ground.network().map(str::to_owned),
            devices: container.map(|it| it.devices().to_vec()).unwrap_or_default(),
            reuses: container.is_some() && containers::is_reused(&job.program),
            in_package: program.in_package,
            old_flags: program.old_flags,
            program: program.words,
            env: base.into_iter().chain(env).collect(),
            task: job.task.to_string(),
            attempt: sandbox.attempt,
            timeout_ms: job.timeout.0,
            grace_ms: GRACE_MS,
            disconnect_grace_ms: job.terms.grace.0,
            lasts: sandbox.lasts,
            groups: ground.groups().to_vec(),
            memory_bytes: job.limits.memory_bytes().unwrap_or(memory_bytes),
            processes,
            files,
            disk_bytes: job.limits.disk_bytes().unwrap_or(disk_bytes),
            env_files: Vec::new(),
            warm: None,
            layers: Layers::default(),
            isolation: self.isolation.clone().filter(|_| container.is_none()),
            application: self.local.as_ref().map(|local| local.dir.clone()),
            private_tmp: job.program.lambda_compat,
        }
    }
}
