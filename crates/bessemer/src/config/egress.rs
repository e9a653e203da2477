//! The `egress_*` keys of nodes and runners.
//!
//! Not here: their validation (crate `egress`), which is the same for both.

use bessemer_egress::{Keys, Settings};
use bessemer_model::egress::Ipv4Net;

use super::{NodeConfig, RunnerConfig};

macro_rules! keys_of {
    ($config:ident, $slots:ident) => {
        Keys {
            addresses: &$config.egress_addresses.0,
            provider: &$config.egress_provider,
            subnet: &$config.egress_subnet,
            private_networks: &$config.egress_private_networks.0,
            ipv6_subnet: &$config.egress_ipv6_subnet,
            interface: &$config.egress_interface,
            echo_url: &$config.egress_echo_url,
            verify_interval_ms: $config.egress_verify_interval_ms,
            aws_region: &$config.egress_aws_region,
            aws_endpoint: &$config.egress_aws_endpoint,
            aws_metadata_endpoint: &$config.egress_aws_metadata_endpoint,
            runs_tasks: $config.$slots > 0,
            has_engine: !$config.container_engine.is_empty(),
        }
    };
}

impl NodeConfig {
    /// `None` if the node has no egress address and no firewall.
    pub fn egress(&self) -> Result<Option<Settings>, String> {
        Settings::parse(&keys_of!(self, runner_slots))
    }

    /// `egress_private_networks`, which do not overlap.
    pub fn private_networks(&self) -> Result<Vec<Ipv4Net>, String> {
        bessemer_egress::private_networks(&self.egress_private_networks.0)
    }
}

impl RunnerConfig {
    /// As `NodeConfig::egress`.
    pub fn egress(&self) -> Result<Option<Settings>, String> {
        Settings::parse(&keys_of!(self, slots))
    }
}

/// Returns a warning, or the first error.
pub fn check_node(config: &NodeConfig) -> Result<Option<String>, String> {
    check_engine(config.insecure_container_engine, &config.egress_subnet)?;
    let Some(settings) = config.egress()? else { return Ok(None) };
    settings.subnets(config.groups)?;
    let runs_processes = config.runner_slots > 0 && config.container_engine.is_empty();
    let warning = "egress_addresses serve only push deliveries on this node, and its process \
                   tasks can bind to them whatever their project. Set container_engine, or \
                   runner_slots = 0";
    Ok((runs_processes && config.egress_provider != "external").then(|| warning.to_owned()))
}

/// Returns a warning, or the first error.
pub fn check_runner(config: &RunnerConfig) -> Result<Option<String>, String> {
    check_engine(config.insecure_container_engine, &config.egress_subnet)?;
    let is_useless = config.egress()?.is_some() && config.container_engine.is_empty();
    let warning = "this runner can hold egress_addresses but cannot use them, because only tasks \
                   in containers can. Set container_engine";
    Ok(is_useless.then(|| warning.to_owned()))
}

/// The traffic of a rootless engine or a virtual machine would bypass the egress firewall.
fn check_engine(is_insecure: bool, subnet: &str) -> Result<(), String> {
    let why = "egress rules cannot be enforced with insecure_container_engine. Remove that key, or \
               egress_subnet";
    if is_insecure && !subnet.is_empty() { Err(why.to_owned()) } else { Ok(()) }
}
