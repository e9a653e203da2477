//! A worker's `/livez`, `/readyz` and `/metrics`, and the client for `--check`.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{anyhow, ensure};
use bessemer_connection::http::Http;
use bessemer_connection::transfer::Transfer;
use bessemer_host::heard::Heard;
use bessemer_host::ops;
use bessemer_host::tokio_runtime::TokioRuntime;
use bytes::Bytes;
use hyper::Request;
use prometheus_client::registry::Registry;
use tokio::task::JoinSet;

use crate::egress;

const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// A worker is ready while it is serving, has a lease, and has its egress tunnel if it needs one.
pub struct Health {
    pub heard: Arc<Heard>,
    pub egress: egress::Metrics,
    is_serving: Arc<AtomicBool>,
    _listener: JoinSet<()>,
}

impl Health {
    pub fn start(
        address: Option<SocketAddr>,
        runtime: Arc<TokioRuntime>,
    ) -> anyhow::Result<Health> {
        let (mut registry, mut listener) = (Registry::default(), JoinSet::new());
        let heard = Heard::register(&mut registry, runtime);
        let egress = egress::Metrics::register(&mut registry);
        let is_serving = Arc::new(AtomicBool::new(false));
        if let Some(address) = address {
            let (heard, is_serving) = (heard.clone(), is_serving.clone());
            let blocked = egress.blocked.clone();
            let is_ready =
                move || is_serving.load(Ordering::Relaxed) && heard.lately() && blocked.get() == 0;
            listener = ops::start((address, "--ops-listen"), registry, is_ready)?;
        }
        Ok(Health { heard, egress, is_serving, _listener: listener })
    }

    pub fn set_serving(&self, is_serving: bool) {
        self.is_serving.store(is_serving, Ordering::Relaxed);
    }
}

/// Fails unless the worker at `address` is ready.
pub async fn check(address: SocketAddr) -> anyhow::Result<()> {
    let (address, request) = (address.to_string(), Request::get("/readyz").body(Bytes::new())?);
    let reply = Http::new().send(&address, request, &Transfer::None, CHECK_TIMEOUT).await;
    let reply = reply.map_err(|error| anyhow!("no worker responds at {address}: {error}"))?;
    ensure!(reply.status().is_success(), "the worker is not ready; its output says why");
    Ok(())
}
