//! Containers that wait for a worker: how they are started, taken, and cleared for the next.
//!
//! Not here: how many wait, and for how long (`parked.rs`).

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use bessemer_model::work::Job;
use bessemer_seam::mutants::{self, Mutant};
use bessemer_shim::{INIT_SOCKET, Said};
use futures_util::future::join;
use tokio::runtime::Handle;

use super::accounts::Account;
use super::daemon::upper_dir;
use super::description::{description, own_volumes, passwd_file};
use super::engine::{Image, Process, Trouble};
use super::images::Asker;
use super::networks::{self, Networks};
use super::parked::{self, Kind, Pools, WAITING_MAX};
use super::user_home::WritableHome;
use super::{BOXES, Container, DeviceLease, Inner, Why};
use crate::process::cgroups;
use crate::process::files::{blocking, create_dir_for_all, give_to, make_mounted, write_for_all};
use crate::process::leftovers::remove_all;
use crate::process::shims::Shim;

/// After one is taken or has ended, the next is started: not at once, since a task may need the processor.
const NEXT_AFTER: Duration = Duration::from_millis(10);
/// For that process to end all that a worker has left, and to listen again.
const BEGINS_ANEW_WITHIN: Duration = Duration::from_secs(1);
const LOOK_PERIOD: Duration = Duration::from_millis(1);
/// Revisions that a pool remembers as checked. Beyond that, each checks again.
const CHECKED_MAX: usize = 1024;

#[derive(Default)]
pub(crate) struct Boxes(Mutex<Pools<Taken>>);

/// A container that waits for its worker.
pub(crate) struct Taken {
    pub shim: Shim,
    pub container: Container,
    /// Its control groups.
    pub groups: Vec<PathBuf>,
    /// What it has as `/mnt`.
    pub home: PathBuf,
    /// Counts it for as long as it runs.
    pub running: Option<Running>,
}

pub(crate) struct Running {
    inner: Arc<Inner>,
    kind: Kind,
    /// Of its container.
    image: Option<Arc<Image>>,
}

/// A container whose worker has left nothing but files.
pub(crate) struct Used {
    pub container: Container,
    pub groups: Vec<PathBuf>,
    pub home: PathBuf,
}

impl Running {
    pub fn image_id(&self) -> Option<&str> {
        self.image.as_ref().map(|image| &*image.id)
    }

    /// Its container waits for the next task, if there is room. Until then it counts as running: else another would be
    /// made in its place.
    pub async fn rest(mut self, mut used: Used) {
        used.container.devices = DeviceLease::default();
        let (inner, kind, image) = (self.inner.clone(), self.kind.clone(), self.image.take());
        let wants = || {
            let pools = inner.boxes.pools();
            pools.get(&kind).is_some_and(|pool| {
                let is_same = image.as_ref().zip(pool.image.as_ref());
                is_same.is_some_and(|(own, present)| own.id == present.id)
                    && pool.waiting.len() < WAITING_MAX
            })
        };
        let open = inner.open.read().await;
        let room = (*open && wants()).then(|| inner.boxes.make_room(&kind)).flatten();
        let Some(surplus) = room else { return used.container.remove() };
        if let Some(surplus) = surplus {
            surplus.end().await;
        }
        let Used { container, groups, home } = used;
        match again(&inner, &home, &container).await {
            Ok(shim) => {
                let taken = Taken { shim, container, groups, home, running: None };
                // What is dropped here ends by itself.
                if let Some(pool) = inner.boxes.pools().get_mut(&kind) {
                    pool.waiting.push_back(taken);
                }
            }
            Err(trouble) => {
                tracing::debug!(why = trouble.why(), "a container cannot be reused");
                container.remove();
            }
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(pool) = self.inner.boxes.pools().get_mut(&self.kind) {
            // It may be another pool by now, when a runner ends.
            pool.running = pool.running.saturating_sub(1);
        }
        // As many are to wait as ran at once. Containers that are used again come back themselves.
        if self.kind.code.is_none()
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(Boxes::fill_soon(self.inner.clone(), self.kind.clone()));
        }
    }
}

impl Boxes {
    fn pools(&self) -> MutexGuard<'_, Pools<Taken>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn make_room(&self, kind: &Kind) -> Option<Option<Taken>> {
        parked::make_room(&mut self.pools(), kind)
    }

    /// Whether an earlier task of this revision found that the image is a local one.
    pub fn has_own(&self, job: &Job, kind: &Kind) -> bool {
        self.pools().get(kind).is_some_and(|pool| {
            pool.image.as_ref().is_some_and(|image| image.digest.is_none())
                && pool.checked.contains(&(job.code.clone(), job.revision, job.program.package))
        })
    }

    /// Notes that the name in `kind` is the local `image` now, so that a revision uploaded after a
    /// `docker build` gets no container of the previous build.
    pub async fn note_own(&self, job: &Job, kind: Kind, image: Image) {
        {
            let mut pools = self.pools();
            let checked = &mut pools.entry(kind.clone()).or_default().checked;
            if checked.len() >= CHECKED_MAX {
                checked.clear();
            }
            checked.insert((job.code.clone(), job.revision, job.program.package));
        }
        self.replace_image(&kind, Arc::new(image)).await;
    }

    /// One that waits, or else a new one; and its image.
    pub async fn take(
        inner: &Arc<Inner>,
        job: &Job,
        kind: Kind,
    ) -> Result<(Taken, Arc<Image>), Why> {
        let asker = Asker::of(job);
        let (ready, known) = {
            let mut pools = inner.boxes.pools();
            let pool = pools.entry(kind.clone()).or_default();
            pool.begins(Instant::now());
            // Its engine may have ended meanwhile.
            let ready = std::iter::from_fn(|| pool.waiting.pop_front()).find_map(Taken::alive);
            (ready, pool.image.clone())
        };
        let mut running = Running { inner: inner.clone(), kind: kind.clone(), image: None };
        let mut image = match known {
            Some(image) => image,
            None => Box::pin(Boxes::look(inner, &kind, Some(&asker))).await?,
        };
        let taken = match ready {
            Some(ready) => ready,
            None => {
                let mut started = Box::pin(start(inner, &kind, &image)).await;
                if let Err(Trouble::Missing(_)) = started {
                    // Somebody has removed it.
                    image = Box::pin(Boxes::look(inner, &kind, Some(&asker))).await?;
                    started = Box::pin(start(inner, &kind, &image)).await;
                }
                started.map_err(|trouble| Why::Machine(trouble.why()))?
            }
        };
        running.image = Some(image.clone());
        tokio::spawn(Boxes::fill_soon(inner.clone(), kind));
        Ok((Taken { running: Some(running), ..taken }, image))
    }

    /// What the image is now. Containers of what it was before are let go.
    async fn look(
        inner: &Arc<Inner>,
        kind: &Kind,
        asker: Option<&Asker<'_>>,
    ) -> Result<Arc<Image>, Why> {
        let found = inner.images.find(&inner.engine, &inner.settings, &kind.image, asker).await;
        let image = Arc::new(found?);
        inner.boxes.replace_image(kind, image.clone()).await;
        Ok(image)
    }

    async fn replace_image(&self, kind: &Kind, image: Arc<Image>) {
        let old = {
            let mut pools = self.pools();
            pools.get_mut(kind).and_then(|pool| {
                let before = pool.image.replace(image.clone());
                let is_other = before.is_some_and(|before| before.id != image.id);
                is_other.then(|| std::mem::take(&mut pool.waiting))
            })
        };
        for taken in old.into_iter().flatten() {
            taken.end().await;
        }
    }

    async fn fill_soon(inner: Arc<Inner>, kind: Kind) {
        tokio::time::sleep(NEXT_AFTER).await;
        Boxes::fill(&inner, kind).await;
    }

    /// Starts those that are to wait, unless somebody does.
    async fn fill(inner: &Arc<Inner>, kind: Kind) {
        let wants = |inner: &Inner| {
            let mut pools = inner.boxes.pools();
            // Only once a task of the project was given the image.
            let pool = pools.get_mut(&kind).filter(|pool| pool.image.is_some())?;
            (pool.waiting.len() < pool.wanted(&kind))
                .then(|| std::mem::replace(&mut pool.filling, true))
        };
        if wants(inner) != Some(false) {
            return;
        }
        let image = Boxes::look(inner, &kind, None).await;
        while let Ok(image) = &image
            && wants(inner).is_some()
            && let Some(surplus) = inner.boxes.make_room(&kind)
        {
            if let Some(surplus) = surplus {
                surplus.end().await;
            }
            match start(inner, &kind, image).await {
                Ok(next) => {
                    // What is dropped here ends by itself.
                    let mut pools = inner.boxes.pools();
                    let Some(pool) = pools.get_mut(&kind) else { break };
                    if pool.image.as_ref().is_none_or(|present| present.id != image.id) {
                        break;
                    }
                    pool.waiting.push_back(next);
                }
                Err(trouble) => {
                    // The next task tries again, and says so.
                    let why = trouble.why();
                    tracing::debug!(why, "cannot start a warm container");
                    break;
                }
            }
        }
        if let Some(pool) = inner.boxes.pools().get_mut(&kind) {
            pool.filling = false;
        }
    }

    /// Ends those that nobody needs any more.
    pub async fn tidy(inner: &Arc<Inner>) {
        let ended = parked::trim(&mut inner.boxes.pools(), Instant::now(), inner.settings.idle_max);
        for taken in ended {
            taken.end().await;
        }
    }

    /// Ends all that wait; no more are to.
    pub async fn end_all(inner: &Arc<Inner>) {
        let pools = std::mem::take(&mut *inner.boxes.pools());
        for taken in pools.into_values().flat_map(|pool| pool.waiting) {
            taken.end().await;
        }
    }
}

impl Taken {
    fn alive(mut self) -> Option<Taken> {
        let has_network = self.container.network.as_deref().is_some_and(networks::is_held);
        (has_network && self.shim.is_alive()).then_some(self)
    }

    pub async fn end(self) {
        self.shim.end().await;
        self.container.remove();
    }
}

/// Starts a container with its guard.
async fn start(inner: &Arc<Inner>, kind: &Kind, image: &Image) -> Result<Taken, Trouble> {
    let open = inner.open.read().await;
    if !*open {
        return Err(Trouble::Failed("the runner is shutting down".to_owned()));
    }
    // Boxed: the futures of engine calls are large enough to overflow a stack in debug builds.
    let account = Box::pin(inner.accounts.of(inner, image));
    let (network, account) = join(Box::pin(network(inner, kind)), account).await;
    let (network, account) = (network?, account?);
    match begin(inner, kind, network.clone(), image, &account).await {
        // It may have ended with the engine.
        Err(Trouble::InTheWay(_) | Trouble::Missing(_)) => {
            inner.networks.forget(kind.project, &network);
            let network = self::network(inner, kind).await?;
            begin(inner, kind, network, image, &account).await
        }
        done => done,
    }
}

/// Who shares a network can hand over what he has open, also directories of his container. Where that is used again, the
/// runner writes into them, with rights of its own: so such a container has a network for itself.
async fn network(inner: &Arc<Inner>, kind: &Kind) -> Result<Arc<Container>, Trouble> {
    match kind.code.is_some() || kind.warm {
        true => Networks::make(inner, kind.project).await,
        false => inner.networks.of(inner, kind.project).await,
    }
}

async fn begin(
    inner: &Arc<Inner>,
    kind: &Kind,
    network: Arc<Container>,
    image: &Image,
    account: &Arc<Account>,
) -> Result<Taken, Trouble> {
    let mut container = Container::new(inner, "task");
    container.account = account.clone();
    let home = inner.dir.join(BOXES).join(container.name()).join("mnt");
    let shared = format!("container:{}", network.name());
    container.network = Some(network);
    match guarded(inner, kind, &mut container, image, shared, &home).await {
        Ok((shim, groups)) => Ok(Taken { shim, container, groups, home, running: None }),
        Err(trouble) => {
            // Nobody knows how much of it there is.
            container.remove();
            Err(trouble)
        }
    }
}

/// Starts a container, and a guard that has met its first process. Gives also its control groups.
async fn guarded(
    inner: &Inner,
    kind: &Kind,
    container: &mut Container,
    image: &Image,
    network: String,
    home: &Path,
) -> Result<(Shim, Vec<PathBuf>), Trouble> {
    let writable_root =
        kind.writable_root || Box::pin(home_uses_layer(inner, kind, container, image)).await?;
    let kind = &Kind { writable_root, ..kind.clone() };
    let (made, volumes) = (home.to_owned(), own_volumes(kind, image, &container.account));
    container.copies = container.account.image_volumes.copies(&volumes)?;
    let (account, copies) = (container.account.clone(), container.copies.clone());
    let mounted = blocking(move || {
        make_mounted(&made)?;
        if let Some(text) = &account.passwd {
            write_for_all(&passwd_file(&made), text.as_bytes())?;
        }
        let places = volumes.iter().map(|(volume, _)| made.join(volume));
        places.clone().try_for_each(|volume| create_dir_for_all(&volume))?;
        account.writable_home.fill(&made)?;
        copies.fill(&made)?;
        let places = places.chain(["tmp", "volumes"].map(|name| made.join(name)));
        let mounted = places.filter_map(|dir| place(&dir).ok().map(|place| (dir, place)));
        let mounted =
            mounted.filter_map(|(dir, place)| Some((dir.strip_prefix(&made).ok()?.into(), place)));
        let mounted = Mounted(mounted.collect());
        give_to(&made, account.uid).map(|()| mounted)
    });
    container.mounted = mounted.await?;
    let body = description(inner, kind, image, network, home, &container.account);
    inner.engine.start(container.name(), body, &inner.journal).await?;
    let process = inner.engine.process(container.name()).await?;
    let process = process.ok_or_else(|| {
        Trouble::Failed(
            "a container exited immediately; check that its image matches this machine's \
             architecture"
                .to_owned(),
        )
    })?;
    for bind in &kind.attached.binds {
        Box::pin(bind.check(process.pid)).await.map_err(Trouble::Failed)?;
    }
    let is_supported = inner.engine.insecure().is_empty();
    let inspected = blocking(move || {
        let layer = layer_of(&process);
        if writable_root && !is_measurable(layer.as_deref()) {
            return Err(io::Error::other(
                "This runner cannot measure the disk use of a writable root. It must run as root, \
                 on an engine with overlay storage",
            ));
        }
        let groups = cgroups::of_process(process.pid);
        // Another engine may report a process of a virtual machine.
        let groups = if is_supported { groups? } else { groups.unwrap_or_default() };
        // The end of a task kills every process in its groups. An engine may leave a container in
        // a shared cgroup, and version 1 reports the root for a process that has just exited.
        let is_own = |dir: &PathBuf| dir.to_string_lossy().contains(&process.container_id);
        Ok((groups.into_iter().filter(is_own).collect(), layer))
    });
    let (groups, layer) = inspected.await?;
    if let Some(layer) = &layer {
        inner.engine.note_layer(layer);
    }
    container.writable_layer = layer.filter(|_| writable_root);
    Ok((guard(inner, home).await?, groups))
}

/// The host directory that receives the writes to a container's root.
fn layer_of(process: &Process) -> Option<PathBuf> {
    let mounts = || fs::read_to_string(format!("/proc/{}/mountinfo", process.pid)).ok();
    process.upper_dir.clone().or_else(|| upper_dir(&mounts()?))
}

fn is_measurable(layer: Option<&Path>) -> bool {
    layer.is_some_and(|layer| fs::read_dir(layer).is_ok())
}

/// Whether the container gets a writable root for a home that cannot be copied. That rules out
/// reuse, and needs layers that the runner can measure, as the network's running container shows.
async fn home_uses_layer(
    inner: &Inner,
    kind: &Kind,
    container: &Container,
    image: &Image,
) -> Result<bool, Trouble> {
    if container.account.writable_home != WritableHome::Layer {
        return Ok(false);
    }
    if let Some(network) = container.network().filter(|_| kind.code.is_none()) {
        // `begin` is repeated with a new network after this error.
        let ended = || Trouble::Missing("the network's container has exited".to_owned());
        let process = inner.engine.process(network).await?.ok_or_else(ended)?;
        if blocking(move || Ok(is_measurable(layer_of(&process).as_deref()))).await? {
            return Ok(true);
        }
    }
    tracing::warn!(
        image = image.id,
        "HOME is read-only: it cannot be copied, and the container cannot have a writable root. \
         Upload the code with --env HOME=/tmp for a writable one"
    );
    Ok(false)
}

/// A guard that has met the first process of the container whose `/mnt` is `home`.
async fn guard(inner: &Inner, home: &Path) -> Result<Shim, Trouble> {
    let (program, alive, place) = (inner.program.clone(), inner.alive.clone(), home.to_owned());
    let begun = blocking(move || {
        Shim::start(&program, &alive, None, |guard| guard.arg("--box").arg(place))
    });
    let mut shim = begun.await?;
    match shim.said().await {
        Some(Said::Met) => Ok(shim),
        _ => Err(Trouble::Failed("cannot reach the container's init process".to_owned())),
    }
}

/// Removes what a worker has left in `home`, and starts the next guard.
async fn again(inner: &Inner, home: &Path, container: &Container) -> Result<Shim, Trouble> {
    let (dir, mounted, uid) = (home.to_owned(), container.mounted.clone(), container.uid());
    let (account, copies) = (container.account.clone(), container.copies.clone());
    let clears = !mutants::on(Mutant::UsedContainerNotCleared);
    let cleared = blocking(move || {
        if clears {
            mounted.clear(&dir)?;
            account.writable_home.fill(&dir)?;
            copies.fill(&dir)?;
        }
        make_mounted(&dir)?;
        give_to(&dir, uid)?;
        // Its first process begins anew meanwhile.
        let until = Instant::now() + BEGINS_ANEW_WITHIN;
        while !is_socket(&dir.join(INIT_SOCKET)) {
            if Instant::now() > until {
                return Err(io::Error::other("the container's init process did not restart"));
            }
            thread::sleep(LOOK_PERIOD);
        }
        Ok(())
    });
    cleared.await?;
    guard(inner, home).await
}

/// What a directory or a file is, whatever it is called; of a link, the link.
fn place(path: &Path) -> io::Result<(u64, u64)> {
    fs::symlink_metadata(path).map(|about| (about.dev(), about.ino()))
}

fn is_socket(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok_and(|about| about.file_type().is_socket())
}

/// Directories of a container's `/mnt` that it has in other places, too, by their paths there, and what they are: they
/// must be the same for the next worker.
#[derive(Clone, Default)]
pub(crate) struct Mounted(BTreeMap<PathBuf, (u64, u64)>);

impl Mounted {
    /// Removes all that is in `home`, but for these, which are emptied, and the socket of the first process.
    ///
    /// Whoever had it may have put a link to somebody else's files in their place: then nothing is touched there, and this
    /// fails. Nobody else can change them meanwhile.
    fn clear(&self, home: &Path) -> io::Result<()> {
        match self.clear_in(home, Path::new(""))? == self.0.len() {
            true => Ok(()),
            false => Err(io::Error::other("the task moved a mount point")),
        }
    }

    /// Gives how many of them there were.
    fn clear_in(&self, home: &Path, inner: &Path) -> io::Result<usize> {
        let (dir, mut found) = (home.join(inner), 0);
        fs::set_permissions(&dir, Permissions::from_mode(0o755))?;
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            let (path, inner) = (entry.path(), inner.join(entry.file_name()));
            if self.0.get(&inner).is_some_and(|known| place(&path).is_ok_and(|own| own == *known)) {
                found += 1 + self.clear_in(home, &inner)?;
            } else if inner != Path::new(INIT_SOCKET) || !is_socket(&path) {
                remove_all(&path)?;
            }
        }
        Ok(found)
    }
}
