//! The answering side of every stream peers open to this node.
//!
//! Not here: opening streams (`link.rs`), deciding (openraft, engine).
//! Invariants: at most `accepted_streams_max` streams at once; a stream without a message for
//! `accepted_idle_ms_max` is closed; answers on one stream are in the order of the questions.

use std::collections::VecDeque;
use std::io;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bessemer_model::NodeId;
use bessemer_seam::mutants::{self, Mutant};
use bessemer_seam::net::{Channel, Net, NetReceiver, NetSender};
use futures_util::future::{Either, select};
use futures_util::{Stream, StreamExt};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderRequest, VoteRequest,
};

use crate::alarm::Alarm;
use crate::cluster::divergence::check_leader;
use crate::event::{lock, unless, within};
use crate::net::link::{Link, first_hello, greet, receive, timed_out, unexpected};
use crate::net::peers::condemn;
use crate::net::wire::{Message, Refusal};
use crate::raft::types::{Types, Vote};
use crate::shared::Shared;
use crate::world::{ReceiverOf, SenderOf, World};

/// How soon room in the log's queue is looked for again.
const ROOM_LOOK_MS: u64 = 5;

/// Accepts streams for all `groups` of this node, each at its number, until the first one stops.
pub(crate) async fn accept_loop<W: World>(groups: Arc<[Arc<Shared<W>>]>) {
    let shared = &groups[0];
    let open = Arc::new(AtomicUsize::new(0));
    loop {
        let Some(accepted) = unless(&shared.stop, shared.net.accept()).await else { return };
        let (channel, sender, receiver) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                return shared.fatal.report(format_args!("the peer listener stopped: {error}"));
            }
        };
        let counted = Counted::new(&open);
        let full = open.load(Ordering::SeqCst) > shared.options.accepted_streams_max;
        let groups = groups.clone();
        shared.tasks.spawn(async move {
            let serve = serve(&groups, channel, sender, receiver, full);
            if let Some(Err(error)) = unless(&groups[0].stop, serve).await {
                tracing::debug!(?channel, %error, "a peer's stream ended");
            }
            drop(counted);
        });
    }
}

struct Counted(Arc<AtomicUsize>);

impl Counted {
    fn new(count: &Arc<AtomicUsize>) -> Counted {
        count.fetch_add(1, Ordering::SeqCst);
        Counted(count.clone())
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

async fn serve<W: World>(
    groups: &[Arc<Shared<W>>],
    channel: Channel,
    sender: SenderOf<W>,
    mut receiver: ReceiverOf<W>,
    full: bool,
) -> io::Result<()> {
    let limit = Duration::from_millis(groups[0].options.call_timeout_ms);
    let first = within(&*groups[0].runtime, limit, first_hello(&mut receiver)).await;
    let (group, hello) = first.unwrap_or_else(|| Err(timed_out("a handshake")))?;
    receiver.check_sender(hello.from)?;
    let mut link = Link { sender, receiver, group };
    let Some(shared) = groups.get(usize::from(group.0)) else {
        return link.send(&Message::Refused(Refusal::WrongGroup)).await;
    };
    let refuse = if full {
        Some(Refusal::Overloaded)
    } else if channel == Channel::Forward && !crate::proposals::lane::serving(shared) {
        Some(Refusal::NotLeader)
    } else {
        None
    };
    let (link, from) = greet(shared, link, hello, refuse).await?;
    match channel {
        Channel::Append => serve_append(shared, link).await,
        Channel::Control => serve_control(shared, link, from).await,
        Channel::Snapshot => crate::snapshots::snapshot_receive::serve(shared, link).await,
        Channel::Forward => crate::proposals::forward::serve(shared, link, from).await,
        Channel::Tunnel => Err(io::Error::other("a replica serves no tunnel")),
    }
}

/// For each request that openraft has not answered, oldest first: whether the leader expects a
/// response. openraft's pipeline bounds it.
type Expected = Arc<Mutex<VecDeque<bool>>>;

/// Entries from a leader: pipelined through openraft, answered in order.
async fn serve_append<W: World>(shared: &Arc<Shared<W>>, link: Link<W>) -> io::Result<()> {
    let Link { mut sender, receiver, group } = link;
    let expected = Expected::default();
    let requests = requests(shared.clone(), receiver, expected.clone());
    let mut answers = pin!(shared.raft().stream_append(requests));
    while let Some(answer) = answers.next().await {
        let message = append_answer::<W>(answer.map_err(io::Error::other)?);
        // A refused `Commit` ends the stream, and the leader's next request learns why.
        let is_expected = lock(&expected).pop_front().expect("each answer has its request");
        if is_expected {
            sender.send(message.encode(group)).await?;
        }
    }
    Ok(())
}

/// The peer protocol has no field for openraft's conflict hint, which is optional.
fn append_answer<W: World>(result: AppendResult<Types<W::Rt>>) -> Message {
    match result {
        Ok(last) => Message::Appended { last },
        Err(AppendError::Conflict { log_id, .. }) => Message::Conflict { at: log_id },
        Err(AppendError::HigherVote(vote)) => Message::HigherVote { vote },
    }
}

/// The vote of the leader that asked `candidate` to take over, which lets the election bypass that
/// leader's lease. The peer protocol carries only a flag. A transfer starts the very next term, so
/// a delayed request from an earlier term does not bypass the lease of a later leader.
async fn transfer_source<W: World>(
    shared: &Shared<W>,
    candidate: Vote,
) -> io::Result<Option<Vote>> {
    let own = shared.raft().with_raft_state(|state| *state.vote_ref());
    let own = own.await.map_err(io::Error::other)?;
    Ok((own.leader_id.term.checked_add(1) == Some(candidate.leader_id.term)).then_some(own))
}

/// The requests of a stream, until it ends, idles, or says something else.
fn requests<W: World>(
    shared: Arc<Shared<W>>,
    receiver: ReceiverOf<W>,
    expected: Expected,
) -> impl Stream<Item = AppendEntriesRequest<Types<W::Rt>>> + Send + 'static {
    let idle = Duration::from_millis(shared.options.accepted_idle_ms_max);
    let state = (shared.clone(), receiver, expected, Alarm::default());
    let requests = futures_util::stream::unfold(state, move |mut state| async move {
        let request = {
            let (shared, receiver, expected, alarm) = &mut state;
            let next = pin!(next_request(shared, receiver, expected));
            let timeout = pin!(alarm.sleep(&*shared.runtime, idle));
            let Either::Left((Ok(request), _)) = select(next, timeout).await else { return None };
            request
        };
        Some((request, state))
    });
    requests.take_until(async move { shared.stop.wait().await })
}

async fn next_request<W: World, R: NetReceiver>(
    shared: &Arc<Shared<W>>,
    receiver: &mut R,
    expected: &Expected,
) -> io::Result<AppendEntriesRequest<Types<W::Rt>>> {
    // A leader that catches this node up sends faster than a slow device writes.
    while !shared.log.has_room() {
        shared.runtime.sleep(Duration::from_millis(ROOM_LOOK_MS)).await;
    }
    let mut message = receive(receiver, shared.options.group).await?;
    lock(expected).push_back(!matches!(message, Message::Commit { .. }));
    if let Message::Commit { vote, prev, commit } = message {
        message = Message::Append { vote, prev, commit, entries: Vec::new() };
    }
    append_request(shared, message)
}

fn append_request<W: World>(
    shared: &Arc<Shared<W>>,
    message: Message,
) -> io::Result<AppendEntriesRequest<Types<W::Rt>>> {
    if let Message::Append { vote, prev, commit, entries } = &message {
        let ids = prev.iter().copied().chain(entries.iter().map(|entry| entry.log_id));
        check_leader(shared, vote, *commit, ids)?;
        shared.health.append_received(vote, commit.as_ref(), shared.runtime.elapsed());
    }
    match message {
        Message::Append { vote, prev, commit, entries } => Ok(AppendEntriesRequest {
            vote,
            prev_log_id: prev,
            // Held back while a snapshot comes in: see `snapshot_receive.rs`.
            leader_commit: match entries.last() {
                Some(last) if mutants::on(Mutant::CommitsWhatItHolds) => Some(last.log_id),
                _ if mutants::on(Mutant::Openraft2116) => commit,
                _ if shared.retention.is_receiving() => None,
                _ => commit,
            },
            entries,
        }),
        other => Err(unexpected(&other)),
    }
}

/// Questions with one answer each.
async fn serve_control<W: World>(
    shared: &Arc<Shared<W>>,
    mut link: Link<W>,
    from: NodeId,
) -> io::Result<()> {
    loop {
        let idle = Duration::from_millis(shared.options.accepted_idle_ms_max);
        let Some(question) = within(&*shared.runtime, idle, link.receive()).await else {
            return Ok(());
        };
        let answer = answer(shared, question?, from).await?;
        link.send(&answer).await?;
    }
}

async fn answer<W: World>(
    shared: &Arc<Shared<W>>,
    question: Message,
    from: NodeId,
) -> io::Result<Message> {
    let raft = shared.raft();
    Ok(match question {
        Message::Append { .. } => {
            let request = append_request(shared, question)?;
            append_answer::<W>(raft.append_entries(request).await.map_err(io::Error::other)?)
        }
        Message::Ballot { vote, last, transfer, pre } => {
            let last = match crate::raft::log_store::last_log_id(&shared.group_log) {
                Ok(own) if mutants::on(Mutant::Openraft1220) => own,
                _ => last,
            };
            let mut request = VoteRequest::new(vote, last);
            if transfer {
                request.leadership_transfer_from = transfer_source(shared, vote).await?;
            }
            let answer = if pre { raft.pre_vote(request).await } else { raft.vote(request).await };
            let answer = answer.map_err(io::Error::other)?;
            Message::BallotAnswer {
                vote: answer.vote,
                granted: answer.vote_granted,
                last: answer.last_log_id,
            }
        }
        Message::Transfer { from, to, last } => {
            let request = TransferLeaderRequest::new(from, to, last);
            let answer = raft.handle_transfer_leader(request).await.map_err(io::Error::other)?;
            Message::TransferAnswer { accepted: answer.is_ok() }
        }
        Message::TransferRequest { to } => Message::TransferAnswer {
            accepted: crate::cluster::membership::accept_transfer(shared, to).await,
        },
        Message::Ping { held } => {
            // Whoever says so learned it from this node, so this node still holds it.
            let me = shared.options.node;
            let lost = |(node, index): &(NodeId, u64)| *node == me && *index > shared.last_index();
            if held.iter().any(lost) {
                condemn(shared, from);
                return Err(io::Error::other("this node's disk lost data"));
            }
            held.into_iter().for_each(|(node, index)| shared.peers.holds(node, index));
            let disk_low = shared.log.stats().low;
            Message::Pong { wall_ms: shared.runtime.wall_ms(), disk_low }
        }
        Message::ReportRequest => Message::Report(crate::cluster::reports::own(shared)),
        Message::PolicyRequest => Message::Policy(shared.options.policy.clone()),
        Message::ProblemsRequest => {
            Message::Problems(lock(&shared.problems).clone().unwrap_or_default())
        }
        Message::ChainRequest { index } => Message::Chain(lock(&shared.book).chains.up_to(index)),
        Message::ReadIndex => {
            // The follower catches up during the quorum round.
            shared.commits.read(from, shared.progress.get().index);
            let index = crate::applied::reads::leader_index(shared).await;
            shared.commits.read(from, index.unwrap_or_default());
            Message::ReadIndexAnswer { index: index.map(|index| index.0) }
        }
        other => {
            tracing::debug!(%from, "a peer sent a message that is not a request");
            return Err(unexpected(&other));
        }
    })
}
