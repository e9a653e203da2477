//! The state of one event from the worker, which its function, its threads and its log share.
//!
//! Invariant: an attempt sends exactly one answer, and no log frame after it.

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::Value;
use tokio::sync::watch;

use super::eager_store::EagerStore;
use super::emit::Emitter;
use super::frames::{Frame, Outbox};
use super::project::refused;
use super::steps::Journal;
use super::{Failure, Project, lock};
use crate::Error;

const LOG_FRAME_BYTES_MAX: usize = 1 << 20;
/// The test mode enforces no timeout, and reports the default one.
const EAGER_TIMEOUT: Duration = Duration::from_secs(86_400);

tokio::task_local! {
    /// The attempt whose function or blocking closure is running.
    pub(super) static CURRENT: Arc<Attempt>;
}

/// What all attempts of one connection share.
#[derive(Default)]
pub(super) struct Connection {
    pub outbox: Outbox,
    /// The first call of a task creates it, so that all tasks share its connections to the cluster.
    project: OnceLock<Project>,
}

/// The reason why an attempt's function must not continue.
#[derive(Clone)]
pub(super) enum Stop {
    /// The task was cancelled or has timed out, or the worker is gone.
    Aborted,
    /// The function has reached the open wait with this name.
    Suspended(String),
    /// The function has returned.
    Returned,
}

pub(super) struct Attempt {
    pub id: String,
    pub function: String,
    pub deadline: SystemTime,
    pub journal: Journal,
    pub emitter: Emitter,
    /// In the test mode, it takes the place of the cluster.
    pub eager: Option<Arc<EagerStore>>,
    /// It is set once, by the first reason.
    pub stop: watch::Sender<Option<Stop>>,
    /// Each blocking closure holds a receiver until it returns.
    pub threads: watch::Sender<()>,
    /// It runs alone, but an earlier task has left a program that shares the process's output.
    #[cfg(target_os = "linux")]
    pub has_leftover_programs: bool,
    at_most_once: bool,
    variables: HashMap<String, String>,
    connection: Arc<Connection>,
    project: OnceLock<Result<Project, Error>>,
    log: Mutex<Log>,
}

#[derive(Default)]
struct Log {
    is_closed: bool,
    /// The number of bytes that were dropped since the log last said so.
    dropped_bytes: usize,
}

impl Attempt {
    pub fn new(event: &Frame, connection: Arc<Connection>) -> io::Result<Attempt> {
        let metadata: Value = serde_json::from_slice(&event.metadata)?;
        let variables = metadata["variables"].as_object().into_iter().flatten();
        let variables =
            variables.filter_map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned())));
        let deadline = Duration::from_millis(metadata["deadline_ms"].as_u64().unwrap_or_default());
        Ok(Attempt {
            id: event.id.clone(),
            function: metadata["function"].as_str().unwrap_or_default().to_owned(),
            deadline: UNIX_EPOCH.checked_add(deadline).unwrap_or(UNIX_EPOCH),
            #[cfg(target_os = "linux")]
            has_leftover_programs: metadata["leftovers"] == "programs",
            at_most_once: metadata["at_most_once"] == true,
            ..Attempt::plain(variables.collect(), connection)
        })
    }

    pub fn eager(
        function: &str,
        variables: HashMap<String, String>,
        store: Arc<EagerStore>,
    ) -> Attempt {
        let why = "A job in the test mode has no cluster. Test it with `bessemer dev`";
        Attempt {
            function: function.to_owned(),
            deadline: SystemTime::now() + EAGER_TIMEOUT,
            eager: Some(store),
            project: OnceLock::from(Err(refused("NotConfigured", why))),
            ..Attempt::plain(variables, Arc::default())
        }
    }

    fn plain(variables: HashMap<String, String>, connection: Arc<Connection>) -> Attempt {
        Attempt {
            id: String::new(),
            function: String::new(),
            deadline: UNIX_EPOCH,
            journal: Journal::default(),
            emitter: Emitter::default(),
            eager: None,
            stop: watch::Sender::new(None),
            threads: watch::Sender::new(()),
            #[cfg(target_os = "linux")]
            has_leftover_programs: false,
            at_most_once: false,
            variables,
            connection,
            project: OnceLock::new(),
            log: Mutex::default(),
        }
    }

    pub fn task_id(&self) -> &str {
        self.variable("TASK_ID").unwrap_or_default()
    }

    pub fn variable(&self, name: &str) -> Option<&str> {
        self.variables.get(name).map(String::as_str)
    }

    pub fn project(&self) -> Result<&Project, Error> {
        let create = || {
            let token = self.variable("BESSEMER_TOKEN").unwrap_or_default();
            let shared = match self.connection.project.get() {
                Some(shared) => shared,
                None => {
                    let created = Project::configured(Some(String::new()))?;
                    self.connection.project.get_or_init(|| created)
                }
            };
            shared.for_task(token, self.variable("TRACEPARENT"))
        };
        self.project.get_or_init(create).as_ref().map_err(Error::clone)
    }

    pub fn request_stop(&self, reason: Stop) {
        self.stop.send_modify(|stop| {
            stop.get_or_insert(reason);
        });
    }

    /// Waits until the attempt has a reason to stop.
    pub async fn stopped(&self) {
        // The sender lives as long as `self`, so the wait cannot fail.
        let _ = self.stop.subscribe().wait_for(Option::is_some).await;
    }

    pub fn stop_reason(&self) -> Option<Stop> {
        self.stop.borrow().clone()
    }

    /// Adds to the task's log. It returns `false` if the attempt has already been answered.
    pub fn log(&self, text: &[u8]) -> bool {
        if self.eager.is_some() {
            // The test harness captures only what the macros print.
            eprint!("{}", String::from_utf8_lossy(text));
            return true;
        }
        let (mut log, outbox) = (lock(&self.log), &self.connection.outbox);
        if log.is_closed {
            return false;
        }
        for part in text.chunks(LOG_FRAME_BYTES_MAX) {
            if outbox.is_full() {
                log.dropped_bytes += part.len();
            } else {
                self.report_dropped(&mut log);
                outbox.send("log", &self.id, part);
            }
        }
        true
    }

    /// Sends the result as JSON, or the failure.
    pub fn answer(&self, outcome: Result<String, Failure>) {
        let (kind, body) = match outcome {
            Ok(result) => ("response", result),
            Err(failure) => ("error", failure.to_json().to_string()),
        };
        let mut log = lock(&self.log);
        self.report_dropped(&mut log);
        log.is_closed = true;
        self.connection.outbox.send(kind, &self.id, body.as_bytes());
        if self.at_most_once {
            // Another task could crash the process before the session writes the answer.
            self.connection.outbox.flush();
        }
    }

    fn report_dropped(&self, log: &mut Log) {
        let bytes = std::mem::take(&mut log.dropped_bytes);
        if bytes > 0 {
            let note = format!("\n[{bytes} bytes were dropped, because the log grew too fast]\n");
            self.connection.outbox.send("log", &self.id, note.as_bytes());
        }
    }
}
