//! The network of each project on this machine: that of a container which does nothing else, and which its tasks
//! share. So a task need not wait for one of its own, which takes the engine 0.2 s.
//!
//! Invariant: containers of different networks do not reach each other, nor the addresses at which clouds tell a
//!   machine's secrets (`shim::network`).

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{self, Arc, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bessemer_egress::{Bridge, Group};
use bessemer_seam::mutants::{self, Mutant};
use bessemer_shim::{NETWORK_HELD, boot_ms};
use bollard::models::{ContainerCreateBody, HostConfig, NetworkCreateRequest};
use tokio::sync::{Mutex, OnceCell, RwLock};

use super::engine::{BRIDGE_NAME, MTU, Network, Trouble, in_time};
use super::{Container, Inner, egress};

const EMPTY_IMAGE: &str = "bessemer-empty";

/// For links to be removed; who begins later removes none. After that time one may still be at the last.
const SWEPT_WITHIN: Duration = Duration::from_secs(10);
const SWEEP_TAKES_MAX: Duration = Duration::from_secs(1);

const LOOK_PERIOD: Duration = Duration::from_millis(2);

/// Empty while it is made: only its own project waits for that.
type Made = Arc<OnceCell<Arc<Container>>>;

/// Each is there while a container has it, and for the next one.
#[derive(Default)]
pub(crate) struct Networks {
    /// The containers that hold them, by their projects.
    made: sync::Mutex<BTreeMap<u64, Made>>,
    /// Held by whoever makes what all of them need.
    making: Mutex<()>,
    /// Read by whoever makes one of them; written by whoever removes what they hang on.
    bridge: RwLock<()>,
    /// No engine was killed since the last look at what such a one leaves there.
    is_swept: AtomicBool,
}

impl Networks {
    fn made(&self) -> MutexGuard<'_, BTreeMap<u64, Made>> {
        self.made.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The project's network: a container is to keep what this gives.
    pub async fn of(&self, inner: &Arc<Inner>, project: u64) -> Result<Arc<Container>, Trouble> {
        let made = self.made().entry(project).or_default().clone();
        let began = Instant::now();
        let make = async || match began.elapsed() < inner.settings.answers_within {
            true => Networks::make(inner, project).await,
            // Those before have waited for it.
            false => Err(Trouble::Failed("the container engine does not respond".to_owned())),
        };
        made.get_or_try_init(make).await.cloned()
    }

    /// Another one, which only whoever keeps what this gives has.
    pub async fn make(inner: &Arc<Inner>, project: u64) -> Result<Arc<Container>, Trouble> {
        Ok(Arc::new(make(inner, project).await?))
    }

    /// Creates or replaces the bridge if necessary, without waiting for a task to need it.
    pub async fn keep_bridge(&self, inner: &Arc<Inner>) -> Result<(), Trouble> {
        let _bridge = in_time(inner.settings.answers_within, self.bridge.read()).await?;
        let _turn = in_time(inner.settings.answers_within, self.making.lock()).await?;
        usable_bridge(inner).await.map(drop)
    }

    /// The next container gets another one: this one has ended, with its engine maybe.
    pub fn forget(&self, project: u64, ended: &Arc<Container>) {
        let mut made = self.made();
        if made
            .get(&project)
            .and_then(|made| made.get())
            .is_some_and(|network| Arc::ptr_eq(network, ended))
        {
            made.remove(&project);
            self.is_swept.store(false, Ordering::SeqCst);
        }
    }

    /// Lets those go that no container has.
    pub fn tidy(&self) {
        self.made().retain(|_, made| {
            Arc::strong_count(made) > 1
                || made.get().is_some_and(|network| Arc::strong_count(network) > 1)
        });
    }

    pub fn forget_all(&self) {
        self.made().clear();
    }

    /// Removes what engines that were killed have left where the networks hang, and that place itself unless there is
    /// one. Tells whether it is gone.
    pub async fn remove_bridge(&self, inner: &Arc<Inner>) -> Result<bool, Trouble> {
        let Ok(_alone) = self.bridge.try_write() else { return Ok(false) };
        let Some(network) = find_bridge(inner).await? else { return Ok(true) };
        let (bridge, is_free) =
            (network.bridge.name, network.is_free && !inner.egress.keeps_bridge());
        if is_free {
            sweep(inner, "all", &bridge).await?;
            inner.engine.remove_network(&inner.name).await?;
        } else if !self.is_swept.swap(true, Ordering::SeqCst) {
            let swept = sweep(inner, "lost", &bridge).await;
            swept.inspect_err(|_| self.is_swept.store(false, Ordering::SeqCst))?;
        }
        Ok(is_free)
    }
}

/// This runner's network; `None` where the engine has none. One that was killed
/// while it made it has forgotten the bridge, which is removed. Nobody may make it meanwhile.
async fn find_bridge(inner: &Arc<Inner>) -> Result<Option<Network>, Trouble> {
    let found = inner.engine.network(&inner.name).await?;
    if let Some(noted) = inner.journal.bridge().await? {
        if found.is_none() {
            sweep(inner, "itself", &noted).await?;
        }
        inner.journal.forget_bridge().await?;
    }
    Ok(found)
}

/// The bridge, with the present egress settings. Tells the egress agent what it found. The caller
/// holds `Networks::making`.
async fn usable_bridge(inner: &Arc<Inner>) -> Result<Bridge, Trouble> {
    let group = inner.egress.firewall();
    let leased = group.map(Group::leased).unwrap_or_default();
    let bridge = match find_bridge(inner).await? {
        Some(network) if inner.egress.fits(&network) => {
            inner.egress.check_routes(&network.bridge.name).await.map(|()| network.bridge)
        }
        Some(network) if !network.is_free => Err(Trouble::Failed(format!(
            "the Docker network {} was created with other egress settings. It is replaced when its \
             containers have ended",
            inner.name
        ))),
        Some(network) => {
            sweep(inner, "all", &network.bridge.name).await?;
            inner.engine.remove_network(&inner.name).await?;
            make_bridge(inner).await
        }
        None => make_bridge(inner).await,
    };
    match (group, &bridge) {
        (Some(group), Ok(bridge)) => group.set_bridge(bridge, &leased),
        (Some(group), Err(Trouble::Failed(why))) => group.set_bridge_problem(why.clone()),
        _ => {}
    }
    bridge
}

/// None of its containers reaches another. An engine can have some thirty: so each runner has one.
async fn make_bridge(inner: &Inner) -> Result<Bridge, Trouble> {
    // Of 15 bytes at most, and new each time: an engine that failed to make one may hold on to its name.
    let bridge = format!("br-bess{:08x}", RandomState::new().hash_one(&inner.name) as u32);
    let options = [("com.docker.network.bridge.enable_icc", "false"), (BRIDGE_NAME, &bridge)];
    let mtu = inner.engine.mtu().await?;
    let options = options.into_iter().chain(mtu.as_deref().map(|mtu| (MTU, mtu)));
    let mut network = NetworkCreateRequest {
        name: inner.name.clone(),
        driver: Some("bridge".to_owned()),
        options: Some(options.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()),
        labels: Some(inner.labels()),
        ..NetworkCreateRequest::default()
    };
    inner.egress.check_routes(&bridge).await?;
    inner.egress.configure(&mut network);
    inner.journal.note_bridge(bridge.clone()).await?;
    inner.engine.make_network(network).await.map_err(|trouble| inner.egress.explain(trouble))?;
    Ok(Bridge { name: bridge, used: BTreeSet::new() })
}

/// Has links removed that hang on `bridge`, `all` or the `lost`; or the bridge `itself`. Nobody may get one there meanwhile.
async fn sweep(inner: &Arc<Inner>, which: &str, bridge: &str) -> Result<(), Trouble> {
    find_empty(inner).await?;
    let until_ms = boot_ms() + SWEPT_WITHIN.as_millis() as u64;
    let remover = Container::new(inner, "links");
    let words = ["links", which, bridge, &until_ms.to_string()];
    let body = description(inner, &words, "host", true);
    let mut swept = inner.engine.start(remover.name(), body, &inner.journal).await;
    if swept.is_ok() {
        swept = inner.engine.wait(remover.name()).await;
    }
    let removed = inner.engine.remove(remover.name()).await;
    if let (Err(Trouble::Failed(_)), Err(_)) = (&swept, &removed) {
        // An engine that hangs may begin it yet. Only then: a node that is stopped has not got so long.
        let left_ms = until_ms.saturating_sub(boot_ms());
        tokio::time::sleep(Duration::from_millis(left_ms) + SWEEP_TAKES_MAX).await;
    }
    removed.and(swept)
}

async fn find_empty(inner: &Inner) -> Result<(), Trouble> {
    match inner.engine.image(EMPTY_IMAGE).await {
        Err(Trouble::Missing(_)) => inner.engine.make_empty(EMPTY_IMAGE).await,
        found => found.map(drop),
    }
}

async fn make(inner: &Arc<Inner>, project: u64) -> Result<Container, Trouble> {
    let _bridge = in_time(inner.settings.answers_within, inner.networks.bridge.read()).await?;
    let bridge = {
        let _turn = in_time(inner.settings.answers_within, inner.networks.making.lock()).await?;
        let bridge = Box::pin(usable_bridge(inner)).await?;
        find_empty(inner).await?;
        bridge
    };
    let mut container = Container::new(inner, "network");
    if let Some(group) = inner.egress.firewall() {
        container.address = group.lease_address(project, &bridge).await.map_err(Trouble::Failed)?;
    }
    // For the ways that it closes.
    let may_change = !mutants::on(Mutant::MetadataReachable);
    let mut body = description(inner, &["network"], &inner.name, may_change);
    body.networking_config = container.address.as_ref().map(|it| egress::endpoint(&inner.name, it));
    let started = inner.engine.start(container.name(), body, &inner.journal).await;
    started.inspect_err(|_| inner.networks.is_swept.store(false, Ordering::SeqCst))?;
    // No worker gets there before those ways are closed.
    let closed = async {
        while !is_held(&container) {
            if container.holder.is_some() {
                tokio::time::sleep(LOOK_PERIOD).await;
            }
            let ended = || Trouble::Failed("a network's container exited immediately".to_owned());
            container.holder =
                Some(inner.engine.process(container.name()).await?.ok_or_else(ended)?.pid);
        }
        Ok(container)
    };
    in_time(inner.settings.answers_within, closed).await?
}

/// Whether the network of this container is ready, and still there. The engine is not asked.
pub(super) fn is_held(network: &Container) -> bool {
    let name = network.holder.and_then(|process| fs::read(format!("/proc/{process}/comm")).ok());
    name.is_some_and(|name| name.trim_ascii_end() == NETWORK_HELD.to_bytes())
}

/// A container that runs the shim with `words` in `network`, which it may change or not.
fn description(
    inner: &Inner,
    words: &[&str],
    network: &str,
    may_change: bool,
) -> ContainerCreateBody {
    ContainerCreateBody {
        image: Some(EMPTY_IMAGE.to_owned()),
        entrypoint: Some(inner.shim_words(words)),
        labels: Some(inner.labels()),
        host_config: Some(HostConfig {
            network_mode: Some(network.to_owned()),
            // Containers that join this network also get its hosts file.
            extra_hosts: Some(inner.settings.extra_hosts.clone()),
            binds: Some(vec![inner.shim_bind()]),
            cap_drop: Some(vec!["ALL".to_owned()]),
            cap_add: may_change.then(|| vec!["NET_ADMIN".to_owned()]),
            memory: Some(16 << 20),
            pids_limit: Some(8),
            readonly_rootfs: Some(true),
            ..inner.host_config()
        }),
        ..ContainerCreateBody::default()
    }
}
