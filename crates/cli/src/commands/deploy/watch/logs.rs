//! Prints the logs of an application's new tasks, for `deploy --watch`.
//!
//! Invariant: requests, connections and memory are bounded; tasks beyond the bounds are reported
//! as skipped.

use std::cell::RefCell;
use std::collections::VecDeque;

use bessemer_connection::exit::{Exit, code_of};
use bessemer_connection::session::Session;
use bessemer_connection::tasks::Piece;
use bessemer_connection::terminal::{escaped, escaped_json, warn};
use bessemer_model::limits::PER_PAGE_MAX;
use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::{GetTaskRequest, ListTasksRequest, Task};
use serde_json::json;
use tokio::task::JoinSet;

use crate::commands::output::print;

/// Logs that are read at once, and tasks that are checked per poll.
const FOLLOWED_MAX: usize = 32;
const PENDING_MAX: usize = 1000;
const PAGES_MAX: usize = 10;
/// An unfinished line is printed when it reaches this length.
const LINE_BYTES_MAX: usize = 64 << 10;

pub struct Logs {
    session: Session,
    json: bool,
    /// The highest task id seen; `None` before the first poll. Ids sort by creation.
    newest: Option<String>,
    pending: VecDeque<Pending>,
    /// Each returns its task if that is suspended.
    followed: JoinSet<Option<Pending>>,
}

/// A task that is not followed: it has not started, or is suspended.
struct Pending {
    task: Task,
    /// The position up to which its log was printed.
    from: u64,
    /// The name of the last wait that was printed.
    wait: String,
}

impl Pending {
    fn new(task: Task) -> Pending {
        Pending { task, from: 0, wait: String::new() }
    }

    fn has_output(&self) -> bool {
        match &self.task.wait {
            Some(wait) => wait.name != self.wait,
            None => self.task.started_at_ms.or(self.task.ended_at_ms).is_some(),
        }
    }
}

impl Logs {
    pub fn new(session: Session, json: bool) -> Logs {
        Logs { session, json, newest: None, pending: VecDeque::new(), followed: JoinSet::new() }
    }

    /// Follows the tasks of `codes` that were created after the first poll, once they have started.
    /// Requires a `LocalSet`.
    pub async fn poll(&mut self, codes: &[String]) -> anyhow::Result<()> {
        self.discover(codes).await?;
        while let Some(joined) = self.followed.try_join_next() {
            self.pending.extend(joined.ok().flatten());
        }
        for _ in 0..self.pending.len().min(FOLLOWED_MAX - self.followed.len()) {
            let Some(mut entry) = self.pending.pop_front() else { break };
            if entry.has_output() {
                self.followed.spawn_local(follow(self.session.clone(), entry, self.json));
                continue;
            }
            let request = GetTaskRequest { task: entry.task.id.clone(), ..Default::default() };
            match self.session.call(request).await.map(|task| entry.task = task) {
                Ok(()) if entry.has_output() => self.pending.push_front(entry),
                Ok(()) => self.pending.push_back(entry),
                Err(error) if code_of(&error) == Exit::NotFound => {}
                Err(error) => {
                    self.pending.push_back(entry);
                    return Err(error);
                }
            }
        }
        Ok(())
    }

    async fn discover(&mut self, codes: &[String]) -> anyhow::Result<()> {
        let (mut new, mut next) = (Vec::new(), Some(String::new()));
        let mut top = None;
        // Most polls find nothing, so the first page is short.
        for per_page in [1].into_iter().chain([PER_PAGE_MAX; PAGES_MAX]) {
            let Some(previous) = next else { break };
            let request = ListTasksRequest { previous, per_page, ..Default::default() };
            let page = self.session.call(request).await?;
            top = top.or_else(|| page.tasks.first().map(|task| task.id.clone()));
            let is_new = |task: &Task| self.newest.as_ref().is_some_and(|newest| task.id > *newest);
            next = page.next.filter(|_| page.tasks.iter().all(is_new));
            new.extend(page.tasks.into_iter().filter(is_new));
        }
        self.newest = Some(top.unwrap_or_default());
        let own = new.into_iter().rev().filter(|task| codes.contains(&task.code));
        self.pending.extend(own.map(Pending::new));
        let excess = self.pending.len().saturating_sub(PENDING_MAX);
        self.pending.drain(..excess);
        if excess > 0 || next.is_some() {
            warn("there are too many tasks; the logs of some are skipped");
        }
        Ok(())
    }
}

/// Prints whole lines, so that the logs of concurrent tasks do not mix.
async fn follow(mut session: Session, entry: Pending, json: bool) -> Option<Pending> {
    let Pending { task: Task { id, code, .. }, mut from, .. } = entry;
    let label = format!("{} {id}", escaped(&code));
    let emit = |fields: serde_json::Value, text: String| match json {
        true => print(escaped_json(&fields.to_string())),
        false => print(format!("{label} {}", escaped(&text.replace('\t', "    ")))),
    };
    let write = |bytes: &[u8]| {
        for line in String::from_utf8_lossy(bytes).lines() {
            emit(json!({"code": code, "task": id, "line": line}), format!("| {line}"));
        }
    };
    let unfinished = RefCell::new(Vec::new());
    let receive = |piece: &Piece| {
        if piece.left_out > 0 {
            write(&unfinished.take());
            warn(&format!("{label}: {} bytes of the log are no longer stored", piece.left_out));
        }
        let mut bytes = unfinished.borrow_mut();
        bytes.extend_from_slice(&piece.bytes);
        let end = bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        let end = if bytes.len() - end >= LINE_BYTES_MAX { bytes.len() } else { end };
        write(bytes.drain(..end).as_slice());
    };
    let followed = session.follow_until_suspended(&id, &mut from, receive).await;
    write(&unfinished.take());
    match followed {
        Ok(None) => {}
        Ok(Some(task)) => {
            let wait = task.wait.as_ref()?.name.clone();
            let fields = json!({"code": code, "task": id, "state": "suspended", "message": wait});
            emit(fields, format!("suspended: {wait}"));
            return Some(Pending { task, from, wait });
        }
        Err(error) => warn(&format!("{label}: cannot read the log: {error:#}")),
    }
    match session.ended(&id).await {
        Ok(task) => {
            let (state, message) = (task.state().word(), &task.message);
            let separator = if message.is_empty() { "" } else { ": " };
            let fields = json!({"code": code, "task": id, "state": state, "message": message});
            emit(fields, format!("{state}{separator}{message}"));
        }
        Err(error) => warn(&format!("{label}: {error:#}")),
    }
    None
}
