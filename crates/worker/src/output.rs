//! Prints each task's output and end, as the runner reports them to the cluster.
//!
//! Invariant: a slow or closed standard output never delays a task or the lease. Lines are dropped
//! instead; the cluster has the logs.

mod batch;

use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::io::{self, Write};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bessemer_connection::terminal::escaped;
use bessemer_host::heard::Watched;
use bessemer_model::work::{
    Cause, End, Event, Grant, HeldTask, Job, Offer, Ran, Report, WarmPlan, WarmVersion,
};
use bessemer_model::{Failure, PackageId, RunnerId, TaskId};
use bessemer_seam::BoxFuture;
use bessemer_seam::dispatcher::{Dispatcher, FoundPackage, HeldStream};
use serde_json::{Value, json};
use tokio::task::spawn_blocking;

const PENDING_BYTES_MAX: usize = 16 << 20;
/// A longer line is printed in parts.
const LINE_BYTES_MAX: usize = 64 << 10;
/// A longer result does not name a wait, and is not parsed.
const SUSPENSION_BYTES_MAX: usize = 2 << 10;
const WRITE_PERIOD: Duration = Duration::from_millis(50);
const FLUSH_TIME_MAX: Duration = Duration::from_secs(2);

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Writes a line to standard error, which may be closed: Ctrl-C also ends a `tee` behind the worker.
pub fn status(line: &str) {
    let _ = io::stderr().write_all(format!("{line}\n").as_bytes());
}

/// Writes lines to standard output from a thread that lasts as long as the process.
#[derive(Clone)]
pub struct Printer {
    /// The unwritten text, and the number of lines that did not fit.
    pending: Arc<Mutex<(String, u64)>>,
    json: bool,
}

impl Printer {
    pub fn start(json: bool) -> io::Result<Printer> {
        let printer = Printer { pending: Arc::default(), json };
        let writer = printer.clone();
        std::thread::Builder::new().name("output".into()).spawn(move || {
            loop {
                std::thread::sleep(WRITE_PERIOD);
                writer.write();
            }
        })?;
        Ok(printer)
    }

    pub async fn flush(&self) {
        let writer = self.clone();
        let _late =
            tokio::time::timeout(FLUSH_TIME_MAX, spawn_blocking(move || writer.write())).await;
    }

    fn write(&self) {
        let mut out = io::stdout().lock();
        let (text, dropped) = std::mem::take(&mut *lock(&self.pending));
        if out.write_all(text.as_bytes()).is_ok() && dropped > 0 {
            tracing::warn!(
                dropped,
                "standard output is too slow; `bessemer task logs` has all lines"
            );
        }
    }

    fn print(&self, line: &str) {
        let (text, dropped) = &mut *lock(&self.pending);
        match text.len() < PENDING_BYTES_MAX {
            true => text.extend([line, "\n"]),
            false => *dropped += 1,
        }
    }
}

struct Attempt {
    function: String,
    task: String,
    /// The ids of all tasks in its call, if that is a batch.
    batch: Option<Vec<String>>,
    at_most_once: bool,
    /// Output that has no line end yet.
    partial: Vec<u8>,
    printer: Printer,
}

impl Attempt {
    fn log(&mut self, bytes: &[u8]) {
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.partial.extend_from_slice(part);
            if part.ends_with(b"\n") || self.partial.len() >= LINE_BYTES_MAX {
                let whole = self.partial.len() - bessemer_model::text::partial_end(&self.partial);
                let rest = self.partial.split_off(whole);
                self.print_line();
                self.partial = rest;
            }
        }
    }

    fn print_line(&mut self) {
        let Attempt { function, task, partial, printer, .. } = self;
        let text = String::from_utf8_lossy(partial);
        let text = text.trim_end_matches(['\r', '\n']);
        printer.print(&match printer.json {
            true => json!({"function": function, "task": task, "output": text}).to_string(),
            false => format!("[{function} {task}] {text}"),
        });
        partial.clear();
    }

    /// `ends` replaces the state and the message for each task of a batch.
    fn end(mut self, end: (&str, &str), ms: Option<u64>, ends: Option<Vec<(&str, String)>>) {
        if !self.partial.is_empty() {
            self.print_line();
        }
        let tasks = self.batch.as_deref().unwrap_or(std::slice::from_ref(&self.task));
        for (place, task) in tasks.iter().enumerate() {
            let own = ends.as_ref().map(|ends| (ends[place].0, ends[place].1.as_str()));
            self.print_end(task, own.unwrap_or(end), ms);
        }
    }

    fn print_end(&self, task: &str, (state, message): (&str, &str), ms: Option<u64>) {
        let Attempt { function, printer, .. } = self;
        if printer.json {
            let line = json!({
                "function": function, "task": task, "state": state, "ms": ms, "message": message,
            });
            return printer.print(&line.to_string());
        }
        let time = ms.map(|ms| format!(" in {ms} ms")).unwrap_or_default();
        let colon = if message.is_empty() { "" } else { ": " };
        printer.print(&format!("{function} {task} {state}{time}{colon}{}", escaped(message)));
    }

    fn interrupt(self) {
        let message = match self.at_most_once {
            true => "it runs at most once, so it fails if it may have started",
            false => "returned to the cluster",
        };
        self.end(("interrupted", message), None, None);
    }
}

/// The wait at which an SDK function stopped. Only for display: the cluster suspends a task
/// whatever its attempt reports.
fn open_wait(ran: &Ran) -> Option<String> {
    let body = &ran.result.as_ref()?.body;
    if body.len() > SUSPENSION_BYTES_MAX || !body.starts_with(br#"{"$bessemer":"#) {
        return None;
    }
    let result: Value = serde_json::from_slice(body).ok()?;
    result["name"].as_str().filter(|_| result["$bessemer"] == "suspended").map(str::to_owned)
}

/// The attempts that have no last line yet.
type Attempts = Arc<Mutex<BTreeMap<(TaskId, u32), Attempt>>>;

/// A dispatcher that also prints.
pub struct Printing {
    inner: Watched,
    printer: Printer,
    attempts: Attempts,
    /// The tasks that have ended, until the cluster has responded to that report.
    undelivered: Mutex<BTreeSet<TaskId>>,
}

impl Printing {
    pub fn new(inner: Watched, printer: Printer) -> Printing {
        Printing { inner, printer, attempts: Attempts::default(), undelivered: Mutex::default() }
    }

    fn print(&self, report: &Report) -> Option<()> {
        let (mut attempts, key) = (lock(&self.attempts), (report.task, report.attempt));
        match &report.event {
            Event::Logged { bytes, .. } => attempts.get_mut(&key)?.log(bytes),
            Event::Ended(ran) => {
                let wait = open_wait(ran);
                let state = match ran.end {
                    End::Complete if wait.is_some() => "suspended",
                    End::Complete => "complete",
                    End::Error if ran.cause == Some(Cause::Throttled) => "throttled",
                    End::Error if ran.cause == Some(Cause::Unfit) => "unfit",
                    End::Error if ran.cause == Some(Cause::Killed) => "interrupted",
                    End::Error => "error",
                    End::TimedOut => "timed_out",
                    End::Cancelled => "cancelled",
                };
                let failure = bessemer_model::work::failure::shown(&ran.message);
                let message = wait.as_deref().unwrap_or(&failure);
                let attempt = attempts.remove(&key)?;
                let ends = attempt.batch.as_ref().and_then(|tasks| batch::ends(ran, tasks.len()));
                attempt.end((state, message), Some(ran.took.run.0), ends);
            }
            Event::Lost | Event::LostBy(_) => attempts.remove(&key)?.interrupt(),
            Event::Unstarted(_) => drop(attempts.remove(&key)),
            _ => {}
        }
        Some(())
    }

    /// Call it when the runner has stopped. `Drop` could come after the last flush, because the
    /// runner's background tasks share this value and may outlive it.
    pub fn interrupt_all(&self) {
        std::mem::take(&mut *lock(&self.attempts)).into_values().for_each(Attempt::interrupt);
        for task in std::mem::take(&mut *lock(&self.undelivered)) {
            tracing::warn!(
                %task,
                "the task has ended, but the cluster has not confirmed its result; it may be \
                 treated as lost"
            );
        }
    }
}

impl Dispatcher for Printing {
    fn join(&self, offer: Offer) -> BoxFuture<'_, Result<Grant, Failure>> {
        self.inner.join(offer)
    }

    fn held(&self, runner: RunnerId) -> Box<dyn HeldStream> {
        Box::new(Lists { inner: self.inner.held(runner), attempts: self.attempts.clone() })
    }

    fn job(&self, task: TaskId, attempt: u32) -> BoxFuture<'_, Option<Job>> {
        Box::pin(async move {
            let job = self.inner.job(task, attempt).await?;
            let (function, printer) = (job.code.to_string(), self.printer.clone());
            let at_most_once = job.at_most_once;
            let entry = Attempt {
                function,
                task: task.to_string(),
                batch: batch::tasks(&job),
                at_most_once,
                partial: Vec::new(),
                printer,
            };
            lock(&self.attempts).insert((task, attempt), entry);
            Some(job)
        })
    }

    /// A worker's instances do not depend on the cluster.
    fn warm_plan(&self, _: RunnerId, _: Vec<WarmVersion>) -> BoxFuture<'_, Option<WarmPlan>> {
        Box::pin(ready(None))
    }

    fn package(&self, package: PackageId) -> BoxFuture<'_, FoundPackage> {
        self.inner.package(package)
    }

    fn report(&self, reports: Vec<Report>) -> BoxFuture<'_, Result<Vec<bool>, Failure>> {
        for report in &reports {
            self.print(report);
        }
        let ended = reports.iter().filter(|report| matches!(report.event, Event::Ended(_)));
        let ended: Vec<TaskId> = ended.map(|report| report.task).collect();
        lock(&self.undelivered).extend(&ended);
        Box::pin(async move {
            let accepted = self.inner.report(reports).await?;
            let mut undelivered = lock(&self.undelivered);
            for task in &ended {
                undelivered.remove(task);
            }
            Ok(accepted)
        })
    }
}

/// Ends the attempts that the cluster has taken away.
struct Lists {
    inner: Box<dyn HeldStream>,
    attempts: Attempts,
}

impl HeldStream for Lists {
    fn next(&mut self) -> BoxFuture<'_, Option<Vec<HeldTask>>> {
        Box::pin(async {
            let held = self.inner.next().await?;
            if self.is_partial() {
                return Some(held);
            }
            let mut attempts = lock(&self.attempts);
            let mut gone = std::mem::take(&mut *attempts);
            attempts.extend(held.iter().filter_map(|it| gone.remove_entry(&(it.task, it.attempt))));
            gone.into_values().for_each(Attempt::interrupt);
            Some(held)
        })
    }

    fn is_partial(&self) -> bool {
        self.inner.is_partial()
    }
}
