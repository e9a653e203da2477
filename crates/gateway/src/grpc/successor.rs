//! Takes a successor out of the result in a worker's report, and authorizes it.
//!
//! Such a result is `PREFIX`, a line with the attempt's token, a line with the body of a request
//! that submits one task, and then the task's own result. The token keeps a task that returns
//! untrusted bytes from submitting anything.
//! Invariant: neither the token nor the request stays in a result that starts with `PREFIX`.

#[cfg(feature = "fuzz")]
pub(crate) mod fuzz;

use bessemer_model::limits::{SUCCESSOR_BYTES_MAX, TASK_MESSAGE_BYTES_MAX};
use bessemer_model::text::abridged;
use bessemer_model::work::{End, Event, NewTask, Report};
use bessemer_model::{AttemptId, Quota};
use bessemer_service::{Service, ServiceError};
use bessemer_wire_core::v1::SubmitTasksRequest;

use crate::handlers::tasks::new_task;
use crate::json;
use crate::respond::Refusal;

const PREFIX: &[u8] = b"\0bessemer-successor\n";

/// Sets `TaskResult::successor`, or else fails the task with the reason. Returns an error only if
/// the worker should send the report again.
pub(super) async fn unwrap(service: &Service, report: &mut Report) -> Result<(), Refusal> {
    let attempt = AttemptId { task: report.task, number: report.attempt };
    let Event::Ended(ran) = &mut report.event else { return Ok(()) };
    let Some(mut result) = ran.result.take_if(|it| it.body.starts_with(PREFIX)) else {
        return Ok(());
    };
    let [token, request, own] = split(&result.body[PREFIX.len()..]);
    match authorized(service, attempt, token, request).await {
        Ok(task) => {
            (result.body, result.successor) = (own.to_vec(), Some(Box::new(task)));
            ran.result = Some(result);
        }
        Err(again @ Refusal::Service(ServiceError::NotDone(_) | ServiceError::Unknown)) => {
            return Err(again);
        }
        Err(refusal) if ran.end == End::Complete => {
            let message = format!("The successor in the result was refused: {refusal}");
            (ran.end, ran.message) =
                (End::Error, abridged(&message, TASK_MESSAGE_BYTES_MAX).into());
        }
        Err(_) => {}
    }
    Ok(())
}

/// The token, the request and the task's own result. A part that is missing is empty.
fn split(after_prefix: &[u8]) -> [&[u8]; 3] {
    let mut lines = after_prefix.splitn(3, |byte| *byte == b'\n');
    std::array::from_fn(|_| lines.next().unwrap_or_default())
}

async fn authorized(
    service: &Service,
    attempt: AttemptId,
    token: &[u8],
    request: &[u8],
) -> Result<NewTask, Refusal> {
    let caller = service.authenticate_reporter(&String::from_utf8_lossy(token), attempt).await?;
    let project = caller.project().ok_or(ServiceError::Unauthorized)?;
    let task = parse(request, &service.quota(project)?)?;
    Ok(service.authorize_successor(&caller, project, task).await?)
}

fn parse(request: &[u8], quota: &Quota) -> Result<NewTask, Refusal> {
    if request.len() > SUCCESSOR_BYTES_MAX {
        return Err(Refusal::TooLarge { bytes_max: SUCCESSOR_BYTES_MAX });
    }
    let Ok([task]) = <[_; 1]>::try_from(json::request::<SubmitTasksRequest>(request)?.tasks) else {
        return Err(Refusal::Bad("The request must have exactly one task".into()));
    };
    new_task(task, quota)
}
