//! Streams to peers: opening them, the handshake, one message each way.
//!
//! Not here: what is said on them (`network.rs`, `lane.rs`), who answers (`server.rs`), idle
//! streams and background dialing (`pool.rs`).
//! Invariants: nothing is said before both sides have checked the other's cluster, name, group
//! and past; a stream on which a call failed or was cancelled is never used again.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bessemer_model::{GroupId, NodeId};
use bessemer_seam::net::{Channel, Net, NetReceiver, NetSender};

use crate::cluster::addresses::route;
use crate::event::within;
use crate::net::origin;
use crate::net::peers::{Admission, Floor, condemn, keep};
pub(crate) use crate::net::pool::Pool;
use crate::net::wire::{Hello, Message, Refusal};
use crate::shared::Shared;
use crate::world::{ReceiverOf, SenderOf, World};

/// A stream after its handshake.
pub(crate) struct Link<W: World> {
    pub sender: SenderOf<W>,
    pub receiver: ReceiverOf<W>,
    pub group: GroupId,
}

/// The next message of a stream; a closed stream is an error.
pub(crate) async fn receive<R: NetReceiver>(
    receiver: &mut R,
    group: GroupId,
) -> io::Result<Message> {
    let (of, message) = next(receiver).await?;
    if of != group {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "received a message for another group",
        ));
    }
    Ok(message)
}

async fn next<R: NetReceiver>(receiver: &mut R) -> io::Result<(GroupId, Message)> {
    let Some(bytes) = receiver.receive().await? else {
        return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the peer closed the stream"));
    };
    Ok(Message::decode(&bytes.into())?)
}

impl<W: World> Link<W> {
    pub async fn send(&mut self, message: &Message) -> io::Result<()> {
        self.sender.send(message.encode(self.group)).await
    }

    pub async fn receive(&mut self) -> io::Result<Message> {
        receive(&mut self.receiver, self.group).await
    }

    async fn receive_hello(&mut self) -> io::Result<Hello> {
        hello_in(self.receive().await?)
    }

    /// As `ask`, with how long it took.
    async fn time(
        &mut self,
        shared: &Shared<W>,
        question: &Message,
    ) -> io::Result<(Message, Duration)> {
        let asked_at = shared.runtime.elapsed();
        let answer = self.ask(question).await?;
        Ok((answer, shared.runtime.elapsed().saturating_sub(asked_at)))
    }

    /// Sends a question and waits for its answer.
    pub async fn ask(&mut self, question: &Message) -> io::Result<Message> {
        self.send(question).await?;
        self.receive().await
    }
}

pub(crate) fn timed_out(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, format!("{what} timed out"))
}

pub(crate) fn unexpected(message: &Message) -> io::Error {
    let text = match message {
        Message::Refused(why) => format!("the peer refused: {why:?}"),
        Message::NotLeader => "the peer is not the leader".to_owned(),
        _ => "unexpected response from the peer".to_owned(),
    };
    io::Error::new(io::ErrorKind::InvalidData, text)
}

fn hello_in(message: Message) -> io::Result<Hello> {
    match message {
        Message::Hello(hello) => Ok(hello),
        other => Err(unexpected(&other)),
    }
}

/// The first message of a stream that a peer opened: who it is, and for which group it comes.
pub(crate) async fn first_hello<R: NetReceiver>(receiver: &mut R) -> io::Result<(GroupId, Hello)> {
    let (group, message) = next(receiver).await?;
    Ok((group, hello_in(message)?))
}

fn hello<W: World>(shared: &Shared<W>, to: NodeId) -> Hello {
    Hello {
        cluster_id: shared.peers.lineage.cluster_id(&shared.options.cluster_id),
        from: shared.options.node,
        to,
        boot: shared.options.boot,
        data: shared.options.data,
        last_index: shared.last_index(),
    }
}

/// A node whose disk lost data neither asks nor answers.
fn condemned() -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, "this node's disk lost data")
}

/// Opens a stream to `peer` and shakes hands, all within the connect timeout. Cancelling it loses
/// the attempt: callers with a deadline use `open`.
pub(crate) async fn dial<W: World>(
    shared: &Arc<Shared<W>>,
    peer: NodeId,
    address: &str,
    channel: Channel,
) -> io::Result<Link<W>> {
    assert_ne!(peer, shared.options.node, "a node never connects to itself");
    if shared.peers.condemned() {
        return Err(condemned());
    }
    let timeout_ms = shared.options.connect_timeout_ms;
    let limit = Duration::from_millis(timeout_ms);
    let (route, mut is_reached) = (route(shared, peer, address), false);
    let work = async {
        let (sender, receiver) =
            shared.net.connect(peer, &route.address, channel, timeout_ms).await?;
        let mut link = Link { sender, receiver, group: shared.options.group };
        let floor = floor(shared, peer);
        link.send(&Message::Hello(hello(shared, peer))).await?;
        let said = verdict(shared, &mut link, peer).await?;
        is_reached = !matches!(said, Message::Refused(Refusal::WrongCluster | Refusal::WrongNode));
        shared.addresses.identified(peer, &route.address, is_reached, shared.runtime.elapsed());
        let welcome = match said {
            Message::Welcome(welcome) => welcome,
            other => return Err(unexpected(&other)),
        };
        let refusal = match named(shared, &welcome, peer) {
            Ok(()) => check_past(shared, &mut link, welcome, floor).await?,
            Err(why) => Some(why),
        };
        finish(&mut link, refusal, &Message::Admitted).await.map(|()| link)
    };
    let dialed = within(&*shared.runtime, limit, work).await;
    route.record(is_reached);
    dialed.unwrap_or_else(|| Err(timed_out("connecting")))
}

/// What the other side of a handshake makes of this node, which says its `Hello` again when asked.
async fn verdict<W: World>(
    shared: &Arc<Shared<W>>,
    link: &mut Link<W>,
    peer: NodeId,
) -> io::Result<Message> {
    let mut said = link.receive().await?;
    if said == Message::SayAgain {
        said = link.ask(&Message::Hello(hello(shared, peer))).await?;
    }
    if said == Message::Refused(Refusal::PeerWentBack) {
        condemn(shared, peer);
        return Err(condemned());
    }
    Ok(said)
}

/// Tells the other side what became of it: `refusal`, which ends the stream, or else `welcome`.
async fn finish<W: World>(
    link: &mut Link<W>,
    refusal: Option<Refusal>,
    welcome: &Message,
) -> io::Result<()> {
    let Some(why) = refusal else { return link.send(welcome).await };
    link.send(&Message::Refused(why)).await?;
    Err(io::Error::new(io::ErrorKind::PermissionDenied, format!("refused the peer: {why:?}")))
}

/// What `peer` must hold when it is asked now.
fn floor<W: World>(shared: &Shared<W>, peer: NodeId) -> Floor {
    if shared.role.leading() {
        // What is remembered may be a second old.
        crate::cluster::watch::remember(shared);
    }
    shared.peers.floor(peer)
}

/// Checks the names in what a peer says of itself. `peer`: who it must be, 0 for anyone but this
/// node.
fn named<W: World>(shared: &Shared<W>, hello: &Hello, peer: NodeId) -> Result<(), Refusal> {
    origin::check(shared, hello)?;
    let named = peer == NodeId(0) || hello.from == peer;
    if hello.to != shared.options.node || hello.from == hello.to || !named {
        return Err(Refusal::WrongNode);
    }
    Ok(())
}

/// Whether `peer` may count in a majority, as far as this node can tell. One that knows no membership
/// yet takes everyone for a member.
fn is_member<W: World>(shared: &Shared<W>, peer: NodeId) -> bool {
    let membership = crate::cluster::watch::membership_of(shared);
    let in_force = membership.get_node(&peer.0).is_some() || membership.nodes().next().is_none();
    in_force || shared.peers.was_member(peer)
}

/// Checks a peer's past; what is new of it is durable when this returns. A node that is no member
/// has none: when it becomes one, this node dials it.
async fn admit<W: World>(
    shared: &Arc<Shared<W>>,
    hello: &Hello,
    floor: Floor,
) -> io::Result<Option<Refusal>> {
    if !is_member(shared, hello.from) {
        return Ok(None);
    }
    let admission = shared.peers.admit(hello, floor);
    if admission == Admission::New {
        keep(shared).await?;
    }
    Ok(admission.refusal())
}

/// The accepting side of the handshake that began with `hello`: gives the stream and who is at its
/// other end. `refuse`: answers with this whoever it is.
pub(crate) async fn greet<W: World>(
    shared: &Arc<Shared<W>>,
    mut link: Link<W>,
    hello: Hello,
    refuse: Option<Refusal>,
) -> io::Result<(Link<W>, NodeId)> {
    if shared.peers.condemned() {
        return Err(condemned());
    }
    let limit = Duration::from_millis(shared.options.connect_timeout_ms);
    let work = async {
        let from = hello.from;
        let mut refusal = named(shared, &hello, NodeId(0)).err().or(refuse);
        if refusal.is_none() {
            let floor = floor(shared, from);
            refusal = check_past(shared, &mut link, hello, floor).await?;
        }
        let welcome = Message::Welcome(self::hello(shared, from));
        finish(&mut link, refusal, &welcome).await?;
        match verdict(shared, &mut link, from).await? {
            Message::Admitted => Ok((link, from)),
            other => Err(unexpected(&other)),
        }
    };
    within(&*shared.runtime, limit, work).await.unwrap_or_else(|| Err(timed_out("a handshake")))
}

/// Whether the peer that said `hello` is to be refused. One that seems to lack what it held may
/// have said so before it held it, and one from before its last start may be gone: it is asked
/// again, and compared with what was known then.
async fn check_past<W: World>(
    shared: &Arc<Shared<W>>,
    link: &mut Link<W>,
    hello: Hello,
    floor: Floor,
) -> io::Result<Option<Refusal>> {
    if admit(shared, &hello, floor).await?.is_none() {
        return Ok(None);
    }
    link.send(&Message::SayAgain).await?;
    let again = link.receive_hello().await?;
    if again.from != hello.from {
        return Ok(Some(Refusal::WrongNode));
    }
    let refusal = admit(shared, &again, floor).await?;
    if refusal == Some(Refusal::PeerWentBack) {
        shared.peers.refuse(&again, floor);
    }
    Ok(refusal)
}

/// A stream to `peer` on `channel`. See `Pool::get`.
pub(crate) async fn open<W: World>(
    shared: &Arc<Shared<W>>,
    peer: NodeId,
    address: &str,
    channel: Channel,
) -> io::Result<Link<W>> {
    shared.pool.get(shared, peer, address, channel).await.map(|(link, _)| link)
}

/// Asks `peer` over a control stream and waits at most `limit` for the answer; getting the stream
/// has its own bound. A stream that was idle and turns out dead is replaced once: questions on
/// control streams may be asked twice.
pub(crate) async fn call<W: World>(
    shared: &Arc<Shared<W>>,
    peer: NodeId,
    address: &str,
    question: &Message,
    limit: Duration,
) -> io::Result<Message> {
    timed_call(shared, &shared.pool, peer, address, question, limit).await.map(|(answer, _)| answer)
}

/// As `call` over a stream of `pool`, with the round trip: from the question to its answer, without opening a stream.
pub(crate) async fn timed_call<W: World>(
    shared: &Arc<Shared<W>>,
    pool: &Pool<W>,
    peer: NodeId,
    address: &str,
    question: &Message,
    limit: Duration,
) -> io::Result<(Message, Duration)> {
    let mut may_retry = true;
    loop {
        let (mut link, was_idle) = pool.get(shared, peer, address, Channel::Control).await?;
        let answer = within(&*shared.runtime, limit, link.time(shared, question)).await;
        if let Some(Ok(answered)) = answer {
            pool.give(peer, Channel::Control, link);
            return Ok(answered);
        }
        // Whatever broke this stream has probably broken the idle ones, too.
        pool.forget(peer, Channel::Control);
        match answer {
            Some(_) if was_idle && std::mem::take(&mut may_retry) => {}
            Some(failed) => return failed,
            None => return Err(timed_out("waiting for a peer's response")),
        }
    }
}
