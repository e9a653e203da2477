//! Translates the settings of pnpm, Yarn and Bun for npm, and refuses those that it cannot apply.

use std::path::Path;

use serde_json::Value;

use super::node_locks::{OWN_INSTALL, entries, split_name, text_of};
use super::workspace::Workspace;
use super::{NODE_FILE, document, invalid, read, shown};

const WORKSPACE_FILE: &str = "pnpm-workspace.yaml";
const YARN_FILE: &str = ".yarnrc.yml";

/// The content of `pnpm-workspace.yaml`, if `root` has one.
pub fn settings(root: &Path) -> anyhow::Result<Option<Value>> {
    let path = root.join(WORKSPACE_FILE);
    if !path.is_file() {
        return Ok(None);
    }
    let parsed = serde_norway::from_str(&read(&path)?);
    parsed.map(Some).map_err(|error| invalid(format!("{}: {error}", shown(&path))))
}

/// The overrides of a project without a lock file, as the range for each name.
pub fn overrides(root: &Path, settings: &Value) -> anyhow::Result<Vec<(String, String)>> {
    let package = document(&root.join(NODE_FILE));
    let mut all = Vec::new();
    for (file, table) in [
        (NODE_FILE, &package["resolutions"]),
        (NODE_FILE, &package["pnpm"]["overrides"]),
        (WORKSPACE_FILE, &settings["overrides"]),
    ] {
        for (key, value) in entries(table) {
            let name = key.trim_start_matches("**/");
            let is_name = split_name(name).1.is_empty()
                && !name.contains('>')
                && name.matches('/').count() == usize::from(name.starts_with('@'));
            let range = text_of(value).filter(|range| {
                is_name
                    && range != "-"
                    && (range.starts_with("npm:") || !range.contains([':', '$']))
            });
            let Some(range) = range else {
                return Err(invalid(format!(
                    "{}: the override {key} needs a lock file. Create it with your package \
                     manager, or {OWN_INSTALL}",
                    shown(&root.join(file))
                )));
            };
            all.push((name.to_owned(), range));
        }
    }
    Ok(all)
}

/// Fails if a setting changes a package that `is_installed`, in a way that npm cannot.
/// A lock file of pnpm reflects its `packageExtensions`.
pub fn refuse_changes(
    root: &Path,
    settings: &Value,
    is_locked: bool,
    is_installed: impl Fn(&str) -> bool,
) -> anyhow::Result<()> {
    let (patches, extensions) = ("patchedDependencies", "packageExtensions");
    let package = document(&root.join(NODE_FILE));
    let yarn = read(&root.join(YARN_FILE)).ok().and_then(|it| serde_norway::from_str(&it).ok());
    let yarn: Value = yarn.unwrap_or_default();
    let mut tables = vec![
        (NODE_FILE, patches, &package),
        (NODE_FILE, patches, &package["pnpm"]),
        (WORKSPACE_FILE, patches, settings),
        (YARN_FILE, extensions, &yarn),
    ];
    if !is_locked {
        tables.push((NODE_FILE, extensions, &package["pnpm"]));
        tables.push((WORKSPACE_FILE, extensions, settings));
    }
    for (file, key, table) in tables {
        for (selector, change) in entries(&table[key]) {
            let name = split_name(selector).0;
            if (key == patches || change.get("dependencies").is_some()) && is_installed(name) {
                return Err(invalid(format!(
                    "{}: npm cannot apply {key} to {name}. Remove that entry, or {OWN_INSTALL}",
                    shown(&root.join(file))
                )));
            }
        }
    }
    Ok(())
}

impl Workspace {
    /// The package and the version that a dependency of the package in `dir` stands for, if it is
    /// an entry of a catalog or a member. A member may have another name than the dependency.
    pub fn resolve(&self, dir: &Path, name: &str, spec: &Value) -> Option<(String, Value)> {
        let spec = spec.as_str()?;
        if let Some(catalog) = spec.strip_prefix("catalog:") {
            let (settings, is_default) = (&self.pnpm, ["", "default"].contains(&catalog));
            let named = &settings["catalogs"][if is_default { "default" } else { catalog }][name];
            let version =
                if is_default && named.is_null() { &settings["catalog"][name] } else { named };
            return Some((name.to_owned(), text_of(version)?.into()));
        }
        let target = spec.strip_prefix("workspace:")?;
        let by_path = dir.join(target).canonicalize().ok().filter(|_| target.starts_with('.'));
        let wanted = target.rsplit_once('@').map_or(name, |(member, _)| member);
        let mut members = self.members.iter();
        let (member, _) = members.find(|(member, place)| {
            by_path.as_ref().map_or(*member == wanted, |it| it == *place)
        })?;
        Some((member.clone(), "*".into()))
    }
}
