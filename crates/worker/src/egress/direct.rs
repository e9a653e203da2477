//! Finds out what a worker may reach without its tunnel: the cluster's API, and everything if it is
//! behind a NAT gateway that has one of the project's addresses.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bessemer_client_core::Runner;
use bessemer_egress::echo::Echo;
use bessemer_model::Millis;
use bessemer_model::egress::{Verdict, Verification};
use bessemer_seam::runtime::Runtime;
use hyper::Uri;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::{sleep, timeout};

use super::Egress;
use super::state::State;
use crate::output::status;

const RESOLVE_PERIOD: Duration = Duration::from_secs(10);
/// A load balancer's name may return only some of its addresses at a time.
const RESOLVED_KEPT: Duration = Duration::from_secs(300);
const VERIFY_PERIOD: Duration = Duration::from_secs(60);
/// Limits a name lookup and a `connect`, each.
const TIMEOUT: Duration = Duration::from_secs(5);

impl Egress {
    /// Never ends.
    pub(super) async fn follow_cluster(self: Arc<Self>, calls: Runner) {
        loop {
            sleep(RESOLVE_PERIOD).await;
            self.wait_for(|state| state.is_capturing).await;
            self.resolve_cluster(&calls).await;
        }
    }

    /// Resolves the configured addresses, and the members' that the worker has learned.
    pub(super) async fn resolve_cluster(&self, calls: &Runner) {
        let mut hosts = calls.learned().borrow().clone();
        hosts.extend(calls.urls().iter().filter_map(|url| host_and_port(url)));
        for host in hosts {
            let Ok(Ok(found)) = timeout(TIMEOUT, lookup_host(host)).await else { continue };
            let found = found
                .map(|it| (SocketAddr::new(it.ip().to_canonical(), it.port()), Instant::now()));
            self.change(|state| {
                state.cluster.retain(|_, at| at.elapsed() < RESOLVED_KEPT);
                state.cluster.extend(found);
            });
        }
    }

    /// Asks the echo server of a holder that is behind a NAT gateway which source this machine has.
    /// It does so periodically, and for each `bessemer egress verify`. Never ends.
    pub(super) async fn verify_own_address(self: Arc<Self>) {
        loop {
            self.wait_for(|state| state.echo.is_some() && state.wants_tunnel()).await;
            let Some(echo @ (_, round)) = self.state.borrow().echo.clone() else { continue };
            let seen = own_address(&echo.0).await;
            let at = Millis(self.runtime.wall_ms());
            self.change(|state| note_verdict(state, seen, round, at));
            let _ =
                timeout(VERIFY_PERIOD, self.wait_for(|it| it.echo.as_ref() != Some(&echo))).await;
        }
    }
}

/// As for a holder, an echo server that is down changes nothing.
fn note_verdict(state: &mut State, seen: Result<Ipv4Addr, String>, round: u64, at: Millis) {
    let before = state.direct_address();
    state.own_address = seen.as_ref().ok().copied().or(state.own_address);
    let verdict = match seen {
        Ok(seen) if state.has_address(seen) => Verdict::Match,
        Ok(seen) => Verdict::Mismatch { seen },
        Err(why) => Verdict::Inconclusive { why: why.into() },
    };
    state.own_verification = Some(Verification { round, at, verdict });
    match (before, state.direct_address()) {
        (None, Some(own)) => {
            status(&format!("this machine has the egress address {own}, and connects directly"))
        }
        (Some(_), None) => {
            status("this machine no longer has an egress address, and uses the tunnel")
        }
        _ => {}
    }
}

async fn own_address(url: &str) -> Result<Ipv4Addr, String> {
    let echo = Echo::parse(url)?;
    match timeout(TIMEOUT, TcpStream::connect(echo.resolve().await?)).await {
        Ok(Ok(socket)) => echo.ask(socket).await,
        Ok(Err(error)) => Err(format!("The worker cannot connect to the echo server: {error}")),
        Err(_) => Err("The worker cannot connect to the echo server in time".to_owned()),
    }
}

fn host_and_port(url: &str) -> Option<String> {
    let url: Uri = url.parse().ok()?;
    let default = if url.scheme_str() == Some("https") { 443 } else { 80 };
    Some(format!("{}:{}", url.host()?, url.port_u16().unwrap_or(default)))
}
