//! Entries to one follower, pipelined: many requests on their way, answers in order.
//!
//! Not here: what to send (openraft), the far end (`server.rs`).
//! Invariants: the stream goes back to its client only when every request sent was answered; no late answer
//! counts for a request that was sent after it may have been given.
//!
//! openraft follows each commit with a request without entries. The response to it would add nothing
//! to the one for the entries before it: no progress, no read and no lease. So it is sent as a
//! `Commit`, which has no response, and only if the follower needs it (`commits.rs`).

use std::collections::VecDeque;
use std::io;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use bessemer_model::LogIndex;
use bessemer_seam::net::NetSender;
use futures_util::future::{Either, select};
use futures_util::{Stream, StreamExt};
use openraft::errors::RPCError;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use openraft::{EntryPayload, OptionalSend};

use crate::alarm::Alarm;
use crate::event::lock;
use crate::net::link::{Link, receive, timed_out};
use crate::net::wire::Message;
use crate::raft::codec::log_index;
use crate::raft::network::{PeerClient, append_message, append_result, unreachable};
use crate::raft::types::{Entry, LogId, Types};
use crate::world::{ReceiverOf, SenderOf, World};

/// The commit of a larger entry is sent without waiting for the leader to apply it.
const SMALL_ENTRY_BYTES_MAX: usize = 512;

type C<W> = Types<<W as World>::Rt>;
type Answer<W> = Result<AppendResult<C<W>>, RPCError<C<W>>>;
type Writer<W> = Pin<Box<dyn Future<Output = io::Result<SenderOf<W>>> + Send>>;

/// A request without an answer.
struct Request {
    /// What the follower holds once it has taken it.
    last: Option<LogId>,
    /// When it was made, in milliseconds of `elapsed`.
    at_ms: u64,
}

/// Requests without an answer, the oldest first. Written by the writer half, read by the reader half.
#[derive(Default)]
struct Sent(Mutex<VecDeque<Request>>);

impl Sent {
    /// Whether the answer `last` to `request` may be older than a new leader, and a later request will tell as
    /// much. openraft would take it for the answer to that one, too, and confirm reads by it though others lead
    /// (seed 19150). A follower elects nobody else for `lease_ms` after it took a request.
    fn makes_stale(
        &self,
        request: &Request,
        last: &Option<LogId>,
        now_ms: u64,
        lease_ms: u64,
    ) -> bool {
        now_ms.saturating_sub(request.at_ms) >= lease_ms
            && lock(&self.0).iter().any(|later| later.last <= *last)
    }
}

struct Session<'s, W: World> {
    client: &'s mut PeerClient<W>,
    receiver: ReceiverOf<W>,
    /// `None` once it ended; then `sender` is what it leaves.
    writer: Option<Writer<W>>,
    sender: Option<SenderOf<W>>,
    sent: Arc<Sent>,
    last_answer_ms: u64,
    alarm: Alarm,
}

enum Step {
    WriterEnded,
    Answer(io::Result<Message>),
    Looked,
}

/// Sends all of `input`, gives the answers in order. Ends after the first answer that is not a
/// success, the first error, or once `input` ended and all is answered.
pub(crate) fn session<'s, W, S>(
    client: &'s mut PeerClient<W>,
    link: Link<W>,
    input: S,
) -> impl Stream<Item = Answer<W>> + Send + use<'s, W, S>
where
    W: World,
    S: Stream<Item = AppendEntriesRequest<C<W>>> + OptionalSend + Unpin + 'static,
{
    let sent = Arc::new(Sent::default());
    let writer = write(client, link.sender, input, sent.clone());
    let session = Session {
        client,
        receiver: link.receiver,
        writer: Some(writer),
        sender: None,
        sent,
        last_answer_ms: 0,
        alarm: Alarm::default(),
    };
    futures_util::stream::unfold(Some(session), |session| async move {
        let mut session = session?;
        let Some(answer) = session.next().await else {
            session.give_back();
            return None;
        };
        let goes_on = matches!(answer, Ok(Ok(_)));
        Some((answer, goes_on.then_some(session)))
    })
}

fn write<W, S>(client: &PeerClient<W>, mut to: SenderOf<W>, input: S, sent: Arc<Sent>) -> Writer<W>
where
    W: World,
    S: Stream<Item = AppendEntriesRequest<C<W>>> + OptionalSend + Unpin + 'static,
{
    let (shared, peer, group) = (client.shared.clone(), client.peer, client.shared.options.group);
    let index = |id: Option<LogId>| id.map_or(LogIndex(0), |id| log_index(id.index));
    Box::pin(async move {
        // Of what this session has sent: the last entry, the last large one, and the last commit.
        let [mut last_entry, mut last_large, mut last_commit] = [None::<LogId>; 3];
        let mut input = input.fuse();
        let mut next = input.next().await;
        while let Some(request) = next.take() {
            let (vote, prev, commit) = (request.vote, request.prev_log_id, request.leader_commit);
            let is_commit =
                request.entries.is_empty() && last_entry.is_some() && prev == last_entry;
            if is_commit && last_large <= last_commit {
                let needed = pin!(shared.commits.needed(peer, index(last_commit)));
                if let Either::Right((Some(later), _)) = select(needed, input.next()).await {
                    next = Some(later);
                    continue;
                }
            }
            let message = if is_commit {
                Message::Commit { vote, prev, commit }.encode(group)
            } else {
                let ids = |entry: &Entry| entry.log_id;
                let last = request.entries.last().map(ids);
                last_entry = last.or(last_entry);
                last_large =
                    request.entries.iter().rfind(|one| is_large(one)).map(ids).or(last_large);
                let at_ms = shared.runtime.elapsed().as_millis() as u64;
                lock(&sent.0).push_back(Request { last: last.or(prev), at_ms });
                append_message::<W>(request).encode(group)
            };
            last_commit = commit;
            to.send(message).await?;
            next = input.next().await;
        }
        Ok(to)
    })
}

fn is_large(entry: &Entry) -> bool {
    let EntryPayload::Normal(data) = &entry.payload else { return false };
    data.batch().len() > SMALL_ENTRY_BYTES_MAX
}

impl<W: World> Session<'_, W> {
    fn outstanding(&self) -> bool {
        !lock(&self.sent.0).is_empty()
    }

    /// Leaves the stream to the client's next session.
    fn give_back(self) {
        let group = self.client.shared.options.group;
        let link = self.sender.map(|sender| Link { sender, receiver: self.receiver, group });
        self.client.keep(link);
    }

    /// The next answer; `None` when all was sent and answered.
    async fn next(&mut self) -> Option<Answer<W>> {
        loop {
            if self.sender.is_some() && !self.outstanding() {
                return None;
            }
            match self.step().await {
                Step::WriterEnded => {}
                Step::Answer(Ok(message)) => {
                    let Some(request) = lock(&self.sent.0).pop_front() else {
                        let error = crate::net::link::unexpected(&message);
                        return Some(Err(unreachable::<W>(&error)));
                    };
                    let (now_ms, lease_ms) = (self.now_ms(), self.lease_ms());
                    self.last_answer_ms = now_ms;
                    let answer = append_result::<W>(message);
                    match &answer {
                        Ok(Ok(last)) if self.sent.makes_stale(&request, last, now_ms, lease_ms) => {
                        }
                        _ => return Some(answer),
                    }
                }
                Step::Answer(Err(error)) => return Some(Err(unreachable::<W>(&error))),
                Step::Looked if self.is_silent() => {
                    return Some(Err(unreachable::<W>(&timed_out(
                        "waiting for an append response",
                    ))));
                }
                Step::Looked => {}
            }
        }
    }

    fn now_ms(&self) -> u64 {
        self.client.shared.runtime.elapsed().as_millis() as u64
    }

    fn lease_ms(&self) -> u64 {
        self.client.shared.options.election_timeout_ms_min
    }

    fn is_silent(&self) -> bool {
        let Some(sent_ms) = lock(&self.sent.0).back().map(|newest| newest.at_ms) else {
            return false;
        };
        let idle_ms = self.now_ms().saturating_sub(sent_ms.max(self.last_answer_ms));
        idle_ms >= self.client.shared.options.stream_idle_ms_max
    }

    /// Waits until one of the halves moved, or it is time to look for silence.
    async fn step(&mut self) -> Step {
        let shared = self.client.shared.clone();
        let idle = Duration::from_millis(shared.options.stream_idle_ms_max);
        let mut look = pin!(self.alarm.sleep(&*shared.runtime, idle));
        let (writer, sender) = (&mut self.writer, &mut self.sender);
        let mut answer = pin!(receive(&mut self.receiver, shared.options.group));
        std::future::poll_fn(move |cx| {
            // What is there already is older than what would be sent now.
            if let Poll::Ready(message) = answer.as_mut().poll(cx) {
                return Poll::Ready(Step::Answer(message));
            }
            if let Some(running) = writer
                && let Poll::Ready(ended) = running.as_mut().poll(cx)
            {
                *writer = None;
                return Poll::Ready(match ended {
                    Ok(whole) => {
                        *sender = Some(whole);
                        Step::WriterEnded
                    }
                    Err(error) => Step::Answer(Err(error)),
                });
            }
            look.as_mut().poll(cx).map(|()| Step::Looked)
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use openraft::vote::RaftLeaderId;

    use super::*;
    use crate::raft::types::LeaderId;

    #[test]
    fn seed_19150_a_late_answer_counts_for_no_later_request() {
        let at = |index| Some(LogId::new(LeaderId::new(1, 1), index));
        let request = |last, at_ms| Request { last, at_ms };
        let (first, lease_ms) = (request(at(5), 1000), 500);
        let sent = Sent::default();
        assert!(!sent.makes_stale(&first, &at(5), 9000, lease_ms), "nothing else will tell it");
        lock(&sent.0).push_back(request(at(6), 8000));
        assert!(!sent.makes_stale(&first, &at(5), 9000, lease_ms), "it is of other entries");
        lock(&sent.0).push_front(request(at(5), 7000));
        assert!(sent.makes_stale(&first, &at(5), 9000, lease_ms));
        assert!(!sent.makes_stale(&first, &at(5), 1499, lease_ms), "nobody else can lead yet");
    }
}
