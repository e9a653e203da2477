//! `bessemer task history` and `task delete`: how far back finished tasks reach, and erasing them.

use anyhow::Context;
use bessemer_connection::access::Target;
use bessemer_connection::exit::{Exit, ended};
use bessemer_connection::terminal::escaped;
use bessemer_model::units::ByteSize;
use bessemer_wire_core::diff::duration;
use bessemer_wire_core::v1::{
    BulkDeleteTasksRequest, DeleteTaskRequest, GetTaskHistoryRequest, ListTasksRequest,
};

use super::actions::{BATCH_MAX, all_matches};
use super::search::{Content, EndTimes, Filters, hint_missing_code};
use crate::commands::output::{moment, print, row, show, table};

/// Tasks whose reasons are printed.
const REASONS_MAX: usize = 10;

#[derive(Debug, clap::Args)]
pub struct DeleteArgs {
    /// Task id.
    #[arg(required_unless_present = "all")]
    #[arg(conflicts_with_all = [
        "all", "dry_run", "code", "label", "pool", "schedule", "since", "ended_since",
        "ended_until", "key", "search",
    ])]
    task: Option<String>,
    /// Delete every task that matches the filters. The command fails if one of them cannot be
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
    let mut session = target.session()?;
    if let Some(task) = args.task {
        target.confirm(&escaped(&format!("Delete task {task} and its other tries")))?;
        let deleted = session.call(DeleteTaskRequest { task, ..Default::default() }).await?;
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
    let ids = all_matches(&mut session, request.clone()).await?.ids;
    let (matched, mut deleted, mut kept) = (ids.len(), 0, Vec::new());
    let noun = if matched == 1 { "task" } else { "tasks" };
    if matched == 0 {
        hint_missing_code(&mut session, &request.code).await;
    } else if !args.dry_run {
        target.confirm(&format!("Delete {matched} {noun} of project {}", session.project()))?;
    }
    for batch in ids.chunks(BATCH_MAX).filter(|_| !args.dry_run) {
        let mut tasks = batch.to_vec();
        while !tasks.is_empty() {
            let done = session.call(BulkDeleteTasksRequest { tasks, ..Default::default() }).await;
            let done = done.with_context(|| format!("deleted {deleted} of {matched} {noun}"))?;
            // A missing task was deleted with another try of its job.
            deleted += done.deleted + done.missing;
            kept.extend(done.kept);
            tasks = done.remaining;
        }
    }
    match (json, args.dry_run) {
        (true, _) => print(serde_json::json!({"matched": matched, "deleted": deleted})),
        (_, true) => print(format!("would delete {matched} {noun}")),
        _ if kept.is_empty() => print(format!("deleted {deleted} {noun}")),
        _ => print(format!("deleted {deleted} of {matched} {noun}")),
    }
    for one in kept.iter().take(REASONS_MAX) {
        eprintln!("{}", escaped(&format!("kept {}: {}", one.task, one.reason)));
    }
    match kept.len() {
        0 => Ok(()),
        count => Err(ended(
            Exit::Failure,
            format!("{count} could not be deleted yet; run the command again when they have ended"),
        )),
    }
}
