//! The runner's loop: says that it lives, hears what it has, starts and ends attempts accordingly.
//!
//! Not here: the life of one attempt (`attempt.rs`).
//! Invariants: an attempt stays known until a complete list lacks it: so none begins twice. What a runner
//!   finds of an earlier start is nobody's until the first list after a join: so nothing runs on that is
//!   another's by now.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bessemer_model::limits::RUNNER_JOIN_PERIOD;
use bessemer_model::work::{Architecture, Capabilities, GraceRequest, Grant, HeldTask, Offer};
use bessemer_model::{Failure, TaskId};
use bessemer_seam::BoxFuture;
use bessemer_seam::dispatcher::Dispatcher;
use bessemer_seam::mutants::{self, Mutant};
use bessemer_seam::runtime::SharedRuntime;
use futures_util::future::{Either, select};

use crate::abandoned::Abandoned;
use crate::activity::{Activity, Request};
use crate::attempt::Attempt;
use crate::backend::{Backend, Place};
use crate::lanes::Lanes;
use crate::orders::{Lease, Orders, Wish, clock};
use crate::outbox::Outbox;
use crate::warm_plan::PlanFollower;

/// Joins that are left out while there is nothing to run: an idle cluster writes less.
const IDLE_PERIODS: u32 = 5;

/// A runner that knows more attempts than this defers start reports for longer.
const BUSY_ATTEMPTS: usize = 32;

/// How long leaving may take: a node that ends has more to do.
pub const LEAVE_TIME_MAX: Duration = Duration::from_secs(3);
/// After that, for its containers to be removed: a tenth of a second each, and more on a busy machine.
const CLEAR_TIME_MAX: Duration = Duration::from_secs(45);

/// How long a draining runner without tasks waits for the cluster to confirm that it has none.
const CONFIRM_TIME_MAX: Duration = Duration::from_secs(5);

/// Between two looks for what is left of attempts that nobody has.
const TIDY_PERIOD: Duration = Duration::from_secs(20);

/// What becomes of the tasks of a runner that stops.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Leaving {
    /// They end, and another runner has them at once.
    HandOver,
    /// They run on until its lease ends: for a runner that begins anew before that.
    Keep,
}

/// What all attempts use.
pub(crate) struct Shared {
    pub offer: Offer,
    pub runtime: SharedRuntime,
    pub backend: Arc<dyn Backend>,
    pub dispatcher: Arc<dyn Dispatcher>,
    pub outbox: Arc<Outbox>,
    pub activity: Arc<Activity>,
    pub lanes: Arc<Lanes>,
    pub abandoned: Abandoned,
}

impl Shared {
    pub fn is_worker(&self) -> bool {
        self.offer.capabilities.as_ref().is_some_and(|offered| offered.threads > 0)
    }

    /// What a join reports that is sent at `sent`.
    fn capabilities(&self, stopping: bool, sent: Duration) -> Capabilities {
        let version = env!("CARGO_PKG_VERSION").into();
        let resources = self.offer.capabilities.as_ref().and_then(|it| it.resources.clone());
        let transient = self.offer.capabilities.as_ref().is_some_and(|offered| offered.transient);
        let grace = self.offer.capabilities.as_ref().and_then(|it| it.grace_request?.grace);
        let request = GraceRequest { clock: clock(sent), grace };
        Capabilities {
            version,
            grace_request: Some(request),
            mixed_concurrency: Capabilities::mixes(self.offer.capabilities.as_ref()),
            handlers: true,
            lambda_compat: true,
            architecture: Architecture::reported(std::env::consts::ARCH),
            concurrent_instances: true,
            threads: self.offer.capabilities.as_ref().map_or(0, |offered| offered.threads),
            resources: resources.map(|configured| self.backend.resources(configured)),
            stopping,
            transient,
            ..self.backend.capabilities()
        }
    }
}

/// Runs tasks until `stop` completes, or there is nobody to give it any; then it leaves.
pub async fn run(
    offer: Offer,
    runtime: SharedRuntime,
    backend: Arc<dyn Backend>,
    dispatcher: Arc<dyn Dispatcher>,
    activity: Arc<Activity>,
    stop: impl Future<Output = Leaving> + Send,
) {
    let outbox = Outbox::new(runtime.clone(), dispatcher.clone());
    activity.start();
    let (lanes, abandoned) = Default::default();
    let shared = Arc::new(Shared {
        offer,
        runtime,
        backend,
        dispatcher,
        outbox,
        activity,
        lanes,
        abandoned,
    });
    let mut runner = Runner::new(shared.clone());
    let plans = runner.plans.clone().run();
    let leaving = match select(pin!(stop), select(pin!(runner.work()), pin!(plans))).await {
        Either::Left((leaving, _)) => leaving,
        Either::Right(_) => Leaving::HandOver,
    };
    shared.activity.finish();
    let keeps = leaving == Leaving::Keep && runner.has_any();
    let too_long = shared.runtime.sleep(LEAVE_TIME_MAX);
    if let Either::Right(_) = select(pin!(runner.leave(keeps)), too_long).await {
        tracing::info!(
            "stopped without notifying the cluster; this runner's tasks are reassigned when its \
             lease expires"
        );
    }
    let too_long = pin!(async { shared.runtime.sleep(CLEAR_TIME_MAX).await });
    if !keeps && let Either::Right(_) = select(shared.backend.clear(), too_long).await {
        tracing::warn!("not all containers were removed in time; the next start removes the rest");
    }
}

/// As `HeldTask::key`.
type Key = (u64, TaskId, u32);
/// By task and attempt.
type Places = BTreeMap<(TaskId, u32), Box<dyn Place>>;

/// An attempt that is over has dropped its orders.
fn is_over(orders: &Arc<Orders>) -> bool {
    Arc::strong_count(orders) == 1
}

struct Runner {
    shared: Arc<Shared>,
    /// The number of this start, or of an earlier one with which it goes on.
    boot: u64,
    /// What it found of that, until the first list after a join; `None` when there was nothing.
    found: Option<Places>,
    /// Attempts of an earlier one are its own only if a grace has kept them.
    incarnation: Option<u64>,
    lease: Lease,
    /// When the newest join ended, or was sent if it failed, and whether it failed.
    last_join: (Duration, bool),
    known: BTreeMap<Key, Arc<Orders>>,
    /// Listed attempts of a later incarnation. A join's entry can assign tasks, and their list can
    /// overtake its response. Also those that were listed while the runner had no lease.
    early: Vec<HeldTask>,
    /// When to look for what is left over.
    tidy_at: Duration,
    plans: Arc<PlanFollower>,
    request: Request,
    /// When a drain was requested, by the runtime's `elapsed`, and how far it is.
    drain: Option<(Duration, Drain)>,
}

/// A task can be assigned until the withdrawal of the slots is applied, so only a list that was
/// requested after that is complete.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Drain {
    /// A join that offers slots may be in flight.
    Requested,
    /// Every join offers no slots.
    Withdrawing,
    /// One of them was applied.
    Withdrawn,
    /// Every task of a complete list was started.
    Confirmed,
}

/// A join whose time has not come, or that is under way.
enum Joining {
    Pausing(BoxFuture<'static, ()>),
    Sent(BoxFuture<'static, Joined>),
}

/// When it was sent, by the runtime's `elapsed`, and what came of it.
type Joined = (Duration, Result<Grant, Failure>);

impl Joining {
    /// What came of it, or `None` when its time has come. Cancel-safe.
    async fn next(&mut self) -> Option<Joined> {
        match self {
            Joining::Pausing(pause) => {
                pause.await;
                None
            }
            Joining::Sent(join) => Some(join.await),
        }
    }
}

enum Event {
    Requested(Request),
    Joined(Option<Joined>),
    /// What the runner has; `None` when there is nobody to give it any.
    Held(Option<Vec<HeldTask>>),
}

impl Runner {
    fn new(shared: Arc<Shared>) -> Runner {
        let (boot, lease, known) = (shared.offer.boot, Lease::default(), BTreeMap::new());
        let (last_join, tidy_at) = ((Duration::ZERO, false), Duration::ZERO);
        let plans = PlanFollower::new(shared.clone());
        Runner {
            shared,
            plans,
            request: Request::Run,
            drain: None,
            boot,
            found: None,
            early: Vec::new(),
            incarnation: None,
            lease,
            last_join,
            known,
            tidy_at,
        }
    }

    async fn work(&mut self) {
        let found = self.shared.backend.find(self.boot).await;
        self.boot = found.boot;
        if !found.places.is_empty() {
            tracing::info!(tasks = found.places.len(), "found tasks from a previous start");
            let places = found.places.into_iter();
            self.found =
                Some(places.map(|(task, attempt, place)| ((task, attempt), place)).collect());
        }
        let mut held = self.shared.dispatcher.held(self.shared.offer.runner.clone());
        let mut joining = self.join();
        loop {
            let request = self.shared.activity.request_after(self.request);
            let event = match select(pin!(request), select(pin!(joining.next()), held.next())).await
            {
                Either::Left((request, _)) => Event::Requested(request),
                Either::Right((Either::Left((joined, _)), _)) => Event::Joined(joined),
                Either::Right((Either::Right((tasks, _)), _)) => Event::Held(tasks),
            };
            match event {
                Event::Requested(request) => {
                    self.request = request;
                    self.shared.lanes.close();
                    self.drain.get_or_insert((self.shared.runtime.elapsed(), Drain::Requested));
                    if request == Request::Interrupt {
                        self.known.values().for_each(|orders| orders.wish(Wish::GiveBack));
                    }
                }
                Event::Joined(None) => joining = self.join(),
                Event::Joined(Some((sent, joined))) => {
                    let is_first = self.incarnation.is_none();
                    let at = if joined.is_ok() { self.shared.runtime.elapsed() } else { sent };
                    self.last_join = (at, joined.is_err());
                    let has_withdrawn =
                        joined.is_ok() && self.advance_drain(Drain::Withdrawing, Drain::Withdrawn);
                    if has_withdrawn {
                        self.shared.activity.set_withdrawn();
                    }
                    self.joined(sent, joined);
                    let early = std::mem::take(&mut self.early);
                    self.take(early, true);
                    if has_withdrawn || is_first && self.found.is_some() {
                        // It is told at once what it has.
                        held = self.shared.dispatcher.held(self.shared.offer.runner.clone());
                    }
                    self.tidy();
                    joining = self.pause();
                }
                Event::Held(None) => return,
                Event::Held(Some(tasks)) => {
                    let was_idle = self.known.is_empty();
                    let waits = self.take(tasks, held.is_partial());
                    if !waits && !held.is_partial() {
                        self.advance_drain(Drain::Withdrawn, Drain::Confirmed);
                    }
                    // One that is under way is waited for: its answer may be the lease.
                    if let Joining::Pausing(_) = joining {
                        if waits {
                            joining = self.join();
                        } else if was_idle && !self.known.is_empty() {
                            joining = self.pause();
                        }
                    }
                }
            }
            if matches!(joining, Joining::Pausing(_))
                && self.advance_drain(Drain::Requested, Drain::Withdrawing)
            {
                joining = self.join();
            }
            self.publish_activity();
        }
    }

    /// Returns whether the drain was at `from`.
    fn advance_drain(&mut self, from: Drain, to: Drain) -> bool {
        let Some((_, step)) = self.drain.as_mut().filter(|(_, step)| *step == from) else {
            return false;
        };
        *step = to;
        true
    }

    fn publish_activity(&self) {
        let now = self.shared.runtime.elapsed();
        self.shared.activity.set_idle(self.incarnation.is_some() && !self.has_any(), now);
        if let Some((since, step)) = self.drain
            && (step == Drain::Confirmed || now >= since + CONFIRM_TIME_MAX)
            && !self.runs_any()
        {
            self.shared.activity.finish();
        }
    }

    fn has_any(&self) -> bool {
        self.found.is_some() || self.runs_any()
    }

    fn runs_any(&self) -> bool {
        !self.known.values().rev().all(is_over)
    }

    /// Says that nothing runs here any more, once that is so; or, where it `keeps` that, that nothing more is to begin.
    async fn leave(&mut self, keeps: bool) {
        if keeps && self.incarnation.is_none() {
            // Whose the places are that it has found is still to be heard.
            return;
        }
        if !keeps {
            self.end().await;
        }
        let boot = if keeps { self.boot } else { self.boot.wrapping_add(1) };
        let sent = self.shared.runtime.elapsed();
        let capabilities = Some(self.shared.capabilities(true, sent));
        let offer = Offer { boot, slots: 0, capabilities, ..self.shared.offer.clone() };
        // Unheard, it is lost when its lease is over.
        let joined = self.shared.dispatcher.join(offer).await;
        if keeps {
            self.joined(sent, joined);
        }
    }

    /// Ends all that runs.
    async fn end(&mut self) {
        self.known.values().for_each(|orders| orders.wish(Wish::Gone));
        for place in self.found.take().into_iter().flat_map(BTreeMap::into_values) {
            place.remove().await;
        }
        self.shared.backend.stop().await;
    }

    fn join(&self) -> Joining {
        let (shared, boot, stopping) = (self.shared.clone(), self.boot, self.drain.is_some());
        Joining::Sent(Box::pin(async move {
            let is_fit = shared.backend.is_fit().await;
            let slots = if is_fit && !stopping { shared.offer.slots } else { 0 };
            let sent = shared.runtime.elapsed();
            let capabilities = Some(shared.capabilities(stopping, sent));
            let offer = Offer { boot, slots, capabilities, ..shared.offer.clone() };
            (sent, shared.dispatcher.join(offer).await)
        }))
    }

    /// Removes what is left over, now and then.
    fn tidy(&mut self) {
        let now = self.shared.runtime.elapsed();
        if now >= self.tidy_at {
            self.tidy_at = now + TIDY_PERIOD;
            let backend = self.shared.backend.clone();
            self.shared.runtime.spawn(Box::pin(async move { backend.tidy().await }));
        }
    }

    /// Until the next join is due. It counts from the last one, so a series of short tasks, each of
    /// which ends the idle period, cannot postpone the renewal.
    fn pause(&self) -> Joining {
        let (joined_at, has_failed) = self.last_join;
        let period = Duration::from_millis(RUNNER_JOIN_PERIOD.0);
        // Egress plans and reports travel with joins.
        let is_idle = self.known.is_empty() && !self.shared.backend.follows_egress();
        let is_urgent = has_failed || self.drain.is_some();
        let period = if is_idle && !is_urgent { period * IDLE_PERIODS } else { period };
        let left = (joined_at + period).saturating_sub(self.shared.runtime.elapsed());
        Joining::Pausing(self.shared.runtime.sleep(left))
    }

    fn joined(&mut self, sent: Duration, joined: Result<Grant, Failure>) {
        match joined {
            Ok(Grant { incarnation, lease, egress }) => {
                if self.incarnation != Some(incarnation) {
                    let slots = self.shared.offer.slots;
                    tracing::info!(incarnation, slots, "runner joined the cluster");
                    self.drop_expired();
                }
                self.incarnation = Some(incarnation);
                let leases = if mutants::on(Mutant::LeaseKeptTooLong) { 3 } else { 1 };
                let until = sent + Duration::from_millis(lease.0) * leases;
                self.lease = Lease { renewed_at: sent, until };
                self.shared.backend.lease_renewed(until, egress);
                self.plans.set_lease(until);
                self.known.values().for_each(|orders| orders.prolong(self.lease));
                if mutants::on(Mutant::AttemptBeginsAgain) {
                    self.known.clear();
                }
            }
            // Tasks go on until the lease ends.
            Err(_) if self.has_any() && self.shared.runtime.elapsed() < self.lease.until => {
                let lease_left = self.lease.until.saturating_sub(self.shared.runtime.elapsed());
                tracing::warn!(
                    lease_left_ms = lease_left.as_millis() as u64,
                    "cannot renew the runner's lease; its tasks are stopped when the lease and \
                     their graces have expired"
                );
            }
            Err(error) => tracing::debug!(%error, "the runner's join request failed"),
        }
    }

    /// Ends the attempts that may run elsewhere now that the cluster has expired the lease. This
    /// precedes the renewal, which would otherwise extend them.
    fn drop_expired(&self) {
        let now = self.shared.runtime.elapsed();
        let has_grace = self.known.values().any(|orders| orders.is_in_grace(now));
        for orders in self.known.values() {
            // Ending an attempt in a shared process would end the others there too.
            let is_kept = orders.is_in_grace(now)
                || orders.is_in_grace_if_accepted(now)
                || has_grace && orders.shares_process();
            if !is_kept || mutants::on(Mutant::GraceNotApplied) {
                orders.wish(Wish::Gone);
            }
        }
    }

    /// Registers an attempt, for the caller to spawn.
    fn admit(&mut self, task: HeldTask, wish: Wish) -> Attempt {
        let orders = Arc::new(Orders::new(wish, self.lease, task.terms));
        self.known.insert(task.key(), orders.clone());
        Attempt::new(self.shared.clone(), task, orders)
    }

    /// Makes what runs what it has. What is new begins with a lease alone; tells whether something waits
    /// for one.
    fn take(&mut self, tasks: Vec<HeldTask>, is_partial: bool) -> bool {
        if !is_partial {
            self.early.clear();
        }
        let incarnation = self.incarnation;
        self.early.extend(tasks.iter().filter(|it| Some(it.incarnation) > incarnation).cloned());
        // It has nothing yet, or does not know what of it.
        if incarnation.is_none() || is_partial && self.found.is_some() {
            return false;
        }
        let has_lease = self.shared.runtime.elapsed() < self.lease.until;
        let mut waits = false;
        let own = tasks.into_iter().filter(|task| Some(task.incarnation) <= incarnation);
        let own: BTreeMap<Key, HeldTask> = own.map(|task| (task.key(), task)).collect();
        if let Some(found) = self.found.take() {
            self.take_over(found, &own);
        }
        if !is_partial {
            self.known.retain(|key, orders| {
                let has_it = own.contains_key(key);
                if !has_it {
                    orders.wish(Wish::Gone);
                }
                has_it
            });
        }
        let is_busy = self.known.len().max(own.len()) > BUSY_ATTEMPTS;
        for (key, task) in own {
            let wish = match task {
                HeldTask { cancelled: true, .. } => Wish::Stop,
                HeldTask { evicted: true, .. } => Wish::GiveBack,
                _ if self.request == Request::Interrupt => Wish::GiveBack,
                _ => Wish::Run,
            };
            // A grace has kept it in the cluster. If nothing runs it here, it must be given back.
            let is_kept = Some(task.incarnation) < incarnation;
            let is_dropped =
                |orders: &Arc<Orders>| is_over(orders) && orders.newest().wish == Wish::Gone;
            match self.known.get(&key).filter(|orders| !(is_kept && is_dropped(orders))) {
                Some(orders) => {
                    orders.wish(wish);
                    orders.record_start(task.terms.granted.and_then(|grace| grace.started_at));
                }
                // A later partial list must not overtake it.
                None if !has_lease => {
                    waits = true;
                    self.early.push(task);
                }
                None => {
                    // The closed lanes return an attempt that was assigned ahead.
                    let is_late = task.terms.ahead.is_none() && self.shared.activity.is_drained();
                    let attempt = self.admit(task, wish);
                    match is_kept || is_late {
                        true => self.shared.runtime.spawn(Box::pin(attempt.give_back())),
                        false => self.shared.runtime.spawn(Box::pin(attempt.run(is_busy))),
                    }
                }
            }
        }
        waits
    }

    /// Goes on with what it has and found. What it has and did not find never began, or is lost: it may run
    /// elsewhere at once, and not here. What it has no more is another's, or has ended.
    fn take_over(&mut self, mut found: Places, own: &BTreeMap<Key, HeldTask>) {
        let runtime = self.shared.runtime.clone();
        for task in own.values() {
            let attempt = self.admit(task.clone(), Wish::Run);
            match found.remove(&(task.task, task.attempt)) {
                Some(place) => runtime.spawn(Box::pin(attempt.go_on(place))),
                None => runtime.spawn(Box::pin(attempt.report_missing())),
            }
        }
        found.into_values().for_each(|place| runtime.spawn(place.remove()));
    }
}
