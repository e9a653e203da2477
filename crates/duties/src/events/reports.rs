//! Interprets the results in a runner's reports before they are proposed.
//!
//! Invariant: no result is proposed before this node knows its task. Otherwise a node that lags
//! would ack the messages that a worker listed as failed.

use bessemer_engine::read_trigger::{ResultKind, result_kind};
use bessemer_model::limits::{BATCHED_MESSAGES_MAX, TASK_MESSAGE_BYTES_MAX};
use bessemer_model::work::{End, Event, Ran, Report};
use bessemer_model::{ClusterVersion, Failure, TaskId};
use bessemer_seam::consensus::Consensus;

use super::{http, queue};
use crate::PATIENCE;

const NEEDS_UPGRADE: &str =
    "Response headers need cluster version 3. Remove them, or run `bessemer cluster upgrade`";
const HINT_IGNORED: &str = " (the retry hint was ignored; it needs cluster version 3)";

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
            drop_unsupported(group, ran).await?;
            let outcome = match kind(group, report.task).await? {
                ResultKind::Batch(batch) => {
                    messages += batch.len();
                    (ran.end == End::Complete).then(|| queue::interpret(ran, &batch))
                }
                ResultKind::Http => ran.result.as_deref_mut().map(http::interpret),
                ResultKind::Plain => None,
            };
            if let Some(Err(why)) = outcome {
                fail(ran, &why);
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

/// Before cluster version 3, headers and retry hints would get the whole command rejected.
async fn drop_unsupported(group: &dyn Consensus, ran: &mut Ran) -> Result<(), Failure> {
    let is_supported = || group.cluster().version >= ClusterVersion::V3;
    let with_headers = ran.result.as_mut().filter(|result| !result.headers.is_empty());
    if (with_headers.is_none() && ran.retry.is_none()) || is_supported() {
        return Ok(());
    }
    group.barrier(PATIENCE).await?;
    if is_supported() {
        return Ok(());
    }
    if let Some(result) = with_headers {
        result.headers.clear();
        fail(ran, NEEDS_UPGRADE);
    }
    if ran.retry.take().is_some() {
        let room = TASK_MESSAGE_BYTES_MAX - HINT_IGNORED.len();
        let end = (0..=room).rfind(|end| ran.message.is_char_boundary(*end)).unwrap_or(0);
        ran.message = format!("{}{HINT_IGNORED}", &ran.message[..end]).into();
    }
    Ok(())
}

/// A task that has failed already keeps its own message.
fn fail(ran: &mut Ran, why: &str) {
    if ran.end == End::Complete {
        (ran.end, ran.message) = (End::Error, why.into());
    }
}
