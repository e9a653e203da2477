//! The files in `.bessemer-imports`, which make a task import what its project does: the order of
//! its modules for the loaders, and a hook for Python's dependencies (`sitecustomize.py`).
//!
//! Invariant: dependencies stay at the top of the zip, so a runner that ignores these files still
//! finds them.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;
use bessemer_package::{Files, Item};
use tempfile::NamedTempFile;

use super::cache::{self, Key};

const DIR: &str = ".bessemer-imports";
const HOOK: &str = "sitecustomize.py";
/// Tells the hook that modules are linked from `src`.
pub const LINKED_SRC: &str = ".bessemer-imports/linked-src";
/// Runs the hook itself, because `python -S` does not.
const DESCRIBE_WITH_HOOK: &str = r#"
import sys
del sys.path[0]
import os, runpy
sys.path.insert(0, os.path.abspath(".bessemer-imports"))
sys.modules.pop("sitecustomize", None)
import sitecustomize
sys.path.insert(0, os.getcwd())
runpy.run_module("bessemer.describe", run_name="__main__", alter_sys=True)
"#;

/// Records the order of several modules, or the modules for an outbox's sweeper.
/// Keep the result until `files` are packed.
pub fn list_modules(
    files: &mut Files,
    names: &[String],
    has_sweeper: bool,
) -> anyhow::Result<Option<NamedTempFile>> {
    if names.len() < 2 && !has_sweeper {
        return Ok(None);
    }
    let list = NamedTempFile::new().context("cannot create a temporary file")?;
    fs::write(&list, names.join("\n"))?;
    files.0.insert(Path::new(DIR).join("modules.txt"), Item::File(list.path().to_owned()));
    Ok(Some(list))
}

/// The `installed` files that hide none of the application's `own` modules, and the hook.
pub fn python_dependencies(own: &Files, installed: &Files) -> anyhow::Result<Files> {
    let mut files = installed.clone();
    if files.0.is_empty() && !own.0.contains_key(Path::new(LINKED_SRC)) {
        return Ok(files);
    }
    // In one directory, Python prefers a package and an extension module to a source file.
    let own_modules: BTreeSet<PathBuf> = own.0.keys().filter_map(|it| module_of(it)).collect();
    let is_own = |name: &Path| module_of(name).is_some_and(|module| own_modules.contains(&module));
    let hides = |dir: &Path| {
        own_modules.contains(dir) && installed.0.contains_key(&dir.join("__init__.py"))
    };
    files.0.retain(|name, _| !is_own(name) && !name.ancestors().any(hides));

    let tops: BTreeSet<&Path> =
        files.0.keys().filter_map(|name| name.iter().next()).map(Path::new).collect();
    let entries = tops.into_iter().filter(|top| {
        let module = top.with_file_name(first_part(top).unwrap_or_default());
        super::has_extension(top, "pth")
            || !(own_modules.contains(&module) || own_modules.contains(&module.join("__init__")))
    });
    let entries = entries.filter_map(Path::to_str).collect::<Vec<_>>().join("\n");
    let contents = [(HOOK, include_str!("sitecustomize.py")), ("dependencies.txt", &*entries)];
    let mut key = Key::new(DIR);
    contents.iter().for_each(|(_, text)| key.add(text));
    let dir = cache::entry(&key, |work| {
        let dir = work.join(DIR);
        fs::create_dir(&dir)?;
        contents.iter().try_for_each(|(name, text)| fs::write(dir.join(name), text))?;
        Ok(dir)
    })?;
    for (name, _) in contents {
        files.0.insert(Path::new(DIR).join(name), Item::File(dir.join(name)));
    }
    Ok(files)
}

/// The arguments with which Python runs the SDK's `describe` in a copy of `files`.
pub fn describe_arguments(files: &Files) -> [&'static str; 2] {
    match files.0.contains_key(&Path::new(DIR).join(HOOK)) {
        true => ["-c", DESCRIBE_WITH_HOOK],
        false => ["-m", "bessemer.describe"],
    }
}

/// `a/b` for `a/b.py` and for `a/b.abi3.so`.
fn module_of(file: &Path) -> Option<PathBuf> {
    match file.extension()?.to_str()? {
        "py" => Some(file.with_extension("")),
        "so" => Some(file.with_file_name(first_part(file)?)),
        _ => None,
    }
}

/// The file's name up to its first dot.
fn first_part(file: &Path) -> Option<&str> {
    file.file_name()?.to_str()?.split('.').next()
}
