//! The files that a node's settings name, and that the operator has to supply.
//!
//! Invariant: none of them is read, because they are on the nodes' machines.

use std::path::{Path, PathBuf};

use serde::Serialize;

use super::inventory::{
    ADMIN_TOKEN, ENCRYPTION_KEY, Inventory, NODE_CERT, NODE_KEY, Node, TRUSTED,
};
use crate::config;

/// The files in a node's directory that a setting can name.
const GENERATED: [&str; 5] = [NODE_CERT, NODE_KEY, TRUSTED, ADMIN_TOKEN, ENCRYPTION_KEY];
/// Keys with a path that the node creates by itself.
const OUTPUT_KEYS: [&str; 2] = ["data_dir", "log_file"];

/// A file or directory that a node reads, and that its generated directory lacks.
#[derive(PartialEq, Eq, Serialize)]
pub struct MissingFile {
    /// The configuration key that names it.
    pub key: String,
    /// As the configuration has it.
    pub path: PathBuf,
}

/// What the directory of `node` lacks. A key names a path if it ends in `_file` or `_dir`.
pub fn missing(inventory: &Inventory, node: &Node) -> anyhow::Result<Vec<MissingFile>> {
    let generated = GENERATED.map(|name| inventory.installed(node).join(name));
    let is_input = |key: &str| {
        (key.ends_with("_file") || key.ends_with("_dir")) && !OUTPUT_KEYS.contains(&key)
    };
    let values = config::shown(&inventory.config(node, &[])?, false)?;
    let named = values.into_iter().filter(|(key, _)| is_input(key)).filter_map(|(key, value)| {
        let path = Path::new(value.as_str().filter(|text| !text.is_empty())?);
        Some(MissingFile { key, path: path.to_owned() })
    });
    Ok(named.filter(|file| !generated.contains(&file.path)).collect())
}
