//! Gives a job's hooks what they inherit from it, whether its source or the manifest sets that.
//!
//! Invariant: a setting of the hook's own, in its source or in the manifest, takes precedence.

use serde_json::{Map, Value};

use super::codes::{Function, as_manifest};
use super::document::Node;

/// The settings that an SDK's hook sets. The hook of `ingest` is named `ingest.on_failure`.
pub(super) const HOOKS: [&str; 2] = ["on_failure", "on_cancel"];

/// A hook runs where its job runs, and its copy of the arguments is kept no longer than theirs.
const INHERITED: [&str; 9] = [
    "allow",
    "secrets",
    "memory_mib",
    "cpus",
    "disk_mib",
    "shm_mib",
    "volumes",
    "keep_successes",
    "keep_failures",
];

/// The layer that `hook` gets from its job's table in `overrides`, which is the manifest's
/// `[functions]`. It is empty if the function is not a hook of one of `all`.
pub(super) fn inherited(hook: &Function, all: &[Function], overrides: &Node) -> Node {
    let mut layer = Node::default();
    let Some((name, key)) = hook.name.rsplit_once('.').filter(|it| HOOKS.contains(&it.1)) else {
        return layer;
    };
    let destination = Value::from(format!("code:{}", hook.name));
    let is_job = |it: &&Function| it.name == name && it.settings.get(key) == Some(&destination);
    let Some(job) = all.iter().find(is_job) else { return layer };
    let table = overrides.get(name);
    let [own, of_job] = [hook, job].map(|it| as_manifest(it.settings.clone()));
    layer = Node::from_json(&table.at, Map::new().into());
    // The SDK has copied the job's values to the hook, so only another value is the hook's own.
    let inherits = |key: &str| own[key].is_null() || own[key] == of_job[key];
    for (key, value) in &table.entries {
        if INHERITED.contains(&key.as_str()) && inherits(key) {
            layer.entries.insert(key.clone(), value.clone());
        } else if key == "aliases" {
            let (_, kind) = hook.name.split_at(name.len());
            let aliases = table.list(key).into_iter().map(|alias| format!("{alias}{kind}"));
            layer.entries.insert(key.clone(), Node::from_json(&value.at, aliases.collect()));
        }
    }
    layer
}
