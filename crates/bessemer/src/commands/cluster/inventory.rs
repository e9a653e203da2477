//! What `cluster init` decided, kept in its output directory, and the node configurations that
//! follow from it.
//!
//! Invariant: a node stays listed after it has left the cluster, so that its id is never reused.

use std::fs::File;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use anyhow::Context;
use serde::{Deserialize, Serialize};

use super::files::{self, Entry};
use super::host::Host;
use super::usage;
use crate::config::{self, Keys, MemberConfig, NodeConfig};

const INVENTORY: &str = "inventory.toml";
pub const CONFIG: &str = "bessemer.toml";
/// The CAs to trust: two during a rotation.
pub const TRUSTED: &str = "ca.pem";
/// The CA that signs new certificates.
pub const ISSUER: &str = "issuer.pem";
pub const CA_KEY: &str = "ca.key";
pub const NODE_CERT: &str = "node.pem";
pub const NODE_KEY: &str = "node.key";
pub const ADMIN_TOKEN: &str = "admin.token";
pub const ENCRYPTION_KEY: &str = "encryption.key";
/// Written even at their default, since operators look for them.
const ALWAYS_WRITTEN: [&str; 4] = ["cluster_id", "http_listen", "ops_listen", "peer_listen"];

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Inventory {
    /// The output directory, as an absolute path.
    #[serde(skip)]
    pub root: PathBuf,
    pub cluster_id: String,
    pub groups: usize,
    /// Where a node's files are on its machine; `None` if they stay in the output directory.
    pub install_dir: Option<PathBuf>,
    /// Without `install_dir`, the parent of the nodes' data directories.
    pub data_dir: Option<PathBuf>,
    pub listen: Option<IpAddr>,
    pub http_port: u16,
    pub peer_port: u16,
    pub ops_port: u16,
    /// Names in every certificate besides the node's host.
    pub names: Vec<Host>,
    pub days: u16,
    pub task_user: String,
    pub container_engine: String,
    pub runner_slots: u32,
    pub nodes: Vec<Node>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Node {
    pub id: u64,
    pub host: Host,
}

impl Inventory {
    /// Reads the inventory in `out`, and locks the directory until the file is dropped.
    pub fn open(out: &Path) -> anyhow::Result<(Inventory, File)> {
        let root = std::path::absolute(out).context("cannot resolve --out")?;
        let path = root.join(INVENTORY);
        let unreadable = |why: String| {
            usage(format!(
                "cannot read {}: {why}. Set --out to the directory that `bessemer cluster init` \
                 wrote",
                path.display()
            ))
        };
        path.metadata().map_err(|error| unreadable(error.to_string()))?;
        let lock = files::lock(&root)?;
        let text = crate::text::read_file(&path).map_err(|error| unreadable(error.to_string()))?;
        let inventory = toml::from_str(&text).map_err(|e| unreadable(config::one_line(&e)))?;
        Ok((Inventory { root, ..inventory }, lock))
    }

    pub fn entry(&self) -> anyhow::Result<Entry> {
        let header = "# Read by `bessemer cluster add-node` and `bessemer cluster renew`.";
        let text = toml::to_string(self).context("paths must be UTF-8")?;
        Ok(Entry::secret(self.root.join(INVENTORY), format!("{header}\n{text}")))
    }

    pub fn node(&self, id: u64) -> anyhow::Result<&Node> {
        self.nodes.iter().find(|node| node.id == id).ok_or_else(|| {
            let ids: Vec<u64> = self.nodes.iter().map(|node| node.id).collect();
            usage(format!("{} has no node {id}; its nodes are {ids:?}", self.root.display()))
        })
    }

    /// The nodes that have a directory. The operator deletes that of a node that has left.
    pub fn present(&self) -> Vec<&Node> {
        self.nodes.iter().filter(|node| self.directory(node).exists()).collect()
    }

    /// Where the node's files are written.
    pub fn directory(&self, node: &Node) -> PathBuf {
        self.root.join(format!("node-{}", node.id))
    }

    /// Where the node reads its files.
    pub fn installed(&self, node: &Node) -> PathBuf {
        self.install_dir.clone().unwrap_or_else(|| self.directory(node))
    }

    pub fn member(&self, node: &Node) -> MemberConfig {
        let [peer, http] = [self.peer_port, self.http_port].map(|port| node.host.with_port(port));
        MemberConfig { id: node.id, peer, http }
    }

    pub fn url(&self, node: &Node) -> String {
        format!("https://{}", self.member(node).http)
    }

    pub fn data_dir(&self, node: &Node) -> PathBuf {
        match (&self.data_dir, &self.install_dir) {
            (Some(data_dir), Some(_)) => data_dir.clone(),
            (Some(parent), None) => parent.join(format!("node-{}", node.id)),
            (None, Some(_)) => PathBuf::from("/var/lib/bessemer"),
            (None, None) => self.directory(node).join("data"),
        }
    }

    /// The node's configuration file. `members` is empty for a node that joins later.
    pub fn config(&self, node: &Node, members: &[Node]) -> anyhow::Result<String> {
        let (installed, own) = (self.installed(node), self.member(node));
        let listen = self.listen.unwrap_or_else(|| node.host.listen_address());
        let ops = node.host.loopback().unwrap_or(Ipv4Addr::LOCALHOST.into());
        let config = NodeConfig {
            node_id: node.id,
            cluster_id: self.cluster_id.clone(),
            groups: self.groups,
            data_dir: self.data_dir(node),
            http_listen: SocketAddr::new(listen, self.http_port),
            ops_listen: SocketAddr::new(ops, self.ops_port),
            peer_listen: SocketAddr::new(listen, self.peer_port),
            http_advertise: own.http,
            peer_advertise: own.peer,
            tls_cert_file: installed.join(NODE_CERT),
            tls_key_file: installed.join(NODE_KEY),
            tls_ca_file: installed.join(TRUSTED),
            peer_tls_cert_file: installed.join(NODE_CERT),
            peer_tls_key_file: installed.join(NODE_KEY),
            peer_tls_ca_file: installed.join(TRUSTED),
            members: members.iter().map(|member| self.member(member)).collect(),
            admin_token_file: installed.join(ADMIN_TOKEN),
            encryption_key_file: installed.join(ENCRYPTION_KEY),
            runner_slots: self.runner_slots,
            container_engine: self.container_engine.clone(),
            task_user: self.task_user.clone(),
            ..NodeConfig::default()
        };
        config::check(&config).map_err(usage)?;
        let values = config::shown(&config, true)?;
        let defaults = config::shown(&NodeConfig::default(), true)?;
        let mut text = "# `bessemer node --help` describes these keys and all others.\n".to_owned();
        for (key, _) in NodeConfig::KEYS {
            match &values[*key] {
                value if *value == defaults[*key] && !ALWAYS_WRITTEN.contains(key) => {}
                toml::Value::Array(items) => {
                    let lines: String = items.iter().map(|item| format!("  {item},\n")).collect();
                    text += &format!("{key} = [\n{lines}]\n");
                }
                value => text += &format!("{key} = {value}\n"),
            }
        }
        Ok(text)
    }
}
