//! The metrics of a machine's package cache.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bessemer_runner::process::PackageCache;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

#[derive(Debug)]
pub struct PackageCollector(pub Arc<PackageCache>);

impl Collector for PackageCollector {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), fmt::Error> {
        let counts = &self.0.counts;
        for (name, help, count) in [
            (
                "bessemer_package_cache_hits",
                "Tasks and instances whose package was already unpacked on this machine",
                &counts.hits,
            ),
            (
                "bessemer_package_cache_misses",
                "Tasks and instances for which a package was unpacked",
                &counts.misses,
            ),
            (
                "bessemer_package_cache_evictions",
                "Unpacked packages removed to keep the cache within its limits",
                &counts.evictions,
            ),
            (
                "bessemer_package_compilations",
                "Packages whose Python sources were compiled for the cache",
                &counts.compilations,
            ),
        ] {
            let counter = ConstCounter::new(count.load(Ordering::Relaxed));
            counter.encode(encoder.encode_descriptor(
                name,
                help,
                None,
                counter.metric_type(),
            )?)?;
        }
        let gauge = ConstGauge::new(self.0.bytes() as i64);
        let (name, help) =
            ("bessemer_package_cache_bytes", "Disk use of cached packages and their bytecode");
        gauge.encode(encoder.encode_descriptor(name, help, None, gauge.metric_type())?)
    }
}
