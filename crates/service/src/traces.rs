//! Trace contexts on their way into the log, and the spans of tasks on their way out.
//!
//! Not here: headers (crate `gateway`), and OTLP (the program).
//! Invariants: a trace context never makes a request fail; an attempt's spans are reported by one
//! node, the one that proposed its end.

use std::sync::Arc;
use std::time::Duration;

use bessemer_duties::{SpanPhase, span_id};
use bessemer_engine::read_traces::{self, TracedTask};
use bessemer_model::work::{End, TaskState};
use bessemer_model::{
    AttemptId, CodeName, Command, Effect, MessageId, Millis, PoolName, ProjectId, Request,
    RunnerId, TraceContext,
};
use bessemer_seam::consensus::{Consensus, EffectStream, Effects};

use crate::caller::Caller;
use crate::service::Service;

/// Effects that are handled before other tasks get a turn.
const EFFECTS_PER_TURN: usize = 64;

/// One span of a task. Times are log time.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TaskSpan {
    /// Names the trace and the parent span.
    pub trace: TraceContext,
    pub id: [u8; 8],
    pub phase: SpanPhase,
    pub project: ProjectId,
    pub attempt: AttemptId,
    pub code: CodeName,
    pub revision: u32,
    pub pool: PoolName,
    /// How many times the task was retried before this one.
    pub retry: u32,
    /// The message that a queue worker made the task of.
    pub message: Option<MessageId>,
    /// Of a run span.
    pub runner: Option<RunnerId>,
    /// `start <= end`.
    pub start: Millis,
    pub end: Millis,
    /// Of a run span: when the runner reported that the worker runs.
    pub worker_started_at: Option<Millis>,
    /// `None` for a wait that ended with an attempt.
    pub outcome: Option<SpanOutcome>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SpanOutcome {
    Ended(End),
    /// The attempt has no result, for this reason if one is recorded.
    Lost(Option<&'static str>),
    /// The attempt ended to let the task wait.
    Suspended,
}

/// Takes the spans that this node reports. Its methods must not wait.
pub trait SpanSink: Send + Sync + 'static {
    fn record(&self, span: TaskSpan);

    /// Spans were lost before they could be read: at least so many.
    fn missed(&self, spans: u64);

    /// This node installed a snapshot or fell behind, so an unknown number of spans may be lost.
    fn skipped(&self);
}

impl Service {
    /// Reports the spans of sampled tasks to `sink` until the node stops. Call it once, and only
    /// with `Options::exports_spans`.
    pub fn start_reporting_spans(self: &Arc<Self>, sink: &Arc<dyn SpanSink>) {
        for group in self.groups.all() {
            let group = group.consensus.clone();
            let effects = group.effects(|effect| matches!(effect, Effect::SpansEnded { .. }));
            self.runtime.spawn(Box::pin(self.clone().report_spans(group, effects, sink.clone())));
        }
    }

    async fn report_spans(
        self: Arc<Self>,
        group: Arc<dyn Consensus>,
        mut effects: Box<dyn EffectStream>,
        sink: Arc<dyn SpanSink>,
    ) {
        let me = group.status().me;
        while let Some(next) = effects.next().await {
            let Effects::Some(ended) = next else {
                sink.skipped();
                continue;
            };
            for (count, effect) in (1..).zip(ended) {
                let Effect::SpansEnded { task, attempt, node } = effect else { continue };
                if node.or_else(|| group.status().leader) != Some(me) {
                    continue;
                }
                match group.find(|rows| read_traces::traced_task(rows, task)) {
                    Ok(Some(task)) => spans(&task, attempt).for_each(|span| sink.record(span)),
                    // It was removed meanwhile. An unreadable state stops the node.
                    Ok(None) | Err(_) => sink.missed(1),
                }
                if count % EFFECTS_PER_TURN == 0 {
                    self.runtime.sleep(Duration::ZERO).await;
                }
            }
        }
    }

    /// Gives the caller's trace context to the messages and tasks that have none.
    pub(crate) fn attach_traces(&self, caller: &Caller, request: &mut Request) {
        request.command.for_each_trace(&mut |slot| {
            *slot = slot.take().or_else(|| caller.trace.clone());
        });
    }
}

/// What `read` gives for the request without its trace contexts.
pub(crate) fn without_traces<T>(request: &mut Request, read: impl FnOnce(&mut Request) -> T) -> T {
    let taken = take_traces(&mut request.command);
    let found = read(request);
    if !taken.is_empty() {
        let (mut taken, mut index) = (taken.into_iter().peekable(), 0);
        request.command.for_each_trace(&mut |slot| {
            *slot = taken.next_if(|(at, _)| *at == index).map(|(_, trace)| trace);
            index += 1;
        });
    }
    found
}

/// Each with its position. Allocates nothing if there are none.
fn take_traces(command: &mut Command) -> Vec<(usize, TraceContext)> {
    let (mut taken, mut index) = (Vec::new(), 0);
    command.for_each_trace(&mut |slot| {
        taken.extend(slot.take().map(|trace| (index, trace)));
        index += 1;
    });
    taken
}

/// The spans of attempt `number`, which has ended. If the task ended while it waited for that
/// attempt, there is only the wait span.
fn spans(traced: &TracedTask, number: u32) -> impl Iterator<Item = TaskSpan> + use<> {
    let TracedTask { project, trace, waiting_since, task } = traced;
    let attempt = AttemptId { task: task.id, number };
    let span = |phase, start: Millis, end: Millis| TaskSpan {
        trace: trace.clone(),
        id: span_id(trace, attempt, phase),
        phase,
        project: project.clone(),
        attempt,
        code: task.code_name.clone(),
        revision: task.revision,
        pool: task.pool.clone(),
        retry: task.retry,
        message: task.message_id,
        runner: None,
        start: start.min(end),
        end,
        worker_started_at: None,
        outcome: None,
    };
    let numbered = |number: u32| task.attempts.iter().find(|attempt| attempt.number == number);
    let previous = numbered(number.saturating_sub(1));
    let since = previous.and_then(|attempt| attempt.ended_at).unwrap_or(*waiting_since);
    let outcome = match task.state {
        TaskState::Ended(end) => Some(SpanOutcome::Ended(end)),
        _ => None,
    };
    let (wait, run) = match numbered(number) {
        None => {
            let end = task.ended_at.unwrap_or(since);
            (TaskSpan { outcome, ..span(SpanPhase::Wait, since, end) }, None)
        }
        Some(ran) => {
            let outcome = if ran.suspended { Some(SpanOutcome::Suspended) } else { outcome };
            let run = TaskSpan {
                runner: Some(ran.runner.clone()),
                worker_started_at: ran.started_at,
                outcome: if ran.lost { Some(SpanOutcome::Lost(ran.lost_reason)) } else { outcome },
                ..span(SpanPhase::Run, ran.assigned_at, ran.ended_at.unwrap_or(ran.assigned_at))
            };
            (span(SpanPhase::Wait, since, ran.assigned_at), Some(run))
        }
    };
    std::iter::once(wait).chain(run)
}

#[cfg(test)]
mod tests {
    use bessemer_model::{Extras, NewMessage, QueueName};

    use super::*;
    use crate::service::keyed;

    #[test]
    fn the_hash_of_a_keyed_request_ignores_trace_contexts_and_keeps_them() {
        let command = |ids: [u8; 3]| {
            let post = |id| {
                let trace = TraceContext::new([id; 16], [id; 8], 1, "");
                let extras = Extras { trace, ..Extras::default() };
                let messages = vec![NewMessage { extras, ..NewMessage::default() }];
                Command::PostMessages { queue: QueueName::new("q"), messages }
            };
            Command::Transaction { commands: ids.map(post).into() }
        };
        let request = |ids| keyed(&ProjectId::new("p"), command(ids), Some("key"));
        assert_eq!(request([1, 0, 2]).retry, request([0, 0, 0]).retry);
        assert_eq!(request([1, 0, 2]).command, command([1, 0, 2]));
    }
}
