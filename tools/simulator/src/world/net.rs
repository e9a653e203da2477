//! The network between machines: ordered streams over links that delay, stall, break and part.
//!
//! Not here: what a message says; the ends that nodes hold (`net/ends.rs`); which link is bad
//! (`links.rs`). A cut link stalls what is on it, as TCP does; healing delivers
//! it or resets the stream, by chance. A killed process resets its streams; a machine without
//! power is silent until it starts again.
//! Invariants: a stream delivers a prefix of what was sent, in order; after an error nothing more;
//!   no wake and no drop of a message happens under the lock.

mod ends;

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;
use std::time::Duration;

use bessemer_model::NodeId;
use bessemer_seam::net::Channel;

use super::links::{Direction, Link, Links};
use crate::runtime::{Life, Sim};
use crate::seed::Rng;

use ends::Incoming;
pub use ends::{NodeNet, SimReceiver, SimSender};

/// Bytes in flight on one direction of a stream before a sender waits.
const PIPE_BYTES_MAX: usize = 256 << 10;
/// Streams that may wait to be accepted.
const BACKLOG_MAX: usize = 64;

/// What the network did, so that a run can show that its faults fired.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct NetCounters {
    pub connects: u64,
    pub connects_failed: u64,
    pub messages: u64,
    pub bytes: u64,
    /// Streams broken by a bad link, a heal or a death.
    pub resets: u64,
    /// Messages that were held up by a cut link.
    pub stalled: u64,
    /// Messages that were on their way when their stream broke, and got lost.
    pub lost: u64,
    /// Messages that arrived after their sender had given up their stream.
    pub late: u64,
    /// Those among them that a message of a newer stream had overtaken.
    pub overtaken: u64,
}

enum Item {
    Message(Vec<u8>),
    /// The sender was dropped between messages.
    End,
    Reset,
}

impl Item {
    fn bytes(&self) -> usize {
        match self {
            Item::Message(message) => message.len(),
            Item::End | Item::Reset => 0,
        }
    }
}

/// One direction of a stream.
struct Pipe {
    from: NodeId,
    to: NodeId,
    channel: Channel,
    /// The other direction of the same stream.
    back: u64,
    /// What is on its way, with its time of arrival (true time, nanoseconds), ascending.
    items: VecDeque<(u64, Item)>,
    bytes: usize,
    /// Broken for the sender: the receiver learns it from `Item::Reset`.
    broken: bool,
    /// A message of it arrived.
    used: bool,
    /// The receiver was dropped by a living process: a sender is told so.
    refused: bool,
    /// Both ends gone, by drop or by death, frees the pipe.
    sender_gone: bool,
    receiver_gone: bool,
    sender: Option<Waker>,
    receiver: Option<Waker>,
}

struct Listener {
    life: Life,
    waiting: VecDeque<Incoming>,
    waker: Option<Waker>,
}

struct State {
    rng: Rng,
    links: Links,
    listeners: BTreeMap<NodeId, Listener>,
    /// The only address at which each machine that has moved is reached.
    moved: BTreeMap<NodeId, String>,
    pipes: BTreeMap<u64, Pipe>,
    next_pipe: u64,
    counters: NetCounters,
}

struct Inner {
    sim: Sim,
    state: Mutex<State>,
}

/// The network. Cheap to clone.
#[derive(Clone)]
pub struct SimNet {
    inner: Arc<Inner>,
}

/// How the machine of a life went down, as its peers see it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Farewell {
    /// The kernel is still there and resets its streams.
    Reset,
    /// Nothing is heard of it until it starts again.
    Silence,
}

impl SimNet {
    pub fn new(sim: &Sim, usual: Link) -> SimNet {
        let state = State {
            rng: sim.fork_rng(),
            links: Links::new(usual),
            listeners: BTreeMap::new(),
            moved: BTreeMap::new(),
            pipes: BTreeMap::new(),
            next_pipe: 0,
            counters: NetCounters::default(),
        };
        SimNet { inner: Arc::new(Inner { sim: sim.clone(), state: Mutex::new(state) }) }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.inner.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn now_ns(&self) -> u64 {
        self.inner.sim.now().as_nanos() as u64
    }

    /// The network as `node` sees it in `life`: listens at once. Streams that its machine still
    /// had from an earlier life are reset.
    pub fn open(&self, node: NodeId, life: Life) -> NodeNet {
        self.reset_streams(node);
        let listener = Listener { life, waiting: VecDeque::new(), waker: None };
        let old = self.lock().listeners.insert(node, listener);
        drop(old);
        NodeNet { net: self.clone(), node, life }
    }

    /// Takes leave of a dead machine.
    pub fn close(&self, node: NodeId, farewell: Farewell) {
        let old = self.lock().listeners.remove(&node);
        drop(old);
        match farewell {
            Farewell::Reset => self.reset_streams(node),
            Farewell::Silence => {}
        }
    }

    /// Moves a machine: its streams break, and connections to any other address are refused.
    pub fn move_to(&self, node: NodeId, address: &str) {
        self.inner.sim.note(format_args!("net moves {node} to {address}"));
        self.lock().moved.insert(node, address.to_owned());
        self.reset_streams(node);
    }

    fn reset_streams(&self, node: NodeId) {
        self.break_pipes(|_, pipe| pipe.from == node || pipe.to == node);
    }

    /// Breaks every stream that one of the two nodes has on `channel` with the other.
    pub fn break_streams(&self, one: NodeId, other: NodeId, channel: Channel) {
        self.break_pipes(|_, pipe| {
            pipe.channel == channel && (pipe.from, pipe.to) == (one.min(other), one.max(other))
        });
    }

    /// The same, but only the sender learns it at once: what it has sent arrives up to `late`
    /// later, when it may have been sent again on a new stream.
    pub fn break_streams_late(&self, one: NodeId, other: NodeId, channel: Channel, late: Duration) {
        let now_ns = self.now_ns();
        let mut rest = Rest::default();
        let mut state = self.lock();
        let its = |pipe: &Pipe| {
            pipe.channel == channel && (pipe.from, pipe.to) == (one.min(other), one.max(other))
        };
        let chosen: Vec<u64> =
            state.pipes.iter().filter(|(_, pipe)| its(pipe)).map(|(&id, _)| id).collect();
        for id in chosen {
            state.break_late(id, now_ns, late.as_nanos() as u64, &mut rest);
        }
        drop(state);
        rest.finish();
    }

    fn break_pipes(&self, which: impl Fn(u64, &Pipe) -> bool) {
        let now_ns = self.now_ns();
        let mut rest = Rest::default();
        let mut state = self.lock();
        let chosen: Vec<u64> =
            state.pipes.iter().filter(|(id, pipe)| which(**id, pipe)).map(|(&id, _)| id).collect();
        for id in chosen {
            state.break_stream(id, now_ns, &mut rest);
        }
        drop(state);
        rest.finish();
    }

    /// Makes the links `on` as bad as `link`, where they are not worse, until the trouble is dropped.
    /// Messages that meet it are counted as `name`.
    pub fn trouble(&self, name: &'static str, on: Vec<Direction>, link: Link) -> Trouble {
        self.inner.sim.note(format_args!("net {name} on {on:?}"));
        let number = self.lock().links.begin(name, on, link);
        Trouble { net: self.clone(), number }
    }

    /// Ends all troubles.
    pub fn heal_all(&self) {
        self.heal(Links::end_all);
    }

    /// Ends what `end` ends, and lets healed links go on.
    fn heal(&self, end: impl FnOnce(&mut Links) -> Vec<Direction>) {
        let now_ns = self.now_ns();
        let mut rest = Rest::default();
        let mut state = self.lock();
        for direction in end(&mut state.links) {
            self.inner.sim.note(format_args!("net heals {direction:?}"));
            state.heal(direction, now_ns, &mut rest);
        }
        drop(state);
        rest.finish();
    }

    /// Messages that met a trouble, by its name.
    pub fn troubled(&self) -> BTreeMap<&'static str, u64> {
        self.lock().links.met().clone()
    }

    pub fn counters(&self) -> NetCounters {
        self.lock().counters
    }
}

/// Something that is wrong with some links: it ends when this is dropped, or when all is healed.
#[must_use = "a trouble that is dropped is over"]
pub struct Trouble {
    net: SimNet,
    number: u64,
}

impl Drop for Trouble {
    fn drop(&mut self) {
        self.net.heal(|links| links.end(self.number));
    }
}

/// What must happen after the lock is gone: wakes, and drops of messages.
#[derive(Default)]
struct Rest {
    wakers: Vec<Waker>,
    items: Vec<(u64, Item)>,
}

impl Rest {
    fn wake(&mut self, waker: &mut Option<Waker>) {
        self.wakers.extend(waker.take());
    }

    fn finish(self) {
        for waker in self.wakers {
            waker.wake();
        }
        drop(self.items);
    }
}

impl State {
    fn delay_ns(&mut self, from: NodeId, to: NodeId, bytes: usize) -> u64 {
        let link = self.links.get((from, to));
        let (low, high) = link.delay_us;
        self.rng.between(low, high) * 1_000 + bytes as u64 * 1_000_000 / link.bytes_per_ms.max(1)
    }

    /// Puts `item` on its way, behind everything that is already on it.
    fn push(&mut self, id: u64, now_ns: u64, item: Item, rest: &mut Rest) {
        let Some(pipe) = self.pipes.get(&id) else { return };
        let (from, to) = (pipe.from, pipe.to);
        let arrives = now_ns + self.delay_ns(from, to, item.bytes());
        let pipe = self.pipes.get_mut(&id).expect("looked up above");
        let arrives = pipe.items.back().map_or(arrives, |&(last, _)| arrives.max(last));
        pipe.bytes += item.bytes();
        pipe.items.push_back((arrives, item));
        rest.wake(&mut pipe.receiver);
    }

    /// Breaks both directions: a random part of what was on its way is lost.
    fn break_stream(&mut self, id: u64, now_ns: u64, rest: &mut Rest) {
        let Some(back) = self.pipes.get(&id).map(|pipe| pipe.back) else { return };
        for direction in [id, back] {
            let keep = match self.pipes.get(&direction) {
                Some(pipe) if !pipe.broken => self.rng.below(pipe.items.len() as u64 + 1) as usize,
                _ => continue,
            };
            let pipe = self.pipes.get_mut(&direction).expect("looked up above");
            pipe.broken = true;
            let lost: Vec<_> = pipe.items.drain(keep..).collect();
            self.counters.lost += lost.iter().filter(|(_, item)| item.bytes() > 0).count() as u64;
            rest.items.extend(lost);
            pipe.bytes = pipe.items.iter().map(|(_, item)| item.bytes()).sum();
            rest.wake(&mut pipe.sender);
            self.push(direction, now_ns, Item::Reset, rest);
            self.counters.resets += 1;
        }
    }

    /// Breaks both directions for their senders; what is on its way arrives late, and whole.
    fn break_late(&mut self, id: u64, now_ns: u64, late_ns: u64, rest: &mut Rest) {
        let Some(back) = self.pipes.get(&id).map(|pipe| pipe.back) else { return };
        for direction in [id, back] {
            let arrives = now_ns + self.rng.between(late_ns / 4, late_ns);
            let Some(pipe) = self.pipes.get_mut(&direction).filter(|pipe| !pipe.broken) else {
                continue;
            };
            pipe.broken = true;
            for (at, _) in &mut pipe.items {
                *at = (*at).max(arrives);
            }
            rest.wake(&mut pipe.sender);
            self.push(direction, now_ns, Item::Reset, rest);
            self.counters.resets += 1;
        }
    }

    /// A healed link delivers what was stalled on it, or has given up its stream.
    fn heal(&mut self, (from, to): Direction, now_ns: u64, rest: &mut Rest) {
        let ids: Vec<u64> = self
            .pipes
            .iter()
            .filter(|(_, pipe)| pipe.from == from && pipe.to == to && !pipe.items.is_empty())
            .map(|(&id, _)| id)
            .collect();
        for id in ids {
            if self.rng.chance(500_000) {
                self.break_stream(id, now_ns, rest);
            }
            let arrives = now_ns + self.delay_ns(from, to, 0);
            let pipe = self.pipes.get_mut(&id).expect("listed above");
            for (at, _) in &mut pipe.items {
                *at = (*at).max(arrives);
            }
            rest.wake(&mut pipe.receiver);
        }
    }

    /// A message of a broken stream arrived.
    fn count_late(&mut self, id: u64) {
        let way = |pipe: &Pipe| (pipe.from, pipe.to, pipe.channel);
        let late = way(&self.pipes[&id]);
        let overtaken = self.pipes.range(id + 1..).any(|(_, pipe)| pipe.used && way(pipe) == late);
        self.counters.late += 1;
        self.counters.overtaken += u64::from(overtaken);
    }

    fn add_stream(&mut self, from: NodeId, to: NodeId, channel: Channel) -> (u64, u64) {
        let (there, back) = (self.next_pipe, self.next_pipe + 1);
        self.next_pipe += 2;
        let mut add = |id, from, to, back| {
            let pipe = Pipe {
                from,
                to,
                channel,
                back,
                items: VecDeque::new(),
                bytes: 0,
                broken: false,
                used: false,
                refused: false,
                sender_gone: false,
                receiver_gone: false,
                sender: None,
                receiver: None,
            };
            self.pipes.insert(id, pipe);
        };
        add(there, from, to, back);
        add(back, to, from, there);
        (there, back)
    }
}
