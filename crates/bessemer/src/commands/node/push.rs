//! Starts a node's delivery of push queues, and counts its attempts.

use std::sync::Arc;
use std::time::Duration;

use bessemer_model::push::AttemptResult;
use bessemer_service::{PushObserver, PushOptions, Service};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

use crate::config::NodeConfig;
use crate::exit::{Exit, ended};
use crate::open_files::Budget;

const SECONDS: [f64; 11] = [0.001, 0.005, 0.025, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0, 60.0, 300.0];

pub fn start(
    config: &NodeConfig,
    files: Budget,
    service: &Arc<Service>,
    registry: &mut Registry,
) -> anyhow::Result<()> {
    let outbound = config.outbound(files.push_pooled_max).map_err(|why| ended(Exit::Usage, why))?;
    let options = PushOptions {
        public_url: config.public_base_url(),
        requests_max: files.push_requests_max,
        observer: Some(Arc::new(PushMetrics::register(registry, files.push_requests_max))),
        ..PushOptions::default()
    };
    service.start_pushing(Arc::new(outbound), options);
    Ok(())
}

struct PushMetrics {
    delivered: Counter,
    accepted: Counter,
    error_status: Counter,
    no_response: Counter,
    not_sent: Counter,
    in_flight: Gauge,
    durations: Histogram,
    alerts_fired: Counter,
}

impl PushMetrics {
    fn register(registry: &mut Registry, requests_max: usize) -> PushMetrics {
        let attempts = Family::<[(&str, &str); 1], Counter>::default();
        let outcome = |name| attempts.get_or_create(&[("outcome", name)]).clone();
        let metrics = PushMetrics {
            delivered: outcome("delivered"),
            accepted: outcome("accepted"),
            error_status: outcome("error_status"),
            no_response: outcome("no_response"),
            not_sent: outcome("not_sent"),
            in_flight: Gauge::default(),
            durations: Histogram::new(SECONDS),
            alerts_fired: Counter::default(),
        };
        let in_flight_max: Gauge = Gauge::default();
        in_flight_max.set(requests_max as i64);
        registry.register(
            "bessemer_push_attempts",
            "Push attempts of this node, by outcome: delivered, accepted (202), error_status, \
             no_response or not_sent",
            attempts,
        );
        registry.register(
            "bessemer_push_in_flight",
            "Push attempts in flight on this node",
            metrics.in_flight.clone(),
        );
        registry.register(
            "bessemer_push_in_flight_max",
            "Limit on push attempts in flight: 2048, or what the open file limit allows",
            in_flight_max,
        );
        registry.register(
            "bessemer_push_attempt_seconds",
            "Histogram of the duration of push attempts",
            metrics.durations.clone(),
        );
        registry.register(
            "bessemer_alerts_fired",
            "Queue alerts that fired while this node was the leader",
            metrics.alerts_fired.clone(),
        );
        metrics
    }
}

impl PushObserver for PushMetrics {
    fn attempt_started(&self) {
        self.in_flight.inc();
    }

    fn attempt_ended(&self, result: &AttemptResult, took: Duration) {
        let outcome = match result {
            AttemptResult::Response { status: 202, .. } => &self.accepted,
            AttemptResult::Response { status: 200..=299, .. } => &self.delivered,
            AttemptResult::Response { .. } => &self.error_status,
            AttemptResult::NoResponse { .. } => &self.no_response,
            AttemptResult::NotSent => &self.not_sent,
        };
        outcome.inc();
        self.in_flight.dec();
        if *result != AttemptResult::NotSent {
            self.durations.observe(took.as_secs_f64());
        }
    }

    fn alert_fired(&self) {
        self.alerts_fired.inc();
    }
}
