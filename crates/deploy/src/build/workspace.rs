//! Finds the uv or npm workspace of a project. It needs neither tool, which may be missing.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use globset::Glob;
use serde_json::Value;

use super::{NODE_FILE, PYPROJECT, document, pnpm};
use crate::syntax::requirements::leading_name;

/// All paths are canonical.
#[derive(Clone)]
pub struct Workspace {
    pub root: PathBuf,
    /// Directories by package name.
    pub members: BTreeMap<String, PathBuf>,
}

impl Workspace {
    /// The uv workspace that has `dir` as its root or as a member.
    pub fn of_python(dir: &Path) -> Option<Workspace> {
        dir.ancestors().find_map(|root| {
            let project = document(&root.join(PYPROJECT));
            let table = project.pointer("/tool/uv/workspace")?;
            let excluded = strings(&table["exclude"]).map(|pattern| format!("!{pattern}"));
            let patterns = strings(&table["members"]).chain(excluded).chain([".".to_owned()]);
            Workspace::containing(dir, root, patterns, |member| {
                document(&member.join(PYPROJECT))["project"]["name"].as_str().map(leading_name)
            })
        })
    }

    /// The npm, Yarn or pnpm workspace that has `dir` as its root or as a member.
    pub fn of_node(dir: &Path) -> Option<Workspace> {
        dir.ancestors().find_map(|root| {
            let patterns = match document(&root.join(NODE_FILE)).get("workspaces") {
                Some(list) => strings(list.get("packages").unwrap_or(list)).collect(),
                None => strings(&pnpm::settings(root)?["packages"]).collect::<Vec<_>>(),
            };
            Workspace::containing(dir, root, patterns.into_iter(), |member| {
                let package = document(&member.join(NODE_FILE));
                let name = package["name"].as_str().or(member.file_name()?.to_str())?;
                (package.is_object() && member != root).then(|| name.to_owned())
            })
        })
    }

    fn containing(
        dir: &Path,
        root: &Path,
        patterns: impl Iterator<Item = String>,
        name_of: impl Fn(&Path) -> Option<String>,
    ) -> Option<Workspace> {
        let mut dirs = BTreeSet::new();
        for pattern in patterns {
            let found = expand(root, &Vec::from_iter(pattern.trim_start_matches('!').split('/')));
            match pattern.starts_with('!') {
                true => dirs.retain(|dir| !found.contains(dir)),
                false => dirs.extend(found),
            }
        }
        (dir == root || dirs.contains(dir)).then(|| {
            let members = dirs.into_iter().filter_map(|dir| Some((name_of(&dir)?, dir))).collect();
            Workspace { root: root.to_owned(), members }
        })
    }
}

fn strings(list: &Value) -> impl Iterator<Item = String> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned)
}

/// The directories that match the components of a glob pattern.
fn expand(dir: &Path, parts: &[&str]) -> Vec<PathBuf> {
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
