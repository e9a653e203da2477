//! What `cluster init` decided, kept in its output directory, and the node configurations that
//! follow from it.
//!
//! Invariant: a node stays listed after it has left the cluster, so that its id is never reused.

use std::collections::BTreeMap;
use std::fs::File;
use std::iter::successors;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use anyhow::Context;
use serde::{Deserialize, Serialize};
use toml::Table;

use super::files::{self, Entry};
use super::host::Host;
use super::{settings, usage};
use crate::config::{self, MemberConfig, NodeConfig};

pub const INVENTORY: &str = "inventory.toml";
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
const HEADER: &str = "\
# [settings] has the configuration keys of all nodes; [nodes.settings] below a node overrides them.
# After a change, run `bessemer cluster configure`. `add-node` and `renew` also read this file.";

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Inventory {
    /// The output directory, as an absolute path.
    #[serde(skip)]
    pub root: PathBuf,
    /// The file as it was read; empty for a new inventory.
    #[serde(skip)]
    pub text: String,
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
    /// Like the next two, only in inventories of 0.2.0. `settings` overrides it.
    pub task_user: Option<String>,
    pub container_engine: Option<String>,
    pub runner_slots: Option<u32>,
    /// Configuration keys of all nodes.
    #[serde(default)]
    pub settings: Table,
    pub nodes: Vec<Node>,
    #[serde(flatten)]
    pub unknown: Table,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Node {
    pub id: u64,
    pub host: Host,
    /// The node whose place it took.
    pub replaces: Option<u64>,
    /// Configuration keys of this node, which override the shared ones.
    #[serde(default, skip_serializing_if = "Table::is_empty")]
    pub settings: Table,
    #[serde(flatten)]
    unknown: Table,
}

impl Node {
    pub fn new(id: u64, host: &Host) -> Node {
        Node {
            id,
            host: host.clone(),
            replaces: None,
            settings: Table::new(),
            unknown: Table::new(),
        }
    }

    /// A node in the place of `old`, with its settings except for the addresses of another host.
    pub fn replacing(id: u64, host: &Host, old: &Node) -> Node {
        let mut settings = old.settings.clone();
        if !old.host.is_same(host) {
            settings.retain(|key, value| !settings::is_host_address(key, value));
        }
        Node { replaces: Some(old.id), settings, ..Node::new(id, host) }
    }
}

impl Inventory {
    /// Reads the inventory in `out`, and locks the directory until the file is dropped.
    pub fn open(out: &Path) -> anyhow::Result<(Inventory, File)> {
        Inventory::open_as("--out", out)
    }

    /// As `open`, for the directory that `option` names.
    pub fn open_as(option: &str, out: &Path) -> anyhow::Result<(Inventory, File)> {
        let root = std::path::absolute(out).with_context(|| format!("cannot resolve {option}"))?;
        let path = root.join(INVENTORY);
        let unreadable = |why: String| {
            usage(format!(
                "cannot read {}: {why}. Set {option} to the directory that `bessemer cluster \
                 init` wrote",
                path.display()
            ))
        };
        path.metadata().map_err(|error| unreadable(error.to_string()))?;
        let lock = files::lock(&root)?;
        let text = crate::text::read_file(&path).map_err(|error| unreadable(error.to_string()))?;
        let inventory: Inventory = crate::toml_text::parse(&text).map_err(|error| {
            let before = text.bytes().take(error.span().map_or(0, |span| span.start));
            let line = 1 + before.filter(|byte| *byte == b'\n').count();
            let why = config::one_line(&error);
            usage(format!("cannot read {} at line {line}: {why}", path.display()))
        })?;
        let of_nodes = inventory.nodes.iter().flat_map(|node| node.unknown.keys());
        for key in inventory.unknown.keys().chain(of_nodes) {
            eprintln!(
                "warning: ignoring {key} in {INVENTORY}. Put configuration keys under [settings] \
                 or [nodes.settings]"
            );
        }
        Ok((Inventory { root, text, ..inventory }, lock))
    }

    pub fn entry(&self) -> anyhow::Result<Entry> {
        let text = toml::to_string_pretty(self).context("paths must be UTF-8")?;
        Ok(Entry::secret(self.root.join(INVENTORY), format!("{HEADER}\n{text}")))
    }

    /// The file with more nodes. It keeps the comments of `text`, unless `nodes` is an inline array.
    pub fn entry_with(mut self, nodes: Vec<Node>) -> anyhow::Result<Entry> {
        let mut text = self.text.clone();
        for node in &nodes {
            let added = toml::to_string(&BTreeMap::from([("nodes", [node])]))?;
            text = format!("{}\n\n{added}", text.trim_end());
        }
        if !self.text.is_empty() && text.parse::<Table>().is_ok() {
            return Ok(Entry::secret(self.root.join(INVENTORY), text));
        }
        self.nodes.extend(nodes);
        self.entry()
    }

    fn setting<'a>(&'a self, node: &'a Node, key: &str) -> Option<&'a str> {
        node.settings.get(key).or(self.settings.get(key))?.as_str().filter(|it| !it.is_empty())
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

    /// The present nodes, except those that a present node has replaced or whose host it has taken.
    pub fn current(&self) -> Vec<&Node> {
        let present = self.present();
        let is_replaced = |old: &Node, (index, new): (usize, &&Node)| {
            let before = |node: &&Node| self.node(node.replaces?).ok();
            let mut chain = successors(before(new), before).take(self.nodes.len());
            let is_earlier = present[..index].iter().any(|node| node.id == old.id);
            (is_earlier && new.host.is_same(&old.host)) || chain.any(|node| node.id == old.id)
        };
        let is_current = |old: &&Node| !present.iter().enumerate().any(|new| is_replaced(old, new));
        present.iter().copied().filter(is_current).collect()
    }

    /// The id above all that were ever given.
    pub fn next_id(&self) -> u64 {
        self.nodes.iter().map(|node| node.id).max().unwrap_or(0).saturating_add(1)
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
        let both = [
            ("peer_advertise", "peer_listen", self.peer_port),
            ("http_advertise", "http_listen", self.http_port),
        ];
        let [peer, http] = both.map(|(advertise, listen, port)| {
            let listen = self.setting(node, listen).and_then(|it| it.parse::<SocketAddr>().ok());
            let port = listen.map_or(port, |address| address.port());
            self.setting(node, advertise).map_or_else(|| node.host.with_port(port), str::to_owned)
        });
        MemberConfig { id: node.id, peer, http }
    }

    pub fn url(&self, node: &Node) -> String {
        format!("https://{}", self.member(node).http)
    }

    pub fn data_dir(&self, node: &Node) -> PathBuf {
        if let Some(given) = self.setting(node, "data_dir") {
            return given.into();
        }
        match (&self.data_dir, &self.install_dir) {
            (Some(data_dir), Some(_)) => data_dir.clone(),
            (Some(parent), None) => parent.join(format!("node-{}", node.id)),
            (None, Some(_)) => PathBuf::from("/var/lib/bessemer"),
            (None, None) => self.directory(node).join("data"),
        }
    }

    /// The node's configuration. `members` is empty for a node that joins later.
    pub fn config(&self, node: &Node, members: &[Node]) -> anyhow::Result<NodeConfig> {
        settings::apply(&self.base_config(node, members), &self.settings, &node.settings)
    }

    /// The configuration that the settings override.
    pub fn base_config(&self, node: &Node, members: &[Node]) -> NodeConfig {
        let (installed, own) = (self.installed(node), self.member(node));
        let listen = self.listen.unwrap_or_else(|| node.host.listen_address());
        let ops = node.host.loopback().unwrap_or(Ipv4Addr::LOCALHOST.into());
        NodeConfig {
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
            runner_slots: self.runner_slots.unwrap_or(NodeConfig::default().runner_slots),
            container_engine: self.container_engine.clone().unwrap_or_default(),
            task_user: self.task_user.clone().unwrap_or_default(),
            ..NodeConfig::default()
        }
    }
}
