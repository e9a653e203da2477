//! Checks that the host can use its addresses, and attaches those that it holds.
//!
//! Not here: when an attempt is due, and what its result means (`address.rs`).

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bessemer_model::egress::Provider;
use tokio::time::sleep;

use crate::agent::{Shared, next_tick};
use crate::firewall::Nft;
use crate::kernel::{blocking, routing};
use crate::provider::{Attacher, Pair, host_addresses};
use crate::settings::{Declared, Settings};

const CHECK_PERIOD: Duration = Duration::from_secs(2);
const NO_FORWARDING: &str = "IP forwarding is off. Set the sysctl net.ipv4.ip_forward to 1";

fn pair(declared: &Declared) -> Option<Pair> {
    Some(Pair { local: declared.local?, public: declared.public })
}

pub(crate) async fn check_host(shared: Arc<Shared>) {
    let pairs: Vec<Pair> = shared.settings.addresses.iter().filter_map(pair).collect();
    while !pairs.is_empty() {
        let mut results = check(&shared.settings, &shared.attacher, &pairs).await;
        if results.iter().any(Result::is_err) {
            // One timeout on a busy machine must not evict its tasks.
            results = check(&shared.settings, &shared.attacher, &pairs).await;
        }
        if lacks_forwarding(&shared).await {
            results.fill(Err(NO_FORWARDING.to_owned()));
        }
        shared.change(|state| {
            for (address, result) in state.addresses.iter_mut().zip(results) {
                address.host_check = Some(result);
            }
        });
        sleep(CHECK_PERIOD).await;
    }
}

/// Only a bridge that exists counts: the container engine enables forwarding when it creates one.
async fn lacks_forwarding(shared: &Shared) -> bool {
    let bridges: Vec<String> = {
        let state = shared.state();
        state.groups.iter().filter_map(|group| group.site.as_ref()?.bridge.clone()?.ok()).collect()
    };
    let is_off = blocking(move || Ok(bridges.iter().any(|it| routing::is_forwarding_off(it))));
    is_off.await.unwrap_or(false)
}

impl Settings {
    /// What keeps this host from enforcing rules or holding its addresses. Changes nothing, and
    /// sends nothing over the network.
    pub async fn host_problems(&self) -> Vec<String> {
        let pairs: Vec<Pair> = self.addresses.iter().filter_map(pair).collect();
        let mut results = match self.attacher() {
            Ok(attacher) => check(self, &attacher, &pairs).await,
            Err(why) => vec![Err(why)],
        };
        if self.subnet.is_some() {
            results.push(Nft::new(Arc::default()).check().await);
        }
        results.into_iter().filter_map(Result::err).collect()
    }
}

async fn check(
    settings: &Settings,
    attacher: &Attacher,
    pairs: &[Pair],
) -> Vec<Result<(), String>> {
    let sources = blocking(routing::masquerade_sources).await;
    // With one listing for all, the provider need only explain the absent ones.
    let present = match settings.provider {
        Provider::Local => Vec::new(),
        _ => host_addresses().await.unwrap_or_default(),
    };
    let mut results = Vec::new();
    for pair in pairs {
        results.push(match &sources {
            Ok(sources) if sources.contains(&pair.local) => Err(is_default_source(pair.local)),
            Ok(_) if present.contains(&pair.local) => Ok(()),
            Ok(_) => attacher.check(*pair).await,
            Err(error) => Err(format!("cannot read the host's routes: {error}")),
        });
    }
    results
}

fn is_default_source(local: Ipv4Addr) -> String {
    format!(
        "{local} is this host's default source address, so other projects would use it too. Use a \
         secondary address in egress_addresses"
    )
}

/// Attaches the address while it is claimed, and detaches it afterwards.
pub(crate) async fn hold(shared: Arc<Shared>, index: usize) {
    let Some(pair) = pair(&shared.settings.addresses[index]) else { return };
    let (mut applied, mut may_be_attached) = (shared.applied.subscribe(), false);
    loop {
        let (is_claimed, due, lease_left) = {
            let (state, now) = (shared.state(), shared.now());
            let address = &state.addresses[index];
            (
                address.is_claimed(),
                address.attach_due(now),
                state.address_lease().saturating_sub(now),
            )
        };
        if let Some(ticket) = due.filter(|_| !lease_left.is_zero()) {
            if !std::mem::replace(&mut may_be_attached, true) {
                shared.attached.send_modify(|count| *count += 1);
            }
            let result = shared.attacher.attach(pair, lease_left).await;
            if let Err(error) = &result {
                shared.provider_errors.fetch_add(1, Ordering::Relaxed);
                let (address, why) = (pair.public, &error.message);
                tracing::warn!(%address, why, "cannot attach an egress address; retrying");
            }
            let (now, period) = (shared.now(), shared.attacher.period());
            shared.change(|state| state.addresses[index].attached(ticket, result, now, period));
        } else if !is_claimed && std::mem::take(&mut may_be_attached) {
            // No retry: what the provider added expires with the lease.
            if let Err(why) = shared.attacher.detach(pair).await {
                shared.provider_errors.fetch_add(1, Ordering::Relaxed);
                tracing::warn!(address = %pair.public, why, "cannot detach an egress address");
            }
            shared.attached.send_modify(|count| *count -= 1);
        }
        next_tick(&mut applied).await;
    }
}
