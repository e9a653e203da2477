//! Records which image each name stood for when a runner pulled it, or loaded it from an archive.
//!
//! An engine's `RepoDigests` cannot tell: containerd's store has them for local images too. There
//! is one file per name, so the runners of a machine can share the directory.

use std::fs;
use std::path::PathBuf;

use super::images::tagged;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Origin {
    Registry,
    Archive,
}

impl Origin {
    fn record(self, id: &str) -> String {
        match self {
            Origin::Registry => format!("registry {id}\n"),
            Origin::Archive => format!("archive {id}\n"),
        }
    }
}

pub(super) struct Origins(pub PathBuf);

impl Origins {
    /// `None` for a name with a digest, which is never refreshed.
    fn path(&self, name: &str) -> Option<PathBuf> {
        (!name.contains('@')).then(|| self.0.join(tagged(name).replace('/', "+")))
    }

    pub fn note(&self, name: &str, id: &str, origin: Origin) {
        let Some(path) = self.path(name) else { return };
        let record = origin.record(id);
        // Rewriting would show an empty file to another task.
        if fs::read_to_string(&path).is_ok_and(|known| known == record) {
            return;
        }
        if let Err(error) = fs::create_dir_all(&self.0).and_then(|()| fs::write(path, record)) {
            tracing::warn!(%error, name, "cannot record where an image came from");
        }
    }

    pub fn has(&self, name: &str) -> bool {
        self.path(name).is_some_and(|path| path.exists())
    }

    /// `None` if somebody else gave the name to the image `id`, as `docker build` does.
    pub fn of(&self, name: &str, id: &str) -> Option<Origin> {
        let record = fs::read_to_string(self.path(name)?).ok()?;
        [Origin::Registry, Origin::Archive].into_iter().find(|origin| origin.record(id) == record)
    }

    pub fn forget(&self, name: &str) {
        // A stale record matches no other image.
        let _ = self.path(name).map(fs::remove_file);
    }
}
