//! Interprets the results in a runner's reports before they are proposed.
//!
//! Invariant: no result is proposed before this node knows its task. Otherwise a node that lags
//! would ack the messages that a worker listed as failed.

use bessemer_engine::read_trigger::{ResultKind, result_kind};
use bessemer_model::limits::{BATCHED_MESSAGES_MAX, RESULT_V3_BYTES_MAX, TASK_MESSAGE_BYTES_MAX};
use bessemer_model::work::{End, Event, Ran, Report};
use bessemer_model::{ClusterVersion, Failure, TaskId};
use bessemer_seam::consensus::Consensus;

use super::{http, queue};
use crate::PATIENCE;

const NEEDS_UPGRADE: &str =
    "Response headers need cluster version 3. Remove them, or run `bessemer cluster upgrade`";
const RESULT_NEEDS_UPGRADE: &str = "A result of more than 256 KiB needs cluster version 4. Return \
                                    less, or run `bessemer cluster upgrade`";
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
                ResultKind::Http(format) => {
                    let result = ran.result.as_deref_mut().filter(|it| !it.is_error(ran.end));
                    result.map(|result| http::interpret(result, format))
                }
                ResultKind::Plain => None,
            };
            if let Some(Err(why)) = outcome {
                fail(ran, &why);
            }
            drop_unsupported_result(group, ran).await?;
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

/// Before cluster version 4, a large result would get the whole command rejected, and an exception
/// would be served as a result.
async fn drop_unsupported_result(group: &dyn Consensus, ran: &mut Ran) -> Result<(), Failure> {
    let is_supported = || group.cluster().version >= ClusterVersion::V4;
    let Some(result) = ran.result.as_ref().filter(|_| !is_supported()) else { return Ok(()) };
    if result.body.len() > RESULT_V3_BYTES_MAX || result.is_error(ran.end) {
        group.barrier(PATIENCE).await?;
        if !is_supported() {
            ran.result = None;
            fail(ran, RESULT_NEEDS_UPGRADE);
        }
    }
    Ok(())
}

/// A task that has failed already keeps its own message.
fn fail(ran: &mut Ran, why: &str) {
    if ran.end == End::Complete {
        (ran.end, ran.message) = (End::Error, why.into());
    }
}
