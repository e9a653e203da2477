//! Workers as processes, each with a shim around it: of this machine, which is no boundary between tenants, or each
//! in a container.
//!
//! Not here: when a worker is started or ended; the shim holds it to that (crate `shim`).
//! Invariants: an attempt's directory is made before anything runs, and never made twice; what `find` does not
//!   give back does not run when it has returned, and begins no more.

mod api;
pub(crate) mod cgroups;
mod egress;
mod entries;
mod environment;
pub(crate) mod files;
mod ground;
pub(crate) mod leftovers;
mod package;
pub(crate) mod program;
mod results;
pub(crate) mod shims;
mod stacks;
mod worker;

use std::io::{self, ErrorKind};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::available_parallelism;
use std::time::{Duration, Instant};

use bessemer_egress::Group;
use bessemer_model::TaskId;
use bessemer_model::egress::EgressPlan;
use bessemer_model::work::{Capabilities, Job};
use bessemer_seam::BoxFuture;
use bessemer_seam::mutants::{self, Mutant};
use bessemer_shim::files::{claim, connect, read_exit, read_spec};
use bessemer_shim::script::{self, Detected};
use bessemer_shim::{How, Isolation, Spec};
use futures_util::FutureExt;
use futures_util::future::join;
use tokio::sync::Semaphore;

pub use crate::containers::{
    CredentialHelpers, DISK_PERCENT_MAX, IDLE_MS_MAX, Settings as ContainerSettings,
};
pub use api::{Api, Endpoint};
pub use cgroups::{CgroupSupport, Limits};
pub use egress::AddressHolder;
pub use files::is_abandoned;
pub use stacks::Stacks;

use crate::backend::{Backend, Found, NoPlace, Package, Place};
use crate::containers::{self, Container, Containers, Taken, Why};
use cgroups::Cgroups;
use egress::Gate;
use entries::Entries;
use environment::Environment;
use files::{Files, Home, blocking, give_to};
use ground::Ground;
use program::Program;
use shims::{Shim, Shims};
use worker::{GRACE_MS, Worker};

/// What a runner has for its workers.
#[derive(Clone, Debug)]
pub struct Settings {
    pub limits: Limits,
    /// For workers that are processes of this machine.
    pub stacks: Stacks,
    /// Where each has a container of its own.
    pub containers: Option<ContainerSettings>,
    /// For workers that are processes of this machine. `None` runs them as this process's user.
    pub isolation: Option<Isolation>,
    /// Shared by the runners of a machine.
    pub api: Arc<Api>,
    /// This runner's part of the machine's egress agent, if there is one.
    pub egress: Option<Group>,
}

/// The processes of one runner.
pub struct Processes {
    files: Arc<Files>,
    shims: Shims,
    cgroups: Arc<Cgroups>,
    limits: Limits,
    stacks: Stacks,
    /// Where workers run, if not on this machine itself.
    containers: Option<Containers>,
    entries: Entries,
    isolation: Option<Isolation>,
    api: Arc<Api>,
    egress: Option<Gate>,
    /// Workers go on when this process is gone: the next start looks for them.
    lasting: AtomicBool,
    /// Bounds the packages that are being fetched or unpacked.
    unpacking: Semaphore,
    /// Held by whoever removes what is left over: an engine may take long for it.
    tidying: tokio::sync::Mutex<()>,
    engine: Mutex<Trust>,
}

/// What is known of the engine of containers.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Trust {
    Answers,
    /// It may have failed an attempt, or was not asked yet.
    Doubted,
    /// The operator was told.
    Silent,
}

/// An attempt that an earlier start has begun, with the way to its guard if that lives.
struct Left {
    task: TaskId,
    attempt: u32,
    home: Home,
    spec: Spec,
    ground: Ground,
    guard: Option<UnixStream>,
}

/// What an attempt has when all is ready for it.
struct Equipped {
    home: Home,
    shim: Shim,
    ground: Ground,
    program: Program,
    /// How long its package took.
    code: Duration,
    pinned: Option<String>,
}

impl Processes {
    /// `dir` is for it alone. `program` is the one whose first argument `shim` makes it a shim; for containers it is
    /// static. Fails when the directory cannot be used, or the engine of containers where it has no worker to look after.
    pub async fn open(dir: &Path, program: PathBuf, settings: Settings) -> io::Result<Processes> {
        let Settings { limits, stacks, containers, isolation, api, egress } = settings;
        let files = Files::open(dir).await?;
        let containers = match containers {
            Some(settings) => {
                let (alive, has_left) = (files.alive(), files.has_any());
                let opened = Containers::open(
                    dir,
                    alive,
                    &program,
                    &limits,
                    settings,
                    has_left,
                    egress.clone(),
                )
                .await;
                Some(opened.map_err(io::Error::other)?)
            }
            None => {
                containers::tell_of_former(dir);
                None
            }
        };
        let cgroups = Arc::new(Cgroups::open(dir, &limits));
        let shims = Shims::new(program, files.alive(), cgroups.clone());
        let (lasting, tidying) = Default::default();
        let engine = Mutex::new(Trust::Doubted);
        // More would only wait for the processors.
        let unpacking = Semaphore::new(available_parallelism().map_or(1, usize::from).max(2));
        Ok(Processes {
            files,
            shims,
            cgroups,
            limits,
            stacks,
            containers,
            entries: Entries::default(),
            isolation,
            api,
            egress: egress.map(Gate::new),
            lasting,
            unpacking,
            tidying,
            engine,
        })
    }

    fn engine(&self) -> MutexGuard<'_, Trust> {
        self.engine.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The attempts that an earlier start has begun and that are not over, and whether these are surely all.
    /// Others are let go, and never begin.
    async fn left(&self) -> io::Result<(Vec<Left>, bool)> {
        let (files, cgroups) = (self.files.clone(), self.cgroups.clone());
        let containers = self.containers.clone();
        blocking(move || {
            let (mut all, mut sure) = (Vec::new(), true);
            for (task, attempt, home) in files.homes()? {
                match left(home.dir()) {
                    Ok(Some((spec, guard))) => {
                        let ground = match (&containers, &spec.container) {
                            (Some(containers), Some(name)) => {
                                let (container, groups) = (
                                    containers.again(name, spec.network.as_deref()),
                                    spec.groups.clone(),
                                );
                                Ground::Container { container, groups, running: None }
                            }
                            _ => Ground::Group(cgroups.again(&spec.groups)),
                        };
                        all.push(Left { task, attempt, home, spec, ground, guard });
                    }
                    Ok(None) => home.let_go(),
                    Err(error) => {
                        tracing::warn!(
                            %error,
                            %task,
                            "cannot determine whether a task is still running"
                        );
                        sure = false;
                        home.let_go();
                    }
                }
            }
            leftovers::end_processes(&files, &cgroups);
            Ok((all, sure))
        })
        .await
    }

    async fn found(&self, boot: u64) -> io::Result<Found> {
        let (left, sure) = self.left().await?;
        let earlier = self.files.read_boot().filter(|_| sure && !left.is_empty());
        let mut places: Vec<(TaskId, u32, Box<dyn Place>)> = Vec::new();
        for Left { task, attempt, home, spec, ground, guard } in left {
            let shim = Shim::found(guard)?;
            if earlier.is_some() {
                let place = Worker::new(shim, spec, home, ground, Duration::ZERO);
                places.push((task, attempt, Box::new(place)));
            } else {
                // Nobody knows any more whose it was, or the machine has started anew.
                shim.end().await;
                home.let_go();
            }
        }
        if let Some(boot) = earlier {
            return Ok(Found { boot, places });
        }
        // Under another number, what it had runs elsewhere at once.
        self.files.wait_until_quiet().await?;
        self.files.write_boot(boot)?;
        Ok(Found { boot, places })
    }

    async fn place(
        &self,
        attempt: u32,
        job: Job,
        package: Option<Package<'_>>,
    ) -> Result<Box<dyn Place>, NoPlace> {
        let environment = Environment::of(&job, &self.api, self.containers.is_some()).await;
        let Environment { private, files, env_files } =
            environment.map_err(|error| here("Cannot read the CA file for tasks", &error))?;
        let Equipped { home, shim, ground, program, code, pinned } = match &self.containers {
            Some(containers) => self.equip_container(containers, attempt, &job, package).await,
            None => self.equip(attempt, &job, package).await,
        }?;
        let spec = Spec { env_files, ..self.spec(attempt, &job, program, &home, &ground) };
        if let Err(error) = home.fill(&job, &spec, files).await {
            shim.end().await;
            home.remove(Some(ground)).await;
            return Err(here("Cannot write the task's files", &error));
        }
        let mut worker = Worker::new(shim, spec, home, ground, code);
        worker.pinned = pinned;
        worker.private = private;
        let place: Box<dyn Place> = Box::new(worker);
        if let Some(gate) = self.egress.as_ref().filter(|_| self.containers.is_some())
            && let Err(why) = gate.admit(job.task, job.project).await
        {
            place.remove().await;
            return Err(NoPlace::Machine(why));
        }
        Ok(place)
    }

    async fn home(&self, attempt: u32, job: &Job, ready: Option<PathBuf>) -> Result<Home, NoPlace> {
        let home = self.files.home(job.task, attempt, ready).await;
        home.map_err(|error| here("Cannot create the task's directory", &error))
    }

    /// A process of this machine. Its shim is taken last, since whoever ends this runner waits for those that are.
    async fn equip(
        &self,
        attempt: u32,
        job: &Job,
        package: Option<Package<'_>>,
    ) -> Result<Equipped, NoPlace> {
        let (home, code, detected) = self.staged(attempt, job, package).await?;
        let program = match program::of(job, &self.stacks, detected) {
            Ok(program) => program,
            Err(why) => {
                home.remove(None).await;
                return Err(NoPlace::Task(why));
            }
        };
        match self.shims.take(job.limits.memory_bytes()).await {
            Ok((shim, group)) => {
                let (ground, pinned) = (Ground::Group(group), None);
                Ok(Equipped { home, shim, ground, program, code, pinned })
            }
            Err(error) => {
                home.remove(None).await;
                Err(here("Cannot start a process", &error))
            }
        }
    }

    /// Creates the attempt's directory and unpacks the package there. Also returns how long that
    /// took, and what an entry file without a runtime asks for.
    async fn staged(
        &self,
        attempt: u32,
        job: &Job,
        package: Option<Package<'_>>,
    ) -> Result<(Home, Duration, Detected), NoPlace> {
        let home = self.home(attempt, job, None).await?;
        let code = match self.unpacked(package, &home).await {
            Ok(code) => code,
            Err(why) => {
                home.remove(None).await;
                return Err(why);
            }
        };
        // The file was just written, so this reads the page cache.
        let detected = program::is_self_describing(&job.settings)
            .then(|| script::detect(&home.task(), &job.settings.file_name));
        Ok((home, code, detected.unwrap_or_default()))
    }

    /// A container, whose directory becomes that of the attempt.
    async fn equip_container(
        &self,
        containers: &Containers,
        attempt: u32,
        job: &Job,
        mut package: Option<Package<'_>>,
    ) -> Result<Equipped, NoPlace> {
        let has_package = package.is_some();
        // The `#!` line chooses the image, so the package is needed before the container.
        let decides = job.settings.image.is_empty() && program::is_self_describing(&job.settings);
        let known = if decides { self.entries.get(job) } else { Some(Detected::default()) };
        let (staged, code, detected) = match known {
            Some(detected) => (None, Duration::ZERO, detected),
            None => {
                let (home, code, detected) = self.staged(attempt, job, package.take()).await?;
                self.entries.insert(job, detected);
                (Some(home), code, detected)
            }
        };
        let (taken, program, pinned) = match containers.take(job, has_package, detected).await {
            Ok(taken) => taken,
            Err(why) => {
                if let Some(home) = staged {
                    home.remove(None).await;
                }
                return Err(match why {
                    Why::Task(why) => NoPlace::Task(why),
                    Why::Machine(why) => NoPlace::Machine(why),
                });
            }
        };
        let Taken { shim, container, groups, home: ready, running } = taken;
        let uid = container.uid();
        let ground = Ground::Container { container, groups, running };
        let unwritable = |error| here("Cannot write the task's files", &error);
        let (home, filled) = match staged {
            Some(home) => {
                let moved = home.move_into(ready).await;
                (home, moved.map(|()| code).map_err(unwritable))
            }
            None => match self.home(attempt, job, Some(ready)).await {
                Ok(home) => {
                    let unpacked = self.unpacked(package, &home).await;
                    (home, unpacked)
                }
                Err(why) => {
                    shim.end().await;
                    ground.remove();
                    return Err(why);
                }
            },
        };
        let given = match filled {
            Ok(code) => {
                let task = home.task();
                blocking(move || give_to(&task, uid)).await.map(|()| code).map_err(unwritable)
            }
            Err(why) => Err(why),
        };
        match given {
            Ok(code) => Ok(Equipped { home, shim, ground, program, code, pinned }),
            Err(why) => {
                shim.end().await;
                home.remove(Some(ground)).await;
                Err(why)
            }
        }
    }

    /// Fetches a package, and unpacks it where the worker runs; gives how long that took.
    async fn unpacked(
        &self,
        package: Option<Package<'_>>,
        home: &Home,
    ) -> Result<Duration, NoPlace> {
        let began = Instant::now();
        if let Some(package) = package {
            let _turn = self.unpacking.acquire().await;
            package::unpack(package, home.task()).await?;
        }
        Ok(began.elapsed())
    }

    fn spec(
        &self,
        attempt: u32,
        job: &Job,
        program: Program,
        home: &Home,
        ground: &Ground,
    ) -> Spec {
        let env = job.settings.env.iter();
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
            reuses: container.is_some() && containers::is_reused(&job.settings),
            in_package: program.in_package,
            old_flags: program.old_flags,
            program: program.words,
            env: base.into_iter().chain(env).collect(),
            task: job.task.to_string(),
            attempt,
            timeout_ms: job.timeout.0,
            grace_ms: GRACE_MS,
            lasts: self.lasting.load(Ordering::Relaxed),
            groups: ground.groups().to_vec(),
            memory_bytes: job.limits.memory_bytes().unwrap_or(memory_bytes),
            processes,
            files,
            disk_bytes: job.limits.disk_bytes().unwrap_or(disk_bytes),
            env_files: Vec::new(),
            isolation: self.isolation.clone().filter(|_| container.is_none()),
        }
    }
}

fn here(what: &str, error: &io::Error) -> NoPlace {
    NoPlace::Machine(format!("{what}: {error}"))
}

/// What an earlier start has begun in the directory of an attempt, if that is not over: what runs, and the way
/// to its guard while that lives. Else it never begins.
fn left(dir: &Path) -> io::Result<Option<(Spec, Option<UnixStream>)>> {
    if claim(dir)? {
        return Ok(None);
    }
    let guard = match connect(dir) {
        Ok(guard) => Some(guard),
        Err(error)
            if matches!(error.kind(), ErrorKind::ConnectionRefused | ErrorKind::NotFound) =>
        {
            None
        }
        // It may live.
        Err(error) => return Err(error),
    };
    // One that was ended itself has written nothing.
    match read_exit(dir) {
        // Its guard may still be on its way out.
        Some(How::Abandoned) => Ok(None),
        None if guard.is_none() => Ok(None),
        Some(_) | None => Ok(Some((read_spec(dir)?, guard))),
    }
}

impl Backend for Processes {
    fn find(&self, boot: u64) -> BoxFuture<'_, Found> {
        Box::pin(async move {
            let found = self.found(boot).await;
            if let Some(containers) = &self.containers {
                containers.start_egress();
            }
            // What cannot be found again must not go on.
            self.lasting.store(found.is_ok(), Ordering::Relaxed);
            match found {
                Ok(_) if mutants::on(Mutant::WorkersForgotten) => {
                    Found { boot, places: Vec::new() }
                }
                Ok(found) => found,
                Err(error) => {
                    tracing::warn!(%error, "cannot recover tasks across restarts; they stop when \
                         this process exits, not when their lease expires");
                    // What an earlier start left may still run, and would soon run elsewhere, too.
                    while self.files.wait_until_quiet().await.is_err() {
                        tokio::time::sleep(Duration::from_secs(1)).await;
                    }
                    Found { boot, places: Vec::new() }
                }
            }
        })
    }

    fn prepare<'a>(
        &'a self,
        attempt: u32,
        job: Job,
        package: Option<Package<'a>>,
    ) -> BoxFuture<'a, Result<Box<dyn Place>, NoPlace>> {
        Box::pin(async move {
            let place = self.place(attempt, job, package).await;
            if let Err(NoPlace::Machine(_)) = place {
                let mut engine = self.engine();
                *engine = if *engine == Trust::Answers { Trust::Doubted } else { *engine };
            }
            place
        })
    }

    fn capabilities(&self) -> Capabilities {
        let stacks = match &self.containers {
            Some(containers) => containers.stacks().map(Box::from).collect(),
            None => self.stacks.names().map(Box::from).collect(),
        };
        let egress = self.egress.as_ref().map(|gate| gate.group.report());
        Capabilities {
            containers: self.containers.is_some(),
            stacks,
            egress,
            ..Capabilities::default()
        }
    }

    fn lease_renewed(&self, until: Duration, plan: Option<Arc<EgressPlan>>) {
        if let Some(gate) = &self.egress {
            gate.group.lease_renewed(until, plan);
        }
    }

    fn blocks(&self, project: u64) -> bool {
        let gate = self.egress.as_ref().filter(|_| self.containers.is_some());
        gate.is_some_and(|gate| gate.group.awaited(project).is_some())
    }

    fn is_fit(&self) -> BoxFuture<'_, bool> {
        Box::pin(async {
            if self.egress.as_ref().is_some_and(|gate| !gate.group.is_ready()) {
                return false;
            }
            let trust = *self.engine();
            let asked = self.containers.as_ref().filter(|_| trust != Trust::Answers);
            let Some(containers) = asked else { return true };
            let seen = containers.look().await;
            match &seen {
                Err(why) if trust != Trust::Silent => {
                    tracing::error!(why, "accepting no tasks until the container engine responds");
                }
                Ok(()) if trust == Trust::Silent => {
                    tracing::info!("the container engine is responding again");
                }
                Ok(()) | Err(_) => {}
            }
            *self.engine() = if seen.is_ok() { Trust::Answers } else { Trust::Silent };
            seen.is_ok()
        })
    }

    fn awaits(&self, task: TaskId) -> Option<String> {
        self.containers.as_ref()?.awaited(task).or_else(|| self.egress.as_ref()?.awaited(task))
    }

    fn tidy(&self) -> BoxFuture<'_, ()> {
        let (files, cgroups) = (self.files.clone(), self.cgroups.clone());
        Box::pin(async {
            let Ok(_turn) = self.tidying.try_lock() else { return };
            let tidied = blocking(move || {
                leftovers::remove(&files, &cgroups);
                Ok(())
            });
            if let Err(error) = tidied.await {
                tracing::warn!(%error, "cannot clean up after earlier tasks yet");
            }
            if let Some(containers) = &self.containers {
                containers.tidy().await;
            }
        })
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        let stopped = async {
            self.shims.end_all().await;
            if let Some(containers) = &self.containers {
                containers.end_waiting().await;
            }
            match self.files.wait_until_quiet().await {
                Ok(()) => self.cgroups.remove().await,
                Err(error) => tracing::warn!(%error, "cannot wait for running tasks to exit"),
            }
        };
        let left = async {
            if let Some(gate) = &self.egress {
                gate.group.leave().await;
            }
        };
        Box::pin(join(stopped, left).map(drop))
    }

    fn clear(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            if let Some(containers) = &self.containers {
                // Where there was no time for that.
                containers.end_waiting().await;
                // What another one is just removing would be in the way.
                let _turn = self.tidying.lock().await;
                containers.remove_all().await;
            }
            if let Some(gate) = &self.egress {
                gate.group.close().await;
            }
        })
    }
}
