//! The logs of attempts that share an instance.
//!
//! A short log stays in memory, and is sent to the runner. A longer one moves to a file, which then
//! has all of it. Output that names no attempt is marked, and goes to every open log.
//! Invariant: an attempt takes at most `MEMORY_BYTES_MAX` here, and as much in the runner.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write;
use std::path::PathBuf;

use super::mixer::{Mixer, Source};
use crate::mask::{Masker, Search};
use crate::protocol::Said;
use crate::warm::protocol::{Body, Progress};
use crate::{disk, files};

const MEMORY_BYTES_MAX: usize = 16 << 10;
/// Of the instance's output, in each log but the oldest open one, which only `Mixer` limits.
const COPIED_BYTES_MAX: usize = 8 << 10;

#[derive(Default)]
struct Log {
    /// Ascends with the time of opening.
    number: u64,
    token: String,
    /// Its attempt has the instance to itself, so all output is that attempt's.
    is_alone: bool,
    search: Search,
    memory: Vec<u8>,
    /// The bytes of `memory` that the runner has.
    reported: usize,
    file: Option<PathBuf>,
    mixer: Mixer,
    copied: usize,
    /// It is listed in `Store::changed`.
    has_changed: bool,
}

/// What writing to a log needs.
#[derive(Default)]
struct Store {
    dir: PathBuf,
    changed: Vec<String>,
}

/// All keys are request ids.
#[derive(Default)]
pub(super) struct Logs {
    open: BTreeMap<String, Log>,
    closed: BTreeMap<String, Log>,
    opened: u64,
    store: Store,
}

impl Logs {
    pub fn new(dir: PathBuf) -> Logs {
        Logs { store: Store { dir, changed: Vec::new() }, ..Logs::default() }
    }

    pub fn open_count(&self) -> usize {
        self.open.len()
    }

    pub fn has_reports(&self) -> bool {
        !self.store.changed.is_empty()
    }

    pub fn open(&mut self, id: String, token: String, is_alone: bool) {
        self.opened += 1;
        self.open.insert(id, Log { number: self.opened, token, is_alone, ..Log::default() });
    }

    /// Masks and adds an attempt's output. Returns whether its log is open.
    pub fn push(&mut self, id: &str, bytes: &[u8], masker: &Masker) -> bool {
        let Some(log) = self.open.get_mut(id) else { return false };
        let masked = log.search.push(masker, bytes);
        self.store.write(id, log, Source::Task, &masked);
        true
    }

    pub fn note(&mut self, id: &str, text: &str) {
        if let Some(log) = self.open.get_mut(id) {
            self.store.write(id, log, Source::Guard, format!("[bessemer] {text}\n").as_bytes());
        }
    }

    /// Adds masked output of the instance.
    pub fn broadcast(&mut self, bytes: &[u8]) {
        let oldest = self.open.iter().min_by_key(|(_, log)| log.number);
        let Some(oldest) = oldest.map(|(id, _)| id.clone()) else { return };
        for (id, log) in &mut self.open {
            let had_room = log.copied <= COPIED_BYTES_MAX;
            log.copied = log.copied.saturating_add(bytes.len());
            if *id == oldest || log.copied <= COPIED_BYTES_MAX {
                let source = if log.is_alone { Source::Task } else { Source::Instance };
                self.store.write(id, log, source, bytes);
            } else if had_room {
                let task = oldest.rsplit_once('-').unwrap_or_default().0;
                let note = format!("[bessemer] The instance's output continues in task {task}.\n");
                self.store.write(id, log, Source::Guard, note.as_bytes());
            }
        }
    }

    pub fn close(&mut self, id: &str, masker: &Masker) {
        if let Some((id, mut log)) = self.open.remove_entry(id) {
            let held = log.search.finish(masker);
            self.store.write(&id, &mut log, Source::Task, &held);
            let rest = log.mixer.finish();
            self.store.append(&id, &mut log, rest);
            self.closed.insert(id, log);
        }
    }

    /// Drops a closed log, and returns its attempt's token. The runner removes the file.
    pub fn forget(&mut self, id: &str) -> Option<String> {
        self.closed.remove(id).map(|log| log.token)
    }

    /// Moves every log to its file.
    pub fn spill(&mut self) {
        for (id, log) in self.open.iter_mut().chain(&mut self.closed) {
            self.store.append_to_file(id, log, &[]);
        }
    }

    pub fn take_reports(&mut self) -> Vec<Said> {
        let report = |id: String| {
            let log = self.open.get_mut(&id).or_else(|| self.closed.get_mut(&id))?;
            log.has_changed = false;
            let from = std::mem::replace(&mut log.reported, log.memory.len());
            let progress = match log.file {
                Some(_) => Progress::Spilled,
                None => Progress::Logged(Body::new(log.memory[from..].to_vec())),
            };
            Some(Said::Shared(id, progress))
        };
        self.store.changed.drain(..).filter_map(report).collect()
    }
}

impl Store {
    fn write(&mut self, id: &str, log: &mut Log, source: Source, bytes: &[u8]) {
        let text = log.mixer.add(source, bytes);
        self.append(id, log, text);
    }

    fn append(&mut self, id: &str, log: &mut Log, mut text: Vec<u8>) {
        if text.is_empty() {
            return;
        }
        if log.file.is_some() || log.memory.len() + text.len() > MEMORY_BYTES_MAX {
            return self.append_to_file(id, log, &text);
        }
        log.memory.append(&mut text);
        self.note_change(id, log);
    }

    fn append_to_file(&mut self, id: &str, log: &mut Log, text: &[u8]) {
        if log.file.is_none() {
            self.note_change(id, log);
        }
        let path = log.file.get_or_insert_with(|| files::shared_log(&self.dir, id));
        let earlier = std::mem::take(&mut log.memory);
        // On a full disk the log ends, and the attempt continues.
        if let Ok(mut file) = File::options().create(true).append(true).open(path)
            && file.write_all(&earlier).and_then(|()| file.write_all(text)).is_ok()
        {
            disk::shorten(&file);
        }
    }

    fn note_change(&mut self, id: &str, log: &mut Log) {
        if !std::mem::replace(&mut log.has_changed, true) {
            self.changed.push(id.to_owned());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_log_is_masked_apart_and_gets_bounded_instance_output() {
        let (mut logs, mut masker) = (Logs::default(), Masker::new(&[]).unwrap());
        for (id, token) in [("b-1", "token-b"), ("a-1", "token-a")] {
            masker.add_token(token);
            logs.open(id.into(), token.into(), false);
        }
        for (id, text) in [("a-1", "tok"), ("b-1", "token-a\n"), ("a-1", "en-a")] {
            assert!(logs.push(id, text.as_bytes(), &masker));
        }
        let long = "x".repeat(COPIED_BYTES_MAX);
        for text in ["o", "ne\n", &long, "\n"] {
            logs.broadcast(text.as_bytes());
        }
        let logged = |id: &str, rest: &str| {
            let text = format!("***\n[instance] one\n{rest}\n");
            Said::Shared(id.into(), Progress::Logged(Body::Text(text)))
        };
        let cut = logged("a-1", "[bessemer] The instance's output continues in task b.");
        assert_eq!(logs.take_reports(), [logged("b-1", &format!("[instance] {long}")), cut]);
        assert_eq!(logs.take_reports(), []);
    }
}
