//! `bessemer task retry` and `cancel`, of one task or of all that match filters.
//!
//! Invariant: a bulk action lists its tasks before it changes one. So it changes only what was
//! confirmed, and a retry that fails at once is not retried again.

use anyhow::Context;
use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::{
    BulkCancelTasksRequest, BulkRetryTasksRequest, BulkTasksResponse, CancelTaskRequest,
    ListTasksRequest, RetryTaskRequest, TaskState,
};

use super::search::{
    Content, EndTimes, Filters, hint_missing_code, last_try, matching, require_filters,
};
use crate::client::access::Target;
use crate::client::pages::{Page, Paging};
use crate::client::session::Session;
use crate::commands::output::{print, show};
use crate::exit::{Exit, code_of, has_code};

/// Tasks per request, and so per audit record.
const BATCH_MAX: usize = 1_000;

#[derive(Debug, clap::Args)]
pub struct RetryArgs {
    /// Task id.
    #[arg(required_unless_present = "all")]
    #[arg(conflicts_with_all = [
        "all", "state", "cause", "dry_run", "code", "label", "pool", "schedule", "since",
        "ended_since", "ended_until", "key", "search",
    ])]
    task: Option<String>,
    /// Retry every failed task that matches the filters and has not been retried yet. Tasks of
    /// queue workers are left out; redrive their dead letters instead.
    #[arg(long)]
    all: bool,
    /// Retry tasks in these final states, separated by commas. Default: error,timed_out.
    #[arg(long, value_delimiter = ',', value_parser = final_state)]
    state: Vec<TaskState>,
    #[command(flatten)]
    filters: Filters,
    #[command(flatten)]
    end_times: EndTimes,
    #[command(flatten)]
    content: Content,
    /// Only failed tasks with this cause; see `bessemer task failures`.
    #[arg(long)]
    cause: Option<String>,
    /// Count the matching tasks, and retry none.
    #[arg(long)]
    dry_run: bool,
    /// Run the retries in this runner pool. Default: each task's own pool.
    #[arg(long, value_name = "POOL", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    to_pool: Option<String>,
}

#[derive(Debug, clap::Args)]
pub struct CancelArgs {
    /// Task id.
    #[arg(required_unless_present = "all")]
    #[arg(conflicts_with_all = [
        "all", "state", "dry_run", "code", "label", "pool", "schedule", "since", "key", "search",
    ])]
    task: Option<String>,
    /// Cancel every task that matches the filters. Running tasks continue, unless --state names
    /// them.
    #[arg(long)]
    all: bool,
    /// Cancel tasks in these states, separated by commas: delayed, waiting, preparing, running.
    /// Default: all but running.
    #[arg(long, value_delimiter = ',', value_parser = unfinished_state)]
    state: Vec<TaskState>,
    #[command(flatten)]
    filters: Filters,
    #[command(flatten)]
    content: Content,
    /// Count the matching tasks, and cancel none.
    #[arg(long)]
    dry_run: bool,
}

fn final_state(word: &str) -> Result<TaskState, String> {
    use TaskState::{Cancelled, Complete, Error, TimedOut};
    match TaskState::from_word(word) {
        Ok(state @ (Complete | Error | TimedOut | Cancelled)) => Ok(state),
        Ok(_) | Err(_) => Err("expected complete, error, timed_out or cancelled".to_owned()),
    }
}

fn unfinished_state(word: &str) -> Result<TaskState, String> {
    use TaskState::{Delayed, Preparing, Running, Waiting};
    match TaskState::from_word(word) {
        Ok(state @ (Delayed | Waiting | Preparing | Running)) => Ok(state),
        Ok(_) | Err(_) => Err("expected delayed, waiting, preparing or running".to_owned()),
    }
}

pub async fn retry(target: &Target, args: RetryArgs, json: bool) -> anyhow::Result<()> {
    let pool = args.to_pool.unwrap_or_default();
    if let Some(task) = args.task {
        return retry_one(&mut target.session()?, task, pool, json).await;
    }
    args.filters.refuse_empty(&args.content, args.cause.as_deref())?;
    let failed = vec![TaskState::Error, TaskState::TimedOut];
    let states = if args.state.is_empty() { failed } else { args.state };
    let request =
        ListTasksRequest { not_retried: true, ..args.filters.request(states, args.cause) };
    let request = args.content.narrow(args.end_times.narrow(request));
    Bulk::Retry { pool }.run(target, request, args.dry_run, json).await
}

async fn retry_one(
    session: &mut Session,
    task: String,
    pool: String,
    json: bool,
) -> anyhow::Result<()> {
    let last = last_try(session, task.clone()).await?;
    let new = session.call(RetryTaskRequest { task, pool, ..Default::default() }).await?;
    match last.filter(|last| last.ended_at_ms.is_none()).map(|last| last.id) {
        Some(id) if id != new.id && !new.existed => eprintln!(
            "warning: task {id} is an unfinished try of the same task, so both will run. \
             Stop it with `bessemer task cancel {id}`"
        ),
        _ if json => {}
        _ if new.existed => eprintln!(
            "no task was created: task {} is an unfinished try, or has the same unique value",
            new.id
        ),
        Some(id) => eprintln!("this retry takes the place of the waiting retry, task {id}"),
        None => {}
    }
    show(json, &new, &new.id);
    Ok(())
}

pub async fn cancel(target: &Target, args: CancelArgs, json: bool) -> anyhow::Result<()> {
    if let Some(task) = args.task {
        let request = CancelTaskRequest { task, ..Default::default() };
        show(json, &target.session()?.call(request).await?, "cancelled");
        return Ok(());
    }
    args.filters.refuse_empty(&args.content, None)?;
    let not_started = vec![TaskState::Delayed, TaskState::Waiting, TaskState::Preparing];
    let states = if args.state.is_empty() { not_started } else { args.state };
    let keep_running = !states.contains(&TaskState::Running);
    let request = args.content.narrow(args.filters.request(states, None));
    Bulk::Cancel { keep_running }.run(target, request, args.dry_run, json).await
}

enum Bulk {
    Retry { pool: String },
    Cancel { keep_running: bool },
}

impl Bulk {
    async fn run(
        &self,
        target: &Target,
        request: ListTasksRequest,
        dry_run: bool,
        json: bool,
    ) -> anyhow::Result<()> {
        let mut session = target.session()?;
        // Cancelling goes from the newest, so that a freed slot starts no other listed task.
        let mut ids = all_ids(&mut session, request.clone()).await?;
        if ids.is_empty() {
            hint_missing_code(&mut session, &request.code).await;
        }
        let (verb, done, others) = match self {
            Bulk::Retry { .. } => {
                ids.reverse();
                ("Retry", "retried", "were retried meanwhile, are not unique, or were deleted")
            }
            Bulk::Cancel { .. } => ("Cancel", "cancelled", "started or ended meanwhile"),
        };
        let (matched, mut changed) = (ids.len(), 0);
        let tasks = if matched == 1 { "task" } else { "tasks" };
        if !dry_run && matched > 0 {
            target
                .confirm(&format!("{verb} {matched} {tasks} of project {}", session.project()))?;
            for batch in ids.chunks(BATCH_MAX) {
                let mut remaining = batch.to_vec();
                while !remaining.is_empty() {
                    let response = self.send(&mut session, remaining).await.with_context(|| {
                        format!("{done} {changed} of {matched}; run the command again for the rest")
                    })?;
                    changed += response.changed as usize;
                    remaining = response.remaining;
                }
            }
        }
        if json {
            print(serde_json::json!({"matched": matched, done: changed}));
        } else if dry_run {
            print(format!("would {} {matched} {tasks}", verb.to_lowercase()));
        } else if changed < matched {
            print(format!("{done} {changed} of {matched} {tasks}; the others {others}"));
        } else {
            print(format!("{done} {changed} {tasks}"));
        }
        if request.not_retried && !json && has_worker_tasks(&mut session, request).await {
            eprintln!(
                "tasks of queue workers are left out, because their queue retries them; use \
                 `bessemer queue redrive` on its dead-letter queue"
            );
        }
        Ok(())
    }

    /// Handles at least one of `tasks`, or fails.
    async fn send(
        &self,
        session: &mut Session,
        mut tasks: Vec<String>,
    ) -> anyhow::Result<BulkTasksResponse> {
        let pool = match *self {
            Bulk::Retry { ref pool } => pool.clone(),
            Bulk::Cancel { keep_running } => {
                let request = BulkCancelTasksRequest { tasks, keep_running, ..Default::default() };
                return session.call(request).await;
            }
        };
        let all = BulkRetryTasksRequest {
            tasks: tasks.clone(),
            pool: pool.clone(),
            ..Default::default()
        };
        match session.call(all).await {
            // A node of release 0.2.0 retries only single tasks.
            Err(error) if has_code(&error, "RouteMissing") => {}
            response => return response,
        }
        let first = RetryTaskRequest { task: tasks.remove(0), pool, ..Default::default() };
        let changed = match session.call(first).await {
            Err(error) if code_of(&error) == Exit::NotFound => 0,
            response => u32::from(!response?.existed),
        };
        Ok(BulkTasksResponse { changed, skipped: 1 - changed, remaining: tasks })
    }
}

/// Whether the first page of matches has a task of a queue worker, which `not_retried` hides.
async fn has_worker_tasks(session: &mut Session, request: ListTasksRequest) -> bool {
    let page = matching(session, ListTasksRequest { not_retried: false, ..request }).await;
    page.is_ok_and(|page| page.tasks.iter().any(|task| task.message_id.is_some()))
}

/// Newest first.
async fn all_ids(session: &mut Session, request: ListTasksRequest) -> anyhow::Result<Vec<String>> {
    require_filters(session, &request).await?;
    let paging = Paging::ALL;
    let found = paging.fetch(async |previous, per_page| {
        let request = ListTasksRequest { previous, per_page, ..request.clone() };
        let page = matching(session, request).await?;
        Ok(Page { entries: page.tasks.into_iter().map(|task| task.id).collect(), next: page.next })
    });
    Ok(found.await?.entries)
}
