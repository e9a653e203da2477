//! Exports the spans of tasks to an OpenTelemetry collector, over OTLP/HTTP.
//!
//! Not here: which spans there are (crate `service`), and their attributes (`spans.rs`).
//! Invariants: recording a span never waits; one request is in flight at a time; a recorded span is
//! counted once, as exported or as dropped; neither headers nor responses are logged.

mod messages;
mod spans;

use std::sync::Arc;
use std::time::Duration;

use bessemer_model::ProjectId;
use bessemer_model::push::AttemptResult;
use bessemer_seam::outbound::OutboundRequest;
use bessemer_service::{Service, SpanSink, TaskSpan};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use prost::Message;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use self::messages::{ExportTracePartialSuccess, PARTIAL_SUCCESS_KEY};
use self::spans::Origin;
use crate::config::{Collector, NodeConfig};
use crate::exit::{Exit, ended};

/// Spans that wait for export. Further ones are dropped.
const QUEUE_SPANS_MAX: usize = 8_192;
const BATCH_SPANS_MAX: usize = 512;
/// How long a batch that is not full waits for more spans.
const BATCH_DELAY: Duration = Duration::from_millis(200);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The pauses before each retry of a batch. `Retry-After` lengthens them up to the limit.
const RETRY_DELAYS: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(4)];
const RETRY_DELAY_MAX: Duration = Duration::from_secs(30);
/// How long a stopping node exports what is queued.
const FLUSH_TIME_MAX: Duration = Duration::from_secs(1);

/// The running export; `None` if it is not configured.
pub struct SpanExport(Option<(oneshot::Sender<()>, JoinHandle<()>)>);

impl SpanExport {
    /// The metrics exist also without export.
    pub fn start(
        config: &NodeConfig,
        service: &Arc<Service>,
        registry: &mut Registry,
    ) -> anyhow::Result<SpanExport> {
        let counters = Counters::register(registry);
        let Some(collector) = config.collector().map_err(|why| ended(Exit::Usage, why))? else {
            return Ok(SpanExport(None));
        };
        let (spans, queued) = mpsc::channel(QUEUE_SPANS_MAX);
        let sink: Arc<dyn SpanSink> = Arc::new(Queue { spans, counters: counters.clone() });
        service.start_reporting_spans(&sink);
        let exporter = Exporter { collector, origin: Origin::of(config), counters };
        let (stop, stopped) = oneshot::channel();
        Ok(SpanExport(Some((stop, tokio::spawn(exporter.run(queued, stopped))))))
    }

    /// Exports what is queued, for at most `FLUSH_TIME_MAX`.
    pub async fn finish(self) {
        let Some((stop, mut task)) = self.0 else { return };
        drop(stop);
        if timeout(FLUSH_TIME_MAX, &mut task).await.is_err() {
            task.abort();
            tracing::warn!("stopping before all spans were exported");
        }
    }
}

#[derive(Clone)]
struct Counters {
    exported: Counter,
    queue_full: Counter,
    export_failed: Counter,
    rejected: Counter,
    task_removed: Counter,
}

impl Counters {
    fn register(registry: &mut Registry) -> Counters {
        let dropped = Family::<[(&str, &str); 1], Counter>::default();
        let reason = |name| dropped.get_or_create(&[("reason", name)]).clone();
        let counters = Counters {
            exported: Counter::default(),
            queue_full: reason("queue_full"),
            export_failed: reason("export_failed"),
            rejected: reason("rejected"),
            task_removed: reason("task_removed"),
        };
        registry.register(
            "bessemer_spans_exported",
            "Spans of tasks that the OTLP collector accepted from this node",
            counters.exported.clone(),
        );
        registry.register(
            "bessemer_spans_dropped",
            "Spans of tasks that this node did not export, by reason: queue_full, export_failed, \
             rejected or task_removed",
            dropped,
        );
        counters
    }

    /// Counts a batch by the result of its export. The error says why spans were dropped.
    fn count(&self, spans: u64, rejected: Result<u64, String>) -> Result<(), String> {
        if rejected.is_err() {
            self.export_failed.inc_by(spans);
        }
        let rejected = rejected?.min(spans);
        self.exported.inc_by(spans - rejected);
        self.rejected.inc_by(rejected);
        match rejected {
            0 => Ok(()),
            _ => Err(format!("The collector rejected {rejected} of {spans} spans; see its log")),
        }
    }
}

struct Queue {
    spans: mpsc::Sender<TaskSpan>,
    counters: Counters,
}

impl SpanSink for Queue {
    fn record(&self, span: TaskSpan) {
        if self.spans.try_send(span).is_err() {
            self.counters.queue_full.inc();
        }
    }

    fn missed(&self, spans: u64) {
        self.counters.task_removed.inc_by(spans);
    }

    fn skipped(&self) {
        tracing::warn!("some spans may be lost: this node installed a snapshot or fell behind");
    }
}

/// The count in a response's `partial_success`; 0 for any other body.
fn rejected_spans(body: &[u8]) -> u64 {
    let Some(mut rest) = body.strip_prefix(&[PARTIAL_SUCCESS_KEY]) else { return 0 };
    let mut partial = ExportTracePartialSuccess::default();
    // A long error message is cut off, which fails only after the count has been read.
    let _ = prost::decode_length_delimiter(&mut rest).and_then(|_| partial.merge(rest));
    u64::try_from(partial.rejected_spans).unwrap_or(0)
}

struct Exporter {
    collector: Collector,
    origin: Origin,
    counters: Counters,
}

impl Exporter {
    /// Ends once the sender of `stop` is dropped and the queue is empty.
    async fn run(self, mut queued: mpsc::Receiver<TaskSpan>, mut stop: oneshot::Receiver<()>) {
        let (mut batch, mut is_failing) = (Vec::new(), false);
        loop {
            tokio::select! {
                count = queued.recv_many(&mut batch, BATCH_SPANS_MAX) => if count == 0 { return },
                _ = &mut stop, if !queued.is_closed() => {
                    queued.close();
                    continue;
                }
            }
            if batch.len() < BATCH_SPANS_MAX && !queued.is_closed() {
                sleep(BATCH_DELAY).await;
                let room = BATCH_SPANS_MAX - batch.len();
                batch.extend(std::iter::from_fn(|| queued.try_recv().ok()).take(room));
            }
            let result = self.counters.count(batch.len() as u64, self.export(&batch).await);
            match &result {
                Ok(()) if is_failing => tracing::info!("the export of spans works again"),
                Err(cause) if !is_failing => {
                    tracing::warn!(%cause, "cannot export spans to otlp_endpoint; dropping them");
                }
                Ok(()) | Err(_) => {}
            }
            is_failing = result.is_err();
            batch.clear();
        }
    }

    /// Retries what the OTLP specification calls retryable. Returns the number of spans that the
    /// collector rejected. The error is safe to log.
    async fn export(&self, batch: &[TaskSpan]) -> Result<u64, String> {
        let mut headers = vec![
            ("content-type".into(), "application/x-protobuf".into()),
            ("user-agent".into(), concat!("bessemer/", env!("CARGO_PKG_VERSION")).into()),
        ];
        headers.extend(self.collector.headers.iter().cloned());
        let request = OutboundRequest {
            project: ProjectId::new(""),
            url: self.collector.url.clone(),
            headers,
            body: self.origin.encode(batch),
            timeout: REQUEST_TIMEOUT,
            signing: None,
            source: None,
            rules: None,
        };
        let mut delays = RETRY_DELAYS.into_iter();
        loop {
            let (result, body) = self.collector.client.post_and_read(request.clone()).await;
            let (cause, asked) = match result {
                AttemptResult::Response { status: 200..=299, .. } => {
                    return Ok(rejected_spans(&body));
                }
                AttemptResult::Response { status, retry_after, .. } => {
                    let cause = format!("The collector responded with status {status}");
                    if !matches!(status, 429 | 502..=504) {
                        return Err(cause);
                    }
                    (cause, retry_after)
                }
                AttemptResult::NoResponse { detail } => (String::from(detail), None),
                AttemptResult::NotSent => ("The name lookup is slow".to_owned(), None),
            };
            let Some(delay) = delays.next() else { return Err(cause) };
            let asked = Duration::from_millis(asked.map_or(0, |asked| asked.0));
            sleep(asked.clamp(delay, RETRY_DELAY_MAX)).await;
        }
    }
}
