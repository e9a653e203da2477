//! `bessemer cluster init` and `add-node`: the files that nodes need to start securely.
//!
//! Invariants: all input is checked before the first file is written; an existing node's files are
//! never changed; the CA key is never in a node's directory; no secret is printed.

use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::builder::{ArgPredicate, NonEmptyStringValueParser};
use clap::value_parser;
use toml::Table;

use super::certificates::{CA_DAYS, Source, SourceArgs, new_ca, read_certificates, read_secret};
use super::files::{self, Entry};
use super::host::Host;
use super::inventory::{
    ADMIN_TOKEN, CA_KEY, CONFIG, ENCRYPTION_KEY, INVENTORY, ISSUER, Inventory, Node, TRUSTED,
};
use super::report::{Report, quoted};
use super::{DEFAULT_OUT, again, backups, node_file, operator_files, settings, usage};
use crate::config::{self, NodeConfig};
use crate::random::random_hex;

#[derive(Debug, clap::Args)]
pub struct InitArgs {
    /// Name or IP address of each node, as clients and the other nodes reach it. Give three or
    /// five; one node does not survive a failure. The nodes get the ids 1, 2, 3 in this order.
    #[arg(required_unless_present = "from", value_name = "HOST", value_delimiter = ',')]
    pub(super) hosts: Vec<Host>,
    /// Prepare the cluster in this output directory again, to restore a backup. It keeps its CA,
    /// keys, admin token, names and settings. Its members are its present nodes, or the given hosts,
    /// of which new ones get new ids.
    #[arg(long, value_name = "DIR", conflicts_with_all = [
        "cluster_id", "http_port", "peer_port", "ops_port", "groups", "days", "task_user",
        "containers", "image_registry", "no_tasks", "ca_cert",
    ])]
    from: Option<PathBuf>,
    /// Directory to write, which must be new or empty. With --from, the default is
    /// bessemer-restored.
    #[arg(long, short, value_name = "DIR", default_value = DEFAULT_OUT,
          default_value_if("from", ArgPredicate::IsPresent, "bessemer-restored"))]
    pub(super) out: PathBuf,
    /// Where the cluster keeps 24 hourly and 7 daily backups: s3://BUCKET/PREFIX/, or the absolute
    /// path of a directory on the nodes. Default: no backups.
    #[arg(long, value_name = "TARGET", value_parser = NonEmptyStringValueParser::new())]
    backup_target: Option<String>,
    /// Cluster name, which is part of each certificate. Default: a random one.
    #[arg(long, value_name = "NAME")]
    cluster_id: Option<String>,
    /// Directory to which you copy each node's files on its machine. Default: /etc/bessemer.
    #[arg(long, value_name = "DIR", value_parser = absolute)]
    pub(super) install_dir: Option<PathBuf>,
    /// Run the nodes from the output directory, with their data inside it. This is the default if
    /// the hosts are loopback addresses.
    #[arg(long, conflicts_with = "install_dir")]
    pub(super) in_place: bool,
    /// Data directory on each machine. Default: /var/lib/bessemer. With --in-place, each node uses
    /// a subdirectory of it.
    #[arg(long, value_name = "DIR", value_parser = absolute)]
    pub(super) data_dir: Option<PathBuf>,
    /// IP address that the API and peer ports listen on, such as :: on an IPv6 network. Default:
    /// the host if it is a loopback or private address, and otherwise all interfaces.
    #[arg(long, value_name = "ADDRESS")]
    pub(super) listen: Option<IpAddr>,
    /// Port for the HTTP and gRPC APIs.
    #[arg(long, value_name = "PORT", default_value_t = 8080,
          value_parser = value_parser!(u16).range(1..))]
    http_port: u16,
    /// Port for other nodes.
    #[arg(long, value_name = "PORT", default_value_t = 7080,
          value_parser = value_parser!(u16).range(1..))]
    peer_port: u16,
    /// Port for health checks and metrics, on loopback.
    #[arg(long, value_name = "PORT", default_value_t = 9080,
          value_parser = value_parser!(u16).range(1..))]
    ops_port: u16,
    /// Number of Raft groups, 1 to 16. It cannot be changed later.
    #[arg(long, value_name = "COUNT", default_value_t = 1)]
    groups: u16,
    /// Another name or IP address for every certificate, such as a load balancer's. Repeatable.
    #[arg(long = "name", value_name = "HOST", value_delimiter = ',', conflicts_with = "certs")]
    pub(super) names: Vec<Host>,
    /// Validity of the nodes' certificates in days, up to 3650. A new CA is valid for 3650.
    #[arg(long, default_value_t = 730,
          value_parser = value_parser!(u16).range(1..=i64::from(CA_DAYS)))]
    days: u16,
    /// User, as a name or `UID[:GID]`, that tasks run as. The nodes must run as root.
    #[arg(long, value_name = "USER", default_value = "nobody",
          value_parser = NonEmptyStringValueParser::new())]
    task_user: String,
    /// Run tasks in containers, using the Docker Engine at /var/run/docker.sock or at SOCKET.
    /// Each runtime gets its official image, such as python:3-slim.
    #[arg(long, value_name = "SOCKET", num_args = 0..=1, require_equals = true,
          default_missing_value = "/var/run/docker.sock", conflicts_with = "task_user",
          value_parser = NonEmptyStringValueParser::new())]
    containers: Option<String>,
    /// With --containers, pull the official images from this mirror instead of Docker Hub, such as
    /// registry.example.com/library.
    #[arg(long, value_name = "PREFIX", requires = "containers",
          value_parser = NonEmptyStringValueParser::new())]
    image_registry: Option<String>,
    /// A configuration key for all nodes, such as push_allow_networks=10.0.0.0/8. Repeatable. It is
    /// kept in inventory.toml; see `cluster configure`.
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Run no tasks on the nodes, which then do not need root. Dedicated runners still can.
    #[arg(long, conflicts_with_all = ["task_user", "containers"])]
    no_tasks: bool,
    /// PEM certificate of your own CA, followed by its chain. Requires --ca-key or --certs.
    /// Default: a new CA.
    #[arg(long, value_name = "FILE")]
    ca_cert: Option<PathBuf>,
    #[command(flatten)]
    pub(super) source: SourceArgs,
}

impl InitArgs {
    /// `None` if the nodes run in place.
    pub(super) fn install_dir(&self) -> Option<PathBuf> {
        let is_local = self.hosts.iter().all(|host| host.loopback().is_some());
        let default_dir = (!self.in_place && !is_local).then(|| PathBuf::from("/etc/bessemer"));
        self.install_dir.clone().or(default_dir)
    }

    /// The keys of `--set` and `--backup-target`.
    pub(super) fn settings(&self) -> anyhow::Result<Table> {
        let parsed = self.set.iter().map(|text| settings::parse(text));
        let mut given = parsed.collect::<anyhow::Result<Table>>()?;
        if let Some(target) = &self.backup_target
            && given.insert("backup_target".into(), target.as_str().into()).is_some()
        {
            return Err(usage("give --backup-target or --set backup_target, not both"));
        }
        Ok(given)
    }
}

#[derive(Debug, clap::Args)]
pub struct AddNodeArgs {
    /// Name or IP address of the new node.
    host: Host,
    /// Directory that `cluster init` wrote.
    #[arg(long, short, value_name = "DIR", default_value = DEFAULT_OUT)]
    out: PathBuf,
    /// Id of the new node. Default: the highest in the directory plus one.
    #[arg(long, value_name = "NODE",
          value_parser = value_parser!(u64).range(1..=u64::from(u32::MAX)))]
    id: Option<u64>,
    /// Id of a node that the new one replaces. Both may have the same host. The new node gets the
    /// settings that the inventory has for the old one.
    #[arg(long, value_name = "NODE")]
    replaces: Option<u64>,
    #[command(flatten)]
    source: SourceArgs,
}

fn absolute(text: &str) -> Result<PathBuf, &'static str> {
    Some(PathBuf::from(text)).filter(|path| path.is_absolute()).ok_or("give an absolute path")
}

/// What all nodes of a cluster share.
pub(super) struct Shared {
    pub trusted: String,
    admin_token: String,
    encryption_key: String,
}

impl Shared {
    /// Reads them from an output directory.
    pub fn read(root: &Path) -> anyhow::Result<Shared> {
        config::encryption_keys(&root.join(ENCRYPTION_KEY))?;
        Ok(Shared {
            trusted: read_certificates("the CA file", &root.join(TRUSTED))?,
            admin_token: read_secret("the admin token", &root.join(ADMIN_TOKEN))?,
            encryption_key: read_secret("the encryption key", &root.join(ENCRYPTION_KEY))?,
        })
    }

    pub fn entries(&self, directory: &Path) -> [Entry; 3] {
        [
            Entry::public(directory.join(TRUSTED), &self.trusted),
            Entry::secret(directory.join(ADMIN_TOKEN), &self.admin_token),
            Entry::secret(directory.join(ENCRYPTION_KEY), &self.encryption_key),
        ]
    }
}

pub fn init(args: &InitArgs) -> anyhow::Result<Report> {
    if let Some(from) = &args.from {
        return again::init(args, from);
    }
    let mut inventory = inventory(args)?;
    let (root, mut entries) = (inventory.root.clone(), Vec::new());
    let (source, trusted) = match &args.ca_cert {
        Some(path) => {
            let trusted = read_certificates("--ca-cert", path)?;
            let missing =
                "--ca-cert needs the CA's key as --ca-key, or ready certificates as --certs";
            (args.source.given(&trusted)?.ok_or_else(|| usage(missing))?, trusted)
        }
        None if args.source.ca_key.is_some() || args.source.certs.is_some() => {
            return Err(usage("--ca-key and --certs need the CA's certificate as --ca-cert"));
        }
        None => {
            let ca = new_ca(&inventory.cluster_id)?;
            entries.push(Entry::secret(root.join(CA_KEY), ca.key_pem()));
            // For clients on the node itself. An operator's CA may not be allowed to sign these.
            let local = [Host::Name("localhost".into()), Host::Address(Ipv4Addr::LOCALHOST.into())];
            inventory.names.extend(local.into_iter().filter(|name| !args.names.contains(name)));
            let trusted = ca.cert_pem().to_owned();
            (Source::Ca(Box::new(ca)), trusted)
        }
    };
    entries.push(Entry::public(root.join(ISSUER), &trusted));
    let shared = Shared {
        trusted,
        admin_token: format!("bsa_{}\n", random_hex::<32>()),
        encryption_key: format!("{}\n", random_hex::<32>()),
    };
    entries.extend(shared.entries(&root));
    let mut report = Report::new(&inventory);
    for node in &inventory.nodes {
        let certificate = source.certificate(&inventory, node, &shared.trusted)?;
        report.add(&inventory, node, Some(certificate.expires_s));
        entries.extend(certificate.entries);
        entries.extend(other_files(&inventory, node, &inventory.nodes, &shared)?);
    }
    entries.push(inventory.entry()?);
    files::create(&root, &entries)?;
    warn_of_even_count(inventory.nodes.len());
    let nodes: Vec<&Node> = inventory.nodes.iter().collect();
    report.install(&inventory);
    backups::prepare_directory(&mut report, &inventory, &nodes);
    backups::prepare_bucket(&mut report, &inventory, &nodes);
    report.start(&inventory, &nodes);
    report.step("Check the cluster:", [exports(&inventory, &nodes), vec![STATUS.into()]].concat());
    let console = nodes.first().map(|node| format!("{}/ui/", inventory.url(node)));
    let sign_in = format!("Open the console, and sign in with the token in {ADMIN_TOKEN}:");
    report.step(sign_in, console.clone());
    report.console = console;
    report.step(format!("Back up {}, and keep it private: it has all keys.", root.display()), []);
    if args.names.is_empty() && args.source.certs.is_none() {
        report.notes.push(
            "Recommended: give clients one DNS name with every node's address (--name), so that \
             replacing nodes changes no client."
                .to_owned(),
        );
    }
    backups::note_absence(&mut report, &inventory, &nodes);
    Ok(report)
}

pub(super) const STATUS: &str = "bessemer cluster status";

pub(super) fn warn_of_even_count(nodes: usize) {
    if nodes.is_multiple_of(2) {
        eprintln!("warning: an even number of nodes survives no more failures than one node fewer");
    }
}

pub(super) fn check_hosts(hosts: &[Host]) -> anyhow::Result<()> {
    for (index, host) in hosts.iter().enumerate() {
        if let Some(other) = hosts[..index].iter().find(|other| other.is_same(host)) {
            return Err(usage(format!(
                "two nodes have the host {other}. Give each its own; on one machine, use \
                 127.0.0.1, 127.0.0.2 and 127.0.0.3"
            )));
        }
        check_reachable(host, &hosts[0])?;
    }
    Ok(())
}

fn inventory(args: &InitArgs) -> anyhow::Result<Inventory> {
    check_hosts(&args.hosts)?;
    let (http_port, peer_port, ops_port) = (args.http_port, args.peer_port, args.ops_port);
    if http_port == peer_port || http_port == ops_port || peer_port == ops_port {
        return Err(usage("--http-port, --peer-port and --ops-port must differ"));
    }
    if args.source.certs.is_some() && args.cluster_id.is_none() {
        return Err(usage("--certs needs the --cluster-id that the certificates name"));
    }
    Ok(Inventory {
        root: std::path::absolute(&args.out).context("cannot resolve --out")?,
        text: String::new(),
        cluster_id: (args.cluster_id.clone())
            .unwrap_or_else(|| format!("bessemer-{}", random_hex::<4>())),
        groups: args.groups.into(),
        install_dir: args.install_dir(),
        data_dir: args.data_dir.clone(),
        listen: args.listen,
        http_port,
        peer_port,
        ops_port,
        names: args.names.clone(),
        days: args.days,
        task_user: None,
        container_engine: None,
        runner_slots: None,
        settings: shared_settings(args)?,
        nodes: (1..).zip(&args.hosts).map(|(id, host)| Node::new(id, host)).collect(),
        unknown: Table::new(),
    })
}

fn shared_settings(args: &InitArgs) -> anyhow::Result<Table> {
    let mut shared = Table::new();
    let slots = NodeConfig::default().runner_slots.max(args.groups.into());
    shared.insert("runner_slots".into(), if args.no_tasks { 0 } else { slots }.into());
    if let Some(socket) = &args.containers {
        shared.insert("container_engine".into(), socket.as_str().into());
    } else if !args.no_tasks {
        shared.insert("task_user".into(), args.task_user.as_str().into());
    }
    shared.extend(args.settings()?);
    if args.image_registry.is_some() && shared.contains_key("container_images") {
        return Err(usage("give --image-registry or --set container_images, not both"));
    }
    settings::add_images(&mut shared, args.image_registry.as_deref());
    Ok(shared)
}

fn check_reachable(host: &Host, other: &Host) -> anyhow::Result<()> {
    if host.loopback().is_some() == other.loopback().is_some() {
        return Ok(());
    }
    Err(usage(format!(
        "only one of {other} and {host} is a loopback address, which other machines cannot reach. \
         Use loopback for all nodes or for none"
    )))
}

/// Everything in a node's directory but its certificate and key.
pub(super) fn other_files(
    inventory: &Inventory,
    node: &Node,
    members: &[Node],
    shared: &Shared,
) -> anyhow::Result<impl Iterator<Item = Entry> + use<>> {
    let directory = inventory.directory(node);
    let config = node_file::entry(directory.join(CONFIG), &inventory.config(node, members)?)?;
    Ok(shared.entries(&directory).into_iter().chain([config]))
}

/// The shell commands that point the CLI at `nodes`.
pub(super) fn exports(inventory: &Inventory, nodes: &[&Node]) -> Vec<String> {
    let urls: Vec<String> = nodes.iter().map(|node| inventory.url(node)).collect();
    let path = |name| quoted(inventory.root.join(name).display());
    vec![
        format!("export BESSEMER_URL={}", quoted(urls.join(","))),
        format!("export BESSEMER_CA_FILE={}", path(TRUSTED)),
        format!("export BESSEMER_TOKEN=$(head -n 1 {})", path(ADMIN_TOKEN)),
    ]
}

pub fn add_node(args: &AddNodeArgs) -> anyhow::Result<Report> {
    let (inventory, _lock) = Inventory::open(&args.out)?;
    let (node, shared) = (new_node(&inventory, args)?, Shared::read(&inventory.root)?);
    let certificate =
        args.source.of(&inventory)?.certificate(&inventory, &node, &shared.trusted)?;
    let mut report = Report::new(&inventory);
    report.add(&inventory, &node, Some(certificate.expires_s));
    let config::MemberConfig { id, peer, http } = inventory.member(&node);
    let change =
        args.replaces.map_or(format!("join {id}"), |old| format!("replace {old} --by {id}"));
    let join = format!("bessemer cluster {change} --peer {} --http {}", quoted(peer), quoted(http));
    let old = args.replaces.map(|old| inventory.node(old)).transpose()?;
    step_changed_keys(&mut report, &inventory);
    if let Some(old) = old {
        let data_dir = inventory.data_dir(old);
        let (id, shown) = (old.id, data_dir.display());
        report.step(format!("Stop node {id}, disable its service, and move {shown} aside."), []);
    }
    if !node.settings.is_empty() {
        let text = format!("In {INVENTORY}, check the settings taken from the replaced node:");
        report.step(text, node.settings.keys().cloned());
    }
    report.install(&inventory);
    report.supply(&inventory, &node, operator_files::missing(&inventory, &node)?);
    backups::prepare_directory(&mut report, &inventory, &[&node]);
    report.start(&inventory, &[&node]);
    let mut others = inventory.present();
    if others.is_empty() {
        others.extend(&inventory.nodes);
    }
    others.retain(|other| Some(other.id) != args.replaces);
    report.step(
        "Add it to the cluster:",
        [exports(&inventory, &others), vec![join.clone()]].concat(),
    );
    report.join_command = Some(join);
    report.step("Check that its settings agree with the others:", ["bessemer doctor".into()]);
    if old.is_none_or(|old| !old.host.is_same(&node.host)) {
        let (host, url) = (&node.host, inventory.url(&node));
        let removal = old.map_or(String::new(), |old| format!(" Remove {} there.", old.host));
        report.step(
            format!(
                "Workers and runners learn the new address by themselves. For other clients, add \
                 {host} to the shared name's DNS record or the load balancer, or {url} to their \
                 list of URLs.{removal}"
            ),
            [],
        );
    }
    if let Some(old) = old {
        let directory = inventory.directory(old);
        report.step(format!("Once node {id} is a voter, delete {}.", directory.display()), []);
    }
    let mut entries = Vec::from(certificate.entries);
    entries.extend(other_files(&inventory, &node, &[], &shared)?);
    warn_of_differences(&inventory, "");
    entries.push(inventory.entry_with(vec![node])?);
    files::write(&entries)?;
    Ok(report)
}

pub(super) fn step_changed_keys(report: &mut Report, inventory: &Inventory) {
    report.step(
        format!(
            "If you have changed {ADMIN_TOKEN} or {ENCRYPTION_KEY} on the nodes but not in {}, \
             replace the new copies.",
            inventory.root.display()
        ),
        [],
    );
}

/// Never an error: a replacement must not depend on the files of the other nodes. `options` are
/// those that `cluster configure` needs for the new files.
pub(super) fn warn_of_differences(inventory: &Inventory, options: &str) {
    for node in inventory.present() {
        match node_file::compare(inventory, node) {
            Ok(file) if file.changed.is_empty() => {}
            Ok(file) => eprintln!(
                "warning: {} differs from the inventory in {}, and the new files follow the \
                 inventory. Before you install them, update [settings] in {INVENTORY} and run \
                 `bessemer cluster configure{options}`",
                file.path.display(),
                file.changed.join(", ")
            ),
            Err(why) => {
                eprintln!("warning: cannot compare the settings of node {}: {why}", node.id)
            }
        }
    }
}

fn new_node(inventory: &Inventory, args: &AddNodeArgs) -> anyhow::Result<Node> {
    let next = inventory.next_id();
    let id = args.id.unwrap_or(next);
    let node = match args.replaces {
        Some(old) => Node::replacing(id, &args.host, inventory.node(old)?),
        None => Node::new(id, &args.host),
    };
    if let Ok(old) = inventory.node(node.id) {
        return Err(usage(format!(
            "node id {} was given to {}, and an id cannot be reused. Omit --id to get {next}",
            old.id, old.host
        )));
    }
    let directory = inventory.directory(&node);
    if directory.symlink_metadata().is_ok() {
        let shown = directory.display();
        return Err(usage(format!("{shown} exists. Move it away, or choose another --id")));
    }
    for other in inventory.present().into_iter().filter(|other| Some(other.id) != args.replaces) {
        check_reachable(&node.host, &other.host)?;
        if other.host.is_same(&node.host) {
            return Err(usage(format!(
                "{} is the host of node {id}. Add --replaces {id} to replace that node, or delete \
                 {} if it has left the cluster",
                node.host,
                inventory.directory(other).display(),
                id = other.id,
            )));
        }
    }
    Ok(node)
}
