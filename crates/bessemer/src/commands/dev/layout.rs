//! The directory of a development cluster: what is in it, and what is decided once.
//!
//! Not here: processes. `dev.json` holds the cluster's name and its ports, since the nodes'
//! addresses are part of the cluster's membership and must not change from run to run.
//! Invariant: one supervisor per directory (a lock held while it lives).

use std::fs::{File, OpenOptions};
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};

use anyhow::Context;
use bessemer_connection::cluster_file::write_private;
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use super::containers::Containers;
use crate::config::{self, MemberConfig, Names, NodeConfig};
use crate::exit::{Exit, ended};
use crate::random::{random_bytes, random_hex};
use crate::world::tokio_runtime::cores;

/// Free ports are looked for here: below the range the kernel takes outgoing ports from, so that
/// a port stays free while its node is down. Source: ip_local_port_range, 32768..=60999.
const PORTS: std::ops::Range<u16> = 20_000..32_000;
pub const HOST: &str = "127.0.0.1";
const ENCRYPTION_KEY: &str = "encryption.key";

/// What is decided at the first start of a directory.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Plan {
    pub cluster_id: String,
    /// The number of Raft groups, if it was taken from a backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub groups: Option<usize>,
    pub nodes: Vec<NodePlan>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NodePlan {
    pub id: u64,
    pub http_port: u16,
    pub ops_port: u16,
    pub peer_port: u16,
    /// 0 in a directory of an older release, until it is opened.
    #[serde(default)]
    pub beanstalkd_port: u16,
}

impl NodePlan {
    pub fn http(&self) -> String {
        format!("{HOST}:{}", self.http_port)
    }

    pub fn ops(&self) -> String {
        format!("{HOST}:{}", self.ops_port)
    }

    pub fn beanstalkd(&self) -> String {
        format!("{HOST}:{}", self.beanstalkd_port)
    }

    fn peer(&self) -> String {
        format!("{HOST}:{}", self.peer_port)
    }
}

/// A directory held by this process.
pub struct DevDir {
    root: PathBuf,
    pub plan: Plan,
    pub admin_token: String,
    /// The CA of the nodes' certificates, if they use TLS.
    pub ca_file: Option<PathBuf>,
    /// Whether the APIs listen on every IPv4 address, instead of only on `HOST`.
    pub listen_all: bool,
    _lock: File,
}

impl DevDir {
    /// Makes the directory or finds it again. `nodes` and `http_port` are what the user asked
    /// for; `None` takes what the directory has, or 3 nodes from port 8080.
    pub fn open(root: &Path, nodes: Option<u64>, http_port: Option<u16>) -> anyhow::Result<DevDir> {
        let shown = root.display();
        std::fs::create_dir_all(root).with_context(|| format!("cannot create {shown}"))?;
        let root = root.canonicalize().with_context(|| format!("cannot find {shown}"))?;
        let lock = lock(&root)?;
        let mut plan = match read_plan(&root)? {
            Some(plan) => adapt(plan, &root, nodes, http_port)?,
            None => new_plan(nodes.unwrap_or(3), http_port.unwrap_or(8080))?,
        };
        place_beanstalkd(&mut plan)?;
        for node in &plan.nodes {
            free(node.http_port, "--http-port")?;
            std::fs::create_dir_all(root.join(format!("node-{}", node.id)))
                .with_context(|| format!("cannot create a node directory in {shown}"))?;
        }
        write_private(&root.join("dev.json"), &serde_json::to_vec_pretty(&plan)?)?;
        let admin_token = kept(&root.join("admin_token"), format!("bsa_{}", random_hex::<32>()))?;
        kept(&root.join(ENCRYPTION_KEY), format!("{}\n", random_hex::<32>()))?;
        Ok(DevDir { root, plan, admin_token, ca_file: None, listen_all: false, _lock: lock })
    }

    /// Only before the nodes have any data.
    pub fn set_groups(&mut self, groups: usize) -> anyhow::Result<()> {
        self.plan.groups = Some(groups);
        write_private(&self.root.join("dev.json"), &serde_json::to_vec_pretty(&self.plan)?)
    }

    /// Moves the beanstalkd listeners to the ports from `base` on.
    pub fn set_beanstalkd_ports(&mut self, base: u16) -> anyhow::Result<()> {
        let flag = "--beanstalkd-port";
        let ports = port_range(base, self.plan.nodes.len() as u64, flag)?;
        let taken = fixed_ports(&self.plan);
        for (node, port) in self.plan.nodes.iter_mut().zip(ports) {
            if taken.contains(&port) {
                let why = format!("a node already uses port {port}; choose another {flag}");
                return Err(ended(Exit::Usage, why));
            }
            free(port, flag)?;
            node.beanstalkd_port = port;
        }
        write_private(&self.root.join("dev.json"), &serde_json::to_vec_pretty(&self.plan)?)
    }

    pub fn root(&self) -> &Path {
        &self.root
    }

    pub fn url(&self, node: &NodePlan) -> String {
        format!("{}://{}", if self.ca_file.is_some() { "https" } else { "http" }, node.http())
    }

    pub fn node_dir(&self, id: u64) -> PathBuf {
        self.root.join(format!("node-{id}"))
    }

    pub fn log(&self, id: u64) -> PathBuf {
        self.node_dir(id).join("log")
    }

    pub fn config_file(&self, id: u64) -> PathBuf {
        self.node_dir(id).join("node.toml")
    }

    /// Writes the configuration of every node. Their beanstalkd listeners serve `project_id`.
    pub fn write_configs(&self, containers: &Containers, project_id: &str) -> anyhow::Result<()> {
        let members: Vec<MemberConfig> = self
            .plan
            .nodes
            .iter()
            .map(|n| MemberConfig { id: n.id, peer: n.peer(), http: n.http() })
            .collect();
        let groups = self.plan.groups.unwrap_or(1);
        for node in &self.plan.nodes {
            let mut config = NodeConfig {
                node_id: node.id,
                cluster_id: self.plan.cluster_id.clone(),
                groups,
                runner_slots: NodeConfig::default().runner_slots.max(groups.try_into()?),
                // They share the machine.
                threads: (cores() / self.plan.nodes.len()).max(1),
                data_dir: self.node_dir(node.id).join("data"),
                http_listen: node.http().parse().context("an HTTP address")?,
                ops_listen: node.ops().parse().context("an ops address")?,
                peer_listen: node.peer().parse().context("a peer address")?,
                beanstalkd_listen: node.beanstalkd(),
                beanstalkd_project: project_id.to_owned(),
                members: members.clone(),
                admin_token_file: self.root.join("admin_token"),
                encryption_key_file: self.root.join(ENCRYPTION_KEY),
                // No load balancer is in front of them.
                drain_delay_ms: 0,
                // All nodes stop together, and their tasks are the developer's own.
                drain_on_stop_ms: 0,
                insecure_tasks: true,
                push_allow_networks: Names(["127.0.0.0/8", "::1/128"].map(String::from).into()),
                container_engine: containers.socket.clone(),
                container_images: Names(containers.images.clone()),
                container_images_dir: containers.images_dir.clone(),
                ..NodeConfig::default()
            };
            if self.listen_all {
                config.http_listen.set_ip(Ipv4Addr::UNSPECIFIED.into());
                config.http_advertise = node.http();
                config.tls_allow_plaintext = self.ca_file.is_none();
            }
            if let Some(ca_file) = &self.ca_file {
                super::tls::configure(&mut config, &self.node_dir(node.id), ca_file);
            }
            let text = config::print(&config, true)?;
            write_private(&self.config_file(node.id), text.as_bytes())?;
        }
        Ok(())
    }
}

fn lock(root: &Path) -> anyhow::Result<File> {
    let path = root.join("lock");
    let file = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .open(&path)
        .with_context(|| format!("cannot open {}", path.display()))?;
    match flock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(file),
        Err(Errno::WOULDBLOCK) => Err(ended(
            Exit::Usage,
            format!("another `bessemer dev` is running in {}; stop it first", root.display()),
        )),
        Err(e) => Err(e).with_context(|| format!("cannot lock {}", path.display())),
    }
}

fn read_plan(root: &Path) -> anyhow::Result<Option<Plan>> {
    let path = root.join("dev.json");
    match std::fs::read(&path) {
        Ok(bytes) => serde_json::from_slice(&bytes)
            .map(Some)
            .with_context(|| format!("{} is corrupt", path.display())),
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(e).with_context(|| format!("cannot read {}", path.display())),
    }
}

/// The stored plan, with the clients' ports moved when the user asks for others.
fn adapt(
    mut plan: Plan,
    root: &Path,
    nodes: Option<u64>,
    http_port: Option<u16>,
) -> anyhow::Result<Plan> {
    let held = plan.nodes.len() as u64;
    if let Some(nodes) = nodes
        && nodes != held
    {
        let shown = root.display();
        return Err(ended(
            Exit::Usage,
            format!("{shown} has a cluster of {held} nodes, not {nodes}; use another --dir"),
        ));
    }
    if let Some(base) = http_port {
        for (node, port) in plan.nodes.iter_mut().zip(port_range(base, held, "--http-port")?) {
            node.http_port = port;
        }
    }
    Ok(plan)
}

fn new_plan(nodes: u64, http_port: u16) -> anyhow::Result<Plan> {
    if !(1..=9).contains(&nodes) {
        return Err(ended(Exit::Usage, format!("--nodes is {nodes}; it must be 1 to 9")));
    }
    let http_ports = port_range(http_port, nodes, "--http-port")?;
    let mut taken = http_ports.clone();
    let mut plan =
        Plan { cluster_id: format!("dev-{}", random_hex::<4>()), groups: None, nodes: Vec::new() };
    for (id, http_port) in (1..=nodes).zip(http_ports) {
        let ops_port = free_port(&mut taken)?;
        let peer_port = free_port(&mut taken)?;
        plan.nodes.push(NodePlan { id, http_port, ops_port, peer_port, beanstalkd_port: 0 });
    }
    Ok(plan)
}

/// The ports of every listener but beanstalkd's.
fn fixed_ports(plan: &Plan) -> Vec<u16> {
    plan.nodes.iter().flat_map(|node| [node.http_port, node.ops_port, node.peer_port]).collect()
}

/// Gives each node a beanstalkd port. The port is not part of the membership, so one that another
/// program has taken since the last start is replaced.
fn place_beanstalkd(plan: &mut Plan) -> anyhow::Result<()> {
    let fixed = fixed_ports(plan);
    let mut taken = fixed.clone();
    taken.extend(plan.nodes.iter().map(|node| node.beanstalkd_port));
    for node in &mut plan.nodes {
        let port = node.beanstalkd_port;
        if port == 0 || fixed.contains(&port) || TcpListener::bind((HOST, port)).is_err() {
            node.beanstalkd_port = free_port(&mut taken)?;
            if port != 0 {
                let (id, new) = (node.id, node.beanstalkd_port);
                tracing::warn!("port {port} is in use; node {id} serves beanstalkd on port {new}");
            }
        }
    }
    Ok(())
}

fn port_range(base: u16, nodes: u64, flag: &str) -> anyhow::Result<Vec<u16>> {
    let ports: Option<Vec<u16>> = (0..nodes as u16).map(|i| base.checked_add(i)).collect();
    ports.filter(|_| base > 0).ok_or_else(|| {
        ended(Exit::Usage, format!("{flag} {base} does not start a range of {nodes} valid ports"))
    })
}

/// A port of `PORTS` that is free now and not in `taken`, which it joins.
fn free_port(taken: &mut Vec<u16>) -> anyhow::Result<u16> {
    let room = PORTS.end - PORTS.start;
    let start = u16::from_le_bytes(random_bytes()) % room;
    for step in 0..room {
        let port = PORTS.start + (start + step) % room;
        if !taken.contains(&port) && TcpListener::bind((HOST, port)).is_ok() {
            taken.push(port);
            return Ok(port);
        }
    }
    Err(ended(Exit::Failure, "no free port was found from 20000 to 31999"))
}

/// Refuses a clients' port that another program holds, before any node is started.
fn free(port: u16, flag: &str) -> anyhow::Result<()> {
    match TcpListener::bind((HOST, port)) {
        Ok(_) => Ok(()),
        Err(e) => Err(ended(
            Exit::Usage,
            format!("cannot listen on {HOST}:{port} ({e}); choose another {flag}"),
        )),
    }
}

/// The secret in `path`, which becomes `new` if there is no such file.
fn kept(path: &Path, new: String) -> anyhow::Result<String> {
    match crate::text::read_file(path) {
        Ok(text) => Ok(text.trim().to_owned()),
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => {
            write_private(path, new.as_bytes())?;
            Ok(new)
        }
        Err(e) => Err(e).with_context(|| format!("cannot read {}", path.display())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Three ports in a row that are free now.
    fn base() -> u16 {
        (15_000..20_000)
            .step_by(7)
            .find(|base| (0..3).all(|i| TcpListener::bind((HOST, base + i)).is_ok()))
            .unwrap()
    }

    #[test]
    fn a_directory_is_found_again_with_its_ports() {
        let root = tempfile::tempdir().unwrap();
        let base = base();
        let first = DevDir::open(root.path(), Some(3), Some(base)).unwrap();
        first.write_configs(&Containers::default(), "p").unwrap();
        let (plan, token) = (first.plan.clone(), first.admin_token.clone());
        assert_eq!(plan.nodes[2].http_port, base + 2);
        let second = DevDir::open(root.path(), None, None).err().unwrap().to_string();
        assert!(second.contains("another `bessemer dev`"), "{second}");
        drop(first);
        let again = DevDir::open(root.path(), None, None).unwrap();
        assert_eq!((again.plan.clone(), &again.admin_token), (plan, &token));
        drop(again);
        let other = DevDir::open(root.path(), Some(5), None).err().unwrap().to_string();
        assert!(other.contains("has a cluster of 3 nodes"), "{other}");
    }

    #[test]
    fn written_configurations_pass_their_checks() {
        let root = tempfile::tempdir().unwrap();
        let dir = DevDir::open(root.path(), Some(3), Some(base())).unwrap();
        dir.write_configs(&Containers::default(), "p").unwrap();
        let flags = config::NodeFlags::default();
        let loaded = config::load(Some(&dir.config_file(2)), std::iter::empty(), &flags).unwrap();
        assert_eq!(loaded.config.node_id, 2);
        assert_eq!(loaded.config.admin_token, dir.admin_token);
        assert_eq!(loaded.config.members.len(), 3);
        let threads = loaded.config.threads;
        assert!(threads == 1 || (1..=cores()).contains(&(3 * threads)), "{threads} of {}", cores());
    }

    #[test]
    fn a_directory_without_an_encryption_key_gets_one_and_keeps_it() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join(ENCRYPTION_KEY);
        let key_after_open = || {
            DevDir::open(root.path(), Some(1), Some(base())).unwrap();
            config::encryption_keys(&path).unwrap()[0].id()
        };
        key_after_open();
        std::fs::remove_file(&path).unwrap();
        assert_eq!(key_after_open(), key_after_open());
    }

    #[test]
    fn a_beanstalkd_port_that_is_missing_or_taken_is_replaced() {
        let released =
            r#"{"cluster_id":"c","nodes":[{"id":1,"http_port":1,"ops_port":2,"peer_port":3}]}"#;
        let mut plan: Plan = serde_json::from_str(released).unwrap();
        let held = TcpListener::bind((HOST, 0)).unwrap();
        for _ in 0..2 {
            place_beanstalkd(&mut plan).unwrap();
            assert!(PORTS.contains(&plan.nodes[0].beanstalkd_port));
            plan.nodes[0].beanstalkd_port = held.local_addr().unwrap().port();
        }
    }

    #[test]
    fn a_taken_port_is_named() {
        let root = tempfile::tempdir().unwrap();
        let held = TcpListener::bind((HOST, 0)).unwrap();
        let port = held.local_addr().unwrap().port();
        let error = DevDir::open(root.path(), Some(1), Some(port)).err().unwrap().to_string();
        assert!(error.contains("choose another --http-port"), "{error}");
    }
}
