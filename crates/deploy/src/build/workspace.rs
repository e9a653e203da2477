//! Finds the uv or npm workspace of a project. It needs neither tool, which may be missing.
//!
//! An invalid file that defines a workspace or a member is an error. If it were skipped, a dependency
//! on a member would fetch the package of the same name from a registry.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use globset::Glob;
use serde_json::Value;

use super::{NODE_FILE, PYPROJECT, parse_json, parse_toml, pnpm, read};
use crate::syntax::requirements::leading_name;

/// All paths are canonical.
#[derive(Clone)]
pub struct Workspace {
    pub root: PathBuf,
    /// Directories by package name.
    pub members: BTreeMap<String, PathBuf>,
    /// The content of `pnpm-workspace.yaml`, or null.
    pub pnpm: Value,
}

type Parser = fn(&Path, &str) -> anyhow::Result<Value>;

impl Workspace {
    /// The uv workspace that has `dir` as its root or as a member.
    pub fn of_python(dir: &Path) -> anyhow::Result<Option<Workspace>> {
        for root in dir.ancestors() {
            let project = root_document(&root.join(PYPROJECT), parse_toml)?;
            let Some(table) = project.pointer("/tool/uv/workspace") else { continue };
            let excluded = strings(&table["exclude"]).map(|pattern| format!("!{pattern}"));
            let patterns = strings(&table["members"]).chain(excluded).chain([".".to_owned()]);
            let found = Workspace::containing(dir, root, patterns, |member| {
                let project = member_document(&member.join(PYPROJECT), parse_toml)?;
                Ok(project["project"]["name"].as_str().map(leading_name))
            })?;
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    /// The npm, Yarn or pnpm workspace that has `dir` as its root or as a member.
    pub fn of_node(dir: &Path) -> anyhow::Result<Option<Workspace>> {
        for root in dir.ancestors() {
            let package = root_document(&root.join(NODE_FILE), parse_json)?;
            let pnpm = pnpm::settings(root)?;
            let list = match (package.get("workspaces"), &pnpm) {
                (Some(list), _) => list.get("packages").unwrap_or(list),
                (None, Some(settings)) => &settings["packages"],
                (None, None) => continue,
            };
            let found = Workspace::containing(dir, root, strings(list), |member| {
                let package = member_document(&member.join(NODE_FILE), parse_json)?;
                let name = package["name"].as_str().or_else(|| member.file_name()?.to_str());
                Ok(name.filter(|_| package.is_object() && member != root).map(str::to_owned))
            })?;
            if let Some(workspace) = found {
                return Ok(Some(Workspace { pnpm: pnpm.unwrap_or_default(), ..workspace }));
            }
        }
        Ok(None)
    }

    fn containing(
        dir: &Path,
        root: &Path,
        patterns: impl Iterator<Item = String>,
        name_of: impl Fn(&Path) -> anyhow::Result<Option<String>>,
    ) -> anyhow::Result<Option<Workspace>> {
        let mut dirs = BTreeSet::new();
        for pattern in patterns {
            let found = expand(root, &Vec::from_iter(pattern.trim_start_matches('!').split('/')));
            match pattern.starts_with('!') {
                true => dirs.retain(|dir| !found.contains(dir)),
                false => dirs.extend(found),
            }
        }
        if dir != root && !dirs.contains(dir) {
            return Ok(None);
        }
        let mut members = BTreeMap::new();
        for member in dirs {
            members.extend(name_of(&member)?.map(|name| (name, member)));
        }
        Ok(Some(Workspace { root: root.to_owned(), members, pnpm: Value::Null }))
    }
}

/// The file of a possible root. It is null unless it mentions a workspace, so that a stray file in a
/// parent directory cannot stop a deploy.
fn root_document(path: &Path, parse: Parser) -> anyhow::Result<Value> {
    match read(path) {
        Ok(text) if text.contains("workspace") => parse(path, &text),
        _ => Ok(Value::Null),
    }
}

/// Null if the file is missing, because a pattern can also match directories that are not members.
fn member_document(path: &Path, parse: Parser) -> anyhow::Result<Value> {
    if path.is_file() { parse(path, &read(path)?) } else { Ok(Value::Null) }
}

fn strings(list: &Value) -> impl Iterator<Item = String> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned)
}

/// The directories that match the components of a glob pattern.
fn expand(dir: &Path, parts: &[&str]) -> Vec<PathBuf> {
    // No real workspace has so many components, and each takes a frame of the stack.
    const PARTS_MAX: usize = 128;
    if parts.len() > PARTS_MAX {
        return Vec::new();
    }
    let [part, rest @ ..] = parts else { return Vec::from_iter(dir.canonicalize().ok()) };
    let Some(glob) = Glob::new(part).ok().filter(|_| part.contains(['*', '?', '[', '{'])) else {
        return expand(&dir.join(part), rest);
    };
    let (glob, is_deep) = (glob.compile_matcher(), *part == "**");
    let mut found = if is_deep { expand(dir, rest) } else { Vec::new() };
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let (name, path) = (entry.file_name(), entry.path());
        let is_hidden = name == "node_modules" || name.as_encoded_bytes().starts_with(b".");
        if !is_hidden && path.is_dir() && glob.is_match(&name) {
            // A link could form a cycle.
            found.extend(expand(&path, if is_deep && !path.is_symlink() { parts } else { rest }));
        }
    }
    found
}
