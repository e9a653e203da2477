//! Reads the body of a request before its signature can be verified.
//!
//! Invariant: such bodies have a memory budget and a timeout of their own, so unauthenticated
//! clients take nothing from the API's. Exhausting that budget does not affect small bodies.

use std::time::Duration;

use axum::body::Body;
use bessemer_model::NotDone;
use bessemer_service::ServiceError;
use http::HeaderMap;
use http_body_util::BodyExt;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

use crate::limits::announced;
use crate::listen::HEAD_BYTES_MAX;
use crate::respond::Refusal;

/// For all unverified bodies of a node together.
const BUDGET_BYTES: usize = 32 << 20;
/// Not counted, of each body: as much as any connection can already make a node hold for its head.
const FREE_BYTES: usize = HEAD_BYTES_MAX;
/// For the whole body. The senders themselves give up after about as long.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Unverified {
    /// A permit per byte.
    budget: Semaphore,
}

impl Default for Unverified {
    fn default() -> Unverified {
        Unverified { budget: Semaphore::new(BUDGET_BYTES) }
    }
}

impl Unverified {
    /// The body as it was sent, which is counted until the permit is dropped.
    /// Refuses: `TooLarge`, `Overloaded`, `TooSlow`, and `Bad` if it breaks off.
    pub async fn read(
        &self,
        headers: &HeaderMap,
        body: &mut Body,
        bytes_max: usize,
    ) -> Result<(Vec<u8>, SemaphorePermit<'_>), Refusal> {
        if announced(headers).is_some_and(|bytes| bytes > bytes_max) {
            return Err(Refusal::TooLarge { bytes_max });
        }
        let collect = async {
            let (mut bytes, mut held) = (Vec::new(), self.hold(0)?);
            while let Some(frame) = body.frame().await {
                let frame =
                    frame.map_err(|_| Refusal::Bad("The request body is incomplete".into()))?;
                let Ok(data) = frame.into_data() else { continue };
                let length = bytes.len() + data.len();
                if length > bytes_max {
                    return Err(Refusal::TooLarge { bytes_max });
                }
                held.merge(self.hold(length.saturating_sub(FREE_BYTES) - held.num_permits())?);
                bytes.extend_from_slice(&data);
            }
            Ok((bytes, held))
        };
        timeout(READ_TIMEOUT, collect).await.unwrap_or(Err(Refusal::TooSlow))
    }

    fn hold(&self, bytes: usize) -> Result<SemaphorePermit<'_>, Refusal> {
        let held = u32::try_from(bytes).ok().and_then(|n| self.budget.try_acquire_many(n).ok());
        held.ok_or(Refusal::Service(ServiceError::NotDone(NotDone::Overloaded)))
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn memory_and_time_are_bounded_and_small_bodies_always_fit() {
        let (reader, headers) = (Unverified { budget: Semaphore::new(100) }, HeaderMap::new());
        let read = async |mut body: Body| {
            reader.read(&headers, &mut body, 2 * FREE_BYTES).await.map_err(|refusal| refusal.code())
        };
        let of = |bytes: usize| Body::from(vec![0; bytes]);
        let held = read(of(FREE_BYTES + 100)).await.unwrap();
        assert_eq!(read(of(FREE_BYTES + 1)).await.err(), Some("Overloaded"));
        assert_eq!(read(of(FREE_BYTES)).await.unwrap().0.len(), FREE_BYTES);
        drop(held);
        assert_eq!(read(of(FREE_BYTES + 1)).await.err(), None);
        assert_eq!(read(of(2 * FREE_BYTES + 1)).await.err(), Some("RequestTooLarge"));
        let never = futures_util::stream::pending::<Result<Vec<u8>, Infallible>>();
        assert_eq!(read(Body::from_stream(never)).await.err(), Some("RequestTooSlow"));
    }
}
