//! Serves a tunnel from an address that this node holds.
//!
//! Invariant: its connections are reset when the address, the node's lease, the worker's lease, the
//! worker's token or its heartbeats end.

use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use bessemer_egress::Exit;
use bessemer_model::egress::{Verdict, Verification};
use bessemer_remote::egress::verification_of;
use bessemer_service::{ServiceError, TunnelProject};
use bessemer_tunnel::{Frame, Holder, Kind, Link, Policy, SILENCE_MAX, control};
use bessemer_wire_core::v1::{RunnerStart, TunnelStatus};
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};

use super::{Tunnels, Worker, refusal};

/// Between two checks of the address and the rules.
const CHECK_PERIOD: Duration = Duration::from_millis(100);
/// A heartbeat's check may wait this long for a leader, which leaves time for the response.
const ADMIT_TIME_MAX: Duration = Duration::from_secs(1);
/// How long a tunnel continues while no leader confirms its worker, so that it survives an election.
const UNCONFIRMED_TIME_MAX: Duration = Duration::from_secs(10);

impl Tunnels {
    pub(super) fn exit(&self, project: TunnelProject, address: Ipv4Addr) -> Option<Exit> {
        let agent = self.agent.as_ref().filter(|_| !self.machines.borrow().is_empty())?;
        agent.exit(project.group, project.number, address)
    }

    fn require_exit(&self, project: TunnelProject, address: Ipv4Addr) -> Result<Exit, String> {
        let lost = || format!("Node {} no longer holds {address} for the project", self.me.0);
        self.exit(project, address).ok_or_else(lost)
    }

    fn policy(&self, Exit { rules, private, .. }: Exit) -> Policy {
        Policy { rules, private, cluster: self.machines.borrow().clone() }
    }

    /// Returns why the tunnel has ended.
    pub(super) async fn hold(
        &self,
        Link { outgoing, incoming }: &mut Link,
        project: TunnelProject,
        address: Ipv4Addr,
        Worker { token, start }: Worker,
    ) -> String {
        let exit = match self.require_exit(project, address) {
            Ok(exit) => exit,
            Err(why) => return why,
        };
        let mut holder = Holder::new(outgoing.clone(), exit.local);
        let (policy, newest_policy) = watch::channel(self.policy(exit));
        let (heartbeats, newest_heartbeat) = watch::channel(start);
        let admit = || {
            let permit = self.quota.take(project);
            self.over_limit.inc_by(permit.is_none().into());
            permit
        };
        tokio::select! {
            // A node that was frozen must notice the end of its lease before it serves a frame.
            biased;
            Err(why) = self.follow_exit(project, address, &policy) => why,
            Err(why) = self.respond(outgoing, (project, address), &token, newest_heartbeat) => why,
            served = holder.serve(incoming, &heartbeats, &newest_policy, admit) => match served {
                Ok(()) => "The worker has closed the tunnel".to_owned(),
                Err(violation) => violation.to_string(),
            },
        }
    }

    async fn follow_exit(
        &self,
        project: TunnelProject,
        address: Ipv4Addr,
        policy: &watch::Sender<Policy>,
    ) -> Result<Infallible, String> {
        loop {
            sleep(CHECK_PERIOD).await;
            let newest = self.policy(self.require_exit(project, address)?);
            policy.send_if_modified(|known| std::mem::replace(known, newest) != *known);
        }
    }

    /// Admits the worker again for each of its heartbeats, and responds with the tunnel's status.
    async fn respond(
        &self,
        outgoing: &mpsc::Sender<Frame>,
        (project, address): (TunnelProject, Ipv4Addr),
        token: &str,
        mut heartbeats: watch::Receiver<RunnerStart>,
    ) -> Result<Infallible, String> {
        let mut admitted_at = Instant::now();
        loop {
            let round = async {
                let start = heartbeats.borrow_and_update().clone();
                match timeout(ADMIT_TIME_MAX, self.admit(token, &start)).await {
                    Ok(Ok(own)) if own == project => admitted_at = Instant::now(),
                    Ok(Ok(_)) => return Err("The worker's project was deleted".to_owned()),
                    Ok(Err(ServiceError::NotDone(_))) | Err(_) => {
                        if admitted_at.elapsed() > UNCONFIRMED_TIME_MAX {
                            return Err(format!("Node {} cannot reach a leader", self.me.0));
                        }
                    }
                    Ok(Err(error)) => return Err(refusal(error)),
                }
                let status = control(Kind::Status(self.status(project, address)?));
                // The end of the link also ends the frames that are being served.
                let _ = outgoing.send(status).await;
                let _ = heartbeats.changed().await;
                Ok(())
            };
            let silent = |_| format!("Node {} has had no heartbeat for {SILENCE_MAX:?}", self.me.0);
            timeout(SILENCE_MAX, round).await.map_err(silent)??;
        }
    }

    fn status(&self, project: TunnelProject, address: Ipv4Addr) -> Result<TunnelStatus, String> {
        let exit = self.require_exit(project, address)?;
        let holders = self.service.tunnel_holders(project).map_err(refusal)?;
        let own = holders.iter().find(|it| (it.node, it.address) == (self.me, address));
        Ok(TunnelStatus {
            node: self.me.0,
            address: address.to_bits(),
            leaving: *self.is_stopping.borrow() || own.is_some_and(|it| it.is_leaving),
            verification: exit.verification.map(without_reason).map(verification_of),
            echo_url: exit.echo_url.unwrap_or_default(),
        })
    }
}

/// The reason may name hosts that a project must not learn of.
fn without_reason(mut verification: Verification) -> Verification {
    if let Verdict::Inconclusive { why } = &mut verification.verdict {
        *why = "The holder could not verify the address".into();
    }
    verification
}
