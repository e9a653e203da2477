//! Follows the addresses of the cluster's machines, which no tunnel may connect to.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use bessemer_egress::Agent;
use bessemer_model::egress::Ipv4Net;
use bessemer_service::Service;
use tokio::net::lookup_host;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

const PERIOD: Duration = Duration::from_secs(2);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// Keeps `machines` current until the node stops. A name that cannot be resolved keeps its last
/// addresses.
pub async fn follow(service: Arc<Service>, agent: Agent, machines: watch::Sender<Arc<[Ipv4Net]>>) {
    let mut resolved = BTreeMap::<String, Vec<Ipv4Addr>>::new();
    while let Ok((hosts, egress)) = service.cluster_machines() {
        resolved.retain(|host, _| hosts.contains(host));
        for host in &hosts {
            if let Ok(Ok(found)) = timeout(LOOKUP_TIMEOUT, lookup_host(host)).await {
                let found = found.filter_map(|address| match address.ip().to_canonical() {
                    IpAddr::V4(address) => Some(address),
                    IpAddr::V6(_) => None,
                });
                resolved.insert(host.clone(), found.collect());
            }
        }
        match agent.own_networks().await {
            Ok(own) if !hosts.is_empty() => {
                let others = resolved.values().flatten().chain(&egress).copied().map(Ipv4Net::from);
                machines.send_replace(BTreeSet::from_iter(others.chain(own)).into_iter().collect());
            }
            Ok(_) => {}
            Err(error) => tracing::warn!(%error, "cannot read this machine's addresses"),
        }
        sleep(PERIOD).await;
    }
}
