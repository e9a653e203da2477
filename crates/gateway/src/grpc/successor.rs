//! Authorizes the successor in a worker's report.
//!
//! Invariant: neither the token nor the request stays in the report.

#[cfg(feature = "fuzz")]
pub(crate) mod fuzz;

use bessemer_model::limits::{SUCCESSOR_BYTES_MAX, TASK_MESSAGE_BYTES_MAX};
use bessemer_model::text::abridged;
use bessemer_model::work::{End, Event, NewTask, Report, SuccessorRequest};
use bessemer_model::{AttemptId, Quota};
use bessemer_service::{Service, ServiceError};
use bessemer_wire_core::v1::SubmitTasksRequest;

use crate::handlers::new_task::new_task;
use crate::json;
use crate::respond::Refusal;

/// Sets `TaskResult::successor`, or else fails the task with the reason. Returns an error only if
/// the worker should send the report again.
pub(super) async fn unwrap(service: &Service, report: &mut Report) -> Result<(), Refusal> {
    let attempt = AttemptId { task: report.task, number: report.attempt };
    let Event::Ended(ran) = &mut report.event else { return Ok(()) };
    let Some(result) = &mut ran.result else { return Ok(()) };
    // An attempt that started below cluster version 6 still has the token inside its result.
    result.split_successor();
    let Some(successor) = result.successor_request.take() else { return Ok(()) };
    match authorized(service, attempt, &successor).await {
        Ok(task) => result.successor = Some(Box::new(task)),
        Err(again @ Refusal::Service(ServiceError::NotDone(_) | ServiceError::Unknown)) => {
            return Err(again);
        }
        Err(refusal) if ran.end == End::Complete => {
            let message = format!("The successor in the result was refused: {refusal}");
            (ran.end, ran.message, ran.result) =
                (End::Error, abridged(&message, TASK_MESSAGE_BYTES_MAX).into(), None);
        }
        Err(_) => ran.result = None,
    }
    Ok(())
}

async fn authorized(
    service: &Service,
    attempt: AttemptId,
    SuccessorRequest { token, request }: &SuccessorRequest,
) -> Result<NewTask, Refusal> {
    let caller = service.authenticate_reporter(&token.0, attempt).await?;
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
