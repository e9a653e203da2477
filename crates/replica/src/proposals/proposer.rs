//! This node's lane: requests that wait for a place in it, and parts that wait to be applied.
//!
//! Not here: the way to the leader (`lane.rs`), what a request says.
//! Invariants: a request has a place (its part a number) or none, never in between; parts are
//! numbered from 1 without gaps within a boot; a part stays outstanding until this node has
//! applied it; callers of one part are answered in the order of its requests.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bessemer_engine::entry::join_part;
use bessemer_engine::{PartResult, PartTold};
use bessemer_model::limits::COMMAND_BYTES_MAX;
use bessemer_model::{BootCount, Failure, LaneSeq, NodeId, NotDone, Outcome, ProjectId};
use bessemer_seam::mutants::{self, Mutant};
use bytes::Bytes;
use futures_channel::oneshot;

use crate::event::{Event, lock};
use crate::options::ReplicaOptions;
use crate::proposals::pace::{Pace, Post};

pub(crate) type Answer = Result<Outcome, Failure>;

/// Bytes a project may add to a part before the next project's turn (deficit round robin).
const TURN_BYTES: usize = 4 << 10;
/// A request that finds a message costs as much as one that brings so many bytes: a reserve of a hundred messages is
/// soon asked for, and takes as long as a post of them.
const MESSAGE_BYTES: usize = 1 << 10;

/// Fewer bytes are few: it is worth a moment to take more along.
pub(crate) const GATHER_BYTES: usize = 64 << 10;

/// Bulk requests get no new part while this many bytes of them are in flight: one package chunk.
const BULK_BYTES_MAX: usize = 256 << 10;
/// Bulk requests wait for at most this many parts of other requests, so that uploads always finish.
const BULK_YIELDS_MAX: u32 = 8;

/// An election takes less than this many times `leaderless_ms_max`.
const UNKNOWN_TIMES: u32 = 3;

const OPEN: u8 = 0;
const SEQUENCED: u8 = 1;
const WITHDRAWN: u8 = 2;

/// A caller's end of its request.
pub(crate) struct Ticket {
    place: Arc<AtomicU8>,
    pub answer: oneshot::Receiver<Answer>,
}

impl Ticket {
    /// Gives up. True when the request had no place yet, and now never gets one.
    pub fn withdraw(&self) -> bool {
        let swap = self.place.compare_exchange(OPEN, WITHDRAWN, Ordering::SeqCst, Ordering::SeqCst);
        swap.is_ok()
    }
}

/// How many a request has to do with.
#[derive(Clone, Copy, Default)]
pub(crate) struct Messages {
    /// All that it finds or changes, about.
    pub found: usize,
    /// Those of them that it brings.
    pub posted: usize,
    /// Bulk data. It yields to all other requests, also to later ones of its project.
    pub is_bulk: bool,
    /// A lease renewal. It overtakes the waiting requests of its project, and is not refused because
    /// of them.
    pub is_urgent: bool,
}

struct Pending {
    request: Vec<u8>,
    /// What it takes to apply it: its bytes, or those of the messages that it finds.
    cost: usize,
    posted: u32,
    is_urgent: bool,
    place: Arc<AtomicU8>,
    answer: oneshot::Sender<Answer>,
}

impl Post for Pending {
    fn messages(&self) -> u32 {
        let is_awaited = self.place.load(Ordering::SeqCst) == OPEN && !self.answer.is_canceled();
        if is_awaited { self.posted } else { 0 }
    }

    fn bytes(&self) -> usize {
        self.request.len()
    }
}

/// A part that has its number and is not applied here yet.
struct Outstanding {
    seq: u64,
    part: Bytes,
    /// The sum of the costs of its requests.
    cost: usize,
    is_bulk: bool,
    /// `None` once the callers were told that the outcome is unknown.
    answers: Option<Vec<oneshot::Sender<Answer>>>,
}

/// What one project has open.
#[derive(Default)]
struct Open {
    queue: VecDeque<Pending>,
    bytes: usize,
    /// Bytes it may still take of its turn; a request above a turn saves for several.
    credit: usize,
}

#[derive(Default)]
struct State {
    open: BTreeMap<ProjectId, Open>,
    /// Projects with something open, each once; the front is served next.
    turns: VecDeque<ProjectId>,
    /// Posts that wait for a rate limit, and how many it refused.
    pace: Pace<Pending>,
    rate_limited: u64,
    /// Bulk requests, oldest first, and how many parts have overtaken the first.
    bulk: VecDeque<(ProjectId, Pending)>,
    bulk_yields: u32,
    /// With those that wait.
    open_requests: usize,
    open_bytes: usize,
    outstanding: VecDeque<Outstanding>,
    last_seq: u64,
    /// The engine said that a part is missing before one of ours.
    gap: bool,
    /// When a part of ours was last applied here, by the node's elapsed time.
    progress_at: Duration,
    /// Since when this node has no way to a leader; `None` while it has one.
    leaderless_since: Option<Duration>,
}

impl State {
    /// The cost of the outstanding parts of bulk requests, or of the others.
    fn in_flight(&self, is_bulk: bool) -> usize {
        self.outstanding.iter().filter(|part| part.is_bulk == is_bulk).map(|part| part.cost).sum()
    }

    /// How many bulk requests of `project` wait, and their bytes.
    fn bulk_of(&self, project: &ProjectId) -> (usize, usize) {
        let own = self.bulk.iter().filter(|(owner, _)| owner == project);
        own.fold((0, 0), |(count, bytes), (_, pending)| (count + 1, bytes + pending.request.len()))
    }

    fn add_open(&mut self, project: ProjectId, pending: Pending) {
        let open = self.open.entry(project.clone()).or_default();
        open.bytes += pending.request.len();
        if pending.is_urgent {
            let behind = open.queue.partition_point(|waiting| waiting.is_urgent);
            open.queue.insert(behind, pending);
        } else {
            open.queue.push_back(pending);
        }
        if open.queue.len() == 1 {
            self.turns.push_back(project);
        }
    }

    fn open_due(&mut self, now: Duration) {
        for (project, pending) in self.pace.take_due(now) {
            // Its client has gone: it would else be posted long after anybody's patience.
            if pending.answer.is_canceled() {
                pending.place.store(WITHDRAWN, Ordering::SeqCst);
            }
            self.add_open(project, pending);
        }
    }
}

pub(crate) struct Proposer {
    node: NodeId,
    boot: BootCount,
    requests_max: usize,
    bytes_max: usize,
    part_bytes_max: usize,
    window_parts: usize,
    window_bytes: usize,
    leaderless_max: Duration,
    state: Mutex<State>,
    /// Notified when there is something for the lane task to do.
    pub event: Event,
}

impl Proposer {
    pub fn new(options: &ReplicaOptions, now: Duration) -> Proposer {
        let pace = Pace::new(options.project_posts_per_s_max);
        let leaderless_since = Some(now);
        Proposer {
            node: options.node,
            boot: options.boot,
            requests_max: options.open_requests_max,
            bytes_max: options.open_bytes_max,
            part_bytes_max: options.entry_bytes_max,
            window_parts: options.lane_parts_max,
            window_bytes: options.lane_bytes_max,
            leaderless_max: Duration::from_millis(options.leaderless_ms_max),
            state: Mutex::new(State { pace, leaderless_since, ..State::default() }),
            event: Event::default(),
        }
    }

    /// Queues an encoded request. Refused with `Overloaded` when the queue is full, or half full
    /// with this project's requests, and with `NoLeader` when there has been no way to a leader
    /// for too long, and with `RateLimited`.
    pub fn queue(
        &self,
        project: ProjectId,
        request: Vec<u8>,
        messages: Messages,
        now: Duration,
    ) -> Result<Ticket, NotDone> {
        let (sender, answer) = oneshot::channel();
        let place = Arc::new(AtomicU8::new(OPEN));
        {
            let mut state = lock(&self.state);
            if self.is_leaderless(&state, now) {
                return Err(NotDone::NoLeader);
            }
            let bytes = request.len();
            let state = &mut *state;
            let full = state.open_requests >= self.requests_max
                || state.open_bytes + bytes > self.bytes_max;
            let open = state.open.get(&project);
            let open = open.map_or((0, 0), |open| (open.queue.len(), open.bytes));
            let bulk = if messages.is_bulk { state.bulk_of(&project) } else { (0, 0) };
            // Posts that wait are not in the way of what empties their queue.
            let is_paced = messages.posted > 0 && state.pace.applies_to(&project);
            if is_paced && state.pace.is_over_limit(&project, now) {
                state.rate_limited += 1;
                return Err(NotDone::RateLimited);
            }
            let pace = is_paced.then_some(&mut state.pace);
            let held = pace.as_ref().map_or(bulk, |pace| pace.held(&project));
            let (own_requests, own_bytes) = (open.0 + held.0, open.1 + held.1);
            let too_many = own_requests >= self.requests_max.div_ceil(2)
                || (own_requests > 0 && own_bytes + bytes > self.bytes_max / 2);
            if (full && !is_own(&project)) || (too_many && !messages.is_urgent) {
                return Err(NotDone::Overloaded);
            }
            state.open_requests += 1;
            state.open_bytes += bytes;
            let cost =
                bytes.max(messages.found.saturating_mul(MESSAGE_BYTES).min(COMMAND_BYTES_MAX));
            let posted = u32::try_from(messages.posted).unwrap_or(u32::MAX);
            let place = place.clone();
            let is_urgent = messages.is_urgent;
            let pending = Pending { request, cost, posted, is_urgent, place, answer: sender };
            match pace {
                Some(pace) => pace.hold(project, pending),
                None if messages.is_bulk => state.bulk.push_back((project, pending)),
                None => state.add_open(project, pending),
            }
            state.open_due(now);
        }
        self.event.notify();
        Ok(Ticket { place, answer })
    }

    /// Lets the posts go on that have waited long enough. Tells when the next one has; `None` when
    /// none waits.
    pub fn admit_paced(&self, now: Duration) -> Option<Duration> {
        let mut state = lock(&self.state);
        state.open_due(now);
        state.pace.next_due()
    }

    /// Sets a project's rate limit in messages per second; 0 removes it.
    pub fn set_rate_limit(&self, project: ProjectId, per_s: u64) {
        lock(&self.state).pace.set_limit(project, per_s);
        self.event.notify();
    }

    /// Counts messages that a project posted through another node against its rate limit.
    pub fn charge_rate_limit(&self, project: &ProjectId, messages: u64, now: Duration) {
        lock(&self.state).pace.charge(project, messages, now);
    }

    pub fn rate_limited_projects(&self) -> Vec<ProjectId> {
        lock(&self.state).pace.limited()
    }

    /// Requests refused with `RateLimited` since this node started.
    pub fn rate_limited(&self) -> u64 {
        lock(&self.state).rate_limited
    }

    fn is_leaderless(&self, state: &State, now: Duration) -> bool {
        state.leaderless_since.is_some_and(|since| now.saturating_sub(since) >= self.leaderless_max)
    }

    /// The lane task says whether there is a way to a leader. Without one for too long, all that
    /// has no place fails; after `UNKNOWN_TIMES` as long, the outcome of the rest is unknown.
    pub fn set_reachable(&self, reachable: bool, now: Duration) {
        let failed = {
            let mut state = lock(&self.state);
            if reachable {
                state.leaderless_since = None;
                return;
            }
            state.leaderless_since.get_or_insert(now);
            if !self.is_leaderless(&state, now) { return } else { take_open(&mut state) }
        };
        fail(failed, NotDone::NoLeader);
        self.give_up_answers(now);
    }

    fn give_up_answers(&self, now: Duration) {
        let mut state = lock(&self.state);
        let hopeless = self.leaderless_max * UNKNOWN_TIMES;
        let since = state.leaderless_since.unwrap_or(now);
        if now.saturating_sub(since) < hopeless {
            return;
        }
        let given_up: Vec<_> =
            state.outstanding.iter_mut().filter_map(|part| part.answers.take()).collect();
        drop(state);
        for answer in given_up.into_iter().flatten() {
            // A caller whose patience ended is gone.
            let _ = answer.send(Err(Failure::Unknown));
        }
    }

    /// A leader became known: the way to it gets its time, however long there was none.
    pub fn leader_known(&self, now: Duration) {
        let mut state = lock(&self.state);
        if state.leaderless_since.is_some() {
            state.leaderless_since = Some(now);
        }
    }

    /// Fails everything that has no place.
    pub fn refuse_open(&self, why: NotDone) {
        let failed = take_open(&mut lock(&self.state));
        fail(failed, why);
    }

    /// Numbers one more part, when something is open and the window has room.
    pub fn pack(&self) -> Option<(u64, Bytes)> {
        let mut state = lock(&self.state);
        if state.outstanding.len() >= self.window_parts {
            return None;
        }
        let mut taken = Taken::default();
        if state.bulk_yields >= BULK_YIELDS_MAX || state.turns.is_empty() {
            taken = take_bulk(&mut state, self.part_bytes_max);
        }
        let is_bulk = !taken.requests.is_empty();
        if !is_bulk && state.in_flight(false) < self.window_bytes {
            taken = take_turns(&mut state, self.part_bytes_max);
        }
        let Taken { requests, answers, cost } = taken;
        if requests.is_empty() {
            return None;
        }
        let has_yielded = !is_bulk && !state.bulk.is_empty();
        state.bulk_yields = if has_yielded { state.bulk_yields.saturating_add(1) } else { 0 };
        state.last_seq += 1;
        let seq = state.last_seq;
        let lane = LaneSeq { node: self.node, boot: self.boot, seq };
        let part = Bytes::from(join_part(Some(lane), &requests));
        let outstanding =
            Outstanding { seq, part: part.clone(), cost, is_bulk, answers: Some(answers) };
        state.outstanding.push_back(outstanding);
        Some((seq, part))
    }

    /// The first outstanding part after number `after`.
    pub fn outstanding_after(&self, after: u64) -> Option<(u64, Bytes)> {
        let state = lock(&self.state);
        let first = state.outstanding.front()?.seq;
        let place = usize::try_from((after + 1).saturating_sub(first)).ok()?;
        state.outstanding.get(place).map(|found| (found.seq, found.part.clone()))
    }

    /// Whether everything outstanding is to be sent again: a part is missing, or nothing of ours
    /// was applied since `sent_at` for `silence`.
    pub fn resend_due(&self, sent_at: Duration, now: Duration, silence: Duration) -> bool {
        let mut state = lock(&self.state);
        if state.outstanding.is_empty() {
            state.gap = false;
            return false;
        }
        let since = state.progress_at.max(sent_at);
        std::mem::take(&mut state.gap) || now.saturating_sub(since) >= silence
    }

    /// Whether the next part had better wait for others that are ready: it is small.
    pub fn gathers(&self) -> bool {
        let state = lock(&self.state);
        !state.open.is_empty() && state.open_bytes < GATHER_BYTES
    }

    /// Whether every part that has a number is applied here.
    pub fn is_settled(&self) -> bool {
        lock(&self.state).outstanding.is_empty()
    }

    /// True while requests wait for a place or parts to be applied.
    pub fn busy(&self) -> bool {
        let state = lock(&self.state);
        state.open_requests > 0 || !state.outstanding.is_empty()
    }

    /// Takes what the engine said of parts applied here, in log order.
    pub fn told(&self, told: Vec<PartTold>, now: Duration) {
        let mut answered = Vec::new();
        let mut any = false;
        {
            let mut state = lock(&self.state);
            for told in told {
                let Some(lane) = told.lane else { continue };
                if lane.node != self.node || lane.boot != self.boot {
                    continue;
                }
                any = true;
                match told.result {
                    PartResult::Fresh(results) => {
                        state.progress_at = now;
                        let Some(done) = settle(&mut state, lane.seq) else { continue };
                        answered.push((done.answers, results));
                    }
                    PartResult::Gap { .. } => state.gap = true,
                    // It was applied before, and answered then.
                    PartResult::Duplicate | PartResult::OldBoot { .. } => {}
                }
            }
            // Otherwise the lane task has nothing to send.
            any &= state.gap || state.open_requests > 0;
        }
        for (answers, results) in answered {
            let Some(answers) = answers else { continue };
            assert_eq!(answers.len(), results.len(), "every request of a part has one result");
            for (answer, result) in answers.into_iter().zip(results) {
                // A caller whose patience ended is gone.
                let _ = answer.send(result.map_err(Failure::Rejected));
            }
        }
        if any {
            self.event.notify();
        }
    }

    /// A snapshot holds the lane up to `lane`: what was applied inside it has unknown outcomes.
    pub fn skipped_to(&self, lane: Option<(BootCount, u64)>) {
        let Some((boot, last)) = lane else { return };
        if boot != self.boot {
            return;
        }
        let mut unknown = Vec::new();
        {
            let mut state = lock(&self.state);
            while state.outstanding.front().is_some_and(|first| first.seq <= last) {
                let seq = state.outstanding[0].seq;
                unknown.extend(settle(&mut state, seq));
            }
        }
        let lies = mutants::on(Mutant::SkippedToldAsNotDone);
        let failure = if lies { Failure::NotDone(NotDone::NoLeader) } else { Failure::Unknown };
        for answer in unknown.into_iter().filter_map(|part| part.answers).flatten() {
            let _ = answer.send(Err(failure.clone()));
        }
        self.event.notify();
    }
}

/// What goes into a part.
#[derive(Default)]
struct Taken {
    requests: Vec<Vec<u8>>,
    answers: Vec<oneshot::Sender<Answer>>,
    cost: usize,
}

impl Taken {
    /// Gives `pending` its place; false if it was withdrawn.
    fn add(&mut self, pending: Pending) -> bool {
        let swap = (Ordering::SeqCst, Ordering::SeqCst);
        let is_placed = pending.place.compare_exchange(OPEN, SEQUENCED, swap.0, swap.1).is_ok();
        if is_placed {
            self.cost += pending.cost;
            self.requests.push(pending.request);
            self.answers.push(pending.answer);
        }
        is_placed
    }
}

/// Takes the oldest bulk requests, up to the size of a part; none while enough are in flight.
fn take_bulk(state: &mut State, part_bytes_max: usize) -> Taken {
    let mut taken = Taken::default();
    if state.in_flight(true) >= BULK_BYTES_MAX {
        return taken;
    }
    while let Some((_, next)) = state.bulk.front()
        && (taken.cost == 0 || taken.cost + next.cost <= part_bytes_max)
    {
        let (_, pending) = state.bulk.pop_front().expect("it was just seen");
        state.open_bytes -= pending.request.len();
        state.open_requests -= 1;
        taken.add(pending);
    }
    taken
}

/// Takes open requests, one project after the other by bytes, up to the size of a part.
fn take_turns(state: &mut State, part_bytes_max: usize) -> Taken {
    let (mut taken, mut is_full) = (Taken::default(), false);
    while !is_full && let Some(project) = state.turns.pop_front() {
        is_full = take_turn(state, &project, part_bytes_max, &mut taken);
        if state.open[&project].queue.is_empty() {
            state.open.remove(&project);
        } else if is_full {
            state.turns.push_front(project);
        } else {
            state.turns.push_back(project);
        }
    }
    taken
}

/// Takes what `project` may add in one turn. Tells whether the part is full.
fn take_turn(
    state: &mut State,
    project: &ProjectId,
    part_bytes_max: usize,
    taken: &mut Taken,
) -> bool {
    let open = state.open.get_mut(project).expect("a project with a turn has a queue");
    open.credit += TURN_BYTES;
    while let Some(pending) = open.queue.front() {
        let cost = pending.cost;
        // One that was withdrawn costs nothing.
        if pending.place.load(Ordering::SeqCst) == OPEN {
            if cost > open.credit {
                break;
            }
            if taken.cost > 0 && taken.cost + cost > part_bytes_max {
                open.credit -= TURN_BYTES.min(open.credit);
                return true;
            }
        }
        let pending = open.queue.pop_front().expect("it was just seen");
        open.bytes -= pending.request.len();
        state.open_bytes -= pending.request.len();
        state.open_requests -= 1;
        if taken.add(pending) {
            open.credit -= cost;
        }
    }
    false
}

/// Takes the part `seq` out; it is the oldest outstanding one, since the engine applies a lane in
/// order and tells each number once.
fn settle(state: &mut State, seq: u64) -> Option<Outstanding> {
    let first = state.outstanding.front()?;
    assert_eq!(first.seq, seq, "parts of a lane are applied in order, each once");
    state.outstanding.pop_front()
}

/// Whether a request comes from the cluster itself. Those are few, and pass a full queue.
fn is_own(project: &ProjectId) -> bool {
    project.as_str().is_empty()
}

fn take_open(state: &mut State) -> Vec<Pending> {
    state.turns.clear();
    state.open_requests = 0;
    state.open_bytes = 0;
    let open = std::mem::take(&mut state.open).into_values().flat_map(|open| open.queue);
    let open = open.chain(state.bulk.drain(..).map(|(_, pending)| pending));
    open.chain(state.pace.take_all()).collect()
}

fn fail(pending: Vec<Pending>, why: NotDone) {
    for pending in pending {
        let _ = pending.answer.send(Err(Failure::NotDone(why)));
    }
}

#[cfg(test)]
#[path = "proposer_tests.rs"]
mod tests;
