//! The ends of streams, as nodes hold them: connect, accept, send, receive.
//!
//! Not here: what happens on the way (`net.rs`).
//! Invariant: the ends of a dead life neither send nor say good-bye.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::MutexGuard;
use std::task::{Context, Poll};
use std::time::Duration;

use bessemer_model::NodeId;
use bessemer_seam::net::{Channel, MESSAGE_BYTES_MAX, Net, NetReceiver, NetSender};

use super::{BACKLOG_MAX, Item, PIPE_BYTES_MAX, Rest, SimNet, State};
use crate::runtime::{Life, Sleep, Timeout};

pub(super) type Incoming = (Channel, SimSender, SimReceiver);

/// Round trips of a real connection before its first message: TCP, and two for authentication.
const CONNECT_ROUND_TRIPS: usize = 3;

/// One node's door to the network in one life.
#[derive(Clone)]
pub struct NodeNet {
    pub(super) net: SimNet,
    pub(super) node: NodeId,
    pub(super) life: Life,
}

impl NodeNet {
    /// How a stream from here to `peer` begins; never completes while a link is cut.
    async fn open_stream(&self, peer: NodeId, channel: Channel) -> io::Result<Incoming> {
        let there_ns = {
            let mut state = self.net.lock();
            let lookup_ns = state.links.get((self.node, peer)).lookup_ms * 1_000_000;
            // All legs but the last, which comes after the peer has the stream.
            let legs = [(self.node, peer), (peer, self.node)].into_iter().cycle();
            let legs = legs.take(2 * CONNECT_ROUND_TRIPS - 1);
            lookup_ns + legs.map(|(from, to)| state.delay_ns(from, to, 0)).sum::<u64>()
        };
        self.net.inner.sim.sleep(Duration::from_nanos(there_ns)).await;
        let is_cut = |from, to| self.net.lock().links.get((from, to)).cut;
        if is_cut(self.node, peer) || is_cut(peer, self.node) {
            return std::future::pending().await;
        }
        let opened = self.knock(peer, channel);
        let back_ns = self.net.lock().delay_ns(peer, self.node, 0);
        self.net.inner.sim.sleep(Duration::from_nanos(back_ns)).await;
        opened
    }

    /// Hands a new stream to the peer's listener.
    fn knock(&self, peer: NodeId, channel: Channel) -> io::Result<Incoming> {
        let net = &self.net;
        let mut state = net.lock();
        let listening = state.listeners.get(&peer).is_some_and(|listener| {
            listener.waiting.len() < BACKLOG_MAX && net.inner.sim.is_alive(listener.life)
        });
        if !listening {
            let text = format!("node {peer} does not listen");
            return Err(io::Error::new(io::ErrorKind::ConnectionRefused, text));
        }
        let (there, back) = state.add_stream(self.node, peer, channel);
        let listener = state.listeners.get_mut(&peer).expect("it listens");
        let life = listener.life;
        listener.waiting.push_back((
            channel,
            SimSender { end: End { net: net.clone(), pipe: back, life } },
            SimReceiver { end: End { net: net.clone(), pipe: there, life }, arrival: None },
        ));
        let waker = listener.waker.take();
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
        Ok((
            channel,
            SimSender { end: End { net: net.clone(), pipe: there, life: self.life } },
            SimReceiver {
                end: End { net: net.clone(), pipe: back, life: self.life },
                arrival: None,
            },
        ))
    }
}

impl Net for NodeNet {
    type Sender = SimSender;
    type Receiver = SimReceiver;

    async fn connect(
        &self,
        peer: NodeId,
        address: &str,
        channel: Channel,
        timeout_ms: u64,
    ) -> io::Result<(SimSender, SimReceiver)> {
        assert!(peer != self.node, "node {peer} connects to itself");
        let sim = &self.net.inner.sim;
        if self.net.lock().moved.get(&peer).is_some_and(|moved| moved != address) {
            sim.sleep_of(self.life, Duration::from_millis(1)).await;
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        let limit = sim.sleep_of(self.life, Duration::from_millis(timeout_ms));
        let opened = Timeout::new(Box::pin(self.open_stream(peer, channel)), limit)
            .await
            .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        let mut state = self.net.lock();
        match &opened {
            Ok(_) => state.counters.connects += 1,
            Err(_) => state.counters.connects_failed += 1,
        }
        drop(state);
        let result = opened.as_ref().map_or_else(|error| error.kind().to_string(), |_| "ok".into());
        sim.note(format_args!("net connect {}>{peer} {channel:?} {result}", self.node));
        opened.map(|(_, sender, receiver)| (sender, receiver))
    }

    async fn accept(&self) -> io::Result<(Channel, SimSender, SimReceiver)> {
        poll_fn(|cx| {
            let mut state = self.net.lock();
            let gone = || io::Error::new(io::ErrorKind::NotConnected, "the listener is gone");
            let Some(listener) = state.listeners.get_mut(&self.node) else {
                return Poll::Ready(Err(gone()));
            };
            if listener.life != self.life {
                return Poll::Ready(Err(gone()));
            }
            match listener.waiting.pop_front() {
                Some(stream) => Poll::Ready(Ok(stream)),
                None => {
                    listener.waker = Some(cx.waker().clone());
                    Poll::Pending
                }
            }
        })
        .await
    }
}

/// One end of one direction.
struct End {
    net: SimNet,
    pipe: u64,
    life: Life,
}

impl End {
    /// Lets go of this end. A dead life does not even say good-bye: its machine did, or not.
    fn leave(&self, leave: impl FnOnce(&mut State, &mut Rest)) {
        let mut rest = Rest::default();
        let mut state = self.net.lock();
        leave(&mut state, &mut rest);
        if let Some(pipe) = state.pipes.get(&self.pipe)
            && pipe.sender_gone
            && pipe.receiver_gone
        {
            state.pipes.remove(&self.pipe);
        }
        drop(state);
        rest.finish();
    }

    fn alive(&self) -> bool {
        self.net.inner.sim.is_alive(self.life)
    }
}

fn reset() -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionReset, "the stream was reset")
}

pub struct SimSender {
    end: End,
}

impl SimSender {
    fn poll_send(&self, message: &mut Option<Vec<u8>>, cx: &Context<'_>) -> Poll<io::Result<()>> {
        let net = &self.end.net;
        let now_ns = net.now_ns();
        let mut rest = Rest::default();
        let mut state = net.lock();
        let Some(pipe) = state.pipes.get_mut(&self.end.pipe) else {
            return Poll::Ready(Err(reset()));
        };
        if pipe.broken || !self.end.alive() {
            return Poll::Ready(Err(reset()));
        }
        if pipe.refused {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        let bytes = message.as_ref().map_or(0, Vec::len);
        if !pipe.items.is_empty() && pipe.bytes + bytes > PIPE_BYTES_MAX {
            pipe.sender = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let message = message.take().expect("a finished send is not polled again");
        let (from, to, channel) = (pipe.from, pipe.to, pipe.channel);
        let print = fingerprint(&message);
        state.counters.messages += 1;
        state.counters.bytes += bytes as u64;
        let link = state.links.get((from, to));
        state.counters.stalled += u64::from(link.cut);
        state.links.meet((from, to), |link| link.cut || link.delays());
        state.push(self.end.pipe, now_ns, Item::Message(message), &mut rest);
        if state.rng.chance(link.reset_per_million) {
            state.links.meet((from, to), |link| link.reset_per_million > 0);
            state.break_stream(self.end.pipe, now_ns, &mut rest);
        }
        drop(state);
        net.inner.sim.note(format_args!("net {from}>{to} {channel:?} {bytes} {print:08x}"));
        rest.finish();
        Poll::Ready(Ok(()))
    }
}

/// Enough of a message's content to notice that two runs differ.
fn fingerprint(message: &[u8]) -> u32 {
    message
        .iter()
        .fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193))
}

impl NetSender for SimSender {
    async fn send(&mut self, message: Vec<u8>) -> io::Result<()> {
        if message.len() > MESSAGE_BYTES_MAX {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "the message is too large"));
        }
        let mut message = Some(message);
        poll_fn(|cx| self.poll_send(&mut message, cx)).await
    }
}

impl Drop for SimSender {
    fn drop(&mut self) {
        let alive = self.end.alive();
        let now_ns = self.end.net.now_ns();
        self.end.leave(|state, rest| {
            let Some(pipe) = state.pipes.get_mut(&self.end.pipe) else { return };
            pipe.sender_gone = true;
            if alive && !pipe.broken {
                state.push(self.end.pipe, now_ns, Item::End, rest);
            }
        });
    }
}

pub struct SimReceiver {
    end: End,
    /// Wakes this task when the first item arrives.
    arrival: Option<Sleep>,
}

impl SimReceiver {
    fn poll_receive(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Option<Vec<u8>>>> {
        let net = self.end.net.clone();
        loop {
            let now_ns = net.now_ns();
            let mut state = net.lock();
            let Some(pipe) = state.pipes.get(&self.end.pipe) else {
                return Poll::Ready(Err(reset()));
            };
            let cut = state.links.get((pipe.from, pipe.to)).cut;
            let pipe = state.pipes.get_mut(&self.end.pipe).expect("looked up above");
            let arrives = match pipe.items.front() {
                Some(&(arrives, _)) if !cut => arrives,
                // A heal, or the next item, wakes this task.
                _ => {
                    pipe.receiver = Some(cx.waker().clone());
                    return Poll::Pending;
                }
            };
            if arrives <= now_ns {
                return Poll::Ready(Self::take(state, self.end.pipe));
            }
            pipe.receiver = Some(cx.waker().clone());
            drop(state);
            let wait = Duration::from_nanos(arrives - now_ns);
            let mut arrival = net.inner.sim.sleep(wait);
            let polled = Pin::new(&mut arrival).poll(cx);
            self.arrival = Some(arrival);
            if polled.is_pending() {
                return Poll::Pending;
            }
        }
    }

    /// Takes the item that has arrived. The last one of a stream stays, so that every later call
    /// gives the same answer.
    fn take(mut state: MutexGuard<'_, State>, id: u64) -> io::Result<Option<Vec<u8>>> {
        let pipe = state.pipes.get_mut(&id).expect("a receiver keeps its pipe");
        let (arrives, item) = pipe.items.pop_front().expect("an item has arrived");
        let message = match item {
            Item::Message(message) => message,
            Item::End => {
                pipe.items.push_front((arrives, Item::End));
                return Ok(None);
            }
            Item::Reset => {
                pipe.items.push_front((arrives, Item::Reset));
                return Err(reset());
            }
        };
        pipe.bytes -= message.len();
        pipe.used = true;
        let (sender, broken) = (pipe.sender.take(), pipe.broken);
        if broken {
            state.count_late(id);
        }
        drop(state);
        if let Some(sender) = sender {
            sender.wake();
        }
        Ok(Some(message))
    }
}

impl NetReceiver for SimReceiver {
    async fn receive(&mut self) -> io::Result<Option<Vec<u8>>> {
        poll_fn(|cx| self.poll_receive(cx)).await
    }
}

impl Drop for SimReceiver {
    fn drop(&mut self) {
        let alive = self.end.alive();
        self.end.leave(|state, rest| {
            let Some(pipe) = state.pipes.get_mut(&self.end.pipe) else { return };
            pipe.receiver_gone = true;
            if alive {
                pipe.refused = true;
                rest.wake(&mut pipe.sender);
            }
        });
    }
}
