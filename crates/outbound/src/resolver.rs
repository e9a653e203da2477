//! Resolves host names with the system's resolver, and keeps only the allowed addresses.
//!
//! The connection uses exactly the addresses that were checked, so a name that changes its answer
//! gains nothing. A lookup cannot be cancelled and holds a thread, so lookups are limited, and all
//! requests to one name share one.

use std::collections::BTreeMap;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use bessemer_seam::BoxFuture;
use hyper_util::client::legacy::connect::dns::Name;
use tokio::sync::{Semaphore, watch};
use tower_service::Service;

use crate::address::AddressPolicy;
use crate::connector::ConnectError;

const LOOKUPS_MAX: usize = 32;
/// Addresses of one name that are tried.
const ADDRESSES_MAX: usize = 16;

type Lookup = watch::Receiver<Option<Result<Vec<SocketAddr>, ConnectError>>>;

#[derive(Clone)]
pub(crate) struct Resolver {
    pub policy: Arc<AddressPolicy>,
    threads: Arc<Semaphore>,
    running: Arc<Mutex<BTreeMap<Box<str>, Lookup>>>,
}

impl Resolver {
    pub fn new(policy: AddressPolicy) -> Resolver {
        let threads = Arc::new(Semaphore::new(LOOKUPS_MAX));
        Resolver { policy: Arc::new(policy), threads, running: Arc::default() }
    }

    fn running(&self) -> MutexGuard<'_, BTreeMap<Box<str>, Lookup>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Joins the running lookup of `name`, or starts one.
    async fn lookup(&self, name: &str) -> Lookup {
        if let Some(lookup) = self.running().get(name) {
            return lookup.clone();
        }
        let thread = self.threads.clone().acquire_owned().await.expect("it is never closed");
        let start = || {
            let (resolver, name) = (self.clone(), name.to_owned());
            let (result, lookup) = watch::channel(None);
            tokio::task::spawn_blocking(move || {
                let addresses = resolver.resolve_blocking(&name);
                resolver.running().remove(&*name);
                result.send_replace(Some(addresses));
                drop(thread);
            });
            lookup
        };
        self.running().entry(name.into()).or_insert_with(start).clone()
    }

    fn resolve_blocking(&self, name: &str) -> Result<Vec<SocketAddr>, ConnectError> {
        let found = (name, 0).to_socket_addrs().map_err(|_| ConnectError::Unresolved)?;
        let (mut allowed, mut error) = (Vec::new(), ConnectError::Unresolved);
        for address in found {
            match self.policy.check(address.ip()) {
                Ok(()) => allowed.push(address),
                Err(range) => error = ConnectError::Denied(range),
            }
        }
        allowed.truncate(ADDRESSES_MAX);
        if allowed.is_empty() { Err(error) } else { Ok(allowed) }
    }
}

impl Service<Name> for Resolver {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = ConnectError;
    type Future = BoxFuture<'static, Result<Self::Response, ConnectError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), ConnectError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        let resolver = self.clone();
        Box::pin(async move {
            let mut lookup = resolver.lookup(name.as_str()).await;
            let found = lookup.wait_for(Option::is_some).await.ok().and_then(|found| found.clone());
            found.unwrap_or(Err(ConnectError::Unresolved)).map(Vec::into_iter)
        })
    }
}
