//! Translates what pnpm and Yarn read for npm, and names the settings that npm does not apply.

use std::path::Path;

use bessemer_connection::terminal::warn;
use serde_json::Value;

use super::workspace::Workspace;
use super::{NODE_FILE, document, invalid, read, shown};

const WORKSPACE_FILE: &str = "pnpm-workspace.yaml";
/// They change which code is installed.
const UNAPPLIED: [&str; 3] = ["overrides", "patchedDependencies", "packageExtensions"];

/// The content of `pnpm-workspace.yaml`, if `root` has one.
pub fn settings(root: &Path) -> anyhow::Result<Option<Value>> {
    let path = root.join(WORKSPACE_FILE);
    if !path.is_file() {
        return Ok(None);
    }
    let parsed = serde_norway::from_str(&read(&path)?);
    parsed.map(Some).map_err(|error| invalid(format!("{}: {error}", shown(&path))))
}

pub fn warn_of_unapplied_settings(root: &Path, workspace: Option<&Workspace>) {
    let package = document(&root.join(NODE_FILE));
    let workspace = workspace.map_or(&Value::Null, |workspace| &workspace.pnpm);
    let of_pnpm = UNAPPLIED.iter().flat_map(|key| {
        let in_package = (NODE_FILE, format!("pnpm.{key}"), &package["pnpm"][key]);
        [(WORKSPACE_FILE, (*key).to_owned(), &workspace[key]), in_package]
    });
    let of_others = ["resolutions", "patchedDependencies"]
        .map(|key| (NODE_FILE, key.to_owned(), &package[key]));
    for (file, key, value) in of_pnpm.chain(of_others) {
        if value.as_object().is_some_and(|entries| !entries.is_empty()) {
            warn(&format!(
                "{}: {key} is not applied, because npm installs the dependencies. If tasks need it, \
                 install node_modules yourself, and set dependencies = \"none\"",
                shown(&root.join(file))
            ));
        }
    }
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
            // YAML reads a version such as 2 as a number.
            let text = version
                .as_str()
                .map(str::to_owned)
                .or(version.as_number().map(ToString::to_string));
            return Some((name.to_owned(), text?.into()));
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
