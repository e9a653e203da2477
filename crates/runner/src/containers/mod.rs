//! Containers for workers. Each is made and started ahead of need, with a shim as its first process that waits for
//! what it is to run: so a task that begins asks nothing of the engine, which needs 0.15 to 0.3 s for a container.
//! What stops, times and reads the worker is the guard outside, as with any other.
//!
//! Not here: what is said to the engine (`engine.rs`).
//! Invariants: a container has one worker in its life, or those of one code that asks for it, one after the other; one
//!   that nobody here has is removed, and none of others.

mod accounts;
mod boxes;
mod choice;
mod daemon;
mod description;
mod devices;
mod egress;
mod engine;
#[cfg(any(test, feature = "fuzz"))]
pub(crate) mod fuzz;
mod image_volumes;
mod images;
mod journal;
mod layers;
mod nested;
mod networks;
mod origins;
mod parked;
mod private;
mod registry;
mod settings;
mod stuck;
mod user_home;
mod volumes;

use std::collections::{BTreeMap, HashMap};
use std::fs::{self, Permissions};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use bessemer_egress::{AddressLease, Group};
use bessemer_model::TaskId;
use bessemer_model::work::{Job, Program, VolumeGrant};
use bessemer_seam::mutants::{self, Mutant};
use bessemer_shim::boot_ms;
use bessemer_shim::script::Detected;
use bollard::models::{HostConfig, HostConfigLogConfig};
use tokio::sync::RwLock;

use crate::process::cgroups::{Limits, name_of};
use crate::process::files::blocking;
use crate::process::leftovers;
use crate::process::program::Launch;
pub(crate) use accounts::DEFAULT_UID;
use accounts::{Account, Accounts};
use boxes::{Boxes, Mounted};
pub(crate) use boxes::{Running, Taken, Used};
pub(crate) use devices::DeviceLease;
pub use devices::HostDevices;
use egress::Egress;
use engine::{Engine, Trouble};
use image_volumes::Copies;
pub use images::DISK_PERCENT_MAX;
use images::{Asker, Images};
use journal::Journal;
use networks::Networks;
pub use parked::IDLE_MS_MAX;
use parked::{Attached, Kind};
pub use registry::CredentialHelpers;
pub use settings::Settings;
use stuck::Stuck;
pub(crate) use volumes::Bind;
pub use volumes::HostVolumes;

/// Says on each container, and on nothing of others, whose it is.
const LABEL: &str = "bessemer.runner";
/// Where a container has its first program.
const SHIM: &str = "/.bessemer";
/// Directories of containers: each has one of them as its `/mnt`, until a worker's attempt takes that over.
const BOXES: &str = "boxes";
/// A container may be busy for a moment after its end. Later ones are `tidy`'s.
const REMOVE_PAUSES: [Duration; 3] =
    [Duration::from_millis(200), Duration::from_secs(2), Duration::from_secs(10)];

/// Before each time that a runner which ends tries to remove all.
const END_PAUSES: [Duration; 3] =
    [Duration::ZERO, Duration::from_millis(200), Duration::from_secs(2)];

/// What fails sooner is tried once more: an engine that begins anew breaks connections. One that hangs takes longer.
const AGAIN_WITHIN: Duration = Duration::from_secs(5);

/// The containers of one runner.
#[derive(Clone)]
pub(crate) struct Containers(Arc<Inner>);

struct Inner {
    engine: Engine,
    settings: Settings,
    limits: Limits,
    /// Of the runner.
    dir: PathBuf,
    /// Locked by each guard.
    alive: PathBuf,
    program: PathBuf,
    label: String,
    /// Begins the names of all that it makes, and is that of its network.
    name: String,
    since_ms: u64,
    made: AtomicU64,
    /// Names of containers that somebody here has, and how many do.
    owned: Mutex<BTreeMap<String, u32>>,
    journal: Journal,
    images: Images,
    accounts: Accounts,
    boxes: Boxes,
    networks: Networks,
    egress: Egress,
    stuck: Stuck,
    /// Held by whoever makes a container; false once no more are to be made.
    open: RwLock<bool>,
}

/// A container that somebody has. Dropped, it is left to whoever tidies up.
pub(crate) struct Container {
    name: String,
    /// Which has some of these itself.
    inner: Weak<Inner>,
    /// Whose network it shares.
    network: Option<Arc<Container>>,
    /// Of one that holds a network for new containers: the number of its process on this machine.
    holder: Option<i64>,
    /// Of one that holds a network behind the egress firewall.
    address: Option<AddressLease>,
    /// Directories of its `/mnt` that it has in other places, too.
    mounted: Mounted,
    /// Of its worker. Unknown for a container that an earlier start created.
    account: Arc<Account>,
    /// As `Spec::writable_layer`.
    writable_layer: Option<PathBuf>,
    /// What it gets of its image's files for each worker.
    copies: Copies,
    /// Held while it has a worker.
    devices: DeviceLease,
}

impl Drop for Container {
    fn drop(&mut self) {
        if let Some(inner) = self.inner.upgrade() {
            inner.let_go(&self.name);
        }
    }
}

impl Container {
    /// One that is to be made, under a name that there never was.
    fn new(inner: &Arc<Inner>, what: &str) -> Container {
        let number = inner.made.fetch_add(1, Ordering::Relaxed);
        Container::named(inner, &format!("{}-{what}-{}-{number}", inner.name, inner.since_ms))
    }

    fn named(inner: &Arc<Inner>, name: &str) -> Container {
        *inner.owned().entry(name.to_owned()).or_default() += 1;
        Container {
            name: name.to_owned(),
            inner: Arc::downgrade(inner),
            network: None,
            holder: None,
            address: None,
            mounted: Mounted::default(),
            account: Arc::default(),
            writable_layer: None,
            copies: Copies::default(),
            devices: DeviceLease::default(),
        }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn network(&self) -> Option<&str> {
        self.network.as_ref().map(|network| network.name())
    }

    /// The user id of its worker.
    pub fn uid(&self) -> u32 {
        self.account.uid
    }

    pub fn user_home(&self) -> Option<PathBuf> {
        self.account.home.clone()
    }

    pub fn writable_layer(&self) -> Option<PathBuf> {
        self.writable_layer.clone()
    }

    /// The sources of its worker's devices.
    pub fn devices(&self) -> &[String] {
        self.devices.sources()
    }

    /// What it has as `/mnt`, unless an attempt has that.
    pub fn home(&self) -> PathBuf {
        let dir = self.inner.upgrade().map(|inner| inner.dir.clone()).unwrap_or_default();
        dir.join(BOXES).join(&self.name).join("mnt")
    }

    /// Removes it. Its worker has ended.
    pub fn remove(mut self) {
        self.devices = DeviceLease::default();
        tokio::spawn(async move {
            let Some(inner) = self.inner.upgrade() else { return };
            for pause in REMOVE_PAUSES {
                match inner.engine.remove(&self.name).await {
                    Ok(()) => return,
                    Err(trouble) => {
                        let (name, why) = (&self.name, trouble.why());
                        tracing::debug!(name, why, "cannot remove a container yet");
                    }
                }
                tokio::time::sleep(pause).await;
            }
        });
    }
}

impl Containers {
    /// For the runner in `dir`, which it has alone. `program` is that of the shims, and static. Fails with a sentence
    /// where there is no engine that would do, unless the runner `has_left` workers: those are not the engine's.
    pub async fn open(
        dir: &Path,
        alive: PathBuf,
        program: &Path,
        limits: &Limits,
        settings: Settings,
        has_left: bool,
        egress: Option<Group>,
    ) -> Result<Containers, String> {
        let engine = settings.engine();
        // One that hangs would take longer than the lease of those.
        if !has_left {
            settings.connect(&engine).await?;
            settings.check_nesting(dir).await?;
        }
        let dir = std::path::absolute(dir).map_err(|error| error.to_string())?;
        let (from, to) = (program.to_owned(), dir.join("shim"));
        let copied = blocking(move || {
            // What is there may run.
            let new = to.with_extension("new");
            fs::copy(from, &new)?;
            fs::set_permissions(&new, Permissions::from_mode(0o755))?;
            fs::rename(new, &to)?;
            let boxes = to.with_file_name(BOXES);
            fs::create_dir_all(&boxes)?;
            fs::set_permissions(boxes, Permissions::from_mode(0o700))
        });
        let journal = copied.await.and_then(|()| Journal::open(&dir));
        let journal =
            journal.map_err(|error| format!("{} cannot be used: {error}", dir.display()))?;
        let images = Images::open(&dir, settings.origins_dir.clone());
        let (label, mut sum) = (name_of(&dir), DefaultHasher::new());
        label.hash(&mut sum);
        Ok(Containers(Arc::new(Inner {
            stuck: Stuck::new(settings.stuck.clone()),
            engine,
            settings,
            limits: limits.clone(),
            name: format!("bessemer-{:08x}", sum.finish() as u32),
            label,
            dir,
            alive,
            program: program.to_owned(),
            since_ms: boot_ms(),
            made: AtomicU64::new(0),
            owned: Mutex::default(),
            journal,
            images,
            accounts: Accounts::default(),
            boxes: Boxes::default(),
            networks: Networks::default(),
            egress: Egress::new(egress),
            open: RwLock::new(true),
        })))
    }

    /// A container for a job, what it is to run there, and what its image is by its digest, if that was found out for it;
    /// or a sentence for the user, or for the operator.
    pub async fn take(
        &self,
        job: &Job,
        has_package: bool,
        detected: Detected,
        devices: DeviceLease,
    ) -> Result<(Taken, Launch, Option<String>), Why> {
        let (began, sources) = (Instant::now(), devices.sources());
        let mut taken = match self.take_once(job, has_package, detected, sources).await {
            Err(Why::Machine(why)) if began.elapsed() < AGAIN_WITHIN => {
                tracing::debug!(why, "retrying to start a container");
                self.take_once(job, has_package, detected, sources).await
            }
            taken => taken,
        }?;
        taken.0.container.devices = devices;
        Ok(taken)
    }

    async fn take_once(
        &self,
        job: &Job,
        has_package: bool,
        detected: Detected,
        devices: &[String],
    ) -> Result<(Taken, Launch, Option<String>), Why> {
        let inner = &self.0;
        let image = choice::image(&inner.settings.images, &job.program, detected);
        let mut image = image.map_err(Why::Task)?;
        let binds = self.binds(&job.program).await;
        let (cpus, shm_mib, devices) = (job.program.cpus, job.program.shm_mib, devices.to_vec());
        let attached = Attached { cpus, shm_mib, binds: binds.map_err(Why::Machine)?, devices };
        let kind_of = |image: &str| Kind::of(job, image, attached.clone());
        let mut pinned = None;
        if images::may_move(&job.program) && !inner.boxes.has_own(job, &kind_of(&image)) {
            let asker = Asker { newest: true, ..Asker::of(job) };
            let found = inner.images.find(&inner.engine, &inner.settings, &image, Some(&asker));
            let found = Box::pin(found).await?;
            match &found.digest {
                Some(digest) => {
                    image = format!("{image}@{digest}");
                    pinned = Some(image.clone());
                }
                None => inner.boxes.note_own(job, kind_of(&image), found).await,
            }
        }
        let (taken, found) = Boxes::take(inner, job, kind_of(&image)).await?;
        match choice::program(&job.program, &image, &found.config, has_package) {
            Ok(program) => Ok((taken, program, pinned)),
            Err(why) => {
                taken.end().await;
                Err(Why::Task(why))
            }
        }
    }

    /// Starts what the egress agent needs of the containers, until `end_waiting`.
    pub fn start_egress(&self) {
        self.0.egress.start(&self.0);
    }

    /// The names that `container_images` gives an image, in order.
    pub fn stacks(&self) -> impl Iterator<Item = &str> {
        self.0.settings.images.keys().map(String::as_str).filter(|name| !name.is_empty())
    }

    /// Examines which volumes are present. It returns soon, even if one of them hangs.
    pub async fn refresh_volumes(&self) {
        self.0.settings.volumes.refresh().await;
    }

    /// The directories that its volumes are now. The error is this machine's.
    pub async fn binds(&self, program: &Program) -> Result<Vec<Bind>, String> {
        match &program.volumes {
            Some(wanted) => Box::pin(self.0.settings.volumes.binds(wanted)).await,
            None => Ok(Vec::new()),
        }
    }

    pub fn volumes(&self) -> Vec<VolumeGrant> {
        self.0.settings.volumes.grants()
    }

    pub fn devices(&self) -> &HostDevices {
        let devices = &self.0.settings.devices;
        self.0.engine.has_cdi().into_iter().for_each(|has_cdi| devices.note_engine(has_cdi));
        devices
    }

    /// Whether the engine is usable without `insecure_container_engine`.
    pub fn is_secure(&self) -> bool {
        self.0.engine.insecure().is_empty()
    }

    /// Whether the engine answers; else why not.
    pub async fn look(&self) -> Result<(), String> {
        self.0.engine.look().await.map_err(Trouble::why)
    }

    /// What a task waits for that `take` is for.
    pub fn awaited(&self, task: TaskId) -> Option<String> {
        self.0.images.awaited(task)
    }

    /// One that an earlier start made, with the one whose network it shares.
    pub fn again(&self, name: &str, network: Option<&str>, devices: &[String]) -> Container {
        let mut container = Container::named(&self.0, name);
        container.devices = DeviceLease::adopt(devices);
        container.network = network.map(|name| Arc::new(Container::named(&self.0, name)));
        container
    }

    /// Removes the containers of this runner that nobody has.
    async fn remove_unused(&self) -> Result<(), Trouble> {
        let inner = &self.0;
        let label = match mutants::on(Mutant::OthersContainersRemoved) {
            true => LABEL.to_owned(),
            false => format!("{LABEL}={}", inner.label),
        };
        let forgets = mutants::on(Mutant::NetworkRemovedUnderWorker);
        let names = inner.engine.labelled(&label).await?;
        for name in inner.stuck.due(names, Instant::now()) {
            if inner.owned().contains_key(&name) && !(forgets && name.contains("-network-")) {
                continue;
            }
            match inner.engine.remove(&name).await {
                Ok(()) => tracing::info!(name, "removed a leftover container"),
                Err(trouble) => inner.stuck.failed(&name, &trouble.why(), Instant::now()),
            }
        }
        Ok(())
    }

    /// Removes what the engine has left of containers that it has no more. Tells whether there was nothing, and it keeps
    /// none that nobody has.
    async fn sweep_gone(&self) -> Result<bool, Trouble> {
        let inner = &self.0;
        if let Some(dir) = inner.engine.data_dir().map(Path::to_owned) {
            blocking(move || layers::unmount_forgotten(&dir)).await?;
        }
        // Before the engine's list: one that is made meanwhile would seem to be gone.
        let mut gone = inner.journal.noted().await?;
        // A copy of another runner's directory has notes of that one's containers.
        gone.retain(|noted| noted.name.starts_with(&inner.name));
        gone.retain(|noted| !inner.owned().contains_key(&noted.name));
        if gone.is_empty() {
            return Ok(true);
        }
        let listed = inner.engine.labelled(&format!("{LABEL}={}", inner.label)).await?;
        let is_any_kept = gone.extract_if(.., |noted| listed.contains(&noted.name)).count() > 0;
        let journal = inner.journal.clone();
        Ok(blocking(move || journal.sweep(&gone)).await? && !is_any_kept)
    }

    /// Removes what nobody has: containers of this runner, their network, their directories, images. Tells whether there
    /// is no network any more, and nothing of a container.
    pub async fn tidy(&self) -> bool {
        let inner = &self.0;
        Boxes::tidy(inner).await;
        inner.networks.tidy();
        inner.accounts.tidy();
        if let Err(trouble) = self.remove_unused().await {
            tracing::warn!(why = trouble.why(), "cannot list containers");
            return false;
        }
        let is_gone = inner.networks.remove_bridge(inner).await.unwrap_or_else(|trouble| {
            tracing::warn!(why = trouble.why(), "cannot remove an unused network yet");
            false
        });
        let is_swept = self.sweep_gone().await.unwrap_or_else(|trouble| {
            tracing::warn!(why = trouble.why(), "cannot remove the remains of containers yet");
            false
        });
        inner.images.tidy(&inner.engine, &inner.settings).await;
        let inner = inner.clone();
        let removed = blocking(move || {
            let mut all = Ok(());
            for entry in fs::read_dir(inner.dir.join(BOXES))? {
                let entry = entry?;
                let name = entry.file_name().to_string_lossy().into_owned();
                if !inner.owned().contains_key(&name) {
                    all = all.and(leftovers::remove_all(&entry.path()));
                }
            }
            all
        });
        if let Err(error) = removed.await {
            tracing::warn!(%error, "cannot remove container directories yet");
        }
        is_gone && is_swept
    }

    /// Ends those that wait for a task. No more are made.
    pub async fn end_waiting(&self) {
        self.0.egress.stop();
        *self.0.open.write().await = false;
        Boxes::end_all(&self.0).await;
    }

    /// Removes all that there is. Nothing runs any more.
    pub async fn remove_all(&self) {
        self.0.accounts.settle().await;
        self.0.networks.forget_all();
        self.0.owned().clear();
        for pause in END_PAUSES {
            tokio::time::sleep(pause).await;
            self.0.stuck.try_all(Instant::now());
            let began = Instant::now();
            // An engine that hangs would keep this runner from its end; one that is slow is waited for.
            if self.tidy().await || (began.elapsed() >= AGAIN_WITHIN && self.look().await.is_err())
            {
                return;
            }
        }
        // Nobody comes back for it: better without what hangs on it than not at all.
        let _ = self.0.engine.remove_network(&self.0.name).await;
    }
}

/// Says what to do about containers of the runner in `dir` that has none any more: only their engine could remove them,
/// and which it was is not known.
pub(crate) fn tell_of_former(dir: &Path) {
    let boxes = dir.join(BOXES);
    if boxes.exists() {
        let (label, boxes) = (format!("{LABEL}={}", name_of(dir)), boxes.display());
        tracing::warn!(
            "container_engine is no longer set, but this runner used containers before; remove \
             those with the label {label:?}, then {boxes}"
        );
    }
}

/// Why there is no container.
pub(crate) enum Why {
    /// It would be so on every machine.
    Task(String),
    Machine(String),
}

impl Inner {
    fn owned(&self) -> MutexGuard<'_, BTreeMap<String, u32>> {
        self.owned.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// It is nobody's from now on: what there is of it is left over.
    fn let_go(&self, name: &str) {
        let mut owned = self.owned();
        match owned.get_mut(name) {
            Some(count @ 2..) => *count -= 1,
            Some(_) | None => drop(owned.remove(name)),
        }
    }

    fn labels(&self) -> HashMap<String, String> {
        let all = self.settings.labels.iter().cloned().chain([(LABEL, self.label.clone())]);
        all.map(|(name, value)| (name.to_owned(), value)).collect()
    }

    fn shim_bind(&self) -> String {
        format!("{}:{SHIM}:ro", self.dir.join("shim").display())
    }

    fn shim_words(&self, words: &[&str]) -> Vec<String> {
        [SHIM, "shim"].iter().chain(words).map(|word| (*word).to_owned()).collect()
    }

    /// What holds for every container. How many files its processes may have open, init says: an engine refuses more
    /// than it may itself.
    fn host_config(&self) -> HostConfig {
        HostConfig {
            log_config: Some(HostConfigLogConfig { typ: Some("none".to_owned()), config: None }),
            security_opt: Some(vec!["no-new-privileges".to_owned()]),
            // The shim must be process 1, whatever the daemon's `init` setting says.
            init: Some(false),
            ..HostConfig::default()
        }
    }
}

/// Whether tasks of a code share containers. A writable root cannot be reset, so it rules that out.
pub(crate) fn is_reused(settings: &Program) -> bool {
    settings.reuse && !settings.writable_root && !settings.warm
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_code_without_an_image_has_that_of_its_runtime() {
        let parse =
            |images: &[&str]| Settings::parse("/run/engine", images.iter().copied(), Path::new(""));
        let settings = parse(&["python=python:3", "=debian"]).unwrap();
        let of = |image: &str, runtime: &str| {
            let (image, runtime) = (image.into(), runtime.into());
            let code = Program { image, runtime, ..Program::default() };
            choice::image(&settings.images, &code, Detected::default())
        };
        assert_eq!(of("", "python").as_deref(), Ok("python:3"));
        assert_eq!(of("", "").as_deref(), Ok("debian"));
        assert_eq!(of("app:1", "python").as_deref(), Ok("app:1"));
        assert_eq!(of("", "ruby").as_deref(), Ok("bessemer/ruby"));
        assert!(of("../x", "").unwrap_err().contains("not a valid image name"));
        assert!(parse(&["python"]).unwrap_err().contains("NAME=IMAGE"));
        assert!(parse(&["a=b", "a=c"]).unwrap_err().contains("twice"));
    }
}
