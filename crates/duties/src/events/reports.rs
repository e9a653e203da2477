//! Interprets the results in a runner's reports before they are proposed.
//!
//! Invariant: no result is proposed before this node knows its task. Otherwise a node that lags
//! would ack the messages that a worker listed as failed.

use bessemer_engine::read_trigger::{ResultKind, result_kind};
use bessemer_model::limits::BATCHED_MESSAGES_MAX;
use bessemer_model::work::{End, Event, Ran, Report};
use bessemer_model::{ClusterVersion, Failure, TaskId};
use bessemer_seam::consensus::Consensus;

use super::{http, queue};
use crate::PATIENCE;

/// Returns the reports in their order, split into commands that each settle a bounded number of
/// messages.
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
            let outcome = match kind(group, report.task).await? {
                ResultKind::Batch(batch) => {
                    messages += batch.len();
                    (ran.end == End::Complete).then(|| queue::interpret(ran, &batch))
                }
                ResultKind::Http(format) => {
                    let result = ran.result.as_deref_mut().filter(|it| !it.is_error(ran.end));
                    result.map(|result| http::interpret(result, format))
                }
                ResultKind::Plain => None,
            };
            if let Some(Err(why)) = outcome {
                fail(ran, &why);
            }
            if group.cluster().version < ClusterVersion::V6 {
                (ran.cause, ran.took.usage) = Default::default();
                ran.result.iter_mut().for_each(|result| result.throttled_messages.clear());
            }
        }
        command.push(report);
    }
    commands.push(command);
    Ok(commands)
}

async fn kind(group: &dyn Consensus, task: TaskId) -> Result<ResultKind, Failure> {
    let read = || group.find(|rows| result_kind(rows, task)).map_err(|_| Failure::Unknown);
    if let Some(kind) = read()? {
        return Ok(kind);
    }
    group.barrier(PATIENCE).await?;
    Ok(read()?.unwrap_or(ResultKind::Plain))
}

/// A task that has failed already keeps its own message.
fn fail(ran: &mut Ran, why: &str) {
    if ran.end == End::Complete {
        (ran.end, ran.message) = (End::Error, why.into());
    }
}
