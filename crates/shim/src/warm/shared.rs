//! The attempts that run concurrently in one instance: their deadlines, interrupts and ends.
//!
//! Invariants: an end is reported only after the handler has responded or all processes are gone,
//! so a retry never overlaps its attempt; an attempt's log is reported before its end; an end is
//! kept until the runner has passed it on, so it survives a restart of the runner.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use super::Step;
use super::pacing::{Pacer, Turn};
use super::protocol::{Assigned, Invocation, Progress, Record};
use super::stream::Stream;
use crate::grace::Grace;
use crate::output::Output;
use crate::protocol::{How, Said};

/// An attempt that runs for longer after its interrupt is stuck, and its instance drains.
const STOPS_WITHIN: Duration = Duration::from_secs(2);

struct Running {
    assigned: Assigned,
    since: Instant,
    /// Its timeout; after an interrupt, when it counts as stuck; then, when the instance is killed.
    deadline: Instant,
    /// How it will have ended, once it is interrupted.
    interrupt: Option<How>,
    is_stuck: bool,
    /// It has the process to itself, so a crash is its own failure.
    is_alone: bool,
    /// The value of `Shared::delivered` after its delivery.
    number: u64,
    grace: Grace,
}

pub(crate) struct Shared {
    output: Output,
    /// From an interrupt until the instance is killed.
    grace: Duration,
    queued: VecDeque<Invocation>,
    /// By request id, as is `ended`.
    running: BTreeMap<String, Running>,
    ended: BTreeMap<String, (Assigned, Progress)>,
    pacer: Pacer,
    /// How many attempts have left `queued` to run.
    delivered: u64,
    /// No deadline of `running` or of `pacer` is earlier.
    pub due: Option<Instant>,
    reports: Vec<Said>,
    /// The runner will send no further attempt.
    pub is_sealed: bool,
}

impl Shared {
    pub fn new(output: Output, grace: Duration) -> Shared {
        let (queued, running, ended, reports) = Default::default();
        Shared {
            output,
            grace,
            queued,
            running,
            ended,
            pacer: Pacer::new(),
            delivered: 0,
            due: None,
            reports,
            is_sealed: false,
        }
    }

    pub fn has_queued(&self) -> bool {
        !self.queued.is_empty()
    }

    pub fn has_running(&self) -> bool {
        !self.running.is_empty()
    }

    pub fn is_running(&self, id: &str) -> bool {
        self.running.contains_key(id)
    }

    /// Those of the attempts that have not ended.
    pub fn graces(&self) -> impl Iterator<Item = Grace> {
        let running = self.running.values().map(|running| running.grace);
        running.chain(self.queued.iter().map(|queued| queued.grace))
    }

    /// `None` if the attempt has ended.
    pub fn grace_mut(&mut self, id: &str) -> Option<&mut Grace> {
        let running = self.running.get_mut(id).map(|running| &mut running.grace);
        running
            .or_else(|| Some(&mut self.queued.iter_mut().find(|it| it.assigned.id() == id)?.grace))
    }

    pub fn allow_pings(&mut self) {
        self.pacer.answers_pings = true;
    }

    pub fn note_pong(&mut self) {
        self.pacer.note_pong();
    }

    /// Its log must be open.
    pub fn enqueue(&mut self, invocation: Invocation) {
        if self.queued.is_empty() {
            self.pacer.restart();
        }
        self.queued.push_back(invocation);
    }

    /// Starts the timeout of the oldest queued attempt, if it is its turn. The caller delivers it.
    pub fn start_next(&mut self, stream: Option<&mut Stream>) -> Option<Invocation> {
        let (next, since) = (self.queued.front()?, Instant::now());
        match self.pacer.turn(since, next.at_most_once, !self.running.is_empty()) {
            Turn::Deliver => self.delivered += 1,
            Turn::Ping => {
                stream?.ping(next);
                return None;
            }
            Turn::Wait(until) => {
                self.due = self.due.into_iter().chain(until).min();
                return None;
            }
        }
        let invocation = self.queued.pop_front()?;
        let assigned = invocation.assigned.clone();
        let deadline = since + Duration::from_millis(assigned.timeout_ms);
        self.due = Some(self.due.map_or(deadline, |due| due.min(deadline)));
        let running = Running {
            assigned,
            since,
            deadline,
            interrupt: None,
            is_stuck: false,
            is_alone: invocation.concurrency <= 1,
            number: self.delivered,
            grace: invocation.grace,
        };
        self.running.insert(running.assigned.id(), running);
        Some(invocation)
    }

    /// Ends an attempt that is queued or has stopped running. An interrupt overrides `how`.
    pub fn finish(&mut self, id: &str, how: How) {
        let (assigned, how, run) = if let Some(running) = self.running.remove(id) {
            if running.number == self.delivered {
                self.pacer.note_end();
            }
            (running.assigned, running.interrupt.unwrap_or(how), running.since.elapsed())
        } else {
            let index = self.queued.iter().position(|queued| queued.assigned.id() == id);
            let Some(queued) = index.and_then(|index| self.queued.remove(index)) else { return };
            (queued.assigned, how, Duration::ZERO)
        };
        self.output.close(id);
        let end = Progress::Ended { how, run_us: run.as_micros() as u64 };
        self.reports.push(Said::Shared(id.to_owned(), end.clone()));
        self.ended.insert(id.to_owned(), (assigned, end));
    }

    pub fn cancel(&mut self, id: &str, stream: Option<&mut Stream>) {
        match self.running.get_mut(id) {
            Some(running) if running.interrupt.is_none() => {
                running.interrupt(How::Stopped, stream);
                self.due = self.due.min(Some(running.deadline));
            }
            Some(_) => {}
            None => self.finish(id, How::Stopped),
        }
    }

    pub fn forget(&mut self, id: &str) {
        if self.ended.remove(id).is_some() {
            self.output.forget(id);
        }
    }

    /// As `request_drain`, if it has attempts.
    pub fn drain(&mut self) {
        if self.has_running() || self.has_queued() {
            self.request_drain();
        }
    }

    /// Asks the runner to send no further attempts.
    pub fn request_drain(&mut self) {
        if !self.reports.contains(&Said::Draining) {
            self.reports.push(Said::Draining);
        }
    }

    /// Acts on the deadlines that have passed.
    pub fn expire(&mut self, now: Instant, mut stream: Option<&mut Stream>) -> Step {
        if self.due.is_none_or(|due| due > now) {
            return Step::Continue;
        }
        for (id, running) in self.running.iter_mut().filter(|(_, it)| it.deadline <= now) {
            if running.is_stuck {
                return Step::End(How::Deaf);
            } else if running.interrupt.is_some() {
                running.is_stuck = true;
                running.deadline += self.grace.saturating_sub(STOPS_WITHIN);
                let note = "The task did not stop, so its instance is replaced.";
                self.output.note_for(id, note);
                self.reports.push(Said::Draining);
            } else {
                running.interrupt(How::TimedOut, stream.as_deref_mut());
            }
        }
        self.due = self.running.values().map(|running| running.deadline).min();
        Step::Continue
    }

    /// The reason to stop the instance, once that harms no attempt.
    pub fn only_stuck(&self) -> Option<How> {
        let is_last = self.is_sealed && !self.has_queued();
        let is_stuck = is_last && self.running.values().all(|running| running.is_stuck);
        self.running.values().next().filter(|_| is_stuck)?.interrupt.clone()
    }

    /// Ends the remaining attempts after all processes are gone, which `cause` explains. They are
    /// lost or undelivered, unless the instance has a `start_failure`, or has crashed during a lone
    /// attempt.
    pub fn conclude(&mut self, cause: &How, start_failure: Option<&How>) {
        let note = format!("The instance ended ({}).", explain(cause));
        let has_crashed = matches!(cause, How::Exited(_) | How::Signaled(_));
        for id in self.unfinished().map(Assigned::id).collect::<Vec<_>>() {
            let is_alone = self.running.get(&id).is_some_and(|running| running.is_alone);
            let failure = start_failure.or((is_alone && has_crashed).then_some(cause));
            let loss = if self.is_running(&id) { How::Abandoned } else { How::Undelivered };
            if failure.is_none() {
                self.output.note_for(&id, &note);
            }
            self.finish(&id, failure.cloned().unwrap_or(loss));
        }
    }

    fn unfinished(&self) -> impl Iterator<Item = &Assigned> {
        let running = self.running.values().map(|running| &running.assigned);
        running.chain(self.queued.iter().map(|queued| &queued.assigned))
    }

    /// For the next runner. Moves all logs to their files.
    pub fn records(&self) -> Vec<Record> {
        self.output.spill();
        let ended = self.ended.values().map(|(assigned, end)| (assigned, Some(end.clone())));
        let all = self.unfinished().map(|assigned| (assigned, None)).chain(ended);
        all.map(|(assigned, end)| Record { assigned: assigned.clone(), end }).collect()
    }

    /// Repeats the ends for a new runner.
    pub fn replay(&mut self) {
        let ends = self.ended.iter().map(|(id, (_, end))| Said::Shared(id.clone(), end.clone()));
        self.reports.extend(ends);
    }

    pub fn take_reports(&mut self) -> Vec<Said> {
        // The lock of the output may be held during a write to disk.
        if self.reports.is_empty() && !self.has_running() && !self.has_queued() {
            return Vec::new();
        }
        let mut reports = self.output.take_reports();
        reports.append(&mut self.reports);
        reports
    }
}

/// Why an instance has ended, for its users.
pub(super) fn explain(cause: &How) -> String {
    match cause {
        How::Exited(status) => format!("exit code {status}"),
        How::Signaled(9) => "killed by signal 9, possibly for lack of memory".to_owned(),
        How::Signaled(signal) => format!("killed by signal {signal}"),
        How::Full { .. } => "it exceeded its disk limit".to_owned(),
        How::TimedOut | How::Stopped | How::Deaf => {
            "a task did not stop after its timeout or cancellation".to_owned()
        }
        How::Failed(why) => why.clone(),
        _ => "its runner lost the lease, or had to stop it".to_owned(),
    }
}

impl Running {
    /// Only a stream can be told. A client of the Runtime API is stopped with its instance.
    fn interrupt(&mut self, why: How, stream: Option<&mut Stream>) {
        if let Some(stream) = stream {
            let kind = if why == How::TimedOut { "timeout" } else { "cancel" };
            stream.signal(kind, &self.assigned.id());
        }
        (self.interrupt, self.deadline) = (Some(why), Instant::now() + STOPS_WITHIN);
    }
}
