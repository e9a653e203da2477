//! The contents of a package that is assembled from several directories.
//!
//! Invariant: they depend only on what a git checkout preserves. So there are no empty directories,
//! and of the permissions only the owner's execute bit counts.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use bessemer_model::limits::PACKAGE_BYTES_CEILING;

use crate::Error;
use crate::archive::Limits;
use crate::pack::{failed, relative};
use crate::screen::Screen;

/// What a name in a package refers to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Item {
    /// The path of a regular file on this machine.
    File(PathBuf),
    /// The relative target of a link within the package.
    Link(PathBuf),
}

/// Items by their path in the package.
#[derive(Clone, Debug, Default)]
pub struct Files(pub BTreeMap<PathBuf, Item>);

/// What `Files::select` leaves out.
pub struct Filter<'a> {
    /// In the syntax of `.gitignore`. Ignore files override them.
    pub patterns: &'a [String],
    /// How many parent directories' ignore files apply.
    pub parents: usize,
    /// Paths that no pattern or link can include.
    pub is_private: fn(&Path) -> bool,
    /// Fails at a private key, a token or a git-ignored file that no pattern lists.
    pub is_strict: bool,
}

impl Files {
    /// The contents of `dir`, under the name `prefix`. A link that leaves `dir` becomes a copy.
    pub fn select(dir: &Path, prefix: &Path, filter: &Filter) -> Result<Files, Error> {
        let root = dir.canonicalize().map_err(|error| failed(dir, error))?;
        let mut screen = Screen::new(filter.is_strict);
        let outer = Vec::from_iter(root.ancestors().skip(1).take(filter.parents));
        screen.start(&root, &outer, filter.patterns)?;
        let roots = vec![(root.clone(), prefix.to_owned())];
        let mut walk =
            Walk { files: Files::default(), roots, screen, is_private: filter.is_private };
        walk.directory(&root, prefix)?;
        walk.screen.findings.refuse()?;
        Ok(walk.files)
    }

    /// Adds the items of `other` whose names are free. Fails if a name would be both a file and a
    /// directory.
    pub fn merge(&mut self, other: Files) -> Result<(), Error> {
        for (name, item) in other.0 {
            self.0.entry(name).or_insert(item);
        }
        // Paths sort by component, so a directory's contents follow its name directly.
        let mut pairs = self.0.keys().zip(self.0.keys().skip(1));
        match pairs.find(|(name, next)| next.starts_with(name)) {
            Some((name, _)) => {
                Err(failed(name, "a dependency has this name; rename or exclude it"))
            }
            None => Ok(()),
        }
    }

    /// Creates the items in `dir`.
    pub fn copy_to(&self, dir: &Path) -> io::Result<()> {
        for (name, item) in &self.0 {
            let to = dir.join(name);
            fs::create_dir_all(to.parent().unwrap_or(dir))?;
            match item {
                Item::File(path) => fs::copy(path, to).map(drop)?,
                Item::Link(target) => std::os::unix::fs::symlink(target, to)?,
            }
        }
        Ok(())
    }
}

struct Walk {
    files: Files,
    /// The canonical path and the name of the top directory, and of each copied link target.
    roots: Vec<(PathBuf, PathBuf)>,
    screen: Screen,
    is_private: fn(&Path) -> bool,
}

impl Walk {
    fn directory(&mut self, dir: &Path, name: &Path) -> Result<(), Error> {
        for entry in self.screen.enter(dir)? {
            let path = entry.path();
            if !(self.is_private)(&path) && self.screen.admits(&path) {
                self.entry(path, name.join(entry.file_name()))?;
            }
        }
        self.screen.leave();
        Ok(())
    }

    fn entry(&mut self, path: PathBuf, name: PathBuf) -> Result<(), Error> {
        let limits = Limits::of(PACKAGE_BYTES_CEILING);
        if self.files.0.len() as u64 >= limits.entries_max {
            return Err(failed(&path, limits.too_many()));
        }
        if path.is_symlink() {
            let real = path.canonicalize();
            let real = real.map_err(|error| failed(&path, format!("broken link: {error}")))?;
            if (self.is_private)(&real) {
                return Ok(());
            }
            let mut roots = self.roots.iter();
            let inside =
                roots.find_map(|(root, top)| Some(top.join(real.strip_prefix(root).ok()?)));
            if let Some(inside) = inside {
                self.files.0.insert(name.clone(), Item::Link(relative(&name, &inside)));
                return Ok(());
            }
            // This also ends every cycle.
            self.roots.push((real, name.clone()));
        }
        if path.is_dir() {
            self.directory(&path, &name)?;
        } else if path.is_file() {
            self.files.0.insert(name, Item::File(path));
        }
        Ok(())
    }
}
