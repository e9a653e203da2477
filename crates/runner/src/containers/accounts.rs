//! The user that a worker runs as in an image, and the `/etc/passwd` that it sees.
//!
//! Invariant: a worker never has the host's uid 0, whatever the image calls that user.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use bollard::models::{ContainerCreateBody, HostConfig, ImageConfig};
use rustix::process::geteuid;
use tokio::sync::{OnceCell, RwLock, oneshot};

use super::daemon::Insecure;
use super::engine::{Image, Trouble, in_time};
use super::image_volumes::ImageVolumes;
use super::user_home::WritableHome;
use super::{Container, Inner};

/// For images without a non-root `USER`: a number that no system assigns. Its group is 0, as
/// images built for arbitrary user ids expect (OpenShift, "Support arbitrary user ids").
pub(crate) const DEFAULT_UID: u32 = 65_533;
const DEFAULT_NAME: &str = "worker";
const DEFAULT_HOME: &str = "/mnt/tmp";
pub(super) const PASSWD: &str = "/etc/passwd";
const GROUP: &str = "/etc/group";
const FILE_BYTES_MAX: usize = 1 << 20;
/// Symbolic links that are followed to either file.
const LINKS_MAX: usize = 4;
/// Images whose account is remembered. Beyond that, all are read again.
const CACHED_MAX: usize = 256;

#[derive(Clone, Debug, Default)]
pub(super) struct Account {
    pub uid: u32,
    pub gid: u32,
    /// Supplementary groups.
    pub groups: Vec<u32>,
    /// From the image's `HOME`, or from the entry of its `USER`.
    pub home: Option<PathBuf>,
    /// The image has a non-root `USER`.
    pub has_user: bool,
    pub writable_home: WritableHome,
    pub image_volumes: ImageVolumes,
    /// Replaces the image's `/etc/passwd` if that has no entry for `uid`.
    pub passwd: Option<String>,
}

#[derive(Default)]
pub(super) struct Accounts {
    /// By image id.
    cached: Mutex<BTreeMap<String, Arc<OnceCell<Arc<Account>>>>>,
    /// Read-locked for as long as a probe container may exist.
    probing: Arc<RwLock<()>>,
}

impl Accounts {
    /// Asks the engine only for the first container of an image.
    pub async fn of(&self, inner: &Arc<Inner>, image: &Image) -> Result<Arc<Account>, Trouble> {
        let cell = {
            let mut cached = self.cached.lock().unwrap_or_else(PoisonError::into_inner);
            if cached.len() >= CACHED_MAX && !cached.contains_key(&image.id) {
                cached.clear();
            }
            cached.entry(image.id.clone()).or_default().clone()
        };
        let account = cell.get_or_try_init(|| self.probe(inner.clone(), image.clone()));
        in_time(inner.settings.answers_within, account).await?.cloned()
    }

    /// Runs in a task of its own, which removes its container even if the caller gives up.
    async fn probe(&self, inner: Arc<Inner>, image: Image) -> Result<Arc<Account>, Trouble> {
        let probing = self.probing.clone().read_owned().await;
        let (send, receive) = oneshot::channel();
        tokio::spawn(async move {
            let probe = Container::new(&inner, "probe");
            let _ = send.send(read(&inner, probe.name(), &image).await);
            if inner.engine.remove(probe.name()).await.is_err() {
                probe.remove();
            }
            drop(probing);
        });
        receive.await.map_err(io::Error::other)?.map(Arc::new)
    }

    /// Frees the disk space of the images' files that no container needs any more.
    pub fn tidy(&self) {
        let is_unused =
            |it: &Arc<Account>| Arc::strong_count(it) == 1 && !it.image_volumes.is_empty();
        let mut cached = self.cached.lock().unwrap_or_else(PoisonError::into_inner);
        cached.retain(|_, cell| !cell.get().is_some_and(is_unused));
    }

    /// Waits for the probes that have started.
    pub async fn settle(&self) {
        drop(self.probing.write().await);
    }
}

/// Reads the image's users from a container that is never started.
async fn read(inner: &Inner, probe: &str, image: &Image) -> Result<Account, Trouble> {
    // Otherwise the engine copies the image's volumes.
    let volumes = image.config.volumes.iter().flatten().map(|path| (path.clone(), String::new()));
    let body = ContainerCreateBody {
        image: Some(image.id.clone()),
        entrypoint: Some(inner.shim_words(&[])),
        labels: Some(inner.labels()),
        host_config: Some(HostConfig {
            network_mode: Some("none".to_owned()),
            tmpfs: Some(volumes.collect()),
            ..inner.host_config()
        }),
        ..ContainerCreateBody::default()
    };
    inner.engine.create(probe, body).await?;
    let user = image.config.user.as_deref().unwrap_or_default();
    let passwd = read_file(inner, probe, PASSWD).await?;
    let group = if user.is_empty() { None } else { read_file(inner, probe, GROUP).await? };
    let runner_uid = geteuid().as_raw();
    // A rootless engine maps the user that it shares with the runner to uid 0.
    let is_rootless = inner.engine.insecure().contains(&Insecure::Rootless);
    let own_uid = if is_rootless { Some(0) } else { Some(runner_uid).filter(|uid| *uid != 0) };
    let mut account =
        resolve(&image.config, passwd.as_deref(), &group.unwrap_or_default(), own_uid);
    account.image_volumes = Box::pin(ImageVolumes::read(inner, probe, image)).await?;
    if let Some(home) = account.home.as_ref().filter(|_| account.has_user) {
        account.writable_home =
            Box::pin(WritableHome::read(&inner.engine, probe, image, home)).await;
    }
    if !user.is_empty() && runner_uid != 0 {
        tracing::warn!(
            image = image.id,
            user,
            "the runner is not root, so tasks run with its uid instead of that of the image's USER"
        );
    }
    Ok(account)
}

/// The text of a file, empty if it is missing. `None` if it is too large or not a file.
async fn read_file(inner: &Inner, probe: &str, path: &str) -> Result<Option<String>, Trouble> {
    let mut path = PathBuf::from(path);
    for _ in 0..=LINKS_MAX {
        let name = path.to_string_lossy();
        let archive = match inner.engine.download(probe, &name, FILE_BYTES_MAX).await {
            Err(Trouble::Missing(_)) => return Ok(Some(String::new())),
            archive => archive?.unwrap_or_default(),
        };
        let mut archive = tar::Archive::new(&*archive);
        let Some(mut entry) = archive.entries()?.next().transpose()? else { return Ok(None) };
        if let Some(target) = entry.link_name()? {
            path = path.parent().unwrap_or(Path::new("/")).join(target);
            continue;
        }
        let mut bytes = Vec::new();
        entry.read_to_end(&mut bytes)?;
        let is_file = entry.header().entry_type().is_file();
        return Ok(is_file.then(|| String::from_utf8_lossy(&bytes).into_owned()));
    }
    Ok(None)
}

/// The fields of each line of `/etc/passwd` or `/etc/group`.
fn rows(text: &str) -> impl Iterator<Item = Vec<&str>> {
    text.lines().map(|line| line.split(':').collect::<Vec<_>>()).filter(|row| row.len() >= 4)
}

/// A user or group id in the range that engines accept.
fn id(text: &str) -> Option<u32> {
    u32::try_from(text.parse::<i32>().ok()?).ok()
}

/// Reads `USER` as `docker run` does. Root, an unknown user and no user become `DEFAULT_UID`. A
/// runner that is not root can only measure and remove its own files, so its workers keep its uid,
/// which is `own_uid` in a container.
pub(super) fn resolve(
    config: &ImageConfig,
    passwd: Option<&str>,
    group: &str,
    own_uid: Option<u32>,
) -> Account {
    let spec = config.user.as_deref().unwrap_or_default();
    let (user, named_group) = spec.split_once(':').unwrap_or((spec, ""));
    let users = || rows(passwd.unwrap_or_default());
    let entry = users().find(|row| match id(user) {
        Some(uid) => id(row[2]) == Some(uid),
        None => row[0] == user,
    });
    let wanted = id(user).or_else(|| id(entry.as_ref()?[2])).filter(|uid| *uid != 0);
    let entry = entry.filter(|_| wanted.is_some());
    let uid = own_uid.or(wanted).unwrap_or(DEFAULT_UID);
    let name = entry.as_ref().map_or(DEFAULT_NAME, |row| row[0]);
    let (gid, groups) = match (wanted, named_group) {
        (None, _) => (None, Vec::new()),
        (Some(_), "") => {
            let is_member =
                |row: &Vec<&str>| entry.is_some() && row[3].split(',').any(|m| m == name);
            let groups = rows(group).filter(is_member).filter_map(|row| id(row[2])).collect();
            (entry.as_ref().and_then(|row| id(row[3])), groups)
        }
        (Some(_), named) => {
            (id(named).or_else(|| id(rows(group).find(|row| row[0] == named)?[2])), Vec::new())
        }
    };
    let gid = gid.unwrap_or(0);
    let of_entry = entry.as_ref().and_then(|row| row.get(5).copied());
    let of_env = config.env.iter().flatten().rev().find_map(|pair| pair.strip_prefix("HOME="));
    // `/` stands for no home, as in the entry of `nobody`.
    let home = of_env
        .or(of_entry.filter(|home| *home != "/"))
        .filter(|home| home.starts_with('/'))
        .map(PathBuf::from);
    let passwd = passwd.filter(|_| !users().any(|row| id(row[2]) == Some(uid))).map(|others| {
        format!("{name}:x:{uid}:{gid}::{}:/bin/sh\n{others}", of_entry.unwrap_or(DEFAULT_HOME))
    });
    Account { uid, gid, groups, home, passwd, has_user: wanted.is_some(), ..Account::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    const USERS: &str = "root:x:0:0::/root:/bin/sh\ntoor:x:0:0::/root:/bin/sh\n\
                         app:x:1200:1300::/home/app:/bin/sh\n";
    const GROUPS: &str = "app:x:1300:\nvideo:x:44:other,app\n";

    fn account(user: &str, runner_uid: u32) -> Account {
        let config = ImageConfig { user: Some(user.to_owned()), ..ImageConfig::default() };
        resolve(&config, Some(USERS), GROUPS, Some(runner_uid).filter(|uid| *uid != 0))
    }

    #[test]
    fn every_form_of_user_is_read() {
        let ids = |user| {
            let Account { uid, gid, groups, .. } = account(user, 0);
            (uid, gid, groups)
        };
        assert_eq!(ids("app"), (1200, 1300, vec![44]));
        assert_eq!(ids("1200"), (1200, 1300, vec![44]));
        assert_eq!(ids("app:video"), (1200, 44, vec![]));
        assert_eq!(ids("77:88"), (77, 88, vec![]));
        assert_eq!(ids("77"), (77, 0, vec![]));
    }

    #[test]
    fn no_spelling_of_root_is_honored() {
        for user in ["", "root", "toor", "0", "00", "+0", "0:44", ":44", "4294967296", "-1", "x"] {
            let Account { uid, gid, home, .. } = account(user, 0);
            assert_eq!((uid, gid, home), (DEFAULT_UID, 0, None), "{user}");
        }
    }

    #[test]
    fn a_uid_without_an_entry_gets_one() {
        assert_eq!(account("app", 0).passwd, None);
        let added = |user, runner_uid| account(user, runner_uid).passwd.unwrap().replace(USERS, "");
        assert_eq!(added("", 0), "worker:x:65533:0::/mnt/tmp:/bin/sh\n");
        assert_eq!(added("app", 1000), "app:x:1000:1300::/home/app:/bin/sh\n");
    }
}
