//! A worker's metrics of its egress.

use std::net::Ipv4Addr;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// Clones count together.
#[derive(Clone, Default)]
pub struct Metrics {
    address: Family<[(&'static str, String); 1], Gauge>,
    pub blocked: Gauge,
    pub connections: Counter,
    pub denied: Counter,
    pub tunnels_ended: Counter,
}

impl Metrics {
    pub fn register(registry: &mut Registry) -> Metrics {
        let metrics = Metrics::default();
        registry.register(
            "bessemer_worker_egress_address",
            "1 for the egress address that this worker's connections leave from; absent without one",
            metrics.address.clone(),
        );
        registry.register(
            "bessemer_worker_egress_blocked",
            "1 while this worker starts no tasks because it has no egress tunnel",
            metrics.blocked.clone(),
        );
        registry.register(
            "bessemer_worker_egress_connections",
            "Connections that this worker has made through its egress tunnel",
            metrics.connections.clone(),
        );
        registry.register(
            "bessemer_worker_egress_denied",
            "Connections of this worker's tasks that were denied",
            metrics.denied.clone(),
        );
        registry.register(
            "bessemer_worker_egress_tunnels_ended",
            "Egress tunnels that this worker has lost or left",
            metrics.tunnels_ended.clone(),
        );
        metrics
    }

    pub fn set_address(&self, address: Option<Ipv4Addr>) {
        self.address.clear();
        if let Some(address) = address {
            self.address.get_or_create(&[("address", address.to_string())]).set(1);
        }
    }
}
