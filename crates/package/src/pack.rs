//! Packs files and folders into a zip that unpacks to the same tree.
//!
//! Invariants: a link within the packed tree stays a link, and one that leaves it is replaced by
//!   its target; every error names the path.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, BufWriter, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path, PathBuf};

use bessemer_model::limits::PACKAGE_BYTES_CEILING;
use zip::ZipWriter;
use zip::write::SimpleFileOptions;

use crate::archive::Limits;
use crate::files::{Files, Item};
use crate::findings::from_current;
use crate::rules::Verdict;
use crate::screen::Screen;
use crate::tree::is_system_python;
use crate::{Error, private};

/// Lists what to leave out, in the syntax of `.gitignore`.
pub const IGNORE_FILE: &str = ".bessemerignore";
const WARNINGS_MAX: usize = 10;
/// The size of the zip is checked after each slice of a file.
const SLICE_BYTES: u64 = 8 << 20;

/// Writes a zip to the empty file `to`: files and folders under their own names, and for a path
/// without a name (`.`), its contents. Returns warnings for the user, a sentence each.
///
/// Ignore files exclude what is found in folders, never `paths` themselves. They are read from
/// every packed folder, its parent, and the folders up to the current one. `.env` files and the
/// like are left out. Fails at a private key, a token or a git-ignored file that they do not list.
pub fn pack(paths: &[PathBuf], to: &File) -> Result<Vec<String>, Error> {
    let name = |path: &PathBuf| path.file_name().map(PathBuf::from).unwrap_or_default();
    pack_as(paths.iter().map(|path| (path.as_path(), name(path))), to)
}

/// As `pack`, for the contents of one folder.
pub fn pack_contents(folder: &Path, to: &File) -> Result<Vec<String>, Error> {
    pack_as([(folder, PathBuf::new())].into_iter(), to)
}

/// Writes exactly `files` to the empty file `to`, with the permissions 644 or 755.
pub fn pack_files(files: &Files, to: &File) -> Result<(), Error> {
    let mut packer = Packer::new(to, Vec::new());
    packer.mode = |mode| if mode & 0o100 == 0 { 0o644 } else { 0o755 };
    for (name, item) in &files.0 {
        match item {
            Item::File(path) => packer.add_target(path, name)?,
            Item::Link(target) => packer.write_link(name, name, target)?,
        }
    }
    Ok(packer.zip.finish().map_err(io::Error::from)?.flush()?)
}

fn pack_as<'a>(
    named: impl Iterator<Item = (&'a Path, PathBuf)>,
    to: &File,
) -> Result<Vec<String>, Error> {
    let mut roots = Vec::new();
    for (path, name) in named {
        roots.push((path.canonicalize().map_err(|error| failed(path, error))?, name));
    }
    let mut packer = Packer::new(to, roots.clone());
    for (real, name) in &roots {
        packer.screen.start(real, &outer_folders(real, name.file_name().is_some()), &[])?;
        if packer.screen.admits_contents(real) {
            packer.add_target(real, name)?;
        }
    }
    let Packer { zip, screen, mut notes, .. } = packer;
    screen.findings.refuse()?;
    zip.finish().map_err(io::Error::from)?.flush()?;
    notes.truncate(WARNINGS_MAX);
    Ok(notes)
}

/// The folders around the canonical path `real` whose ignore files apply, the nearest first.
pub(crate) fn outer_folders(real: &Path, has_own_name: bool) -> Vec<&Path> {
    let current = std::env::current_dir().ok();
    let is_near = |(up, folder): &(usize, &Path)| {
        (*up == 0 && has_own_name)
            || current.as_ref().is_some_and(|current| folder.starts_with(current))
    };
    real.ancestors().skip(1).enumerate().filter(is_near).map(|(_, folder)| folder).collect()
}

struct Packer<'a> {
    zip: ZipWriter<BufWriter<&'a File>>,
    file: &'a File,
    /// The canonical path of everything that is packed from the top, and its name in the zip.
    roots: Vec<(PathBuf, PathBuf)>,
    screen: Screen,
    names: BTreeSet<String>,
    unpacked_bytes: u64,
    notes: Vec<String>,
    /// Maps a file's permissions to those in the zip.
    mode: fn(u32) -> u32,
}

impl Packer<'_> {
    fn new(to: &File, roots: Vec<(PathBuf, PathBuf)>) -> Packer<'_> {
        Packer {
            zip: ZipWriter::new(BufWriter::new(to)),
            file: to,
            roots,
            screen: Screen::new(true),
            names: BTreeSet::new(),
            unpacked_bytes: 0,
            notes: Vec::new(),
            mode: |mode| mode,
        }
    }

    /// Adds what `path` leads to.
    fn add_target(&mut self, path: &Path, name: &Path) -> Result<(), Error> {
        let about = fs::metadata(path).map_err(|error| failed(path, error))?;
        if about.is_dir() {
            return self.add_folder(path, name);
        }
        if !about.is_file() {
            self.notes.push(format!("{} is a socket, pipe or device; left out", path.display()));
            return Ok(());
        }
        let limits = Limits::of(PACKAGE_BYTES_CEILING);
        self.unpacked_bytes += about.len();
        if self.unpacked_bytes >= limits.bytes_max {
            return Err(failed(path, limits.too_large()));
        }
        let mut file = File::open(path).map_err(|error| failed(path, error))?;
        let mode = (self.mode)(about.permissions().mode());
        let options = SimpleFileOptions::default().unix_permissions(mode);
        let name = self.claim(path, name)?;
        self.zip.start_file(name, options).map_err(|error| failed(path, error))?;
        loop {
            let copied = io::copy(&mut (&mut file).take(SLICE_BYTES), &mut self.zip);
            let copied = copied.map_err(|error| failed(path, error))?;
            if self.file.metadata()?.len() > PACKAGE_BYTES_CEILING {
                let why = format!(
                    "the package is larger than {} MiB, the most that `bessemer project quota` \
                     can allow. List what is not needed in {IGNORE_FILE}",
                    PACKAGE_BYTES_CEILING >> 20
                );
                return Err(failed(path, why));
            }
            if copied < SLICE_BYTES {
                return Ok(());
            }
        }
    }

    fn add_folder(&mut self, path: &Path, name: &Path) -> Result<(), Error> {
        let entries = self.screen.enter(path)?;
        let count_before = self.names.len();
        for entry in entries {
            let (path, name) = (entry.path(), name.join(entry.file_name()));
            if self.omits(&path) || !self.screen.admits(&path) {
                continue;
            }
            match path.is_symlink() {
                true => self.add_link(&path, &name)?,
                false => self.add_target(&path, &name)?,
            }
        }
        self.screen.leave();
        // Other folders are implied by their contents.
        if self.names.len() == count_before && name.file_name().is_some() {
            let name = self.claim(path, name)?;
            let added = self.zip.add_directory(name, SimpleFileOptions::default());
            added.map_err(|error| failed(path, error))?;
        }
        Ok(())
    }

    /// Whether `path`, or what it links to, is a repository's history or a file of credentials that
    /// the user has not included.
    fn omits(&mut self, path: &Path) -> bool {
        let target = path.is_symlink().then(|| path.canonicalize().ok()).flatten();
        let paths = [Some(path), target.as_deref()].into_iter().flatten();
        let mut names = paths.filter_map(|path| path.file_name()?.to_str());
        if names.clone().any(private::is_history) {
            return true;
        }
        let is_folder = path.is_dir();
        let is_private = names.any(|name| private::holds_credentials(name, is_folder))
            || (is_folder && private::is_development_cluster(path));
        if !is_private || self.screen.verdict(path) != Verdict::Unlisted {
            return false;
        }
        // Otherwise a program that needs the file would silently use its fallback settings.
        if !self.screen.is_installed() {
            self.notes.push(format!(
                "{} is left out, because it usually has credentials. Give them to tasks with \
                 --secret, and list it in {IGNORE_FILE}",
                from_current(path)
            ));
        }
        true
    }

    fn add_link(&mut self, path: &Path, name: &Path) -> Result<(), Error> {
        let target = fs::read_link(path).map_err(|error| failed(path, error))?;
        let kept = match self.name_of(&path.with_file_name(&target)) {
            Some(inside) => relative(name, &inside),
            None if target.to_str().is_some_and(is_system_python) => target,
            None => {
                let target = target.display();
                let real = path.canonicalize();
                let real =
                    real.map_err(|error| failed(path, format!("link to {target}: {error}")))?;
                self.notes.push(format!(
                    "{} links to {target}, outside the package; packed as a copy",
                    name.display()
                ));
                // Links in the copy may point into it. This also ends every cycle.
                self.roots.push((real, name.to_owned()));
                return self.add_target(path, name);
            }
        };
        self.write_link(path, name, &kept)
    }

    fn write_link(&mut self, path: &Path, name: &Path, target: &Path) -> Result<(), Error> {
        let kept = target.to_str().ok_or_else(|| failed(path, "its target is not UTF-8"))?;
        let name = self.claim(path, name)?;
        let added = self.zip.add_symlink(name, kept, SimpleFileOptions::default());
        added.map_err(|error| failed(path, error))
    }

    /// The name in the zip of `path`, if it lies in the packed tree. It may be a link, or missing.
    fn name_of(&self, path: &Path) -> Option<PathBuf> {
        let mut around = path.ancestors().skip(usize::from(path.file_name().is_some()));
        let (folder, real) =
            around.find_map(|folder| Some((folder, folder.canonicalize().ok()?)))?;
        let rest = path.strip_prefix(folder).ok()?;
        if rest.components().any(|part| part == Component::ParentDir) {
            return None;
        }
        let real = real.join(rest);
        self.roots.iter().find_map(|(root, name)| Some(name.join(real.strip_prefix(root).ok()?)))
    }

    /// Reserves an entry's name.
    fn claim(&mut self, path: &Path, name: &Path) -> Result<String, Error> {
        let limits = Limits::of(PACKAGE_BYTES_CEILING);
        let why = match name.to_str() {
            None => "its name is not UTF-8".to_owned(),
            Some(name) if name.contains('\\') => "a zip cannot hold a name with \\".to_owned(),
            Some(_) if self.names.len() as u64 >= limits.entries_max => {
                return Err(failed(path, limits.too_many()));
            }
            Some(name) if self.names.insert(name.to_owned()) => return Ok(name.to_owned()),
            Some(name) => format!("the package already has {name}"),
        };
        Err(failed(path, format!("{why}; rename it, or list it in {IGNORE_FILE}")))
    }
}

/// The target for a link named `link` that leads to `target`; both are names in the zip.
pub(crate) fn relative(link: &Path, target: &Path) -> PathBuf {
    let from: Vec<Component> = link.parent().unwrap_or(link).components().collect();
    let shared = from.iter().zip(target.components()).take_while(|(one, two)| *one == two).count();
    let up = from[shared..].iter().map(|_| Component::ParentDir);
    let path: PathBuf = up.chain(target.components().skip(shared)).collect();
    if path.as_os_str().is_empty() { ".".into() } else { path }
}

pub(crate) fn failed(path: &Path, why: impl Display) -> Error {
    Error::Invalid(format!("cannot pack {}: {why}", path.display()))
}
