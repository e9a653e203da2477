//! What an instance does with a connection of the worker protocol, and with its frames.
//!
//! Invariant: an instance has at most one such connection in its life, and gets no event before
//! that connection's `hello`.

use std::time::Instant;

use rustix::process::{Resource, Rlimit, getrlimit, prlimit};
use serde::Deserialize;

use super::http::{Call, Request};
use super::protocol::{Announcement, Body};
use super::server::Exchange;
use super::stream::{Stream, VERSION};
use super::{Instance, LINGER, Phase, Step, shared};
use crate::protocol::How;

/// The soft limit on open files of a worker's process that tasks share.
const SHARED_FILES: u64 = 65_536;

/// The field of `hello` that lists the optional parts of the protocol that the process supports.
#[derive(Default, Deserialize)]
struct Supported {
    features: Vec<String>,
}

impl Instance {
    pub(super) fn open_stream(&mut self, exchange: Exchange) -> Step {
        let stream = Stream::new(exchange.connection, self.settings.answer_bytes_max());
        if self.peer.is_some() || self.is_ready || self.start_error.is_some() {
            stream.refuse(
                "The worker accepts one connection from each copy of the command. Serve from one \
                 process only, and set the number of copies with --processes.",
            );
        } else {
            (self.stream, self.peer) = (Some(stream), Some(exchange.peer));
        }
        Step::Continue
    }

    pub fn handle_frame(&mut self, mut frame: Request) -> Step {
        match frame.call.clone() {
            _ if self.start_error.is_some() => {}
            Call::Malformed { why } => return self.reject(&why),
            Call::Hello { version } if !self.is_ready => return self.greet(&version, frame.body),
            Call::Error { .. } if !self.is_ready => {
                self.fail_start(&frame.body);
                // The process waits for this, so that its exit does not overtake its error.
                self.stream = None;
            }
            _ if !self.is_ready => return self.reject("its first frame is not hello"),
            Call::Log { id } if self.is_separated(&id) => self.output.push_own(&id, &frame.body),
            Call::Pong => self.shared.note_pong(),
            Call::Log { id } => self.output.push_for(&id, &frame.body),
            Call::Response { id } | Call::Error { id } => {
                self.answer(id, &mut frame);
                if matches!(self.phase, Phase::Answered(_)) && !self.is_draining {
                    return self.next();
                }
            }
            Call::Drain if self.settings.is_command => self.shared.request_drain(),
            // A loader that is healthy, unlike one that is about to exit after an error.
            Call::Drain if frame.body == b"replace" => {
                self.wants_replacement = true;
                self.shared.request_drain();
            }
            Call::Drain if !self.is_running() => {
                self.explain_idle_end("an uncaught error");
                return Step::End(How::Abandoned);
            }
            Call::Drain => {
                self.is_draining = true;
                self.shared.drain();
            }
            _ => return self.reject("it sent a second hello"),
        }
        Step::Continue
    }

    /// Whether this attempt runs alone, and has `Leftovers`.
    fn is_separated(&self, id: &str) -> bool {
        self.leftovers.is_some()
            && (self.shared.is_running(id)
                || self.assigned.as_ref().is_some_and(|(assigned, _)| assigned.id() == id))
    }

    fn greet(&mut self, version: &str, hello: Vec<u8>) -> Step {
        if version != VERSION {
            return self.reject(&format!(
                "it speaks version {:.16} of the protocol, and this worker speaks version \
                 {VERSION}. Upgrade the bessemer program, or use an SDK of its release",
                version.escape_debug().to_string()
            ));
        }
        let step = self.next();
        let Supported { features } = serde_json::from_slice(&hello).unwrap_or_default();
        if features.iter().any(|feature| feature == "ping") {
            self.shared.allow_pings();
        }
        if features.iter().any(|feature| feature == "leftovers") {
            self.output.allow_separation();
        }
        if !self.settings.is_command {
            if self.has_operator {
                self.output.forward_idle_output();
            }
            return step;
        }
        let process = self.peer.and_then(|peer| peer.process);
        let process = process.map(|process| process.as_raw_nonzero().get() as u32);
        Step::Ready(Some(Announcement { process, hello: Body::new(hello) }))
    }

    /// Ends an instance that has broken the protocol.
    fn reject(&mut self, why: &str) -> Step {
        if !self.settings.is_command {
            let why = "the handler wrote to its loader's connection to the Runtime API";
            return Step::End(How::Failed(why.to_owned()));
        }
        let why = format!("the process broke the worker protocol: {why}");
        self.stream.take().into_iter().for_each(|stream| stream.refuse(&why));
        Step::End(How::Failed(why))
    }

    /// Lets a worker's process open more files, once tasks share it. It has inherited a soft limit
    /// that is usually 1,024, and how many tasks it will run is not known at its start.
    pub fn raise_file_limit(&mut self) {
        if std::mem::replace(&mut self.has_raised_limit, true) {
            return;
        }
        let process = self.peer.and_then(|peer| peer.process);
        let Rlimit { current: inherited, maximum } = getrlimit(Resource::Nofile);
        let current = Some(maximum.map_or(SHARED_FILES, |maximum| maximum.min(SHARED_FILES)));
        if process.is_some() && inherited.is_some_and(|inherited| Some(inherited) < current) {
            // The process may have chosen its own limit, which is restored if it was higher.
            let before = prlimit(process, Resource::Nofile, Rlimit { current, maximum });
            if let Some(own) =
                before.ok().filter(|own| own.current.is_none_or(|own| Some(own) > current))
            {
                let _ = prlimit(process, Resource::Nofile, own);
            }
        }
    }

    /// A command that has closed its connection gets no further attempt.
    pub(super) fn notice_closed_stream(&mut self) {
        let is_closed = self.stream.take_if(|stream| stream.wire.is_closed).is_some();
        if is_closed && self.settings.is_command {
            self.closed_at = Some(Instant::now());
            self.shared.request_drain();
        }
    }

    /// Ends a command that has attempts, but can no longer answer them. A process that has crashed
    /// exits during the delay, and its status then explains the end.
    pub fn expire_closed_stream(&mut self, now: Instant) -> Step {
        match self.closed_at.filter(|at| *at + LINGER <= now && !self.is_idle()) {
            Some(_) => Step::End(How::Failed("the process closed its connection".to_owned())),
            None => Step::Continue,
        }
    }

    /// Tells the operator why a command that was serving has ended. The worker reports a failed
    /// start itself.
    pub fn explain_end(&self, cause: &How) {
        if self.settings.is_command && self.is_ready && !self.is_retired {
            let cause = shared::explain(cause);
            self.output.tell_operator(&format!("a process of the command has ended ({cause})"));
        } else if self.is_idle() && matches!(cause, How::Exited(_) | How::Signaled(_)) {
            self.explain_idle_end(&shared::explain(cause));
        }
    }

    /// No task's log can say why a worker's loader has ended between tasks, so the worker does.
    fn explain_idle_end(&self, cause: &str) {
        if self.has_operator && self.is_ready && !self.is_retired {
            let text = format!("a process of the application has ended between tasks ({cause})");
            self.output.tell_operator(&text);
        }
    }
}
