//! The ids of a task's spans, and the trace context that its worker gets.
//!
//! Invariant: an id is a function of the task and the attempt, so the node that starts an attempt
//! and the node that exports its spans agree on it without storing it.

use bessemer_engine::{Fault, read_traces};
use bessemer_model::trace::VARIABLES;
use bessemer_model::work::Job;
use bessemer_model::{AttemptId, TraceContext};
use bessemer_seam::kv::KvRead;

/// The two spans of an attempt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SpanPhase {
    /// Until a runner is assigned.
    Wait = 0,
    /// From then until the attempt ends.
    Run = 1,
}

/// Never zero. Nodes of different releases must compute the same id.
pub fn span_id(trace: &TraceContext, attempt: AttemptId, phase: SpanPhase) -> [u8; 8] {
    let mut hash = blake3::Hasher::new();
    hash.update(&trace.trace_id()).update(&trace.parent_id());
    hash.update(&attempt.task.0.to_be_bytes()).update(&attempt.number.to_be_bytes());
    hash.update(&[phase as u8]);
    let mut id = [0; 8];
    hash.finalize_xof().fill(&mut id);
    u64::from_be_bytes(id).max(1).to_be_bytes()
}

/// Adds the task's trace context to the variables of `job`, which runners of any release pass on.
/// Its parent is the attempt's run span if that will be exported, and else the submitter's span.
pub(crate) fn add_trace(
    rows: &dyn KvRead,
    attempt: AttemptId,
    exports_spans: bool,
    job: &mut Job,
) -> Result<(), Fault> {
    let Some(trace) = read_traces::trace(rows, attempt.task)? else { return Ok(()) };
    let env = job.program.env.iter().map(|(name, _)| name);
    if job.program.secrets.iter().chain(env).any(|name| VARIABLES.contains(&&**name)) {
        return Ok(());
    }
    let run = (exports_spans && trace.is_sampled())
        .then(|| span_id(&trace, attempt, SpanPhase::Run))
        .and_then(|id| trace.with_parent(id));
    run.unwrap_or(trace).add_to(job.task_variables());
    Ok(())
}
