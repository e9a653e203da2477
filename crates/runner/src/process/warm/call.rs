//! An attempt's event and context, and the `Place` of one that runs alone in a warm instance.

use std::collections::BTreeMap;
use std::future::ready;
use std::time::Duration;

use bessemer_model::work::{End, Job, TaskResult};
use bessemer_seam::BoxFuture;
use bessemer_shim::{Assigned, Body, Grace, Invocation, is_json};
use serde_json::Value;

use super::pool::Claim;
use super::{Instance, REGION, function_variables};
use crate::backend::{Finish, Log, LogPart, Place, Times};

pub(super) struct Call {
    instance: Box<Instance>,
    claim: Claim,
    /// Until it is started.
    invocation: Option<Box<Invocation>>,
    /// The instance starts with this attempt.
    is_cold: bool,
    /// Its job's image has no digest yet.
    is_unpinned: bool,
    is_stopped: bool,
}

impl Call {
    pub fn new(
        instance: Box<Instance>,
        claim: Claim,
        invocation: Box<Invocation>,
        is_unpinned: bool,
    ) -> Call {
        let (is_cold, invocation) = (!instance.worker.is_ready, Some(invocation));
        Call { instance, claim, invocation, is_cold, is_unpinned, is_stopped: false }
    }

    /// Whether it is known to have written nothing, so that the log file need not be touched.
    fn is_silent(&self) -> bool {
        self.instance.worker.is_idle && !self.instance.worker.has_log
    }
}

/// Takes the job's payload.
pub(super) fn invocation(attempt: u32, job: &mut Job) -> Box<Invocation> {
    let assigned = Assigned { task: job.task.to_string(), attempt, timeout_ms: job.timeout.0 };
    let token = job.credential.as_ref().map(|it| it.token.0.to_string()).unwrap_or_default();
    let own = [
        ("TASK_ID", assigned.task.clone()),
        ("TASK_ATTEMPT", attempt.to_string()),
        ("SCHEDULE_ID", job.schedule.map(|id| id.to_string()).unwrap_or_default()),
        ("BESSEMER_TOKEN", token.clone()),
    ];
    let variables = job.warm.iter().flat_map(|warm| &warm.variables);
    let mut context: BTreeMap<_, _> =
        variables.map(|(name, value)| (name.to_string(), value.to_string())).collect();
    let own = own.into_iter().filter(|(_, value)| !value.is_empty());
    context.extend(own.map(|(name, value)| (name.to_owned(), value)));
    context.extend(function_variables(job));
    let name = job.code.as_str().replace(|char: char| !char.is_ascii_graphic() || char == ':', "_");
    let function_arn = format!("arn:aws:lambda:{REGION}:{:012}:function:{name}", job.project);
    Box::new(Invocation {
        assigned,
        until_ms: 0,
        grace: Grace::fixed(job.terms.grace.0),
        event: event(std::mem::take(&mut job.payload)),
        function_arn,
        context,
        exported: Vec::new(),
        token,
        secrets: Vec::new(),
        concurrency: 1,
        at_most_once: job.at_most_once,
    })
}

/// Clients fail on an event that is not JSON, unless it is marked as binary.
fn event(payload: Vec<u8>) -> Body {
    let text = match Body::new(payload) {
        Body::Text(text) => text,
        binary => return binary,
    };
    Body::Text(match text.trim_start_matches('\u{feff}') {
        "" => "{}".to_owned(),
        json if is_json(json.as_bytes()) => json.to_owned(),
        _ => Value::String(text).to_string(),
    })
}

impl Place for Call {
    fn start(&mut self, until: Duration) -> BoxFuture<'_, ()> {
        let invocation = self.invocation.take().expect("an attempt is started once");
        (self.instance.tasks, self.instance.until) = (self.instance.tasks + 1, until);
        Box::pin(self.instance.worker.invoke(invocation, until))
    }

    fn prolong(&mut self, until: Duration) -> BoxFuture<'_, ()> {
        self.instance.until = until;
        self.instance.worker.prolong(until)
    }

    fn grant(&mut self, until: Duration) -> BoxFuture<'_, ()> {
        self.instance.worker.grant(until)
    }

    fn stop(&mut self) -> BoxFuture<'_, ()> {
        self.is_stopped = true;
        self.instance.worker.stop()
    }

    fn ended(&mut self) -> BoxFuture<'_, Option<Finish>> {
        Box::pin(async {
            let worker = &mut self.instance.worker;
            let finish = worker.ended().await;
            let has_failed = finish.as_ref().is_some_and(|finish| finish.end == End::Error);
            if self.is_cold && (worker.is_ready || has_failed) {
                self.claim.note_start(worker.is_ready);
            }
            if worker.is_idle {
                self.claim.note_end();
            }
            finish
        })
    }

    fn is_undelivered(&self) -> bool {
        self.instance.worker.is_undelivered()
    }

    fn log(&mut self) -> BoxFuture<'_, Log> {
        if self.is_silent() { Box::pin(ready(Log::default())) } else { self.instance.worker.log() }
    }

    fn log_from(&mut self, from: u64, bytes_max: usize) -> BoxFuture<'_, LogPart> {
        self.instance.worker.log_from(from, bytes_max)
    }

    fn result(&mut self) -> BoxFuture<'_, Result<Option<TaskResult>, String>> {
        self.instance.worker.result()
    }

    fn retry_hint(&mut self) -> BoxFuture<'_, Result<String, String>> {
        self.instance.worker.retry_hint()
    }

    fn times(&self) -> Times {
        let times = self.instance.worker.times();
        match self.is_cold {
            true => Times { is_cold_start: true, ..times },
            false => Times { run: times.run, usage: times.usage, ..Times::default() },
        }
    }

    fn pinned(&self) -> Option<&str> {
        self.instance.worker.pinned().filter(|_| self.is_unpinned)
    }

    fn remove(self: Box<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let is_silent = self.is_silent();
            let Call { instance, claim, is_stopped, .. } = *self;
            // An order to stop may have crossed the answer.
            if instance.worker.is_idle
                && !is_stopped
                && (is_silent || instance.worker.home.clear_log().is_ok())
            {
                claim.release(instance).await;
            } else {
                instance.worker.remove().await;
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_payload_becomes_an_event_that_clients_accept() {
        let cases = [("", "{}"), ("[1]\n", "[1]\n"), ("\u{feff}7", "7"), ("a \"", r#""a \"""#)];
        for (payload, json) in cases {
            assert_eq!(event(payload.into()), Body::Text(json.into()));
        }
        assert_eq!(event(vec![0xff]), Body::Binary(vec![0xff]));
    }
}
