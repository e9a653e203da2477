//! Chooses among the addresses of a host name, so that one failed node does not make the name fail.
//!
//! Invariants: every connection resolves the name again; a client stays at an address until that
//! fails, and then tries all others before it.

use std::collections::HashMap;
use std::convert::Infallible;
use std::future::{Ready, ready};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use hyper_util::client::legacy::connect::dns::Name;
use tower_service::Service;

/// The address of the latest connection to a host and port.
#[derive(Clone, Copy)]
struct Latest {
    address: SocketAddr,
    has_failed: bool,
}

/// Has one entry for each host and port that its client has connected to. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Addresses(Arc<Mutex<HashMap<(String, u16), Latest>>>);

impl Addresses {
    fn lock(&self) -> MutexGuard<'_, HashMap<(String, u16), Latest>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Puts what `name` resolved to in the order in which it is tried. A resolver may shuffle its
    /// results, so its order counts only for the first connection.
    pub fn order(&self, name: &(String, u16), found: &mut [SocketAddr]) {
        let Some(Latest { address, has_failed }) = self.lock().get(name).copied() else { return };
        found.sort_by_key(|one| (*one < address || (*one == address && has_failed), *one));
    }

    pub fn record_connection(&self, name: &(String, u16), address: SocketAddr) {
        self.lock().insert(name.clone(), Latest { address, has_failed: false });
    }

    /// The latest connection to `name` has failed.
    pub fn record_failure(&self, name: &(String, u16)) {
        if let Some(latest) = self.lock().get_mut(name) {
            latest.has_failed = true;
        }
    }
}

/// A resolver for hyper that returns these addresses.
#[derive(Clone)]
pub(crate) struct Resolved(pub Vec<SocketAddr>);

impl Service<Name> for Resolved {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = Infallible;
    type Future = Ready<Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Name) -> Self::Future {
        ready(Ok(self.0.clone().into_iter()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_stays_at_an_address_until_it_fails() {
        let (addresses, name) = (Addresses::default(), ("mq".to_owned(), 1));
        let address = |last: u8| SocketAddr::from(([127, 0, 0, last], 1));
        let order = |found: [u8; 3]| {
            let mut found = found.map(address);
            addresses.order(&name, &mut found);
            found
        };
        assert_eq!(order([2, 3, 1]), [2, 3, 1].map(address));
        addresses.record_connection(&name, address(2));
        assert_eq!(order([1, 3, 2]), [2, 3, 1].map(address));
        addresses.record_failure(&name);
        assert_eq!(order([2, 1, 3]), [3, 1, 2].map(address));
        assert_eq!(order([6, 5, 4]), [4, 5, 6].map(address));
    }
}
