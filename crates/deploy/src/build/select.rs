//! Which files of a directory go into an application's package.

use std::path::Path;

use bessemer_connection::cluster_file;
use bessemer_package::{CLUTTER, Files, Filter};

use super::Source;
use crate::manifest::MANIFEST;
use crate::packing::pack_error;

const PRIVATE: [&str; 8] =
    [".git", ".hg", ".svn", ".venv", ".npmrc", ".netrc", ".pypirc", ".direnv"];

/// The application's own files. The manifest is left out, so that a change to a queue or a schedule
/// creates no revision. Fails at a file that may be private.
pub(super) fn application(source: &Source) -> anyhow::Result<Files> {
    below(source, true, has_manifest)
}

/// As `application`, but with the files at which that fails. They must not be packed.
pub fn candidates(source: &Source) -> anyhow::Result<Files> {
    below(source, false, has_manifest)
}

fn has_manifest(dir: &Path) -> bool {
    dir.join(MANIFEST).is_file()
}

/// The files of a member of the workspace at `root`.
pub(super) fn member(dir: &Path, root: &Path) -> anyhow::Result<Files> {
    below(&Source { dir: dir.to_owned(), ..Source::default() }, true, |dir| dir == root)
}

/// Ignore files apply up to the first directory that `is_top`.
fn below(
    source: &Source,
    is_strict: bool,
    is_top: impl Fn(&Path) -> bool,
) -> anyhow::Result<Files> {
    let installed = source.installs().then_some("node_modules");
    let defaults = CLUTTER.iter().copied().chain([MANIFEST]).chain(installed);
    let patterns: Vec<String> = defaults.map(str::to_owned).chain(source.exclude.clone()).collect();
    // `select` reports a missing directory.
    let dir = source.dir.canonicalize().unwrap_or_default();
    let parents = dir.ancestors().position(is_top).unwrap_or(0);
    let filter = Filter { patterns: &patterns, parents, is_private, is_strict };
    Files::select(&source.dir, Path::new(""), &filter).map_err(pack_error)
}

/// The source files of a library on this machine, of which its build selects some.
pub(super) fn library(dir: &Path) -> anyhow::Result<Files> {
    candidates(&Source { dir: dir.to_owned(), ..Source::default() })
}

/// What an installer wrote to `dir`, under the name `prefix`.
pub(super) fn installed(dir: &Path, prefix: &str, exclude: &[String]) -> anyhow::Result<Files> {
    let is_private = |path: &Path| path.ends_with("__pycache__") || path.ends_with(".git");
    let filter = Filter { patterns: exclude, parents: 0, is_private, is_strict: false };
    Files::select(dir, Path::new(prefix), &filter).map_err(pack_error)
}

/// Credentials, history, virtual environments, and the data of `bessemer dev`.
fn is_private(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy().to_ascii_lowercase();
    let is_local_state = || {
        path.join("pyvenv.cfg").exists()
            || path.join("conda-meta").exists()
            || matches!(cluster_file::read(path), Ok(Some(_)))
    };
    PRIVATE.contains(&name.as_str())
        || name.starts_with(".env")
        || name.ends_with(".env")
        || (path.is_dir() && is_local_state())
}
