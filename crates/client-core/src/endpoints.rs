//! The nodes a client may ask: one at a time, the next one when it fails.
//!
//! Any node serves any call, so the client stays where it is served.
//! Invariant: a failure leads only to configured addresses, or to a fallback that a worker or
//! runner has just reached (`runner/members.rs`), so an unreachable member delays no call.

use std::collections::BTreeSet;
use std::time::Duration;

use bessemer_tls::client::Trust;
use tokio::sync::watch;
use tonic::transport::{Channel, Endpoint};

use crate::error::{Error, Outcome};
use crate::fallback_file::FallbackFile;
use crate::gather::Connector;
use crate::outage::Outage;

/// How often a silent server is asked whether it is there, and how long it may take to say so.
const PING_PERIOD: Duration = Duration::from_secs(5);
const PING_TIMEOUT: Duration = Duration::from_secs(5);
/// Bytes of one stream, and of all, that may wait here to be read.
const STREAM_WINDOW_BYTES: u32 = 2 << 20;
const WINDOW_BYTES: u32 = 8 << 20;

/// One address, and the connection to it.
pub(crate) struct Link {
    pub url: String,
    pub channel: Channel,
    endpoint: Endpoint,
    connector: Connector,
}

impl Link {
    /// Connects when first asked.
    pub fn new(url: &str, trust: &Trust) -> Result<Link, Error> {
        let endpoint = Endpoint::from_shared(url.to_owned())
            .map_err(|error| malformed(&format!("Invalid endpoint {url}: {error}")))?
            .http2_keep_alive_interval(PING_PERIOD)
            .keep_alive_timeout(PING_TIMEOUT)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES);
        let connector = Connector::new(trust);
        let channel = endpoint.connect_with_connector_lazy(connector.clone());
        Ok(Link { url: url.to_owned(), channel, endpoint, connector })
    }

    /// A load balancer selects another node only for a new connection, and so does a name with
    /// several addresses.
    fn reconnect(&mut self) {
        self.connector.0.leave(self.endpoint.uri());
        self.channel = self.endpoint.connect_with_connector_lazy(self.connector.clone());
    }
}

fn malformed(detail: &str) -> Error {
    Error::new("EndpointMalformed", detail, Outcome::Refused)
}

/// At least one.
pub(crate) struct Endpoints {
    /// The configured addresses.
    pub urls: Vec<String>,
    pub trust: Trust,
    pub outage: Outage,
    /// Notifies of each move.
    state: watch::Sender<State>,
    /// The URL of `State::fallback`.
    fallback_url: watch::Sender<Option<String>>,
    fallback_file: Option<FallbackFile>,
}

struct State {
    /// One for each of `urls`.
    links: Vec<Link>,
    /// The position in `links` of the node to ask, unless there is a fallback.
    index: usize,
    fallback: Option<Link>,
    moves: usize,
    /// Whether a node was left since a runner's call last succeeded.
    is_failing: bool,
}

/// Where a call went.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct At {
    moves: usize,
    /// Its position among the configured addresses; `None` for the fallback.
    pub index: Option<usize>,
}

impl Endpoints {
    /// Addresses as `https://host:port` or `http://host:port`. Connects when first asked.
    pub fn new(
        urls: Vec<String>,
        trust: Trust,
        fallback_file: Option<FallbackFile>,
    ) -> Result<Endpoints, Error> {
        let links = urls.iter().map(|url| Link::new(url, &trust)).collect::<Result<Vec<_>, _>>()?;
        if links.is_empty() {
            return Err(malformed("A client needs at least one endpoint"));
        }
        let state = State { links, index: 0, fallback: None, moves: 0, is_failing: false };
        let (state, fallback_url) = (watch::Sender::new(state), watch::Sender::new(None));
        Ok(Endpoints { urls, trust, outage: Outage::default(), state, fallback_url, fallback_file })
    }

    /// The node to ask now.
    pub fn current(&self) -> (At, Channel) {
        let State { links, index, fallback, moves, .. } = &*self.state.borrow();
        let at = At { moves: *moves, index: fallback.is_none().then_some(*index) };
        (at, fallback.as_ref().unwrap_or(&links[*index]).channel.clone())
    }

    pub fn current_url(&self) -> String {
        let State { links, index, fallback, .. } = &*self.state.borrow();
        fallback.as_ref().unwrap_or(&links[*index]).url.clone()
    }

    /// The node at `index` among the addresses.
    pub fn channel(&self, index: usize) -> Channel {
        self.state.borrow().links[index].channel.clone()
    }

    /// Gives later calls to the node at `index` a new connection, unless it is the one to ask.
    pub fn reconnect_unused(&self, index: usize) {
        self.state.send_if_modified(|state| {
            if state.fallback.is_some() || state.index != index {
                state.links[index].reconnect();
            }
            false
        });
    }

    /// Makes the node at `index` among the addresses the one to ask.
    pub fn move_to(&self, index: usize) {
        self.state.send_if_modified(|state| {
            let is_move = state.fallback.is_some() || state.index != index;
            if is_move {
                self.move_on(state, index, None);
            }
            is_move
        });
    }

    /// Makes `link` the node to ask, until it fails or `move_to` is called.
    pub fn fall_back(&self, link: Link) {
        self.state.send_modify(|state| self.move_on(state, state.index, Some(link)));
    }

    fn move_on(&self, state: &mut State, index: usize, fallback: Option<Link>) {
        let url = fallback.as_ref().map(|link| link.url.clone());
        (state.index, state.fallback, state.moves) = (index, fallback, state.moves.wrapping_add(1));
        self.fallback_url.send_if_modified(|known| std::mem::replace(known, url) != *known);
    }

    /// The URL of the fallback, while that is the node to ask.
    pub fn fallback_url(&self) -> watch::Receiver<Option<String>> {
        self.fallback_url.subscribe()
    }

    pub fn is_current(&self, at: At) -> bool {
        self.state.borrow().moves == at.moves
    }

    /// The node at `at` failed with `error`. Of many calls that say so, one moves on.
    ///
    /// Later calls to that address get a new connection, unless the node is only throttling.
    pub fn leave(&self, at: At, error: &Error) {
        let is_throttled = error.is_throttling();
        // The configured addresses are known to fail, and this node has responded.
        if at.index.is_none() && (is_throttled || error.outcome == Outcome::Refused) {
            return;
        }
        let named = at.index.and(self.fallback_file.as_ref()).and_then(FallbackFile::url);
        let fallback = named.and_then(|url| Link::new(&url, &self.trust).ok());
        self.state.send_if_modified(|state| {
            if state.moves != at.moves {
                return false;
            }
            if let Some(index) = at.index.filter(|_| !is_throttled) {
                state.links[index].reconnect();
            }
            state.is_failing |= !is_throttled;
            self.move_on(state, (state.index + 1) % self.count(), fallback);
            true
        });
    }

    /// As `leave`, for a client that reports outages here. A runner reports them with its lease.
    pub fn leave_and_report(&self, at: At, error: &Error) {
        self.leave(at, error);
        if !error.is_throttling() {
            self.outage.record_failure(error);
        }
    }

    /// Completes when the node at `at` is no longer the one to ask.
    pub async fn left(&self, at: At) {
        // It ends with `self`, which is borrowed: never with an error.
        let _ = self.state.subscribe().wait_for(|state| state.moves != at.moves).await;
    }

    /// Records that the node to ask has served a runner's call.
    pub fn note_served(&self) {
        self.state.send_if_modified(|state| std::mem::take(&mut state.is_failing));
    }

    /// Completes when a node has been left since `note_served`, or when none has.
    pub async fn wait_for_failing(&self, is_failing: bool) {
        // It ends with `self`, which is borrowed: never with an error.
        let _ = self.state.subscribe().wait_for(|state| state.is_failing == is_failing).await;
    }

    /// Waits between two attempts. A new fallback ends the wait.
    pub async fn pause(&self, pause: Duration) {
        let mut fallback = self.fallback_url();
        let _ = tokio::time::timeout(pause, fallback.changed()).await;
    }

    /// How many configured addresses there are.
    pub fn count(&self) -> usize {
        self.urls.len()
    }
}

/// The endpoints at which one call's last attempt failed because of TLS settings. One such node is
/// skipped like any that is down, but retrying cannot help once it is all of them.
#[derive(Default)]
pub(crate) struct TlsFailures(BTreeSet<usize>);

impl TlsFailures {
    /// Returns `error`, as a rejection if TLS has now failed at every configured endpoint.
    pub fn record(&mut self, endpoints: &Endpoints, at: At, error: Error) -> Error {
        let Some(index) = at.index else { return error };
        if !error.is_tls() {
            self.0.remove(&index);
            return error;
        }
        self.0.insert(index);
        if self.0.len() < endpoints.count() {
            return error;
        }
        // The next call must try the others again.
        self.0.clear();
        Error { outcome: Outcome::Refused, ..error }
    }
}
