//! Converts a task's row into its view.

use bessemer_model::work::worker_version::VersionId;
use bessemer_model::work::{End, LostReason, TaskState};
use bessemer_model::{Millis, TaskId};

use crate::queries::read_work::{AttemptView, TaskView};
use crate::tables::supersede::Revoked;
use crate::tables::task::{AttemptRow, TaskRow};

impl TaskView {
    /// The worker version of its latest attempt.
    pub fn version(&self) -> Option<&VersionId> {
        self.attempts.last()?.version.as_ref()
    }
}

pub(super) fn task_view(id: TaskId, row: TaskRow) -> TaskView {
    let newest = row.newest().cloned();
    let (log_from, first_in_line) = (row.log_from(), row.first_in_line());
    let (is_suspended, past) = (row.is_suspended(), row.suspensions());
    let call = row.batch_view(id);
    let has_expired = crate::task::expiry::has_expired(&row);
    let cause = (row.state == TaskState::Ended(End::Error)).then(|| row.cause());
    let first_throttled = row.flow.outcome.throttled.map_or(u32::MAX, |it| it.attempt);
    let message = match (row.schedule, row.state) {
        (Some(schedule), TaskState::Ended(End::Cancelled)) if row.replaced => {
            let replaced =
                format!("Replaced by the next run of schedule {schedule} (overlap: replace)");
            if row.message.is_empty() { replaced } else { format!("{replaced}; {}", row.message) }
                .into()
        }
        _ => row.message,
    };
    TaskView {
        has_expired,
        call,
        cause,
        expires_at: row.flow.expires_at,
        has_error: row.flow.has_error,
        reference: row.flow.reference,
        id,
        code: row.code,
        code_name: row.code_name,
        revision: row.revision,
        state: row.state,
        priority: row.priority,
        timeout: row.timeout,
        pool: row.pool,
        resources: row.resources,
        label: row.label,
        key: row.flow.key,
        inherits_key: row.flow.inherits_key,
        early_id: row.flow.early_id,
        created_at: row.created_at,
        delay: Millis(first_in_line.0.saturating_sub(row.created_at.0)),
        started_at: newest.as_ref().and_then(|attempt| attempt.started_at),
        ended_at: row.ended_at,
        attempts: (past.dropped + 1..)
            .zip(row.attempts)
            .map(|it| attempt_view(it, past.attempt, first_throttled))
            .collect(),
        runner: newest.map(|attempt| attempt.holder.runner),
        percent: row.percent,
        message,
        log_bytes: row.log.next - log_from,
        retry: row.retry,
        original: row.original,
        again: row.again,
        schedule: row.schedule,
        slot: row.slot,
        message_id: row.source.map(|source| source.message),
        batch: row.batch.map(|batch| batch.counts),
        without_image: row.without_image,
        result_bytes: row.result_bytes.filter(|_| !row.flow.has_error),
        parent: row.parent,
        started_by: row.flow.started_by,
        handed_to: row.handed_to,
        group: row.flow.group,
        unique: row.flow.unique,
        after: row.flow.after,
        retry_hint: row.flow.retry_hint,
        trace: row.trace,
        wait: row.flow.steps.wait.filter(|_| is_suspended).map(|wait| *wait),
        has_steps: row.flow.steps.has_journal,
        supersede: row.flow.supersession.number,
        cost: row.flow.cost,
        is_superseded: row.flow.supersession.revoked == Some(Revoked::Superseded),
        is_unfit: row.flow.outcome.is_unfit,
    }
}

fn attempt_view(
    (number, row): (u32, AttemptRow),
    last_suspended: u32,
    first_throttled: u32,
) -> AttemptView {
    let continues = row.lost.is_none() && number <= last_suspended;
    AttemptView {
        number,
        runner: row.holder.runner,
        assigned_at: row.assigned_at,
        preparing_at: row.preparing_at,
        started_at: row.started_at,
        ended_at: row.ended_at,
        lost: row.lost.is_some(),
        suspended: continues,
        throttled: continues && number >= first_throttled,
        lost_reason: row.lost.and_then(LostReason::explanation),
        took: row.took,
        log_from: row.log_from,
        egress_address: row.egress_address,
        version: row.version,
    }
}
