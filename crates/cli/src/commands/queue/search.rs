//! `bessemer queue messages` and `queue search`.
//!
//! Invariant: they follow the server's cursor until the page is full or the scan is complete, so an
//! empty result with exit status 0 means that nothing matches.

use std::io::{self, IsTerminal};

use bessemer_connection::session::Session;
use bessemer_model::MessageRef;
use bessemer_model::limits::{PER_PAGE_DEFAULT, PER_PAGE_MAX};
use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::{
    Excerpt, FoundMessage, GetMessageRequest, MessageState, SearchMessagesRequest,
    SearchMessagesResponse,
};
use clap::builder::NonEmptyStringValueParser;

use super::metadata::long_table;
use crate::commands::output::{moment, or_dash, row, show, table};
use crate::commands::schedule::word;
use crate::commands::search::if_found;

const PREVIEW_CHARS: usize = 80;

#[derive(Debug, clap::Args)]
pub struct MessagesArgs {
    /// Queue name.
    queue: String,
    /// Only messages in this state. A blocked message waits for an older one with its ordering key.
    #[arg(long, value_parser = word::<MessageState>())]
    state: Option<MessageState>,
    /// Only messages with this ordering key (SQS message group).
    #[arg(long, value_name = "KEY", value_parser = NonEmptyStringValueParser::new())]
    ordering_key: Option<String>,
    /// Only dead letters from this queue.
    #[arg(long, value_name = "QUEUE", value_parser = NonEmptyStringValueParser::new())]
    source: Option<String>,
    /// Continue from the cursor that an earlier command with the same filters printed.
    #[arg(long, value_name = "CURSOR")]
    previous: Option<String>,
    /// Stop after this many messages.
    #[arg(short = 'n', long, value_name = "N", default_value_t = PER_PAGE_DEFAULT)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    per_page: u32,
    /// Show all messages instead of one page.
    #[arg(long)]
    all: bool,
    /// Show whole bodies, attributes, and the source of a dead letter.
    #[arg(short, long)]
    long: bool,
}

#[derive(Debug, clap::Args)]
pub struct SearchArgs {
    #[command(flatten)]
    pub messages: MessagesArgs,
    /// A message id, or literal text of up to 256 bytes. The case of ASCII letters is ignored.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub text: String,
}

/// `text` is empty for a plain list.
pub async fn run(
    session: &mut Session,
    args: MessagesArgs,
    text: &str,
    json: bool,
) -> anyhow::Result<()> {
    let request = SearchMessagesRequest {
        queue: args.queue,
        text: text.to_owned(),
        state: args.state.unwrap_or_default().into(),
        source: args.source.unwrap_or_default(),
        ordering_key: args.ordering_key.unwrap_or_default(),
        ..Default::default()
    };
    let wanted = if args.all { usize::MAX } else { args.per_page as usize };
    let mut found = SearchMessagesResponse { next: args.previous.clone(), ..Default::default() };
    let named = if args.previous.is_none() { by_id(session, &request).await? } else { None };
    let result = follow(session, &request, wanted, &mut found).await;
    progress("");
    if result.is_err() && found.next == args.previous {
        return result;
    }
    if let Some(named) = named {
        let id = |one: &FoundMessage| one.message.as_ref().map(|message| message.id.clone());
        found.messages.retain(|one| id(one) != id(&named));
        found.messages.insert(0, named);
    }
    let text = match &found.messages[..] {
        messages if json || messages.is_empty() => String::new(),
        messages if args.long => {
            long_table(&messages.iter().filter_map(|one| one.message.clone()).collect::<Vec<_>>())
        }
        messages => short_table(messages),
    };
    show(json, &found, text);
    match &found.next {
        Some(next) => eprintln!(
            "stopped before the end of the queue; use --all, or --previous {next:?} to continue"
        ),
        None if found.messages.is_empty() && !json => {
            let further = if args.previous.is_some() { "further " } else { "" };
            eprintln!("no {further}message matches");
        }
        None => {}
    }
    result
}

/// The message whose native or SQS id is the text, if it passes the filters.
async fn by_id(
    session: &mut Session,
    search: &SearchMessagesRequest,
) -> anyhow::Result<Option<FoundMessage>> {
    let (queue, message) = (search.queue.clone(), search.text.trim().to_owned());
    if !matches!(message.parse::<MessageRef>(), Ok(MessageRef::Id(_))) {
        return Ok(None);
    }
    let request = GetMessageRequest { queue, message, ..Default::default() };
    let Some(mut message) = if_found(session.call(request).await)? else { return Ok(None) };
    let metadata = message.metadata.get_or_insert_default();
    if metadata.blocked {
        metadata.set_state(MessageState::Blocked);
    }
    let source = metadata.dead_letter.as_ref().map_or("", |origin| origin.queue.as_str());
    let passes = [MessageState::Unspecified, metadata.state()].contains(&search.state())
        && ["", source].contains(&search.source.as_str())
        && ["", metadata.ordering_key()].contains(&search.ordering_key.as_str());
    Ok(passes.then_some(FoundMessage { message: Some(message), until_ms: None, excerpt: None }))
}

/// Adds pages to `found`, which after an error still says where to continue.
async fn follow(
    session: &mut Session,
    request: &SearchMessagesRequest,
    wanted: usize,
    found: &mut SearchMessagesResponse,
) -> anyhow::Result<()> {
    loop {
        let per_page = (wanted - found.messages.len()).min(PER_PAGE_MAX as usize) as u32;
        let previous = found.next.clone().unwrap_or_default();
        let page =
            session.call(SearchMessagesRequest { previous, per_page, ..request.clone() }).await?;
        found.messages.extend(page.messages);
        found.examined += page.examined;
        found.total = page.total.max(found.examined);
        found.next = page.next;
        let SearchMessagesResponse { messages, next, examined, total } = &*found;
        if next.is_none() || messages.len() >= wanted {
            return Ok(());
        }
        progress(&format!("examined {examined} of {total} messages, found {}", messages.len()));
    }
}

/// Replaces the terminal's current line.
fn progress(line: &str) {
    if io::stderr().is_terminal() {
        eprint!("\r\x1b[K{line}");
    }
}

fn short_table(messages: &[FoundMessage]) -> String {
    let rows = messages.iter().filter_map(|found| {
        let message = found.message.as_ref()?;
        let metadata = message.metadata.as_ref()?;
        let body = message.body.as_deref().unwrap_or_default();
        Some(row![
            message.id,
            metadata.state().word(),
            moment(found.until_ms),
            or_dash(metadata.ordering_key.as_ref()),
            message.reserved_count,
            moment(metadata.posted_at_ms),
            preview(body, found.excerpt.as_ref()),
        ])
    });
    table(["id", "state", "until", "ordering_key", "reserved_count", "posted", "preview"], rows)
}

/// The surroundings of the match, or else the start of the body.
fn preview(body: &[u8], excerpt: Option<&Excerpt>) -> String {
    if let Some(Excerpt { field, before, text, after }) = excerpt {
        let place = if field == "body" { String::new() } else { format!("{field}: ") };
        return format!("{place}{before}{text}{after}");
    }
    let Ok(text) = str::from_utf8(body) else { return format!("({} bytes, binary)", body.len()) };
    let cut = text.char_indices().nth(PREVIEW_CHARS);
    cut.map_or_else(|| text.to_owned(), |(end, _)| format!("{}…", &text[..end]))
}
