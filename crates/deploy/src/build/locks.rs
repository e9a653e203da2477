//! Python lock files: asks uv what `uv.lock` selects, and reports those that are not applied.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use bessemer_connection::terminal::warn;
use bessemer_package::Files;
use serde_json::Value;

use super::python::Python;
use super::requirements::{OWN_NAMES, Requirements};
use super::{PYPROJECT, distributions, document, errors, invalid, read, run, select, shown};
use crate::syntax::requirements::leading_name;

pub const UV_LOCK: &str = "uv.lock";
const LOCKS: [&str; 5] = [UV_LOCK, "poetry.lock", "pdm.lock", "pylock.toml", "Pipfile.lock"];

/// A `uv.lock`, and the project in its workspace that is deployed.
#[derive(Clone)]
pub struct UvLock {
    pub path: PathBuf,
    pub text: String,
    project: PathBuf,
}

impl UvLock {
    pub fn read(path: PathBuf, project: &Path) -> anyhow::Result<UvLock> {
        Ok(UvLock { text: read(&path)?, path, project: project.to_owned() })
    }

    /// The project's dependencies. Paths are relative to the lock file.
    pub fn export(&self, flags: &[&str]) -> anyhow::Result<String> {
        let attempt = |python: Option<&Path>| {
            let mut uv = Command::new("uv");
            uv.args(["export", "--locked", "--no-default-groups", "--no-emit-project"]);
            uv.arg("--color=never").args(flags).envs(python.map(|path| ("UV_PYTHON", path)));
            let root = self.path.with_file_name("");
            if root != self.project {
                uv.arg("--project").arg(&self.project);
            }
            let output = run(uv.current_dir(root));
            let output = output.map_err(|error| error.context(shown(&self.path)))?;
            match output.status.success() {
                true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
                false => Err(invalid(format!("{}: {}", shown(&self.path), errors(&output)))),
            }
        };
        // On its own, uv ignores the active environment, and may download an interpreter.
        let python = Python::find(&self.project, false).ok();
        match attempt(python.as_ref().map(|python| &*python.program)) {
            Err(error) if error.to_string().contains("incompatible") => attempt(None),
            result => result,
        }
    }

    /// Whether a dependency must come from a certain index, which no requirements file can state.
    pub fn pins_index(&self) -> bool {
        self.text.contains(", index = \"")
    }

    /// Writes a `pylock.toml`, which has the URL of each file, and returns its path.
    pub fn write_pylock(&self, work: &Path) -> anyhow::Result<PathBuf> {
        let mut flags = vec!["--format=pylock.toml", "--no-editable"];
        flags.extend(OWN_NAMES.iter().flat_map(|name| ["--no-emit-package", *name]));
        let mut lock = toml::Value::Table(toml::from_str(&self.export(&flags)?)?);
        self.relocate(&mut lock, work)?;
        // uv would compare it with this machine's interpreter, not the runners'.
        if let Some(table) = lock.as_table_mut() {
            table.remove("requires-python");
        }
        let path = work.join("pylock.toml");
        fs::write(&path, toml::to_string(&lock)?)?;
        Ok(path)
    }

    /// Makes paths absolute, and copies directories, since building writes into them.
    fn relocate(&self, value: &mut toml::Value, work: &Path) -> anyhow::Result<()> {
        if let Some(toml::Value::String(text)) = value.get_mut("path") {
            let mut path = self.path.with_file_name(&*text);
            if path.is_dir() {
                let copy = work.join(&blake3::hash(text.as_bytes()).to_hex()[..16]);
                select::library(&path)?.copy_to(&copy)?;
                path = copy;
            }
            *text = path.display().to_string();
        }
        match value {
            toml::Value::Array(all) => all.iter_mut().try_for_each(|it| self.relocate(it, work)),
            toml::Value::Table(all) => all.iter_mut().try_for_each(|it| self.relocate(it.1, work)),
            _ => Ok(()),
        }
    }
}

/// `UV_INDEX` with the indexes of workspace members. `uv pip` reads only the root's, and finds
/// credentials by an index's name.
pub fn member_indexes(wanted: &Requirements) -> Option<String> {
    let mut all = Vec::from_iter(std::env::var("UV_INDEX").ok());
    for dir in wanted.workspace.as_ref()?.members.values().filter(|dir| **dir != wanted.dir) {
        let project = document(&dir.join(PYPROJECT));
        let indexes = project["tool"]["uv"]["index"].as_array().into_iter().flatten();
        all.extend(indexes.filter_map(|index| {
            let url = index["url"].as_str().filter(|url| url.starts_with("http"))?;
            Some(format!("{}={url}", index["name"].as_str()?))
        }));
    }
    (!all.is_empty()).then(|| all.join(" "))
}

/// Warns where `installed` is not what the lock files and the workspace of `dir` ask for.
pub fn warn_if_unapplied(dir: &Path, wanted: &Requirements, installed: &Files) {
    if wanted.lock.is_some() {
        return;
    }
    let installed = distributions(installed);
    for (name, member) in wanted.workspace.iter().flat_map(|workspace| &workspace.members) {
        let is_direct = wanted.lines.iter().any(|line| line.name == *name && line.is_direct());
        if installed.contains_key(name) && !is_direct && !OWN_NAMES.contains(&name.as_str()) {
            warn(&format!(
                "{name} comes from an index, not from the workspace member {}; list its path, or \
                 deploy from {PYPROJECT} and {UV_LOCK}",
                shown(member)
            ));
        }
    }
    for name in LOCKS {
        let workspace = wanted.workspace.as_ref().filter(|_| name == UV_LOCK);
        let path = workspace.map_or(dir, |workspace| &workspace.root).join(name);
        let locked = versions(&document(&path));
        let differs = |(name, version): (&String, &String)| {
            let line = wanted.lines.iter().find(|line| line.name == *name);
            let is_pinned = line.is_some_and(|line| line.text.contains("=="))
                || wanted.constraints.iter().any(|line| line.name == *name);
            locked.iter().any(|other| other.0 == *name)
                && !line.is_some_and(|line| line.is_direct())
                && !(is_pinned && locked.contains(&(name.clone(), version.clone())))
        };
        // These need no other list of dependencies.
        let is_only_list = ["pylock.toml", "Pipfile.lock"].contains(&name) && wanted.is_empty();
        if installed.iter().any(differs) || (is_only_list && !locked.is_empty()) {
            warn(&format!("{} is not read; export it to requirements.txt", shown(&path)));
        }
    }
    if wanted.is_empty() {
        warn_of_other_lists(dir);
    }
}

/// Names the files that list dependencies for other tools, in a project that installs none.
fn warn_of_other_lists(dir: &Path) {
    let has_packages = document(&dir.join("Pipfile"))["packages"]
        .as_object()
        .is_some_and(|all| all.keys().any(|name| !OWN_NAMES.contains(&name.as_str())));
    let mentions =
        |name: &str, text: &str| read(&dir.join(name)).is_ok_and(|all| all.contains(text));
    for (name, has_list) in [
        // The lock file has its own warning.
        ("Pipfile", has_packages && versions(&document(&dir.join("Pipfile.lock"))).is_empty()),
        ("setup.py", mentions("setup.py", "install_requires")),
        ("setup.cfg", mentions("setup.cfg", "install_requires")),
        ("environment.yml", mentions("environment.yml", "dependencies:")),
        ("environment.yaml", mentions("environment.yaml", "dependencies:")),
        ("requirements.in", dir.join("requirements.in").is_file()),
    ] {
        if has_list {
            warn(&format!(
                "{} is not read, so no dependency is installed; export it to requirements.txt, or \
                 set dependencies = \"none\"",
                shown(&dir.join(name))
            ));
        }
    }
}

/// The names and versions in any of `LOCKS`, without the SDK.
fn versions(lock: &Value) -> Vec<(String, String)> {
    let listed = ["package", "packages"].into_iter().filter_map(|key| lock[key].as_array());
    let listed = listed.flatten().filter_map(|about| Some((about["name"].as_str()?, about)));
    let keyed = lock["default"].as_object().into_iter().flatten();
    let all = listed.chain(keyed.map(|(name, about)| (name.as_str(), about)));
    all.filter(|(name, _)| !OWN_NAMES.contains(name))
        .filter_map(|(name, about)| {
            Some((leading_name(name), about["version"].as_str()?.replace("==", "")))
        })
        .collect()
}
