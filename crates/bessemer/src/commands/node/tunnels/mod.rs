//! A node's part in workers' egress tunnels. It serves a tunnel if it holds one of the project's
//! addresses (`hold.rs`), and otherwise passes it on to a node that does (`relay.rs`).
//!
//! Invariant: a holder trusts no other node's admission. It checks the worker's token and lease
//! itself, with each heartbeat.

mod hold;
mod machines;
mod quota;
mod relay;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bessemer_egress::Agent;
use bessemer_model::egress::Ipv4Net;
use bessemer_model::{NodeId, RunnerId};
use bessemer_service::{RunnerStart, Service, ServiceError, TunnelHolder, TunnelProject};
use bessemer_transport::tcp_net::TcpNet;
use bessemer_tunnel::{Kind, Link, control};
use bessemer_wire_core::v1;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use self::quota::Quota;

/// For the frame that says why a tunnel ends.
const CLOSE_TIME_MAX: Duration = Duration::from_secs(1);
const DRAIN_POLL_PERIOD: Duration = Duration::from_millis(50);
const NO_HOLDER: &str = "No node holds a ready egress address of the project. Workers cannot use \
    an address of a dedicated runner. See `bessemer egress list`";

pub struct Tunnels {
    me: NodeId,
    service: Arc<Service>,
    net: TcpNet,
    /// `None` on a node without egress settings, which only passes tunnels on.
    agent: Option<Agent>,
    /// What no tunnel may connect to. It is empty until it has been found out.
    machines: watch::Sender<Arc<[Ipv4Net]>>,
    quota: Arc<Quota>,
    /// The node is stopping, so workers should take their tunnels elsewhere.
    is_stopping: watch::Sender<bool>,
    open: Gauge,
    over_limit: Counter,
}

/// A worker as it has asked for its tunnel.
struct Worker {
    token: String,
    start: v1::RunnerStart,
}

impl Tunnels {
    /// Also accepts the tunnels that other nodes pass on. They may keep `files_max` sockets open.
    pub fn start(
        (me, service): (NodeId, Arc<Service>),
        net: TcpNet,
        agent: Option<Agent>,
        files_max: usize,
        registry: &mut Registry,
    ) -> Arc<Tunnels> {
        let tunnels = Arc::new(Tunnels {
            me,
            service,
            net,
            agent,
            machines: watch::Sender::default(),
            quota: Quota::new(files_max),
            is_stopping: watch::Sender::new(false),
            open: Gauge::default(),
            over_limit: Counter::default(),
        });
        registry.register(
            "bessemer_egress_tunnels",
            "Egress tunnels of workers that this node serves or passes on",
            tunnels.open.clone(),
        );
        registry.register(
            "bessemer_egress_tunnel_sockets",
            "Sockets that this node keeps open for egress tunnels and their connections",
            tunnels.quota.used.clone(),
        );
        registry.register(
            "bessemer_egress_tunnel_over_limit",
            "Connections of workers that this node refused because too many were open",
            tunnels.over_limit.clone(),
        );
        tokio::spawn(tunnels.clone().accept_relayed());
        if let Some(agent) = tunnels.agent.clone() {
            tokio::spawn(machines::follow(
                tunnels.service.clone(),
                agent,
                tunnels.machines.clone(),
            ));
        }
        tunnels
    }

    /// Asks the workers to finish their tasks and leave, and completes when all of them have.
    pub async fn drain(&self) {
        self.is_stopping.send_replace(true);
        while self.open.get() > 0 {
            sleep(DRAIN_POLL_PERIOD).await;
        }
    }

    /// Checks the worker's token and lease.
    async fn admit(
        &self,
        token: &str,
        start: &v1::RunnerStart,
    ) -> Result<TunnelProject, ServiceError> {
        let start = RunnerStart { runner: RunnerId::new(start.runner.as_str()), boot: start.boot };
        let caller = self.service.authenticate(Some(token)).await?;
        self.service.admit_tunnel(&caller, start).await
    }

    /// Serves a tunnel until it ends, and then tells the worker why. Only a tunnel that comes from
    /// the worker itself `may_relay`, so that none can go round in a circle.
    async fn serve(&self, mut link: Link, project: TunnelProject, worker: Worker, may_relay: bool) {
        self.open.inc();
        let (Ok(why) | Err(why)) = self.route(&mut link, project, worker, may_relay).await;
        self.open.dec();
        close(link, why).await;
    }

    /// Returns why the tunnel has ended, or as an error why it could not be served.
    async fn route(
        &self,
        link: &mut Link,
        project: TunnelProject,
        worker: Worker,
        may_relay: bool,
    ) -> Result<String, String> {
        if *self.is_stopping.borrow() {
            return Err(format!("Node {} is stopping", self.me.0));
        }
        let too_many = || format!("Node {} has too many tunnels and connections", self.me.0);
        let _permit = self.quota.take(project).ok_or_else(too_many)?;
        let mut holders = self.service.tunnel_holders(project).map_err(refusal)?;
        let has_any = !holders.is_empty();
        holders.retain(|holder| !holder.is_leaving);
        if let Some(own) = holders.iter().find(|holder| self.can_hold(project, holder)) {
            return Ok(self.hold(link, project, own.address, worker).await);
        }
        holders.retain(|holder| may_relay && holder.node != self.me);
        holders.dedup_by_key(|holder| holder.node);
        match (holders.is_empty(), has_any) {
            (true, true) => Err("The project's egress address is changing its holder".to_owned()),
            (true, false) => Err(NO_HOLDER.to_owned()),
            (false, _) => self.relay(link, holders, &worker).await,
        }
    }

    fn can_hold(&self, project: TunnelProject, holder: &TunnelHolder) -> bool {
        holder.node == self.me && self.exit(project, holder.address).is_some()
    }
}

async fn close(link: Link, why: String) {
    tracing::debug!(why, "an egress tunnel has ended");
    let _ = timeout(CLOSE_TIME_MAX, link.outgoing.send(control(Kind::Closed(why)))).await;
}

fn refusal(error: ServiceError) -> String {
    match error {
        ServiceError::Unauthorized => "The worker's token has expired or was revoked".to_owned(),
        other => other.to_string(),
    }
}

impl bessemer_gateway::Tunnels for Tunnels {
    fn open(
        self: Arc<Self>,
        link: Link,
        project: TunnelProject,
        token: String,
        start: v1::RunnerStart,
    ) {
        tokio::spawn(async move { self.serve(link, project, Worker { token, start }, true).await });
    }
}

impl fmt::Debug for Tunnels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tunnels").finish_non_exhaustive()
    }
}
