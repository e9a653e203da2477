//! What the log applied, by its content, so that an operation of a client finds its request.
//!
//! Not here: judging; replaying (`oracle.rs`).
//! Names in it are unique by themselves: message ids, reservation ids, uids in bodies, and token
//! numbers in token names.

use bessemer_model::{Command, MessageId, Millis, Outcome, ReservationId, ReservedMessage};

use crate::arranged::Starts;
use crate::event::{
    Answer, Applied, Got, Op, Operation, TokenNumber, Uid, token_of_name, uid_in_body,
};
use crate::model::Told;

/// What a request, or its answer, names.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Content {
    /// A post asks for this uid.
    Uid(Uid),
    /// A post made this message.
    Posted(MessageId),
    /// A reserve gave this.
    Reserved(ReservationId),
    /// An ack of this message, under this reservation.
    Ack(MessageId, ReservationId),
    Touch(MessageId, ReservationId),
    Release(MessageId, ReservationId),
    Mint(TokenNumber),
    Revoke(TokenNumber),
}

impl Content {
    /// Its kind, and a number that few others of the kind have.
    fn number(self) -> (usize, u64) {
        match self {
            Content::Uid(uid) => (0, uid),
            Content::Posted(message) => (1, message.0),
            Content::Reserved(reservation) => (2, reservation.generation()),
            Content::Ack(message, _) => (3, message.0),
            Content::Touch(message, _) => (4, message.0),
            Content::Release(message, _) => (5, message.0),
            Content::Mint(token) => (6, token),
            Content::Revoke(token) => (7, token),
        }
    }
}

const KINDS: usize = 8;

/// Places in `History::applied`, by content.
#[derive(Clone, Debug, Default)]
pub struct AppliedIndex {
    /// By kind: in order of number, then place.
    entries: [Vec<(Content, usize)>; KINDS],
    starts: [Starts; KINDS],
    /// Reservations that were taken back uncounted, since nobody was told of them: by message, then
    /// generation.
    undone: Vec<(MessageId, u64)>,
}

impl AppliedIndex {
    pub fn new(applied: &[Applied]) -> AppliedIndex {
        let mut index = AppliedIndex::default();
        let mut tokens = Vec::new();
        for (at, each) in applied.iter().enumerate() {
            match &each.request.command {
                Command::CreateToken { token } => {
                    if let Some(number) = token_of_name(&token.name) {
                        tokens.push((token.id.clone(), number));
                        index.push(Content::Mint(number), at);
                    }
                }
                Command::RevokeToken { id } => {
                    let known = tokens.iter().rev().find(|(token, _)| token == id);
                    if let Some((_, number)) = known {
                        index.push(Content::Revoke(*number), at);
                    }
                }
                command => index.add(at, command, each.answer.as_ref().ok()),
            }
        }
        for (entries, starts) in index.entries.iter_mut().zip(&mut index.starts) {
            entries.sort_by_key(|(content, _)| content.number().1);
            *starts = Starts::new(entries.iter().map(|(content, _)| content.number().1));
        }
        index.undone.sort_unstable();
        index
    }

    fn push(&mut self, content: Content, at: usize) {
        self.entries[content.number().0].push((content, at));
    }

    fn add(&mut self, at: usize, command: &Command, told: Option<&Outcome>) {
        let mut add = |content| self.push(content, at);
        match (command, told) {
            (Command::PostMessages { messages, .. }, told) => {
                let uids = messages.iter().filter_map(|message| uid_in_body(&message.body));
                uids.for_each(|uid| add(Content::Uid(uid)));
                if let Some(Outcome::Posted { ids }) = told {
                    ids.iter().for_each(|id| add(Content::Posted(*id)));
                }
            }
            (Command::ReserveMessages { .. }, Some(Outcome::Reserved { messages })) => {
                messages.iter().for_each(|one| add(Content::Reserved(one.reservation)));
            }
            (Command::AckMessage { handle, .. }, _) => {
                let reservation = handle.reservation;
                if let Some(reservation) = reservation {
                    add(Content::Ack(handle.message, reservation));
                }
            }
            (Command::TouchMessage { message, reservation, .. }, _) => {
                add(Content::Touch(*message, *reservation));
            }
            (Command::ReleaseMessage { message, reservation, .. }, _) => {
                add(Content::Release(*message, *reservation));
            }
            (Command::UndoReserve { held, .. }, _) => {
                let undone = held.iter().map(|one| (one.message, one.reservation.generation()));
                self.undone.extend(undone);
            }
            (Command::Transaction { commands }, told) => {
                let told = match told {
                    Some(Outcome::Transacted { outcomes }) => outcomes.as_slice(),
                    Some(_) | None => &[],
                };
                for (place, command) in commands.iter().enumerate() {
                    self.add(at, command, told.get(place));
                }
            }
            _ => {} // It names nothing that a client's operation could be found by.
        }
    }

    /// Whether a reservation between two generations was taken back from the message.
    pub fn was_undone(&self, message: MessageId, after: u64, before: u64) -> bool {
        let from = self.undone.partition_point(|each| *each <= (message, after));
        self.undone.get(from).is_some_and(|each| *each < (message, before))
    }

    /// Whether this reservation of the message was taken back.
    pub fn is_undone(&self, message: MessageId, generation: u64) -> bool {
        self.undone.binary_search(&(message, generation)).is_ok()
    }

    /// Places of the requests with this content, ascending.
    pub fn find(&self, content: Content) -> impl Iterator<Item = usize> {
        let (kind, number) = content.number();
        let near = self.starts[kind].slice(&self.entries[kind], number);
        near.iter().filter(move |(one, _)| *one == content).map(|(_, at)| *at)
    }
}

/// The name that an operation has before it is answered; `None` for reads and reserves.
pub fn name_of(op: &Op) -> Option<Content> {
    Some(match op {
        Op::Post { uids, .. } => Content::Uid(*uids.first()?),
        Op::Swap { uid, .. } => Content::Uid(*uid),
        Op::Ack(held) => Content::Ack(held.message, held.reservation),
        Op::Touch { held, .. } => Content::Touch(held.message, held.reservation),
        Op::Release { held, .. } => Content::Release(held.message, held.reservation),
        Op::Mint { token, .. } => Content::Mint(*token),
        Op::Revoke { token } => Content::Revoke(*token),
        Op::Reserve { .. } | Op::Look { .. } => return None,
    })
}

/// The content by which the request of an operation is found; `None` for reads, and for a reserve
/// that gave nothing or was not heard.
pub fn content_of(operation: &Operation) -> Option<Content> {
    match &operation.answer {
        Answer::Posted(ids) if !ids.is_empty() => Some(Content::Posted(ids[0])),
        Answer::Swapped(id) => Some(Content::Posted(*id)),
        Answer::Reserved(gots) => Some(Content::Reserved(gots.first()?.reservation)),
        _ => name_of(&operation.op),
    }
}

/// Whether the request is that of the operation, as far as its answer does not tell.
pub fn asks_for(command: &Command, op: &Op) -> bool {
    let same = |asked: &Option<Millis>, timeout| asked.is_none_or(|asked| asked == timeout);
    match (op, command) {
        (
            Op::Reserve { count, timeout, .. },
            Command::ReserveMessages { count: asked, timeout: until, .. },
        ) => count == asked && same(until, *timeout),
        (Op::Post { uids, delay, .. }, Command::PostMessages { messages, .. }) => {
            uids.len() == messages.len()
                && uids.iter().zip(messages).all(|(uid, message)| {
                    uid_in_body(&message.body) == Some(*uid) && message.delay == *delay
                })
        }
        (Op::Touch { timeout, .. }, Command::TouchMessage { timeout: until, .. }) => {
            same(until, *timeout)
        }
        (Op::Release { delay, .. }, Command::ReleaseMessage { delay: asked, .. }) => delay == asked,
        // All they ask for is in their names.
        (Op::Ack(_), Command::AckMessage { .. }) => true,
        (Op::Swap { .. }, Command::Transaction { .. }) => true,
        (Op::Mint { .. }, Command::CreateToken { .. }) => true,
        (Op::Revoke { .. }, Command::RevokeToken { .. }) => true,
        _ => false,
    }
}

/// What a client hears of an operation that came to `told`.
pub fn answer_of(op: &Op, told: &Told) -> Answer {
    match (op, told) {
        (_, Err(rejection)) => Answer::Refused(rejection.clone()),
        (_, Ok(Outcome::Posted { ids })) => Answer::Posted(ids.clone()),
        (_, Ok(Outcome::Reserved { messages })) => {
            let got = messages.iter().map(|one| Got {
                message: one.id,
                uid: one.body.as_deref().and_then(uid_in_body),
                reserved_count: one.reserved_count,
                reservation: one.reservation,
            });
            Answer::Reserved(got.collect())
        }
        (_, Ok(Outcome::Deleted { count })) => Answer::Acked(*count),
        (_, Ok(Outcome::Touched { reservation })) => Answer::Touched(*reservation),
        (_, Ok(Outcome::Released)) => Answer::Released,
        (_, Ok(Outcome::TokenCreated { .. })) => Answer::Minted,
        (Op::Revoke { .. }, Ok(Outcome::Done)) => Answer::Revoked,
        (_, Ok(Outcome::Transacted { outcomes })) => match &outcomes[..] {
            [Outcome::Deleted { count: 1 }, Outcome::Posted { ids }] if ids.len() == 1 => {
                Answer::Swapped(ids[0])
            }
            _ => Answer::Nonsense(format!("{outcomes:?}")),
        },
        (_, Ok(outcome)) => Answer::Nonsense(format!("{outcome:?}")),
    }
}

/// Whether the answer that a client heard is what the log told. Not every log has the bodies. A keyed reserve
/// that comes again is given what is left of it.
pub fn is_answer(operation: &Operation, applied: &Applied) -> bool {
    match (&operation.answer, &applied.answer) {
        (Answer::Reserved(heard), Ok(Outcome::Reserved { messages })) => {
            let is = |got: &Got, one: &ReservedMessage| {
                let uid = one.body.as_deref().map(uid_in_body);
                (got.message, got.reserved_count, got.reservation)
                    == (one.id, one.reserved_count, one.reservation)
                    && uid.is_none_or(|uid| uid == got.uid)
            };
            let mut given = messages.iter();
            let in_order = heard.iter().all(|got| given.any(|one| is(got, one)));
            in_order && (heard.len() == messages.len() || applied.request.retry.is_some())
        }
        (heard, told) => *heard == answer_of(&operation.op, told),
    }
}
