//! One page of a search through a queue's messages, from one frozen view.
//!
//! Invariants: a request's work and memory do not grow with the queue; every request makes progress;
//! text is matched after redaction, so a search cannot be used to guess a hidden value.

use std::sync::Arc;
use std::time::Duration;

use bessemer_engine::Fault;
use bessemer_engine::read_scan::{Cursor, Filter, Progress, Scan};
use bessemer_model::{OrderingKey, ProjectId, QueueName};
use bessemer_seam::kv::KvRead;

use super::text::{Excerpt, TextMatcher};
use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::messages::{MessageView, check_count};
use crate::routes::hide_signatures;
use crate::service::{Freshness, Service};

/// A request ends at the first of these bounds. A step examines up to 256 messages.
const REQUEST_STEPS: u32 = 100;
const REQUEST_BYTES: usize = 32 << 20;
const REQUEST_TIME: Duration = Duration::from_millis(500);
const SLICE_TIME: Duration = Duration::from_millis(4);
/// Content on one page, unless it has a single message.
const PAGE_BYTES_MAX: usize = 1 << 20;

/// What stays the same on all pages of a search.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MessageSearch {
    pub queue: QueueName,
    pub filter: Filter,
    pub text: Option<TextMatcher>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FoundMessage {
    pub message: MessageView,
    /// Set if the search has a text.
    pub excerpt: Option<Excerpt>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MessagePage {
    pub messages: Vec<FoundMessage>,
    /// For `MessageSearch::cursor`; `None` when the search is complete.
    pub next: Option<String>,
    pub examined: u64,
    /// A whole search would now examine at most this many messages.
    pub total: u64,
}

impl MessageSearch {
    /// Reads a `MessagePage::next`. `None` if it is damaged or belongs to another search, which
    /// would silently skip messages.
    pub fn cursor(&self, text: &str) -> Option<Cursor> {
        Cursor::parse(text.rsplit_once('-')?.0).filter(|cursor| self.cursor_text(*cursor) == text)
    }

    fn cursor_text(&self, cursor: Cursor) -> String {
        let (cursor, Filter { stage, source, ordering_key }) = (cursor.to_string(), &self.filter);
        let mut checksum = blake3::Hasher::new();
        checksum.update(&[stage.map_or(0, |stage| stage as u8)]);
        for field in [
            cursor.as_str(),
            self.queue.as_str(),
            source.as_ref().map_or("", QueueName::as_str),
            ordering_key.as_ref().map_or("", OrderingKey::as_str),
            self.text.as_ref().map_or("", TextMatcher::as_str),
        ] {
            checksum.update(field.as_bytes()).update(&[0xff]);
        }
        format!("{cursor}-{:.8}", checksum.finalize().to_hex().as_str())
    }
}

impl Service {
    /// Up to `count` (1..=100) matches. Needs read. Rejects: `QueueMissing`.
    pub async fn search_messages(
        &self,
        caller: &Caller,
        project: &ProjectId,
        search: &MessageSearch,
        from: Option<Cursor>,
        count: u32,
        freshness: Freshness,
    ) -> Result<MessagePage, ServiceError> {
        caller.may_read_named(project, search.queue.as_str(), freshness)?;
        check_count(count)?;
        let view = self.view(project, freshness).await?;
        self.project_exists(view.as_ref(), project)?;
        let scan = Scan::open(view.as_ref(), project, &search.queue, search.filter.clone(), from)??;
        let mut page = Box::new(PageBuilder {
            view,
            caller: caller.clone(),
            project: project.clone(),
            search: search.clone(),
            progress: scan.progress(),
            scan,
            found: Vec::new(),
            wanted: count as usize,
            found_bytes: 0,
            read_bytes: 0,
            steps: 0,
        });
        let deadline = self.runtime.elapsed() + REQUEST_TIME;
        while !page.is_done() && (page.steps == 0 || self.runtime.elapsed() < deadline) {
            let runtime = self.runtime.clone();
            let slice = move || -> Result<_, Fault> {
                let end = runtime.elapsed() + SLICE_TIME;
                loop {
                    page.step()?;
                    if page.is_done() || runtime.elapsed() >= end {
                        return Ok(page);
                    }
                }
            };
            page = self.paced(project, slice).await??;
        }
        Ok(MessagePage {
            next: page.progress.next.map(|cursor| search.cursor_text(cursor)),
            examined: page.progress.examined,
            total: page.scan.total(),
            messages: page.found,
        })
    }
}

/// Owns all that a slice needs, because that runs on another thread.
struct PageBuilder {
    view: Arc<dyn KvRead>,
    caller: Caller,
    project: ProjectId,
    search: MessageSearch,
    scan: Scan,
    /// Behind that of `scan` if the page filled up within a step.
    progress: Progress,
    found: Vec<FoundMessage>,
    /// Matches that the page still takes.
    wanted: usize,
    found_bytes: usize,
    read_bytes: usize,
    steps: u32,
}

impl PageBuilder {
    fn is_done(&self) -> bool {
        self.progress.next.is_none()
            || self.wanted == 0
            || self.steps >= REQUEST_STEPS
            || self.read_bytes >= REQUEST_BYTES
    }

    fn step(&mut self) -> Result<(), Fault> {
        let MessageSearch { queue, text, .. } = &self.search;
        let count_max = if text.is_some() { usize::MAX } else { self.wanted + 1 };
        let mut messages = self.scan.step(self.view.as_ref(), count_max)?;
        hide_signatures(
            &self.caller,
            &self.project,
            queue,
            messages.iter_mut().map(|one| &mut one.1),
        );
        self.steps += 1;
        self.progress = self.scan.progress();
        for (before, message) in messages {
            let bytes = message.body.len() + message.metadata.extras.bytes();
            self.read_bytes += bytes;
            let excerpt = text.as_ref().and_then(|text| first_match(text, &message));
            if text.is_some() && excerpt.is_none() {
                continue;
            }
            self.found_bytes += bytes;
            if self.wanted == 0 || (self.found_bytes > PAGE_BYTES_MAX && !self.found.is_empty()) {
                (self.wanted, self.progress) = (0, before);
                break;
            }
            self.wanted -= 1;
            self.found.push(FoundMessage { message, excerpt });
        }
        Ok(())
    }
}

fn first_match(text: &TextMatcher, message: &MessageView) -> Option<Excerpt> {
    let MessageView { body, metadata, status, .. } = message;
    let deduplication_id = || metadata.labels.as_ref()?.deduplication_id.as_deref();
    let in_attributes = || {
        metadata.extras.attributes.iter().find_map(|one| {
            let found =
                text.excerpt("", &one.value).or_else(|| text.excerpt("", one.name.as_bytes()));
            found.map(|found| Excerpt { field: format!("attributes.{}", one.name), ..found })
        })
    };
    text.excerpt("body", body)
        .or_else(in_attributes)
        .or_else(|| text.excerpt("ordering_key", status.ordering_key.as_ref()?.as_str().as_bytes()))
        .or_else(|| text.excerpt("deduplication_id", deduplication_id()?.as_bytes()))
}
