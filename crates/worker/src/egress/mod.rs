//! Makes the TCP connections of a worker's tasks follow the project's egress settings.
//!
//! `capture` intercepts them, `state.rs` decides where each goes, and `tunnel.rs` carries those that
//! must leave from the project's address. A project without settings uses none of this.
//!
//! Invariant: a worker reports that it enforces the settings only while all of its processes have
//! been captured under them since their start. The cluster assigns it no task otherwise.

mod capture;
mod direct;
mod lease;
mod metrics;
mod state;
mod tunnel;

use std::net::{SocketAddr, SocketAddrV4};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use std::{fmt, io};

use bessemer_client_core::Error;
use bessemer_connection::exit::{Exit, ended};
use bessemer_host::systemd;
use bessemer_host::tokio_runtime::TokioRuntime;
use bessemer_model::egress::{EgressPlan, EgressReport};
use bessemer_runner::Activity;
use bessemer_runner::process::WorkerEgress;
use bessemer_seam::BoxFuture;
use bessemer_seam::runtime::Runtime;
use bessemer_tunnel::{Failure, Reset, Stream};
use bessemer_wire_core::v1::RunnerStart;
use rustix::io::Errno;
use tokio::process::{Child, Command};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;

pub use self::capture::answer_probe;
use self::capture::{Capture, Decision, Router};
pub use self::metrics::Metrics;
use self::state::{Need, State};
use crate::cluster::{Cluster, refused};

/// How long a task that was assigned waits for a tunnel before it is given back.
const ADMIT_WAIT_MAX: Duration = Duration::from_secs(20);
/// How long a `connect` waits for a tunnel before it fails.
const CONNECT_WAIT_MAX: Duration = Duration::from_secs(10);

const CAPTURE_NEEDS: &str = "It needs Linux 5.19 or newer, the system call seccomp, and access to \
    the memory of its own processes (kernel.yama.ptrace_scope at most 1), which gVisor does not \
    offer. Run the worker on another machine, or run the functions on the cluster with `bessemer \
    deploy --take-over`, which needs a bessemer.app.toml";

pub struct Egress {
    state: watch::Sender<State>,
    capture: OnceLock<Capture>,
    /// Makes the tunnel send a heartbeat at once.
    heartbeat_wanted: Notify,
    runtime: Arc<TokioRuntime>,
    metrics: Metrics,
    /// The first second, by the runtime's `elapsed`, in which a denial may be logged again.
    denials_quiet_until: AtomicU64,
}

/// The lease that admits the tunnel while the application starts. Dropping it lets that expire.
pub type StartingLease = JoinSet<Error>;

impl Egress {
    /// Also returns its background tasks.
    pub fn start(
        cluster: &Cluster,
        runtime: Arc<TokioRuntime>,
        metrics: Metrics,
    ) -> anyhow::Result<(Arc<Egress>, JoinSet<()>)> {
        let egress = Arc::new(Egress {
            state: watch::Sender::default(),
            capture: OnceLock::new(),
            heartbeat_wanted: Notify::new(),
            runtime,
            metrics,
            denials_quiet_until: AtomicU64::new(0),
        });
        let mut tasks = JoinSet::new();
        tasks.spawn(egress.clone().keep_tunnel(cluster.calls.tunnels()?));
        tasks.spawn(egress.clone().follow_cluster(cluster.calls.clone()));
        tasks.spawn(egress.clone().verify_own_address());
        Ok((egress, tasks))
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        self.state.send_modify(|state| {
            let public = |state: &State| state.address().map(|it| it.public);
            let (was_direct, address) = (state.direct_address().is_some(), public(state));
            change(state);
            if was_direct && state.depends_on_tunnel() {
                state.stale_at = Some(Instant::now());
            }
            self.metrics.blocked.set((state.depends_on_tunnel() && state.tunnel.is_none()).into());
            if public(state) != address {
                self.metrics.set_address(public(state));
            }
        });
    }

    async fn wait_for(&self, holds: impl FnMut(&State) -> bool) {
        // `self` has the sender, so the wait cannot fail.
        let _ = self.state.subscribe().wait_for(holds).await.map(drop);
    }

    /// Call it before the application starts. If the project has egress settings, it starts the
    /// capture and waits until connections can leave. Cancel-safe.
    pub async fn prepare(self: &Arc<Self>, cluster: &Cluster) -> anyhow::Result<StartingLease> {
        let (mut lease, mut is_needed) = (JoinSet::new(), false);
        self.change(|state| {
            is_needed = state.need() > Need::Nothing || (state.revision == 0 && cluster.has_egress);
            (state.is_capturing, state.started_for) = (is_needed, Need::Nothing);
            (state.worker, state.activity) = (None, None);
        });
        if !is_needed {
            return Ok(lease);
        }
        if self.capture.get().is_none() {
            let capture = Capture::start(self.clone()).await.map_err(|error| {
                let fact = "this project has egress settings, and the worker cannot capture connections here";
                ended(Exit::Failure, format!("{fact}: {error:#}. {CAPTURE_NEEDS}"))
            })?;
            self.capture.get_or_init(|| capture);
        }
        self.resolve_cluster(&cluster.calls).await;
        self.wait_for(|state| state.tunnel.is_none()).await;
        lease.spawn(self.clone().keep_starting_lease(cluster.calls.clone(), cluster.group));
        let is_ready = |state: &State| state.worker.is_some() && state.obstacle().is_none();
        loop {
            tokio::select! {
                Some(Ok(error)) = lease.join_next() => return Err(refused(&error)),
                ready = timeout(ADMIT_WAIT_MAX, self.wait_for(is_ready)) => if ready.is_ok() { break },
            }
            // An outage of the cluster must not hold up this machine's boot.
            systemd::ready("waiting for an egress tunnel");
        }
        self.change(|state| state.started_for = state.need());
        Ok(lease)
    }

    /// The worker has joined, so its own lease admits the tunnel from now on.
    pub fn set_worker(&self, worker: RunnerStart, activity: Arc<Activity>) {
        self.change(|state| (state.worker, state.activity) = (Some(worker), Some(activity)));
        self.heartbeat_wanted.notify_one();
    }

    /// Completes when the application must start again, because the settings have become stricter.
    pub async fn outdated(&self) {
        self.wait_for(State::is_outdated).await;
    }

    /// Call it when the processes have exited, so that the data that they wrote last can leave.
    pub async fn flush(&self) {
        let streams = self.state.borrow().tunnel.as_ref().map(|it| it.streams.clone());
        if let Some(streams) = streams {
            tunnel::flush(&streams).await;
        }
    }
}

impl WorkerEgress for Egress {
    fn spawn(&self, mut command: Command) -> io::Result<Child> {
        if !self.state.borrow().is_capturing {
            return command.spawn();
        }
        self.capture.get().expect("`prepare` has started the capture").spawn(command)
    }

    fn report(&self) -> EgressReport {
        self.state.borrow().report(self.metrics.denied.get())
    }

    fn follow(&self, plan: Arc<EgressPlan>) {
        self.change(|state| state.follow(&plan, Instant::now()));
    }

    fn admit(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async {
            if self.state.borrow().obstacle().is_some() {
                let _ = timeout(ADMIT_WAIT_MAX, self.wait_for(|it| it.obstacle().is_none())).await;
            }
            self.state.borrow().obstacle().map_or(Ok(()), Err)
        })
    }

    fn is_stale(&self, started_at: Instant) -> bool {
        self.state.borrow().stale_at.is_some_and(|at| started_at <= at)
    }

    fn has_lost_tunnel(&self, since: Duration) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            // A task's own timeout may expire before a silent tunnel is given up.
            let (known, depends) = {
                let state = self.state.borrow();
                (state.heartbeats, state.depends_on_tunnel())
            };
            if depends {
                self.heartbeat_wanted.notify_one();
                self.wait_for(|state| state.heartbeats != known || state.tunnel.is_none()).await;
            }
            let state = self.state.borrow();
            state.lost_at >= Some(since) || (state.depends_on_tunnel() && state.tunnel.is_none())
        })
    }
}

impl Router for Egress {
    fn decide(&self, to: SocketAddr) -> Decision {
        self.state.borrow().decide(to)
    }

    fn note_denied(&self, to: SocketAddrV4) {
        self.metrics.denied.inc();
        let second = self.runtime.elapsed().as_secs();
        if self.denials_quiet_until.fetch_max(second + 1, Ordering::Relaxed) <= second {
            tracing::warn!(
                %to,
                "a connection was denied, by the project's destination rules or because it leads to \
                 the cluster's machines"
            );
        }
    }

    fn open(&self, to: SocketAddrV4) -> BoxFuture<'_, Result<Stream, Errno>> {
        Box::pin(async move {
            let _ = timeout(CONNECT_WAIT_MAX, self.wait_for(|state| state.tunnel.is_some())).await;
            let streams = self.state.borrow().tunnel.as_ref().map(|it| it.streams.clone());
            let opened = streams.ok_or(Errno::NETUNREACH)?.open(to).await;
            self.metrics.connections.inc_by(opened.is_ok().into());
            opened.map_err(|failure| match failure {
                Failure::TunnelEnded => Errno::NETUNREACH,
                Failure::Reset(Reset::Unspecified) => Errno::CONNRESET,
                Failure::Reset(Reset::Refused) => Errno::CONNREFUSED,
                Failure::Reset(Reset::Unreachable) => Errno::HOSTUNREACH,
                Failure::Reset(Reset::TimedOut) => Errno::TIMEDOUT,
                Failure::Reset(Reset::OverLimit) => Errno::NOBUFS,
                Failure::Reset(Reset::Denied) => {
                    self.note_denied(to);
                    Errno::CONNREFUSED
                }
            })
        })
    }
}

impl fmt::Debug for Egress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Egress").finish_non_exhaustive()
    }
}
