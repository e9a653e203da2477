//! Images of this runner's containers: where they come from, and when they go.
//!
//! Not here: who may have which (`private.rs`).
//! Invariant: only images that this runner has brought are removed, and none that a container has.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bessemer_model::TaskId;
use bessemer_model::work::{Job, Login, Program};
use bollard::auth::DockerCredentials;

use super::daemon::disk_of;
use super::engine::{Engine, Image, Trouble};
use super::origins::{Origin, Origins};
use super::private::Private;
use super::{Settings, Why};

/// Begins the names of images that an operator makes. They are never fetched: who knows what others
/// publish under that name.
pub(crate) const OWN: &str = "bessemer/";
/// Names of images that this runner has brought, each behind the time of its last use.
const BROUGHT: &str = "images";
/// Of those that came with a password.
const PRIVATE: &str = "private";
const ORIGINS: &str = "origins";
/// As the kubelet has it.
pub const DISK_PERCENT_MAX: u64 = 85;
/// So much below that nothing is removed any more.
const DISK_PERCENT_LESS: u64 = 5;

pub(crate) struct Images {
    /// Each with its last use.
    brought: Mutex<BTreeMap<String, SystemTime>>,
    /// Says the same for the next start.
    file: PathBuf,
    private: Private,
    origins: Origins,
    /// What tasks wait for, in words.
    awaited: Mutex<BTreeMap<TaskId, String>>,
}

/// For whom an image is looked for.
pub(crate) struct Asker<'a> {
    pub project: u64,
    pub task: TaskId,
    pub login: Option<&'a Login>,
    /// The newest is wanted that its registry has.
    pub newest: bool,
}

impl Asker<'_> {
    pub fn of(job: &Job) -> Asker<'_> {
        let (project, task, login) = (job.project, job.task, job.login.as_ref());
        Asker { project, task, login, newest: false }
    }
}

/// Forgets what a task waits for.
struct Awaits<'a>(&'a Images, TaskId);

impl Drop for Awaits<'_> {
    fn drop(&mut self) {
        lock(&self.0.awaited).remove(&self.1);
    }
}

/// Whether the image of a code is known by a tag alone, which may have been moved since. Those that an operator has named
/// are his business.
pub(crate) fn may_move(settings: &Program) -> bool {
    !settings.image.is_empty() && !settings.image.contains('@')
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Whether `name` is made as names of images are: what the engine makes of others is anybody's guess.
pub(crate) fn is_image(name: &str) -> bool {
    let is_part = |part: &str| !part.is_empty() && !part.starts_with('.');
    name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-/:@".contains(&byte))
        && name.split('/').all(is_part)
}

/// With the tag that is meant where a name has none: an engine would fetch them all.
pub(super) fn tagged(name: &str) -> String {
    let last = name.rsplit('/').next().unwrap_or(name);
    let tag = if last.contains([':', '@']) { "" } else { ":latest" };
    format!("{name}{tag}")
}

/// The file in `archives` that may have an image: its name, with `_` for what no name of a file has.
pub(super) fn archive(archives: &Path, name: &str) -> Option<PathBuf> {
    let file = format!("{}.tar", tagged(name)).replace(['/', ':'], "_");
    (!archives.as_os_str().is_empty()).then(|| archives.join(file))
}

pub(super) fn has_archive(archives: &Path, name: &str) -> bool {
    archive(archives, name).is_some_and(|path| path.exists())
}

/// Why an image was not brought.
enum Failure {
    /// Its registry did not answer.
    Unreachable(Why),
    /// Its registry wants a login, and there is none.
    NoLogin(Why),
    Other(Why),
}

/// Whether `name` certainly stands for the image `id`, or for none, as before: one may have come whose answer was lost.
async fn is_still(engine: &Engine, name: &str, id: Option<&str>) -> bool {
    match engine.image(name).await {
        Ok(image) => Some(&*image.id) == id,
        Err(trouble) => matches!(trouble, Trouble::Missing(_)),
    }
}

impl Images {
    /// For the runner in `dir`.
    pub fn open(dir: &Path, origins: Option<PathBuf>) -> Images {
        let file = dir.join(BROUGHT);
        let text = fs::read_to_string(&file).unwrap_or_default();
        let read = |line: &str| {
            let (secs, name) = line.split_once(' ')?;
            Some((name.to_owned(), UNIX_EPOCH + Duration::from_secs(secs.parse().ok()?)))
        };
        let brought = Mutex::new(text.lines().filter_map(read).collect());
        let private = Private::open(dir.join(PRIVATE));
        let origins = Origins(origins.unwrap_or_else(|| dir.join(ORIGINS)));
        Images { brought, file, private, origins, awaited: Mutex::default() }
    }

    fn write(&self) {
        let brought = lock(&self.brought);
        let line = |(name, used_at): (&String, &SystemTime)| {
            let secs = used_at.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
            format!("{secs} {name}\n")
        };
        let new = self.file.with_extension("new");
        let written = fs::write(&new, brought.iter().map(line).collect::<String>());
        if let Err(error) = written.and_then(|()| fs::rename(new, &self.file)) {
            tracing::warn!(%error, "cannot record which images this runner pulled");
        }
    }

    /// It is needed now, also under the name that it was brought by before its digest was known.
    fn uses(&self, name: &str) {
        let (mut brought, now) = (lock(&self.brought), SystemTime::now());
        let tag = name.split('@').next().unwrap_or(name);
        for name in [name, tag] {
            brought.entry(name.to_owned()).and_modify(|used_at| *used_at = now);
        }
    }

    /// What the task waits for, if it waits for an image.
    pub fn awaited(&self, task: TaskId) -> Option<String> {
        lock(&self.awaited).get(&task).cloned()
    }

    /// How a runner of this machine got the image `id` under this name; `None` if none did.
    fn origin(&self, settings: &Settings, name: &str, id: &str) -> Option<Origin> {
        if has_archive(&settings.archives, name) {
            return Some(Origin::Archive);
        }
        // Pulled by a release that kept no origins, or by a runner that was killed right after.
        let is_unrecorded = || !self.origins.has(name) && lock(&self.brought).contains_key(name);
        self.origins.of(name, id).or_else(|| is_unrecorded().then_some(Origin::Registry))
    }

    /// What an image says of itself. One that is not there is taken from its archive, or fetched. Without an `asker`
    /// somebody of the same project has had it before.
    pub async fn find(
        &self,
        engine: &Engine,
        settings: &Settings,
        name: &str,
        asker: Option<&Asker<'_>>,
    ) -> Result<Image, Why> {
        let mut old = None;
        let there = match engine.image(name).await {
            Ok(mut image) => {
                let origin = self.origin(settings, name, &image.id);
                let is_pulled =
                    origin.map_or(image.is_in_registry, |from| from == Origin::Registry);
                image.digest.take_if(|_| !is_pulled || name.starts_with(OWN));
                let may_have = match asker {
                    Some(asker) => self.private.may_have(engine, &image.id, asker.project).await,
                    None => true,
                };
                let id = image.id.clone();
                if may_have {
                    self.uses(name);
                    // One that no registry knows is as new as can be.
                    if image.digest.is_none() || !asker.is_some_and(|asker| asker.newest) {
                        return Ok(image);
                    }
                    old = Some((image, origin));
                }
                Some(id)
            }
            Err(Trouble::Missing(_)) => None,
            Err(trouble) => return Err(Why::Machine(trouble.why())),
        };
        let comes = there.is_none() && !name.starts_with(OWN);
        if comes {
            // Before it is there: whoever is killed meanwhile would not know it for his own.
            lock(&self.brought).insert(name.to_owned(), SystemTime::now());
            self.write();
        }
        let brought = self.bring(engine, settings, name, there.as_deref(), asker).await;
        if comes && brought.is_err() && is_still(engine, name, None).await {
            lock(&self.brought).remove(name);
            self.write();
        }
        let image = match (brought, old) {
            (Ok(image), _) => image,
            // An image that the operator pulled by hand needs no login of the project's.
            (Err(Failure::Unreachable(Why::Task(why) | Why::Machine(why))), Some((old, _)))
            | (Err(Failure::NoLogin(Why::Task(why) | Why::Machine(why))), Some((old, None))) => {
                tracing::warn!(
                    name,
                    why,
                    "cannot pull the image; using the local copy, which may be outdated"
                );
                return Ok(old);
            }
            (Err(Failure::Unreachable(why) | Failure::NoLogin(why) | Failure::Other(why)), _) => {
                return Err(why);
            }
        };
        {
            let (mut brought, now) = (lock(&self.brought), SystemTime::now());
            let was_brought = brought.contains_key(name);
            // What was there before is somebody else's.
            if was_brought || there.as_ref() != Some(&image.id) {
                brought.insert(name.to_owned(), now);
            }
            // The name was moved to another one, and nobody calls this one by it any more.
            if let Some(old) = there.filter(|old| was_brought && *old != image.id) {
                brought.insert(old, now);
            }
        }
        self.write();
        Ok(image)
    }

    /// Has the engine get an image that it lacks, or that the asker may not have yet. `there` is the id that its name has now.
    async fn bring(
        &self,
        engine: &Engine,
        settings: &Settings,
        name: &str,
        there: Option<&str>,
        asker: Option<&Asker<'_>>,
    ) -> Result<Image, Failure> {
        let of_machine = |why| Failure::Other(Why::Machine(why));
        if let Some(path) = archive(&settings.archives, name)
            && let Ok(file) = File::open(&path)
        {
            let path = path.display();
            tracing::info!(%path, "loading an image");
            engine.load(file).await.map_err(|trouble| {
                let why = trouble.why();
                of_machine(format!("Cannot load image {name} from {path}: {why}"))
            })?;
            let image = engine.image(name).await.map_err(|trouble| of_machine(trouble.why()))?;
            self.origins.note(name, &image.id, Origin::Archive);
            return Ok(Image { digest: None, ..image });
        }
        if name.starts_with(OWN) {
            // Another runner may have it.
            return Err(of_machine(format!(
                "Image {name} is not on this runner. Set an image for the code's runtime in \
                 container_images, such as sh=debian:stable-slim or python=python:3-slim, or \
                 upload the code with an image"
            )));
        }
        tracing::info!(name, "pulling an image");
        let private = asker.and_then(|asker| Some((asker.login?, asker.project)));
        let credentials = match private {
            Some((Login { user, password }, _)) => {
                self.private.comes(name);
                let (username, password) = (Some(user.to_string()), Some(password.to_string()));
                Some(DockerCredentials { username, password, ..DockerCredentials::default() })
            }
            None => (settings.credential_helpers.credentials(name).await)
                .map_err(|why| of_machine(format!("Cannot pull image {name}: {why}")))?,
        };
        let has_credentials = credentials.is_some();
        let fetched = self.fetch(engine, name, credentials, asker).await;
        if let Ok(image) = &fetched {
            self.origins.note(name, &image.id, Origin::Registry);
        }
        match (&fetched, private) {
            (Ok(image), Some((_, project))) => self.private.has_come(name, &image.id, project),
            (Ok(image), None) => self.private.is_public(name, &image.id),
            (Err(_), Some(_)) if is_still(engine, name, there).await => {
                self.private.stays_away(name)
            }
            (Err(_), _) => {}
        }
        let refused = |why: String, remedy: &str| {
            Why::Task(format!("Cannot pull image {name} for this project: {why}{remedy}"))
        };
        let failed = |why: String| Why::Machine(format!("Cannot pull image {name}: {why}"));
        fetched.map_err(|trouble| match trouble {
            Trouble::Denied(why) if private.is_some() => Failure::Other(refused(
                why,
                ". If the project's password has expired, run `bessemer registry login` again.",
            )),
            Trouble::Denied(why) if has_credentials => Failure::Other(refused(
                why,
                ". The login came from the runner's container_credential_helpers.",
            )),
            Trouble::Denied(why) => Failure::NoLogin(refused(
                why,
                ". If the image is private, run `bessemer registry login`.",
            )),
            Trouble::Missing(why) => Failure::Other(refused(why, "")),
            Trouble::Unreachable(why) => Failure::Unreachable(failed(why)),
            other => Failure::Other(failed(other.why())),
        })
    }

    /// Has a registry give an image, and tells the asker how far that has come.
    async fn fetch(
        &self,
        engine: &Engine,
        name: &str,
        credentials: Option<DockerCredentials>,
        asker: Option<&Asker<'_>>,
    ) -> Result<Image, Trouble> {
        let task = asker.map(|asker| asker.task);
        let _awaits = task.map(|task| Awaits(self, task));
        let tell = |there, all| {
            if let Some(task) = task {
                lock(&self.awaited).insert(task, words(name, there, all));
            }
        };
        tell(0, 0);
        engine.pull(&tagged(name), credentials, tell).await?;
        engine.image(name).await
    }

    /// Removes images that nobody uses while the disk is too full.
    pub async fn tidy(&self, engine: &Engine, settings: &Settings) {
        for name in self.surplus(settings, |percent| is_fuller(engine, percent)) {
            self.remove(engine, &name).await;
        }
    }

    /// Those that are to go, the longest unused first: none unless the disk `is_fuller` than the upper mark, and then until
    /// it is down at the lower one, which is asked before each. Those that the operator has named stay.
    fn surplus(
        &self,
        settings: &Settings,
        is_fuller: impl Fn(u64) -> bool,
    ) -> impl Iterator<Item = String> {
        let upper = settings.disk_percent_max;
        let mut oldest = Vec::new();
        if is_fuller(upper) {
            oldest
                .extend(lock(&self.brought).iter().map(|(name, used_at)| (*used_at, name.clone())));
        }
        oldest.retain(|(_, name)| !settings.images.values().any(|named| named == name));
        oldest.sort_unstable();
        let lower = upper.saturating_sub(DISK_PERCENT_LESS);
        oldest.into_iter().map(|(_, name)| name).take_while(move |_| is_fuller(lower))
    }

    async fn remove(&self, engine: &Engine, name: &str) {
        match engine.remove_image(name).await {
            Ok(()) | Err(Trouble::Missing(_)) => {
                tracing::info!(name, "removed an image because the disk is full");
                self.origins.forget(name);
                lock(&self.brought).remove(name);
                self.write();
            }
            // A container has it.
            Err(Trouble::InTheWay(_)) => {}
            Err(trouble) => tracing::warn!(name, why = trouble.why(), "cannot remove an image yet"),
        }
    }
}

/// Whether the disk of the engine's images is fuller than `percent`; no, where nobody can tell.
fn is_fuller(engine: &Engine, percent: u64) -> bool {
    engine.image_dir().and_then(disk_of).is_some_and(|disk| {
        (disk.f_blocks - disk.f_bavail.min(disk.f_blocks)) * 100 > disk.f_blocks * percent
    })
}

/// What a task is told that waits for an image: how many bytes of how many have come, as far as they are known.
fn words(name: &str, there: u64, all: u64) -> String {
    let mb = |bytes: u64| bytes.div_ceil(1_000_000);
    match all {
        0 => format!("Fetching image {name}"),
        all => format!("Fetching image {name}: {} of {} MB", mb(there), mb(all)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_images_are_told_from_others() {
        for name in ["python", "python:3", "localhost:5000/a/b:1", "a@sha256:0f"] {
            assert!(is_image(name), "{name}");
        }
        for name in ["", "a b", "a/../../containers/b", "/a", "a//b", "a?x=1"] {
            assert!(!is_image(name), "{name}");
        }
    }

    #[test]
    fn who_waits_reads_how_much_has_come() {
        assert_eq!(words("a:1", 0, 0), "Fetching image a:1");
        assert_eq!(words("a:1", 1, 41_500_000), "Fetching image a:1: 1 of 42 MB");
    }

    #[test]
    fn an_image_has_one_file() {
        let of = |name| archive(Path::new("/images"), name);
        assert_eq!(of("bessemer/sh"), Some("/images/bessemer_sh_latest.tar".into()));
        assert_eq!(of("r:5000/a:1"), Some("/images/r_5000_a_1.tar".into()));
        assert_eq!(archive(Path::new(""), "a"), None);
    }

    #[test]
    fn the_longest_unused_go_from_above_the_upper_mark_down_to_the_lower() {
        let dir = tempfile::tempdir().unwrap();
        let images = Images::open(dir.path(), None);
        for (secs, name) in (0..).zip(["named", "used", "d", "a", "c", "b"]) {
            lock(&images.brought).insert(name.to_owned(), UNIX_EPOCH + Duration::from_secs(secs));
        }
        images.uses("used@sha256:0f");
        let settings = Settings::parse("", ["sh=named"], Path::new("")).unwrap();
        // Each takes 2 % of the disk.
        let removed = |percent| {
            let full = std::cell::Cell::new(percent);
            let surplus = images.surplus(&settings, |mark| full.get() > mark);
            surplus.inspect(|_| full.set(full.get() - 2)).collect::<Vec<_>>().join(" ")
        };
        assert_eq!([85, 86, 100].map(removed), ["", "d a c", "d a c b used"]);
    }

    #[test]
    fn the_next_start_knows_what_this_one_has_brought() {
        let dir = tempfile::tempdir().unwrap();
        let images = Images::open(dir.path(), None);
        let used_at = UNIX_EPOCH + Duration::from_secs(7);
        lock(&images.brought).insert("a:1".to_owned(), used_at);
        images.write();
        assert_eq!(*lock(&Images::open(dir.path(), None).brought), *lock(&images.brought));
    }
}
