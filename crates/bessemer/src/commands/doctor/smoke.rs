//! `--smoke`: sends a message through a queue, and runs a task on each runner.
//!
//! Invariant: everything is created in one temporary project. It is deleted at the end, also after
//! a signal; if this process is killed, the leader deletes it when it expires.

use std::time::Duration;

use anyhow::{Context, ensure};
use bessemer_connection::session::Session;
use bessemer_doctor::smoke::{Trial, excluded};
use bessemer_doctor::{Check, Finding, Status};
use bessemer_model::Millis;
use bessemer_model::smoke::{CODE, project_id};
use bessemer_wire_core::v1::{
    AckMessagesRequest, ClusterStatus, CodeSettings, CreateProjectRequest, DeleteProjectRequest,
    ExplainTaskRequest, GetRunnerRequest, GetTaskRequest, Handle, ListPoolsRequest,
    ListRunnersRequest, NewMessage, NewTask, PostMessagesRequest, Priority, PutCodeRequest,
    ReserveMessagesRequest, RunnerInfo, RunnerState, SubmitTasksRequest, Task, TaskState,
};
use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep, timeout};

use crate::exit::{Exit, code_of, ended, has_code};
use crate::random::random_hex;

const POLL_PERIOD: Duration = Duration::from_millis(200);
/// For the requests before and after the wait for the tasks, and again for deleting the project.
const REQUESTS_TIMEOUT: Duration = Duration::from_secs(20);
const CONCURRENT_REQUESTS_MAX: usize = 16;
const TASKS_PER_REQUEST: usize = 100;
const SCRIPT: &str = "smoke.sh";

/// Waits up to `wait` for the tasks. `status` is a healthy node's. Fails if a signal interrupts it.
pub async fn run(
    session: Session,
    status: &ClusterStatus,
    wait: Duration,
) -> anyhow::Result<Vec<Finding>> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    // The status is some seconds old, and either clock may be behind.
    let life_ms = (wait + 3 * REQUESTS_TIMEOUT).as_millis() as u64;
    let expiry = Millis(status.log_time_ms.max(super::now_ms()) + life_ms);
    let id = project_id(expiry, &random_hex::<4>());
    let mut session = session.in_project_with_id(id.as_str());
    let found = tokio::select! {
        found = test(session.clone(), wait) => Some(found),
        _ = interrupt.recv() => None,
        _ = terminate.recv() => None,
    };
    let deleted = within(REQUESTS_TIMEOUT, session.call(DeleteProjectRequest::default())).await;
    let mut found = found.ok_or_else(|| ended(Exit::Failure, "the smoke test was interrupted"))?;
    found.extend(deleted.err().filter(|error| !has_code(error, "ProjectMissing")).map(|error| {
        Check::CLUSTER.warning(
            format!("the temporary project {id} could not be deleted: {error:#}"),
            format!("The leader deletes it within {} s", life_ms / 1000),
        )
    }));
    Ok(found)
}

async fn within<T>(
    limit: Duration,
    step: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    timeout(limit, step).await.ok().context("the cluster did not respond in time")?
}

async fn test(mut session: Session, wait: Duration) -> Vec<Finding> {
    let failed = |check: Check, error: &anyhow::Error| {
        check.quoting(Status::Failure, &format!("{error:#}"), "Resolve the other findings first")
    };
    let id = session.project().to_owned();
    let create = CreateProjectRequest { name: id.clone(), id: Some(id), ..Default::default() };
    if let Err(error) = within(REQUESTS_TIMEOUT, session.call(create)).await {
        let error = error.context("cannot create a temporary project");
        return Check::OF_SMOKE.map(|check| failed(check, &error)).into();
    }
    let mut found = Vec::new();
    let (message, tasks) = tokio::join!(
        within(REQUESTS_TIMEOUT, message(session.clone())),
        within(wait + REQUESTS_TIMEOUT, tasks(session, wait, &mut found)),
    );
    found.sort_by(|one, other| one.message.cmp(&other.message));
    found.insert(0, message.unwrap_or_else(|error| failed(Check::SMOKE_MESSAGE, &error)));
    found.extend(tasks.err().map(|error| failed(Check::SMOKE_TASK, &error)));
    found
}

async fn message(mut session: Session) -> anyhow::Result<Finding> {
    let (queue, body) = (|| "smoke".to_owned(), random_hex::<16>());
    let messages = vec![NewMessage { body: body.clone().into(), ..Default::default() }];
    let post = PostMessagesRequest { queue: queue(), messages, ..Default::default() };
    session.call(post).await.context("cannot post a message")?;
    let reserve = ReserveMessagesRequest { queue: queue(), ..Default::default() };
    let mut reserved = session.call(reserve).await.context("cannot reserve the message")?;
    let message = reserved.messages.pop().context("the posted message was not delivered")?;
    ensure!(message.body() == body.as_bytes(), "the message came back with another body");
    let messages = vec![Handle { id: message.id, reservation_id: message.reservation_id }];
    let ack = AckMessagesRequest { queue: queue(), messages, ..Default::default() };
    session.call(ack).await.context("cannot acknowledge the message")?;
    Ok(Check::SMOKE_MESSAGE.ok("posted, reserved and acknowledged a message"))
}

/// Adds a finding for each runner to `found`, as soon as it is known.
async fn tasks(
    mut session: Session,
    wait: Duration,
    found: &mut Vec<Finding>,
) -> anyhow::Result<()> {
    let mut runners = session.call(ListRunnersRequest::default()).await?.runners;
    found.extend(runners.iter().filter_map(excluded));
    // Otherwise the cluster serves only queues, or has scaled to zero.
    let has_runners = runners.iter().any(|it| it.drained || !it.name.starts_with("node-"));
    runners.retain(|runner| excluded(runner).is_none());
    if runners.is_empty() {
        let (check, fact) = (Check::SMOKE_TASK, "no runner takes tasks");
        found.push(match has_runners {
            true => check.failure(fact, "Start or undrain one: see `bessemer runner list`"),
            false => check.unused(fact),
        });
        return Ok(());
    }
    upload(&mut session).await.context("cannot upload a code package")?;
    let mut pending = submit(&mut session, &runners).await.context("cannot submit tasks")?;
    let deadline = Instant::now() + wait;
    while !pending.is_empty() && Instant::now() < deadline {
        sleep(POLL_PERIOD).await;
        let polls = stream::iter(pending).map(|trial| poll(session.clone(), trial));
        pending = polls.buffered(CONCURRENT_REQUESTS_MAX).try_collect().await?;
        found.extend(pending.iter().filter_map(Trial::verdict));
        pending.retain(|trial| trial.verdict().is_none());
    }
    let pools = session.call(ListPoolsRequest::default()).await?.pools;
    for mut trial in pending {
        let (runner, task) = (trial.runner.name.clone(), trial.task.id.clone());
        match session.call(GetRunnerRequest { runner, ..Default::default() }).await {
            Ok(runner) => trial.runner = runner,
            Err(error) if code_of(&error) == Exit::NotFound => {
                trial.runner.set_state(RunnerState::Stopped);
            }
            Err(error) => return Err(error),
        }
        let explained = session.call(ExplainTaskRequest { task, ..Default::default() }).await?;
        found.push(trial.overdue(&pools, &explained.hint));
    }
    Ok(())
}

/// A package rather than a command, so that each runner also downloads and unpacks one.
async fn upload(session: &mut Session) -> anyhow::Result<()> {
    let (dir, zip) = (tempfile::tempdir()?, tempfile::tempfile()?);
    let script = dir.path().join(SCRIPT);
    std::fs::write(&script, "cat \"$PAYLOAD_FILE\"\n")?;
    bessemer_package::pack(&[script], &zip)?;
    let settings = CodeSettings { file_name: SCRIPT.into(), ..Default::default() };
    let put = PutCodeRequest { code: CODE.into(), settings: Some(settings), ..Default::default() };
    session.upload(put, Some(zip)).await.map(drop)
}

async fn submit(session: &mut Session, runners: &[RunnerInfo]) -> anyhow::Result<Vec<Trial>> {
    let mut trials = Vec::new();
    for runners in runners.chunks(TASKS_PER_REQUEST) {
        let tasks = runners.iter().map(|runner| NewTask {
            code: CODE.into(),
            payload: session.project().to_owned().into(),
            priority: Priority::High.into(),
            pool: runner.pools.first().cloned().unwrap_or_default(),
            label: runner.name.clone(),
            ..Default::default()
        });
        let request = SubmitTasksRequest { tasks: tasks.collect(), ..Default::default() };
        for (runner, id) in runners.iter().cloned().zip(session.call(request).await?.ids) {
            trials.push(Trial { runner, task: Task { id, ..Task::default() }, ..Trial::default() });
        }
    }
    Ok(trials)
}

async fn poll(mut session: Session, mut trial: Trial) -> anyhow::Result<Trial> {
    let task = trial.task.id.clone();
    trial.observe(session.call(GetTaskRequest { task, ..Default::default() }).await?);
    if trial.task.state() == TaskState::Complete {
        let log = session.log(&trial.task.id).await?.bytes;
        trial.has_output = String::from_utf8_lossy(&log).contains(session.project());
    }
    Ok(trial)
}
