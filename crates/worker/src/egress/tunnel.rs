//! Keeps one tunnel open while the project has addresses.
//!
//! Invariant: the loss of a tunnel is recorded before its connections are reset, so a task that
//! fails because of it counts as lost.

use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bessemer_client_core::{TunnelFrames, Tunnels};
use bessemer_connection::terminal::escaped;
use bessemer_seam::runtime::Runtime;
use bessemer_tunnel::{
    Frame, HEARTBEAT_PERIOD, Kind, Link, Received, SILENCE_MAX, Streams, control,
};
use bessemer_wire_core::v1::TunnelStatus;
use tokio::time::{sleep, timeout};

use super::Egress;
use super::state::{State, Tunnel};
use crate::output::status;

const RETRY_PAUSE_MIN: Duration = Duration::from_millis(50);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(1);
/// Before a tunnel is closed, its connections get this long to end while none has data to deliver.
const CLOSE_TIME_MAX: Duration = Duration::from_secs(2);
/// How long the data that the application has written may then take to reach slow servers.
const FLUSH_TIME_MAX: Duration = Duration::from_secs(60);
const POLL_PERIOD: Duration = Duration::from_millis(20);
/// While no tunnel opens, the reason is printed this often.
const REPORT_PERIOD: Duration = Duration::from_secs(30);

impl Egress {
    /// Never ends.
    pub(super) async fn keep_tunnel(self: Arc<Self>, mut tunnels: Tunnels) {
        let (mut pause, mut reported_at) = (RETRY_PAUSE_MIN, None::<Instant>);
        loop {
            self.wait_for(State::wants_tunnel).await;
            let (Link { outgoing, .. }, Link { incoming: sent, .. }) = Link::pair();
            let streams = Streams::new(outgoing);
            let heartbeats = self.state.borrow().heartbeats;
            let why = tokio::select! {
                never = self.send_heartbeats(&streams) => match never {},
                () = self.expect_heartbeats() => format!("No node has responded for {SILENCE_MAX:?}"),
                Err(why) = async {
                    let frames = tunnels.open(sent).await.map_err(|error| error.detail)?;
                    self.receive(frames, &streams).await
                } => why,
                () = self.leave_when_idle(&streams) => "The worker is changing its tunnel".to_owned(),
                () = self.wait_for(|state| !state.wants_tunnel()) => String::new(),
            };
            self.give_up(&streams, &why);
            streams.end();
            if self.state.borrow().heartbeats != heartbeats {
                (pause, reported_at) = (RETRY_PAUSE_MIN, None);
            }
            let is_due = reported_at.is_none_or(|at| at.elapsed() >= REPORT_PERIOD);
            if is_due && !why.is_empty() && self.state.borrow().depends_on_tunnel() {
                status(&format!(
                    "no task starts until there is an egress tunnel: {}",
                    escaped(&why)
                ));
                reported_at = Some(Instant::now());
            }
            sleep(pause).await;
            pause = (2 * pause).min(RETRY_PAUSE_MAX);
        }
    }

    async fn send_heartbeats(&self, streams: &Streams) -> Infallible {
        loop {
            let worker = self.state.borrow().worker.clone();
            if let Some(worker) = worker {
                streams.send(control(Kind::Worker(worker))).await;
            }
            let _ = timeout(HEARTBEAT_PERIOD, self.heartbeat_wanted.notified()).await;
        }
    }

    /// Completes when the holder has been silent for too long.
    async fn expect_heartbeats(&self) {
        loop {
            let known = self.state.borrow().heartbeats;
            if timeout(SILENCE_MAX, self.wait_for(|it| it.heartbeats != known)).await.is_err() {
                return;
            }
        }
    }

    /// Returns why the tunnel has ended.
    async fn receive(
        &self,
        mut frames: TunnelFrames,
        streams: &Arc<Streams>,
    ) -> Result<Infallible, String> {
        let mut is_first = true;
        loop {
            let frame: Frame = frames.next().await.map_err(|error| error.detail)?;
            match streams.receive(frame).map_err(|violation| violation.to_string())? {
                None => {}
                Some(Received::Status(status)) => {
                    self.note_status(streams, status, std::mem::take(&mut is_first))
                }
                Some(Received::Closed(why)) => return Err(why),
                Some(Received::Worker(_) | Received::Open(..)) => {
                    return Err("The node has sent a frame that only workers send".to_owned());
                }
            }
        }
    }

    fn note_status(&self, streams: &Arc<Streams>, newest: TunnelStatus, is_first: bool) {
        if is_first {
            let address = Ipv4Addr::from(newest.address);
            status(&format!(
                "the egress tunnel leads to node {}, which holds {address}",
                newest.node
            ));
        }
        self.change(|state| {
            state.heartbeats += 1;
            if !newest.echo_url.is_empty() {
                let round = newest.verification.as_ref().map_or(0, |it| it.round);
                state.echo = Some((newest.echo_url.clone(), round));
            }
            // A tunnel that was given up only flushes its connections.
            if is_first || state.tunnel.is_some() {
                state.tunnel = Some(Tunnel { streams: streams.clone(), status: newest });
            }
        });
    }

    /// Completes when the holder has asked the worker to leave, and no task needs the tunnel.
    async fn leave_when_idle(&self, streams: &Streams) {
        let is_leaving = |state: &State| state.tunnel.as_ref().is_some_and(|it| it.status.leaving);
        let may_leave = |state: &State| {
            let is_idle = state.activity.as_ref().is_none_or(|it| !it.is_running());
            is_leaving(state) && (is_idle || (!state.depends_on_tunnel() && streams.count() == 0))
        };
        while !may_leave(&self.state.borrow()) {
            sleep(POLL_PERIOD).await;
            self.wait_for(is_leaving).await;
        }
        self.give_up(streams, "The worker is changing its tunnel");
        flush(streams).await;
    }

    /// New connections wait for the next tunnel. Processes that keep connections between their tasks
    /// are replaced, so that no later task fails on a broken one.
    fn give_up(&self, streams: &Streams, why: &str) {
        self.change(|state| {
            why.clone_into(&mut state.problem);
            let has_streams = streams.count() > 0;
            if state.tunnel.take().is_some() && (has_streams || state.depends_on_tunnel()) {
                self.metrics.tunnels_ended.inc();
                state.lost_at = Some(self.runtime.elapsed());
                state.stale_at = has_streams.then(Instant::now).or(state.stale_at);
            }
        });
    }
}

/// Waits until the connections of processes that have exited have delivered their data.
pub async fn flush(streams: &Streams) {
    let (started, mut delivering_at) = (Instant::now(), Instant::now());
    while streams.count() > 0 && delivering_at.elapsed() < CLOSE_TIME_MAX {
        if streams.is_delivering() {
            if started.elapsed() >= FLUSH_TIME_MAX {
                return status(
                    "resetting connections whose servers have not read their data in time",
                );
            }
            delivering_at = Instant::now();
        }
        sleep(POLL_PERIOD).await;
    }
}
