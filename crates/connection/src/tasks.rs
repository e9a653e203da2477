//! Waits for tasks and reads their logs and results, for the task commands and the benchmark.
//!
//! Invariant: a wait continues at another node when one is lost.

use std::time::{Duration, Instant};

use bessemer_wire_core::operation::Routed;
use bessemer_wire_core::v1::{
    FollowLogRequest, GetInvocationRequest, GetReferenceRequest, GetTaskGroupRequest,
    GetTaskRequest, GetTaskResultRequest, Invocation, InvokeCodeRequest, ReadStreamRequest,
    ReadStreamResponse, Reference, Task, TaskGroup, TaskResult, TaskState,
};
use bytes::Bytes;
use hyper::StatusCode;

use super::http::Reply;
use super::session::{Session, parse};
use super::transfer::Transfer;
use crate::exit::{Exit, code_of, has_code};

/// Duration of one long poll.
const WAIT_MS: u64 = 20_000;
/// How long a wait survives an unavailable cluster: longer than an election.
const OUTAGE_MAX: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(500);
const SUSPENSION_POLL_MS: u64 = 1000;

/// A part of a log.
pub struct Piece {
    /// Bytes between the previous piece and this one that are no longer stored.
    pub left_out: u64,
    pub bytes: Bytes,
    /// Position of the next piece; `None` if the task has ended and this is the last.
    next: Option<u64>,
}

impl Session {
    /// Waits until the task has ended.
    pub async fn ended(&mut self, id: &str) -> anyhow::Result<Task> {
        let request = GetTaskRequest { task: id.into(), wait_ms: WAIT_MS, ..Default::default() };
        loop {
            let task = parse::<GetTaskRequest>(&self.poll(&request, "").await?)?;
            if task.ended_at_ms.is_some() {
                return Ok(task);
            }
        }
    }

    /// Waits until the task group has ended.
    pub async fn group_ended(&mut self, group: String) -> anyhow::Result<TaskGroup> {
        let request = GetTaskGroupRequest { group, wait_ms: WAIT_MS, ..Default::default() };
        loop {
            let group = parse::<GetTaskGroupRequest>(&self.poll(&request, "").await?)?;
            if group.ended_at_ms.is_some() {
                return Ok(group);
            }
        }
    }

    /// Waits until a reference is settled.
    pub async fn settled(&mut self, reference: String) -> anyhow::Result<Reference> {
        let request = GetReferenceRequest { reference, wait_ms: WAIT_MS, ..Default::default() };
        loop {
            let found = parse::<GetReferenceRequest>(&self.poll(&request, "").await?)?;
            if found.settled {
                return Ok(found);
            }
        }
    }

    /// Waits until a job's stream has moved on from `request.after`, or has ended.
    pub async fn stream_events(
        &mut self,
        request: &ReadStreamRequest,
    ) -> anyhow::Result<ReadStreamResponse> {
        let request = ReadStreamRequest { wait_ms: WAIT_MS, ..request.clone() };
        loop {
            let page = parse::<ReadStreamRequest>(&self.poll(&request, "").await?)?;
            if page.ended || page.next != request.after {
                return Ok(page);
            }
            // A node that is draining responds at once.
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Runs a task and waits until it is complete. Any other end is the error `TaskFailed`.
    pub async fn invoke(&mut self, request: InvokeCodeRequest) -> anyhow::Result<Invocation> {
        self.wait_longer(Duration::from_millis(WAIT_MS));
        let (code, body) = (request.code.clone(), Transfer::Raw(request.payload.clone()));
        let request = InvokeCodeRequest { wait_ms: Some(WAIT_MS), ..request };
        let mut reply = self.send(request, "", body).await?;
        let id = header(&reply, "bessemer-invocation-id");
        let (invocation, project) = (id.clone(), String::new());
        let resume = GetInvocationRequest { project, code, invocation, wait_ms: WAIT_MS };
        while reply.status() == StatusCode::ACCEPTED {
            let task = header(&reply, "bessemer-task-id");
            // A node without a leader responds at once.
            tokio::time::sleep(PAUSE).await;
            reply = self.poll(&resume, "").await.map_err(|error| {
                match has_code(&error, "TaskFailed") {
                    true => error,
                    false => {
                        error.context(format!("task {task} was submitted, but cannot be followed"))
                    }
                }
            })?;
        }
        Ok(Invocation {
            id,
            task: header(&reply, "bessemer-task-id"),
            state: TaskState::Complete.into(),
            message: String::new(),
            result: Some(result_of(reply)),
        })
    }

    pub async fn result(&mut self, task: String) -> anyhow::Result<TaskResult> {
        let request = GetTaskResultRequest { task, ..Default::default() };
        self.send(request, "", Transfer::None).await.map(result_of)
    }

    /// The log as it is stored now.
    pub async fn log(&mut self, id: &str) -> anyhow::Result<Piece> {
        self.piece(id, 0, "").await
    }

    /// Passes the log to `see` as it is written, until the task has ended.
    pub async fn follow(&mut self, id: &str, see: impl Fn(&Piece)) -> anyhow::Result<()> {
        let mut next = Some(0);
        while let Some(from) = next {
            let piece = self.piece(id, from, &format!("wait_ms={WAIT_MS}")).await?;
            see(&piece);
            next = piece.next;
        }
        Ok(())
    }

    /// As `follow`, from the position `from`, which it advances. Also returns, with the task, when
    /// that is suspended.
    pub async fn follow_until_suspended(
        &mut self,
        id: &str,
        from: &mut u64,
        see: impl Fn(&Piece),
    ) -> anyhow::Result<Option<Task>> {
        let request = GetTaskRequest { task: id.into(), ..Default::default() };
        loop {
            let piece = self.piece(id, *from, &format!("wait_ms={SUSPENSION_POLL_MS}")).await?;
            see(&piece);
            let Some(next) = piece.next else { return Ok(None) };
            *from = next;
            if piece.bytes.is_empty() {
                let task = parse::<GetTaskRequest>(&self.poll(&request, "").await?)?;
                if task.wait.is_some() {
                    return Ok(Some(task));
                }
            }
        }
    }

    async fn piece(&mut self, id: &str, from: u64, query: &str) -> anyhow::Result<Piece> {
        let request = FollowLogRequest { task: id.into(), from, ..Default::default() };
        let (head, bytes) = self.poll(&request, query).await?.into_parts();
        let header = |name: &str| head.headers.get(name)?.to_str().ok();
        let end = from + bytes.len() as u64;
        let next = header("bessemer-log-next").and_then(|next| next.parse().ok()).unwrap_or(end);
        let left_out = next.saturating_sub(end);
        Ok(Piece { left_out, bytes, next: header("bessemer-log-ended").is_none().then_some(next) })
    }

    async fn poll(&mut self, request: &impl Routed, query: &str) -> anyhow::Result<Reply> {
        self.wait_longer(Duration::from_millis(WAIT_MS));
        let until = Instant::now() + OUTAGE_MAX;
        let is_transient = |exit| matches!(exit, Exit::NotDone | Exit::Unknown | Exit::Unreachable);
        loop {
            match self.send(request.clone(), query, Transfer::None).await {
                Err(error) if is_transient(code_of(&error)) && Instant::now() < until => {}
                result => return result,
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// Empty if the response lacks it.
fn header(reply: &Reply, name: &str) -> String {
    reply.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or_default().to_owned()
}

fn result_of(reply: Reply) -> TaskResult {
    let status = header(&reply, "bessemer-result-status").parse().unwrap_or(0);
    let content_type = header(&reply, "content-type");
    TaskResult { content_type, status, body: reply.into_body(), source: None }
}
