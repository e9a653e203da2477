//! `bessemer dev`: a cluster on this machine, one process per node, for development and tests.
//!
//! Not here: what a node does (`commands/node.rs`); the nodes are this same program.

mod child;
mod containers;
mod layout;
mod ready;
mod restore;
mod sqs;
mod supervisor;
mod tls;
mod worker_token;

use std::io::{IsTerminal, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Instant;

use anyhow::Context;
use bessemer_connection::access::trust;
use bessemer_connection::cluster_file::{self, ClusterFile, NodeEntry};
use bessemer_connection::session::Session;

use self::containers::Containers;
use self::layout::DevDir;
use self::supervisor::{Credentials, Supervisor};
use crate::commands::cluster::quoted;
use crate::config::LogFormat;
use crate::random::random_hex;
use crate::telemetry;

const ATTACH_PORT: u16 = 8079;

const DEV_HELP: &str = "\
Data is kept: starting again with the same directory resumes the cluster.

Signals:
  SIGTERM, SIGINT  Stop all nodes.
  SIGHUP           Reload the configuration of running nodes, and start nodes that are down.

Examples:
  bessemer dev
  bessemer dev --tls --json
  bessemer dev --nodes 1 --dir /tmp/bessemer --http-port 9000
  bessemer dev --dir /tmp/copy --restore production.backup";

#[derive(Clone, Debug, clap::Args)]
#[command(after_help = DEV_HELP)]
pub struct DevArgs {
    /// Number of nodes, 1 to 9. Defaults to 3 in a new directory, and cannot be changed later.
    #[arg(long)]
    nodes: Option<u64>,
    /// Directory for the cluster's data, configuration and logs. Defaults to
    /// `~/.local/share/bessemer/dev`.
    #[arg(long, env = "BESSEMER_DIR", value_name = "PATH")]
    dir: Option<PathBuf>,
    /// API port of the first node; the others use the following ports. Defaults to 8080 in a new
    /// directory.
    #[arg(long, value_name = "BASE")]
    http_port: Option<u16>,
    /// Serve the APIs on every IPv4 address instead of only 127.0.0.1, so that a container can
    /// publish their ports. Give it at every start.
    #[arg(long)]
    listen_all: bool,
    /// Let processes on other machines, such as a Mac, run jobs with the SDK's `serve`. They set
    /// BESSEMER_ATTACH to this address, which is port 8079 of the APIs' address unless you give
    /// --attach=IP:PORT. Give it at every start.
    #[arg(long, num_args = 0..=1, require_equals = true, value_name = "IP:PORT")]
    attach: Option<Option<SocketAddr>>,
    /// beanstalkd port of the first node, such as 11300; the others use the following ports.
    /// Defaults to free ports, which the directory keeps.
    #[arg(long, value_name = "BASE")]
    beanstalkd_port: Option<u16>,
    /// Run tasks in containers, using the Docker Engine at DOCKER_HOST or /var/run/docker.sock.
    /// The first task of a runtime pulls its official image.
    #[arg(long)]
    containers: bool,
    /// Use TLS for clients and mutual TLS between nodes, with a CA that is kept in the directory
    /// as ca.pem. Give it at every start.
    #[arg(long)]
    tls: bool,
    /// Start a new cluster from this backup: a file, directory or s3:// location. Its tasks and
    /// pushes are paused until `bessemer cluster resume`. It has 1 node unless --nodes is given.
    #[arg(long, value_name = "SOURCE")]
    restore: Option<String>,
    /// The age private key file for an encrypted --restore.
    #[arg(long, value_name = "FILE", requires = "restore")]
    identity: Option<PathBuf>,
    /// Print one line of JSON when the cluster is ready.
    #[arg(long)]
    json: bool,
    /// Do not restart a node that exits. By default it is restarted after one second.
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true",
          default_value = "false", hide_default_value = true, hide_possible_values = true)]
    no_restart: bool,
}

impl DevArgs {
    fn attach_address(&self) -> Option<SocketAddr> {
        let ip = if self.listen_all { Ipv4Addr::UNSPECIFIED } else { Ipv4Addr::LOCALHOST };
        self.attach.map(|given| given.unwrap_or((ip, ATTACH_PORT).into()))
    }
}

pub fn run(args: &DevArgs) -> anyhow::Result<()> {
    telemetry::start(LogFormat::Text, "info", std::path::Path::new(""))?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(run_async(args))
}

async fn run_async(args: &DevArgs) -> anyhow::Result<()> {
    let begun = Instant::now();
    let root = args.dir.clone().unwrap_or_else(cluster_file::default_dir);
    let identities = super::backup::identity::read(args.identity.as_deref())?;
    let backup = match &args.restore {
        Some(source) => Some(restore::open(source, identities.as_ref(), &root).await?),
        None => None,
    };
    let nodes = args.nodes.or(backup.as_ref().map(|_| 1));
    let mut dir = DevDir::open(&root, nodes, args.http_port)?;
    if let Some(base) = args.beanstalkd_port {
        dir.set_beanstalkd_ports(base)?;
    }
    if let Some(backup) = &backup {
        dir.set_groups(backup.manifest().groups.len())?;
    }
    let mut attaching = tokio::task::JoinSet::new();
    if let Some(address) = args.attach_address() {
        let listener = super::node::listen(address, "--attach")?;
        attaching.spawn(bessemer_worker::attach::serve(listener, std::path::absolute(dir.root())?));
    }
    dir.listen_all = args.listen_all;
    dir.ca_file = args.tls.then(|| tls::issue(&dir)).transpose()?;
    let containers = match args.containers {
        true => containers::discover(dir.root()).await?,
        false => Containers::default(),
    };
    let known = cluster_file::read(dir.root())?.map(|file| Credentials {
        project_id: file.project_id,
        token: file.token,
        sqs: file.sqs,
        worker_token: file.worker_token,
    });
    // The nodes' configuration names the project before it exists.
    let project_id = known.as_ref().map_or_else(random_hex::<12>, |it| it.project_id.clone());
    dir.write_configs(&containers, &project_id)?;
    if let Some(backup) = backup {
        restore::all(&dir, backup, identities.as_ref()).await?;
    }
    if std::io::stderr().is_terminal() {
        let (nodes, root) = (dir.plan.nodes.len(), dir.root().display());
        eprintln!("starting {nodes} nodes in {root}, usually ready within 5 s ...");
    }
    let plan = dir.plan.clone();
    let urls: Vec<(u64, String)> = plan.nodes.iter().map(|node| (node.id, dir.url(node))).collect();
    let trust = dir.ca_file.as_deref().map(trust).transpose()?.unwrap_or_default();
    let token = dir.admin_token.clone();
    let admin = |ready: &[u64]| {
        let urls = urls.iter().filter(|(id, _)| ready.contains(id)).map(|(_, url)| url.clone());
        Session::new(&urls.collect::<Vec<String>>(), &token).trusting(&trust).without_retries()
    };
    let mut supervisor = Supervisor::start(dir, known.clone(), !args.no_restart)?;
    let making = ready::make_ready(&plan, admin, project_id, known);
    let result =
        watch(&mut supervisor, making, |file, supervisor| announce(args, file, supervisor, begun));
    let result = result.await;
    supervisor.stop().await;
    result
}

/// Runs the supervisor's loop, and `making` beside it until it is done.
async fn watch(
    supervisor: &mut Supervisor,
    making: impl Future<Output = anyhow::Result<(Credentials, Vec<u64>)>>,
    mut announce: impl FnMut(&ClusterFile, &Supervisor) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut making = std::pin::pin!(making);
    let mut made = false;
    loop {
        let event = tokio::select! {
            ready = &mut making, if !made => {
                made = true;
                let (credentials, unready) = ready?;
                let file = supervisor.now_ready(credentials, unready)?;
                announce(&file, supervisor)?;
                continue;
            }
            event = supervisor.select() => event,
        };
        if supervisor.apply(event)?.is_break() {
            return Ok(());
        }
    }
}

/// Says once that the cluster is ready: a line for programs, or a page for a person.
fn announce(
    args: &DevArgs,
    file: &ClusterFile,
    supervisor: &Supervisor,
    begun: Instant,
) -> anyhow::Result<()> {
    let mut out = std::io::stdout().lock();
    let text = if args.json {
        serde_json::to_string(file)? + "\n"
    } else {
        page(args, file, supervisor, begun)
    };
    out.write_all(text.as_bytes()).and_then(|()| out.flush()).context("cannot write the output")
}

/// The first commands of `docs/start/tutorial.md`.
const NEXT_STEPS: &str = r#"  bessemer init python --name tutorial
  bessemer worker

Then submit a job from another terminal, in the same directory:

  python3 -c 'from tasks import hello; print(hello.submit("Ada").result(timeout=30))'

The tutorial continues with a retry, a schedule and a failover: docs/start/tutorial.md

"#;

fn page(args: &DevArgs, file: &ClusterFile, supervisor: &Supervisor, begun: Instant) -> String {
    let root = supervisor.dir().root().display();
    let mut text = format!("ready after {:.1} s, in {root}\n\n", begun.elapsed().as_secs_f64());
    for node in &file.nodes {
        let NodeEntry { id, http, metrics, beanstalkd, .. } = node;
        text += &format!("  node {id}   {http}   {metrics}   beanstalkd {beanstalkd}\n");
    }
    text += &format!("\n  project      {}\n", file.project_id);
    text += &format!("  token        {}\n", file.token);
    text += &format!("  admin token  {}\n", file.admin_token);
    if let Some(address) = args.attach_address() {
        text += &format!("  attach       {address}\n");
    }
    if let Some(ca_file) = &file.ca_file {
        text += &format!("  CA file      {}\n", ca_file.display());
    }
    text += &file.sqs.as_ref().map(sqs::page).unwrap_or_default();
    text += &format!("\n  console      {}\n\n", file.console);
    if args.containers {
        text +=
            "  Tasks run in containers. The first task of a runtime may wait for its image.\n\n";
    } else {
        text += "  Tasks run as your user and can read your files; --containers isolates them.\n\n";
    }
    text += "Next, in an empty directory, with the Python SDK installed:\n\n";
    // Commands and SDKs look for a cluster in its usual place.
    if args.dir.is_some() {
        let root = supervisor.dir().root();
        let root = std::path::absolute(root).unwrap_or_else(|_| root.to_owned());
        text += &format!("  export BESSEMER_DIR={}   # in each terminal\n", quoted(root.display()));
    }
    text += NEXT_STEPS;
    if std::io::stdin().is_terminal() {
        text += "Press Ctrl-C to stop. Run the same command to resume with the same data.\n";
    }
    text
}
