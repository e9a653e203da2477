//! `bessemer task group`, and the group options of `task submit`.

use bessemer_connection::exit::{Exit, ended, has_code};
use bessemer_connection::pages::{Page, Paging};
use bessemer_connection::session::Session;
use bessemer_connection::terminal::escaped;
use bessemer_connection::text::whole_number;
use bessemer_model::limits::TASK_GROUP_PAGE_MAX;
use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::{
    AddTaskGroupMembersRequest, CancelTaskGroupRequest, CreateTaskGroupRequest,
    DeleteTaskGroupRequest, GetTaskGroupRequest, ListTaskGroupMembersRequest,
    ListTaskGroupMembersResponse, ListTaskGroupsRequest, ListTaskGroupsResponse, NewTask,
    NewTaskGroupMember, RetryTaskGroupRequest, SealTaskGroupRequest, SubmitTasksRequest,
    SubmitTasksResponse, Task, TaskDestination, TaskGroup, TaskGroupMemberState, TaskGroupState,
};
use clap::builder::NonEmptyStringValueParser;

use crate::cli::examples;
use crate::commands::output::{dash_if_empty, hint_more, moment, row, show, table};
use crate::commands::trace::TraceArgs;
use crate::commands::{ms, results};

/// Groups that are read for the hints of one `task retry`.
const HINTS_MAX: usize = 10;

#[derive(Debug, clap::Subcommand)]
pub enum GroupCommand {
    /// Create a group. Add members with `task submit --group`, then seal it.
    #[command(after_help = examples(&["task group create album-7 --then code:publish"]))]
    Create(Box<CreateArgs>),
    /// Seal a group, so that its callback is created when its last member has ended.
    Seal(Named),
    /// Show a group's state, counts and callback.
    #[command(after_help = examples(&["task group status album-7 --wait"]))]
    Status {
        #[command(flatten)]
        named: Named,
        /// Wait until the group has ended. Exit with 1 unless it and all its members are complete.
        #[arg(long)]
        wait: bool,
    },
    /// List groups, newest first.
    List {
        /// Only groups in this state: open, sealed, complete, failed or cancelled.
        #[arg(long, value_parser = TaskGroupState::from_word)]
        state: Option<TaskGroupState>,
        #[command(flatten)]
        paging: Paging,
    },
    /// List a group's members in the order of their submission.
    #[command(after_help = examples(&["task group members album-7 --state failed"]))]
    Members {
        #[command(flatten)]
        named: Named,
        /// Only members in this state: pending, complete, failed or cancelled.
        #[arg(long, value_parser = TaskGroupMemberState::from_word)]
        state: Option<TaskGroupMemberState>,
        /// Show each member as a call with its arguments, and hide generated names.
        #[arg(long)]
        arguments: bool,
        #[command(flatten)]
        paging: Paging,
    },
    /// Print the members' results in order, each ending with a line break.
    ///
    /// A member that is not complete gives an empty line. With --json, each member is one line of
    /// JSON. Exits with 1 if the group is open, has pending members, or did not keep a result.
    Results(Named),
    /// End a group without its callback, and cancel its pending members.
    Cancel(Named),
    /// Run a group's failed and cancelled members and its callback again, as a new group.
    ///
    /// The new group reuses the successful results. Prints its name. A group is retried once, so
    /// repeating the command prints the same name.
    #[command(after_help = examples(&["task group retry album-7 --wait"]))]
    Retry {
        #[command(flatten)]
        named: Named,
        /// Wait until the new group has ended. Exit with 1 unless it and all its members are
        /// complete.
        #[arg(long)]
        wait: bool,
    },
    /// Delete a group whose members and callback have ended, which frees its name.
    Delete(Named),
}

#[derive(Debug, clap::Args)]
pub struct Named {
    /// Name of the group. In a member or a callback, @own is the task's group.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    group: String,
}

#[derive(Debug, clap::Args)]
pub struct CreateArgs {
    /// Name of the group. Creating it again with the same callback changes nothing.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    name: String,
    /// Send the callback, a JSON object with the group's counts, to code:NAME or queue:NAME.
    #[arg(long, value_name = "DESTINATION", value_parser = results::destination)]
    then: Option<TaskDestination>,
    /// Runner pool for the function of --then. Default: the function's, or default.
    #[arg(long, value_name = "POOL", requires = "then")]
    then_pool: Option<String>,
    /// Text for the callback's `payload` field. `-` reads standard input.
    #[arg(long, value_name = "TEXT", requires = "then")]
    then_payload: Option<String>,
    /// Send the callback only if every member succeeds. Otherwise the group fails.
    #[arg(long, requires = "then")]
    callback_on_success: bool,
    /// Seconds after which the group fails unless it is sealed, at most 7 days. Default: 86400.
    #[arg(long, value_name = "SECS", value_parser = whole_number)]
    seal_within_secs: Option<u64>,
    #[command(flatten)]
    trace: TraceArgs,
}

#[derive(Debug, clap::Args)]
pub struct Membership {
    /// Add the task to this group. In a member, @own is the task's group.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["unique", "once"])]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    group: Option<String>,
    /// Name of the member. If the group has a member of this name, use it instead of a new task.
    #[arg(long, value_name = "NAME", requires = "group")]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    member: Option<String>,
}

impl Membership {
    /// Submits the task, as a member if a group was given.
    pub async fn submit(
        self,
        session: &mut Session,
        task: NewTask,
    ) -> anyhow::Result<SubmitTasksResponse> {
        let Some(group) = self.group else {
            return session
                .call(SubmitTasksRequest { tasks: vec![task], ..Default::default() })
                .await;
        };
        let member = NewTaskGroupMember { task: Some(task), name: self.member.unwrap_or_default() };
        let request =
            AddTaskGroupMembersRequest { group, tasks: vec![member], ..Default::default() };
        Ok(SubmitTasksResponse { ids: session.call(request).await?.ids, ..Default::default() })
    }
}

pub async fn run(command: GroupCommand, session: &mut Session, json: bool) -> anyhow::Result<()> {
    match command {
        GroupCommand::Create(args) => create(*args, session, json).await?,
        GroupCommand::Seal(Named { group }) => {
            let request = SealTaskGroupRequest { group, ..Default::default() };
            let sealed = session.call(request).await?;
            show(json, &sealed, "sealed");
            if sealed.state() == TaskGroupState::Failed {
                let why = format!("the group failed. {}", escaped(&sealed.message));
                return Err(ended(Exit::Failure, why));
            }
        }
        GroupCommand::Status { named: Named { group }, wait: false } => {
            let found = session.call(GetTaskGroupRequest { group, ..Default::default() }).await?;
            show_status(&found, session, json).await?;
        }
        GroupCommand::Status { named: Named { group }, wait: true } => {
            let found = session.group_ended(group).await?;
            show_status(&found, session, json).await?;
            check_success(&found)?;
        }
        GroupCommand::List { state, paging } => list(state, &paging, session, json).await?,
        GroupCommand::Members { named, state, arguments, paging } => {
            members(&named.group, state, arguments, &paging, session, json).await?;
        }
        GroupCommand::Results(Named { group }) => print_results(group, session, json).await?,
        GroupCommand::Cancel(Named { group }) => {
            let request = CancelTaskGroupRequest { group, ..Default::default() };
            show(json, &session.call(request).await?, "cancelled");
        }
        GroupCommand::Retry { named, wait } => retry(named.group, wait, session, json).await?,
        GroupCommand::Delete(Named { group }) => {
            let request = DeleteTaskGroupRequest { group, ..Default::default() };
            show(json, &session.call(request).await?, "deleted");
        }
    }
    Ok(())
}

async fn create(args: CreateArgs, session: &mut Session, json: bool) -> anyhow::Result<()> {
    session.set_trace(args.trace.context()?);
    let pool = args.then_pool.unwrap_or_default();
    let request = CreateTaskGroupRequest {
        name: args.name,
        then: args.then.map(|given| TaskDestination { pool, ..given }),
        then_payload: super::payload(&args.then_payload.unwrap_or_default())?,
        callback_on_success: args.callback_on_success,
        seal_within_ms: ms(args.seal_within_secs),
        ..Default::default()
    };
    let response = session.call(request).await?;
    let text = match response.group.as_ref().filter(|_| !response.created) {
        Some(group) => format!("already exists, and is {}", group.state().word()),
        None => "created".to_owned(),
    };
    show(json, &response, text);
    Ok(())
}

async fn retry(group: String, wait: bool, session: &mut Session, json: bool) -> anyhow::Result<()> {
    let request = RetryTaskGroupRequest { group, ..Default::default() };
    let mut response = session.call(request).await.inspect_err(|error| {
        if has_code(error, "TaskGroupBusy") && !json {
            eprintln!("`bessemer task group status` shows its pending members and its callback");
        }
    })?;
    let mut new = response.group.take().unwrap_or_default();
    let TaskGroup { complete, total, pending, .. } = new;
    match response.created {
        _ if json => {}
        false => eprintln!("already retried; to try once more, retry {}", escaped(&new.name)),
        true if new.preparing => eprintln!("copying {total} members in the background"),
        true => eprintln!("members: {complete} reused, {pending} to run again"),
    }
    if wait {
        new = session.group_ended(new.name).await?;
    }
    response.group = Some(new.clone());
    show(json, &response, escaped(&new.name));
    if new.not_rerun > 0 {
        let why = format!(
            "{} of {total} members could not be run again; see `bessemer task group members`",
            new.not_rerun
        );
        return Err(ended(Exit::Failure, why));
    }
    if wait { check_success(&new) } else { Ok(()) }
}

/// The SDKs give this prefix to the group of the children of `wait_tasks`.
const WAIT_PREFIX: &str = "steps-";

/// The task that created the group in order to wait for it.
pub(super) async fn waiting_parent(
    session: &mut Session,
    group: &str,
) -> anyhow::Result<Option<String>> {
    if !group.starts_with(WAIT_PREFIX) {
        return Ok(None);
    }
    match session.call(GetTaskGroupRequest { group: group.into(), ..Default::default() }).await {
        Err(error) if bessemer_connection::exit::is_unavailable(&error) => Err(error),
        found => Ok(found.ok().and_then(|group| group.started_by)),
    }
}

/// For a manual retry of tasks of these groups: names those whose outcome it does not repair.
pub(super) async fn hint_retry(session: &mut Session, groups: impl IntoIterator<Item = String>) {
    let mut groups = groups.into_iter();
    for group in groups.by_ref().take(HINTS_MAX) {
        let request = GetTaskGroupRequest { group, ..Default::default() };
        let Ok(found) = session.call(request).await else { continue };
        let (name, complete, total) = (escaped(&found.name), found.complete, found.total);
        if found.name.starts_with(WAIT_PREFIX) && found.ended_at_ms.is_some() && complete < total {
            let parent = found.started_by.as_deref().map_or("TASK".into(), escaped);
            eprintln!(
                "a parent task was waiting for group {name}. If that has failed, `bessemer task \
                 retry {parent}` continues it with its children's latest outcomes, unless it \
                 has saved a step after that wait"
            );
        } else if !found.retried_as.is_empty() {
            let retry = escaped(&found.retried_as);
            eprintln!("group {name} keeps its old results; it was retried as group {retry}");
        } else if found.ended_at_ms.is_some() && complete < total {
            eprintln!(
                "group {name} has ended with {complete} of {total} members complete, and retrying \
                 a task does not change that. `bessemer task group retry {name}` runs what is \
                 missing, and then the callback"
            );
        }
    }
    if groups.next().is_some() {
        eprintln!("the tasks belong to further groups; see `bessemer task group list`");
    }
}

async fn show_status(group: &TaskGroup, session: &mut Session, json: bool) -> anyhow::Result<()> {
    let last_try = match group.callback.as_ref().filter(|it| !json && !it.task.is_empty()) {
        Some(callback) => super::search::last_try(session, callback.task.clone()).await?,
        None => None,
    };
    show(json, group, status(group, last_try));
    Ok(())
}

/// `last_try` is that of the callback.
fn status(group: &TaskGroup, last_try: Option<Task>) -> String {
    let TaskGroup { total, pending, complete, failed, cancelled, results_dropped, .. } = group;
    let counts = format!(
        "{total} ({pending} pending, {complete} complete, {failed} failed, {cancelled} cancelled)"
    );
    let then = group.then.as_ref().map(|to| match to.code.is_empty() {
        true => format!("queue:{}", to.queue),
        false => format!("code:{}", to.code),
    });
    let callback = group.callback.as_ref().map(|it| match last_try {
        Some(task) if task.message.is_empty() => {
            format!("task {} ({})", task.id, super::state_word(&task))
        }
        Some(task) => format!("task {} ({}: {})", task.id, super::state_word(&task), task.message),
        None if it.task.is_empty() => format!("message {}", it.message),
        None => format!("task {} (state unavailable)", it.task),
    });
    let lines = [
        ("state", Some(group.state().word().to_owned())),
        ("reason", Some(group.message.clone()).filter(|message| !message.is_empty())),
        ("members", Some(counts)),
        ("dropped", (*results_dropped > 0).then(|| format!("{results_dropped} results"))),
        ("seal by", group.seal_by_ms.map(|at| moment(Some(at)))),
        ("not rerun", (group.not_rerun > 0).then(|| format!("{} members", group.not_rerun))),
        ("retry of", Some(group.retry_of.clone()).filter(|name| !name.is_empty())),
        ("retried", (!group.retried_as.is_empty()).then(|| format!("as {}", group.retried_as))),
        ("then", then),
        ("callback", callback),
    ];
    let lines = lines.into_iter().filter_map(|(name, value)| Some((name, escaped(&value?))));
    lines.map(|(name, value)| format!("{name:<10}{value}")).collect::<Vec<_>>().join("\n")
}

fn check_success(group: &TaskGroup) -> anyhow::Result<()> {
    let why = match (group.state(), group.failed + group.cancelled) {
        (TaskGroupState::Complete, 0) => return Ok(()),
        (TaskGroupState::Complete, count) => format!(
            "{count} of {} members did not complete; see `bessemer task group members`",
            group.total
        ),
        (state, _) => format!("the group ended in state {}", state.word()),
    };
    Err(ended(Exit::Failure, why))
}

async fn list(
    state: Option<TaskGroupState>,
    paging: &Paging,
    session: &mut Session,
    json: bool,
) -> anyhow::Result<()> {
    let state = state.map_or(0, i32::from);
    let page = async |previous, per_page| {
        let request = ListTaskGroupsRequest { previous, per_page, state, ..Default::default() };
        let found = session.call(request).await?;
        anyhow::Ok(Page { entries: found.groups, next: found.next })
    };
    let Page { entries: groups, next } = paging.fetch(page).await?;
    let rows = groups.iter().map(|it| {
        let (state, created) = (it.state().word(), moment(Some(it.created_at_ms)));
        row![it.name, state, it.pending, it.complete, it.failed, it.cancelled, created]
    });
    let text =
        table(["name", "state", "pending", "complete", "failed", "cancelled", "created"], rows);
    let found = ListTaskGroupsResponse { groups, next };
    show(json, &found, text);
    hint_more("groups", found.next.as_deref());
    Ok(())
}

async fn members(
    group: &str,
    state: Option<TaskGroupMemberState>,
    arguments: bool,
    paging: &Paging,
    session: &mut Session,
    json: bool,
) -> anyhow::Result<()> {
    let page = async |previous, per_page| {
        let (group, state) = (group.to_owned(), state.map_or(0, i32::from));
        let request = ListTaskGroupMembersRequest {
            group,
            previous,
            per_page,
            state,
            arguments,
            ..Default::default()
        };
        let found = session.call(request).await?;
        anyhow::Ok(Page { entries: found.members, next: found.next })
    };
    let Page { entries: members, next } = paging.fetch(page).await?;
    let rows = members.iter().map(|it| {
        let name = if arguments && is_derived(&it.name) { "" } else { &it.name };
        let call = crate::commands::lineage::call(&it.code, it.arguments.as_deref());
        row![it.index, dash_if_empty(name), it.task, call, it.state().word(), it.summary]
    });
    let text = table(["index", "name", "task", "function", "state", "message"], rows);
    let found = ListTaskGroupMembersResponse { members, next };
    show(json, &found, text);
    hint_more("members", found.next.as_deref());
    Ok(())
}

/// Whether an SDK derived a member's name from its content, as `DIGEST-OCCURRENCE`.
fn is_derived(name: &str) -> bool {
    name.split_once('-').is_some_and(|(digest, occurrence)| {
        matches!(digest.len(), 24 | 32)
            && digest.bytes().all(|byte| byte.is_ascii_hexdigit())
            && occurrence.parse::<u32>().is_ok()
    })
}

/// Holds one page in memory at a time.
async fn print_results(group: String, session: &mut Session, json: bool) -> anyhow::Result<()> {
    let found =
        session.call(GetTaskGroupRequest { group: group.clone(), ..Default::default() }).await?;
    let per_page = TASK_GROUP_PAGE_MAX;
    let first =
        ListTaskGroupMembersRequest { group, per_page, results: true, ..Default::default() };
    let (mut next, mut dropped) = (Some(String::new()), 0);
    while let Some(previous) = next {
        let page = session.call(ListTaskGroupMembersRequest { previous, ..first.clone() }).await?;
        for member in &page.members {
            dropped += u32::from(member.result_dropped);
            if json {
                show(json, member, "");
                continue;
            }
            let is_complete = member.state() == TaskGroupMemberState::Complete;
            let body = member.result.as_deref().filter(|_| is_complete).unwrap_or_default();
            results::write(&[body.strip_suffix(b"\n").unwrap_or(body), b"\n"].concat())?;
        }
        next = page.next;
    }
    if found.pending > 0 || found.state() == TaskGroupState::Open {
        let (state, pending, total) = (found.state().word(), found.pending, found.total);
        let why = format!(
            "the results are incomplete: the group is {state}, and {pending} of {total} members \
             are pending. Wait with `bessemer task group status --wait`"
        );
        return Err(ended(Exit::Failure, why));
    }
    if dropped > 0 {
        let why = format!(
            "{dropped} results were deleted or exceeded the group's size limit; read those that \
             remain with `bessemer task result`"
        );
        return Err(ended(Exit::Failure, why));
    }
    Ok(())
}
