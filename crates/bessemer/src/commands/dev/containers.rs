//! `bessemer dev --containers`: finds the container engine, and an image for each runtime.

use std::path::{Path, PathBuf};

use bessemer_runner::process::ContainerSettings;

use crate::config::images::IMAGES;
use crate::exit::{Exit, ended};

const DEFAULT_SOCKET: &str = "/var/run/docker.sock";

/// The container settings of the nodes; all empty if tasks run as processes.
#[derive(Clone, Debug, Default)]
pub struct Containers {
    pub socket: String,
    /// As `container_images`.
    pub images: Vec<String>,
    pub images_dir: PathBuf,
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Checks the engine for the cluster in `root`. Pulls nothing: the first task of a runtime does.
pub async fn discover(root: &Path) -> anyhow::Result<Containers> {
    let socket = match (variable("BESSEMER_CONTAINER_ENGINE"), variable("DOCKER_HOST")) {
        (Some(socket), _) => socket,
        (None, Some(host)) => host.strip_prefix("unix://").map(str::to_owned).ok_or_else(|| {
            let why = format!("DOCKER_HOST is {host}, but --containers needs a unix:// socket");
            ended(Exit::Usage, why)
        })?,
        (None, None) => DEFAULT_SOCKET.to_owned(),
    };
    let images_dir = variable("BESSEMER_CONTAINER_IMAGES_DIR")
        .map_or_else(|| root.join("images"), PathBuf::from);
    let mut engine =
        ContainerSettings::parse(&socket, [], &images_dir).map_err(anyhow::Error::msg)?;
    // The nodes inherit the variable.
    engine.allows_insecure =
        variable("BESSEMER_INSECURE_CONTAINER_ENGINE").as_deref() == Some("true");
    engine.check().await.map_err(|why| {
        let remedy = "--containers needs a running Docker Engine whose socket this user can open; \
                      DOCKER_HOST selects another socket";
        ended(Exit::Failure, format!("{why}\n{remedy}"))
    })?;
    let mut images = Vec::new();
    for (runtime, local, official) in IMAGES {
        let local = format!("bessemer/{local}");
        let image = if engine.has_image(&local).await { &local } else { official };
        images.push(format!("{runtime}={image}"));
    }
    Ok(Containers { socket, images, images_dir })
}
