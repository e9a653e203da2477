//! A queue of the oracle: its messages by position, and what time does to them.
//!
//! Not here: commands (`commands.rs`).

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::rc::Rc;

use bessemer_model::{
    Extras, KickFrom, Labels, MessageId, Millis, NewMessage, OrderingKey, Priority, QueueName,
    QueueSettings, Rejection, ReservationId,
};

use super::moves::Move;

/// When the reservation of a task ends: with the task, and at no time.
pub const ENDLESS: Millis = Millis(u64::MAX);

/// Orders ready messages: the priority, the place among those of that priority, and the position.
pub type Rank = (Priority, (u64, u64), u64);

/// A reservation, and every id that was told of it; the newest is the last.
#[derive(Clone, Debug)]
pub struct Hold {
    pub until: Millis,
    pub ids: Vec<ReservationId>,
    /// Ids up to this touch number are valid. Above 0 the reservation cannot be undone.
    pub touch: u16,
}

impl Hold {
    pub(super) fn accepts(&self, id: ReservationId) -> bool {
        self.ids.contains(&id) && id.touch() <= self.touch
    }
}

#[derive(Clone, Debug)]
pub struct Message {
    pub id: MessageId,
    pub body: Rc<[u8]>,
    pub extras: Extras,
    pub key: Option<OrderingKey>,
    pub reserved_count: u32,
    pub expires_at: Millis,
    pub delayed: Option<Millis>,
    pub held: Option<Hold>,
    pub priority: Priority,
    pub time_to_run: Option<Millis>,
    pub never_expires: bool,
    pub labels: Option<Box<Labels>>,
    /// Its place in the order of burials.
    pub buried: Option<u64>,
    /// The last of its reservations in this queue that has ended, other than by an undo.
    pub latest: Option<Hold>,
    /// When it was last reserved, if that was by an SQS receive.
    pub received_at: Option<Millis>,
    /// The queue that dead-lettered it.
    pub origin: Option<QueueName>,
    /// Its last reservation in this queue has ended, other than by an undo.
    pub is_returned: bool,
    /// While it is ready after a rotation: the position that it went behind, and its turn there.
    pub turn: Option<(u64, u64)>,
    /// When a task first failed for it, since it arrived or was last buried.
    pub failing_since: Option<Millis>,
}

impl Message {
    /// Without a delay or an expiration.
    pub(super) fn new(id: MessageId, new: NewMessage) -> Message {
        Message {
            id,
            body: new.body.into(),
            extras: new.extras,
            key: new.ordering_key,
            reserved_count: 0,
            expires_at: Millis::NEVER,
            delayed: None,
            held: None,
            priority: new.options.priority,
            time_to_run: new.options.time_to_run,
            never_expires: new.options.never_expires,
            labels: new.options.labels,
            buried: None,
            latest: None,
            received_at: None,
            origin: None,
            is_returned: false,
            turn: None,
            failing_since: None,
        }
    }

    /// Neither reserved, delayed nor buried. It may still wait behind another of its key.
    pub fn is_free(&self) -> bool {
        self.held.is_none() && self.delayed.is_none() && self.buried.is_none()
    }

    pub fn rank(&self, position: u64) -> Rank {
        (self.priority, self.turn.unwrap_or((position, 0)), position)
    }

    pub(super) fn end_hold(&mut self) {
        self.is_returned |= self.held.is_some();
        self.latest = self.held.take().or(self.latest.take());
    }

    /// The reservation of a task has no deadline.
    pub(super) fn move_deadline(&mut self, until: Millis) {
        if let Some(hold) = self.held.as_mut().filter(|hold| hold.until != ENDLESS) {
            hold.until = until;
        }
    }

    /// What counts towards quotas.
    pub(super) fn bytes(&self) -> u64 {
        (self.body.len() + self.extras.bytes()) as u64
    }

    /// When and how time changes it next. Who holds a message may keep it beyond its life.
    fn due(&self) -> (Millis, Timer) {
        let expiry = (self.expires_at, Timer::Expiry);
        match (&self.held, self.delayed) {
            _ if self.buried.is_some() => (Millis::NEVER, Timer::Expiry),
            (Some(held), _) => (held.until, Timer::Lapse),
            (None, Some(until)) => expiry.min((until, Timer::Delay)),
            (None, None) => expiry,
        }
    }
}

/// In the order in which those of one millisecond fire.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Timer {
    Lapse,
    Delay,
    Expiry,
}

/// What decides where a returned message goes (the exception of P2).
#[derive(Clone, Debug, Default)]
pub(super) struct Rotation {
    /// The largest position that was ever added.
    youngest: u64,
    /// The largest position that has been ready; `None` while the queue cannot rotate.
    back: Option<u64>,
    turns: u64,
}

/// A deduplication id, with the ordering key if that is its scope.
pub(super) type DeduplicationKey = (Option<OrderingKey>, Box<str>);

/// What a receive with an attempt id gave.
#[derive(Clone, Debug)]
pub(super) struct Attempt {
    pub until: Millis,
    /// Positions, reservations and deadlines.
    pub held: Vec<(u64, ReservationId, Millis)>,
}

#[derive(Clone, Debug, Default)]
pub struct Queue {
    pub settings: QueueSettings,
    /// By position: smaller is older.
    pub messages: BTreeMap<u64, Message>,
    /// Of all bodies.
    pub bytes: u64,
    /// Messages that ever came in.
    pub total: u64,
    /// Positions of messages with an ordering key, by key.
    pub lines: BTreeMap<OrderingKey, BTreeSet<u64>>,
    /// What can be reserved, in order: it is free, and the oldest of its key.
    pub(super) free: BTreeSet<Rank>,
    pub(super) rotation: Rotation,
    /// The time up to which its timers have fired.
    pub(super) now: Millis,
    /// The first message of each deduplication id, and the end of its window.
    pub(super) deduplicated: BTreeMap<DeduplicationKey, (MessageId, Millis)>,
    pub(super) attempts: BTreeMap<Box<str>, Attempt>,
    /// Oldest first.
    pub(super) moves: Vec<Move>,
    /// Positions of messages that came from another queue; all others are where their ids say.
    pub(super) moved: BTreeMap<MessageId, u64>,
    /// When time may change which message.
    pub(super) timers: BinaryHeap<Reverse<((Millis, Timer), u64)>>,
}

impl Queue {
    /// What can be reserved unless the queue is paused, in order, with positions.
    pub fn ready(&self) -> impl Iterator<Item = (u64, &Message)> {
        self.free.iter().map(|(_, _, position)| (*position, &self.messages[position]))
    }

    /// The message that a reserve gives or dead-letters first.
    pub fn deliverable(&self, now: Millis) -> Option<(u64, &Message)> {
        self.ready().next().filter(|_| !self.settings.options.is_paused(now))
    }

    /// Whether no older message has the key of the one at `position`.
    pub fn is_head(&self, position: u64) -> bool {
        let key = self.messages[&position].key.as_ref();
        key.is_none_or(|key| self.lines[key].first() == Some(&position))
    }

    /// The message that continues a run after the one at `position`.
    pub(super) fn follower(&self, position: u64) -> Option<(u64, &Message)> {
        let line = &self.lines[self.messages[&position].key.as_ref()?];
        let next = *line.range(position + 1..).next()?;
        let message = &self.messages[&next];
        (message.is_free() && self.moves_to(message).is_none()).then_some((next, message))
    }

    /// What an earlier receive with this attempt id gave, if all of it is still held under it.
    pub(super) fn repeatable(&self, id: &str, now: Millis) -> Option<&Attempt> {
        let attempt = self.attempts.get(id).filter(|attempt| now < attempt.until)?;
        let is_unchanged = attempt.held.iter().all(|(position, reservation, until)| {
            let hold = self.messages.get(position).and_then(|message| message.held.as_ref());
            hold.is_some_and(|hold| hold.accepts(*reservation) && hold.until == *until)
        });
        is_unchanged.then_some(attempt)
    }

    /// Positions of the buried or the delayed messages, in the order in which they are kicked.
    pub fn kickable(&self, from: KickFrom) -> Vec<u64> {
        let ranked = self.messages.iter().filter_map(|(position, message)| match from {
            KickFrom::Buried => Some((message.buried?, *position)),
            KickFrom::Delayed => Some((message.delayed?.0, *position)),
        });
        ranked.collect::<BTreeSet<_>>().into_iter().map(|(_, position)| position).collect()
    }

    /// The timeout of a reservation of the message at `position` that specifies none.
    pub(super) fn time_to_run(&self, position: u64) -> Millis {
        self.messages[&position].time_to_run.unwrap_or(self.settings.reservation_timeout())
    }

    /// Lists the message at `position` as ready, if it has become so.
    fn sort(&mut self, position: u64) {
        let message = &self.messages[&position];
        let is_ready = message.is_free() && self.is_head(position);
        if !is_ready || self.free.contains(&message.rank(position)) {
            return;
        }
        let Some(message) = self.messages.get_mut(&position) else { return };
        let (options, rotation) = (self.settings.options, &mut self.rotation);
        let can_rotate = options.fifo || options.rotate_returned;
        rotation.back =
            can_rotate.then(|| rotation.back.unwrap_or(rotation.youngest).max(position));
        if message.is_returned && (options.rotate_returned || message.received_at.is_some()) {
            rotation.turns += 1;
            message.turn = rotation.back.map(|back| (back, rotation.turns));
        }
        self.free.insert(message.rank(position));
    }

    pub fn find(&self, id: MessageId) -> Result<(u64, &Message), Rejection> {
        let position = self.moved.get(&id).copied().or(id.sequence());
        let found = position.and_then(|position| Some((position, self.messages.get(&position)?)));
        found.filter(|found| found.1.id == id).ok_or(Rejection::MessageMissing { message: id })
    }

    /// Where a reserve moves the message instead of giving it.
    pub fn moves_to(&self, message: &Message) -> Option<&QueueName> {
        let set = self.settings.dead_letter.as_ref()?;
        (message.reserved_count >= set.max_reservations).then_some(&set.queue)
    }

    pub(super) fn add(&mut self, position: u64, message: Message) {
        if message.id.sequence() != Some(position) {
            self.moved.insert(message.id, position);
        }
        if let Some(key) = &message.key {
            self.lines.entry(key.clone()).or_default().insert(position);
        }
        self.bytes += message.bytes();
        self.total += 1;
        self.rotation.youngest = position;
        self.timers.push(Reverse((message.due(), position)));
        self.messages.insert(position, message);
        self.sort(position);
    }

    pub(super) fn remove(&mut self, position: u64) -> Option<Message> {
        let message = self.messages.remove(&position)?;
        self.free.remove(&message.rank(position));
        if let Some(line) = message.key.as_ref().and_then(|key| self.lines.get_mut(key)) {
            line.remove(&position);
            if let Some(next) = line.first().copied() {
                self.sort(next);
            }
        }
        self.bytes -= message.bytes();
        Some(message)
    }

    /// Changes a message that is there.
    pub(super) fn change(&mut self, position: u64, change: impl FnOnce(&mut Message)) {
        let Some(message) = self.messages.get_mut(&position) else { return };
        let (rank, was_held) = (message.rank(position), message.held.is_some());
        change(message);
        if !message.is_free() {
            self.free.remove(&rank);
            message.turn = None;
        }
        let is_given_back = was_held && message.held.is_none() && message.buried.is_none();
        if is_given_back && message.expires_at <= self.now {
            self.remove(position);
            return;
        }
        self.timers.push(Reverse((message.due(), position)));
        self.sort(position);
    }

    /// Ends reservations, delays and lives that are over. Returns when each was.
    pub(super) fn settle(&mut self, now: Millis) -> Vec<Millis> {
        let mut settled = Vec::new();
        self.settings.options.pause.take_if(|pause| pause.until <= now);
        while self.timers.peek().is_some_and(|Reverse((due, _))| due.0 <= now)
            && let Some(Reverse((due, position))) = self.timers.pop()
        {
            // It may have changed since the timer was set.
            let Some(message) = self.messages.get(&position) else { continue };
            if message.due() != due {
                continue;
            }
            settled.push(due.0);
            self.now = due.0;
            match due.1 {
                Timer::Lapse => self.change(position, Message::end_hold),
                Timer::Delay => self.change(position, |message| message.delayed = None),
                Timer::Expiry => drop(self.remove(position)),
            }
        }
        self.now = now;
        settled
    }
}
