//! Interprets the results in a runner's reports before they are proposed.
//!
//! Invariant: no result is proposed before this node knows its attempt. Otherwise a node that
//! lags would ack the messages that a worker listed as failed, or miss that it had a batch.

use bessemer_engine::read_trigger::{ResultKind, result_kind};
use bessemer_model::limits::BATCHED_MESSAGES_MAX;
use bessemer_model::work::{End, Event, Ran, Report};
use bessemer_model::{AttemptId, Failure};
use bessemer_seam::consensus::Consensus;

use super::{batch, http, queue};
use crate::PATIENCE;

/// Returns the reports in their order, split into commands that each settle a bounded number of
/// messages and batched tasks.
pub(crate) async fn interpret(
    group: &dyn Consensus,
    reports: Vec<Report>,
) -> Result<Vec<Vec<Report>>, Failure> {
    let (mut commands, mut command, mut messages) = (Vec::new(), Vec::new(), 0);
    for mut report in reports {
        if messages >= BATCHED_MESSAGES_MAX {
            commands.push(std::mem::take(&mut command));
            messages = 0;
        }
        if let Event::Ended(ran) = &mut report.event {
            let attempt = AttemptId { task: report.task, number: report.attempt };
            messages += read_result(ran, kind(group, attempt).await?);
        }
        command.push(report);
    }
    commands.push(command);
    Ok(commands)
}

/// Returns how many messages or batched tasks the end settles.
fn read_result(ran: &mut Ran, kind: ResultKind) -> usize {
    let (outcome, count) = match kind {
        ResultKind::Batch(batch) => {
            ((ran.end == End::Complete).then(|| queue::interpret(ran, &batch)), batch.len())
        }
        ResultKind::Http(format) => {
            let result = ran.result.as_deref_mut().filter(|it| !it.is_error(ran.end));
            (result.map(|result| http::interpret(result, format)), 0)
        }
        ResultKind::Items(kinds) => {
            let size = kinds.len();
            if ran.end == End::Complete {
                batch::split(ran, size);
            }
            for (item, kind) in ran.result.iter_mut().flat_map(|it| &mut it.items).zip(kinds) {
                read_result(item, kind);
            }
            (None, size)
        }
        // The response to a batch may exceed the limit of a result, for which the engine would
        // reject the whole command.
        ResultKind::Ignored => {
            ran.result = None;
            (None, 0)
        }
        ResultKind::Plain => (None, 0),
    };
    if let Some(Err(why)) = outcome {
        fail(ran, &why);
    }
    count
}

async fn kind(group: &dyn Consensus, attempt: AttemptId) -> Result<ResultKind, Failure> {
    let read = || group.find(|rows| result_kind(rows, attempt)).map_err(|_| Failure::Unknown);
    if let Some(kind) = read()? {
        return Ok(kind);
    }
    group.barrier(PATIENCE).await?;
    Ok(read()?.unwrap_or(ResultKind::Ignored))
}

/// A task that has failed already keeps its own message.
fn fail(ran: &mut Ran, why: &str) {
    if ran.end == End::Complete {
        (ran.end, ran.message) = (End::Error, why.into());
    }
}
