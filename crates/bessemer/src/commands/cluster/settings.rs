//! The configuration keys in an inventory: `[settings]` for all nodes, `[nodes.settings]` for one.
//!
//! Invariant: no file that a setting names is read, because those are on the nodes' machines.

use std::path::PathBuf;

use toml::{Table, Value};

use super::usage;
use crate::config::{self, Keys, NodeConfig};

/// Keys that must match the certificates and the other generated files.
const GENERATED: [&str; 5] = ["node_id", "cluster_id", "groups", "members", "admin_token"];
/// Keys whose value no two hosts can share.
const ADVERTISED: [&str; 2] = ["http_advertise", "peer_advertise"];

/// Reads the argument of `--set`.
pub fn parse(text: &str) -> anyhow::Result<(String, Value)> {
    let (key, value) = text.split_once('=').ok_or_else(|| usage("--set takes KEY=VALUE"))?;
    let unknown = || Err("unknown key; `bessemer node --help` lists all keys".to_owned());
    let value = NodeConfig::parse(key, value).unwrap_or_else(unknown);
    Ok((key.to_owned(), value.map_err(|why| usage(format!("--set {key}: {why}")))?))
}

/// Whether the value is an address of the node's host.
pub fn is_host_address(key: &str, value: &Value) -> bool {
    let address = value.as_str().and_then(|text| text.parse::<std::net::SocketAddr>().ok());
    ADVERTISED.contains(&key) || address.is_some_and(|it| !it.ip().is_unspecified())
}

/// Names the official images if `settings` turn containers on and name none.
pub fn add_images(settings: &mut Table, registry: Option<&str>) {
    if settings.get("container_engine").and_then(Value::as_str).is_some_and(|it| !it.is_empty()) {
        settings.entry("container_images").or_insert(config::images::official(registry).into());
    }
}

/// `base`, overridden by `shared` and then by `own`.
pub fn apply(base: &NodeConfig, shared: &Table, own: &Table) -> anyhow::Result<NodeConfig> {
    let invalid = |why: String| usage(format!("in the settings of node {}: {why}", base.node_id));
    if let Some(key) = ADVERTISED.iter().find(|key| shared.contains_key(**key)) {
        return Err(invalid(format!("nodes cannot share {key}. Set it under [nodes.settings]")));
    }
    let mut settings = Table::new();
    for (key, value) in shared.iter().chain(own) {
        if GENERATED.contains(&key.as_str()) {
            return Err(invalid(format!("{key} is generated, and cannot be set. Remove it")));
        }
        if !NodeConfig::KEYS.iter().any(|(known, _)| known == key) {
            return Err(invalid(format!("unknown key {key}; `bessemer node --help` lists all")));
        }
        NodeConfig::fits(key, value).map_err(invalid)?;
        settings.insert(key.clone(), value.clone());
    }
    add_images(&mut settings, None);
    let has_policy =
        settings.keys().any(|key| key.starts_with("push_") || key.starts_with("egress_"));
    let mut values = config::shown(base, false)?;
    values.extend(settings);
    let config: NodeConfig = values.try_into()?;
    config::check(&config).map_err(invalid)?;
    if has_policy {
        let offline = NodeConfig { push_ca_file: PathBuf::new(), ..config.clone() };
        offline.outbound(0).map_err(invalid)?;
    }
    let (oidc_ca_file, oidc_client_secret_file) = Default::default();
    let offline = NodeConfig { oidc_ca_file, oidc_client_secret_file, ..config.clone() };
    offline.identity_provider().map_err(invalid)?;
    Ok(config)
}
