//! `bessemer task`: runs codes, and shows what became of it.

use std::convert::Infallible;
use std::io::{self, Write};
use std::time::Duration;

use bessemer_model::work::End;
use hyper::Method;
use serde_json::{Map, Value, json};

use super::code::Priority;
use super::output::{escaped, field, moment, rows, show, table};
use crate::client::access::{Access, Target};
use crate::client::session::segment;
use crate::client::tasks::{Piece, Tasks};
use crate::exit::{Exit, ended};

/// Exit statuses for tasks that did not end by themselves, as of `timeout` and of a shell.
const TIMED_OUT: i32 = 124;
const CANCELLED: i32 = 130;

/// How often who waits for a task is told why it does not begin.
const HINT_PERIOD: Duration = Duration::from_secs(3);

#[derive(Debug, clap::Subcommand)]
pub enum TaskCommand {
    /// Has a code run, and shows the task's id.
    Submit(SubmitArgs),
    /// Shows tasks, the newest first.
    List {
        /// Only of this code.
        #[arg(long)]
        code: Option<String>,
        /// Only in these states: delayed, waiting, preparing, running, complete, error, timed_out, cancelled.
        #[arg(long, value_delimiter = ',')]
        state: Vec<String>,
        /// Only with this label.
        #[arg(long)]
        label: Option<String>,
        /// Begins after this task.
        #[arg(long)]
        previous: Option<String>,
        #[arg(long, value_parser = clap::value_parser!(u32).range(1..=100))]
        per_page: Option<u32>,
    },
    /// Shows a task, with all its attempts.
    Info { task: String },
    /// Shows where the time of a task went.
    Explain { task: String },
    /// Writes what a task has written so far.
    Logs {
        task: String,
        /// Goes on until it has ended.
        #[arg(short, long)]
        follow: bool,
    },
    /// Ends a task, or keeps it from beginning.
    Cancel { task: String },
    /// Runs a task once more, as a new one.
    Retry { task: String },
}

#[derive(Debug, clap::Args)]
pub struct SubmitArgs {
    code: String,
    /// What it finds in $PAYLOAD_FILE; `-` reads standard input.
    #[arg(default_value = "")]
    payload: String,
    /// Waits for its end, writes its log, and ends with its exit status.
    #[arg(long)]
    wait: bool,
    /// The same, with its log as it is written.
    #[arg(short, long)]
    follow: bool,
    /// Like --wait, but also waits for automatic retries, and exits with the status of the last one.
    #[arg(long)]
    wait_retries: bool,
    /// Higher goes first; without it, the code's own.
    #[arg(long)]
    priority: Option<Priority>,
    /// Not before this has passed.
    #[arg(long, value_parser = crate::text::whole_number)]
    delay_secs: Option<u64>,
    /// Timeout in seconds: 3600 by default, at most the project's quota (24 hours by default).
    #[arg(long, value_parser = crate::text::whole_number)]
    timeout_secs: Option<u64>,
    /// Whose runners may take it.
    #[arg(long, alias = "cluster")]
    pool: Option<String>,
    /// For finding it again.
    #[arg(long)]
    label: Option<String>,
}

pub async fn run(command: &TaskCommand, access: &Access) -> anyhow::Result<()> {
    let target = access.target()?;
    let mut tasks = Tasks::of(&target)?;
    match command {
        TaskCommand::Submit(args) => {
            let id = tasks.submit(&[asked(args)?]).await?.remove(0);
            if args.follow || args.wait || args.wait_retries {
                return wait(&target, id, args.follow, args.wait_retries).await;
            }
            show(access.json, &json!({ "id": id }), |answer| field(answer, "id"));
        }
        TaskCommand::List { code, state, label, previous, per_page } => {
            let mut query = vec![format!("per_page={}", per_page.unwrap_or(30))];
            let state = (!state.is_empty()).then(|| state.join(","));
            for (name, given) in
                [("code", code), ("state", &state), ("label", label), ("previous", previous)]
            {
                query.extend(given.iter().map(|given| format!("{name}={}", segment(given))));
            }
            let answer = tasks.ask(Method::GET, &format!("?{}", query.join("&")), None).await?;
            show(access.json, &answer, |answer| {
                let rows: Vec<Value> = rows(answer, "tasks").iter().map(row).collect();
                table(&["id", "code", "state", "created", "message"], &rows)
            });
        }
        TaskCommand::Info { task } => {
            let answer = tasks.ask(Method::GET, &format!("/{}", segment(task)), None).await?;
            show(access.json, &answer, |task| format!("{task:#}"));
        }
        TaskCommand::Explain { task } => {
            let rest = format!("/{}/explain", segment(task));
            let answer = tasks.ask(Method::GET, &rest, None).await?;
            show(access.json, &answer, explained);
        }
        TaskCommand::Logs { task, follow: true } => tasks.follow(task, write).await?,
        TaskCommand::Logs { task, follow: false } => write(&tasks.log(task).await?),
        TaskCommand::Cancel { task } => {
            let rest = format!("/{}/cancel", segment(task));
            let answer = tasks.ask(Method::POST, &rest, None).await?;
            show(access.json, &answer, |_| "cancelled".to_owned());
        }
        TaskCommand::Retry { task } => {
            let rest = format!("/{}/retry", segment(task));
            let answer = tasks.ask(Method::POST, &rest, None).await?;
            show(access.json, &answer, |answer| field(answer, "id"));
        }
    }
    Ok(())
}

/// Waits for a task, writes its log, and exits as it did; with `retries`, as its last retry did.
pub(super) async fn wait(
    target: &Target,
    mut id: String,
    follow: bool,
    retries: bool,
) -> anyhow::Result<()> {
    let mut tasks = Tasks::of(target)?;
    loop {
        let task = tokio::select! {
            task = outcome(&mut tasks, &id, follow) => task?,
            never = hints(Tasks::of(target)?, &id) => match never {},
        };
        if let Some(warning) = task["warning"].as_str() {
            eprintln!("warning: {}", escaped(warning));
        }
        let (state, message) =
            (field(&task, "state"), task["message"].as_str().unwrap_or_default());
        match task["again"].as_str() {
            Some(again) if retries => {
                let why = own_status(message)
                    .map_or(escaped(message), |(status, _)| format!("exit code {status}"));
                eprintln!(
                    "task {id} ended in state {state} ({why}); waiting for its retry, task {again}"
                );
                id = again.to_owned();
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
async fn outcome(tasks: &mut Tasks, id: &str, follow: bool) -> anyhow::Result<Value> {
    if follow {
        tasks.follow(id, write).await?;
        return tasks.ended(id).await;
    }
    let task = tasks.ended(id).await?;
    write(&tasks.log(id).await?);
    Ok(task)
}

/// Says what to do about a task that does not begin, each time that it is something else.
async fn hints(mut tasks: Tasks, id: &str) -> Infallible {
    let mut said = None;
    loop {
        tokio::time::sleep(HINT_PERIOD).await;
        // Who waits for the task hears of nodes that do not answer.
        let hint = tasks.hint(id).await.unwrap_or_default();
        if hint.is_some() && hint != said {
            eprintln!("the task waits: {}", escaped(hint.as_deref().unwrap_or_default()));
            said = hint;
        }
    }
}

/// The task that is asked for, as `/v1` takes it.
fn asked(args: &SubmitArgs) -> anyhow::Result<Value> {
    let payload = payload(&args.payload)?;
    let ms = |secs: Option<u64>| secs.map(|secs| secs.saturating_mul(1000));
    let SubmitArgs { code, priority, pool, label, .. } = args;
    Ok(given(json!({
        "code": code, "payload": payload, "priority": priority.map(Priority::word),
        "delay_ms": ms(args.delay_secs), "timeout_ms": ms(args.timeout_secs), "pool": pool,
        "label": label,
    })))
}

/// An object without what was not given.
pub(super) fn given(object: Value) -> Value {
    match object {
        Value::Object(fields) => {
            fields.into_iter().filter(|(_, value)| !value.is_null()).collect::<Map<_, _>>().into()
        }
        other => other,
    }
}

/// `text`, or standard input for `-`.
pub(super) fn payload(text: &str) -> anyhow::Result<String> {
    match text {
        "-" => crate::text::read_stdin()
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

/// What a list shows of a task.
fn row(task: &Value) -> Value {
    let mut row = task.clone();
    row["created"] = json!(moment(task, "created_at_ms"));
    row
}

/// Each part with its share, and all of them.
fn explained(answer: &Value) -> String {
    let total = answer.get("total_ms").and_then(Value::as_u64).unwrap_or(0);
    let share = |ms: u64| (ms * 100 + total / 2).checked_div(total).unwrap_or(0);
    let line = |part: &str, ms: u64| json!({ "part": part, "ms": ms, "%": share(ms) });
    let parts = rows(answer, "parts").iter();
    let mut lines: Vec<Value> = parts
        .map(|one| line(&field(one, "part"), one.get("ms").and_then(Value::as_u64).unwrap_or(0)))
        .collect();
    lines.push(line("total", total));
    let table = table(&["part", "ms", "%"], &lines);
    match answer["hint"].as_str() {
        None => table,
        Some(hint) => format!("{table}\n\n{}", escaped(hint)),
    }
}

fn end(task: &Value) -> End {
    match &*field(task, "state") {
        "complete" => End::Complete,
        "timed_out" => End::TimedOut,
        "cancelled" => End::Cancelled,
        _ => End::Error,
    }
}

/// Ends this program as a task ended, and says why where its status and its log do not.
pub(super) fn leave(end: End, why: &str) -> anyhow::Result<()> {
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

#[cfg(test)]
mod tests {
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
        let answer = json!({"total_ms": 300, "parts": [{"part": "slot", "ms": 2}, {"part": "run", "ms": 298}]});
        assert_eq!(
            explained(&answer),
            "PART   MS   %\nslot   2    1\nrun    298  99\ntotal  300  100"
        );
        let stuck = json!({"total_ms": 0, "parts": [], "hint": "do"});
        assert_eq!(explained(&stuck), "PART   MS  %\ntotal  0   0\n\ndo");
    }
}
