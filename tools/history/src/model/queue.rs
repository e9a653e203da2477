//! A queue of the oracle: its messages by position, and what time does to them.
//!
//! Not here: commands (`commands.rs`).

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::rc::Rc;

use bessemer_model::{
    Extras, MessageId, Millis, OrderingKey, QueueName, QueueSettings, Rejection, ReservationId,
};

/// When the reservation of a task ends: with the task, and at no time.
pub const ENDLESS: Millis = Millis(u64::MAX);

/// A reservation, and every id that was told of it: each is valid, the newest is the last.
#[derive(Clone, Debug)]
pub struct Hold {
    pub until: Millis,
    pub ids: Vec<ReservationId>,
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
}

impl Message {
    /// What counts towards quotas.
    pub(super) fn bytes(&self) -> u64 {
        (self.body.len() + self.extras.bytes()) as u64
    }

    /// When time changes it next. Who holds a message may keep it beyond its life.
    fn due(&self) -> Millis {
        let comes = || self.delayed.map_or(self.expires_at, |until| until.min(self.expires_at));
        self.held.as_ref().map_or_else(comes, |held| held.until)
    }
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
    /// Positions of what can be reserved: neither held nor delayed, and the oldest of its key.
    pub(super) free: BTreeSet<u64>,
    /// Positions of messages that came from another queue; all others are where their ids say.
    pub(super) moved: BTreeMap<MessageId, u64>,
    /// When time may change which message.
    pub(super) timers: BinaryHeap<Reverse<(Millis, u64)>>,
}

impl Queue {
    /// What can be reserved, oldest first, with positions.
    pub fn ready(&self) -> impl Iterator<Item = (u64, &Message)> {
        self.free.iter().map(|position| (*position, &self.messages[position]))
    }

    /// Says anew whether the message at `position`, if any, can be reserved.
    fn sort(&mut self, position: u64) {
        let is_free = self.messages.get(&position).is_some_and(|message| {
            let line = message.key.as_ref().map(|key| &self.lines[key]);
            let waits = line.is_some_and(|line| line.first() != Some(&position));
            message.held.is_none() && message.delayed.is_none() && !waits
        });
        match is_free {
            true => self.free.insert(position),
            false => self.free.remove(&position),
        };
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
        self.timers.push(Reverse((message.due(), position)));
        self.messages.insert(position, message);
        self.sort(position);
    }

    pub(super) fn remove(&mut self, position: u64) -> Option<Message> {
        let message = self.messages.remove(&position)?;
        self.sort(position);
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
        change(message);
        self.timers.push(Reverse((message.due(), position)));
        self.sort(position);
    }

    /// Ends reservations, delays and lives that are over. Returns when each was.
    pub(super) fn settle(&mut self, now: Millis) -> Vec<Millis> {
        let mut settled = Vec::new();
        while self.timers.peek().is_some_and(|Reverse((due, _))| *due <= now)
            && let Some(Reverse((due, position))) = self.timers.pop()
        {
            // It may have changed since the timer was set.
            let Some(message) = self.messages.get_mut(&position) else { continue };
            if message.due() != due {
                continue;
            }
            settled.push(due);
            (message.held, message.delayed) = (None, None);
            match message.expires_at <= now {
                true => drop(self.remove(position)),
                false => self.change(position, |_| {}),
            }
        }
        settled
    }
}
