//! What is asked of the container engine. Each call has a deadline: an engine may hang.
//!
//! Not here: which containers there are to be (`boxes.rs`, `networks.rs`).

use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::future::ready;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::OnceLock;
use std::time::Duration;

use bessemer_egress::Bridge;
use bollard::auth::DockerCredentials;
use bollard::errors::Error;
use bollard::models::{
    ContainerCreateBody, CreateImageInfo, ImageConfig, ImageInspect, MountPoint,
    NetworkCreateRequest, ProgressDetail,
};
use bollard::query_parameters::{
    CreateContainerOptionsBuilder, CreateImageOptionsBuilder, DownloadFromContainerOptionsBuilder,
    ImportImageOptionsBuilder, InspectContainerOptions, InspectNetworkOptions,
    ListContainersOptionsBuilder, RemoveContainerOptionsBuilder, RemoveImageOptions,
    StartContainerOptions, WaitContainerOptions,
};
use bollard::{API_DEFAULT_VERSION, BollardRequest, Docker, body_full};
use futures_util::{TryStreamExt, stream};
use tokio::sync::{OnceCell, Semaphore};
use tokio::time::timeout;

use super::daemon::{self, Insecure};
use super::journal::Journal;
use super::registry::{is_refusal, is_unreachable, repository};
use crate::process::files::blocking;

/// For one call, but for those that move images.
pub(super) const ANSWERS_WITHIN: Duration = Duration::from_secs(30);
/// For a sign of life: its runner has a lease to renew meanwhile.
const LIVES_WITHIN: Duration = Duration::from_secs(3);
const PULL_WITHIN: Duration = Duration::from_secs(900);
/// Containers that begin at once, for each processor: more only wait for each other.
const STARTS_PER_CORE: usize = 2;
/// An archive with no file in it.
const EMPTY_TAR: &[u8] = &[0; 1024];
const ARCHIVE_PART_BYTES: usize = 1 << 20;

const SILENT: &str = "the container engine does not respond";

/// The option of a network that names its link.
pub(super) const BRIDGE_NAME: &str = "com.docker.network.bridge.name";
pub(super) const MTU: &str = "com.docker.network.driver.mtu";

pub(crate) struct Engine {
    socket: String,
    answers_within: Duration,
    allows_insecure: bool,
    starts: Semaphore,
    /// Once it has answered.
    met: OnceCell<Met>,
    /// Where its layers are, once a container has shown that.
    layers_dir: OnceLock<PathBuf>,
}

struct Met {
    docker: Docker,
    /// Its data root, if it says so.
    data_dir: Option<PathBuf>,
    default_image_dir: Option<PathBuf>,
    has_containerd_store: bool,
    has_cdi: bool,
    insecure: Vec<Insecure>,
}

/// The first process of a running container.
pub(crate) struct Process {
    pub container_id: String,
    /// On this machine.
    pub pid: i64,
    /// Receives writes to its root. Not reported with containerd's store.
    pub upper_dir: Option<PathBuf>,
}

pub(crate) struct Network {
    pub bridge: Bridge,
    /// No container is on it.
    pub is_free: bool,
    pub labels: HashMap<String, String>,
}

/// What a name stands for now; later it may be another image.
#[derive(Clone)]
pub(crate) struct Image {
    pub id: String,
    /// Its digest in the repository that its name says. Engines may have one for a local image
    /// too; `Images::find` removes that.
    pub digest: Option<String>,
    /// The engine knows that it was pulled from that repository, or pushed there.
    pub is_in_registry: bool,
    /// What it says of itself.
    pub config: ImageConfig,
}

/// Why the engine has not done what it was asked for. A sentence each.
#[derive(Debug)]
pub(crate) enum Trouble {
    /// It has nothing of that name, or a registry gives it nothing.
    Missing(String),
    /// What is there already is in the way, or not as it should be.
    InTheWay(String),
    /// A registry refused the credentials, or their absence.
    Denied(String),
    /// The engine cannot reach a registry, or gets status 429 or 5xx from it.
    Unreachable(String),
    /// It could not, or did not answer: then nobody knows.
    Failed(String),
}

impl Trouble {
    pub fn why(self) -> String {
        match self {
            Trouble::Missing(why)
            | Trouble::InTheWay(why)
            | Trouble::Denied(why)
            | Trouble::Unreachable(why)
            | Trouble::Failed(why) => why,
        }
    }
}

impl From<Error> for Trouble {
    fn from(error: Error) -> Trouble {
        match error {
            Error::DockerResponseServerError { status_code: 404, message } => {
                Trouble::Missing(message)
            }
            Error::DockerResponseServerError { status_code: 409, message } => {
                Trouble::InTheWay(message)
            }
            Error::DockerResponseServerError { message, .. } => Trouble::Failed(message),
            // It had begun to answer, as to a pull.
            Error::DockerStreamError { error } => Trouble::Failed(error),
            other => Trouble::Failed(format!("{SILENT}: {other}")),
        }
    }
}

impl From<io::Error> for Trouble {
    fn from(error: io::Error) -> Trouble {
        Trouble::Failed(error.to_string())
    }
}

/// What comes of `work`, which may wait for the engine, unless that takes too long.
pub(super) async fn in_time<T>(
    deadline: Duration,
    work: impl Future<Output = T>,
) -> Result<T, Trouble> {
    timeout(deadline, work).await.map_err(|_| {
        let secs = deadline.as_secs();
        Trouble::Failed(format!("the container engine did not respond within {secs} s"))
    })
}

async fn within<T>(
    deadline: Duration,
    call: impl Future<Output = Result<T, Error>>,
) -> Result<T, Trouble> {
    Ok(in_time(deadline, call).await??)
}

/// Engines read a login in the alphabet of URLs, and take one that they cannot read for none; this client writes the
/// other one. Source: moby/moby#33434, fussybeaver/bollard#169.
fn with_safe_login(mut request: BollardRequest) -> BollardRequest {
    if let Some(login) = request.headers_mut().get_mut("X-Registry-Auth") {
        let safe = login.as_bytes().iter().map(|byte| match byte {
            b'+' => b'-',
            b'/' => b'_',
            other => *other,
        });
        *login = safe.collect::<Vec<u8>>().try_into().expect("it was a header");
    }
    request
}

/// A layer that comes, with the bytes that are there, and all.
fn bytes_of(info: CreateImageInfo) -> Option<(String, [u64; 2])> {
    let ProgressDetail { current, total } = info.progress_detail?;
    // Unpacking is counted anew.
    let comes = info.status.as_deref() == Some("Downloading");
    let bytes = [u64::try_from(current?).ok()?, u64::try_from(total?).ok()?];
    comes.then_some((info.id?, bytes))
}

/// That of the image `name`, of all that registries know it by.
fn digest_of<'a>(name: &str, mut known: impl Iterator<Item = &'a String>) -> Option<String> {
    let wanted = repository(name);
    let one = known.find(|one| repository(one) == wanted)?;
    one.split_once('@').map(|(_, digest)| digest.to_owned())
}

fn image_of(name: &str, found: ImageInspect, has_containerd_store: bool) -> Image {
    let id = found.id.unwrap_or_else(|| name.to_owned());
    let digest = digest_of(name, found.repo_digests.iter().flatten());
    // The classic store has a digest only after a pull or push. containerd's has one for every
    // image, equal to its id, and recent versions list the pulls separately.
    let is_classic =
        !has_containerd_store && found.descriptor.is_none() && digest.as_ref() != Some(&id);
    let pulls = found.identity.and_then(|identity| identity.pull).unwrap_or_default();
    let mut pulls = pulls.into_iter().filter_map(|pull| pull.repository);
    let is_in_registry =
        digest.is_some() && (is_classic || pulls.any(|from| repository(&from) == repository(name)));
    Image { id, digest, is_in_registry, config: found.config.unwrap_or_default() }
}

impl Engine {
    /// The engine behind a socket, which has so long for each answer. Nothing is asked yet.
    pub fn new(socket: &str, answers_within: Duration, allows_insecure: bool) -> Engine {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let starts = Semaphore::new(cores * STARTS_PER_CORE);
        let (met, layers_dir) = (OnceCell::new(), OnceLock::new());
        Engine {
            socket: socket.to_owned(),
            answers_within,
            allows_insecure,
            starts,
            met,
            layers_dir,
        }
    }

    /// Refuses an engine that would be no good.
    async fn meet(&self) -> Result<Met, Trouble> {
        let secs = PULL_WITHIN.as_secs();
        let docker = Docker::connect_with_unix(&self.socket, secs, API_DEFAULT_VERSION)?;
        let docker = docker.with_request_modifier(with_safe_login);
        // Else the engine may refuse what is too new for it.
        let docker = self.answer(docker.negotiate_version()).await?;
        let version = self.answer(docker.version()).await?;
        let about = self.answer(docker.info()).await?;
        let insecure =
            daemon::check(&version, &about, self.allows_insecure).map_err(Trouble::Failed)?;
        if let Some(lost) = daemon::losses(&insecure) {
            tracing::warn!(lost, "insecure_container_engine allows an engine with less isolation");
        }
        Ok(Met {
            docker,
            insecure,
            default_image_dir: daemon::default_image_dir(&about),
            has_containerd_store: daemon::has_containerd_store(&about),
            has_cdi: about.cdi_spec_dirs.is_some_and(|dirs| !dirs.is_empty()),
            data_dir: about.docker_root_dir.map(PathBuf::from),
        })
    }

    async fn docker(&self) -> Result<&Docker, Trouble> {
        let met = self.met.get_or_try_init(|| self.meet()).await?;
        Ok(&met.docker)
    }

    /// Fails unless it answers, and would do.
    pub async fn connect(&self) -> Result<(), Trouble> {
        self.docker().await.map(drop)
    }

    /// The same, and soon.
    pub async fn look(&self) -> Result<(), Trouble> {
        let ping = async { Ok(self.docker().await?.ping().await.map(drop)?) };
        in_time(LIVES_WITHIN.min(self.answers_within), ping).await?
    }

    async fn answer<T>(&self, call: impl Future<Output = Result<T, Error>>) -> Result<T, Trouble> {
        within(self.answers_within, call).await
    }

    /// The ways in which it is insecure. Empty until it has responded.
    pub fn insecure(&self) -> &[Insecure] {
        self.met.get().map_or(&[], |met| &met.insecure)
    }

    /// Whether it supports the Container Device Interface. `None` until it has responded.
    pub fn has_cdi(&self) -> Option<bool> {
        self.met.get().map(|met| met.has_cdi)
    }

    pub fn data_dir(&self) -> Option<&Path> {
        self.met.get()?.data_dir.as_deref()
    }

    /// A directory on the disk that holds its images.
    pub fn image_dir(&self) -> Option<&Path> {
        self.layers_dir.get().or(self.met.get()?.default_image_dir.as_ref()).map(PathBuf::as_path)
    }

    /// Learns where layers are from that of a container: `LAYERS/ID/diff` or `LAYERS/ID/fs`.
    pub fn note_layer(&self, upper_dir: &Path) {
        if let Some(layers) = upper_dir.ancestors().nth(2) {
            self.layers_dir.get_or_init(|| layers.to_owned());
        }
    }

    /// Refuses one that a container has: `InTheWay`.
    pub async fn remove_image(&self, name: &str) -> Result<(), Trouble> {
        let call = self.docker().await?.remove_image(name, None::<RemoveImageOptions>, None);
        self.answer(call).await.map(drop)
    }

    pub async fn image(&self, name: &str) -> Result<Image, Trouble> {
        let found = self.answer(self.docker().await?.inspect_image(name)).await?;
        Ok(image_of(name, found, self.met.get().is_some_and(|met| met.has_containerd_store)))
    }

    /// Takes the images of an archive, as `docker save` writes it.
    pub async fn load(&self, archive: File) -> Result<(), Trouble> {
        let parts = stream::try_unfold(archive, async |mut archive| {
            let read = blocking(move || {
                let mut part = vec![0; ARCHIVE_PART_BYTES];
                let length = archive.read(&mut part)?;
                part.truncate(length);
                Ok((part, archive))
            });
            let (part, archive) = read.await?;
            io::Result::Ok((!part.is_empty()).then(|| (part.into(), archive)))
        });
        let options = ImportImageOptionsBuilder::new().build();
        let progress = self.docker().await?.import_image_stream(options, parts, None);
        within(PULL_WITHIN, progress.try_for_each(|_| async { Ok(()) })).await
    }

    /// Fetches an image, also where there is one. `seen` hears how many bytes of how many have come.
    pub async fn pull(
        &self,
        name: &str,
        credentials: Option<DockerCredentials>,
        mut seen: impl FnMut(u64, u64),
    ) -> Result<(), Trouble> {
        let options = CreateImageOptionsBuilder::new().from_image(name).build();
        let mut layers = BTreeMap::new();
        let progress = self.docker().await?.create_image(Some(options), None, credentials);
        let told = progress.try_for_each(|info| {
            if let Some((layer, bytes)) = bytes_of(info) {
                layers.insert(layer, bytes);
                let sum = |of: fn(&[u64; 2]) -> u64| layers.values().map(of).sum();
                seen(sum(|bytes| bytes[0]), sum(|bytes| bytes[1]));
            }
            ready(Ok(()))
        });
        within(PULL_WITHIN, told).await.map_err(|trouble| match trouble {
            Trouble::Failed(why) | Trouble::Missing(why) if is_refusal(&why) => {
                Trouble::Denied(why)
            }
            Trouble::Failed(why) if !why.starts_with(SILENT) && is_unreachable(&why) => {
                Trouble::Unreachable(why)
            }
            other => other,
        })
    }

    /// Makes an image without any file.
    pub async fn make_empty(&self, name: &str) -> Result<(), Trouble> {
        let options = CreateImageOptionsBuilder::new().from_src("-").repo(name).build();
        let body = body_full(EMPTY_TAR.into());
        let progress = self.docker().await?.create_image(Some(options), Some(body), None);
        self.answer(progress.try_for_each(|_| async { Ok(()) })).await
    }

    /// Of two networks with one name the engine takes neither: only one may ask for a name, and only where there is none.
    pub async fn make_network(&self, network: NetworkCreateRequest) -> Result<(), Trouble> {
        self.answer(self.docker().await?.create_network(network)).await.map(drop)
    }

    /// `None` if there is no such network.
    pub async fn network(&self, name: &str) -> Result<Option<Network>, Trouble> {
        let call = self.docker().await?.inspect_network(name, None::<InspectNetworkOptions>);
        let found = match self.answer(call).await {
            Err(Trouble::Missing(_)) => return Ok(None),
            found => found?,
        };
        let asked = found.options.and_then(|mut options| options.remove(BRIDGE_NAME));
        // The engine's own name for it, where nobody has asked for another.
        let bridge = asked.unwrap_or_else(|| format!("br-{:.12}", found.id.unwrap_or_default()));
        let containers = found.containers.unwrap_or_default();
        let used = containers.values().filter_map(|container| {
            container.ipv4_address.as_deref()?.split('/').next()?.parse().ok()
        });
        Ok(Some(Network {
            bridge: Bridge { name: bridge, used: used.collect() },
            is_free: containers.is_empty(),
            labels: found.labels.unwrap_or_default(),
        }))
    }

    /// The daemon's `mtu` setting, unless it is the default. The daemon applies it to its default
    /// bridge only.
    pub async fn mtu(&self) -> Result<Option<String>, Trouble> {
        let call = self.docker().await?.inspect_network("bridge", None::<InspectNetworkOptions>);
        match self.answer(call).await {
            Err(Trouble::Missing(_)) => Ok(None),
            found => Ok(found?.options.and_then(|mut all| all.remove(MTU)).filter(|n| n != "1500")),
        }
    }

    pub async fn remove_network(&self, name: &str) -> Result<(), Trouble> {
        self.answer(self.docker().await?.remove_network(name)).await
    }

    /// Creates a container without starting it, and returns its id.
    pub async fn create(
        &self,
        name: &str,
        mut body: ContainerCreateBody,
    ) -> Result<String, Trouble> {
        let docker = self.docker().await?;
        for kind in self.insecure() {
            kind.adapt(body.host_config.get_or_insert_default());
        }
        let options = CreateContainerOptionsBuilder::new().name(name).build();
        Ok(self.answer(docker.create_container(Some(options), body)).await?.id)
    }

    /// A path in a container as a tar archive; `None` if that is larger than `bytes_max`.
    pub async fn download(
        &self,
        name: &str,
        path: &str,
        bytes_max: usize,
    ) -> Result<Option<Vec<u8>>, Trouble> {
        let mut archive = Vec::new();
        let bytes = self.download_to(name, path, bytes_max as u64, &mut archive).await?;
        Ok(bytes.map(|_| archive))
    }

    /// The same into `archive`. Returns its size.
    pub async fn download_to(
        &self,
        name: &str,
        path: &str,
        bytes_max: u64,
        archive: &mut (impl std::io::Write + Send),
    ) -> Result<Option<u64>, Trouble> {
        let options = DownloadFromContainerOptionsBuilder::new().path(path).build();
        let mut parts = pin!(self.docker().await?.download_from_container(name, Some(options)));
        let mut bytes = 0;
        while let Some(part) = self.answer(parts.try_next()).await? {
            bytes += part.len() as u64;
            if bytes > bytes_max {
                return Ok(None);
            }
            archive.write_all(&part)?;
        }
        Ok(Some(bytes))
    }

    /// Makes a container and starts it. Where that fails, a part of it may be there.
    pub async fn start(
        &self,
        name: &str,
        body: ContainerCreateBody,
        journal: &Journal,
    ) -> Result<(), Trouble> {
        // Those before may wait for an engine that hangs.
        let _turn = in_time(self.answers_within, self.starts.acquire()).await?;
        journal.note(name, &self.create(name, body).await?).await?;
        let start = self.docker().await?.start_container(name, None::<StartContainerOptions>);
        self.answer(start).await
    }

    /// Waits until a container has ended; fails where it has failed.
    pub async fn wait(&self, name: &str) -> Result<(), Trouble> {
        let ended = self.docker().await?.wait_container(name, None::<WaitContainerOptions>);
        self.answer(ended.try_for_each(|_| ready(Ok(())))).await
    }

    /// A container's first process; `None` when it has ended.
    pub async fn process(&self, name: &str) -> Result<Option<Process>, Trouble> {
        let call = self.docker().await?.inspect_container(name, None::<InspectContainerOptions>);
        let found = self.answer(call).await?;
        let upper_dir = found.graph_driver.and_then(|mut driver| driver.data.remove("UpperDir"));
        let pid = found.state.and_then(|state| state.pid).filter(|pid| *pid > 0);
        let container_id = found.id.unwrap_or_else(|| name.to_owned());
        Ok(pid.map(|pid| Process { container_id, pid, upper_dir: upper_dir.map(PathBuf::from) }))
    }

    /// A container's volumes and bind mounts.
    pub async fn mounts(&self, name: &str) -> Result<Vec<MountPoint>, Trouble> {
        let call = self.docker().await?.inspect_container(name, None::<InspectContainerOptions>);
        Ok(self.answer(call).await?.mounts.unwrap_or_default())
    }

    /// Names of containers with this label, in whatever state.
    pub async fn labelled(&self, label: &str) -> Result<Vec<String>, Trouble> {
        let filters = HashMap::from([("label", vec![label])]);
        let options = ListContainersOptionsBuilder::new().all(true).filters(&filters).build();
        let found = self.answer(self.docker().await?.list_containers(Some(options))).await?;
        let names = found.into_iter().filter_map(|one| one.names?.into_iter().next());
        Ok(names.map(|name| name.trim_start_matches('/').to_owned()).collect())
    }

    /// Ends and removes a container. One that is not there is removed.
    pub async fn remove(&self, name: &str) -> Result<(), Trouble> {
        let options = RemoveContainerOptionsBuilder::new().force(true).v(true).build();
        match self.answer(self.docker().await?.remove_container(name, Some(options))).await {
            Err(Trouble::Missing(_)) => Ok(()),
            done => done,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_of_a_layer_count_while_it_comes() {
        let of = |status| {
            let line = format!(
                r#"{{"status":"{status}","progressDetail":{{"current":5,"total":9}},"id":"0a1b"}}"#
            );
            bytes_of(serde_json::from_str(&line).unwrap())
        };
        assert_eq!(of("Downloading"), Some(("0a1b".to_owned(), [5, 9])));
        assert_eq!(of("Extracting"), None);
    }

    #[test]
    fn only_the_classic_store_proves_a_pull_by_a_digest() {
        let is_pulled = |id: &str, more: &str, has_containerd_store| {
            let reply = format!(r#"{{"Id": "{id}", "RepoDigests": ["app@sha256:1"]{more}}}"#);
            image_of("app:1", serde_json::from_str(&reply).unwrap(), has_containerd_store)
                .is_in_registry
        };
        assert!(is_pulled("sha256:2", "", false));
        assert!(!is_pulled("sha256:1", "", true));
        let pull = |from| format!(r#", "Identity": {{"Pull": [{{"Repository": "{from}"}}]}}"#);
        assert!(is_pulled("sha256:1", &pull("docker.io/library/app"), true));
        assert!(!is_pulled("sha256:1", &pull("r.io/app"), true));
    }

    #[test]
    fn an_image_has_the_digest_of_its_own_registry() {
        let known = ["python@sha256:1", "r.io:5000/team/app@sha256:2"].map(str::to_owned);
        let of = |name| digest_of(name, known.iter());
        assert_eq!(of("python:3").as_deref(), Some("sha256:1"));
        assert_eq!(of("docker.io/library/python").as_deref(), Some("sha256:1"));
        assert_eq!(of("r.io:5000/team/app").as_deref(), Some("sha256:2"));
        assert_eq!(of("r.io:5000/team/app:1").as_deref(), Some("sha256:2"));
        assert_eq!(of("other/app:1"), None);
    }
}
