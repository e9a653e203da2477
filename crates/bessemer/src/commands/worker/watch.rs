//! Notices changes of the application's source files, for `--reload`.
//!
//! It polls, which also works in container mounts. Data files do not count, because tasks write them.

use std::collections::BTreeMap;
use std::future::pending;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use tokio::task::spawn_blocking;
use tokio::time::sleep;

const EXTENSIONS: [&str; 7] = ["py", "js", "mjs", "cjs", "ts", "mts", "cts"];
const POLL_PERIOD: Duration = Duration::from_millis(200);

/// The size and the inode change time of each file.
type Snapshot = BTreeMap<PathBuf, (u64, i64, i64)>;

pub struct Watcher(Option<(PathBuf, Snapshot)>);

impl Watcher {
    /// Watches `manifest`, which need not exist, and the sources below its directory; or nothing.
    pub fn new(manifest: Option<PathBuf>) -> Watcher {
        Watcher(manifest.map(|manifest| (manifest.clone(), scan(&manifest))))
    }

    /// Completes when the files differ from those at `new`. Cancel-safe.
    pub async fn changed(&self) {
        let Some((manifest, before)) = &self.0 else { return pending().await };
        loop {
            let (manifest, started) = (manifest.clone(), Instant::now());
            let now = spawn_blocking(move || scan(&manifest)).await;
            // Also after a change, because editors write in several steps.
            sleep(POLL_PERIOD.max(started.elapsed() * 4)).await;
            if now.is_ok_and(|now| now != *before) {
                return;
            }
        }
    }
}

fn scan(manifest: &Path) -> Snapshot {
    let mut dirs = vec![Path::new(".").join(manifest).with_file_name("")];
    let mut files = vec![manifest.to_owned(), manifest.with_file_name(".env")];
    while let Some(dir) = dirs.pop() {
        for entry in dir.read_dir().into_iter().flatten().flatten() {
            let path = entry.path();
            if entry.file_name().to_string_lossy().starts_with('.') {
                continue;
            }
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) && !is_installed(&path) {
                dirs.push(path);
            } else if path.extension().is_some_and(|end| EXTENSIONS.iter().any(|it| end == *it)) {
                files.push(path);
            }
        }
    }
    let stamped = files.into_iter().filter_map(|path| {
        let about = path.metadata().ok()?;
        Some((path, (about.len(), about.ctime(), about.ctime_nsec())))
    });
    stamped.collect()
}

fn is_installed(dir: &Path) -> bool {
    ["node_modules", "site-packages", "__pycache__"].iter().any(|name| dir.ends_with(name))
        || ["pyvenv.cfg", "conda-meta"].iter().any(|name| dir.join(name).exists())
}
