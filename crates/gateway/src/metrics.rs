//! What the doors count. Labels are bounded: door, verb and status class, all from fixed lists.

use std::sync::Arc;
use std::sync::atomic::AtomicI64;
use std::time::Duration;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Registry, Unit};

use crate::auth_events::AuthEvents;
use crate::beanstalkd::BeanstalkdMetrics;

/// Upper bounds of the time histogram, in seconds: a fast commit to a long poll.
const SECONDS: [f64; 12] = [0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.25, 1.0, 2.5, 10.0, 30.0];

#[derive(Clone, PartialEq, Eq, Hash, Debug, EncodeLabelSet)]
struct Requests {
    door: &'static str,
    verb: &'static str,
    status: &'static str,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, EncodeLabelSet)]
struct Times {
    door: &'static str,
    verb: &'static str,
}

/// Counters of the doors. Shared by them and the ops door.
pub struct DoorMetrics {
    requests: Family<Requests, Counter>,
    times: Family<Times, Histogram>,
    connections: Gauge<i64, AtomicI64>,
    connections_max: Gauge<i64, AtomicI64>,
    refused: Counter,
    waiters: Gauge<i64, AtomicI64>,
    pub(crate) auth: AuthEvents,
    pub(crate) beanstalkd: BeanstalkdMetrics,
}

impl DoorMetrics {
    /// Adds the metrics to `registry`. Once per process.
    pub fn register(registry: &mut Registry) -> Arc<DoorMetrics> {
        let metrics = DoorMetrics {
            requests: Family::default(),
            times: Family::new_with_constructor(|| Histogram::new(SECONDS)),
            connections: Gauge::default(),
            connections_max: Gauge::default(),
            refused: Counter::default(),
            waiters: Gauge::default(),
            auth: AuthEvents::register(registry),
            beanstalkd: BeanstalkdMetrics::register(registry),
        };
        registry.register(
            "bessemer_http_requests",
            "Requests and gRPC stream frames handled, by API (door), operation (verb) and status class",
            metrics.requests.clone(),
        );
        registry.register_with_unit(
            "bessemer_http_request",
            "Request latency from the end of the headers to the response, including long polls",
            Unit::Seconds,
            metrics.times.clone(),
        );
        registry.register(
            "bessemer_http_connections",
            "Open client connections",
            metrics.connections.clone(),
        );
        registry.register(
            "bessemer_http_connections_max",
            "Limit on client connections: connections_max, or what the open file limit allows",
            metrics.connections_max.clone(),
        );
        registry.register(
            "bessemer_http_connections_refused",
            "Connections rejected because the connection limit was reached",
            metrics.refused.clone(),
        );
        registry.register(
            "bessemer_long_polls_waiting",
            "Long polls currently waiting on this node",
            metrics.waiters.clone(),
        );
        Arc::new(metrics)
    }

    pub(crate) fn answered(
        &self,
        door: &'static str,
        verb: &'static str,
        status: u16,
        took: Duration,
    ) {
        let status = match status {
            200..=299 => "2xx",
            400..=499 => "4xx",
            500 => "500",
            502 => "502",
            503 => "503",
            _ => "other",
        };
        self.requests.get_or_create(&Requests { door, verb, status }).inc();
        self.times.get_or_create(&Times { door, verb }).observe(took.as_secs_f64());
    }

    /// For an operation that a stream carries many times.
    pub(crate) fn meter(self: &Arc<Self>, door: &'static str, verb: &'static str) -> Meter {
        let succeeded =
            self.requests.get_or_create(&Requests { door, verb, status: "2xx" }).clone();
        let times = self.times.get_or_create(&Times { door, verb }).clone();
        Meter { metrics: self.clone(), door, verb, succeeded, times }
    }

    /// Counts a connection until the answer is dropped.
    pub(crate) fn opened(&self) -> Open {
        self.connections.inc();
        Open(self.connections.clone())
    }

    pub(crate) fn set_connections_max(&self, limit: usize) {
        self.connections_max.set(i64::try_from(limit).unwrap_or(i64::MAX));
    }

    pub(crate) fn refused(&self) {
        self.refused.inc();
    }

    pub(crate) fn set_waiters(&self, waiters: usize) {
        self.waiters.set(i64::try_from(waiters).unwrap_or(i64::MAX));
    }
}

/// The series of one operation, so that a success needs no lookup of its labels.
pub(crate) struct Meter {
    metrics: Arc<DoorMetrics>,
    door: &'static str,
    verb: &'static str,
    succeeded: Counter,
    times: Histogram,
}

impl Meter {
    /// `failure` is the status of HTTP, or its equivalent, unless the operation has succeeded.
    pub fn record(&self, failure: Option<u16>, took: Duration) {
        if let Some(status) = failure {
            return self.metrics.answered(self.door, self.verb, status, took);
        }
        self.succeeded.inc();
        self.times.observe(took.as_secs_f64());
    }
}

/// An open connection, as long as it is held.
pub(crate) struct Open(Gauge<i64, AtomicI64>);

impl Drop for Open {
    fn drop(&mut self) {
        self.0.dec();
    }
}
