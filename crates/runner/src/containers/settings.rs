//! The settings of a runner's containers, and the checks of its engine before it starts.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use bessemer_model::work::Program;
use bessemer_shim::script::Detected;

use super::engine::{self, Engine};
use super::images::{self, is_image};
use super::{
    CredentialHelpers, DISK_PERCENT_MAX, HostDevices, HostVolumes, IDLE_MS_MAX, choice, daemon,
    nested,
};

/// Where containers come from, and what their images are.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Path of the engine's socket.
    pub(super) socket: String,
    /// For codes that name none: by their `stack` or `runtime`, empty for those that have a command.
    pub(super) images: BTreeMap<String, String>,
    /// Archives of images that an engine may lack; empty for none.
    pub(super) archives: PathBuf,
    /// The setting `insecure_container_engine`.
    pub allows_insecure: bool,
    /// Log in to registries for projects that have no login of their own.
    pub credential_helpers: CredentialHelpers,
    /// Records where images came from; runners on one engine share it. By default in the runner's
    /// directory.
    pub origins_dir: Option<PathBuf>,
    /// Of the engine's disk. Where it is fuller, images that nobody uses go.
    pub disk_percent_max: u64,
    /// Containers that wait end once no task of their kind has come for so long.
    pub idle_max: Duration,
    /// Tell people whose its containers and networks are, as names and values. No runner goes by them.
    pub labels: Vec<(&'static str, String)>,
    /// `NAME:ADDRESS` entries for the `/etc/hosts` of every task.
    pub extra_hosts: Vec<String>,
    /// How long the engine has for an answer. Pulls and archives have longer.
    pub answers_within: Duration,
    /// Containers that the engine does not remove, of all runners with clones of this.
    pub stuck: Arc<AtomicU64>,
    pub volumes: HostVolumes,
    pub devices: HostDevices,
}

impl Settings {
    /// Each of `images` is `NAME=IMAGE`. Refuses one that is not, with a sentence.
    pub fn parse<'a>(
        socket: &str,
        images: impl IntoIterator<Item = &'a str>,
        archives: &Path,
    ) -> Result<Settings, String> {
        let mut named = BTreeMap::new();
        for text in images {
            let (name, image) = text
                .split_once('=')
                .map(|(name, image)| (name.trim(), image.trim()))
                .filter(|(_, image)| is_image(image))
                .ok_or_else(|| format!("{text:?} is not NAME=IMAGE, as in python=python:3"))?;
            if named.insert(name.to_owned(), image.to_owned()).is_some() {
                return Err(format!("{name} is listed twice"));
            }
        }
        let (socket, archives) = (socket.to_owned(), archives.to_owned());
        Ok(Settings {
            socket,
            images: named,
            archives,
            credential_helpers: CredentialHelpers::default(),
            allows_insecure: false,
            origins_dir: None,
            disk_percent_max: DISK_PERCENT_MAX,
            idle_max: Duration::from_millis(IDLE_MS_MAX),
            labels: Vec::new(),
            extra_hosts: Vec::new(),
            answers_within: engine::ANSWERS_WITHIN,
            stuck: Arc::default(),
            volumes: HostVolumes::default(),
            devices: HostDevices::default(),
        })
    }

    /// Fails with a message unless the engine responds and may be used. Returns the isolation that
    /// is lost on it, if any.
    pub async fn check(&self) -> Result<Option<String>, String> {
        self.connect(&self.engine()).await
    }

    /// Fails with a message if this process is in a container that lacks a setting which a runner
    /// in `dir` needs. Passes if the engine does not respond.
    pub async fn check_nesting(&self, dir: &Path) -> Result<(), String> {
        nested::check(&self.socket, dir).await
    }

    /// Whether an image is available without a registry: on the engine, or as an archive.
    pub async fn has_image(&self, name: &str) -> bool {
        images::has_archive(&self.archives, name) || self.engine().image(name).await.is_ok()
    }

    /// The image of shell scripts, then the other configured ones; each with whether a registry
    /// may supply it.
    pub fn images_needed(&self) -> Vec<(String, bool)> {
        let script = Detected { runtime: Some("sh"), has_shebang: false };
        let shell = choice::image(&self.images, &Program::default(), script).ok();
        let others: BTreeSet<&String> =
            self.images.values().filter(|name| Some(*name) != shell.as_ref()).collect();
        let names = shell.iter().chain(others);
        names.map(|name| (name.clone(), !name.starts_with(images::OWN))).collect()
    }

    pub(super) fn engine(&self) -> Engine {
        Engine::new(&self.socket, self.answers_within, self.allows_insecure)
    }

    pub(super) async fn connect(&self, engine: &Engine) -> Result<Option<String>, String> {
        engine.connect().await.map_err(|trouble| {
            format!("the container engine at {} cannot be used: {}", self.socket, trouble.why())
        })?;
        Ok(daemon::losses(engine.insecure()))
    }
}
