//! `bessemer task history` and `task delete`: how far back finished tasks reach, and erasing them.

mod schedules;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::Context;
use bessemer_connection::access::Target;
use bessemer_connection::exit::{Exit, ended};
use bessemer_connection::session::Session;
use bessemer_connection::terminal::escaped;
use bessemer_model::units::ByteSize;
use bessemer_wire_core::diff::duration;
use bessemer_wire_core::v1::{
    BulkDeleteTasksRequest, DeleteTaskRequest, DeleteTaskResponse, GetTaskHistoryRequest, KeptTask,
    ListTasksRequest,
};

use super::actions::{BATCH_MAX, Matches, all_matches};
use super::search::{Content, EndTimes, Filters, hint_missing_code, last_try};
use crate::commands::output::{moment, print, row, show, table};

/// Tasks whose reasons are printed.
const REASONS_MAX: usize = 10;
/// How long `--cancel` waits for running tasks to stop, and how often it tries again meanwhile.
const STOP_WAIT_MAX: Duration = Duration::from_secs(30);
const STOP_POLL_PERIOD: Duration = Duration::from_millis(500);

#[derive(Debug, clap::Args)]
pub struct DeleteArgs {
    /// Task id.
    #[arg(required_unless_present = "all")]
    #[arg(conflicts_with_all = [
        "all", "dry_run", "code", "label", "pool", "schedule", "since", "ended_since",
        "ended_until", "key", "search",
    ])]
    task: Option<String>,
    /// Delete every task that matches the filters, and with --key the schedules that match. The command fails if one of them cannot be
    /// deleted yet, after it has deleted the others.
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    filters: Filters,
    #[command(flatten)]
    end_times: EndTimes,
    #[command(flatten)]
    content: Content,
    /// Count the matching tasks, and delete none.
    #[arg(long)]
    dry_run: bool,
    /// Cancel unfinished tasks first, without running on_cancel, and wait up to 30 seconds for
    /// running ones to stop.
    #[arg(long)]
    cancel: bool,
}

pub async fn history(target: &Target, json: bool) -> anyhow::Result<()> {
    let found = target.session()?.call(GetTaskHistoryRequest::default()).await?;
    let lists = found.functions.iter().flat_map(|it| {
        [(&it.code, "successes", it.successes), (&it.code, "failures", it.failures)]
    });
    let rows = lists.filter_map(|(code, kind, kept)| {
        let kept = kept.filter(|kept| kept.tasks > 0 || kept.cut_to_ms.is_some())?;
        let cut = if kept.cut_to_ms.is_some() { ", cut short by a quota" } else { "" };
        let retention = format!("{}{cut}", duration(kept.retention_ms));
        Some(row![
            code,
            kind,
            kept.tasks,
            ByteSize(kept.bytes),
            moment(kept.oldest_ended_at_ms),
            retention
        ])
    });
    let text = table(["function", "kind", "tasks", "size", "oldest", "retention"], rows);
    show(json, &found, text);
    Ok(())
}

pub async fn delete(target: &Target, args: DeleteArgs, json: bool) -> anyhow::Result<()> {
    let (mut session, cancel) = (target.session()?, args.cancel);
    let verb = if cancel { "Cancel and delete" } else { "Delete" };
    if let Some(task) = args.task {
        target.confirm(&escaped(&format!("{verb} task {task} and its other tries")))?;
        let deleted = match cancel && cancel_and_delete(&mut session, &task).await? {
            true => DeleteTaskResponse::default(),
            false => session.call(DeleteTaskRequest { task, ..Default::default() }).await?,
        };
        show(json, &deleted, "deleted");
        return Ok(());
    }
    args.filters.refuse_empty(&args.content, None)?;
    // Unfinished tasks match too, so that their data is not left behind unnoticed.
    let request =
        args.content.narrow(args.end_times.narrow(args.filters.request(Vec::new(), None)));
    if request == ListTasksRequest::default() {
        return Err(ended(
            Exit::Usage,
            "--all needs a filter, such as --function, --key or --label",
        ));
    }
    let mut ids = in_order(all_matches(&mut session, request.clone()).await?, cancel);
    let schedules = schedules::matching(&mut session, &request).await?;
    let noun = |count: usize| if count == 1 { "task" } else { "tasks" };
    if ids.is_empty() && schedules.is_empty() {
        hint_missing_code(&mut session, &request.code).await;
    } else if !args.dry_run {
        let (count, project) = (ids.len(), session.project());
        let (noun, more) = (noun(count), schedules::and(schedules.len()));
        target.confirm(&format!("{verb} {count} {noun}{more} of project {project}"))?;
    }
    let mut active = Vec::new();
    if !args.dry_run && !schedules.is_empty() {
        // They go first, so that they create no task after the list was read.
        active = schedules::delete(&mut session, &schedules, cancel).await?;
        ids = in_order(all_matches(&mut session, request.clone()).await?, cancel);
    }
    let (mut seen, mut kept) = (BTreeSet::from_iter(ids.clone()), Vec::new());
    let deadline = Instant::now() + STOP_WAIT_MAX;
    loop {
        if args.dry_run {
            break;
        }
        kept = delete_all(&mut session, &ids, cancel).await?;
        if kept.is_empty() || !cancel || Instant::now() >= deadline {
            break;
        }
        // A task that is being stopped may have started others meanwhile.
        tokio::time::sleep(STOP_POLL_PERIOD).await;
        ids = in_order(all_matches(&mut session, request.clone()).await?, cancel);
        seen.extend(ids.iter().cloned());
    }
    // A missing task was deleted with another try of its job.
    let (matched, noun) = (seen.len(), noun(seen.len()));
    let deleted = if args.dry_run { 0 } else { matched - kept.len() };
    let (mut counts, count) = (
        serde_json::json!({"matched": matched, "deleted": deleted}),
        schedules.len() - active.len(),
    );
    if !schedules.is_empty() {
        counts["schedules_matched"] = schedules.len().into();
        counts["schedules_deleted"] = if args.dry_run { 0 } else { count }.into();
    }
    let more = schedules::and(count);
    match (json, args.dry_run) {
        (true, _) => print(counts),
        (_, true) => print(format!("would delete {matched} {noun}{more}")),
        _ if kept.is_empty() => print(format!("deleted {deleted} {noun}{more}")),
        _ => print(format!("deleted {deleted} of {matched} {noun}{more}")),
    }
    kept.extend(active);
    for one in kept.iter().take(REASONS_MAX) {
        eprintln!("{}", escaped(&format!("kept {}: {}", one.task, one.reason)));
    }
    let hint = if cancel { "" } else { ", or give --cancel" };
    match kept.len() {
        0 => Ok(()),
        count => Err(ended(
            Exit::Failure,
            format!(
                "{count} could not be deleted yet; run the command again when they have ended{hint}"
            ),
        )),
    }
}

/// With `cancel`, unfinished jobs come first and oldest first, so that a parent is cancelled before
/// its children can fail it.
fn in_order(Matches { mut ids, unfinished, .. }: Matches, cancel: bool) -> Vec<String> {
    if cancel {
        let first = Vec::from_iter(unfinished.into_iter().map(|(_, id)| id));
        let moved = BTreeSet::from_iter(&first);
        ids.retain(|id| !moved.contains(id));
        ids.splice(0..0, first);
    }
    ids
}

/// Returns the tasks that cannot be deleted yet.
async fn delete_all(
    session: &mut Session,
    ids: &[String],
    cancel: bool,
) -> anyhow::Result<Vec<KeptTask>> {
    let (mut deleted, mut kept) = (0, Vec::new());
    for batch in ids.chunks(BATCH_MAX) {
        let mut tasks = batch.to_vec();
        while !tasks.is_empty() {
            let request = BulkDeleteTasksRequest { tasks, cancel, ..Default::default() };
            let done = session.call(request).await;
            let done = done.with_context(|| format!("deleted {deleted} of {} tasks", ids.len()))?;
            deleted += done.deleted + done.missing;
            kept.extend(done.kept);
            tasks = done.remaining;
        }
    }
    Ok(kept)
}

/// Cancels the latest try of a job, and deletes the job when that has stopped. Returns false if it
/// has deleted nothing, so that a plain deletion reports the reason.
async fn cancel_and_delete(session: &mut Session, task: &str) -> anyhow::Result<bool> {
    let deadline = Instant::now() + STOP_WAIT_MAX;
    loop {
        let last = last_try(session, task.to_owned()).await?;
        let tasks = vec![last.map_or(task.to_owned(), |last| last.id)];
        let request = BulkDeleteTasksRequest { tasks, cancel: true, ..Default::default() };
        let done = session.call(request).await?;
        if done.kept.is_empty() || Instant::now() >= deadline {
            return Ok(done.deleted > 0);
        }
        tokio::time::sleep(STOP_POLL_PERIOD).await;
    }
}
