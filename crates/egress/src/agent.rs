//! The egress agent of a machine: its background tasks, and the state that they share.
//!
//! Not here: what the runner of one group calls (`group.rs`).

use std::collections::BTreeMap;
use std::fmt;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bessemer_model::Millis;
use bessemer_model::egress::AddressState;
use bessemer_seam::runtime::SharedRuntime;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::firewall::Table;
use crate::group::Group;
use crate::kernel::{Generation, blocking, routing};
use crate::provider::Attacher;
use crate::reconcile::{self, Applied};
use crate::settings::Settings;
use crate::slices::{Saved, Slices};
use crate::state::{GroupState, Site, State};
use crate::{claim, verify};

/// Between two reconciliations when nothing changes; the longest that a flush goes unnoticed.
pub(crate) const TICK: Duration = Duration::from_millis(250);
const SERVICES_PERIOD: Duration = Duration::from_secs(30);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

pub struct Options {
    /// Has a directory for each group, named by its number.
    pub dir: PathBuf,
    /// `HOST:PORT` of the client API, which tasks may always reach. `0.0.0.0` is any host address.
    pub api: Vec<String>,
    /// A further one, while a dedicated runner uses an address that it has learned.
    pub api_fallback: watch::Receiver<Option<String>>,
    /// Tasks outlive this process, so a stop leaves the addresses attached.
    pub keeps_tasks: bool,
    /// The clock of the leases.
    pub runtime: SharedRuntime,
}

/// Clones refer to the same agent.
#[derive(Clone)]
pub struct Agent {
    pub(crate) shared: Arc<Shared>,
    tasks: Arc<Mutex<JoinSet<()>>>,
}

/// Counters are since the start of this process.
pub struct Metrics {
    pub addresses: Vec<AddressMetrics>,
    /// By project id, or by `#NUMBER` for a project without egress settings.
    pub denied: BTreeMap<String, u64>,
    /// Of all groups; `None` without a firewall.
    pub is_enforcing: Option<bool>,
    pub repairs: u64,
    pub provider_errors: u64,
}

pub struct AddressMetrics {
    pub address: Ipv4Addr,
    pub state: AddressState,
    /// A verification saw another source, and none has matched since.
    pub has_mismatch: bool,
    /// When a verification last matched, by the wall clock.
    pub matched_at: Option<Millis>,
    /// The time between verifications; `None` while this machine does not verify the address.
    pub verify_interval: Option<Duration>,
}

pub(crate) struct Shared {
    pub settings: Settings,
    pub options: Options,
    pub attacher: Attacher,
    pub generation: Arc<Generation>,
    state: Mutex<State>,
    /// Wakes the reconciliation.
    pub changed: Notify,
    pub applied: watch::Sender<Applied>,
    /// How many addresses may be attached.
    pub attached: watch::Sender<usize>,
    pub provider_errors: AtomicU64,
}

impl Shared {
    pub fn now(&self) -> Duration {
        self.options.runtime.elapsed()
    }

    pub fn wall(&self) -> Millis {
        Millis(self.options.runtime.wall_ms())
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the state and requests a reconciliation.
    pub fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state();
        // Also before: a lease that has ended must end its claims, even if this renews it.
        state.refresh(self.now(), self.wall());
        let result = change(&mut state);
        state.refresh(self.now(), self.wall());
        state.serial += 1;
        self.changed.notify_one();
        result
    }

    /// Waits for a reconciliation that starts after this call. Returns false if `limit` passes.
    pub async fn settle(&self, limit: Duration) -> bool {
        let (serial, mut applied) = (self.change(|state| state.serial), self.applied.subscribe());
        timeout(limit, applied.wait_for(|applied| applied.serial > serial)).await.is_ok()
    }
}

/// Waits for the next reconciliation, but at most one tick.
pub(crate) async fn next_tick(applied: &mut watch::Receiver<Applied>) {
    let _ = timeout(TICK, applied.changed()).await;
}

impl fmt::Debug for Agent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Agent").finish_non_exhaustive()
    }
}

impl Agent {
    /// Does nothing until `start`.
    pub fn new(settings: Settings, options: Options) -> Result<Agent, String> {
        let state = State::new(&settings);
        let shared = Shared {
            attacher: settings.attacher()?,
            settings,
            options,
            generation: Arc::default(),
            applied: watch::Sender::new(Applied::initial(&state)),
            state: Mutex::new(state),
            changed: Notify::new(),
            attached: watch::Sender::new(0),
            provider_errors: AtomicU64::new(0),
        };
        Ok(Agent { shared: Arc::new(shared), tasks: Arc::default() })
    }

    /// Starts the background tasks, and returns a handle for the runner of each Raft group. Call it
    /// once. Fails if the subnet is too small.
    pub fn start(&self, groups: usize) -> Result<Vec<Group>, String> {
        let shared = &self.shared;
        let subnets = shared.settings.subnets(groups)?;
        let (mut states, mut tables) = (Vec::new(), Vec::new());
        for index in 0..groups {
            let site = subnets.get(index).map(|&subnets| {
                let file = shared.options.dir.join(index.to_string()).join("egress");
                let saved = Saved::read(&file);
                // Kept tasks need their table even while the engine does not respond.
                let kept = saved.clone().filter(|saved| {
                    saved.subnet == subnets.ipv4 && routing::interface_exists(&saved.bridge)
                });
                let (bridge, owners) = kept.map(|it| (it.bridge, it.owners)).unzip();
                tables.push(Table::new(subnets.ipv4, file, saved, shared.options.runtime.clone()));
                Site {
                    subnets,
                    bridge: bridge.map(crate::group::checked_name),
                    slices: Slices::new(subnets.ipv4, owners.unwrap_or_default()),
                    probes: Vec::new(),
                    is_closed: false,
                }
            });
            states.push(GroupState { site, ..GroupState::default() });
        }
        shared.change(|state| state.groups = states);
        let mut tasks = self.tasks.lock().unwrap_or_else(PoisonError::into_inner);
        if !tables.is_empty() {
            tasks.spawn(follow_services(shared.clone()));
        }
        tasks.spawn(reconcile::run(shared.clone(), tables));
        tasks.spawn(claim::check_host(shared.clone()));
        tasks.spawn(verify::check_as_standby(shared.clone()));
        for index in 0..shared.settings.addresses.len() {
            tasks.spawn(claim::hold(shared.clone(), index));
            tasks.spawn(verify::run(shared.clone(), index));
        }
        Ok((0..groups).map(|index| Group::new(shared.clone(), index)).collect())
    }

    /// Applies the last lease renewals, which kept tasks depend on, and ends the background tasks.
    pub async fn stop(&self) {
        self.shared.settle(STOP_TIMEOUT).await;
        let mut tasks =
            std::mem::take(&mut *self.tasks.lock().unwrap_or_else(PoisonError::into_inner));
        tasks.shutdown().await;
    }

    pub fn metrics(&self) -> Metrics {
        let shared = &self.shared;
        let addresses = {
            let state = shared.state();
            let all = state.addresses.iter().map(|address| AddressMetrics {
                address: address.declared.public,
                state: address.state(),
                has_mismatch: address.mismatch.is_some(),
                matched_at: address.matched_at,
                verify_interval: address.active_verify_interval(),
            });
            all.collect()
        };
        let applied = shared.applied.borrow();
        let mut denied = BTreeMap::new();
        for total in applied.groups.iter().flat_map(|group| group.denied.values()) {
            *denied.entry(total.label.clone()).or_default() += total.count;
        }
        let is_enforcing =
            !applied.groups.is_empty() && applied.groups.iter().all(|it| it.enforces);
        Metrics {
            addresses,
            denied,
            is_enforcing: shared.settings.subnet.map(|_| is_enforcing),
            repairs: applied.repairs,
            provider_errors: shared.provider_errors.load(Ordering::Relaxed),
        }
    }
}

/// Follows the addresses of the API and of the host's name servers. A name that cannot be resolved
/// keeps its last addresses.
async fn follow_services(shared: Arc<Shared>) {
    let mut known: BTreeMap<String, Vec<SocketAddrV4>> = BTreeMap::new();
    let mut fallback = shared.options.api_fallback.clone();
    loop {
        let conf = blocking(|| std::fs::read_to_string("/etc/resolv.conf")).await;
        shared.change(|state| state.services.resolvers = resolvers(&conf.unwrap_or_default()));
        let learned = fallback.borrow_and_update().clone();
        let endpoints = Vec::from_iter(learned.iter().chain(&shared.options.api));
        known.retain(|endpoint, _| endpoints.contains(&endpoint));
        for endpoint in endpoints {
            let found = timeout(LOOKUP_TIMEOUT, tokio::net::lookup_host(endpoint)).await;
            let Ok(Ok(found)) = found else { continue };
            let found = found.filter_map(|address| match address {
                SocketAddr::V4(address) if !address.ip().is_loopback() => Some(address),
                _ => None,
            });
            known.insert(endpoint.clone(), found.collect());
            let mut api: Vec<SocketAddrV4> = known.values().flatten().copied().collect();
            api.sort_unstable();
            api.dedup();
            shared.change(|state| state.services.api = api);
        }
        if let Ok(Err(_)) = timeout(SERVICES_PERIOD, fallback.changed()).await {
            sleep(SERVICES_PERIOD).await;
        }
    }
}

/// Without those on loopback, which the engine queries for its containers.
pub(crate) fn resolvers(resolv_conf: &str) -> Vec<Ipv4Addr> {
    let servers = resolv_conf.lines().filter_map(|line| {
        line.strip_prefix("nameserver")?.split_whitespace().next()?.parse::<Ipv4Addr>().ok()
    });
    servers.filter(|server| !server.is_loopback()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_name_servers_that_containers_query_themselves_are_listed() {
        let conf = "# nameserver 10.0.0.1\nnameserver 127.0.0.53\nnameserver ::1\n\
                    nameserver\t10.0.0.2 #\n";
        assert_eq!(resolvers(conf), [Ipv4Addr::new(10, 0, 0, 2)]);
    }
}
