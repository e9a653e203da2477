//! `bessemer queue redrive`: requests one page after another, and sums up the results.
//!
//! Invariant: memory does not grow with the number of messages, and the summary is printed even if
//! a page fails.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use bessemer_connection::exit::{Exit, code_of, ended};
use bessemer_connection::session::Session;
use bessemer_connection::terminal::{escaped, escaped_json};
use bessemer_model::MessageRef;
use bessemer_model::limits::REDRIVE_COUNT_MAX;
use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::{
    MessageIds, RedriveRequest, RedriveResponse, RedriveResult, StartMoveRequest,
};
use serde::Serialize;

use super::hints;
use crate::commands::output::print;

/// Attempts for a page whose outcome stays unknown. Repeating one moves no message twice.
const ATTEMPTS_MAX: u32 = 3;
/// Ids that the summary lists for each reason.
const IDS_LISTED_MAX: usize = 10;
/// Between lines of progress, unless standard error is a terminal.
const PROGRESS_PERIOD: Duration = Duration::from_secs(2);

#[derive(Debug, clap::Args)]
pub struct RedriveArgs {
    /// Dead-letter queue, error queue, or push queue with failed messages.
    #[arg(value_name = "DEAD_QUEUE")]
    queue: String,
    /// Move the messages to this existing queue. Default: the source queue of each.
    #[arg(long, value_name = "QUEUE")]
    to: Option<String>,
    /// Move only this message. Repeatable. Default: all that are in the queue at the start.
    #[arg(long, value_name = "ID", value_delimiter = ',', value_parser = message_id)]
    id: Vec<MessageRef>,
    /// Report what would be moved, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Move only the dead letters of this queue.
    #[arg(long, value_name = "QUEUE", conflicts_with = "id")]
    source: Option<String>,
    /// Start a move task in the cluster, print its id and return. See `queue move`.
    #[arg(long, conflicts_with_all = ["id", "dry_run"])]
    background: bool,
    /// Messages per second for --background, 1 to 500. Default: no limit.
    #[arg(long, value_name = "COUNT", requires = "background", conflicts_with_all = ["id", "dry_run"])]
    rate: Option<u32>,
}

/// The server reports any other number as a missing message.
fn message_id(text: &str) -> Result<MessageRef, String> {
    text.trim().parse().or_else(|why| text.trim().parse().map(MessageRef::Id).map_err(|()| why))
}

/// The output of `--json`.
#[derive(Serialize, Default)]
struct Summary {
    dry_run: bool,
    moved: u64,
    skipped: u64,
    /// Moved messages by target queue.
    targets: BTreeMap<String, u64>,
    /// Skipped messages by reason.
    reasons: BTreeMap<&'static str, Skipped>,
    /// A response was lost, so messages may have been moved without being counted as moved.
    in_doubt: bool,
    /// Messages that `--source` left out.
    #[serde(skip)]
    others: u64,
}

#[derive(Serialize, Default)]
struct Skipped {
    count: u64,
    /// The first `IDS_LISTED_MAX`.
    ids: Vec<String>,
    #[serde(skip)]
    result: RedriveResult,
}

pub(super) async fn run(
    session: &mut Session,
    args: RedriveArgs,
    json: bool,
) -> anyhow::Result<()> {
    let (queue, source) = (args.queue.clone(), args.source.clone());
    if let Some(target) = &args.to {
        hints::unordered(session, source.as_ref().unwrap_or(&queue), target).await;
    }
    if args.background {
        let RedriveArgs { to, rate: rate_per_s, .. } = args;
        let request = StartMoveRequest { queue, source, to, rate_per_s, ..Default::default() };
        return super::moves::start(session, request, json).await;
    }
    let mut summary = Summary { dry_run: args.dry_run, ..Summary::default() };
    let mut progress = Progress::new();
    let result = all_pages(session, args, &mut summary, &mut progress).await;
    progress.end();
    if result.is_ok() || summary.seen() > 0 {
        print(if json { escaped_json(&serde_json::to_string(&summary)?) } else { summary.text() });
    }
    if result.is_ok() && summary.seen() == 0 && !json {
        match &source {
            Some(source) => hints::missing_source(session, source).await,
            None => hints::failures(session, &queue).await,
        }
    }
    match result {
        Err(error) if summary.seen() > 0 || summary.in_doubt => {
            Err(error.context("the redrive was interrupted; run it again to move the rest"))
        }
        Ok(()) if summary.skipped > 0 => {
            let verb = if summary.dry_run { "would not be" } else { "were not" };
            let why = format!("{} of {} messages {verb} moved", summary.skipped, summary.seen());
            Err(ended(Exit::Failure, why))
        }
        result => result,
    }
}

async fn all_pages(
    session: &mut Session,
    RedriveArgs { queue, to, id: mut ids, dry_run, source, .. }: RedriveArgs,
    summary: &mut Summary,
    progress: &mut Progress,
) -> anyhow::Result<()> {
    let mut request = RedriveRequest { queue, source, to, dry_run, ..RedriveRequest::default() };
    if !ids.is_empty() {
        let mut seen = BTreeSet::new();
        ids.retain(|id| seen.insert(*id));
        for chunk in ids.chunks(REDRIVE_COUNT_MAX) {
            request.only =
                Some(MessageIds { ids: chunk.iter().map(ToString::to_string).collect() });
            page(session, &request, summary).await?;
            progress.report(summary.seen(), ids.len() as u64);
        }
        return Ok(());
    }
    let mut total = None;
    loop {
        let response = page(session, &request, summary).await?;
        let Some(next) = response.next else { return Ok(()) };
        progress.report(summary.seen() + summary.others, *total.get_or_insert(response.size));
        request.cursor = next;
    }
}

/// Requests one page and adds it to the summary.
async fn page(
    session: &mut Session,
    request: &RedriveRequest,
    summary: &mut Summary,
) -> anyhow::Result<RedriveResponse> {
    let mut attempt = 1;
    let response = loop {
        match session.call(request.clone()).await {
            Err(error) if code_of(&error) == Exit::Unknown && attempt < ATTEMPTS_MAX => {
                summary.in_doubt = !request.dry_run;
                attempt += 1;
            }
            response => break response?,
        }
    };
    summary.others += response.other_sources;
    for entry in &response.messages {
        let result = entry.result();
        if result == RedriveResult::Moved {
            summary.moved += 1;
            *summary.targets.entry(entry.to().to_owned()).or_default() += 1;
            continue;
        }
        summary.skipped += 1;
        let skipped = summary.reasons.entry(result.word()).or_default();
        (skipped.count, skipped.result) = (skipped.count + 1, result);
        if skipped.ids.len() < IDS_LISTED_MAX {
            skipped.ids.push(entry.id.clone());
        }
    }
    Ok(response)
}

impl Summary {
    fn seen(&self) -> u64 {
        self.moved + self.skipped
    }

    fn text(&self) -> String {
        let (moved, skipped) =
            if self.dry_run { ("would move", "would skip") } else { ("moved", "skipped") };
        let mut lines = Vec::new();
        for (target, count) in &self.targets {
            lines.push(format!("{moved} {} to {}", messages(*count), escaped(target)));
        }
        for Skipped { count, ids, result } in self.reasons.values() {
            let more = if *count > ids.len() as u64 { " ..." } else { "" };
            lines.push(format!("{skipped} {}: {}", messages(*count), explanation(*result)));
            lines.push(format!("  {}{more}", ids.join(" ")));
        }
        if self.others > 0 {
            lines.push(format!("ignored {} of other sources", messages(self.others)));
        }
        if lines.is_empty() {
            lines.push("the queue has no messages to move".to_owned());
        }
        if self.in_doubt {
            lines.push("a response was lost, so more may have been moved than is shown".to_owned());
        }
        lines.join("\n")
    }
}

pub(super) fn messages(count: u64) -> String {
    format!("{count} message{}", if count == 1 { "" } else { "s" })
}

pub(super) fn explanation(result: RedriveResult) -> &'static str {
    match result {
        RedriveResult::Missing => {
            "not in the queue, or not failed; give the id that `queue messages` shows there, not a \
             source_msg_id"
        }
        RedriveResult::Reserved => {
            "reserved by a consumer, or behind an older FIFO message; retry later"
        }
        RedriveResult::NoSource => "no source queue is recorded; use --to",
        RedriveResult::TargetMissing => "the target queue does not exist; create it, or use --to",
        RedriveResult::SubscribersMissing => {
            "the subscribers that failed were removed; add them again, or use --to"
        }
        RedriveResult::Forbidden => {
            "this token may not post to the source queue; use another, or --to"
        }
        RedriveResult::Moved | RedriveResult::Unspecified => {
            "for a reason that this CLI does not know"
        }
    }
}

/// Progress on standard error: one line that is rewritten on a terminal, and otherwise a line after
/// the first page and then one per `PROGRESS_PERIOD`.
pub(super) struct Progress {
    is_terminal: bool,
    reported_at: Option<Instant>,
}

impl Progress {
    pub fn new() -> Progress {
        Progress { is_terminal: io::stderr().is_terminal(), reported_at: None }
    }

    pub fn report(&mut self, seen: u64, total: u64) {
        let is_due = self.reported_at.is_none_or(|at| at.elapsed() >= PROGRESS_PERIOD);
        if seen >= total || !(self.is_terminal || is_due) {
            return;
        }
        self.reported_at = Some(Instant::now());
        let line = format!("processed {seen} of {total} messages");
        if self.is_terminal { eprint!("\r{line}") } else { eprintln!("{line}") }
    }

    pub fn end(&self) {
        if self.is_terminal && self.reported_at.is_some() {
            eprint!("\r\x1b[K");
        }
    }
}
