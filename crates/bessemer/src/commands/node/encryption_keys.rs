//! Keeps a node's encryption keys as their file has them, and reports a wrong file.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bessemer_seam::runtime::Runtime;
use bessemer_service::Service;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
use tokio::sync::watch;

use crate::config::{self, NodeConfig};
use crate::world::tokio_runtime::TokioRuntime;

const PERIOD: Duration = Duration::from_secs(2);

/// Reads the file, and follows its changes for as long as the node runs; after a reload, at once.
/// A change that cannot be read changes nothing. Refuses a file that cannot be read now.
pub fn follow(
    mut config: watch::Receiver<NodeConfig>,
    service: &Arc<Service>,
    runtime: &Arc<TokioRuntime>,
    registry: &mut Registry,
) -> anyhow::Result<()> {
    let file = config.borrow_and_update().encryption_key_file.clone();
    service.keyring().replace(config::encryption_keys(&file)?);
    registry.register_collector(Box::new(SecurityMetrics(service.clone())));
    let (service, timer) = (service.clone(), runtime.clone());
    runtime.spawn(Box::pin(async move {
        let (mut was_readable, mut was_missing) = (true, None);
        loop {
            let missing = service.missing_encryption_key();
            if let Some(key) = missing.filter(|_| missing != was_missing) {
                tracing::error!(
                    "encryption_key_file lacks the cluster's encryption key {key}, so this node \
                     cannot store secrets or run tasks that use them. Copy the file from another \
                     node"
                );
            }
            was_missing = missing;
            tokio::select! {
                () = timer.sleep(PERIOD) => {}
                Ok(()) = config.changed() => {}
            }
            let file = config.borrow().encryption_key_file.clone();
            let keys = config::encryption_keys(&file);
            if was_readable && let Err(error) = &keys {
                tracing::error!("{error:#}; keeping the previous encryption keys");
            }
            was_readable = keys.is_ok();
            keys.into_iter().for_each(|keys| service.keyring().replace(keys));
        }
    }));
    Ok(())
}

struct SecurityMetrics(Arc<Service>);

impl fmt::Debug for SecurityMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SecurityMetrics").finish_non_exhaustive()
    }
}

impl Collector for SecurityMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), fmt::Error> {
        let gauge = ConstGauge::new(i64::from(self.0.missing_encryption_key().is_some()));
        let (name, help) = (
            "bessemer_encryption_key_missing",
            "1 if encryption_key_file lacks the key that the cluster's secrets are encrypted with",
        );
        gauge.encode(encoder.encode_descriptor(name, help, None, gauge.metric_type())?)?;
        let counter = ConstCounter::new(self.0.audit_records_dropped());
        let (name, help) = (
            "bessemer_audit_records_dropped",
            "Audit records not written: failed requests over the rate limit, or no quorum",
        );
        counter.encode(encoder.encode_descriptor(name, help, None, counter.metric_type())?)
    }
}
