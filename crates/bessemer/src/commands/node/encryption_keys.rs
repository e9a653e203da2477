//! Keeps a node's encryption keys as their file has them.

use std::sync::Arc;

use bessemer_service::Service;
use prometheus_client::registry::Registry;
use tokio::sync::watch;

use crate::config::{self, NodeConfig};
use crate::world::tokio_runtime::TokioRuntime;

/// Refuses a file that cannot be read.
pub fn follow(
    config: watch::Receiver<NodeConfig>,
    service: &Arc<Service>,
    _runtime: &Arc<TokioRuntime>,
    _registry: &mut Registry,
) -> anyhow::Result<()> {
    service.keyring().replace(config::encryption_keys(&config.borrow().encryption_key_file)?);
    Ok(())
}
