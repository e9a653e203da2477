//! Connection pool: idle streams to peers, and connection attempts that outlive their callers.
//!
//! Not here: the handshake and calls (`link.rs`).
//! Invariants: an attempt runs in its own task until it ends, `connect_timeout_ms` passes or the
//! replica stops, whatever its caller does; a stream whose caller is gone goes to the next caller.
//! So callers make progress even if their deadline is shorter than one attempt.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bessemer_model::NodeId;
use bessemer_seam::net::Channel;
use futures_channel::oneshot;
use futures_util::future::{Either, select};

use crate::event::{Event, lock, unless, within};
use crate::net::link::{Link, dial, timed_out};
use crate::shared::Shared;
use crate::world::World;

/// Idle streams kept per peer and channel: heartbeats, votes, pings and reads may overlap.
const IDLE_MAX: usize = 4;

/// A cheap handle; attempts hold a clone.
pub(crate) struct Pool<W: World>(Arc<Streams<W>>);

struct Streams<W: World> {
    /// Used in rotation, so that none is idle long enough for the peer to close it.
    idle: Mutex<Idle<W>>,
    /// Notified when a stream becomes idle.
    added: Event,
}

type Idle<W> = BTreeMap<(NodeId, Channel), VecDeque<Link<W>>>;

impl<W: World> Default for Pool<W> {
    fn default() -> Self {
        Pool(Arc::new(Streams { idle: Mutex::default(), added: Event::default() }))
    }
}

impl<W: World> Pool<W> {
    /// A stream to `peer`, and whether it came from the pool. Without an idle one, starts an attempt
    /// and takes its result or a stream that becomes idle first. Cancel-safe.
    ///
    /// Fails after `call_timeout_ms`. The caller's retry then starts another attempt beside the
    /// first, which may hang on a network that has since recovered.
    pub async fn get(
        &self,
        shared: &Arc<Shared<W>>,
        peer: NodeId,
        address: &str,
        channel: Channel,
    ) -> io::Result<(Link<W>, bool)> {
        if let Some(link) = self.take(peer, channel) {
            return Ok((link, true));
        }
        let mut attempt = self.start_attempt(shared, peer, address.to_owned(), channel);
        let idle = pin!(self.wait_for_idle(peer, channel));
        let limit = Duration::from_millis(shared.options.call_timeout_ms);
        match within(&*shared.runtime, limit, select(&mut attempt, idle)).await {
            Some(Either::Left((Ok(dialed), _))) => dialed.map(|link| (link, false)),
            Some(Either::Left((Err(oneshot::Canceled), _))) => {
                Err(io::Error::other("the replica is stopping"))
            }
            Some(Either::Right((link, _))) => Ok((link, true)),
            None => Err(timed_out("connecting")),
        }
    }

    fn start_attempt(
        &self,
        shared: &Arc<Shared<W>>,
        peer: NodeId,
        address: String,
        channel: Channel,
    ) -> oneshot::Receiver<io::Result<Link<W>>> {
        let (caller, result) = oneshot::channel();
        let (pool, own) = (Pool(self.0.clone()), shared.clone());
        let attempt = async move {
            let Err(Ok(link)) = caller.send(dial(&own, peer, &address, channel).await) else {
                return;
            };
            pool.give(peer, channel, link);
            if channel != Channel::Control {
                // Only control streams are in constant use. Any other is for a retry, and would be
                // dead by the time of the next leadership or snapshot.
                own.runtime.sleep(Duration::from_millis(own.options.stream_idle_ms_max)).await;
                drop(pool.take(peer, channel));
            }
        };
        let own = shared.clone();
        shared.tasks.spawn(async move {
            unless(&own.stop, attempt).await;
        });
        result
    }

    async fn wait_for_idle(&self, peer: NodeId, channel: Channel) -> Link<W> {
        loop {
            let added = self.0.added.listen();
            if let Some(link) = self.take(peer, channel) {
                return link;
            }
            added.await;
        }
    }

    fn take(&self, peer: NodeId, channel: Channel) -> Option<Link<W>> {
        lock(&self.0.idle).get_mut(&(peer, channel))?.pop_front()
    }

    /// Keeps a stream with nothing in flight for the next caller, or closes it if enough are idle.
    pub fn give(&self, peer: NodeId, channel: Channel, link: Link<W>) {
        {
            let mut idle = lock(&self.0.idle);
            let links = idle.entry((peer, channel)).or_default();
            if links.len() < IDLE_MAX {
                links.push_back(link);
            }
        }
        self.0.added.notify();
    }

    /// Closes the idle streams to `peer` on `channel`.
    pub fn forget(&self, peer: NodeId, channel: Channel) {
        lock(&self.0.idle).remove(&(peer, channel));
    }

    pub fn clear(&self) {
        lock(&self.0.idle).clear();
    }
}
