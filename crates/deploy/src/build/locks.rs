//! Asks uv what `uv.lock` selects.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::python::Python;
use super::requirements::{OWN_NAMES, Requirements};
use super::{PYPROJECT, document, errors, invalid, read, run, select, shown};
use bessemer_connection::toml_text;

pub const UV_LOCK: &str = "uv.lock";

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
        let mut lock = toml::Value::Table(toml_text::parse(&self.export(&flags)?)?);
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
