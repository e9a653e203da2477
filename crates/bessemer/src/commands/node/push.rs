//! Starts a node's delivery of push queues and notifications, and counts its attempts.

use std::sync::Arc;
use std::time::Duration;

use bessemer_model::push::AttemptResult;
use bessemer_service::{NotifyObserver, NotifyOptions, PushObserver, PushOptions, Service};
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
    let metrics = Arc::new(PushMetrics::register(registry, files.push_requests_max));
    let options = PushOptions {
        public_url: config.public_base_url(),
        requests_max: files.push_requests_max,
        observer: Some(metrics.clone()),
        ..PushOptions::default()
    };
    service.start_pushing(Arc::new(outbound), options);
    service.start_notifying(NotifyOptions {
        interval: Duration::from_millis(config.notify_interval_ms),
        clear_after: Duration::from_millis(config.notify_clear_after_ms),
        observer: Some(metrics),
    });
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
    /// Failures, then successes.
    notifications: [Counter; 2],
    examinations: [Counter; 2],
}

fn by_outcome(
    registry: &mut Registry,
    name: &str,
    help: &str,
    outcomes: [&'static str; 2],
) -> [Counter; 2] {
    let family = Family::<[(&str, &str); 1], Counter>::default();
    registry.register(name, help, family.clone());
    outcomes.map(|outcome| family.get_or_create(&[("outcome", outcome)]).clone())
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
            notifications: by_outcome(
                registry,
                "bessemer_notification_attempts",
                "Push attempts for notifications and heartbeats, by outcome: delivered or failed",
                ["failed", "delivered"],
            ),
            examinations: by_outcome(
                registry,
                "bessemer_notification_examinations",
                "Searches for problems to notify about, by outcome: complete or incomplete",
                ["incomplete", "complete"],
            ),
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

impl NotifyObserver for PushMetrics {
    fn examined(&self, is_complete: bool) {
        self.examinations[usize::from(is_complete)].inc();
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

    fn notification_attempted(&self, is_delivered: bool) {
        self.notifications[usize::from(is_delivered)].inc();
    }

    fn alert_fired(&self) {
        self.alerts_fired.inc();
    }
}
