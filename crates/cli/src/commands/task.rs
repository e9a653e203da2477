//! `bessemer task`: submits tasks, and shows their state and logs.

mod actions;
mod cost;
mod group;
mod history;
pub(super) mod options;
mod reference;
mod search;
mod steps;
mod stream;

pub(super) use self::actions::{RetryFailed, retry_failed};
pub(super) use self::search::state_word;
use std::convert::Infallible;
use std::io::{self, Write};
use std::time::Duration;

use bessemer_connection::access::Access;
use bessemer_connection::exit::{Exit, code_of, ended};
use bessemer_connection::session::Session;
use bessemer_connection::tasks::Piece;
use bessemer_connection::terminal::escaped;
use bessemer_model::work::End;
use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::{
    ExplainTaskRequest, Explanation, GetTaskRequest, NewTask, RetryTaskResponse, Task, TaskState,
};

use super::output::{row, show, show_all, table};
use super::trace::TraceArgs;
use crate::cli::examples;

/// Exit statuses for tasks that did not end by themselves, as of `timeout` and of a shell.
const TIMED_OUT: i32 = 124;
const CANCELLED: i32 = 130;

/// How often who waits for a task is told why it does not begin.
const HINT_PERIOD: Duration = Duration::from_secs(3);

#[derive(Debug, clap::Subcommand)]
pub enum TaskCommand {
    /// Submit a task and print its id.
    #[command(after_help = examples(&[
        "task submit resize photo.jpg --wait",
        "task submit resize - --delay-secs 60 < payload.json",
        "task submit reindex 42 --unique user-42 --replace --delay-secs 5",
        "task submit ingest report.pdf --unique document-7 --supersede 12",
        "task submit summarize 42 --cost 1800",
    ]))]
    Submit(SubmitArgs),
    /// List jobs, newest first.
    ///
    /// A row shows the latest try of a job, and the filters apply to that try. With --tries, --json,
    /// --cause, --release or --schedule, each try is listed by itself.
    #[command(after_help = examples(&[
        "task list --function resize --state error,timed_out",
        "task list --key customer-7 --no-children",
        "task list --search 4711",
    ]))]
    List(search::ListArgs),
    /// Group failed tasks by cause, most frequent first.
    ///
    /// A cause is a function, a state, and a message without its numbers and ids. Exit statuses
    /// are kept apart.
    #[command(after_help = examples(&["task failures --ended-since 24h --not-retried"]))]
    Failures(search::FailuresArgs),
    /// Show a task and its attempts.
    Info(Named),
    /// Show the time a task spent in each phase, its latest steps, and why it is waiting.
    #[command(after_help = examples(&["task explain 7461736b0000000000000001"]))]
    Explain(Named),
    /// Show what led to a task and what followed it: messages, retries, chain and group.
    #[command(after_help = examples(&["task lineage 7461736b0000000000000001"]))]
    Lineage(Named),
    /// List the saved steps, waits and signals of a task and its retries, oldest first.
    ///
    /// Long results are cut, except with --json.
    #[command(after_help = examples(&["task steps 7461736b0000000000000001"]))]
    Steps(Named),
    /// Send a signal to a task, before or while it waits for it.
    ///
    /// The first signal of a name is kept. Repeating it succeeds, and another value fails.
    #[command(after_help = examples(&["task signal 7461736b0000000000000001 approved true"]))]
    Signal(steps::SignalArgs),
    /// Wait for a task, print its log, and exit with its status.
    #[command(after_help = examples(&["task wait 7461736b0000000000000001 --wait-retries"]))]
    Wait {
        /// Task id.
        task: String,
        /// Print the log as it is written.
        #[arg(short, long)]
        follow: bool,
        /// Also wait for automatic retries and for manual ones that exist by then, even of a
        /// cancelled task, and exit with the status of the last one.
        #[arg(long)]
        wait_retries: bool,
    },
    /// Print a task's log.
    #[command(after_help = examples(&["task logs --follow TASK"]))]
    Logs {
        /// Task id.
        task: String,
        /// Keep printing new output until the task ends.
        #[arg(short, long)]
        follow: bool,
    },
    /// Follow the output that a job emits, through its retries, and exit with its status.
    ///
    /// Strings are written as they arrive, with control characters escaped, and any other item is a
    /// line of JSON. Progress, gaps and restarts are noted on standard error. After a restart,
    /// standard output also has the text that was replaced. With --json, each event is one line, in
    /// which an item's value is JSON text.
    #[command(after_help = examples(&[
        "task stream 7461736b0000000000000001",
        "task stream 7461736b0000000000000001 --children --json",
        "task stream 7461736b0000000000000001 --browser-url --ttl-secs 60",
    ]))]
    Stream(stream::StreamArgs),
    /// Print the result of a task, or else that of its last retry.
    #[command(after_help = examples(&["task result 7461736b0000000000000001"]))]
    Result(Named),
    /// Cancel a task, and stop it if it is running; or cancel all tasks that match.
    #[command(after_help = examples(&[
        "task cancel 7461736b0000000000000001",
        "task cancel --all --function resize --label import-7 --dry-run",
    ]))]
    Cancel(actions::CancelArgs),
    /// Delete a finished task with its other tries, payloads, results, logs and steps; or delete all
    /// tasks that match. Requires the owner role or the permission `erase`.
    #[command(after_help = examples(&[
        "task delete 7461736b0000000000000001",
        "task delete --all --key customer-7 --dry-run",
        "task delete --all --key customer-7 --cancel",
    ]))]
    Delete(history::DeleteArgs),
    /// Show for each function how many finished tasks are kept, and since when.
    History,
    /// Run a task again as a new task, and print the new id; or retry all failed tasks that match.
    #[command(after_help = examples(&[
        "task retry 7461736b0000000000000001",
        "task retry 7461736b0000000000000001 --payload - < corrected.json",
        "task retry --all --function resize --ended-since 2h --dry-run",
        "task retry --all --cause 3f1c59b02a6de847",
        "task retry --all --function resize --to-pool large",
        "task retry --all --state cancelled --ended-since 10m --keep-due",
    ]))]
    Retry(actions::RetryArgs),
    /// Run a callback once, when all tasks of a group have ended.
    #[command(subcommand)]
    Group(group::GroupCommand),
    /// Find, await or cancel a task by the name that its submitter gave it.
    #[command(subcommand)]
    Reference(reference::ReferenceCommand),
}

#[derive(Debug, clap::Args)]
pub struct Named {
    /// Task id.
    task: String,
}

#[derive(Debug, clap::Args)]
pub struct SubmitArgs {
    /// Name of the function.
    #[arg(value_name = "FUNCTION")]
    code: String,
    /// Payload, which the task reads from $PAYLOAD_FILE. `-` reads standard input.
    #[arg(default_value = "", hide_default_value = true)]
    payload: String,
    /// Wait for the task, print its log, and exit with its status.
    #[arg(long)]
    wait: bool,
    /// Like --wait, but print the log as it is written.
    #[arg(short, long)]
    follow: bool,
    /// Like --wait, but also wait for automatic retries, and exit with the status of the last one.
    #[arg(long)]
    wait_retries: bool,
    #[command(flatten)]
    options: options::SubmitFlags,
    #[command(flatten)]
    membership: group::Membership,
    #[command(flatten)]
    trace: TraceArgs,
}

pub async fn run(command: TaskCommand, access: &Access) -> anyhow::Result<()> {
    let target = access.target()?;
    let (mut session, json) = (target.session()?, access.json);
    match command {
        TaskCommand::Submit(args) => {
            session.set_trace(args.trace.context()?);
            let (code, payload) = (args.code, payload(&args.payload)?.into());
            let task = args.options.set_in(NewTask { code, payload, ..NewTask::default() })?;
            let (has_number, replaces) = (task.supersede.is_some(), task.replace);
            let response = args.membership.submit(&mut session, task).await?;
            let (id, existed) = (response.ids.concat(), response.existed.contains(&true));
            if existed && !json && has_number {
                eprintln!("no task was created: task {id} has the same number");
            } else if existed && !json {
                let change = if replaces { "was updated" } else { "is unchanged" };
                eprintln!("task {id} already exists, and {change}");
            }
            if args.follow || args.wait || args.wait_retries {
                let submitted = format!("task {id} was submitted, but cannot be followed");
                let waited = wait(session, id, args.follow, args.wait_retries).await;
                return waited.map_err(|error| {
                    match bessemer_connection::exit::has_code(&error, "Forbidden") {
                        true => error.context(submitted),
                        false => error,
                    }
                });
            }
            // One id, in the same JSON as `task retry`.
            show(json, &RetryTaskResponse { id: id.clone(), existed }, id);
        }
        TaskCommand::List(args) => search::list(&mut session, args, json).await?,
        TaskCommand::Failures(args) => search::failures(&mut session, args, json).await?,
        TaskCommand::Info(Named { task }) => {
            show_all(json, &session.call(GetTaskRequest { task, ..Default::default() }).await?);
        }
        TaskCommand::Explain(Named { task }) => {
            let request = ExplainTaskRequest { task: task.clone(), ..Default::default() };
            let found = session.call(request).await?;
            let mut text = explained(&found);
            if !json {
                text += &steps::explained(&mut session, task).await?;
            }
            show(json, &found, text);
        }
        TaskCommand::Steps(Named { task }) => steps::list(&mut session, task, json).await?,
        TaskCommand::Signal(args) => steps::signal(&mut session, args, json).await?,
        TaskCommand::Lineage(Named { task }) => {
            super::lineage::of_task(&mut session, task, json).await?;
        }
        TaskCommand::Wait { task, follow, wait_retries } => {
            wait(session, task, follow, wait_retries).await?
        }
        TaskCommand::Logs { task, follow: true } => session.follow(&task, write).await?,
        TaskCommand::Logs { task, follow: false } => write(&session.log(&task).await?),
        TaskCommand::Stream(args) => stream::run(session, args, json).await?,
        TaskCommand::Result(Named { task }) => {
            let result = match session.result(task.clone()).await {
                Err(error) if code_of(&error) == Exit::NotFound => {
                    let last = search::last_try(&mut session, task.clone()).await?;
                    session.result(last.filter(|last| last.id != task).ok_or(error)?.id).await?
                }
                found => found?,
            };
            if json { show(json, &result, "") } else { super::results::write(&result.body)? }
        }
        TaskCommand::Delete(args) => history::delete(&target, args, json).await?,
        TaskCommand::History => history::history(&target, json).await?,
        TaskCommand::Cancel(args) => actions::cancel(&target, args, json).await?,
        TaskCommand::Group(command) => group::run(command, &mut session, json).await?,
        TaskCommand::Reference(command) => reference::run(command, &mut session, json).await?,
        TaskCommand::Retry(args) => actions::retry(&target, args, json).await?,
    }
    Ok(())
}

/// Waits for a task, writes its log, and exits as it did; with `retries`, as its last retry did.
pub(super) async fn wait(
    mut session: Session,
    mut id: String,
    follow: bool,
    retries: bool,
) -> anyhow::Result<()> {
    loop {
        let hints = hints(session.clone(), &id);
        let task = tokio::select! {
            task = outcome(&mut session, &id, follow) => task?,
            never = hints => match never {},
        };
        if let Some(warning) = &task.warning {
            eprintln!("warning: {}", escaped(warning));
        }
        let (state, message) = (task.state().word(), &task.message);
        match &task.again {
            Some(again) if retries => {
                let why = own_status(message)
                    .map_or(escaped(message), |(status, _)| format!("exit code {status}"));
                let why = if why.is_empty() { why } else { format!(" ({why})") };
                eprintln!(
                    "task {id} ended in state {state}{why}; waiting for its retry, task {again}"
                );
                id = again.clone();
                continue;
            }
            Some(again) => {
                eprintln!("a retry follows as task {again}; --wait-retries waits for the last one");
            }
            None => {}
        }
        return leave(end(&task), message);
    }
}

/// Waits for the end of a task and writes its log: then, or as it comes.
async fn outcome(session: &mut Session, id: &str, follow: bool) -> anyhow::Result<Task> {
    if follow {
        session.follow(id, write).await?;
        return session.ended(id).await;
    }
    let task = session.ended(id).await?;
    write(&session.log(id).await?);
    Ok(task)
}

/// Prints why a task does not start, whenever the reason changes.
async fn hints(mut session: Session, id: &str) -> Infallible {
    let mut said = String::new();
    loop {
        tokio::time::sleep(HINT_PERIOD).await;
        let request = ExplainTaskRequest { task: id.into(), ..Default::default() };
        // The wait for the task reports unavailable nodes.
        let hint = session.call(request).await.unwrap_or_default().hint;
        if !hint.is_empty() && hint != said {
            eprintln!("the task waits: {}", escaped(&hint));
            said = hint;
        }
    }
}

/// `text`, or standard input for `-`.
pub fn payload(text: &str) -> anyhow::Result<String> {
    match text {
        "-" => bessemer_connection::text::read_stdin()
            .map_err(|e| ended(Exit::Usage, format!("standard input cannot be read: {e}"))),
        text => Ok(text.to_owned()),
    }
}

/// A reader that went away has seen enough.
fn write(log: &Piece) {
    if log.left_out > 0 {
        eprintln!("({} bytes of the log are no longer kept)", log.left_out);
    }
    let _ = io::stdout().write_all(&log.bytes).and_then(|()| io::stdout().flush());
}

/// Each phase with its share, and the total.
fn explained(found: &Explanation) -> String {
    let total = found.total_ms;
    let share = |ms: u64| (ms * 100 + total / 2).checked_div(total).unwrap_or(0);
    let parts = found.parts.iter().map(|one| (one.part().word(), one.ms));
    let rows = parts.chain([("total", total)]).map(|(part, ms)| row![part, ms, share(ms)]);
    let table = table(["part", "ms", "%"], rows);
    let hints = [&found.hint, &found.group_hint].into_iter().filter(|hint| !hint.is_empty());
    hints.fold(table, |text, hint| format!("{text}\n\n{}", escaped(hint)))
}

fn end(task: &Task) -> End {
    match task.state() {
        TaskState::Complete => End::Complete,
        TaskState::TimedOut => End::TimedOut,
        TaskState::Cancelled => End::Cancelled,
        _ => End::Error,
    }
}

/// Ends this program as a task ended, and says why where its status and its log do not.
pub fn leave(end: End, why: &str) -> anyhow::Result<()> {
    let shown = bessemer_model::work::failure::shown(why);
    let why = shown.as_str();
    let (status, why) = match end {
        End::Complete => return Ok(()),
        End::TimedOut => (TIMED_OUT, why),
        End::Cancelled => (CANCELLED, why),
        End::Error => own_status(why)
            .ok_or_else(|| ended(Exit::Failure, format!("the task failed: {why}")))?,
    };
    if !why.is_empty() {
        eprintln!("the task failed: {why}");
    }
    std::process::exit(status)
}

/// The exit status in the message of a failed task, and which limit it met; without its last words.
fn own_status(message: &str) -> Option<(i32, &str)> {
    let rest = message.strip_prefix("exit code ")?;
    let (status, rest) = rest.split_at(rest.find([',', ':']).unwrap_or(rest.len()));
    let complaint =
        rest.strip_prefix(", ").map_or("", |rest| rest.split(": ").next().unwrap_or(""));
    Some((status.parse().ok()?, complaint))
}

/// As `payload`, for a handler that runs without a cluster, which would check it.
pub fn event(given: &str) -> anyhow::Result<String> {
    let text = payload(given)?;
    bessemer_deploy::arity::check_payload(&text).map_err(|why| {
        ended(Exit::Usage, format!("{why}. Correct it, or give it as a JSON string"))
    })?;
    Ok(text)
}

#[cfg(test)]
mod tests {
    use bessemer_wire_core::v1::{Spent, TaskPart};

    use super::*;

    #[test]
    fn a_failed_task_tells_its_status() {
        assert_eq!(own_status("exit code 3"), Some((3, "")));
        assert_eq!(own_status("exit code 3: no such file, sorry"), Some((3, "")));
        let greedy = "exit code 137, it needed more than 64 MiB (limit): Killed";
        assert_eq!(own_status(greedy), Some((137, "it needed more than 64 MiB (limit)")));
        assert_eq!(own_status("killed by signal 9"), None);
    }

    #[test]
    fn parts_are_shown_with_their_share() {
        let spent = |part: TaskPart, ms| Spent { part: part.into(), ms };
        let parts = vec![spent(TaskPart::Slot, 2), spent(TaskPart::Run, 298)];
        let answer = Explanation { total_ms: 300, parts, ..Default::default() };
        assert_eq!(
            explained(&answer),
            "PART   MS   %\nslot   2    1\nrun    298  99\ntotal  300  100"
        );
        let stuck = Explanation { hint: "do".into(), ..Default::default() };
        assert_eq!(explained(&stuck), "PART   MS  %\ntotal  0   0\n\ndo");
    }
}
