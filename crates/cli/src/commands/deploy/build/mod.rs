//! Builds an application's zip from its source files, its dependencies and the SDK, and asks the
//! SDK for its functions.
//!
//! Invariants: the source directory is only read; the SDK never comes from a registry; equal
//! sources and dependencies give equal bytes, in any directory.

mod cache;
mod node;
mod platform;
mod python;
mod requirements;
pub mod select;
mod wheels;

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fmt::Display;
use std::fs::File;
use std::io::Seek;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use anyhow::Context;
use bessemer_package::{Files, pack_files};
pub use platform::{check_platform, check_python_version};
use serde_json::Value;

use crate::commands::what::pack_error;
use crate::exit::{Exit, ended};

/// The value of `Source::dependencies` that installs nothing.
const NO_DEPENDENCIES: &str = "none";
const PYTHON_FILES: [&str; 2] = ["requirements.txt", "pyproject.toml"];
const NODE_FILE: &str = "package.json";
const NODE_EXTENSIONS: [&str; 6] = ["js", "mjs", "cjs", "ts", "mts", "cts"];

/// The `[package]` table of a manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Source {
    pub dir: PathBuf,
    pub modules: Vec<String>,
    /// `FILE:LINE` of `modules`.
    pub modules_at: String,
    pub language: Option<String>,
    /// A file, relative to `dir`, or "none".
    pub dependencies: Option<String>,
    pub platform: Option<String>,
    pub python_version: Option<String>,
    pub exclude: Vec<String>,
    /// Variables that the modules may read at import.
    pub env: BTreeMap<String, String>,
    /// Names of the secrets that the modules may read at import.
    pub secrets: Vec<String>,
}

pub struct Built {
    pub zip: File,
    /// The output of the SDK's `describe`; `None` without modules.
    pub described: Option<Value>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Language {
    Python,
    Node,
}

/// Blocks. Progress and warnings go to standard error.
pub fn build(source: &Source) -> anyhow::Result<Built> {
    let own = select::application(source)?;
    let language = source.language()?;
    let list = source.dependency_file(language);
    let (files, described) = match language {
        Language::Python => python::build(source, list.as_deref(), own)?,
        Language::Node => node::build(source, list.as_deref(), own)?,
    };
    let mut zip = tempfile::tempfile().context("cannot create a temporary file")?;
    pack_files(&files, &zip).map_err(pack_error)?;
    zip.rewind()?;
    Ok(Built { zip, described })
}

impl Source {
    fn installs(&self) -> bool {
        self.dependencies.as_deref() != Some(NO_DEPENDENCIES)
    }

    /// Python for a package that has nothing to install or describe.
    fn language(&self) -> anyhow::Result<Language> {
        let has = |name: &str| self.dir.join(name).is_file();
        let given = self.dependencies.as_ref().filter(|_| self.installs());
        let is_node = match (self.language.as_deref(), self.modules.first(), given) {
            (Some("python"), ..) => false,
            (Some("node"), ..) => true,
            (Some(other), ..) => {
                return Err(invalid(format!("language is {other:?}; use \"python\" or \"node\"")));
            }
            (None, Some(module), _) => NODE_EXTENSIONS.iter().any(|extension| {
                module.ends_with(&format!(".{extension}"))
                    || (has(&format!("{module}.{extension}")) && !has(&format!("{module}.py")))
            }),
            (None, None, Some(file)) => file.ends_with(".json"),
            _ if self.installs() && has(NODE_FILE) && PYTHON_FILES.into_iter().any(has) => {
                return Err(invalid(format!(
                    "{} has both Python and Node dependencies; set `dependencies` in [package]",
                    self.dir.display()
                )));
            }
            _ => has(NODE_FILE),
        };
        Ok(if is_node { Language::Node } else { Language::Python })
    }

    fn dependency_file(&self, language: Language) -> Option<PathBuf> {
        let usual: &[&str] = if language == Language::Node { &[NODE_FILE] } else { &PYTHON_FILES };
        match &self.dependencies {
            Some(file) => self.installs().then(|| self.dir.join(file)),
            None => usual.iter().map(|name| self.dir.join(name)).find(|path| path.is_file()),
        }
    }

    /// A secret cannot be read from the cluster, so its value comes from the environment or from
    /// `.env`, or is a placeholder.
    fn import_variables(&self) -> BTreeMap<String, String> {
        // The file is the application's, and may have another syntax.
        let file = crate::env_file::read(&self.dir.join(".env")).unwrap_or_default();
        let secrets = self.secrets.iter().map(|name| {
            let value = std::env::var(name).ok().or_else(|| file.get(name).cloned());
            (name.clone(), value.unwrap_or_else(|| "placeholder".to_owned()))
        });
        self.env.clone().into_iter().chain(secrets).collect()
    }
}

/// Runs an SDK's `describe` in a copy of `files`, so that it sees what a task will see.
fn describe(source: &Source, files: &Files, command: &mut Command) -> anyhow::Result<Value> {
    let copy = tempfile::tempdir().context("cannot create a temporary directory")?;
    let dir = copy.path().canonicalize()?;
    files.copy_to(&dir).context("cannot copy the package to a temporary directory")?;
    let output =
        run(command.args(&source.modules).envs(source.import_variables()).current_dir(&dir))?;
    if !output.status.success() {
        let report = errors(&output).replace(&format!("{}/", dir.display()), "");
        let (at, modules) = (&source.modules_at, source.modules.join(", "));
        return Err(invalid(format!("{at}: cannot load {modules}:\n{report}")));
    }
    serde_json::from_slice(&output.stdout).context("the SDK did not print a list of functions")
}

/// Earlier layers take precedence.
fn merged(layers: [&Files; 3]) -> anyhow::Result<Files> {
    let mut all = Files::default();
    for layer in layers {
        all.merge(layer.clone()).map_err(pack_error)?;
    }
    Ok(all)
}

fn run(command: &mut Command) -> anyhow::Result<Output> {
    command.output().map_err(|error| {
        let program = command.get_program().display();
        invalid(format!("cannot run {program}: {error}. Install it, or add it to PATH"))
    })
}

/// What a failed program reported.
fn errors(output: &Output) -> String {
    match String::from_utf8_lossy(&output.stderr).trim() {
        "" => output.status.to_string(),
        text => text.to_owned(),
    }
}

fn read(path: &Path) -> anyhow::Result<String> {
    let text = crate::text::read_file(path);
    text.map_err(|error| invalid(format!("cannot read {}: {error}", shown(path))))
}

/// Relative to the current directory, if it is inside.
fn shown(path: &Path) -> String {
    let current = std::env::current_dir().unwrap_or_default();
    path.strip_prefix(".")
        .or_else(|_| path.strip_prefix(current))
        .unwrap_or(path)
        .display()
        .to_string()
}

/// `FILE:LINE` of the byte at `offset` in the file's `text`.
fn location(path: &Path, text: &str, offset: usize) -> String {
    let line = text.bytes().take(offset).filter(|byte| *byte == b'\n').count() + 1;
    format!("{}:{line}", shown(path))
}

/// The absolute directory of a file.
fn directory_of(file: &Path) -> anyhow::Result<PathBuf> {
    Ok(std::path::absolute(file)?.with_file_name("").canonicalize()?)
}

fn has_extension(path: &Path, extension: &str) -> bool {
    path.extension() == Some(OsStr::new(extension))
}

fn invalid(why: impl Display) -> anyhow::Error {
    ended(Exit::Usage, why.to_string())
}
