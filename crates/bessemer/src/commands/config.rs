//! `bessemer config`: what a node would run with, before it runs.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use bessemer_model::ClusterVersion;
use bessemer_shim::Isolation;
use serde_json::json;

use super::node::open::unserved_version;
use super::output;
use crate::config::tls::ClientFiles;
use crate::config::{self, NodeConfig, NodeFlags, RunnerFlags};
use crate::exit::{Exit, ended};
use crate::shim::{check_isolation, not_isolated};

#[derive(Debug, clap::Subcommand)]
pub enum ConfigCommand {
    /// Validate a node's configuration from the file, the environment and flags, and check that
    /// this release serves the cluster version of its data. The node may be running.
    ///
    /// It also accepts the file of a dedicated runner. As root, it tests that tasks can be isolated.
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
    if matches!(command, ConfigCommand::Check(_))
        && let Some(file) = layers.config.as_deref().filter(|file| is_of_runner(file))
    {
        return check_runner(file, layers);
    }
    let mut loaded = config::load(layers.config.as_deref(), std::env::vars(), &layers.flags)?;
    if matches!(command, ConfigCommand::Check(_)) {
        let files = ClientFiles::read(&loaded.config).check();
        files.and_then(|files| files.check_usage()).map_err(|why| ended(Exit::Usage, why))?;
        loaded.warnings.extend(check_data(&loaded.config)?);
        loaded.warnings.extend(loaded.config.absent_equipment());
        let NodeConfig { runner_slots, task_user, task_cgroup, data_dir, .. } = &loaded.config;
        if *runner_slots > 0 {
            check_tasks(loaded.config.task_isolation(), task_user, task_cgroup, data_dir)?;
        }
    }
    // The token came from that file, and a configuration with both keys is invalid.
    if !loaded.config.admin_token_file.as_os_str().is_empty() {
        loaded.config.admin_token.clear();
    }
    warn(&loaded.warnings);
    match command {
        ConfigCommand::Check(_) => print_valid(&loaded.warnings, layers),
        ConfigCommand::Print { redacted, .. } if layers.json => {
            output::print(serde_json::to_string(&config::shown(&loaded.config, *redacted)?)?);
        }
        ConfigCommand::Print { redacted, .. } => {
            output::print(config::print(&loaded.config, *redacted)?.trim_end());
        }
    }
    Ok(())
}

fn warn(warnings: &[String]) {
    warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
}

fn print_valid(warnings: &[String], layers: &LayersArgs) {
    output::print(match layers.json {
        true => json!({ "sound": true, "warnings": warnings }).to_string(),
        false => "the configuration is valid".to_owned(),
    });
}

/// A file that cannot be read counts as a node's, whose loading reports why.
fn is_of_runner(file: &Path) -> bool {
    let keys =
        crate::text::read_file(file).ok().and_then(|text| crate::toml_text::parse(&text).ok());
    keys.is_some_and(|keys| config::is_of_runner(&keys))
}

fn check_runner(file: &Path, layers: &LayersArgs) -> anyhow::Result<()> {
    if !layers.flags.given().is_empty() {
        let why =
            "the flags of a node do not apply to the file of a runner. Use BESSEMER_* variables";
        return Err(ended(Exit::Usage, why));
    }
    let mut loaded = config::load_runner(Some(file), std::env::vars(), &RunnerFlags::default())?;
    loaded.warnings.extend(loaded.config.absent_equipment());
    let runner = &loaded.config;
    check_tasks(runner.task_isolation(), &runner.task_user, &runner.task_cgroup, &runner.data_dir)?;
    warn(&loaded.warnings);
    print_valid(&loaded.warnings, layers);
    Ok(())
}

/// Fails if a start would, as far as this user can tell. The service may run as another user than
/// this command, so the owner of its data stands for it. An explicit `task_user` implies root.
fn check_tasks(
    isolation: Result<Option<Isolation>, String>,
    task_user: &str,
    cgroup: &str,
    data_dir: &Path,
) -> anyhow::Result<()> {
    let Some(isolation) = isolation.map_err(|why| ended(Exit::Usage, why))? else { return Ok(()) };
    let own = rustix::process::geteuid();
    match data_dir.metadata().map(|about| about.uid()) {
        Ok(owner @ 1..) if task_user.is_empty() => Err(not_isolated(&format!(
            "{} belongs to user {owner}, so the service does not run as root",
            data_dir.display()
        ))),
        Ok(_) if !own.is_root() => Ok(()),
        Err(_) if !own.is_root() && !task_user.is_empty() => Ok(()),
        Ok(_) | Err(_) => check_isolation(Some(&isolation), cgroup),
    }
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
