//! The connection metrics of the beanstalkd listener. Its commands count as requests.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

#[derive(Default)]
pub(crate) struct BeanstalkdMetrics {
    pub(super) connections: Gauge,
    pub(super) refused: Counter,
}

impl BeanstalkdMetrics {
    pub fn register(registry: &mut Registry) -> BeanstalkdMetrics {
        let metrics = BeanstalkdMetrics::default();
        registry.register(
            "bessemer_beanstalkd_connections",
            "Open beanstalkd connections",
            metrics.connections.clone(),
        );
        registry.register(
            "bessemer_beanstalkd_connections_refused",
            "beanstalkd connections rejected because beanstalkd_connections_max was reached",
            metrics.refused.clone(),
        );
        metrics
    }
}
