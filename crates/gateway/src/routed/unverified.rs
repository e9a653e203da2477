//! Reads the body of a request before its signature can be verified.
//!
//! Invariants: such bodies have a memory budget and a timeout of their own, so unauthenticated
//! clients take nothing from the API's. No project and no address can exhaust that budget, and
//! small bodies need none of it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::body::Body;
use bessemer_model::{NotDone, ProjectId};
use bessemer_service::ServiceError;
use http::HeaderMap;
use http_body_util::BodyExt;
use tokio::time::timeout;

use crate::client_address::ClientAddress;
use crate::limits::announced;
use crate::listen::HEAD_BYTES_MAX;
use crate::respond::Refusal;

/// Not counted, of each body: as much as any connection can already make a node hold for its head.
const FREE_BYTES: usize = HEAD_BYTES_MAX;

/// The bytes that each `Share` may hold, and the time for a whole body.
pub(crate) struct Budget {
    pub node_bytes: usize,
    pub address_bytes: usize,
    pub project_bytes: usize,
    pub address_in_project_bytes: usize,
    pub timeout: Duration,
}

/// That of routes.
impl Default for Budget {
    fn default() -> Budget {
        Budget {
            node_bytes: 32 << 20,
            address_bytes: 16 << 20,
            project_bytes: 8 << 20,
            address_in_project_bytes: 4 << 20,
            // The senders of webhooks give up after about as long.
            timeout: Duration::from_secs(10),
        }
    }
}

/// A set of bodies with a common limit.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Share {
    Node,
    /// Larger than a project's, because the clients of a load balancer have one address.
    Address(Arc<str>),
    Project(ProjectId),
    AddressInProject(Arc<str>, ProjectId),
}

impl Share {
    fn bytes_max(&self, budget: &Budget) -> usize {
        match self {
            Share::Node => budget.node_bytes,
            Share::Address(_) => budget.address_bytes,
            Share::Project(_) => budget.project_bytes,
            Share::AddressInProject(..) => budget.address_in_project_bytes,
        }
    }
}

#[derive(Default)]
pub(crate) struct Unverified {
    budget: Budget,
    /// Bytes by share. No entry is 0.
    used: Mutex<BTreeMap<Share, usize>>,
}

/// Counts one body until it is dropped.
pub(crate) struct Account<'a> {
    all: &'a Unverified,
    shares: [Share; 4],
    body_bytes_max: usize,
    counted: usize,
}

impl Unverified {
    pub fn new(budget: Budget) -> Unverified {
        Unverified { budget, used: Mutex::default() }
    }

    pub fn account(
        &self,
        project: &ProjectId,
        ClientAddress(address): &ClientAddress,
        body_bytes_max: usize,
    ) -> Account<'_> {
        let shares = [
            Share::Node,
            Share::Address(address.clone()),
            Share::Project(project.clone()),
            Share::AddressInProject(address.clone(), project.clone()),
        ];
        Account { all: self, shares, body_bytes_max, counted: 0 }
    }

    fn used(&self) -> MutexGuard<'_, BTreeMap<Share, usize>> {
        self.used.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Account<'_> {
    /// The body as it was sent. Refuses: `TooLarge`, `Overloaded`, `TooSlow`, and `Bad` if it
    /// breaks off.
    pub async fn read(&mut self, headers: &HeaderMap, body: &mut Body) -> Result<Vec<u8>, Refusal> {
        let (bytes_max, time_max) = (self.body_bytes_max, self.all.budget.timeout);
        if announced(headers).is_some_and(|bytes| bytes > bytes_max) {
            return Err(Refusal::TooLarge { bytes_max });
        }
        let collect = async {
            let mut bytes = Vec::new();
            while let Some(frame) = body.frame().await {
                let frame =
                    frame.map_err(|_| Refusal::Bad("The request body is incomplete".into()))?;
                let Ok(data) = frame.into_data() else { continue };
                let length = bytes.len() + data.len();
                if length > bytes_max {
                    return Err(Refusal::TooLarge { bytes_max });
                }
                self.grow_to(length.saturating_sub(FREE_BYTES))?;
                bytes.extend_from_slice(&data);
            }
            Ok(bytes)
        };
        timeout(time_max, collect).await.unwrap_or(Err(Refusal::TooSlow))
    }

    fn grow_to(&mut self, bytes: usize) -> Result<(), Refusal> {
        let more = bytes - self.counted;
        if more == 0 {
            return Ok(());
        }
        let mut used = self.all.used();
        // A body that is alone in a share fits, however large the project's quota allows it to be.
        let is_full = |share: &Share| {
            used.get(share)
                .is_some_and(|&n| n > self.counted && n + more > share.bytes_max(&self.all.budget))
        };
        if self.shares.iter().any(is_full) {
            return Err(Refusal::Service(ServiceError::NotDone(NotDone::Overloaded)));
        }
        for share in &self.shares {
            *used.entry(share.clone()).or_default() += more;
        }
        self.counted = bytes;
        Ok(())
    }
}

impl Drop for Account<'_> {
    fn drop(&mut self) {
        if self.counted == 0 {
            return;
        }
        let mut used = self.all.used();
        for share in &self.shares {
            match used.get_mut(share) {
                Some(bytes) if *bytes > self.counted => *bytes -= self.counted,
                Some(_) | None => drop(used.remove(share)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use super::*;

    fn account<'a>(all: &'a Unverified, project: &str, address: &str) -> Account<'a> {
        all.account(&ProjectId::new(project), &ClientAddress(address.into()), 2 * FREE_BYTES)
    }

    #[test]
    fn each_share_is_limited_and_leaves_room_for_others() {
        let all = Unverified::default();
        let mut held = Vec::new();
        let mut fits = |project: &str, address: &str| {
            let mut one = account(&all, project, address);
            let fits = one.grow_to(4 << 20).is_ok();
            held.push(one);
            fits
        };
        assert_eq!(["a", "a", "b", "c"].map(|from| fits("p", from)), [true, false, true, false]);
        assert_eq!(["q", "r", "s", "t"].map(|to| fits(to, "a")), [true, true, true, false]);
        assert_eq!(["u", "v", "w", "x"].map(|own| fits(own, own)), [true, true, true, false]);
        drop(held);
        assert!(account(&all, "p", "a").grow_to(5 << 20).is_ok());
        assert!(all.used().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn memory_and_time_are_bounded_and_small_bodies_always_fit() {
        let (all, headers) = (Unverified::default(), HeaderMap::new());
        let read = async |mut body: Body| {
            let read = account(&all, "p", "a").read(&headers, &mut body).await;
            read.map(|bytes| bytes.len()).map_err(|refusal| refusal.code())
        };
        let of = |bytes: usize| Body::from(vec![0; bytes]);
        let mut held = account(&all, "p", "a");
        assert!(held.grow_to(4 << 20).is_ok());
        assert_eq!(read(of(FREE_BYTES + 1)).await, Err("Overloaded"));
        assert_eq!(read(of(FREE_BYTES)).await, Ok(FREE_BYTES));
        drop(held);
        assert_eq!(read(of(FREE_BYTES + 1)).await, Ok(FREE_BYTES + 1));
        assert_eq!(read(of(2 * FREE_BYTES + 1)).await, Err("RequestTooLarge"));
        let never = futures_util::stream::pending::<Result<Vec<u8>, Infallible>>();
        assert_eq!(read(Body::from_stream(never)).await, Err("RequestTooSlow"));
    }
}
