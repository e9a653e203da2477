//! What a worker knows about its egress, and what follows from that. It does no I/O.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bessemer_model::egress::{
    AddressReport, AddressState, EgressPlan, EgressReport, ProjectPlan, Provider, Restricted,
    Route, Verification,
};
use bessemer_model::{NodeId, RunnerId};
use bessemer_remote::egress::verification;
use bessemer_runner::Activity;
use bessemer_tunnel::Streams;
use bessemer_wire_core::v1::{RunnerStart, TunnelStatus};

use super::capture::Decision;

const RESTARTING: &str = "It replaces its processes when its running tasks have finished, because \
    the project's egress settings have changed";
const LEAVING: &str = "The worker changes its tunnel when its running tasks have finished";

/// What a project's settings require. Processes that started under less may have connections that
/// bypass them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Need {
    #[default]
    Nothing,
    Rules,
    Addresses,
}

pub struct Tunnel {
    pub streams: Arc<Streams>,
    pub status: TunnelStatus,
}

#[derive(Default)]
pub struct State {
    /// Of the newest plan; 0 before the first.
    pub revision: u64,
    /// The project's number and settings, if it has any.
    pub project: Option<(u64, ProjectPlan)>,
    /// Whether new processes are captured.
    pub is_capturing: bool,
    /// The least that has been required since the application started.
    pub started_for: Need,
    /// The lease that admits the tunnel.
    pub worker: Option<RunnerStart>,
    /// Of the runner that has this lease; `None` while the application starts.
    pub activity: Option<Arc<Activity>>,
    /// The cluster's API addresses, and when each was last resolved.
    pub cluster: BTreeMap<SocketAddr, Instant>,
    pub tunnel: Option<Tunnel>,
    /// Why there is no tunnel.
    pub problem: String,
    /// Counts the holder's responses.
    pub heartbeats: u64,
    /// What a holder behind a NAT gateway has last named, and its round of verification.
    pub echo: Option<(String, u64)>,
    /// The source that the echo server last saw from this machine, and the newest verification.
    pub own_address: Option<Ipv4Addr>,
    pub own_verification: Option<Verification>,
    /// Processes that started before this must be replaced.
    pub stale_at: Option<Instant>,
    /// When the tunnel was last lost, by the runtime's `elapsed`.
    pub lost_at: Option<Duration>,
}

impl State {
    pub fn need(&self) -> Need {
        match &self.project {
            None => Need::Nothing,
            Some((_, ProjectPlan { addresses: None, .. })) => Need::Rules,
            Some(_) => Need::Addresses,
        }
    }

    /// Whether the application must start again before it gets further tasks.
    pub fn is_outdated(&self) -> bool {
        self.need() > self.started_for
    }

    pub fn follow(&mut self, plan: &EgressPlan, now: Instant) {
        let project = plan.projects.first_key_value().map(|(number, own)| (*number, own.clone()));
        if let Some(((_, old), (_, new))) = self.project.as_ref().zip(project.as_ref())
            && old.rules != new.rules
        {
            self.stale_at = Some(now);
        }
        (self.revision, self.project) = (plan.revision, project);
        self.started_for = self.started_for.min(self.need());
    }

    pub fn has_address(&self, address: Ipv4Addr) -> bool {
        let addresses = self.project.as_ref().and_then(|(_, plan)| plan.addresses.as_ref());
        addresses.is_some_and(|all| all.contains(&address))
    }

    /// The project's address that this machine's own connections are known to come from.
    pub fn direct_address(&self) -> Option<Ipv4Addr> {
        self.own_address.filter(|address| self.has_address(*address))
    }

    pub fn wants_tunnel(&self) -> bool {
        self.is_capturing && self.need() == Need::Addresses && self.worker.is_some()
    }

    pub fn depends_on_tunnel(&self) -> bool {
        self.is_capturing && self.need() == Need::Addresses && self.direct_address().is_none()
    }

    /// Why no task or process may start now.
    pub fn obstacle(&self) -> Option<String> {
        match &self.tunnel {
            _ if !self.depends_on_tunnel() => None,
            Some(tunnel) => tunnel.status.leaving.then(|| LEAVING.to_owned()),
            None => Some(format!("The worker has no egress tunnel. {}", self.problem)),
        }
    }

    pub fn decide(&self, to: SocketAddr) -> Decision {
        use Restricted::{LinkLocal, Loopback, Multicast, Private, Unspecified};
        let Some((_, plan)) = &self.project else { return Decision::Direct };
        match to {
            _ if self.cluster.contains_key(&to) => Decision::Direct,
            SocketAddr::V4(to) => match plan.rules.route(to) {
                Route::Denied => Decision::Denied(to),
                Route::Outside if self.depends_on_tunnel() => Decision::Tunnel(to),
                Route::Outside | Route::Direct => Decision::Direct,
            },
            // Addresses and rules are IPv4. A client then tries the name's other addresses.
            SocketAddr::V6(_) => match Restricted::of(to.ip()) {
                Some(Loopback | Unspecified | LinkLocal | Private | Multicast) => Decision::Direct,
                _ => Decision::Unreachable,
            },
        }
    }

    /// The address that connections leave from.
    pub fn address(&self) -> Option<AddressReport> {
        let direct = self.direct_address().map(|public| AddressReport {
            public,
            local: None,
            provider: Provider::External,
            state: AddressState::Ready,
            detail: "".into(),
            verification: self.own_verification.clone(),
        });
        direct.or_else(|| {
            let status = &self.tunnel.as_ref()?.status;
            Some(AddressReport {
                public: status.address.into(),
                local: None,
                provider: Provider::Static,
                state: if status.leaving { AddressState::Claiming } else { AddressState::Ready },
                detail: RunnerId::of_node(NodeId(status.node)).as_str().into(),
                verification: status.verification.clone().map(verification),
            })
        })
    }

    pub fn report(&self, denied: u64) -> EgressReport {
        let problem = match self.is_outdated() {
            true => Some(RESTARTING.to_owned()),
            false => self.obstacle().filter(|_| self.tunnel.is_none()),
        };
        let report = EgressReport {
            revision: self.revision,
            enforces: self.need() > Need::Nothing && !self.is_outdated(),
            problem: problem.unwrap_or_default().into(),
            addresses: Vec::from_iter(self.address()),
            denied: Vec::from_iter(self.project.as_ref().map(|(number, _)| (*number, denied))),
        };
        report.bounded()
    }
}

#[cfg(test)]
mod tests {
    use bessemer_model::ProjectId;

    use super::*;

    const ADDRESS: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 7);

    fn follow(state: &mut State, addresses: Option<Option<Vec<Ipv4Addr>>>) {
        let own = |addresses| ProjectPlan {
            id: ProjectId::new("p"),
            addresses,
            rules: Default::default(),
        };
        let projects = BTreeMap::from_iter(addresses.map(|addresses| (1, own(addresses))));
        state
            .follow(&EgressPlan { revision: 2, projects, ..EgressPlan::default() }, Instant::now());
    }

    fn capturing() -> State {
        let mut state =
            State { is_capturing: true, started_for: Need::Addresses, ..State::default() };
        follow(&mut state, Some(Some(vec![ADDRESS])));
        state
    }

    #[test]
    fn only_a_verified_address_of_the_project_lets_public_connections_leave_directly() {
        let (mut state, to) = (capturing(), "198.51.100.1:443".parse().unwrap());
        for (own, expected) in [
            (None, Decision::Tunnel(to)),
            (Some(Ipv4Addr::new(192, 0, 2, 1)), Decision::Tunnel(to)),
            (Some(ADDRESS), Decision::Direct),
        ] {
            state.own_address = own;
            assert_eq!(state.decide(to.into()), expected);
            assert_eq!(state.obstacle().is_none(), expected == Decision::Direct);
        }
        follow(&mut state, Some(Some(Vec::new())));
        assert_eq!(state.decide(to.into()), Decision::Tunnel(to));
    }

    #[test]
    fn the_cluster_is_direct_only_at_its_port_and_public_ipv6_is_unreachable() {
        let mut state = capturing();
        state.cluster.insert("198.51.100.1:8080".parse().unwrap(), Instant::now());
        let decide = |to: &str| state.decide(to.parse().unwrap());
        assert!(matches!(decide("198.51.100.1:443"), Decision::Tunnel(_)));
        for to in ["198.51.100.1:8080", "[::1]:1", "[fd00::1]:1"] {
            assert_eq!(decide(to), Decision::Direct, "{to}");
        }
        for to in ["[2a00::1]:1", "[64:ff9b::11.0.0.1]:1"] {
            assert_eq!(decide(to), Decision::Unreachable, "{to}");
        }
    }

    #[test]
    fn processes_that_could_connect_directly_never_count_as_captured() {
        for between in [None, Some(None)] {
            let mut state = capturing();
            assert!(state.report(0).enforces);
            follow(&mut state, between);
            assert!(!state.is_outdated());
            follow(&mut state, Some(Some(vec![ADDRESS])));
            assert!(state.is_outdated() && !state.report(0).enforces);
        }
    }
}
