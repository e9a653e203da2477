//! StartMessageMoveTask, ListMessageMoveTasks and CancelMessageMoveTask.

use bessemer_model::limits::{MOVE_PER_SECOND_MAX, MOVE_TASKS_KEPT};
use bessemer_model::{MoveFailure, MoveId, MoveMode, MoveStatus, MoveTask, QueueName, Rejection};
use bessemer_service::{Freshness, NewMove, ServiceError};

use super::Call;
use super::action::{Input, Request, Work};
use super::address::{Site, queue_of, split_arn};
use super::error::{Code, Error};
use super::protocol::Collection;
use super::text::is_fifo_name;
use super::writer::Writer;
use crate::pipeline::Context;

const SOURCE: &str = "SourceArn";
const DESTINATION: &str = "DestinationArn";
const HANDLE: &str = "TaskHandle";
const RATE: &str = "MaxNumberOfMessagesPerSecond";
const MOVED: &str = "ApproximateNumberOfMessagesMoved";
const RESULTS: Collection = Collection::new("Results", "ListMessageMoveTasksResultEntry");

pub(super) enum MoveRequest {
    Start { target: Option<QueueName>, per_second: Option<u32> },
    List { count: usize },
    Cancel(MoveId),
}

fn not_found(parameter: &str) -> Error {
    let why =
        format!("The resource that you specified for the {parameter} parameter doesn't exist.");
    Error::new(Code::NOT_FOUND, why)
}

fn task_missing() -> Error {
    Error::new(Code::NOT_FOUND, "Task does not exist.")
}

fn queue_of_arn(input: &Input<'_>, parameter: &str, arn: &str) -> Result<QueueName, Error> {
    let malformed = || Error::value(arn, parameter, "It is not the ARN of a queue");
    let (owner, name) = split_arn(arn).ok_or_else(malformed)?;
    queue_of(owner, name, input.account, || not_found(parameter))
}

fn of_source(input: &Input<'_>, request: MoveRequest) -> Result<Request, Error> {
    let queue = queue_of_arn(input, SOURCE, input.params.required(SOURCE)?)?;
    Ok(Request { queue, work: Work::Move(request) })
}

pub(super) fn start(input: &Input<'_>) -> Result<Request, Error> {
    let target = input.params.text(DESTINATION)?.filter(|arn| !arn.is_empty());
    let target = target.map(|arn| queue_of_arn(input, DESTINATION, arn)).transpose()?;
    let per_second = input.params.integer(RATE, 1..=MOVE_PER_SECOND_MAX)?;
    let is_fifo = target.as_ref().map(|target| is_fifo_name(target.as_str()));
    let request = of_source(input, MoveRequest::Start { target, per_second })?;
    if is_fifo.is_some_and(|is_fifo| is_fifo != is_fifo_name(request.queue.as_str())) {
        return Err(Error::invalid("The source and destination queues must be of the same type."));
    }
    Ok(request)
}

pub(super) fn list(input: &Input<'_>) -> Result<Request, Error> {
    let count = input.params.integer("MaxResults", 1..=MOVE_TASKS_KEPT as u32)?;
    of_source(input, MoveRequest::List { count: count.unwrap_or(1) as usize })
}

/// Reads what `write_handle` wrote.
pub(super) fn cancel(input: &Input<'_>) -> Result<Request, Error> {
    let text = input.params.required(HANDLE)?;
    let malformed = || Error::value(text, HANDLE, "It is not the handle of a task");
    let [owner, name, id] = text.splitn(3, ':').collect::<Vec<_>>()[..] else {
        return Err(malformed());
    };
    let id: MoveId = id.parse().map_err(|()| malformed())?;
    let queue = queue_of(owner, name, input.account, task_missing)?;
    Ok(Request { queue, work: Work::Move(MoveRequest::Cancel(id)) })
}

fn write_handle(out: &mut Writer, site: &Site<'_>, task: &MoveTask) {
    out.text(HANDLE, &format!("{:012}:{}:{}", site.account, task.source, task.id));
}

fn write_task(out: &mut Writer, site: &Site<'_>, task: &MoveTask) {
    if task.status == MoveStatus::Running {
        write_handle(out, site, task);
    }
    out.text("Status", &task.status.name().to_ascii_uppercase());
    out.text(SOURCE, &site.arn(&task.source));
    if let Some(target) = &task.target {
        out.text(DESTINATION, &site.arn(target));
    }
    if let Some(rate) = &task.per_second {
        out.literal(RATE, rate);
    }
    out.literal(MOVED, &task.moved);
    out.literal("ApproximateNumberOfMessagesToMove", &task.total);
    if let MoveStatus::Failed(failure) = task.status {
        let reason = match failure {
            MoveFailure::OriginUnknown => "CouldNotDetermineMessageSource",
            MoveFailure::TargetMissing => Code::QUEUE_MISSING.name,
            other => other.name(),
        };
        out.text("FailureReason", reason);
    }
    out.literal("StartedTimestamp", &task.started_at.0);
}

impl MoveRequest {
    pub async fn run(self, call: &mut Call<'_>) -> Result<(), Error> {
        let Context { service, caller, project, .. } = call.cx;
        let Call { site, queue, out, .. } = call;
        let (site, source) = (&*site, &*queue);
        let refused = |error: ServiceError| match error {
            ServiceError::Rejected(Rejection::QueueMissing { queue }) => {
                not_found(if queue == *source { SOURCE } else { DESTINATION })
            }
            ServiceError::Rejected(Rejection::MoveRunning { .. }) => Error::invalid(
                "There is already a task running. Only one active task is allowed for each source \
                 queue arn at a given time.",
            ),
            error => error.into(),
        };
        match self {
            MoveRequest::Start { target, per_second } => {
                if !service.is_dead_letter_queue(caller, project, source).await.map_err(refused)? {
                    return Err(Error::invalid(
                        "Source queue must be configured as a Dead Letter Queue.",
                    ));
                }
                let new = NewMove { target, per_second, mode: MoveMode::Strict };
                let started = service.start_move(caller, project, source.clone(), new, None);
                let task = started.await.map_err(refused)?;
                write_handle(out, site, &task);
            }
            MoveRequest::List { count } => {
                let tasks = service.move_tasks(caller, project, source, Freshness::Current).await;
                let tasks = tasks.map_err(refused)?;
                out.list(&RESULTS, tasks.len().min(count), &|out, index| {
                    write_task(out, site, &tasks[index]);
                });
            }
            MoveRequest::Cancel(id) => {
                match service.cancel_move(caller, project, source.clone(), id, None).await {
                    Ok(task) => out.literal(MOVED, &task.moved),
                    Err(ServiceError::Rejected(
                        Rejection::QueueMissing { .. } | Rejection::MoveMissing { .. },
                    )) => return Err(task_missing()),
                    Err(error) => return Err(error.into()),
                }
            }
        }
        Ok(())
    }
}
