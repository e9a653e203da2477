//! `bessemer cluster`: a new cluster's files, and recovery from a surviving node.
//!
//! Not here: the commands for a running cluster (crate `cli`).

mod again;
mod backups;
mod certificates;
mod configure;
mod files;
#[cfg(test)]
mod fuzz;
mod host;
mod init;
mod inventory;
mod node_file;
mod operator_files;
mod recover;
mod renew;
mod report;
mod settings;

use bessemer_cli::commands::cluster::{RemoteCommand, run_remote};

pub use self::report::quoted;
use crate::cli::examples;
use crate::exit::{Exit, ended};
use bessemer_connection::access::Access;

const DEFAULT_OUT: &str = "bessemer-cluster";

#[derive(Debug, clap::Subcommand)]
pub enum ClusterCommand {
    #[command(flatten)]
    Local(LocalCommand),
    #[command(flatten)]
    Remote(RemoteCommand),
    /// Rebuild a cluster that lost its majority from one surviving node. May lose acknowledged data.
    ///
    /// Run it on the survivor, while that is stopped. It shows what may be lost and asks for
    /// confirmation. The node then starts as the only member, and new nodes can join it.
    #[command(after_help = examples(&[
        "cluster recover --config /etc/bessemer/bessemer.toml --dry-run",
        "cluster recover --config /etc/bessemer/bessemer.toml",
    ]))]
    Recover(recover::RecoverArgs),
}

/// Commands that only write files.
#[derive(Debug, clap::Subcommand)]
pub enum LocalCommand {
    /// Write the configuration, certificates and keys of a new cluster. Needs no server or token.
    ///
    /// Each node gets a directory. The nodes use TLS for clients and mutual TLS between them, and
    /// isolate their tasks. Existing files are never overwritten. With --from, it prepares an
    /// existing cluster again, for a restore.
    #[command(after_help = examples(&[
        "cluster init mq1.example.com mq2.example.com mq3.example.com --name mq.example.com",
        "cluster init 127.0.0.1 127.0.0.2 127.0.0.3 --out trial",
        "cluster init 10.0.0.1 10.0.0.2 10.0.0.3 --ca-cert company.pem --ca-key company.key",
        "cluster init --from bessemer-cluster",
    ]))]
    Init(Box<init::InitArgs>),
    /// Write the files of one more node, and print the command that joins it.
    #[command(after_help = examples(&[
        "cluster add-node mq4.example.com",
        "cluster add-node mq3.example.com --replaces 3",
    ]))]
    AddNode(init::AddNodeArgs),
    /// Rewrite each node's bessemer.toml from the settings in inventory.toml.
    ///
    /// The table `[settings]` has the configuration keys of all nodes, including those that you add
    /// later. `[nodes.settings]` below a node overrides them for that node. Needs no server or token.
    #[command(after_help = examples(&["cluster configure", "cluster configure --out trial"]))]
    Configure(configure::ConfigureArgs),
    /// Renew the certificates that `cluster init` wrote, or rotate their CA.
    ///
    /// A CA rotation has three steps: `renew --new-ca`, `renew`, and `renew --drop-old-ca`. Install
    /// the files of each step everywhere before the next one.
    #[command(after_help = examples(&["cluster renew", "cluster renew --new-ca"]))]
    Renew(renew::RenewArgs),
}

pub async fn run(command: ClusterCommand, access: &Access) -> anyhow::Result<()> {
    match command {
        ClusterCommand::Local(command) => run_local(&command, access),
        ClusterCommand::Recover(args) => recover::run(&args, access).await,
        ClusterCommand::Remote(command) => run_remote(command, access).await,
    }
}

fn run_local(command: &LocalCommand, access: &Access) -> anyhow::Result<()> {
    let variable = std::env::var_os("BESSEMER_DIR").map(std::path::PathBuf::from);
    if access.dir.is_some() && access.dir != variable {
        return Err(usage("--dir selects a development cluster. Give the directory as --out"));
    }
    let report = match command {
        LocalCommand::Init(args) => init::init(args),
        LocalCommand::AddNode(args) => init::add_node(args),
        LocalCommand::Configure(args) => configure::configure(args),
        LocalCommand::Renew(args) => renew::renew(args),
    };
    report?.print(access.json)
}

fn usage(message: impl Into<String>) -> anyhow::Error {
    ended(Exit::Usage, message)
}
