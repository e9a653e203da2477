//! Keeps the addresses that a runner or worker has learned in a file, for its next start.
//!
//! The first line has the configured addresses, and each further line a learned one.
//! Invariant: the file counts only while the configured addresses are the same, because others may
//! mean another cluster.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bessemer_client_core::Runner;
use tokio::sync::watch;
use tokio::task::{JoinSet, spawn_blocking};

/// Keeps systemd-tmpfiles from deleting the file for its age.
const REWRITE_PERIOD: Duration = Duration::from_secs(86_400);

/// Gives `calls` the addresses in `file`, if that can be read.
pub fn recall_members(calls: &Runner, file: &Path) {
    let text = std::fs::read_to_string(file).unwrap_or_default();
    let mut lines = text.lines();
    if lines.next() == Some(&calls.urls().join(",")) {
        calls.recall(&Vec::from_iter(lines.map(str::to_owned)));
    }
}

/// Lets `calls` fall back to learned addresses, and keeps `file` current, until the result is dropped.
pub fn follow_members(calls: &Runner, file: PathBuf) -> JoinSet<()> {
    let (mut tasks, mut learned) = (JoinSet::new(), calls.learned());
    tasks.spawn(calls.clone().follow_members());
    let configured = calls.urls().join(",");
    tasks.spawn(log_fallbacks(calls.fallback(), configured.clone()));
    tasks.spawn(async move {
        loop {
            let addresses = learned.borrow_and_update().join("\n");
            let text = (!addresses.is_empty()).then(|| format!("{configured}\n{addresses}\n"));
            let path = file.clone();
            if let Ok(Err(error)) = spawn_blocking(move || save(&path, text)).await {
                tracing::warn!(
                    file = %file.display(),
                    %error,
                    "cannot save the members' addresses; the next start uses only the configured ones"
                );
            }
            if let Ok(Err(_)) = tokio::time::timeout(REWRITE_PERIOD, learned.changed()).await {
                return;
            }
        }
    });
    tasks
}

async fn log_fallbacks(mut fallback: watch::Receiver<Option<String>>, configured: String) {
    while fallback.changed().await.is_ok() {
        match &*fallback.borrow_and_update() {
            Some(url) => tracing::warn!(
                configured,
                url,
                "no configured address works, so another member of the cluster is used. If nodes \
                 were replaced, update the configured addresses"
            ),
            None => tracing::info!(configured, "returning to the configured addresses"),
        }
    }
}

fn save(file: &Path, text: Option<String>) -> io::Result<()> {
    let Some(text) = text else {
        return if file.exists() { std::fs::remove_file(file) } else { Ok(()) };
    };
    let mut new = tempfile::NamedTempFile::new_in(file.parent().unwrap_or(file))?;
    new.write_all(text.as_bytes())?;
    new.persist(file).map(drop).map_err(|failure| failure.error)
}
