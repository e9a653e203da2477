//! The configuration of nodes and runners: defaults, file, environment, flags, in rising order.
//!
//! Not here: the keys (`keys.rs`, `runner_keys.rs`), and what the values do.
//! Invariants: a key has one name in all layers; a secret is never printed; what `load` returns
//! has passed `check`.

mod backup;
mod beanstalkd;
mod check;
mod drain;
mod egress;
mod encryption;
#[cfg(test)]
mod fuzz;
mod given;
mod handlers;
pub mod help;
pub mod images;
mod keys;
mod memory;
mod metrics;
mod names;
mod oidc;
mod otlp;
mod policy;
mod push;
mod resources;
mod runner_keys;
mod syntax;
mod table;
mod tasks;
pub mod tls;

use std::path::Path;

use anyhow::Context;
pub use bessemer_host::telemetry::LogFormat;
use bessemer_replica::OwnAddress;
use bessemer_runner::Leaving;
use bessemer_seam::consensus::Member;
use bessemer_service::RunnerTokens;
use serde::{Deserialize, Serialize};

pub use beanstalkd::BeanstalkdRole;
pub use check::check;
pub use encryption::encryption_keys;
pub use given::{Given, one_line};
pub use help::{FLAGS_HEADING, flag_help};
pub use keys::{NodeConfig, NodeFlags};
pub use names::Names;
pub use otlp::Collector;
pub use runner_keys::{RunnerConfig, RunnerFlags};
pub use table::Keys;

use crate::exit::{Exit, ended};

/// Prefix of every environment variable the program reads.
pub const ENV_PREFIX: &str = "BESSEMER_";
/// Variables with the prefix that are no keys: options of the client commands.
const OTHER_VARIABLES: &[&str] = &["URL", "TOKEN", "PROJECT", "DIR", "CONTEXT", "CA_FILE"];
/// Shown in place of a secret.
const REDACTED: &str = "<redacted>";
/// Keys whose value is never shown.
const SECRET_KEYS: &[&str] = &["admin_token", "otlp_headers", "push_proxy"];

/// A node the cluster begins with.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MemberConfig {
    pub id: u64,
    /// `host:port` of its peer door, as the others reach it.
    pub peer: String,
    /// `host:port` of its HTTP door, as clients reach it.
    pub http: String,
}

impl MemberConfig {
    pub fn voter(&self) -> Member {
        Member {
            node: bessemer_model::NodeId(self.id),
            peer_address: self.peer.clone(),
            http_address: self.http.clone(),
            voter: true,
            matched: None,
        }
    }
}

/// Which of clear text and TLS a node uses with its peers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum PeerTlsMode {
    Accept,
    Prefer,
    Require,
}

/// What becomes of the tasks of a node that is stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TasksOnStop {
    HandOver,
    Keep,
}

impl From<TasksOnStop> for Leaving {
    fn from(tasks: TasksOnStop) -> Leaving {
        match tasks {
            TasksOnStop::HandOver => Leaving::HandOver,
            TasksOnStop::Keep => Leaving::Keep,
        }
    }
}

impl NodeConfig {
    /// The operator's tokens: the first is asked for, the others are what nodes may know each other by, too.
    pub fn admin_tokens(&self) -> impl Iterator<Item = &str> {
        self.admin_token.lines().map(str::trim).filter(|token| !token.is_empty())
    }

    /// This node's peer address and its HTTP address.
    pub fn own_addresses(&self) -> [OwnAddress; 2] {
        let both =
            [(&self.peer_advertise, self.peer_listen), (&self.http_advertise, self.http_listen)];
        both.map(|(advertised, listen)| match advertised.is_empty() {
            true => OwnAddress::Listening(listen),
            false => OwnAddress::Advertised(advertised.clone()),
        })
    }

    /// What nodes and data directories know each other by. The number of groups is a part of it: with
    /// another one, projects would be looked for where they are not.
    pub fn cluster_name(&self) -> String {
        match self.groups {
            1 => self.cluster_id.clone(),
            groups => format!("{}, {groups} groups", self.cluster_id),
        }
    }
}

/// A configuration that passed its checks.
#[derive(Debug)]
pub struct Loaded<C> {
    pub config: C,
    /// What the operator should know but what stops nothing.
    pub warnings: Vec<String>,
}

/// Reads all layers. `variables` are the process's environment.
///
/// Refuses, with `Exit::Usage`: a file that cannot be read, an unknown key in the file, a value
/// of the wrong type, and whatever `check` finds; the message names the layer and the key.
pub fn load(
    file: Option<&Path>,
    variables: impl Iterator<Item = (String, String)>,
    flags: &NodeFlags,
) -> anyhow::Result<Loaded<NodeConfig>> {
    let mut warnings = Vec::new();
    let mut config: NodeConfig = merged(file, variables, flags.given(), &mut warnings)?;
    let secrets = [
        ("admin_token", !config.admin_token.is_empty()),
        ("push_proxy", config.push_proxy.contains('@')),
    ];
    if let Some(file) = file.filter(|_| secrets.iter().any(|(_, is_set)| *is_set))
        && let Ok(table) = read_file::<NodeConfig>(file)
        && secrets.iter().any(|(key, is_set)| *is_set && table.contains_key(*key))
    {
        warnings.extend(tls::readable_by_others("the configuration file", file));
    }
    read_secrets(&mut config)?;
    check::check(&config).map_err(|problem| ended(Exit::Usage, problem))?;
    runner_tokens(&config.runner_tokens_file)?;
    warnings.extend(egress::check_node(&config).map_err(|problem| ended(Exit::Usage, problem))?);
    encryption_keys(&config.encryption_key_file)?;
    push::check(&config).map_err(|problem| ended(Exit::Usage, problem))?;
    config.identity_provider().map_err(|problem| ended(Exit::Usage, problem))?;
    config.collector().map_err(|problem| ended(Exit::Usage, problem))?;
    warnings.extend(backup::warning(&config));
    warnings.extend(drain::warning(&config));
    warnings.extend(beanstalkd::warning(&config));
    warnings.extend(tls::check_node(&config).map_err(|problem| ended(Exit::Usage, problem))?);
    warnings.extend(encryption::warning(&config));
    warnings.extend(tasks::check_node(&config).map_err(|problem| ended(Exit::Usage, problem))?);
    if config.admin_token.starts_with('#') && !config.admin_token_file.as_os_str().is_empty() {
        warnings.push(
            "admin_token_file contains one word that starts with #, which is used as the admin \
             token. If it is a comment, add a line with a token"
                .to_owned(),
        );
    }
    Ok(Loaded { config, warnings })
}

/// The same for a machine that only runs tasks.
pub fn load_runner(
    file: Option<&Path>,
    variables: impl Iterator<Item = (String, String)>,
    flags: &RunnerFlags,
) -> anyhow::Result<Loaded<RunnerConfig>> {
    let mut warnings = Vec::new();
    let config = merged(file, variables, flags.given(), &mut warnings)?;
    check::check_runner(&config).map_err(|problem| ended(Exit::Usage, problem))?;
    warnings.extend(tls::check_runner(&config).map_err(|problem| ended(Exit::Usage, problem))?);
    warnings.extend(egress::check_runner(&config).map_err(|problem| ended(Exit::Usage, problem))?);
    warnings.extend(tasks::check_runner(&config).map_err(|problem| ended(Exit::Usage, problem))?);
    Ok(Loaded { config, warnings })
}

/// The tokens in the file of `runner_tokens_file`; none when it is not given. Refuses, with `Exit::Usage`, a
/// file that cannot be read or understood.
pub fn runner_tokens(file: &Path) -> anyhow::Result<RunnerTokens> {
    if file.as_os_str().is_empty() {
        return Ok(RunnerTokens::default());
    }
    let read = crate::text::read_file(file).map_err(|error| error.to_string());
    read.and_then(|text| RunnerTokens::parse(&text)).map_err(|why| {
        ended(Exit::Usage, format!("cannot read runner_tokens_file {}: {why}", file.display()))
    })
}

/// Whether a file with these keys configures a dedicated runner instead of a node.
pub fn is_of_runner(keys: &toml::Table) -> bool {
    (keys.contains_key("nodes") || keys.contains_key("token_file")) && !keys.contains_key("node_id")
}

/// What a node would take from `file` and the environment, for a program that is none: only types are checked.
pub fn of_a_node(file: Option<&Path>) -> anyhow::Result<NodeConfig> {
    merged(file, std::env::vars(), toml::Table::new(), &mut Vec::new())
}

/// The keys in `file` and `variables`, of which only the types are checked.
pub fn unchecked<C: Keys>(
    file: &Path,
    variables: impl Iterator<Item = (String, String)>,
) -> anyhow::Result<C> {
    merged(Some(file), variables, toml::Table::new(), &mut Vec::new())
}

/// All layers, the later ones before the earlier.
fn merged<C: Keys>(
    file: Option<&Path>,
    variables: impl Iterator<Item = (String, String)>,
    flags: toml::Table,
    warnings: &mut Vec<String>,
) -> anyhow::Result<C> {
    let mut table =
        toml::Table::try_from(C::default()).context("the default configuration is not TOML")?;
    if let Some(path) = file {
        table.extend(read_file::<C>(path)?);
    }
    table.extend(read_variables::<C>(variables, warnings)?);
    table.extend(flags);
    table.try_into().map_err(|e: toml::de::Error| ended(Exit::Usage, e.to_string()))
}

fn read_file<C: Keys>(path: &Path) -> anyhow::Result<toml::Table> {
    let shown = path.display();
    let text = crate::text::read_file(path).map_err(|e| {
        ended(Exit::Usage, format!("cannot read the configuration file {shown}: {e}"))
    })?;
    // The parser's own text quotes the line, which may hold a secret.
    let table = crate::toml_text::parse::<toml::Table>(&text).map_err(|e| {
        let before = text.bytes().take(e.span().map_or(0, |span| span.start));
        let line = 1 + before.filter(|byte| *byte == b'\n').count();
        ended(Exit::Usage, format!("{shown} is not valid TOML at line {line}: {}", one_line(&e)))
    })?;
    for (key, value) in &table {
        if SECRET_KEYS.contains(&key.as_str()) && !value.is_str() {
            return Err(ended(Exit::Usage, format!("in {shown}: {key} must be a quoted string")));
        }
        C::fits(key, value).map_err(|e| ended(Exit::Usage, format!("in {shown}: {e}")))?;
    }
    Ok(table)
}

fn read_variables<C: Keys>(
    variables: impl Iterator<Item = (String, String)>,
    warnings: &mut Vec<String>,
) -> anyhow::Result<toml::Table> {
    let mut table = toml::Table::new();
    for (name, text) in variables {
        let Some(rest) = name.strip_prefix(ENV_PREFIX) else { continue };
        let key = rest.to_ascii_lowercase();
        match C::parse(&key, &text) {
            Some(Ok(value)) => {
                table.insert(key, value);
            }
            Some(Err(e)) => {
                return Err(ended(Exit::Usage, format!("invalid value in {name}: {e}")));
            }
            None if OTHER_VARIABLES.contains(&rest) => {}
            None => warnings.push(format!("ignoring {name}: it is not a configuration key")),
        }
    }
    Ok(table)
}

/// Takes the secrets that are named by file.
fn read_secrets(config: &mut NodeConfig) -> anyhow::Result<()> {
    if config.admin_token_file.as_os_str().is_empty() {
        return Ok(());
    }
    if !config.admin_token.is_empty() {
        return Err(ended(Exit::Usage, "set admin_token or admin_token_file, not both"));
    }
    let shown = config.admin_token_file.display();
    let text = crate::text::read_file(&config.admin_token_file)
        .map_err(|e| ended(Exit::Usage, format!("cannot read admin_token_file {shown}: {e}")))?;
    config.admin_token = crate::text::tokens(&text).join("\n");
    if config.admin_token.is_empty() && !text.trim().is_empty() {
        let why =
            format!("admin_token_file {shown} contains only comments; add a line with a token");
        return Err(ended(Exit::Usage, why));
    }
    Ok(())
}

/// The configuration as a table. Secrets are replaced when `redacted`.
pub fn shown(config: &NodeConfig, redacted: bool) -> anyhow::Result<toml::Table> {
    let mut table = toml::Table::try_from(config).context("the configuration is not TOML")?;
    if redacted {
        for key in SECRET_KEYS {
            if table.get(*key).and_then(|v| v.as_str()).is_some_and(|text| !text.is_empty()) {
                table.insert((*key).to_owned(), REDACTED.into());
            }
        }
    }
    Ok(table)
}

/// The configuration as TOML, each key below its description. Secrets are replaced when
/// `redacted`.
pub fn print(config: &NodeConfig, redacted: bool) -> anyhow::Result<String> {
    let table = shown(config, redacted)?;
    let mut text = String::new();
    for (key, lines) in NodeConfig::KEYS {
        for line in *lines {
            text.push_str(&format!("#{line}\n"));
        }
        let value = table.get(*key).with_context(|| format!("the key {key} has no value"))?;
        text.push_str(&format!("{key} = {value}\n\n"));
    }
    Ok(text)
}

#[cfg(test)]
mod tests;
