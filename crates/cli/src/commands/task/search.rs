//! `bessemer task list` and `failures`, and the filters that they share with bulk actions.
//!
//! A node examines a bounded number of tasks per request, so each of these follows `next`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::SystemTime;

use bessemer_connection::exit::{Exit, code_of, ended, has_code};
use bessemer_connection::pages::{Page, Paging};
use bessemer_connection::session::Session;
use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::{
    FailureVersion, GetCodeRequest, GetTaskRequest, ListTaskFailuresRequest,
    ListTaskFailuresResponse, ListTasksRequest, ListTasksResponse, Task, TaskFailureGroup,
    TaskState,
};
use clap::builder::NonEmptyStringValueParser;
use jiff::tz::TimeZone;
use jiff::{Span, Timestamp};

use crate::commands::output::{dash_if_empty, hint_more, moment, row, show, table};

/// Characters of a message or a log line in the table of failures.
const CELL_BYTES_MAX: usize = 80;
const SUSPENDED: &str = "suspended";

#[derive(Debug, clap::Args)]
pub struct Filters {
    /// Only tasks of this function.
    #[arg(long = "function", alias = "code", value_name = "NAME")]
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
    /// Only tasks whose latest attempt ran on this worker version; see `bessemer app versions`.
    #[arg(long, value_name = "VERSION", value_parser = NonEmptyStringValueParser::new())]
    release: Option<String>,
    /// Only tasks created since then: a duration such as 2h or 7d, or a time such as
    /// 2030-01-31T12:00:00Z.
    #[arg(long, value_name = "WHEN", value_parser = since)]
    since: Option<u64>,
}

#[derive(Debug, clap::Args)]
pub struct EndTimes {
    /// Only tasks that ended since then, whenever they were created. Takes the values of --since.
    #[arg(long, value_name = "WHEN", value_parser = since)]
    ended_since: Option<u64>,
    /// Only tasks that had ended by then. Takes the values of --since.
    #[arg(long, value_name = "WHEN", value_parser = since)]
    ended_until: Option<u64>,
}

#[derive(Debug, clap::Args)]
pub struct Content {
    /// Only tasks with this key.
    #[arg(long)]
    key: Option<String>,
    /// Only tasks whose payload, label, key, unique value or reference contains this text, ignoring
    /// ASCII case.
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    search: Option<String>,
}

#[derive(Debug, clap::Args)]
pub struct ListArgs {
    /// Only tasks in these states, separated by commas: delayed, suspended, waiting, preparing,
    /// running, complete, error, timed_out, cancelled. `delayed` includes suspended tasks.
    #[arg(long, value_delimiter = ',', value_parser = StateFilter::from_word)]
    state: Vec<StateFilter>,
    /// List each try by itself, instead of one row for each job.
    #[arg(long)]
    tries: bool,
    /// Omit jobs that other jobs have started.
    #[arg(long)]
    no_children: bool,
    #[command(flatten)]
    filters: Filters,
    #[command(flatten)]
    end_times: EndTimes,
    #[command(flatten)]
    content: Content,
    /// Show the start of each payload.
    #[arg(long)]
    preview: bool,
    /// Only failed tasks with this cause; see `bessemer task failures`.
    #[arg(long)]
    cause: Option<String>,
    /// Omit tasks that have been retried, and those of queue triggers.
    #[arg(long)]
    not_retried: bool,
    #[command(flatten)]
    paging: Paging,
}

#[derive(Debug, clap::Args)]
pub struct FailuresArgs {
    #[command(flatten)]
    filters: Filters,
    #[command(flatten)]
    end_times: EndTimes,
    /// Omit tasks that have been retried, and those of queue triggers.
    #[arg(long)]
    not_retried: bool,
}

/// A value of `--state`. In the API, a suspended task is a delayed one with a wait.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StateFilter {
    Suspended,
    Is(TaskState),
}

impl StateFilter {
    pub(super) fn from_word(word: &str) -> Result<StateFilter, String> {
        if word == SUSPENDED {
            return Ok(StateFilter::Suspended);
        }
        let why = "expected delayed, suspended, waiting, preparing, running, complete, error, \
                   timed_out or cancelled";
        TaskState::from_word(word).map(StateFilter::Is).map_err(|_| why.to_owned())
    }
}

pub(super) fn with_states(request: ListTasksRequest, filters: &[StateFilter]) -> ListTasksRequest {
    let states = filters.iter().map(|filter| match filter {
        StateFilter::Suspended => i32::from(TaskState::Delayed),
        StateFilter::Is(state) => i32::from(*state),
    });
    let suspended = filters.contains(&StateFilter::Suspended)
        && !filters.contains(&StateFilter::Is(TaskState::Delayed));
    ListTasksRequest { states: states.collect(), suspended, ..request }
}

/// The state of a task as people see it.
pub fn state_word(task: &Task) -> &'static str {
    if task.wait.is_some() { SUSPENDED } else { task.state().word() }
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

impl EndTimes {
    pub(super) fn narrow(self, request: ListTasksRequest) -> ListTasksRequest {
        ListTasksRequest {
            ended_from_ms: self.ended_since,
            ended_to_ms: self.ended_until,
            ..request
        }
    }
}

impl Content {
    pub(super) fn narrow(self, request: ListTasksRequest) -> ListTasksRequest {
        let (key, search) = (self.key.unwrap_or_default(), self.search.unwrap_or_default());
        ListTasksRequest { key, search, ..request }
    }
}

impl Filters {
    /// An unset shell variable must not widen a bulk action to every task.
    pub(super) fn refuse_empty(
        &self,
        content: &Content,
        cause: Option<&str>,
    ) -> anyhow::Result<()> {
        let given = [&self.code, &self.label, &self.pool, &self.schedule, &content.key];
        if cause == Some("") || given.iter().any(|one| one.as_deref() == Some("")) {
            return Err(ended(Exit::Usage, "a filter is empty; give it a value, or omit it"));
        }
        Ok(())
    }

    pub(super) fn request(self, states: Vec<TaskState>, cause: Option<String>) -> ListTasksRequest {
        ListTasksRequest {
            code: self.code.unwrap_or_default(),
            label: self.label.unwrap_or_default(),
            pool: self.pool.unwrap_or_default(),
            schedule: self.schedule.unwrap_or_default(),
            version: self.release.unwrap_or_default(),
            from_ms: self.since,
            states: states.into_iter().map(i32::from).collect(),
            cause: cause.unwrap_or_default(),
            ..Default::default()
        }
    }
}

/// For a `--function` that selected nothing. It is no error, because tasks outlive their function.
pub(super) async fn hint_missing_code(session: &mut Session, code: &str) {
    if code.is_empty() {
        return;
    }
    let request = GetCodeRequest { code: code.into(), ..Default::default() };
    if session.call(request).await.is_err_and(|error| has_code(&error, "CodeMissing")) {
        eprintln!("function {code:?} does not exist; see `bessemer code list`");
    }
}

/// The next `per_page` matches after `previous`, however many tasks lie between them.
async fn fill(session: &mut Session, mut request: ListTasksRequest) -> anyhow::Result<Page<Task>> {
    let mut entries = Vec::new();
    loop {
        let found = session.call(request.clone()).await?;
        request.per_page = request.per_page.saturating_sub(found.tasks.len() as u32);
        entries.extend(found.tasks);
        match found.next {
            Some(next) if request.per_page > 0 => request.previous = next,
            next => return Ok(Page { entries, next }),
        }
    }
}

pub async fn list(session: &mut Session, args: ListArgs, json: bool) -> anyhow::Result<()> {
    let request = with_states(args.filters.request(Vec::new(), args.cause), &args.state);
    let mut request = args.content.narrow(args.end_times.narrow(request));
    (request.not_retried, request.preview) = (args.not_retried, args.preview);
    // These filters name a property of one try, which a later try of its job need not have.
    let selects_tries = [&request.cause, &request.version, &request.schedule]
        .iter()
        .any(|filter| !filter.is_empty());
    (request.jobs, request.no_children) =
        (!(args.tries || json || selects_tries), args.no_children);
    let page = args.paging.fetch(async |previous, per_page| {
        fill(session, ListTasksRequest { previous, per_page, ..request.clone() }).await
    });
    let Page { entries: tasks, next } = page.await?;
    if tasks.is_empty() {
        hint_missing_code(session, &request.code).await;
    }
    let rows = tasks.iter().map(|task| {
        let (created, message) =
            (moment(Some(task.created_at_ms)), headline(&task.summary, &task.message));
        let wait = task.wait.as_ref().map(super::steps::wait_summary);
        let message = wait.as_deref().unwrap_or(message);
        row![task.id, task.code, state_word(task), created, try_of(task, request.jobs), message]
    });
    let tries = if request.jobs { "tries" } else { "first_try" };
    let text = if request.preview || !request.search.is_empty() {
        let column = if request.search.is_empty() { "payload" } else { "match" };
        let rows = rows.zip(&tasks).map(|([id, code, state, created, tries, message], task)| {
            [id, code, state, created, tries, content_of(task), message]
        });
        table(["id", "function", "state", "created", tries, column, "message"], rows)
    } else {
        table(["id", "function", "state", "created", tries, "message"], rows)
    };
    show(json, &ListTasksResponse { tasks, next: next.clone(), examined: None }, text);
    hint_more("tasks", next.as_deref());
    Ok(())
}

/// Of a job, the number of its tries. Of a try, the first one of its job.
fn try_of(task: &Task, is_job: bool) -> String {
    match is_job {
        true => (task.earlier_tries.len() + 1).to_string(),
        false => task.original.as_deref().unwrap_or("-").to_owned(),
    }
}

/// The text around the match, or else the start of the payload.
fn content_of(task: &Task) -> String {
    match &task.excerpt {
        Some(found) => format!("{}: {}{}{}", found.field, found.before, found.text, found.after),
        None => cut(task.payload_preview.as_deref().unwrap_or_default()),
    }
}

pub async fn failures(session: &mut Session, args: FailuresArgs, json: bool) -> anyhow::Result<()> {
    let filters = args.end_times.narrow(args.filters.request(Vec::new(), None));
    let ListTasksRequest { code, label, pool, schedule, from_ms, version, .. } = filters;
    let mut request = ListTaskFailuresRequest {
        code,
        label,
        pool,
        schedule,
        from_ms,
        version,
        ended_from_ms: filters.ended_from_ms,
        ended_to_ms: filters.ended_to_ms,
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
    if groups.is_empty() {
        hint_missing_code(session, &request.code).await;
    }
    let mut groups: Vec<TaskFailureGroup> = groups.into_values().collect();
    groups.sort_by_key(|group| Reverse((group.count, group.last_at_ms)));
    let rows = groups.iter().map(|group| {
        // The message of a task that exited already ends with its last output.
        let line = if group.message.ends_with(&group.last_line) { "" } else { &group.last_line };
        let (last, message, line) = (
            moment(Some(group.last_at_ms)),
            cut(headline(&group.summary, &group.message)),
            cut(line),
        );
        row![group.cause, group.count, group.code, last, group.example_task, message, line]
    });
    let text = if groups.iter().all(|group| group.versions.is_empty()) {
        table(["cause", "count", "function", "last", "example", "message", "last_line"], rows)
    } else {
        let rows =
            rows.zip(&groups).map(|([cause, count, code, last, example, message, line], group)| {
                let first = group.versions.first().filter(|it| it.first_at_ms == group.first_at_ms);
                let first = first.map_or("-", |it| &it.version).to_owned();
                [cause, count, code, last, example, first, message, line]
            });
        let columns = [
            "cause",
            "count",
            "function",
            "last",
            "example",
            "first_version",
            "message",
            "last_line",
        ];
        table(columns, rows)
    };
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
            older.versions.into_iter().for_each(|one| merge_version(&mut group.versions, one));
            group.versions.sort_by_key(|version| version.first_at_ms);
        }
    }
}

fn merge_version(all: &mut Vec<FailureVersion>, one: FailureVersion) {
    match all.iter_mut().find(|it| it.application == one.application && it.version == one.version) {
        Some(known) => {
            known.count += one.count;
            known.first_at_ms = known.first_at_ms.min(one.first_at_ms);
        }
        None => all.push(one),
    }
}

fn headline<'a>(summary: &'a str, message: &'a str) -> &'a str {
    if summary.is_empty() { message } else { summary }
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
