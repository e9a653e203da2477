//! `bessemer task retry` and `cancel`, of one task or of all that match filters.
//!
//! Invariant: a bulk action lists its tasks before it changes one. So it changes only what was
//! confirmed, and a retry that fails at once is not retried again.

use std::collections::BTreeSet;
use std::time::UNIX_EPOCH;

use anyhow::Context;
use bessemer_connection::access::Target;
use bessemer_connection::exit::{Exit, ended, has_code};
use bessemer_connection::pages::{Page, Paging};
use bessemer_connection::session::Session;
use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::{
    BulkCancelTasksRequest, BulkRetryTasksRequest, BulkTasksResponse, CancelTaskRequest,
    GetTaskRequest, ListTasksRequest, RetryTaskRequest, Task, TaskState,
};

use super::search::{
    Content, EndTimes, Filters, StateFilter, hint_missing_code, last_try, with_states,
};
use crate::commands::output::{moment, print, show};

/// Tasks per request, and so per audit record.
pub(super) const BATCH_MAX: usize = 1_000;
const CHOOSE_START: &str = "Give --keep-due to wait until the due time, or --now to start at once";

#[derive(Debug, clap::Args)]
pub struct RetryArgs {
    /// Task id.
    #[arg(required_unless_present = "all")]
    #[arg(conflicts_with_all = [
        "all", "state", "cause", "dry_run", "code", "label", "pool", "schedule", "since",
        "ended_since", "ended_until", "key", "search", "release",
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
    /// Start no retry before its task was due, which undoes the cancellation of a delayed task.
    /// Such a task needs either this option or --now.
    #[arg(long)]
    keep_due: bool,
    /// Start every retry at once, even if its task was not due yet.
    #[arg(long, conflicts_with = "keep_due")]
    now: bool,
    /// Run saved steps and waits again. Default: a retry resumes after them.
    #[arg(long)]
    fresh: bool,
    /// Replace the payload, and keep the saved steps. A job that is suspended, delayed or waiting
    /// gets it in place. `-` reads standard input.
    #[arg(long, conflicts_with = "all")]
    payload: Option<String>,
}

#[derive(Debug, clap::Args)]
pub struct CancelArgs {
    /// Task id.
    #[arg(required_unless_present = "all")]
    #[arg(conflicts_with_all = [
        "all", "state", "dry_run", "code", "label", "pool", "schedule", "since", "key", "search",
        "release",
    ])]
    task: Option<String>,
    /// Cancel every task that matches the filters. Running tasks continue, unless --state names
    /// them.
    #[arg(long)]
    all: bool,
    /// Cancel tasks in these states, separated by commas: delayed, suspended, waiting, preparing,
    /// running. Default: all but running. `delayed` includes suspended tasks.
    #[arg(long, value_delimiter = ',', value_parser = unfinished_state)]
    state: Vec<StateFilter>,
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

fn unfinished_state(word: &str) -> Result<StateFilter, String> {
    use TaskState::{Delayed, Preparing, Running, Waiting};
    match StateFilter::from_word(word) {
        Ok(
            state @ (StateFilter::Suspended
            | StateFilter::Is(Delayed | Waiting | Preparing | Running)),
        ) => Ok(state),
        Ok(_) | Err(_) => {
            Err("expected delayed, suspended, waiting, preparing or running".to_owned())
        }
    }
}

pub async fn retry(target: &Target, args: RetryArgs, json: bool) -> anyhow::Result<()> {
    let (pool, keep_due, fresh) = (args.to_pool.unwrap_or_default(), args.keep_due, args.fresh);
    if let Some(task) = args.task {
        let payload = args.payload.as_deref().map(super::payload).transpose()?.map(Into::into);
        let request =
            RetryTaskRequest { task, pool, keep_due, fresh, payload, ..Default::default() };
        return retry_one(&mut target.session()?, request, args.now, json).await;
    }
    args.filters.refuse_empty(&args.content, args.cause.as_deref())?;
    let failed = vec![TaskState::Error, TaskState::TimedOut];
    let states = if args.state.is_empty() { failed } else { args.state };
    let request =
        ListTasksRequest { not_retried: true, ..args.filters.request(states, args.cause) };
    let request = args.content.narrow(args.end_times.narrow(request));
    Bulk::Retry { pool, keep_due, now: args.now, fresh }
        .run(target, request, args.dry_run, json)
        .await
}

#[derive(Clone, Copy)]
pub struct RetryFailed {
    pub with_parents: bool,
    pub dry_run: bool,
}

/// Retries the failed tasks that match `filters`, are `wanted` and have no retry, oldest first.
/// `with_parents` adds the tasks that failed because they waited for those.
/// Returns their number, and prints to standard error what a retry does not repair.
pub async fn retry_failed(
    session: &mut Session,
    filters: ListTasksRequest,
    wanted: impl Fn(&Task) -> bool,
    RetryFailed { with_parents, dry_run }: RetryFailed,
) -> anyhow::Result<u64> {
    let request = ListTasksRequest {
        states: vec![TaskState::Error.into(), TaskState::TimedOut.into()],
        not_retried: true,
        ..filters
    };
    let (paging, mut groups) = (Paging::ALL, BTreeSet::new());
    let found = paging.fetch(async |previous, per_page| {
        let page = session.call(ListTasksRequest { previous, per_page, ..request.clone() }).await?;
        let wanted = page.tasks.into_iter().filter(&wanted);
        let wanted = wanted.inspect(|task| groups.extend(task.group.clone()));
        Ok(Page { entries: wanted.map(|task| task.id).collect(), next: page.next })
    });
    let mut ids: Vec<String> = found.await?.entries.into_iter().rev().collect();
    if with_parents {
        groups = add_parents(session, &mut ids, groups).await?;
    }
    super::group::hint_retry(session, groups).await;
    hint_redrive(session, request, wanted).await;
    if dry_run {
        return Ok(ids.len() as u64);
    }
    let mut retried = 0;
    for batch in ids.chunks(BATCH_MAX) {
        let mut tasks = batch.to_vec();
        while !tasks.is_empty() {
            let done = session.call(BulkRetryTasksRequest { tasks, ..Default::default() }).await?;
            retried += u64::from(done.changed);
            tasks = done.remaining;
        }
    }
    Ok(retried)
}

/// Puts each task that failed in its wait for one of `groups` at the end of `ids`, because a wait
/// must be retried after its children. Returns the groups that no task waits for.
async fn add_parents(
    session: &mut Session,
    ids: &mut Vec<String>,
    mut groups: BTreeSet<String>,
) -> anyhow::Result<BTreeSet<String>> {
    let (mut others, mut parents) = (BTreeSet::new(), Vec::new());
    while let Some(group) = groups.pop_first() {
        let Some(first_try) = super::group::waiting_parent(session, &group).await? else {
            others.insert(group);
            continue;
        };
        let Some(parent) = last_try(session, first_try).await? else { continue };
        if parent.cause() == bessemer_wire_core::v1::FailureCause::ChildFailed {
            parents.retain(|known| *known != parent.id);
            parents.push(parent.id);
            groups.extend(parent.group);
        }
    }
    let moved = BTreeSet::from_iter(&parents);
    ids.retain(|id| !moved.contains(id));
    ids.extend(parents);
    Ok(others)
}

async fn retry_one(
    session: &mut Session,
    request: RetryTaskRequest,
    now: bool,
    json: bool,
) -> anyhow::Result<()> {
    let last = last_try(session, request.task.clone()).await?;
    if let Some(last) = last.as_ref().filter(|last| is_not_due(last) && !request.keep_due && !now) {
        let why = format!("the task is not due until {}. {CHOOSE_START}", moment(last.due_at_ms));
        return Err(ended(Exit::Usage, why));
    }
    let is_edit = request.payload.is_some();
    let new = session.call(request).await?;
    if let Some(last) = last.as_ref().filter(|last| !json && !new.existed && last.id != new.id) {
        super::group::hint_retry(session, last.group.clone()).await;
    }
    match last.filter(|last| last.ended_at_ms.is_none()).map(|last| last.id) {
        _ if json => {}
        _ if new.existed => eprintln!(
            "no task was created: task {} is an unfinished try, or has the same unique value",
            new.id
        ),
        Some(id) if is_edit && id == new.id => eprintln!("task {id} has the new payload"),
        Some(id) => eprintln!("this retry takes the place of the waiting retry, task {id}"),
        None => {}
    }
    show(json, &new, &new.id);
    Ok(())
}

pub async fn cancel(target: &Target, args: CancelArgs, json: bool) -> anyhow::Result<()> {
    if let Some(task) = args.task {
        return cancel_job(&mut target.session()?, task, json).await;
    }
    args.filters.refuse_empty(&args.content, None)?;
    let not_started =
        [TaskState::Delayed, TaskState::Waiting, TaskState::Preparing].map(StateFilter::Is);
    let states = if args.state.is_empty() { not_started.to_vec() } else { args.state };
    let keep_running = !states.contains(&StateFilter::Is(TaskState::Running));
    let request = with_states(args.content.narrow(args.filters.request(Vec::new(), None)), &states);
    Bulk::Cancel { keep_running }.run(target, request, args.dry_run, json).await
}

/// Cancels the task, or its unfinished retry if the task has ended.
async fn cancel_job(session: &mut Session, mut task: String, json: bool) -> anyhow::Result<()> {
    loop {
        let request = CancelTaskRequest { task: task.clone(), ..Default::default() };
        let error = match session.call(request).await {
            Ok(response) => {
                show(json, &response, "cancelled");
                return Ok(());
            }
            Err(error) if has_code(&error, "TaskEnded") => error,
            Err(error) => return Err(error),
        };
        let last = last_try(session, task).await?.filter(|last| last.ended_at_ms.is_none());
        task = last.ok_or(error)?.id;
    }
}

enum Bulk {
    Retry { pool: String, keep_due: bool, now: bool, fresh: bool },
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
        let Matches { mut ids, not_due, groups, .. } =
            all_matches(&mut session, request.clone()).await?;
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
        let early = if matches!(self, Bulk::Retry { keep_due: false, .. }) { not_due } else { 0 };
        if early > 0 && matches!(self, Bulk::Retry { now: false, .. }) {
            let why = format!("{early} of {matched} {tasks} would start early. {CHOOSE_START}");
            return Err(ended(Exit::Usage, why));
        }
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
            let mut counts = serde_json::json!({"matched": matched, done: changed});
            if early > 0 {
                counts["early"] = early.into();
            }
            print(counts);
        } else if dry_run {
            print(format!("would {} {matched} {tasks}", verb.to_lowercase()));
        } else if changed < matched {
            print(format!("{done} {changed} of {matched} {tasks}; the others {others}"));
        } else {
            print(format!("{done} {changed} {tasks}"));
        }
        match self {
            _ if json => {}
            Bulk::Retry { .. } => super::group::hint_retry(&mut session, groups).await,
            Bulk::Cancel { .. } if changed > 0 => hint_undo(&mut session, ids[0].clone()).await,
            Bulk::Cancel { .. } => {}
        }
        if request.not_retried && !json {
            hint_redrive(&mut session, request, |_| true).await;
        }
        Ok(())
    }

    /// Handles at least one of `tasks`, or fails.
    async fn send(
        &self,
        session: &mut Session,
        tasks: Vec<String>,
    ) -> anyhow::Result<BulkTasksResponse> {
        match *self {
            Bulk::Retry { ref pool, keep_due, fresh, .. } => {
                let pool = pool.clone();
                let request =
                    BulkRetryTasksRequest { tasks, pool, keep_due, fresh, ..Default::default() };
                session.call(request).await
            }
            Bulk::Cancel { keep_running } => {
                let request = BulkCancelTasksRequest { tasks, keep_running, ..Default::default() };
                session.call(request).await
            }
        }
    }
}

/// Takes the time from the first task that was cancelled, because the local clock may differ.
async fn hint_undo(session: &mut Session, task: String) {
    let first = session.call(GetTaskRequest { task, ..Default::default() }).await;
    // Other tasks of its batch may have ended just before it.
    let since = first.ok().and_then(|task| task.ended_at_ms).map(|at| at.saturating_sub(1_000));
    eprintln!(
        "to undo this, run `bessemer task retry --all --state cancelled --keep-due --ended-since \
         {}` with the same filters",
        since.map_or("WHEN".to_owned(), |_| moment(since))
    );
}

/// Warns if the first page of matches has a task of a queue worker, which `not_retried` hides.
async fn hint_redrive(
    session: &mut Session,
    request: ListTasksRequest,
    is_wanted: impl Fn(&Task) -> bool,
) {
    let page = session.call(ListTasksRequest { not_retried: false, ..request }).await;
    let is_hidden = |task: &Task| task.message_id.is_some() && is_wanted(task);
    if page.is_ok_and(|page| page.tasks.iter().any(is_hidden)) {
        eprintln!(
            "tasks of queue triggers are left out, because their queue retries them; use \
             `bessemer queue redrive` on its dead-letter queue"
        );
    }
}

fn now_ms() -> u64 {
    UNIX_EPOCH.elapsed().map_or(0, |time| time.as_millis() as u64)
}

/// Whether the task was cancelled during a delay that is not over yet.
fn is_not_due(task: &Task) -> bool {
    task.due_at_ms.is_some_and(|due| due > now_ms())
}

pub(super) struct Matches {
    /// Newest first.
    pub ids: Vec<String>,
    /// Those of `ids` that have not ended, each after the id of its job's first try.
    pub unfinished: BTreeSet<(String, String)>,
    not_due: usize,
    /// Of which the tasks are members or callbacks.
    groups: BTreeSet<String>,
}

pub(super) async fn all_matches(
    session: &mut Session,
    request: ListTasksRequest,
) -> anyhow::Result<Matches> {
    let (paging, mut not_due, mut groups) = (Paging::ALL, 0, BTreeSet::new());
    let mut unfinished = BTreeSet::new();
    let found = paging.fetch(async |previous, per_page| {
        let page = session.call(ListTasksRequest { previous, per_page, ..request.clone() }).await?;
        not_due += page.tasks.iter().filter(|task| is_not_due(task)).count();
        groups.extend(page.tasks.iter().filter_map(|task| task.group.clone()));
        for Task { id, original, .. } in page.tasks.iter().filter(|it| it.ended_at_ms.is_none()) {
            unfinished.insert((original.as_ref().unwrap_or(id).clone(), id.clone()));
        }
        Ok(Page { entries: page.tasks.into_iter().map(|task| task.id).collect(), next: page.next })
    });
    let ids = found.await?.entries;
    Ok(Matches { ids, unfinished, not_due, groups })
}
