//! The service itself: what every use case needs, and the duty that feeds waiters and caches.
//!
//! Not here: any single use case.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use bessemer_duties::{Desk, Keyring, Secrets};
use bessemer_engine::read;
use bessemer_model::{
    AttemptId, Command, Effect, Origin, Outcome, ProjectId, QueueName, Rejection, Request, RetryKey,
};
use bessemer_seam::BoxFuture;
use bessemer_seam::consensus::{ClusterStatus, Consensus, EffectStream, Effects};
use bessemer_seam::kv::KvRead;
use bessemer_seam::mutants::{self, Mutant};
use bessemer_seam::runtime::SharedRuntime;

use crate::audit::{self, AuditLimits, Change};
use crate::authorize::{TokenCache, hash};
use crate::backups::Backups;
use crate::caller::Caller;
use crate::delivery::Undoer;
use crate::failure::ServiceError;
use crate::groups::{Group, Groups};
use crate::monitoring::Rankings;
use crate::options::Options;
use crate::push::ActiveQueues;
use crate::race::{First, all, race};
use crate::request_hash;
use crate::routes::RouteRates;
use crate::runner_addresses::RecentJoins;
use crate::runner_tokens::RunnerTokens;
use crate::scan::Pacer;
use crate::traces::without_traces;
use crate::waiters::Waiters;
use crate::work::defaults::with_fallbacks;
use crate::work::{Subject, Watched};

/// How often the lines of waiters are compared with the state: hints may be lost.
const PATROL_PERIOD: Duration = Duration::from_secs(1);
/// Lines looked at in one period, and in one go after hints were lost.
const PATROL_LINES_MAX: usize = 256;

/// Whether a read must see everything committed before it began.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Freshness {
    /// Linearizable: one ReadIndex round, shared with reads that wait together.
    Current,
    /// What this node holds now, however old: on request only, and marked by the doors.
    Stale,
}

/// All use cases of one node. Shared; holds no state but caches and waiters.
pub struct Service {
    pub(crate) groups: Groups,
    pub(crate) runtime: SharedRuntime,
    pub(crate) options: Options,
    pub(crate) waiters: Arc<Waiters>,
    /// Written by the operator, read with every token.
    pub(crate) runner_tokens: Mutex<RunnerTokens>,
    pub(crate) recent_joins: RecentJoins,
    pub(crate) watched: Arc<Watched>,
    pub(crate) active_queues: ActiveQueues,
    /// Set by `start_pushing`.
    pub(crate) public_url: OnceLock<String>,
    pub(crate) audit_limits: AuditLimits,
    pub(crate) backups: Backups,
    pub(crate) route_rates: RouteRates,
    pub(crate) rankings: Rankings,
    pub(crate) pacer: Pacer,
    pub(crate) keyring: Keyring,
    pub(crate) admin_hash: Option<[u8; 32]>,
    /// Set once, by `announce_drain`.
    drain_announced: AtomicBool,
}

/// The service's one task: the owner runs it for as long as the service is used. It ends when
/// the node's effects end.
pub type Duty = BoxFuture<'static, ()>;

impl Service {
    /// A service over a node's part in each group, in their order, at least one; and its duty.
    /// Without a running duty long polls are answered late.
    pub fn new(
        groups: Vec<Arc<dyn Consensus>>,
        runtime: SharedRuntime,
        options: Options,
    ) -> (Arc<Service>, Duty) {
        let effects: Vec<_> = groups.iter().map(|group| group.effects(concerns_us)).collect();
        let keyring = Keyring::new(options.admin_token.as_deref().map(Secrets::of));
        for group in &groups {
            let keyring = keyring.clone();
            group.report_keys(Box::new(move || keyring.ids()));
        }
        let desk = |group| {
            Desk::new(group, runtime.clone(), keyring.clone())
                .exporting_spans(options.exports_spans)
        };
        let service = Arc::new(Service {
            groups: Groups::new(groups, options.tokens_cached_max, desk),
            waiters: Waiters::new(options.waiters_max),
            runner_tokens: Mutex::default(),
            recent_joins: RecentJoins::default(),
            watched: Arc::default(),
            active_queues: ActiveQueues::default(),
            public_url: OnceLock::new(),
            drain_announced: AtomicBool::new(false),
            audit_limits: AuditLimits::default(),
            backups: Backups::default(),
            route_rates: RouteRates::default(),
            rankings: Rankings::default(),
            pacer: Pacer::default(),
            keyring,
            admin_hash: options.admin_token.as_deref().filter(|token| !token.is_empty()).map(hash),
            runtime,
            options,
        });
        let follow =
            |(place, effects)| -> Duty { Box::pin(service.clone().follow(place, effects)) };
        let duties = effects.into_iter().enumerate().map(follow).collect();
        let duty = Box::pin(async move { drop(all(duties).await) });
        (service, duty)
    }

    /// From now on these tokens of runners are good, and no others. None are before.
    pub fn let_run(&self, tokens: RunnerTokens) {
        *self.runner_tokens.lock().unwrap_or_else(PoisonError::into_inner) = tokens;
    }

    /// This node's encryption keys. It has none until they are set here.
    pub fn keyring(&self) -> &Keyring {
        &self.keyring
    }

    /// How this node sees each group, for the doors that show how it is.
    pub fn statuses(&self) -> impl Iterator<Item = ClusterStatus> {
        self.groups.all().iter().map(|group| group.consensus.status())
    }

    /// How long a request may wait for its outcome.
    pub fn patience(&self) -> Duration {
        self.options.patience
    }

    /// Takes back reserves of `project`.
    pub(crate) fn undoer(&self, project: &ProjectId) -> Undoer {
        let consensus = self.groups.of_project(project).consensus.clone();
        Undoer { consensus, runtime: self.runtime.clone(), patience: self.options.patience }
    }

    /// Makes the node report not ready. Requests are served as before, until `drain`.
    pub fn announce_drain(&self) {
        self.drain_announced.store(true, Ordering::Relaxed);
    }

    /// Whether a drain was announced or has begun: the node is not ready.
    pub fn draining(&self) -> bool {
        self.drain_announced.load(Ordering::Relaxed) || self.shutting_down()
    }

    /// Ends all long polls that wait, and refuses new ones, as `NotDone(ShuttingDown)`.
    pub fn drain(&self) {
        self.waiters.drain();
        self.watched.changed_all();
    }

    /// Whether `drain` was called, or the node's effects ended.
    pub fn shutting_down(&self) -> bool {
        self.waiters.draining()
    }

    /// Long polls that wait on this node now.
    pub fn waiting(&self) -> usize {
        self.waiters.waiting()
    }

    /// Proposes `command` for `project`, under the idempotency key `key` if there is one.
    ///
    /// A key of 0 or over 255 bytes is rejected by the log (`LengthOutOfRange`).
    pub(crate) async fn propose(
        &self,
        caller: &Caller,
        project: &ProjectId,
        command: Command,
        key: Option<&str>,
    ) -> Result<Outcome, ServiceError> {
        self.hand_in(caller, keyed(project, command, key)).await
    }

    /// Authorizes a request, and proposes it with its fence and its audit records.
    pub(crate) async fn hand_in(
        &self,
        caller: &Caller,
        mut request: Request,
    ) -> Result<Outcome, ServiceError> {
        self.attach_traces(caller, &mut request);
        let (project, changes) = (request.project.clone(), audit::changes(&request.command));
        let result = async {
            self.check_still_valid(caller)?;
            self.authorize_command(caller, &project, &request.command).await?;
            self.allow_shortening(caller, &project, &mut request.command)?;
            let consensus = &self.groups.of_project(&project).consensus;
            request.origin = origin(caller, &request.command, &changes);
            Ok(consensus.propose(request, self.options.patience).await?)
        };
        let result = result.await;
        if let Err(error @ (ServiceError::Forbidden(_) | ServiceError::Rejected(_))) = &result
            && !changes.is_empty()
        {
            Box::pin(self.audit_failure(caller, &project, &changes, error.code())).await;
        }
        result
    }

    /// The frozen state of `project`'s group: after a barrier unless `freshness` says otherwise.
    pub(crate) async fn view(
        &self,
        project: &ProjectId,
        freshness: Freshness,
    ) -> Result<Arc<dyn KvRead>, ServiceError> {
        self.view_of(self.groups.of_project(project), freshness).await
    }

    /// The same for a group.
    pub(crate) async fn view_of(
        &self,
        group: &Group,
        freshness: Freshness,
    ) -> Result<Arc<dyn KvRead>, ServiceError> {
        let until = self.runtime.elapsed() + self.options.patience;
        self.catch_up(group, freshness).await?;
        Ok(group.consensus.view(until.saturating_sub(self.runtime.elapsed())).await?)
    }

    /// Waits until this node's state of a group is as fresh as that.
    pub(crate) async fn catch_up(
        &self,
        group: &Group,
        freshness: Freshness,
    ) -> Result<(), ServiceError> {
        match freshness {
            Freshness::Current if mutants::on(Mutant::StaleReadByDefault) => (),
            Freshness::Current => group.consensus.barrier(self.options.patience).await?,
            Freshness::Stale => (),
        }
        Ok(())
    }

    /// What `read` finds in this node's state of `project`'s group now.
    pub(crate) fn look<T>(&self, project: &ProjectId, read: impl FnOnce(&dyn KvRead) -> T) -> T {
        self.groups.of_project(project).consensus.find(read)
    }

    /// Waits for effects of the group at `place`, and for periods; tells waiters and caches.
    async fn follow(self: Arc<Self>, place: usize, mut effects: Box<dyn EffectStream>) {
        let tokens = &self.groups.all()[place].tokens;
        let mut period = self.runtime.sleep(PATROL_PERIOD);
        loop {
            let event = {
                let mut next = effects.next();
                race(next.as_mut(), period.as_mut()).await
            };
            match event {
                First::Left(Some(Effects::Some(effects))) => self.tell(tokens, &effects),
                First::Left(Some(Effects::Lagged)) => {
                    tokens.forget_all();
                    self.watched.changed_all();
                    self.waiters.restart_patrol();
                    self.patrol_all().await;
                }
                First::Left(None) => {
                    self.drain();
                    return;
                }
                First::Right(()) => {
                    // One patrol is enough for all groups.
                    if place == 0 {
                        self.patrol();
                    }
                    period = self.runtime.sleep(PATROL_PERIOD);
                }
            }
        }
    }

    fn tell(&self, tokens: &TokenCache, effects: &[Effect]) {
        for effect in effects {
            match effect {
                Effect::MessagesReady { project, queue } => {
                    if self.waiters.has_line(project, queue) {
                        self.call_waiters(project, queue);
                    }
                }
                Effect::QueueDeleted { project, queue } => {
                    self.groups.of_project(project).activity.forget(project, queue);
                    self.waiters.deleted(project, queue);
                }
                Effect::TokenRevoked { token, .. } => tokens.forget(token),
                Effect::TaskChanged { task } => self.watched.changed(*task),
                Effect::StreamChanged { job } => self.watched.changed(Subject::Stream(*job)),
                Effect::TaskGroupEnded { group } => self.watched.changed(*group),
                Effect::ReferenceChanged { project, name } => {
                    self.watched.changed(Subject::reference(*project, name));
                }
                // Not asked for.
                Effect::GarbageLeft
                | Effect::MoveStarted
                | Effect::PushReady { .. }
                | Effect::AlertFired { .. }
                | Effect::MessagesExpired { .. }
                | Effect::RateLimitChanged { .. }
                | Effect::RateLimitUsed { .. }
                | Effect::TasksWaiting
                | Effect::SpansEnded { .. }
                | Effect::RunnerChanged { .. }
                | Effect::StartLate { .. } => (),
            }
        }
    }

    /// Calls the first who waits for messages of the queue, if this node sees one that is ready: often
    /// somebody else has it by now.
    fn call_waiters(&self, project: &ProjectId, queue: &QueueName) {
        match self.look(project, |rows| read::count_ready_at_most(rows, project, queue)) {
            Ok(Ok(0)) => (),
            // What cannot be counted is tried for. The replica hears of the error, too, and stops the node.
            Ok(Ok(_)) | Err(_) => self.waiters.ready(project, queue),
            // The queue is missing, or its project is.
            Ok(Err(_)) => self.waiters.deleted(project, queue),
        }
    }

    /// Looks at the next lines of waiters and calls the first of each that could be served.
    /// Reads this node's state only: nothing is proposed for a queue without ready messages.
    /// Returns whether it came to the end of the lines.
    fn patrol(&self) -> bool {
        let lines = self.waiters.next_lines(PATROL_LINES_MAX);
        if lines.is_empty() {
            return true;
        }
        for (project, queue) in &lines {
            self.call_waiters(project, queue);
        }
        lines.len() < PATROL_LINES_MAX
    }

    /// Patrols every line once, letting others run in between.
    async fn patrol_all(&self) {
        while !self.patrol() {
            self.runtime.sleep(Duration::ZERO).await;
        }
    }
}

/// What else there is concerns duties of the leader.
fn concerns_us(effect: &Effect) -> bool {
    matches!(
        effect,
        Effect::MessagesReady { .. }
            | Effect::QueueDeleted { .. }
            | Effect::TokenRevoked { .. }
            | Effect::TaskChanged { .. }
            | Effect::StreamChanged { .. }
            | Effect::TaskGroupEnded { .. }
            | Effect::ReferenceChanged { .. }
    )
}

/// The request that carries `command`; its hash covers project and command, but not the key or
/// trace contexts: a client's retry is often another span.
pub(crate) fn keyed(project: &ProjectId, command: Command, key: Option<&str>) -> Request {
    let mut request = Request { project: project.clone(), retry: None, origin: None, command };
    if let Some(key) = key {
        let hash = with_fallbacks(&mut request, |request| {
            without_traces(request, |request| request_hash::hash(request))
        });
        let mut request_hash = [0; 16];
        request_hash.copy_from_slice(&hash.as_bytes()[..16]);
        request.retry = Some(RetryKey { key: key.into(), request_hash });
    }
    request
}

/// The outcome was none of those the command can have: the two halves of the program disagree.
///
/// Panics: state is suspect, and the caller must not be told a guess.
pub(crate) fn mismatched(command: &str) -> ! {
    panic!("the outcome of {command} is one of another command")
}

/// `ProjectMissing`, as an error.
pub(crate) fn project_missing(project: &ProjectId) -> ServiceError {
    ServiceError::Rejected(Rejection::ProjectMissing { project: project.clone() })
}

/// What the engine must know of the caller.
fn origin(caller: &Caller, command: &Command, changes: &[Change]) -> Option<Box<Origin>> {
    let is_ironmq = caller.is_ironmq
        && matches!(command, Command::PutQueue { .. } | Command::PostMessages { .. });
    let (attempt, outbox) = (caller.fence(), caller.outbox.as_deref().cloned());
    (!changes.is_empty() || attempt.is_some() || is_ironmq || outbox.is_some()).then(|| {
        let audit = audit::events(caller, changes, "ok");
        Box::new(Origin { attempt, audit, is_ironmq, is_for_version_6: true, outbox })
    })
}

/// The origin of a request that is not audited.
pub(crate) fn fenced(attempt: Option<AttemptId>) -> Option<Box<Origin>> {
    attempt.map(|attempt| Box::new(Origin { attempt: Some(attempt), ..Origin::default() }))
}
