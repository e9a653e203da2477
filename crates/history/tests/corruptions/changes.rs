//! Single changes of a history, each where the promise of a check is at stake.
//!
//! Not here: which check must find which.

use std::collections::BTreeSet;

use bessemer_history::History;
use bessemer_history::event::{Answer, Got, Op, Operation, QueueNumber, Sighting};
use bessemer_history::synthetic::Dice;
use bessemer_model::{LogIndex, MessageId, Millis, Outcome, ReservationId};

/// Changes one event. Returns whether it found one to change.
pub type Change = fn(&mut History, &mut Dice) -> bool;

/// Picks one of the places that `is` says can be changed.
fn pick<T>(items: &[T], dice: &mut Dice, is: impl Fn(&T) -> bool) -> Option<usize> {
    let places: Vec<usize> = (0..items.len()).filter(|place| is(&items[*place])).collect();
    let count = places.len() as u64;
    (count > 0).then(|| places[dice.below(count) as usize])
}

fn given(answer: &Answer) -> bool {
    matches!(answer, Answer::Reserved(gots) if !gots.is_empty())
}

fn acked(answer: &Answer) -> bool {
    matches!(answer, Answer::Acked(1))
}

/// Changes one message of one reply.
fn in_reply(history: &mut History, dice: &mut Dice, change: impl Fn(&mut Got)) -> bool {
    in_reply_where(history, dice, |_, _| true, change)
}

/// The same, of those replies of a queue that gave a message that `is`.
fn in_reply_where(
    history: &mut History,
    dice: &mut Dice,
    is: impl Fn(QueueNumber, &Got) -> bool,
    change: impl Fn(&mut Got),
) -> bool {
    let places = |each: &Operation| match (&each.op, &each.answer) {
        (Op::Reserve { queue, .. }, Answer::Reserved(gots)) => {
            (0..gots.len()).filter(|place| is(*queue, &gots[*place])).collect()
        }
        _ => Vec::new(),
    };
    let Some(at) = pick(&history.operations, dice, |each| !places(each).is_empty()) else {
        return false;
    };
    let places = places(&history.operations[at]);
    let Answer::Reserved(gots) = &mut history.operations[at].answer else { return false };
    change(&mut gots[places[dice.below(places.len() as u64) as usize]]);
    true
}

/// Messages that were given more than once.
fn given_again(history: &History) -> BTreeSet<MessageId> {
    let gots = history.operations.iter().filter_map(|each| match &each.answer {
        Answer::Reserved(gots) => Some(gots),
        _ => None,
    });
    let (mut once, mut again) = (BTreeSet::new(), BTreeSet::new());
    for got in gots.flatten() {
        if !once.insert(got.message) {
            again.insert(got.message);
        }
    }
    again
}

/// Queues of `synthetic::rules`.
const PLAIN: [QueueNumber; 3] = [0, 1, 6];
const DELAYED: usize = 2;
const KEYED: usize = 3;
const DYING: usize = 4;
const DEAD: usize = 5;

/// The dying are given once more than allowed, or the dead are given too early.
pub fn undying(history: &mut History, dice: &mut Dice) -> bool {
    let of = |op: &Op| match op {
        Op::Reserve { queue, .. } => *queue,
        _ => 0,
    };
    let at = pick(&history.operations, dice, |each| {
        given(&each.answer) && [DYING, DEAD].contains(&of(&each.op))
    });
    let Some(at) = at else { return false };
    let dying = of(&history.operations[at].op) == DYING;
    let Answer::Reserved(gots) = &mut history.operations[at].answer else { return false };
    let count = &mut gots[0].reserved_count;
    *count = if dying { *count + 3 } else { *count - 1 - dice.below(3) as u32 };
    true
}

/// A message of a key is given before, or after, its turn.
pub fn other_turn(history: &mut History, dice: &mut Dice) -> bool {
    let at = pick(&history.operations, dice, |each| {
        let keyed = matches!(each.op, Op::Reserve { queue: KEYED, .. });
        keyed && given(&each.answer)
    });
    let Some(at) = at else { return false };
    let (shift, more) = (50 + dice.below(300), dice.one_in(2));
    let Answer::Reserved(gots) = &mut history.operations[at].answer else { return false };
    let generation = gots[0].reservation.generation();
    let moved = if more { generation + shift } else { generation.saturating_sub(shift).max(1) };
    gots[0].reservation = ReservationId::new(moved, 0, 0);
    true
}

pub fn drop_ack(history: &mut History, dice: &mut Dice) -> bool {
    let at = pick(&history.operations, dice, |each| acked(&each.answer));
    at.map(|at| history.operations.remove(at)).is_some()
}

pub fn drop_post(history: &mut History, dice: &mut Dice) -> bool {
    let posted = |answer: &Answer| matches!(answer, Answer::Posted(_) | Answer::Swapped(_));
    let at = pick(&history.operations, dice, |each| posted(&each.answer));
    at.map(|at| history.operations.remove(at)).is_some()
}

pub fn other_body(history: &mut History, dice: &mut Dice) -> bool {
    let shift = 1 + dice.below(9);
    in_reply(history, dice, |got| got.uid = got.uid.map(|uid| uid + shift))
}

pub fn no_body(history: &mut History, dice: &mut Dice) -> bool {
    in_reply(history, dice, |got| got.uid = None)
}

pub fn other_message(history: &mut History, dice: &mut Dice) -> bool {
    let shift = 1 + dice.below(9);
    in_reply(history, dice, |got| got.message = MessageId(got.message.0 + shift))
}

pub fn other_count(history: &mut History, dice: &mut Dice) -> bool {
    let more = dice.one_in(2);
    in_reply(history, dice, |got| match more {
        true => got.reserved_count += 1,
        false => got.reserved_count = got.reserved_count.saturating_sub(1),
    })
}

/// A message that was given more than once has another count.
pub fn other_count_again(history: &mut History, dice: &mut Dice) -> bool {
    let (again, more) = (given_again(history), dice.one_in(2));
    let is = |_, got: &Got| again.contains(&got.message);
    in_reply_where(history, dice, is, |got| match more {
        true => got.reserved_count += 1,
        false => got.reserved_count = got.reserved_count.saturating_sub(1),
    })
}

/// Another generation: as if the reserve of a plain queue had come earlier or later.
fn other_generation(history: &mut History, dice: &mut Dice, is: impl Fn(&Got) -> bool) -> bool {
    let (shift, more) = (1 + dice.below(300), dice.one_in(2));
    let is = |queue, got: &Got| PLAIN.contains(&queue) && is(got);
    in_reply_where(history, dice, is, |got| {
        let generation = got.reservation.generation();
        let moved = if more { generation + shift } else { generation.saturating_sub(shift).max(1) };
        got.reservation = ReservationId::new(moved, 0, got.reservation.mac());
    })
}

pub fn other_first(history: &mut History, dice: &mut Dice) -> bool {
    other_generation(history, dice, |got| got.reserved_count == 1)
}

pub fn other_return(history: &mut History, dice: &mut Dice) -> bool {
    other_generation(history, dice, |got| got.reserved_count > 1)
}

pub fn swap_in_reply(history: &mut History, dice: &mut Dice) -> bool {
    let many = |answer: &Answer| matches!(answer, Answer::Reserved(gots) if gots.len() > 1);
    let Some(at) = pick(&history.operations, dice, |each| many(&each.answer)) else { return false };
    let Answer::Reserved(gots) = &mut history.operations[at].answer else { return false };
    let place = dice.below(gots.len() as u64 - 1) as usize;
    gots.swap(place, place + 1);
    true
}

/// A reply is heard a second time, by somebody else.
pub fn given_twice(history: &mut History, dice: &mut Dice) -> bool {
    let Some(at) = pick(&history.operations, dice, |each| given(&each.answer)) else {
        return false;
    };
    let again = history.operations[at].clone();
    history.operations.insert(at, again);
    true
}

/// A refused ack succeeded.
pub fn refusal_succeeds(history: &mut History, dice: &mut Dice) -> bool {
    let refused = |answer: &Answer| matches!(answer, Answer::Refused(_));
    let at = pick(&history.operations, dice, |each| {
        matches!(each.op, Op::Ack(_)) && refused(&each.answer)
    });
    at.map(|at| history.operations[at].answer = Answer::Acked(1)).is_some()
}

pub fn acked_twice(history: &mut History, dice: &mut Dice) -> bool {
    let Some(at) = pick(&history.operations, dice, |each| acked(&each.answer)) else {
        return false;
    };
    let again = history.operations[at].clone();
    history.operations.insert(at, again);
    true
}

/// An ack comes earlier, so that what was given after it came back.
pub fn early_ack(history: &mut History, dice: &mut Dice) -> bool {
    let gots = history.operations.iter().filter_map(|each| match &each.answer {
        Answer::Reserved(gots) => Some((each.op.clone(), gots.clone())),
        _ => None,
    });
    let gots: Vec<_> = gots.collect();
    let later = |message: MessageId, than: ReservationId| {
        let all = gots.iter().flat_map(|(_, gots)| gots);
        all.into_iter().any(|got| got.message == message && got.reservation > than)
    };
    // An abandoned delivery, of which an ack is made up.
    let at =
        pick(&gots, dice, |(_, gots)| gots.iter().any(|got| later(got.message, got.reservation)));
    let Some(at) = at else { return false };
    let (Op::Reserve { queue, .. }, gots) = gots[at].clone() else { return false };
    let place = gots.iter().position(|got| later(got.message, got.reservation)).unwrap();
    let got = gots[place];
    let reserve = history.operations.iter().position(|each| match &each.answer {
        Answer::Reserved(of) => of.contains(&got),
        _ => false,
    });
    let mut ack = history.operations[reserve.unwrap()].clone();
    let (message, reservation) = (got.message, got.reservation);
    ack.op = Op::Ack(bessemer_history::event::Held { queue, message, reservation });
    ack.answer = Answer::Acked(1);
    ack.called_ns = ack.answered_ns + 1;
    ack.answered_ns += 2;
    history.operations.insert(reserve.unwrap() + 1, ack);
    true
}

/// A reserve that gave what `is`, and its log time, comes so much earlier.
fn early_reserve(history: &mut History, dice: &mut Dice, is: impl Fn(&Operation) -> bool) -> bool {
    let Some(at) = pick(&history.operations, dice, |each| given(&each.answer) && is(each)) else {
        return false;
    };
    let reserve = &mut history.operations[at];
    let early = 1 + dice.below(5_000);
    reserve.log_low = Millis(reserve.log_low.0.saturating_sub(early));
    reserve.log_high = Millis(reserve.log_high.0.saturating_sub(early));
    true
}

pub fn early_delayed(history: &mut History, dice: &mut Dice) -> bool {
    early_reserve(history, dice, |each| matches!(each.op, Op::Reserve { queue: DELAYED, .. }))
}

pub fn early_again(history: &mut History, dice: &mut Dice) -> bool {
    early_reserve(history, dice, |each| match &each.answer {
        Answer::Reserved(gots) => gots.iter().any(|got| got.reserved_count > 1),
        _ => false,
    })
}

pub fn longer_delay(history: &mut History, dice: &mut Dice) -> bool {
    let longer = 1 + dice.below(8_000);
    let at = pick(
        &history.operations,
        dice,
        |each| matches!(&each.op, Op::Post { delay, .. } if delay.0 > 0),
    );
    let Some(at) = at else { return false };
    if let Op::Post { delay, .. } = &mut history.operations[at].op {
        delay.0 += longer;
    }
    true
}

/// A message that was given more than once was reserved for longer.
pub fn longer_timeout(history: &mut History, dice: &mut Dice) -> bool {
    let (again, longer) = (given_again(history), 1 + dice.below(20_000));
    let at = pick(&history.operations, dice, |each| match &each.answer {
        Answer::Reserved(gots) => gots.iter().any(|got| again.contains(&got.message)),
        _ => false,
    });
    let Some(at) = at else { return false };
    if let Op::Reserve { timeout, .. } = &mut history.operations[at].op {
        timeout.0 += longer;
    }
    true
}

/// An operation was asked after, or answered before, its moment.
pub fn other_span(history: &mut History, dice: &mut Dice) -> bool {
    let sure =
        |answer: &Answer| given(answer) || acked(answer) || matches!(answer, Answer::Posted(_));
    let Some(at) = pick(&history.operations, dice, |each| sure(&each.answer)) else { return false };
    let operation = &mut history.operations[at];
    let shift = 1_000_000 * (1 + dice.below(30));
    if dice.one_in(2) {
        (operation.called_ns, operation.answered_ns) =
            (operation.called_ns + shift, operation.answered_ns + shift);
    } else {
        operation.called_ns = operation.called_ns.saturating_sub(shift);
        operation.answered_ns = operation.answered_ns.saturating_sub(shift);
    }
    history.operations.sort_by_key(|operation| operation.answered_ns);
    true
}

pub fn other_read(history: &mut History, dice: &mut Dice) -> bool {
    let at = pick(&history.operations, dice, |each| matches!(each.answer, Answer::Seen(_)));
    let Some(at) = at else { return false };
    if let Answer::Seen(seen) = &mut history.operations[at].answer {
        *seen = !*seen;
    }
    true
}

pub fn token_accepted(history: &mut History, dice: &mut Dice) -> bool {
    let at = pick(&history.operations, dice, |each| {
        matches!(each.answer, Answer::Unauthorized) && matches!(each.op, Op::Reserve { .. })
    });
    at.map(|at| history.operations[at].answer = Answer::Reserved(Vec::new())).is_some()
}

pub fn door_opened(history: &mut History, dice: &mut Dice) -> bool {
    let at = pick(&history.operations, dice, |each| {
        matches!(each.answer, Answer::Forbidden) && matches!(each.op, Op::Reserve { .. })
    });
    at.map(|at| history.operations[at].answer = Answer::Reserved(Vec::new())).is_some()
}

pub fn other_queue(history: &mut History, dice: &mut Dice) -> bool {
    let Some(at) = pick(&history.operations, dice, |each| given(&each.answer)) else {
        return false;
    };
    if let Op::Reserve { queue, .. } = &mut history.operations[at].op {
        *queue = if *queue == 6 { dice.below(6) as usize } else { 6 };
    }
    true
}

pub fn other_chain(history: &mut History, dice: &mut Dice) -> bool {
    let Some(at) = pick(&history.sightings, dice, |_| true) else { return false };
    history.sightings[at].chain[dice.below(32) as usize] ^= 1;
    true
}

pub fn other_sighting(history: &mut History, dice: &mut Dice) -> bool {
    let Some(at) = pick(&history.sightings, dice, |_| true) else { return false };
    let (back, each) = (1 + dice.below(500), &mut history.sightings[at]);
    match dice.below(5) {
        0 => each.term = each.term.saturating_sub(back.div_ceil(100)),
        1 => each.committed = LogIndex(each.committed.0.saturating_sub(back)),
        2 => each.applied = LogIndex(each.applied.0.saturating_sub(back)),
        3 => each.boot -= 1,
        _ => each.log_time = Millis(each.log_time.0.saturating_sub(back)),
    }
    true
}

/// A follower says that it leads, as long as its term lasts.
pub fn second_leader(history: &mut History, dice: &mut Dice) -> bool {
    let seen = &mut history.sightings;
    let stands = |each: &Sighting| (each.node, each.boot, each.term);
    let lasting: Vec<_> = seen.windows(7).filter(|few| few[0].term == few[6].term).collect();
    let Some(at) = pick(&lasting, dice, |few| !few[0].leads) else { return false };
    let follower = stands(&lasting[at][0]);
    seen.iter_mut().filter(|each| stands(each) == follower).for_each(|each| each.leads = true);
    true
}

pub fn never_drained(history: &mut History, dice: &mut Dice) -> bool {
    let late = history.rules.drained_within_ns + dice.below(1_000_000);
    history.drained_ns = match dice.one_in(2) {
        true => None,
        false => history.healed_ns.map(|healed_ns| healed_ns + late + 1),
    };
    true
}

/// The first post to a queue after the heal, and one that is asked long after it, fail.
pub fn closed_queue(history: &mut History, dice: &mut Dice) -> bool {
    let Some(healed_ns) = history.healed_ns else { return false };
    let at = pick(&history.operations, dice, |each| {
        matches!(each.op, Op::Post { .. }) && each.called_ns >= healed_ns
    });
    let Some(at) = at else { return false };
    history.operations[at].answer = Answer::Unknown;
    let mut again = history.operations[at].clone();
    let later = history.rules.writes_within_ns + 1 + dice.below(1_000_000_000);
    (again.called_ns, again.answered_ns) = (again.called_ns + later, again.answered_ns + later);
    if let Op::Post { uids, .. } = &mut again.op {
        uids[0] += 1_000_000;
    }
    history.operations.push(again);
    history.operations.sort_by_key(|operation| operation.answered_ns);
    true
}

/// Half of a swap: its uid is never seen, or its message comes back.
pub fn half_swap(history: &mut History, dice: &mut Dice) -> bool {
    let swaps = |op: &Op| matches!(op, Op::Swap { .. });
    let at = pick(&history.operations, dice, |each| {
        swaps(&each.op) && matches!(each.answer, Answer::Swapped(_))
    });
    let Some(at) = at else { return false };
    let Op::Swap { held, .. } = history.operations[at].op.clone() else { return false };
    history.operations[at].answer = Answer::Unknown;
    let mut returned = history.operations[at].clone();
    returned.op =
        Op::Reserve { queue: held.queue, count: 1, timeout: Millis(1_000), wait: Millis(0) };
    returned.called_ns = returned.answered_ns + 1;
    returned.answered_ns += 2;
    let generation = held.reservation.generation() + 1;
    let uids = history.operations.iter().find_map(|each| match &each.answer {
        Answer::Reserved(gots) => gots.iter().find(|got| got.message == held.message),
        _ => None,
    });
    let Some(mut got) = uids.copied() else { return false };
    got.reservation = ReservationId::new(generation, 0, 0);
    got.reserved_count += 1;
    returned.answer = Answer::Reserved(vec![got]);
    history.operations.insert(at + 1, returned);
    true
}

pub fn not_done(history: &mut History, dice: &mut Dice) -> bool {
    let sure = |answer: &Answer| acked(answer) || matches!(answer, Answer::Posted(_));
    let Some(at) = pick(&history.operations, dice, |each| sure(&each.answer)) else { return false };
    history.operations[at].answer = match dice.below(3) {
        0 => Answer::Nonsense("?".into()),
        1 => Answer::Released,
        _ => Answer::NotDone,
    };
    true
}

/// A client hears that nothing was there, and the log gave it something.
pub fn hidden_reply(history: &mut History, dice: &mut Dice) -> bool {
    let at = pick(&history.operations, dice, |each| given(&each.answer));
    at.map(|at| history.operations[at].answer = Answer::Reserved(Vec::new())).is_some()
}

/// One applied request has another answer, another time, another place, or is there twice, or not.
pub fn other_log(history: &mut History, dice: &mut Dice) -> bool {
    let Some(at) = pick(&history.applied, dice, |each| each.lane.is_some()) else { return false };
    let count = history.applied.len();
    match dice.below(5) {
        0 => drop(history.applied.remove(at)),
        1 => history.applied.insert(at, history.applied[at].clone()),
        2 if at + 1 < count => history.applied.swap(at, at + 1),
        3 => history.applied[at].log_time.0 += 1 + dice.below(5_000),
        _ => match &mut history.applied[at].answer {
            Ok(Outcome::Posted { ids }) if !ids.is_empty() => ids[0].0 += 1,
            Ok(Outcome::Reserved { messages }) if !messages.is_empty() => {
                messages[0].reserved_count += 1;
            }
            Ok(Outcome::Reserved { .. }) | Ok(_) => {
                history.applied[at].answer = Ok(Outcome::Cleared)
            }
            Err(_) => history.applied[at].answer = Ok(Outcome::Done),
        },
    }
    true
}

/// A part of a lane is applied twice, or not at all, or in another's place.
pub fn other_lane(history: &mut History, dice: &mut Dice) -> bool {
    let Some(at) = pick(&history.applied, dice, |each| each.lane.is_some()) else { return false };
    match dice.below(3) {
        0 => drop(history.applied.remove(at)),
        1 => history.applied.insert(at, history.applied[at].clone()),
        _ => {
            if let Some((lane, _)) = &mut history.applied[at].lane {
                lane.seq += 1;
            }
        }
    }
    true
}

pub fn second_id(history: &mut History, dice: &mut Dice) -> bool {
    let at = pick(&history.operations, dice, |each| matches!(each.answer, Answer::Posted(_)));
    let Some(at) = at else { return false };
    if let Answer::Posted(ids) = &mut history.operations[at].answer {
        ids[0] = MessageId(ids[0].0 + 1_000_000);
    }
    true
}
