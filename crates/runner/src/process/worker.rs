//! One worker, with its shim: a process of this machine, or of a container.
//!
//! Not here: what it needs (`mod.rs`).

use std::future::ready;
use std::mem::ManuallyDrop;
use std::time::{Duration, Instant};

use bessemer_model::work::grace::KILL_TIME;
use bessemer_model::work::{Cause, End, HANDLER_ERROR, TaskResult};
use bessemer_seam::BoxFuture;
use bessemer_seam::mutants::{self, Mutant};
use bessemer_shim::files::{is_claimed, ran, read_exit};
use bessemer_shim::{
    Announcement, Answer, Assigned, ForkedInit, How, Invocation, Order, Private, Progress, Said,
    Spec, boot_time,
};
use futures_util::FutureExt;
use tokio::task::{JoinHandle, spawn_blocking};

use super::files::Home;
use super::ground::{Ground, complaint};
use super::leftovers::end_attempt;
use super::results;
use super::shims::Shim;
use super::warm::MemoryShare;
use crate::backend::{Finish, Log, LogPart, Place, Times};
use crate::containers::Used;

/// Between the request to end and the end, as the original has it. Source: ironworker-v2.md section 7.
pub(crate) const GRACE_MS: u64 = KILL_TIME.0;

pub(crate) struct Worker {
    pub shim: Shim,
    spec: Spec,
    pub home: Home,
    /// Not given up when this is dropped: its worker may go on without this process.
    ground: ManuallyDrop<Ground>,
    times: Times,
    /// When the step began that is not over.
    since: Instant,
    /// Its container can have another worker.
    rests: bool,
    /// A likely cause of its failure, from the shim.
    hint: Option<String>,
    /// Of what outlives its guard.
    ending: Option<JoinHandle<()>>,
    /// As `Place::pinned`.
    pub pinned: Option<String>,
    /// Sent to its guard when it starts.
    pub private: Private,
    /// It is an instance that has asked for its first event.
    pub is_ready: bool,
    /// It is an instance that waits for its next attempt.
    pub is_idle: bool,
    /// What its handler returned or raised.
    returned: Option<TaskResult>,
    /// Set if it declares memory and is no instance.
    pub memory: Option<MemoryShare>,
    /// The retry hint of its handler's error.
    retry_hint: Option<String>,
    /// Its guard was told to start it.
    has_begun: bool,
    /// While `is_idle`: the last attempt has written something.
    pub has_log: bool,
    /// What `receive` has just taken, with the request id of its shared attempt.
    pub progress: Option<(String, Progress)>,
    /// As `Said::Draining`.
    pub is_draining: bool,
    /// What a command has announced, until that is checked.
    pub hello: Option<Vec<u8>>,
    /// As `Announcement::process`.
    pub serving: Option<u32>,
    /// Set if a preloaded application has forked the instance.
    forked: Option<ForkedInit>,
    /// Its guard has sent its last message, so it has reported every attempt that it got.
    pub has_said_end: bool,
    /// As `Place::is_undelivered`, for the attempt that `finish` was last called for.
    is_undelivered: bool,
}

/// How a shared attempt has ended.
#[derive(Default)]
pub(crate) struct Outcome {
    /// As `Place::ended`.
    pub finish: Option<Finish>,
    pub is_undelivered: bool,
    pub returned: Option<TaskResult>,
    pub retry_hint: Option<String>,
    pub times: Times,
}

/// As `Order::Until` tells it.
pub(super) fn ms(until: Duration) -> u64 {
    if mutants::on(Mutant::GuardWithoutEnd) { u64::MAX } else { until.as_millis() as u64 }
}

impl Place for Worker {
    fn start(&mut self, until: Duration) -> BoxFuture<'_, ()> {
        self.begin(None, ms(until));
        Box::pin(self.shim.flush())
    }

    fn prolong(&mut self, until: Duration) -> BoxFuture<'_, ()> {
        Box::pin(async move { self.shim.order(&Order::Until(ms(until))).await })
    }

    fn grant(&mut self, until: Duration) -> BoxFuture<'_, ()> {
        let id = format!("{}-{}", self.spec.task, self.spec.attempt);
        Box::pin(async move { self.shim.order(&Order::Grant { id, until_ms: ms(until) }).await })
    }

    fn stop(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(self.shim.order(&Order::Stop))
    }

    fn ended(&mut self) -> BoxFuture<'_, Option<Finish>> {
        Box::pin(async {
            let how = loop {
                if let Some(how) = self.receive().await {
                    break how;
                }
            };
            // Another process has seen when a worker began that was found.
            let own = self.shim.is_own();
            self.times.run = if own { self.since.elapsed() } else { ran(self.home.dir()) };
            self.finish(how)
        })
    }

    fn is_undelivered(&self) -> bool {
        self.is_undelivered
    }

    fn log(&mut self) -> BoxFuture<'_, Log> {
        Box::pin(self.home.log())
    }

    fn log_from(&mut self, from: u64, bytes_max: usize) -> BoxFuture<'_, LogPart> {
        Box::pin(self.home.log_from(from, bytes_max))
    }

    fn result(&mut self) -> BoxFuture<'_, Result<Option<TaskResult>, String>> {
        if self.spec.warm.is_none() {
            return Box::pin(results::collect(self.home.mounted()));
        }
        Box::pin(ready(Ok(self.returned.take())))
    }

    fn retry_hint(&mut self) -> BoxFuture<'_, Result<String, String>> {
        match self.spec.warm {
            Some(_) => Box::pin(ready(Ok(self.retry_hint.take().unwrap_or_default()))),
            None => Box::pin(results::retry_hint(self.home.mounted())),
        }
    }

    fn times(&self) -> Times {
        self.times
    }

    fn pinned(&self) -> Option<&str> {
        self.pinned.as_deref()
    }

    fn remove(self: Box<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async {
            let Worker { shim, home, ground, rests, .. } = *self;
            shim.end().await;
            match ManuallyDrop::into_inner(ground) {
                Ground::Container { container, groups, running: Some(running) } if rests => {
                    let place = container.home();
                    match home.remove_but(place.clone()).await {
                        // Nobody waits for it.
                        Ok(()) => drop(tokio::spawn(running.rest(Used {
                            container,
                            groups,
                            home: place,
                        }))),
                        Err(error) => {
                            tracing::warn!(%error, "a container cannot be reused");
                            container.remove();
                        }
                    }
                }
                ground => home.remove(Some(ground)).await,
            }
        })
    }
}

impl Worker {
    /// With all that it needs; `code` is how long its package took.
    pub fn new(shim: Shim, spec: Spec, home: Home, ground: Ground, code: Duration) -> Worker {
        let (times, since) = (Times { code, ..Times::default() }, Instant::now());
        let ground = ManuallyDrop::new(ground);
        let (rests, hint, ending, pinned) = (false, None, None, None);
        let private = Private::default();
        Worker {
            shim,
            spec,
            home,
            ground,
            times,
            since,
            rests,
            hint,
            ending,
            pinned,
            private,
            is_ready: false,
            is_idle: false,
            returned: None,
            memory: None,
            retry_hint: None,
            has_begun: false,
            has_log: false,
            progress: None,
            is_draining: false,
            hello: None,
            serving: None,
            forked: None,
            has_said_end: false,
            is_undelivered: false,
        }
    }

    fn begin(&mut self, first: Option<Box<Invocation>>, until_ms: u64) {
        let (dir, private) = (self.home.dir().to_owned(), std::mem::take(&mut self.private));
        (self.since, self.has_begun) = (Instant::now(), true);
        self.shim.queue(&Order::Start { dir, until_ms, private, first });
    }

    /// As `Shim::queue`. The first attempt of a new instance starts it.
    pub fn queue(&mut self, order: Order) {
        match order {
            Order::Invoke(first) if !self.has_begun => {
                let until_ms = first.until_ms;
                self.begin(Some(first), until_ms);
            }
            Order::Invoke(invocation) => self.shim.queue_invocation(invocation),
            order => self.shim.queue(&order),
        }
    }

    /// Gives an instance an attempt that runs alone.
    pub async fn invoke(&mut self, mut invocation: Box<Invocation>, until: Duration) {
        self.assign(&invocation.assigned);
        (self.since, self.is_idle, self.has_log) = (Instant::now(), false, false);
        invocation.until_ms = ms(until);
        self.queue(Order::Invoke(invocation));
        self.shim.flush().await;
    }

    /// Sets the attempt that `finish` is about.
    fn assign(&mut self, assigned: &Assigned) {
        self.spec.task.clone_from(&assigned.task);
        (self.spec.attempt, self.spec.timeout_ms) = (assigned.attempt, assigned.timeout_ms);
        (self.returned, self.retry_hint, self.times.usage) = Default::default();
    }

    pub fn outcome(&mut self, assigned: &Assigned, how: How, run: Duration) -> Outcome {
        self.assign(assigned);
        Outcome {
            finish: self.finish(how),
            is_undelivered: self.is_undelivered,
            returned: self.returned.take(),
            retry_hint: self.retry_hint.take(),
            times: Times { run, ..self.times },
        }
    }

    /// Waits until an instance that was started without an attempt is ready. Cancel-safe.
    pub async fn ready(&mut self) -> Result<(), String> {
        while !self.is_ready {
            if let Some(how) = self.receive().await {
                return Err(self.finish(how).map_or("the lease expired".into(), |end| end.why));
            }
        }
        self.is_idle = true;
        Ok(())
    }

    pub fn is_command(&self) -> bool {
        self.spec.warm.as_ref().is_some_and(|warm| warm.is_command)
    }

    /// Whether an idle command has asked for no further attempts, or has ended.
    pub fn has_left(&mut self) -> bool {
        while self.is_command()
            && !self.is_draining
            && let Some(said) = self.shim.said().now_or_never()
        {
            self.is_draining = matches!(said, None | Some(Said::Draining | Said::Ended(_)));
        }
        self.is_command() && self.is_draining
    }

    /// Takes the guard's next message; returns the end of the attempt if it is that. Cancel-safe.
    pub async fn receive(&mut self) -> Option<How> {
        match self.shim.said().await {
            // Told before this one was there.
            Some(Said::Met) => {}
            // A guard does not forward these.
            Some(Said::AllExited | Said::NotReusable(_)) => {}
            Some(Said::HasLog) => self.has_log = true,
            Some(Said::Shared(id, progress)) => self.progress = Some((id, progress)),
            Some(Said::Draining) => self.is_draining = true,
            Some(Said::Rests) => self.rests = true,
            Some(Said::Used(used)) => {
                let usage = &mut self.times.usage;
                (usage.peak_memory_kib, usage.cpu_ms) = (used.peak_memory_kib, used.cpu_ms);
            }
            Some(Said::Hint(hint)) => self.hint = Some(hint),
            Some(Said::RunsFrom(at)) => {
                // In this order, a delay between the two readings cannot shorten the run.
                let startup = startup(self.since.elapsed(), boot_time(), at);
                self.times.release += startup;
                self.since += startup;
            }
            Some(Said::Ended(how)) => {
                self.has_said_end = true;
                return Some(how);
            }
            Some(Said::Announced(Announcement { process, hello })) => {
                (self.serving, self.hello) = (process, Some(hello.into_bytes()));
            }
            Some(Said::Forked(ids)) => {
                (self.serving, self.forked) = (ids.worker.try_into().ok(), ForkedInit::open(ids));
            }
            Some(Said::Ready) => self.is_ready = true,
            Some(Said::Answered(answer)) => {
                self.is_idle = true;
                return Some(How::Answered(answer));
            }
            None => {
                self.wait_until_quiet().await;
                return Some(self.exit());
            }
        }
        None
    }

    /// Where a guard is killed, all else of the attempt ends soon after it, and not before. Cancel-safe.
    async fn wait_until_quiet(&mut self) {
        let (task, groups) = (self.home.task(), self.ground.groups().to_vec());
        let forked = self.forked.take();
        let end = move || {
            // The search by environment misses a fork, which shows that of its parent.
            forked.iter().for_each(ForkedInit::end);
            end_attempt(&task, &groups);
        };
        let ending = self.ending.get_or_insert_with(|| spawn_blocking(end));
        // It has no failing part.
        let _ = ending.await;
    }

    /// How the worker of a guard that says nothing any more has ended.
    fn exit(&self) -> How {
        read_exit(self.home.dir()).unwrap_or_else(|| {
            // Somebody has killed the guard, and so all with it. What was found may have ended in any way.
            let killed = self.shim.is_own() && is_claimed(self.home.dir());
            if killed { How::Signaled(9) } else { How::Abandoned }
        })
    }

    pub fn finish(&mut self, mut how: How) -> Option<Finish> {
        self.is_undelivered = how == How::Undelivered;
        self.times.usage.exit_code = match how {
            How::Exited(status) => status.try_into().ok(),
            How::Signaled(signal) => u32::try_from(signal).ok().map(|signal| 128 + signal),
            _ => None,
        };
        if let How::Answered(Answer { id, result, retry, error_document, .. }) = &how {
            if *id != format!("{}-{}", self.spec.task, self.spec.attempt) {
                // The instance ended before it got this attempt.
                self.is_undelivered = true;
                return None;
            }
            self.retry_hint.clone_from(retry);
            self.returned = match result {
                Ok(body) => {
                    Some(TaskResult { body: body.clone().into_bytes(), ..TaskResult::default() })
                }
                Err(_) => error_document.as_ref().map(|json| TaskResult {
                    body: json.as_bytes().to_vec(),
                    content_type: TaskResult::ERROR_CONTENT_TYPE.into(),
                    ..TaskResult::default()
                }),
            };
            return finish(how, None, self.spec.timeout_ms);
        }
        let limit = self.ground.limit(self.home.dir());
        let cause = cause(&how, limit.is_some());
        if let (true, How::Exited(status)) = (self.is_command() && !self.is_ready, &how) {
            how = How::Failed(format!(
                "it exited with status {status} before it announced its functions. It must call \
                 the SDK's `serve`, or speak the worker protocol"
            ));
        } else if let (Some(_), How::Exited(status)) = (&self.spec.warm, &how) {
            let when = match self.is_ready || !self.shim.is_own() {
                true => "without a response",
                false => "before it asked the Runtime API for an event",
            };
            how = How::Failed(format!("exit code {status}, the handler's process exited {when}"));
        }
        let complaint = limit.map(|limit| complaint(limit, &self.spec));
        let hint = self.hint.as_ref().filter(|_| matches!(how, How::Exited(_)) && limit.is_none());
        let mut finish = finish(how, complaint, self.spec.timeout_ms)?;
        if let Some(hint) = hint {
            // Clients read the exit code up to a comma, and take ": " for the start of the log.
            finish.why = format!("{}, {hint}", finish.why);
        }
        Some(Finish { cause, ..finish })
    }
}

/// How much of the time `elapsed` until `now` came before `runs_from`. Zero if that is outside of
/// it, as the time of a container with its own clock is.
fn startup(elapsed: Duration, now: Duration, runs_from: Duration) -> Duration {
    now.checked_sub(runs_from).map_or(Duration::ZERO, |run| elapsed.saturating_sub(run))
}

/// Why the attempt failed; `None` if it did not end with an error.
fn cause(how: &How, met_limit: bool) -> Option<Cause> {
    match how {
        How::Answered(Answer { result: Ok(_), .. }) => None,
        How::Answered(Answer { result: Err(error), cause, .. }) => Some(
            cause.as_deref().and_then(Cause::of_handler).unwrap_or_else(|| Cause::of_error(error)),
        ),
        // A shell or another wrapper reports the SIGKILL of its child as 137.
        How::Signaled(9) | How::Exited(137) if !met_limit => Some(Cause::Killed),
        How::NotStarted(_) | How::StartFailed(_) => Some(Cause::StartFailed),
        How::Exited(0)
        | How::TimedOut
        | How::Stopped
        | How::Deaf
        | How::Abandoned
        | How::Undelivered => None,
        How::Exited(_) | How::Signaled(_) | How::Full { .. } | How::Failed(_) => {
            Some(Cause::Crashed)
        }
    }
}

/// What is told of the end. `complaint` says which limit was met.
fn finish(how: How, complaint: Option<String>, timeout_ms: u64) -> Option<Finish> {
    let met_limit = complaint.is_some();
    let with_complaint = |how: String| match &complaint {
        Some(complaint) => format!("{how}, {complaint}"),
        None => how,
    };
    let failed = |how| (End::Error, with_complaint(how));
    let cause = cause(&how, met_limit);
    let (end, why) = match how {
        How::Exited(0) => (End::Complete, String::new()),
        // As shells say it.
        How::Exited(127) => {
            failed("exit code 127, a required program was not found on this runner".to_owned())
        }
        How::Exited(status) => failed(format!("exit code {status}")),
        How::Signaled(9) if !met_limit => failed(
            "killed by signal 9, not by its runner: either manually or by the kernel's OOM killer \
             (check `journalctl -k` on that machine)"
                .to_owned(),
        ),
        How::Signaled(signal) => failed(format!("killed by signal {signal}")),
        How::Full { bytes_max } => {
            let mib = bytes_max >> 20;
            (
                End::Error,
                format!(
                    "exceeded the disk limit of {mib} MiB (`code upload --disk-mib`, \
                     task_disk_bytes_max, or the pool's limit)"
                ),
            )
        }
        How::TimedOut => {
            let secs = timeout_ms as f64 / 1000.0;
            let late = format!("exceeded its timeout of {secs} s");
            let more = if met_limit { "" } else { "; raise the timeout" };
            (End::TimedOut, with_complaint(late) + more)
        }
        How::Stopped => (End::Cancelled, String::new()),
        How::Deaf => {
            let secs = GRACE_MS / 1000;
            let why = format!(
                "killed because it was still running {secs} s after SIGTERM; make the task handle \
                 SIGTERM"
            );
            (End::Cancelled, why)
        }
        How::NotStarted(why) => (End::Error, why),
        How::Answered(Answer { result: Ok(_), .. }) => (End::Complete, String::new()),
        How::Answered(Answer { result: Err(error), .. }) => {
            failed(format!("{HANDLER_ERROR}{error}"))
        }
        How::StartFailed(error) => failed(format!("{HANDLER_ERROR}{error} (at startup)")),
        How::Failed(why) => failed(why),
        How::Abandoned | How::Undelivered => return None,
    };
    Some(Finish { end, why, cause })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_message_does_not_shorten_the_run() {
        let ms = Duration::from_millis;
        let of = |now: u64, at| startup(ms(now - 1_000), ms(now), ms(at)).as_millis();
        assert_eq!([of(1_005, 1_005), of(1_900, 1_005)], [5, 5]);
        assert_eq!([of(1_900, 999), of(1_900, 1_901)], [0, 0]);
    }

    #[test]
    fn only_a_kill_below_the_limits_counts_as_a_loss() {
        for how in [How::Signaled(9), How::Exited(137)] {
            assert_eq!(cause(&how, false), Some(Cause::Killed));
            assert_eq!(cause(&how, true), Some(Cause::Crashed));
        }
        assert_eq!(cause(&How::Signaled(11), false), Some(Cause::Crashed));
    }

    #[test]
    fn each_end_has_its_words() {
        let told = |how, complaint: Option<&str>| {
            finish(how, complaint.map(str::to_owned), 1_500).map(|finish| (finish.end, finish.why))
        };
        assert_eq!(told(How::Exited(0), Some("it forked")), Some((End::Complete, "".into())));
        assert_eq!(told(How::Exited(3), None), Some((End::Error, "exit code 3".into())));
        let greedy = Some((End::Error, "killed by signal 9, it needed too much".into()));
        assert_eq!(told(How::Signaled(9), Some("it needed too much")), greedy);
        let late = "exceeded its timeout of 1.5 s; raise the timeout";
        assert_eq!(told(How::TimedOut, None), Some((End::TimedOut, late.into())));
        let forks = "exceeded its timeout of 1.5 s, it forked";
        assert_eq!(told(How::TimedOut, Some("it forked")), Some((End::TimedOut, forks.into())));
        let (_, killed) = told(How::Signaled(9), None).unwrap();
        assert!(killed.starts_with("killed by signal 9, not by its runner"), "{killed}");
        let (end, deaf) = told(How::Deaf, None).unwrap();
        assert_eq!(end, End::Cancelled);
        assert!(deaf.contains("30 s after") && deaf.contains("SIGTERM"), "{deaf}");
        assert_eq!(told(How::Abandoned, None), None);
    }
}
