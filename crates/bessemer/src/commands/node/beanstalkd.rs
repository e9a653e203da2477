//! The socket and the options of a node's beanstalkd listener.

use std::sync::Arc;

use bessemer_gateway::{BeanstalkdOptions, DrainLimit};
use bessemer_model::NodeId;
use bessemer_tls::server::Acceptor;
use tokio::net::TcpListener;

use super::{listen, stop};
use crate::config::NodeConfig;
use crate::open_files::Budget;

/// `None` if the listener is off.
pub fn bind(config: &NodeConfig) -> anyhow::Result<Option<TcpListener>> {
    config.beanstalkd_address().map(|address| listen(address, "beanstalkd_listen")).transpose()
}

pub fn options(
    config: &NodeConfig,
    files: Budget,
    tls: &Arc<Acceptor>,
    drain_limit: DrainLimit,
) -> BeanstalkdOptions {
    let hostname = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    BeanstalkdOptions {
        bound: config.beanstalkd_binding(),
        tls: config.beanstalkd_tls.then(|| tls.clone()),
        job_bytes_max: config.beanstalkd_job_bytes_max,
        bodies_bytes_max: config.bodies_bytes_max,
        connections_max: files.beanstalkd_connections_max,
        drain_timeout: stop::HTTP_DRAIN,
        drain_limit,
        node: NodeId(config.node_id),
        hostname: hostname.trim().to_owned(),
    }
}
