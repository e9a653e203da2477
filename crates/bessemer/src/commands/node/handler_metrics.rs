//! The metrics of the warm instances on a node or a runner.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bessemer_runner::process::WarmCounts;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

#[derive(Debug)]
pub struct HandlerCollector(pub Arc<WarmCounts>);

impl Collector for HandlerCollector {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), fmt::Error> {
        let WarmCounts { idle, busy, starts, failed_starts } = &*self.0;
        let (name, help) = (
            "bessemer_handler_instances",
            "Warm instances on this machine, by state: idle, or busy, which includes starting",
        );
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for (state, count) in [("idle", idle), ("busy", busy)] {
            let gauge = ConstGauge::new(count.load(Ordering::Relaxed));
            gauge.encode(family.encode_family(&[("state", state)])?)?;
        }
        for (name, help, count) in [
            ("bessemer_handler_starts", "Warm instances that were started", starts),
            (
                "bessemer_handler_failed_starts",
                "Warm instances that failed before they asked for a task",
                failed_starts,
            ),
        ] {
            let counter = ConstCounter::new(count.load(Ordering::Relaxed));
            counter.encode(encoder.encode_descriptor(name, help, None, MetricType::Counter)?)?;
        }
        Ok(())
    }
}
