//! `bessemer task list`, `failures` and `retry --all`: the tasks that match filters.
//!
//! A node examines a bounded number of tasks per request, so each of these follows `next`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::SystemTime;

use anyhow::Context;
use bessemer_wire::reflect::Word;
use bessemer_wire::v1::{
    GetTaskRequest, ListTaskFailuresRequest, ListTaskFailuresResponse, ListTasksRequest,
    ListTasksResponse, RetryTaskRequest, Task, TaskFailureGroup, TaskState,
};
use jiff::tz::TimeZone;
use jiff::{Span, Timestamp};

use crate::client::access::Target;
use crate::client::pages::{Page, Paging};
use crate::client::session::Session;
use crate::commands::output::{dash_if_empty, hint_more, moment, print, row, show, table};
use crate::exit::{Exit, code_of, ended};

/// Requests spent on filling one page of `task list`.
const REQUESTS_MAX: usize = 10;
/// Characters of a message or a log line in the table of failures.
const CELL_BYTES_MAX: usize = 80;

#[derive(Debug, clap::Args)]
pub struct Filters {
    /// Only tasks of this code package.
    #[arg(long)]
    code: Option<String>,
    /// Only tasks with this label.
    #[arg(long)]
    label: Option<String>,
    /// Only tasks of this runner pool.
    #[arg(long)]
    pool: Option<String>,
    /// Only tasks that the schedule with this id or name created.
    #[arg(long, value_name = "ID")]
    schedule: Option<String>,
    /// Only tasks created since then: a duration such as 2h or 7d, or a time such as
    /// 2030-01-31T12:00:00Z.
    #[arg(long, value_name = "WHEN", value_parser = since)]
    since: Option<u64>,
}

#[derive(Debug, clap::Args)]
pub struct ListArgs {
    /// Only tasks in these states, separated by commas: delayed, waiting, preparing, running,
    /// complete, error, timed_out, cancelled.
    #[arg(long, value_delimiter = ',', value_parser = TaskState::from_word)]
    state: Vec<TaskState>,
    #[command(flatten)]
    filters: Filters,
    /// Only tasks with this key.
    #[arg(long)]
    key: Option<String>,
    /// Only failed tasks with this cause; see `bessemer task failures`.
    #[arg(long)]
    cause: Option<String>,
    /// Omit tasks that have been retried, and those of queue workers.
    #[arg(long)]
    not_retried: bool,
    #[command(flatten)]
    paging: Paging,
}

#[derive(Debug, clap::Args)]
pub struct FailuresArgs {
    #[command(flatten)]
    filters: Filters,
    /// Omit tasks that have been retried, and those of queue workers.
    #[arg(long)]
    not_retried: bool,
}

#[derive(Debug, clap::Args)]
pub struct RetryArgs {
    /// Task id.
    #[arg(required_unless_present = "all")]
    #[arg(conflicts_with_all = [
        "all", "state", "cause", "dry_run", "code", "label", "pool", "schedule", "since",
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

fn since(text: &str) -> Result<u64, &'static str> {
    let ago = |span: Span| {
        let now = Timestamp::try_from(SystemTime::now()).ok()?;
        Some(now.to_zoned_datetime(TimeZone::UTC).checked_sub(span.abs()).ok()?.timestamp())
    };
    let at: Option<Timestamp> = text.parse().ok().or_else(|| ago(text.parse().ok()?));
    let at = at.ok_or("expected a duration such as 2h or 7d, or a time with an offset")?;
    Ok(u64::try_from(at.as_millisecond()).unwrap_or(0))
}

fn final_state(word: &str) -> Result<TaskState, String> {
    use TaskState::{Cancelled, Complete, Error, TimedOut};
    match TaskState::from_word(word) {
        Ok(state @ (Complete | Error | TimedOut | Cancelled)) => Ok(state),
        Ok(_) | Err(_) => Err("expected complete, error, timed_out or cancelled".to_owned()),
    }
}

impl Filters {
    fn request(self, states: Vec<TaskState>, cause: Option<String>) -> ListTasksRequest {
        ListTasksRequest {
            code: self.code.unwrap_or_default(),
            label: self.label.unwrap_or_default(),
            pool: self.pool.unwrap_or_default(),
            schedule: self.schedule.unwrap_or_default(),
            from_ms: self.since,
            states: states.into_iter().map(i32::from).collect(),
            cause: cause.unwrap_or_default(),
            ..Default::default()
        }
    }
}

/// A node of an older release ignores the filters that it does not know, and would return tasks
/// that do not match. It also lacks ListTaskFailures.
async fn require_filters(session: &mut Session, request: &ListTasksRequest) -> anyhow::Result<()> {
    if request.not_retried || !request.cause.is_empty() || !request.schedule.is_empty() {
        let code = request.code.clone();
        let nothing = ListTaskFailuresRequest { code, previous: "0".into(), ..Default::default() };
        session.call(nothing).await?;
    }
    Ok(())
}

/// The next `per_page` matches after `previous`, or those that `REQUESTS_MAX` requests find.
async fn fill(session: &mut Session, mut request: ListTasksRequest) -> anyhow::Result<Page<Task>> {
    let mut page = Page { entries: Vec::new(), next: None };
    for _ in 0..REQUESTS_MAX {
        let found = session.call(request.clone()).await?;
        request.per_page = request.per_page.saturating_sub(found.tasks.len() as u32);
        page.entries.extend(found.tasks);
        page.next = found.next;
        match &page.next {
            Some(next) if request.per_page > 0 => request.previous.clone_from(next),
            Some(_) | None => break,
        }
    }
    Ok(page)
}

pub async fn list(session: &mut Session, args: ListArgs, json: bool) -> anyhow::Result<()> {
    let request = args.filters.request(args.state, args.cause);
    let key = args.key.unwrap_or_default();
    let request = ListTasksRequest { not_retried: args.not_retried, key, ..request };
    require_filters(session, &request).await?;
    let page = args.paging.fetch(async |previous, per_page| {
        fill(session, ListTasksRequest { previous, per_page, ..request.clone() }).await
    });
    let Page { entries: tasks, next } = page.await?;
    let rows = tasks.iter().map(|task| {
        let created = moment(Some(task.created_at_ms));
        row![task.id, task.code, task.state().word(), created, task.message]
    });
    let text = table(["id", "code", "state", "created", "message"], rows);
    show(json, &ListTasksResponse { tasks, next: next.clone() }, text);
    hint_more("tasks", next.as_deref());
    Ok(())
}

pub async fn failures(session: &mut Session, args: FailuresArgs, json: bool) -> anyhow::Result<()> {
    let ListTasksRequest { code, label, pool, schedule, from_ms, .. } =
        args.filters.request(Vec::new(), None);
    let mut request = ListTaskFailuresRequest {
        code,
        label,
        pool,
        schedule,
        from_ms,
        not_retried: args.not_retried,
        ..Default::default()
    };
    let (mut groups, mut examined) = (BTreeMap::new(), 0);
    loop {
        let page = session.call(request.clone()).await?;
        examined += page.examined;
        for older in page.groups {
            merge(&mut groups, older);
        }
        let Some(next) = page.next else { break };
        request.previous = next;
    }
    let mut groups: Vec<TaskFailureGroup> = groups.into_values().collect();
    groups.sort_by_key(|group| Reverse((group.count, group.last_at_ms)));
    let rows = groups.iter().map(|group| {
        // The message of a task that exited already ends with its last output.
        let line = if group.message.ends_with(&group.last_line) { "" } else { &group.last_line };
        let (last, message, line) =
            (moment(Some(group.last_at_ms)), cut(&group.message), cut(line));
        row![group.cause, group.count, group.code, last, group.example_task, message, line]
    });
    let text = table(["cause", "count", "code", "last", "example", "message", "last_line"], rows);
    let is_cut = groups.iter().any(|group| group.message.len() > CELL_BYTES_MAX);
    show(json, &ListTaskFailuresResponse { groups, examined, partial: false, next: None }, text);
    if is_cut && !json {
        eprintln!("long messages are shortened; --json shows them in full");
    }
    Ok(())
}

/// Keeps the example of the newer page.
fn merge(groups: &mut BTreeMap<String, TaskFailureGroup>, older: TaskFailureGroup) {
    match groups.entry(older.cause.clone()) {
        Entry::Vacant(place) => {
            place.insert(older);
        }
        Entry::Occupied(known) => {
            let group = known.into_mut();
            group.count += older.count;
            group.first_at_ms = group.first_at_ms.min(older.first_at_ms);
            group.last_at_ms = group.last_at_ms.max(older.last_at_ms);
        }
    }
}

fn cut(text: &str) -> String {
    bessemer_model::text::abridged(dash_if_empty(text), CELL_BYTES_MAX).into()
}

/// Follows a task through its retries. `None` if one is gone, or the token may not read it.
pub(super) async fn last_try(
    session: &mut Session,
    mut task: String,
) -> anyhow::Result<Option<Task>> {
    loop {
        match session.call(GetTaskRequest { task, ..Default::default() }).await {
            Ok(Task { again: Some(again), .. }) => task = again,
            Ok(last) => return Ok(Some(last)),
            Err(error) if matches!(code_of(&error), Exit::NotFound | Exit::Forbidden) => {
                return Ok(None);
            }
            Err(error) => return Err(error),
        }
    }
}

pub async fn retry(target: &Target, args: RetryArgs, json: bool) -> anyhow::Result<()> {
    let mut session = target.session()?;
    let to_pool = args.to_pool.unwrap_or_default();
    let retry_of = |task| RetryTaskRequest { task, pool: to_pool.clone(), ..Default::default() };
    if let Some(task) = args.task {
        let last = last_try(&mut session, task.clone()).await?;
        let new = session.call(retry_of(task)).await?;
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
        return Ok(());
    }
    // An unset shell variable must not widen the selection to every task.
    let Filters { code, label, pool, schedule, .. } = &args.filters;
    if [code, label, pool, schedule, &args.cause].iter().any(|one| one.as_deref() == Some("")) {
        return Err(ended(Exit::Usage, "a filter is empty; give it a value, or omit it"));
    }
    let failed = vec![TaskState::Error, TaskState::TimedOut];
    let states = if args.state.is_empty() { failed } else { args.state };
    let request =
        ListTasksRequest { not_retried: true, ..args.filters.request(states, args.cause) };
    require_filters(&mut session, &request).await?;
    // All are listed first, so that a retry that fails at once is not retried again.
    let paging = Paging::ALL;
    let found = paging.fetch(async |previous, per_page| {
        let page = session.call(ListTasksRequest { previous, per_page, ..request.clone() }).await?;
        Ok(Page { entries: page.tasks.into_iter().map(|task| task.id).collect(), next: page.next })
    });
    let ids: Vec<String> = found.await?.entries;
    let (matched, mut retried) = (ids.len(), 0);
    let tasks = if matched == 1 { "task" } else { "tasks" };
    if !args.dry_run && matched > 0 {
        target.confirm(&format!("Retry {matched} {tasks} of project {}", session.project()))?;
        for task in ids.into_iter().rev() {
            match session.call(retry_of(task)).await {
                Ok(_) => retried += 1,
                // It has left the history since, or its code package was deleted.
                Err(error) if code_of(&error) == Exit::NotFound => {}
                Err(error) => {
                    let rest = "run the command again for the rest";
                    return Err(error).context(format!("retried {retried} of {matched}; {rest}"));
                }
            }
        }
    }
    if json {
        print(serde_json::json!({"matched": matched, "retried": retried}));
    } else if args.dry_run {
        print(format!("would retry {matched} {tasks}"));
    } else if retried < matched {
        let why = "the others, or their code packages, no longer exist";
        print(format!("retried {retried} of {matched} {tasks}; {why}"));
    } else {
        print(format!("retried {retried} {tasks}"));
    }
    Ok(())
}
