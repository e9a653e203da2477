//! The keys of the beanstalkd listener.
//!
//! Invariant: outside loopback it requires TLS and a login, unless `insecure_beanstalkd` is set.

use std::net::SocketAddr;

use bessemer_model::limits::{BODY_BYTES_MAX, PROJECT_ID_BYTES_MAX};
use bessemer_model::{ProjectId, Role};
use serde::{Deserialize, Serialize};

use super::NodeConfig;

/// The role of the clients of a listener that is bound to a project.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum BeanstalkdRole {
    Reader,
    Member,
    Owner,
}

impl NodeConfig {
    /// `None` if the listener is off.
    pub fn beanstalkd_address(&self) -> Option<SocketAddr> {
        self.beanstalkd_listen.parse().ok()
    }

    /// The project and role of every beanstalkd client; `None` if clients log in.
    pub fn beanstalkd_binding(&self) -> Option<(ProjectId, Role)> {
        let role = match self.beanstalkd_role {
            BeanstalkdRole::Reader => Role::Reader,
            BeanstalkdRole::Member => Role::Member,
            BeanstalkdRole::Owner => Role::Owner,
        };
        let project = self.beanstalkd_project.as_str();
        (!project.is_empty()).then(|| (ProjectId::new(project), role))
    }
}

/// Returns the first error.
pub fn check(config: &NodeConfig) -> Result<(), String> {
    let listen = &config.beanstalkd_listen;
    if !listen.is_empty() && config.beanstalkd_address().is_none() {
        return Err(format!("beanstalkd_listen {listen:?} is not IP:PORT"));
    }
    let taken = [("http_listen", config.http_listen), ("peer_listen", config.peer_listen)];
    for (key, address) in taken {
        if address.port() != 0 && config.beanstalkd_address() == Some(address) {
            return Err(format!("beanstalkd_listen equals {key}. Choose another port"));
        }
    }
    if config.beanstalkd_project.len() > PROJECT_ID_BYTES_MAX {
        return Err(format!("beanstalkd_project must have at most {PROJECT_ID_BYTES_MAX} bytes"));
    }
    if !(1..=BODY_BYTES_MAX).contains(&config.beanstalkd_job_bytes_max) {
        return Err(format!("beanstalkd_job_bytes_max must be 1 to {BODY_BYTES_MAX}"));
    }
    if config.beanstalkd_connections_max == 0 {
        return Err("beanstalkd_connections_max must be at least 1".to_owned());
    }
    match exposure(config) {
        Some((risk, remedy)) if !config.insecure_beanstalkd => Err(format!(
            "beanstalkd_listen {listen} is not a loopback address, and {risk}. {remedy}, or set \
             insecure_beanstalkd = true on a trusted network"
        )),
        _ => Ok(()),
    }
}

/// A warning about what `insecure_beanstalkd` allows.
pub fn warning(config: &NodeConfig) -> Option<String> {
    let (risk, remedy) = exposure(config)?;
    Some(format!("with insecure_beanstalkd, {risk}. {remedy}, or restrict the port by a firewall"))
}

/// The risk of a listener outside loopback, and its remedy.
fn exposure(config: &NodeConfig) -> Option<(&'static str, &'static str)> {
    config.beanstalkd_address().filter(|address| !address.ip().is_loopback())?;
    if !config.beanstalkd_project.is_empty() {
        return Some((
            "anyone who reaches the port can use the queues of beanstalkd_project",
            "Remove beanstalkd_project to require a login",
        ));
    }
    (!config.beanstalkd_tls)
        .then_some(("tokens and jobs cross the network in clear text", "Set beanstalkd_tls"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_of_another_listener_is_refused() {
        let mut config = NodeConfig::default();
        config.beanstalkd_listen = config.http_listen.to_string();
        assert!(check(&config).unwrap_err().contains("equals http_listen"));
    }

    #[test]
    fn only_tls_with_a_login_leaves_loopback_without_an_opt_in() {
        for (listen, project, beanstalkd_tls, is_secure) in [
            ("", "p", false, true),
            ("127.0.0.1:11300", "p", false, true),
            ("[::1]:11300", "", false, true),
            ("0.0.0.0:11300", "", true, true),
            ("0.0.0.0:11300", "", false, false),
            ("192.0.2.1:11300", "p", true, false),
        ] {
            let mut config = NodeConfig {
                beanstalkd_listen: listen.into(),
                beanstalkd_project: project.into(),
                beanstalkd_tls,
                ..NodeConfig::default()
            };
            assert_eq!(check(&config).is_ok(), is_secure, "{listen} {project}");
            config.insecure_beanstalkd = true;
            assert_eq!((check(&config), warning(&config).is_none()), (Ok(()), is_secure));
        }
    }
}
