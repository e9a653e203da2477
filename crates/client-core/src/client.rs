//! The client: where to ask, as whom, and how long to try.

use std::sync::Arc;
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use tokio::time::Instant;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

use crate::endpoints::{Endpoints, TlsFailures};
use crate::error::{Error, Outcome};
use crate::queue::Queue;

/// How long a call is tried, over all nodes, unless told otherwise.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);
/// The server keeps a key with this prefix for 5 minutes, outside the project's quota.
const GENERATED_KEY_PREFIX: &str = "bessemer-auto:";
/// The longest retry timeout that those 5 minutes cover with a wide margin.
const SHORT_KEY_TIMEOUT_MAX: Duration = Duration::from_secs(120);
/// Pauses between attempts: doubled from the first to the longest, with jitter.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// A client of a cluster. Cheap to clone; clones share connections.
///
/// A node accepts 250 concurrent calls per connection, and each producer and consumer uses one for
/// its lifetime. Further calls wait. Create several clients if you need more.
#[derive(Clone)]
pub struct Client {
    pub(crate) shared: Arc<Shared>,
}

pub(crate) struct Shared {
    pub endpoints: Arc<Endpoints>,
    pub bearer: MetadataValue<Ascii>,
    pub patience: Duration,
}

/// Whether a call may be sent again when nobody knows what became of it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Repeat {
    /// It changes nothing, has a key, or undoes itself.
    Safe,
    Unsafe,
}

impl Client {
    /// Creates a client that authenticates with `token` and fails over between `endpoints`, the
    /// nodes' client addresses as `https://host:port` or `http://host:port`. It trusts the system's
    /// CAs; see [`Client::builder`] for others. Connects on first use. Must be called inside a
    /// tokio runtime.
    ///
    /// Fails if `endpoints` is empty or has an invalid address, or if `token` is not printable
    /// ASCII.
    pub fn new<E: Into<String>>(
        endpoints: impl IntoIterator<Item = E>,
        token: &str,
    ) -> Result<Client, Error> {
        Client::with_patience(endpoints, token, PATIENCE)
    }

    /// Like [`Client::new`], with `patience` as the timeout: how long a call is retried before its
    /// last error is returned. The default is 30 s.
    pub fn with_patience<E: Into<String>>(
        endpoints: impl IntoIterator<Item = E>,
        token: &str,
        patience: Duration,
    ) -> Result<Client, Error> {
        Client::builder(endpoints, token).timeout(patience).build()
    }

    /// Returns a client with another token, which shares this client's connections.
    pub fn with_token(&self, token: &str) -> Result<Client, Error> {
        let (endpoints, patience) = (self.shared.endpoints.clone(), self.shared.patience);
        Ok(Client { shared: Arc::new(Shared { endpoints, bearer: bearer(token)?, patience }) })
    }

    /// Returns a client with another timeout, which shares this client's connections.
    pub fn with_timeout(&self, timeout: Duration) -> Client {
        let (endpoints, bearer) = (self.shared.endpoints.clone(), self.shared.bearer.clone());
        Client { shared: Arc::new(Shared { endpoints, bearer, patience: timeout }) }
    }

    /// Returns the URL of the node that the client uses now.
    pub fn endpoint(&self) -> String {
        self.shared.endpoints.current_url()
    }

    /// Returns a handle to a queue. The queue does not have to exist.
    pub fn queue(&self, project: impl Into<String>, name: impl Into<String>) -> Queue {
        let (project, name) = (project.into(), name.into());
        Queue { shared: self.shared.clone(), project, name, repeat: Repeat::Safe }
    }
}

impl Shared {
    /// Wraps `body` in a request with this client's token.
    pub fn request<T>(&self, body: T) -> Request<T> {
        let mut request = Request::new(body);
        request.metadata_mut().insert("authorization", self.bearer.clone());
        request
    }

    /// Waits until a node accepts a stream, and returns its responses. Only the first frame may be
    /// sent before that.
    pub async fn open<R>(
        &self,
        opening: impl Future<Output = Result<Response<Streaming<R>>, Status>>,
    ) -> Result<Streaming<R>, Error> {
        let why = "Timed out opening a stream. A client supports 250 producers and consumers; \
                   create another client for more";
        let opened = tokio::time::timeout(self.patience, opening).await;
        Ok(opened.map_err(|_| Error::disconnected(why, Outcome::NotDone))??.into_inner())
    }

    /// Runs a unary call until it succeeds, is rejected or times out, failing over to the next node
    /// after each failure. An `Unsafe` call is not retried after an unknown outcome.
    pub async fn call<T, R, F>(
        &self,
        patience: Duration,
        repeat: Repeat,
        body: T,
        run: impl Fn(Channel, Request<T>) -> F,
    ) -> Result<R, Error>
    where
        T: Clone,
        F: Future<Output = Result<Response<R>, Status>>,
    {
        let ends = Instant::now() + patience;
        let mut pauses = pauses();
        let mut in_doubt = false;
        let mut tls_failures = TlsFailures::default();
        loop {
            let (at, channel) = self.endpoints.current();
            let mut request = self.request(body.clone());
            request.set_timeout(ends.saturating_duration_since(Instant::now()));
            let error = match run(channel, request).await {
                Ok(response) => {
                    self.endpoints.outage.end();
                    return Ok(response.into_inner());
                }
                Err(status) => tls_failures.record(&self.endpoints, at, status.into()),
            };
            in_doubt |= error.outcome == Outcome::Unknown;
            let again = match error.outcome {
                Outcome::Refused => false,
                Outcome::NotDone => true,
                Outcome::Unknown => repeat == Repeat::Safe,
            };
            if error.outcome != Outcome::Refused {
                self.endpoints.leave_and_report(at, &error);
            } else if !error.is_tls() {
                self.endpoints.outage.end();
            }
            let pause = pauses.next().unwrap_or(PAUSE_MAX);
            if !again || Instant::now() + pause >= ends {
                return Err(if in_doubt { error.in_doubt() } else { error });
            }
            tokio::time::sleep(pause).await;
        }
    }
}

/// The value of the `authorization` metadata.
pub(crate) fn bearer(token: &str) -> Result<MetadataValue<Ascii>, Error> {
    format!("Bearer {token}").parse().map_err(|_| {
        Error::new("TokenMalformed", "The token must be printable ASCII", Outcome::Refused)
    })
}

/// Pauses between attempts, without end.
pub(crate) fn pauses() -> ExponentialBackoff {
    let pauses = ExponentialBuilder::new().with_min_delay(PAUSE_MIN).with_max_delay(PAUSE_MAX);
    // Without a seed, all clients would draw the same.
    pauses.with_jitter().with_jitter_seed(fastrand::u64(..)).without_max_times().build()
}

/// A new idempotency key for a call that is retried for up to `timeout`: 128 random bits. It is
/// short-lived unless the retries could outlast it.
pub(crate) fn new_key(timeout: Duration) -> String {
    let prefix = if timeout <= SHORT_KEY_TIMEOUT_MAX { GENERATED_KEY_PREFIX } else { "" };
    format!("{prefix}{:032x}", fastrand::u128(..))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_short_lived_only_if_it_outlives_the_retries() {
        assert!(new_key(PATIENCE).starts_with(GENERATED_KEY_PREFIX));
        assert!(!new_key(Duration::from_secs(300)).starts_with(GENERATED_KEY_PREFIX));
    }

    #[test]
    fn pauses_grow_to_a_bound_and_differ_among_clients() {
        let some = || pauses().take(100).collect::<Vec<_>>();
        let (one, other) = (some(), some());
        assert!((PAUSE_MIN..=2 * PAUSE_MIN).contains(&one[0]), "{one:?}");
        assert!((PAUSE_MAX..=2 * PAUSE_MAX).contains(&one[99]), "{one:?}");
        assert_ne!(one, other);
    }
}
