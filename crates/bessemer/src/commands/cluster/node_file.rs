//! A node's generated `bessemer.toml`: its text, and the edits that were made to it since.
//!
//! Invariant: the checksum covers the values except `members`, so neither formatting nor a change
//! of addresses counts as an edit.

use std::path::PathBuf;

use toml::{Table, Value};

use super::files::Entry;
use super::inventory::{CONFIG, Inventory, Node};
use crate::config::{self, Keys, NodeConfig};

const HEADER: &str = "\
# Generated. Change [settings] in inventory.toml and run `bessemer cluster configure`:
# new nodes do not get edits made here. `bessemer node --help` describes all keys.";
const CHECKSUM: &str = "# Checksum: ";
/// Written even at their default, since operators look for them.
const ALWAYS_WRITTEN: [&str; 4] = ["cluster_id", "http_listen", "ops_listen", "peer_listen"];

pub fn entry(path: PathBuf, config: &NodeConfig) -> anyhow::Result<Entry> {
    let mut values = config::shown(config, false)?;
    let defaults = config::shown(&NodeConfig::default(), false)?;
    values.retain(|key, value| *value != defaults[key] || ALWAYS_WRITTEN.contains(&key));
    let mut text = format!("{HEADER}\n{CHECKSUM}{}\n", checksum(values.clone())?);
    for (key, _) in NodeConfig::KEYS {
        match values.get(*key) {
            None => {}
            Some(Value::Array(items)) => {
                let lines: String = items.iter().map(|item| format!("  {item},\n")).collect();
                text += &format!("{key} = [\n{lines}]\n");
            }
            Some(value) => text += &format!("{key} = {value}\n"),
        }
    }
    Ok(Entry::secret(path, text))
}

fn checksum(values: Table) -> anyhow::Result<String> {
    let mut values: Vec<_> = values.into_iter().filter(|(key, _)| key != "members").collect();
    values.sort_by(|one, other| one.0.cmp(&other.0));
    Ok(blake3::hash(&serde_json::to_vec(&values)?).to_hex()[..16].to_owned())
}

/// A node's file, compared with the inventory.
pub struct Comparison {
    pub path: PathBuf,
    /// The configuration by the inventory, with the file's `members`.
    pub wanted: NodeConfig,
    /// The keys in which the file differs from `wanted`.
    pub changed: Vec<String>,
    /// Those of `changed` that may have been edited in the file.
    pub edited: Vec<String>,
}

pub fn compare(inventory: &Inventory, node: &Node) -> anyhow::Result<Comparison> {
    let path = inventory.directory(node).join(CONFIG);
    let found: NodeConfig = config::unchecked(&path, std::iter::empty())?;
    let wanted = NodeConfig { members: found.members.clone(), ..inventory.config(node, &[])? };
    let changed = differing_keys(&found, &wanted)?;
    let text = crate::text::read_file(&path)?;
    let edited = match text.lines().find_map(|line| line.strip_prefix(CHECKSUM)) {
        Some(sum) if sum.trim() == checksum(crate::toml_text::parse(&text)?)? => Vec::new(),
        Some(_) => changed.clone(),
        // Written by 0.2.0, which had no `[settings]`.
        None => {
            let edited = differing_keys(&found, &inventory.base_config(node, &[]))?;
            edited.into_iter().filter(|key| changed.contains(key)).collect()
        }
    };
    Ok(Comparison { path, wanted, changed, edited })
}

fn differing_keys(one: &NodeConfig, other: &NodeConfig) -> anyhow::Result<Vec<String>> {
    let (one, other) = (config::shown(one, false)?, config::shown(other, false)?);
    Ok(one.into_iter().filter(|(key, value)| *value != other[key]).map(|(key, _)| key).collect())
}
