//! A warm instance, as its guard sees it: the states of AWS Lambda's Runtime API.
//!
//! Invariants: it has either one attempt or shared ones (`shared.rs`); an event is sent at most
//! once; the first response counts. An attempt that runs alone lasts until the handler asks for the
//! next event, so its log has all that the handler did for it, and an instance that reports an
//! answer is ready for another attempt.

mod batch;
mod error;
mod frames;
pub mod http;
pub(crate) mod leftovers;
mod memory;
mod pacing;
pub(crate) mod peer;
pub(crate) mod protocol;
pub(crate) mod retry;
pub(crate) mod server;
mod shared;
pub(crate) mod stream;

use std::collections::{BTreeSet, VecDeque};
use std::fmt::Write;
use std::io;
use std::net::TcpListener;
use std::time::{Duration, Instant, SystemTime};

use rustix::process::Pid;
use serde_json::json;

use crate::grace::Grace;
use crate::output::Output;
use crate::protocol::{How, Spec};
use http::{Call, Request, Response};
use leftovers::{Leftovers, Programs};
use memory::Memory;
use peer::{Peer, Peers};
use protocol::{Announcement, Answer, Assigned, Body, Invocation, Warm};
use server::Exchange;
use shared::Shared;
use stream::Stream;

/// After a response, for the next request; after a failed start, for the process to exit.
const LINGER: Duration = Duration::from_secs(2);
/// Notes on protocol errors in the log of one attempt.
const NOTES_MAX: usize = 5;
/// Between two checks for a memory leak, while attempts are shared.
const LEAK_CHECK_PERIOD: Duration = Duration::from_millis(100);

/// Of the attempt that runs alone.
enum Phase {
    /// With the last answer, which a runner that dies may not have reported.
    Idle(Option<Answer>),
    Queued(Box<Invocation>),
    Running,
    Answered(Answer),
}

/// What the guard is to do.
pub(crate) enum Step {
    Continue,
    /// With what a command has announced.
    Ready(Option<Announcement>),
    Answered {
        answer: Answer,
        has_log: bool,
        wants_replacement: bool,
    },
    End(How),
}

pub(crate) struct Instance {
    settings: Warm,
    output: Output,
    memory: Option<Memory>,
    leak_checked_at: Instant,
    phase: Phase,
    /// Of the attempt that runs alone.
    grace: Grace,
    pub shared: Shared,
    /// Its newest attempt, unless that is shared, and when it came.
    pub assigned: Option<(Assigned, SystemTime)>,
    /// Of the present phase; `None` while it is ready and idle.
    pub deadline: Option<Instant>,
    /// The requests for the next event.
    polling: VecDeque<Exchange>,
    /// A connection of the worker protocol, which gets events without requests.
    pub stream: Option<Stream>,
    /// Who opened that connection. It stays set after the connection has closed.
    peer: Option<Peer>,
    /// When that happened to a command.
    closed_at: Option<Instant>,
    /// It belongs to `bessemer worker`, whose standard error the guard has.
    has_operator: bool,
    /// It was told to exit.
    is_retired: bool,
    has_raised_limit: bool,
    /// It has asked for an event at least once.
    pub is_ready: bool,
    /// Its loader wants no further attempt.
    is_draining: bool,
    /// The application has asked for a new process, by sending SIGTERM to itself.
    wants_replacement: bool,
    start_error: Option<String>,
    notes: usize,
    /// Set once it is ready.
    programs: Option<Programs>,
    /// Of its newest attempt.
    leftovers: Option<Leftovers>,
    /// The attempts that have got the event of a batch, until they answer.
    batches: BTreeSet<String>,
}

impl Instance {
    /// Serves the Runtime API on `listener`. `forward` must lead each request to `handle`.
    pub fn serve(
        (spec, settings): (&Spec, Warm),
        (listener, peers): (TcpListener, Peers),
        output: Output,
        forward: impl Fn(Exchange) + Clone + Send + 'static,
    ) -> io::Result<Instance> {
        server::serve(listener, peers, &settings, forward)?;
        Ok(Instance {
            deadline: Some(Instant::now() + Duration::from_millis(settings.start_ms_max)),
            settings,
            shared: Shared::new(output.clone(), Duration::from_millis(spec.grace_ms)),
            output,
            leak_checked_at: Instant::now(),
            memory: Memory::open(&spec.groups, spec.memory_bytes),
            phase: Phase::Idle(None),
            grace: Grace::fixed(0),
            assigned: None,
            polling: VecDeque::new(),
            stream: None,
            peer: None,
            closed_at: None,
            has_operator: spec.application.is_some(),
            is_retired: false,
            has_raised_limit: false,
            is_ready: false,
            is_draining: false,
            wants_replacement: false,
            start_error: None,
            notes: 0,
            programs: None,
            leftovers: None,
            batches: BTreeSet::new(),
        })
    }

    pub fn is_idle(&self) -> bool {
        matches!(self.phase, Phase::Idle(_))
            && !self.shared.has_queued()
            && !self.shared.has_running()
    }

    /// Whether the handler is working on an event.
    pub fn is_running(&self) -> bool {
        matches!(self.phase, Phase::Running) || self.shared.has_running()
    }

    /// As `Grace::end_ms`, for its attempts.
    pub fn grace_end_ms(&self, until_ms: u64) -> Option<u64> {
        match self.phase {
            Phase::Idle(_) => Grace::end_ms(self.shared.graces(), until_ms),
            _ => Grace::end_ms([self.grace], until_ms),
        }
    }

    /// `None` if it no longer has the attempt.
    pub fn grace_mut(&mut self, id: &str) -> Option<&mut Grace> {
        match &self.assigned {
            Some((alone, _)) if alone.id() == id => Some(&mut self.grace),
            _ => self.shared.grace_mut(id),
        }
    }

    /// Processes that appear below `init` from now on were started by attempts.
    pub fn watch_programs(&mut self, init: Pid) {
        self.programs = self.output.pipe_id().map(|pipe| Programs::new(init, pipe));
    }

    pub fn invoke(&mut self, mut invocation: Box<Invocation>) {
        let has_programs = invocation.concurrency <= 1
            && self.stream.is_some()
            && self.programs.as_mut().is_some_and(Programs::are_running);
        if invocation.concurrency > 1 || self.settings.is_command {
            assert!(matches!(self.phase, Phase::Idle(_)), "no attempt joins one that runs alone");
            (self.phase, self.assigned, self.notes) = (Phase::Idle(None), None, 0);
            self.leftovers = self.output.open(&mut invocation, has_programs);
            return self.shared.enqueue(*invocation);
        }
        assert!(self.is_idle(), "an attempt that runs alone gets an idle instance");
        self.grace = invocation.grace;
        self.leftovers = self.output.resume(&mut invocation, has_programs);
        self.await_request();
        (self.assigned, self.notes) = (Some((invocation.assigned.clone(), SystemTime::now())), 0);
        self.phase = Phase::Queued(invocation);
    }

    /// Bounds the wait for a request for an event.
    fn await_request(&mut self) {
        let start_max = Duration::from_millis(self.settings.start_ms_max);
        self.deadline.get_or_insert(Instant::now() + start_max);
    }

    /// Tells a process that waits for an event that none will come.
    pub fn retire(&mut self) {
        self.is_retired = true;
        self.stream.iter_mut().for_each(|stream| stream.signal("retire", "-"));
    }

    /// Sends queued events, as far as the handler waits for them. The caller has checked the lease.
    pub fn deliver(&mut self) {
        self.notice_closed_stream();
        if matches!(self.phase, Phase::Queued(_))
            && self.has_receiver()
            && let Phase::Queued(invocation) = std::mem::replace(&mut self.phase, Phase::Running)
        {
            let timeout = Duration::from_millis(invocation.assigned.timeout_ms);
            self.deadline = Some(Instant::now() + timeout);
            self.send(*invocation);
        }
        while self.shared.has_queued()
            && self.has_receiver()
            && let Some(invocation) = self.shared.start_next(self.stream.as_mut())
        {
            self.send(invocation);
        }
        if self.shared.has_queued() && !self.shared.has_running() {
            self.await_request();
        } else if self.is_ready && matches!(self.phase, Phase::Idle(_)) {
            self.deadline = None;
        }
    }

    fn has_receiver(&mut self) -> bool {
        while self.polling.front().is_some_and(Exchange::is_abandoned) {
            self.polling.pop_front();
        }
        (self.stream.is_some() && self.is_ready) || !self.polling.is_empty()
    }

    fn send(&mut self, invocation: Invocation) {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let deadline_ms = now.as_millis() as u64 + invocation.assigned.timeout_ms;
        if invocation.context.contains_key(batch::VARIABLE) {
            self.batches.insert(invocation.assigned.id());
        }
        if let Some(stream) = &mut self.stream {
            stream.send_event(invocation, deadline_ms, self.leftovers);
        } else if let Some(polling) = self.polling.pop_front() {
            polling.respond(event(invocation, deadline_ms));
        }
    }

    pub fn handle(&mut self, mut exchange: Exchange) -> Step {
        let response = match exchange.request.call.clone() {
            Call::Next if self.start_error.is_none() => {
                self.add_request(exchange);
                return self.next();
            }
            Call::Stream => return self.open_stream(exchange),
            Call::Response { id } | Call::Error { id } => self.answer(id, &mut exchange.request),
            Call::InitError if !self.is_ready && self.start_error.is_none() => {
                self.fail_start(&exchange.request.body);
                Response::accepted()
            }
            Call::InitError | Call::Next => out_of_order("The start has already ended"),
            Call::Hello { .. }
            | Call::Malformed { .. }
            | Call::Drain
            | Call::Pong
            | Call::Log { .. }
            | Call::Unknown => {
                let why = "Only the Runtime API of 2018-06-01 is served, without extensions";
                Response::error("404 Not Found", "NotFound", why)
            }
        };
        exchange.respond(response);
        Step::Continue
    }

    fn fail_start(&mut self, error: &[u8]) {
        self.start_error = Some(self.error_text(error));
        // Clients print the cause after they have sent it.
        self.deadline = Some(Instant::now() + LINGER);
    }

    /// The limit on connections bounds the requests of a concurrent client.
    fn add_request(&mut self, exchange: Exchange) {
        let concurrency = self.settings.concurrency as usize;
        if concurrency <= 1
            && let Some(earlier) = self.polling.pop_front()
        {
            earlier.respond(out_of_order("An instance handles one event at a time"));
        } else if self.polling.len() > concurrency {
            self.polling.retain(|earlier| !earlier.is_abandoned());
        }
        self.polling.push_back(exchange);
    }

    /// The handler waits for an event.
    fn next(&mut self) -> Step {
        if !std::mem::replace(&mut self.is_ready, true) {
            if self.is_idle() {
                self.become_idle(None);
            }
            return Step::Ready(None);
        }
        let answer = match &self.phase {
            Phase::Idle(_) | Phase::Queued(_) => return Step::Continue,
            Phase::Running => {
                let why = "the handler asked for the next event without responding to this one";
                return Step::End(How::Failed(why.to_owned()));
            }
            Phase::Answered(answer) => answer.clone(),
        };
        if self.note_leak() {
            return Step::End(How::Answered(answer));
        }
        self.become_idle(Some(answer.clone()));
        let (has_log, wants_replacement) = (self.output.take_written(), self.wants_replacement);
        Step::Answered { answer, has_log, wants_replacement }
    }

    /// Returns whether the instance must be replaced for its memory.
    fn note_leak(&mut self) -> bool {
        self.leak_checked_at = Instant::now();
        let Some(bytes) = self.memory.as_mut().and_then(Memory::leaked) else { return false };
        self.memory = None;
        self.note(&format!(
            "The instance is replaced: its memory has grown to {} MiB, near its limit. The handler \
             may leak memory.",
            bytes >> 20
        ));
        true
    }

    fn become_idle(&mut self, answer: Option<Answer>) {
        self.output.suspend();
        (self.phase, self.deadline) = (Phase::Idle(answer), None);
    }

    fn answer(&mut self, id: String, request: &mut Request) -> Response {
        if self.shared.is_running(&id) {
            if self.leak_checked_at.elapsed() >= LEAK_CHECK_PERIOD && self.note_leak() {
                self.shared.drain();
            }
            let (answer, response) = self.read_answer(id.clone(), request);
            self.shared.finish(&id, How::Answered(answer));
            return response;
        }
        if self.assigned.as_ref().is_none_or(|(assigned, _)| assigned.id() != id) {
            self.note(&format!("A response with another request id, {id:.80}, was ignored."));
            return Response::error("400 Bad Request", "InvalidRequestID", "Invalid request ID");
        }
        if !self.is_running() {
            self.note(&format!("A second response to {id} was ignored."));
            return out_of_order("This event already has a response");
        }
        let (answer, response) = self.read_answer(id, request);
        self.phase = Phase::Answered(answer);
        self.deadline = Some(Instant::now() + LINGER);
        response
    }

    fn read_answer(&mut self, id: String, request: &mut Request) -> (Answer, Response) {
        let (bytes, bytes_max) = (request.bytes, self.settings.result_bytes_max as u64);
        let is_batch = self.batches.remove(&id);
        let (result, response) = match request.call {
            Call::Error { .. } => (Err(self.error_text(&request.body)), Response::accepted()),
            _ if is_batch => {
                let (body, bytes_max) = (&request.body, self.settings.answer_bytes_max());
                let json = batch::masked((body, bytes), bytes_max, |it| self.output.masked(it));
                (Ok(Body::Text(json)), Response::accepted())
            }
            _ if bytes > bytes_max => {
                let why = format!(
                    "the result has {bytes} bytes; the limit is {} KiB. Store it elsewhere, and \
                     return its location",
                    bytes_max >> 10
                );
                let refusal =
                    Response::error("413 Content Too Large", "RequestEntityTooLarge", &why);
                (Err(format!("Function.ResponseSizeTooLarge: {why}")), refusal)
            }
            _ => (Ok(Body::new(std::mem::take(&mut request.body))), Response::accepted()),
        };
        let is_error = matches!(request.call, Call::Error { .. });
        let retry = if is_error { retry::hint(&request.body) } else { None };
        let error_document =
            is_error.then(|| error::document(&request.body, |text| self.output.masked(text)));
        let cause = if is_error { error::cause(&request.body) } else { None };
        (Answer { id, result, retry, cause, error_document }, response)
    }

    fn note(&mut self, text: &str) {
        if self.notes < NOTES_MAX {
            self.notes += 1;
            self.output.note(text);
        }
    }

    fn error_text(&self, body: &[u8]) -> String {
        error::text(body, |text| self.output.masked(text))
    }

    /// The deadline has passed while the handler had no event to work on.
    pub fn expire(&mut self) -> How {
        if matches!(self.phase, Phase::Answered(_)) {
            self.note(
                "The instance is replaced: it did not ask for the next event after this one.",
            );
        }
        if self.settings.is_command {
            return How::Failed(format!(
                "it did not announce its functions within {} s (--start-timeout-secs). It must \
                 call the SDK's `serve`, or speak the worker protocol",
                self.settings.start_ms_max / 1000
            ));
        }
        How::Failed(format!(
            "the handler did not start within {} s (handler_start_ms_max, or the task's timeout). \
             Its import hangs, or the program is not a client of the Lambda Runtime API",
            self.settings.start_ms_max as f64 / 1000.0
        ))
    }

    /// What the end of the instance means for its newest attempt.
    pub fn conclude(&mut self, how: How) -> How {
        match (std::mem::replace(&mut self.phase, Phase::Idle(None)), how) {
            (Phase::Idle(Some(answer)), _) => How::Answered(answer),
            (_, how @ (How::TimedOut | How::Stopped | How::Deaf)) => how,
            (Phase::Answered(answer), _) => How::Answered(answer),
            (Phase::Running, how) => how,
            // An earlier attempt has broken it, so this one can run on another instance.
            _ if self.is_ready => How::Undelivered,
            (_, how) => self.start_error.take().map_or(how, How::StartFailed),
        }
    }
}

fn out_of_order(why: &str) -> Response {
    Response::error("403 Forbidden", "InvalidStateTransition", why)
}

fn event(invocation: Invocation, deadline_ms: u64) -> Response {
    let Invocation { assigned, event, function_arn, context, .. } = invocation;
    let kind = if matches!(event, Body::Text(_)) { "json" } else { "octet-stream" };
    let mut headers = format!(
        "Content-Type: application/{kind}\r\n\
         Lambda-Runtime-Aws-Request-Id: {}\r\n\
         Lambda-Runtime-Deadline-Ms: {deadline_ms}\r\n\
         Lambda-Runtime-Invoked-Function-Arn: {function_arn}\r\n\
         Lambda-Runtime-Client-Context: ",
        assigned.id(),
    );
    // Some clients refuse a header that is not ASCII.
    for unit in json!({"custom": context}).to_string().encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte @ b' '..=b'~') => headers.push(byte.into()),
            _ => write!(headers, "\\u{unit:04x}").expect("writing to a string cannot fail"),
        }
    }
    Response { status: "200 OK", headers: headers + "\r\n", body: event.into_bytes() }
}
