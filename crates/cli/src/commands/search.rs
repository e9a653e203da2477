//! `bessemer search`: ids, names, messages and tasks of a project, as in the console's search box.
//!
//! Invariant: a search that stopped at its limit or at an error says that it is incomplete.

use std::collections::VecDeque;

use bessemer_connection::access::Access;
use bessemer_connection::exit::{Exit, code_of, has_code};
use bessemer_connection::pages::{Page, Paging};
use bessemer_connection::session::Session;
use bessemer_connection::terminal::escaped_json;
use bessemer_model::MessageRef;
use bessemer_model::limits::{PER_PAGE_DEFAULT, PER_PAGE_MAX};
use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::list_queues_response::Entry;
use bessemer_wire_core::v1::{
    Excerpt, GetMessageLineageRequest, GetMessageRequest, GetReferenceRequest, GetTaskGroupRequest,
    GetTaskRequest, LineageKind, ListCodesRequest, ListQueuesRequest, ListSchedulesRequest,
    ListTasksRequest, Message, QueueType, SearchMessagesRequest,
};
use serde::Serialize;

use super::output::{dash_if_empty, print, table};
use super::task::state_word;
use crate::cli::examples;

const TEXT_BYTES_MAX: usize = 256;
/// Matches that one queue adds before the next has its turn.
const TURN_COUNT: u32 = 10;

#[derive(Debug, clap::Args)]
#[command(after_help = examples(&["search order-4711", "search 1000000000000000042 --json"]))]
pub struct SearchArgs {
    /// An id of any form, a name, or literal text of up to 256 bytes. The case of ASCII letters is
    /// ignored.
    #[arg(value_parser = search_text)]
    text: String,
    /// Stop after this many messages, and after this many tasks.
    #[arg(short = 'n', long, value_name = "N", default_value_t = PER_PAGE_DEFAULT)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    /// Show all matches.
    #[arg(long, conflicts_with = "limit")]
    all: bool,
    #[command(flatten)]
    access: Access,
}

fn search_text(text: &str) -> Result<String, String> {
    match text.len() {
        1..=TEXT_BYTES_MAX => Ok(text.to_owned()),
        _ => Err(format!("expected 1 to {TEXT_BYTES_MAX} bytes")),
    }
}

#[derive(Default, Serialize)]
struct Match {
    kind: &'static str,
    /// Of a message its queue, and of a task or reference its function.
    name: String,
    id: String,
    state: String,
    /// What matched: `id`, `job_id`, `name`, or the field of the excerpt.
    field: String,
    excerpt: String,
    dead_letter: bool,
}

impl Match {
    fn by_name(kind: &'static str, name: &str) -> Match {
        Match { kind, name: name.into(), field: "name".into(), ..Match::default() }
    }

    fn by_id(kind: &'static str, name: &str, id: &str, state: &str) -> Match {
        Match {
            id: id.into(),
            state: state.into(),
            field: "id".into(),
            ..Match::by_name(kind, name)
        }
    }

    fn message(queue: &str, message: Message) -> Match {
        let metadata = message.metadata.unwrap_or_default();
        let state = if metadata.blocked { "blocked" } else { metadata.state().word() };
        let dead_letter = metadata.dead_letter.is_some();
        Match { dead_letter, ..Match::by_id("message", queue, &message.id, state) }
    }

    fn at(self, excerpt: Option<Excerpt>) -> Match {
        let Excerpt { field, before, text, after } = excerpt.unwrap_or_default();
        Match { field, excerpt: format!("{before}{text}{after}"), ..self }
    }
}

pub async fn run(SearchArgs { text, limit, all, access }: SearchArgs) -> anyhow::Result<()> {
    let mut search = Search { session: access.target()?.session()?, text, matches: Vec::new() };
    let result = search.everything(if all { u32::MAX } else { limit }).await;
    let (matches, complete) = (search.matches, matches!(result, Ok(true)));
    if result.is_err() && matches.is_empty() {
        return result.map(drop);
    }
    if access.json {
        let found = serde_json::json!({"matches": matches, "complete": complete});
        print(escaped_json(&found.to_string()));
    } else if matches.is_empty() {
        eprintln!("nothing that this token may read matches; acknowledged messages are not kept");
    } else {
        let rows = matches.into_iter().map(|found| {
            let Match { kind, name, id, state, field, excerpt, dead_letter } = found;
            let state = if dead_letter { format!("{state} (dead letter)") } else { state };
            [kind.to_owned(), name, id, state, field, excerpt]
                .map(|it| dash_if_empty(&it).to_owned())
        });
        print(table(["kind", "name", "id", "state", "field", "excerpt"], rows));
    }
    match result {
        Ok(true) => {}
        Ok(false) => eprintln!("stopped at the limit of {limit}, and more may match; use --all"),
        Err(error) => return Err(error.context("the search is incomplete")),
    }
    Ok(())
}

/// `None` if the text is no such id, or names nothing that the token may read.
pub(super) fn if_found<T>(result: anyhow::Result<T>) -> anyhow::Result<Option<T>> {
    match result {
        Err(error) if matches!(code_of(&error), Exit::NotFound | Exit::Forbidden | Exit::Usage) => {
            Ok(None)
        }
        other => other.map(Some),
    }
}

/// The size of a push queue leaves out the failed messages that it keeps.
fn may_hold_messages(queue: &Entry) -> bool {
    queue.size != Some(0) || queue.r#type() != QueueType::Pull
}

struct Search {
    session: Session,
    text: String,
    matches: Vec<Match>,
}

impl Search {
    /// Returns whether it reached the end, as `messages` and `tasks` do.
    async fn everything(&mut self, limit: u32) -> anyhow::Result<bool> {
        let paging = Paging::ALL;
        let queues = paging.fetch(async |previous, per_page| {
            let request =
                ListQueuesRequest { previous, per_page, counts: true, ..Default::default() };
            let queues = self.session.call(request).await?.queues;
            Ok(Page::new(queues, per_page, |queue| queue.name.clone()))
        });
        let queues: Vec<Entry> = queues.await?.entries;
        self.ids(&queues).await?;
        self.names(&queues).await?;
        let has_all_messages = self.messages(&queues, limit).await?;
        Ok(self.tasks(limit).await? && has_all_messages)
    }

    async fn ids(&mut self, queues: &[Entry]) -> anyhow::Result<()> {
        let id = self.text.trim().to_owned();
        if id.is_empty() {
            return Ok(());
        }
        let request = GetTaskRequest { task: id.clone(), ..Default::default() };
        if let Some(task) = if_found(self.session.call(request).await)? {
            self.matches.push(Match::by_id("task", &task.code, &task.id, state_word(&task)));
        }
        let request = GetReferenceRequest { reference: id.clone(), ..Default::default() };
        if let Some(task) = if_found(self.session.call(request).await)?.and_then(|it| it.task) {
            let found = Match::by_id("reference", &task.code, &task.id, state_word(&task));
            self.matches.push(Match { field: "name".into(), ..found });
        }
        let field = match id.parse::<MessageRef>() {
            Ok(MessageRef::Id(_)) => "id",
            Ok(MessageRef::Job(_)) => "job_id",
            Err(_) => return Ok(()),
        };
        for queue in queues.iter().filter(|it| may_hold_messages(it) || it.worker_code.is_some()) {
            let found = self.message_by_id(queue).await?;
            self.matches.extend(found.map(|found| Match { field: field.into(), ..found }));
        }
        Ok(())
    }

    async fn message_by_id(&mut self, entry: &Entry) -> anyhow::Result<Option<Match>> {
        let (queue, message) = (entry.name.clone(), self.text.trim().to_owned());
        let request = GetMessageRequest {
            queue: queue.clone(),
            message: message.clone(),
            ..Default::default()
        };
        let stored = if_found(self.session.call(request).await)?;
        if stored.is_some() || entry.worker_code.is_none() {
            return Ok(stored.map(|message| Match::message(&queue, message)));
        }
        // A worker's tasks outlive their message.
        let request = GetMessageLineageRequest { queue, message, ..Default::default() };
        let steps = if_found(self.session.call(request).await)?.unwrap_or_default().steps;
        let has_task = steps.iter().any(|step| step.kind() == LineageKind::Task);
        let own = steps.iter().find(|step| has_task && step.requested && step.name == entry.name);
        Ok(own.map(|step| Match::by_id("message", &step.name, &step.id, &step.state)))
    }

    async fn names(&mut self, queues: &[Entry]) -> anyhow::Result<()> {
        let Search { session, text, matches } = self;
        let (paging, lowercase) = (Paging::ALL, text.to_lowercase());
        let is_match = |name: &str| name.to_lowercase().contains(&lowercase);
        let queues = queues.iter().filter(|queue| is_match(&queue.name));
        matches.extend(queues.map(|queue| Match::by_name("queue", &queue.name)));

        let codes = paging.fetch(async |previous, per_page| {
            let page =
                session.call(ListCodesRequest { previous, per_page, ..Default::default() }).await?;
            Ok(Page { entries: page.codes, next: page.next })
        });
        let codes = codes.await?.entries.into_iter().filter(|code| is_match(&code.name));
        matches.extend(codes.map(|code| Match::by_name("code", &code.name)));

        let schedules = paging.fetch(async |previous, per_page| {
            let page = session
                .call(ListSchedulesRequest { previous, per_page, ..Default::default() })
                .await?;
            Ok(Page { entries: page.schedules, next: page.next })
        });
        for schedule in schedules.await?.entries {
            let name = schedule.asked.as_ref().map_or("", |asked| asked.name.as_str());
            let found = Match::by_id("schedule", name, &schedule.id, schedule.state().word());
            if schedule.id == text.trim() {
                matches.push(found);
            } else if is_match(name) {
                matches.push(Match { field: "name".into(), ..found });
            }
        }

        let request = GetTaskGroupRequest { group: text.clone(), ..Default::default() };
        if let Some(group) = if_found(session.call(request).await)? {
            let state = group.state().word().into();
            matches.push(Match { state, ..Match::by_name("task_group", &group.name) });
        }
        Ok(())
    }

    /// Queues take turns, so that one does not use up the limit.
    async fn messages(&mut self, queues: &[Entry], mut left: u32) -> anyhow::Result<bool> {
        let filled = queues.iter().filter(|queue| may_hold_messages(queue));
        let mut turns: VecDeque<_> = filled.map(|queue| (&queue.name, String::new())).collect();
        while left > 0 {
            let Some((queue, previous)) = turns.pop_front() else { break };
            let request = SearchMessagesRequest {
                queue: queue.clone(),
                text: self.text.clone(),
                previous,
                per_page: left.min(if turns.is_empty() { PER_PAGE_MAX } else { TURN_COUNT }),
                ..Default::default()
            };
            let page = match self.session.call(request).await {
                Err(error) if has_code(&error, "QueueMissing") => continue,
                other => other?,
            };
            for found in page.messages {
                left = left.saturating_sub(1);
                let message = Match::message(queue, found.message.unwrap_or_default());
                self.matches.push(message.at(found.excerpt));
            }
            turns.extend(page.next.map(|next| (queue, next)));
        }
        Ok(turns.is_empty())
    }

    async fn tasks(&mut self, mut left: u32) -> anyhow::Result<bool> {
        let mut request = ListTasksRequest { search: self.text.clone(), ..Default::default() };
        while left > 0 {
            request.per_page = left.min(PER_PAGE_MAX);
            let page = self.session.call(request.clone()).await?;
            for task in page.tasks {
                left = left.saturating_sub(1);
                let found = Match::by_id("task", &task.code, &task.id, state_word(&task));
                self.matches.push(found.at(task.excerpt));
            }
            let Some(next) = page.next else { return Ok(true) };
            request.previous = next;
        }
        Ok(false)
    }
}
