//! The egress metrics of a node or a runner. A machine without egress settings has none.

use std::fmt;

use bessemer_egress::{AddressMetrics, Agent, Metrics};
use bessemer_gateway::label_value;
use bessemer_model::egress::AddressState;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

const STATES: [(AddressState, &str); 5] = [
    (AddressState::Standby, "standby"),
    (AddressState::Claiming, "claiming"),
    (AddressState::Ready, "ready"),
    (AddressState::Mismatch, "mismatch"),
    (AddressState::Failed, "failed"),
];

type Labels = Vec<(&'static str, String)>;

#[derive(Debug)]
pub struct EgressCollector(pub Agent);

impl Collector for EgressCollector {
    fn encode(&self, encoder: DescriptorEncoder) -> Result<(), fmt::Error> {
        EgressCollector::write(self.0.metrics(), encoder)
    }
}

impl EgressCollector {
    fn write(metrics: Metrics, mut encoder: DescriptorEncoder) -> Result<(), fmt::Error> {
        let Metrics { addresses, denied, is_enforcing, repairs, provider_errors } = metrics;
        let (mut states, mut mismatches, mut verified) = (Vec::new(), Vec::new(), Vec::new());
        for address in &addresses {
            let label = ("address", address.address.to_string());
            states.extend(STATES.map(|(state, name)| {
                let labels = vec![label.clone(), ("state", name.to_owned())];
                (labels, ConstGauge::new(i64::from(address.state == state)))
            }));
            mismatches
                .push((vec![label.clone()], ConstGauge::new(i64::from(address.has_mismatch))));
            let seconds = address.matched_at.map_or(0, |at| at.0 / 1000);
            verified.push((vec![label], ConstGauge::new(seconds as i64)));
        }
        let mut gauges =
            |name, help, all| family(&mut encoder, (name, help, MetricType::Gauge), all);
        gauges(
            "bessemer_egress_address_state",
            "1 for the state that a declared egress address has on this machine",
            states,
        )?;
        gauges(
            "bessemer_egress_mismatch",
            "1 if the last conclusive verification of the address saw another source",
            mismatches,
        )?;
        gauges(
            "bessemer_egress_verified_timestamp_seconds",
            "Unix time of the last verification that matched; 0 if none has",
            verified,
        )?;
        write_intervals(&addresses, &mut encoder)?;
        let denied = denied.into_iter().map(|(project, count)| {
            (vec![("project", label_value(&project))], ConstCounter::new(count))
        });
        family(
            &mut encoder,
            (
                "bessemer_egress_denied",
                "Connections of tasks that destination rules rejected",
                MetricType::Counter,
            ),
            denied.collect(),
        )?;
        if let Some(is_enforcing) = is_enforcing {
            let gauge = ConstGauge::new(i64::from(is_enforcing));
            single(
                &mut encoder,
                "bessemer_egress_enforcing",
                "1 if the egress firewall rules are in place",
                gauge,
            )?;
        }
        single(
            &mut encoder,
            "bessemer_egress_repairs",
            "Times that the egress firewall rules were found changed and were restored",
            ConstCounter::new(repairs),
        )?;
        single(
            &mut encoder,
            "bessemer_egress_provider_errors",
            "Failed attempts to attach or detach an egress address",
            ConstCounter::new(provider_errors),
        )
    }
}

fn write_intervals(addresses: &[AddressMetrics], encoder: &mut DescriptorEncoder) -> fmt::Result {
    let intervals = addresses.iter().filter_map(|it| {
        let gauge = ConstGauge::new(it.verify_interval?.as_secs_f64());
        Some((vec![("address", it.address.to_string())], gauge))
    });
    family(
        encoder,
        (
            "bessemer_egress_verify_interval_seconds",
            "Time between verifications of the address; absent unless this machine verifies it",
            MetricType::Gauge,
        ),
        intervals.collect(),
    )
}

fn single(
    encoder: &mut DescriptorEncoder,
    name: &str,
    help: &str,
    metric: impl EncodeMetric,
) -> Result<(), fmt::Error> {
    metric.encode(encoder.encode_descriptor(name, help, None, metric.metric_type())?)
}

fn family(
    encoder: &mut DescriptorEncoder,
    (name, help, kind): (&str, &str, MetricType),
    all: Vec<(Labels, impl EncodeMetric)>,
) -> Result<(), fmt::Error> {
    let mut encoder = encoder.encode_descriptor(name, help, None, kind)?;
    for (labels, metric) in all {
        metric.encode(encoder.encode_family(&labels)?)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::text::encode;
    use prometheus_client::registry::Registry;

    use super::*;

    #[derive(Debug)]
    struct Sample;

    impl Collector for Sample {
        fn encode(&self, encoder: DescriptorEncoder) -> Result<(), fmt::Error> {
            let (address, state) = ([192, 0, 2, 1].into(), AddressState::Ready);
            let metrics = Metrics {
                addresses: vec![AddressMetrics {
                    address,
                    state,
                    has_mismatch: false,
                    matched_at: None,
                    verify_interval: Some(std::time::Duration::from_secs(60)),
                }],
                denied: [("p".to_owned(), 1)].into(),
                is_enforcing: Some(true),
                repairs: 2,
                provider_errors: 3,
            };
            EgressCollector::write(metrics, encoder)
        }
    }

    #[test]
    fn released_egress_metrics_are_exported() {
        let (mut registry, mut text) = (Registry::default(), String::new());
        registry.register_collector(Box::new(Sample));
        encode(&mut text, &registry).unwrap();
        for line in include_str!("../../../../../tests/compat/api-0.6.0/metrics-egress.txt").lines()
        {
            assert!(
                text.lines().any(|found| found == line),
                "released, but missing: {line}:\n{text}"
            );
        }
    }
}
