//! Installed dependencies, cached by a hash of the installer's inputs.
//!
//! Invariant: an entry appears complete or not at all, so deploys may run at once or be killed.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::Context;
use bessemer_package::Item;

use super::select;

const UNUSED_MAX: Duration = Duration::from_secs(14 * 24 * 3600);

pub struct Key(blake3::Hasher);

impl Key {
    /// `target` describes the platform to install for.
    pub fn new(target: &str) -> Key {
        let mut key = Key(blake3::Hasher::new());
        key.add(env!("CARGO_PKG_VERSION"));
        key.add(target);
        key
    }

    pub fn add(&mut self, bytes: impl AsRef<[u8]>) {
        self.0.update(blake3::hash(bytes.as_ref()).as_bytes());
    }

    /// Adds the contents of a file or a directory.
    pub fn add_path(&mut self, path: &Path) -> anyhow::Result<()> {
        if !path.is_dir() {
            self.add(fs::read(path).with_context(|| format!("cannot read {}", path.display()))?);
            return Ok(());
        }
        for (name, item) in select::library(path)?.0 {
            self.add(name.as_os_str().as_encoded_bytes());
            match item {
                Item::File(path) => self.add_path(&path)?,
                Item::Link(target) => self.add(target.as_os_str().as_encoded_bytes()),
            }
        }
        Ok(())
    }
}

/// The directory of all entries. It may not exist.
pub fn root() -> anyhow::Result<PathBuf> {
    let from = |name: &str| std::env::var_os(name).map(PathBuf::from).filter(|p| p.is_absolute());
    let root = from("XDG_CACHE_HOME").or_else(|| Some(from("HOME")?.join(".cache")));
    let root = root.context("there is no cache directory; set HOME or XDG_CACHE_HOME")?;
    Ok(root.join("bessemer/dependencies"))
}

/// The directory of an entry. If there is none, `install` gets an empty working directory, and
/// returns the directory in it that becomes the entry.
pub fn entry(
    key: &Key,
    install: impl FnOnce(&Path) -> anyhow::Result<PathBuf>,
) -> anyhow::Result<PathBuf> {
    let root = root()?;
    let entry = root.join(&key.0.finalize().to_hex()[..32]);
    if !entry.is_dir() {
        let unwritable = || format!("cannot write to {}; set XDG_CACHE_HOME", root.display());
        fs::create_dir_all(&root).with_context(unwritable)?;
        remove_unused(&root);
        let work = tempfile::tempdir_in(root.canonicalize()?).with_context(unwritable)?;
        let moved = fs::rename(install(work.path())?, &entry);
        // Another deploy may have been faster.
        if !entry.is_dir() {
            moved.with_context(unwritable)?;
        }
    }
    // A read-only cache is still usable.
    let _ = File::open(&entry).and_then(|dir| dir.set_modified(SystemTime::now()));
    Ok(entry)
}

/// Best effort. It also removes the working directories of killed deploys.
fn remove_unused(root: &Path) {
    for entry in fs::read_dir(root).into_iter().flatten().flatten() {
        let used = entry.metadata().and_then(|about| about.modified());
        let removed = entry.path().with_extension("removed");
        if used.is_ok_and(|used| used.elapsed().is_ok_and(|age| age > UNUSED_MAX)) {
            let _ = fs::rename(entry.path(), &removed).and_then(|()| fs::remove_dir_all(&removed));
        }
    }
}
