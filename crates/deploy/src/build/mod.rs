//! Builds an application's zip from its source files, its dependencies and the SDK, and asks the
//! SDK for its functions.
//!
//! Invariants: the source directory is only read; the SDK never comes from a registry; equal
//! sources and dependencies give equal bytes, in any directory.

mod cache;
pub mod checks;
#[cfg(test)]
mod fuzz;
mod imports;
mod listing;
mod locks;
pub mod node;
mod node_locks;
mod node_workspace;
mod pins;
mod platform;
mod pnpm;
mod project;
pub mod python;
mod requirements;
pub mod select;
mod tables;
mod wheels;
mod workspace;

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fmt::Display;
use std::fs::File;
use std::io::Seek;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use anyhow::Context;
use bessemer_connection::toml_text;
use bessemer_package::{Files, Item, pack_files};
pub use listing::find_listing;
pub use platform::{check_platform, check_python_version};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::packing::pack_error;
use crate::syntax::requirements::leading_name;
use bessemer_connection::exit::{Exit, ended};
use bessemer_connection::terminal::warn;

/// The value of `Source::dependencies` that installs nothing.
const NO_DEPENDENCIES: &str = "none";
const PYPROJECT: &str = "pyproject.toml";
const PYTHON_FILES: [&str; 2] = ["requirements.txt", PYPROJECT];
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
    /// Python dependencies that need no wheel.
    pub build_from_source: Vec<String>,
    pub exclude: Vec<String>,
    /// Variables that the modules may read at import.
    pub env: BTreeMap<String, String>,
    /// Names of the secrets that the modules may read at import.
    pub secrets: Vec<String>,
}

pub struct Built {
    pub zip: File,
    pub files: Files,
    /// The output of the SDK's `describe`; `None` without modules.
    pub described: Option<Value>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Language {
    Python,
    Node,
}

/// Blocks. Progress and warnings go to standard error.
pub fn build(source: &Source) -> anyhow::Result<Built> {
    let own = select::application(source)?;
    let language = source.language()?;
    let list = source.dependency_file(language);
    source.warn_of_unreadable_env_file();
    let assemble = |list: Option<&Path>| match language {
        Language::Python => python::build(source, list, own.clone()),
        Language::Node => node::build(source, list, own.clone()),
    };
    let (mut files, described) = match source.parent_dependency_file(language, &own) {
        // With more files at the top, that folder would no longer be the task's directory.
        Some(parent) if list.is_none() && source.modules.is_empty() && is_one_folder(&own) => {
            if lists_something(&parent) {
                return Err(invalid(format!(
                    "{} is outside the package's source. Set `dependencies` to it, or to \"none\"",
                    shown(&parent)
                )));
            }
            assemble(None)?
        }
        Some(parent) if list.is_none() => assemble(Some(&parent)).map_err(|error| {
            let parent = shown(&parent);
            invalid(format!("{error:#}\nTo deploy without {parent}, set dependencies = \"none\"."))
        })?,
        _ => assemble(list.as_deref())?,
    };
    let has_sweeper = described.as_ref().is_some_and(|it| it["outbox_sweeper"].is_string());
    let _modules = imports::list_modules(&mut files, &source.modules, has_sweeper)?;
    let mut zip = tempfile::tempfile().context("cannot create a temporary file")?;
    pack_files(&files, &zip).map_err(pack_error)?;
    zip.rewind()?;
    Ok(Built { zip, files, described })
}

impl Source {
    fn installs(&self) -> bool {
        self.dependencies.as_deref() != Some(NO_DEPENDENCIES)
    }

    /// Python for a package that has nothing to install or describe.
    pub fn language(&self) -> anyhow::Result<Language> {
        let has = |name: &str| self.dir.join(name).is_file();
        let given = self.dependencies.as_ref().filter(|_| self.installs());
        let is_node = match (self.language.as_deref(), self.modules.first(), given) {
            (Some("python"), ..) => false,
            (Some("node"), ..) => true,
            (Some(other), ..) => {
                return Err(invalid(format!("language is {other:?}; use \"python\" or \"node\"")));
            }
            (None, Some(module), _) => {
                let is_python = has(&format!("{module}.py"));
                let is_file = NODE_EXTENSIONS.iter().any(|extension| {
                    module.ends_with(&format!(".{extension}"))
                        || (has(&format!("{module}.{extension}")) && !is_python)
                });
                let has_jsx = ["jsx", "tsx"].iter().any(|extension| {
                    (module.ends_with(&format!(".{extension}")) && has(module))
                        || has(&format!("{module}.{extension}"))
                });
                let has_index = has(&format!("{module}/{NODE_FILE}"))
                    || NODE_EXTENSIONS.iter().any(|end| has(&format!("{module}/index.{end}")));
                let is_python = is_python || has(&format!("{module}/__init__.py"));
                is_file || ((has_jsx || has_index) && !is_python)
            }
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
        match (&self.dependencies, language) {
            (Some(file), _) => self.installs().then(|| self.dir.join(file)),
            (None, Language::Node) => Some(self.dir.join(NODE_FILE)).filter(|path| path.is_file()),
            (None, Language::Python) => requirements::find_list(&self.dir),
        }
    }

    /// The dependency file of the project whose `src` directory is packed.
    fn parent_dependency_file(&self, language: Language, own: &Files) -> Option<PathBuf> {
        let has_code = language == Language::Node || own.0.keys().any(|it| has_extension(it, "py"));
        let applies = has_code && self.dependencies.is_none() && self.dir.ends_with("src");
        let dir = self.dir.parent().filter(|_| applies)?.to_owned();
        Source { dir, ..Source::default() }.dependency_file(language)
    }

    fn warn_of_unreadable_env_file(&self) {
        let path = self.dir.join(".env");
        if !self.modules.is_empty()
            && self.secrets.iter().any(|name| std::env::var(name).is_err())
            && path.is_file()
            && let Err(error) = crate::env_file::read(Path::new(&shown(&path)))
        {
            warn(&format!("{error}. The file is ignored, so secrets are placeholders at import"));
        }
    }

    /// A secret cannot be read from the cluster, so its value comes from the environment or from
    /// `.env`, or is a placeholder.
    fn import_variables(&self) -> BTreeMap<String, String> {
        // The file is the application's, and may have another syntax.
        let file = crate::env_file::read(&self.dir.join(".env")).unwrap_or_default();
        let secrets = self.secrets.iter().map(|name| {
            let value = std::env::var(name).ok().or_else(|| file.values.get(name).cloned());
            (name.clone(), value.unwrap_or_else(|| "placeholder".to_owned()))
        });
        self.env.clone().into_iter().chain(secrets).collect()
    }
}

fn lists_something(list: &Path) -> bool {
    match list.ends_with(NODE_FILE) {
        true => document(list)["dependencies"].as_object().is_some_and(|all| !all.is_empty()),
        false => !requirements::Requirements::read(list).is_ok_and(|wanted| wanted.is_empty()),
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
    serde_json::from_slice(find_listing(&output.stdout))
        .context("the SDK did not print a list of functions")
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

pub fn read(path: &Path) -> anyhow::Result<String> {
    let text = bessemer_connection::text::read_file(path);
    text.map_err(|error| invalid(format!("cannot read {}: {error}", shown(path))))
}

fn parse_json(path: &Path, text: &str) -> anyhow::Result<Value> {
    serde_json::from_str(text)
        .map_err(|error| invalid(format!("{}:{}: {error}", shown(path), error.line())))
}

fn parse_toml<T: DeserializeOwned>(path: &Path, text: &str) -> anyhow::Result<T> {
    toml_text::parse(text).map_err(|error| {
        let at = location(path, text, error.span().map_or(0, |span| span.start));
        invalid(format!("{at}: {}", error.message()))
    })
}

/// A JSON or TOML file. Null if it is missing or invalid, which its own tool or `Workspace` reports.
pub fn document(path: &Path) -> Value {
    let parse =
        |text: String| serde_json::from_str(&text).or_else(|_| toml_text::parse(&text)).ok();
    read(path).ok().and_then(parse).unwrap_or_default()
}

/// Whether `path` is a file, a link or a directory.
fn has_path(files: &Files, path: &Path) -> bool {
    files.0.range(path.to_owned()..).next().is_some_and(|next| next.0.starts_with(path))
}

fn is_one_folder(files: &Files) -> bool {
    let top = files.0.keys().next().and_then(|name| name.iter().next()).map(Path::new);
    top.is_some_and(|top| files.0.keys().all(|name| name.starts_with(top) && name.as_path() != top))
}

/// The link `name` to `target`. Both are paths from the top of the package.
fn link(name: &Path, target: &Path) -> Item {
    Item::Link(name.iter().skip(1).map(|_| Path::new("..")).chain([target]).collect())
}

/// The versions of the Python distributions in `files`, by normalized name.
fn distributions(files: &Files) -> BTreeMap<String, String> {
    let mut found = Vec::from_iter(files.0.keys().filter(|path| path.ends_with("METADATA")));
    // A copy that another distribution vendors does not replace the one at the top.
    found.sort_by_key(|path| std::cmp::Reverse(path.iter().count()));
    let dirs = found.into_iter().filter_map(|path| path.parent()?.file_name()?.to_str());
    let names = dirs.filter_map(|dir| dir.strip_suffix(".dist-info")?.rsplit_once('-'));
    names.map(|(name, version)| (leading_name(name), version.to_owned())).collect()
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

pub fn invalid(why: impl Display) -> anyhow::Error {
    ended(Exit::Usage, why.to_string())
}
