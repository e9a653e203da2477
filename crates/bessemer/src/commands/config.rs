//! `bessemer config`: what a node would run with, before it runs.

use std::path::PathBuf;

use bessemer_model::ClusterVersion;
use serde_json::json;

use super::node::open::unserved_version;
use super::output;
use crate::config::tls::ClientFiles;
use crate::config::{self, NodeConfig, NodeFlags};
use crate::exit::{Exit, ended};

#[derive(Debug, clap::Subcommand)]
pub enum ConfigCommand {
    /// Validate a node's configuration from the file, the environment and flags, and check that
    /// this release serves the cluster version of its data. The node may be running.
    #[command(after_help = "Example:\n  bessemer config check --config /etc/bessemer.toml")]
    Check(Box<LayersArgs>),
    /// Print the effective configuration as TOML, with a description of each key.
    #[command(after_help = "Example:\n  bessemer config print --config node.toml --redacted")]
    Print {
        #[command(flatten)]
        layers: Box<LayersArgs>,
        /// Replace secrets with a placeholder.
        #[arg(long)]
        redacted: bool,
    },
}

#[derive(Debug, clap::Args)]
pub struct LayersArgs {
    /// TOML configuration file. Environment variables override it, and flags override both.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Print one line of JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    flags: NodeFlags,
}

pub fn run(command: &ConfigCommand) -> anyhow::Result<()> {
    let layers = match command {
        ConfigCommand::Check(layers) => layers,
        ConfigCommand::Print { layers, .. } => layers,
    };
    let mut loaded = config::load(layers.config.as_deref(), std::env::vars(), &layers.flags)?;
    if matches!(command, ConfigCommand::Check(_)) {
        let files = ClientFiles::read(&loaded.config).check();
        files.and_then(|files| files.check_usage()).map_err(|why| ended(Exit::Usage, why))?;
        loaded.warnings.extend(check_data(&loaded.config)?);
    }
    // The token came from that file, and a configuration with both keys is invalid.
    if !loaded.config.admin_token_file.as_os_str().is_empty() {
        loaded.config.admin_token.clear();
    }
    for warning in &loaded.warnings {
        eprintln!("warning: {warning}");
    }
    match command {
        ConfigCommand::Check(_) => {
            let answer = json!({ "sound": true, "warnings": loaded.warnings });
            let text = "the configuration is valid".to_owned();
            output::print(if layers.json { answer.to_string() } else { text });
        }
        ConfigCommand::Print { redacted, .. } if layers.json => {
            output::print(serde_json::to_string(&config::shown(&loaded.config, *redacted)?)?);
        }
        ConfigCommand::Print { redacted, .. } => {
            output::print(config::print(&loaded.config, *redacted)?.trim_end());
        }
    }
    Ok(())
}

/// Fails if this release would stop the service of the node's cluster. Returns a warning if the data
/// cannot be read, because a configuration is often checked by another user than the node's.
pub(super) fn check_data(config: &NodeConfig) -> anyhow::Result<Option<String>> {
    let (dir, oldest) = (config.data_dir.display(), ClusterVersion::OLDEST_SERVED);
    match unserved_version(config) {
        Ok(None) => Ok(None),
        Ok(Some(version)) => Err(ended(
            Exit::Usage,
            format!(
                "the data in {dir} is at cluster version {version}, and this release serves \
                 requests only from version {oldest}. Run release 0.{oldest}.0 on every node, and \
                 then `bessemer cluster upgrade`, before you install this release"
            ),
        )),
        Err(error) => Ok(Some(format!(
            "the cluster version of the data in {dir} was not checked: {error}. Repeat the command \
             as the node's user"
        ))),
    }
}
