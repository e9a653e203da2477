//! The clients of the ordering workload: producers, consumers of a FIFO queue and of two tubes, and
//! an operator who kicks, pauses, switches rotation and starts move tasks.
//!
//! No post has an idempotency key. Each is repeated under its deduplication id until it succeeds.

use std::pin::pin;
use std::time::Duration;

use bessemer_model::{
    Action, DeadLetterPatch, KickFrom, Labels, MessageId, MessageOptions, Millis, MoveMode,
    MoveStatus, NewMessage, OptionsPatch, Priority, QueuePatch, Quota, ReservedMessage, Rules,
};
use bessemer_service::{Caller, Freshness, NewMove, Receive};
use futures_util::future::{join, join_all};

use super::{
    DEAD, FIFO, IDLE, MOVED, TUBES, WORK, once, project, queue, uid_of, until_known, waits,
};
use crate::seed::Rng;
use crate::workload::Workload;

const TIMEOUT: Millis = Millis(1_000);
const POLL_PERIOD: Duration = Duration::from_millis(500);
const QUEUES: [&str; 8] = [FIFO, TUBES[0], TUBES[1], IDLE[0], IDLE[1], WORK, DEAD, MOVED];

#[derive(Clone, Copy)]
enum Client {
    Sender,
    Receiver,
    Putter,
    Worker,
    Operator,
    Mover,
}

/// The tubes and the idle queues are created by their first posts, while consumers wait on them.
pub async fn set_up(workload: &Workload, rng: &mut Rng) {
    workload.record.ordering.lock().is_started = true;
    let create = until_known(workload, rng, |service| async move {
        let (id, quota) = (Some(project()), Quota::default());
        service.create_project(Caller::admin(), id, "ordering", quota, None).await
    });
    create.await;
    let options = OptionsPatch { fifo: Some(true), ..OptionsPatch::default() }.boxed();
    let dead_letter = DeadLetterPatch::Set { queue: Some(queue(DEAD)), max_reservations: Some(1) };
    for (name, patch) in [
        (FIFO, QueuePatch { options, ..QueuePatch::default() }),
        (DEAD, QueuePatch::default()),
        (MOVED, QueuePatch::default()),
        (WORK, QueuePatch { dead_letter: Some(dead_letter), ..QueuePatch::default() }),
    ] {
        let put = until_known(workload, rng, |service| {
            let patch = patch.clone();
            async move { service.put_queue(Caller::admin(), &project(), queue(name), patch, None).await }
        });
        put.await;
    }
}

/// Works until virtual time `until`, waits for the cluster to recover, and empties the queues.
pub async fn run(workload: &Workload, until: Duration, mut rng: Rng) {
    use Client::*;
    let waiting = waits::run(workload, rng.fork());
    let clients = [Sender, Receiver, Receiver, Putter, Worker, Worker, Operator, Mover];
    let clients = clients.map(|client| repeat(workload, client, until, rng.fork()));
    join(join_all(clients), waiting).await;
    // Messages move between the queues, so one pass could miss one.
    let mut empty_passes = 0;
    while empty_passes < 2 {
        empty_passes = if drain(workload, &mut rng).await { empty_passes + 1 } else { 0 };
        workload.sim.sleep(POLL_PERIOD).await;
    }
    workload.record.ordering.lock().is_settled = true;
}

/// Acts at least once, so that the checker has a case even if the faults allow no progress.
async fn repeat(workload: &Workload, client: Client, until: Duration, mut rng: Rng) {
    let rng = &mut rng;
    loop {
        match client {
            Client::Sender => send(workload, rng).await,
            Client::Receiver => consume_group(workload, rng).await,
            Client::Putter => put(workload, rng).await,
            Client::Worker => work(workload, rng).await,
            Client::Operator => operate(workload, rng).await,
            Client::Mover => move_dead_letters(workload, rng).await,
        }
        let pause_ms_max = match client {
            Client::Worker => 300,
            Client::Receiver => 700,
            Client::Sender | Client::Putter => 1_000,
            Client::Operator | Client::Mover => 3_000,
        };
        workload.sim.sleep(Duration::from_millis(rng.below(pause_ms_max))).await;
        if workload.sim.now() >= until {
            return;
        }
    }
}

/// Its body and its deduplication id are a new uid.
pub(super) fn message(workload: &Workload, group: Option<u64>, priority: Priority) -> NewMessage {
    let uid = workload.uid().to_string();
    let labels = Labels {
        deduplication_id: Some(uid.as_str().into()),
        group: group.map(|group| format!("group-{group}").into()),
        ..Labels::default()
    };
    let options = MessageOptions {
        priority,
        time_to_run: Some(TIMEOUT),
        labels: labels.boxed(),
        ..MessageOptions::default()
    };
    NewMessage { body: uid.into_bytes(), options, ..NewMessage::default() }
}

pub(super) async fn post(
    workload: &Workload,
    name: &'static str,
    messages: &[NewMessage],
    rng: &mut Rng,
) {
    let rules = if name == FIFO { Rules::Sqs } else { Rules::Native };
    let results = until_known(workload, rng, |service| {
        let messages = messages.to_vec();
        async move {
            service.post_each(Caller::admin(), &project(), queue(name), messages, rules, None).await
        }
    });
    let results = results.await.unwrap_or_default();
    // A message that is refused has no id, and is reported as not stored.
    let id = |place: usize| results.get(place).and_then(|it| it.id()).unwrap_or(MessageId(0));
    let seen = messages.iter().enumerate().map(|(place, new)| (uid_of(&new.body), id(place)));
    workload.record.ordering.lock().history.seen.extend(seen);
}

pub(super) async fn change(
    workload: &Workload,
    name: &str,
    changes: Vec<(MessageId, Action)>,
    rng: &mut Rng,
) {
    if !changes.is_empty() {
        let changed = until_known(workload, rng, |service| {
            let (name, changes) = (queue(name), changes.clone());
            async move { service.change_each(Caller::admin(), &project(), name, changes, None).await }
        });
        changed.await;
    }
}

pub(super) async fn kick(workload: &Workload, name: &'static str, from: KickFrom, rng: &mut Rng) {
    let kicked = until_known(workload, rng, |service| async move {
        service.kick(Caller::admin(), &project(), queue(name), 3, Some(from), None).await
    });
    kicked.await;
}

/// It has a key, because a pause that is applied late could undo its resumption.
pub(super) async fn pause(workload: &Workload, name: &'static str, length: Millis, rng: &mut Rng) {
    let key = format!("pause-{}", workload.uid());
    let paused = until_known(workload, rng, |service| {
        let key = key.clone();
        async move {
            let (caller, key) = (Caller::admin(), Some(key.as_str()));
            service.pause_queue(caller, &project(), queue(name), length, false, key).await
        }
    });
    paused.await;
}

pub(super) fn note_received(workload: &Workload, message: &ReservedMessage) {
    let uid = message.body.as_deref().and_then(uid_of);
    workload.record.ordering.lock().history.seen.push((uid, message.id));
}

/// One response in ten is lost, so that its receive is undone.
async fn receive(
    workload: &Workload,
    name: &'static str,
    ask: Receive,
    rng: &mut Rng,
) -> Vec<ReservedMessage> {
    let is_lost = rng.chance(100_000);
    let received = once(workload, rng, |service| async move {
        let delivery = service.receive(Caller::admin(), &project(), &queue(name), ask).await?;
        if is_lost {
            return Ok(Vec::new());
        }
        if let Some(undo) = delivery.undo {
            undo.delivered();
        }
        Ok(delivery.messages)
    });
    let messages = received.await.unwrap_or_default();
    messages.iter().for_each(|message| note_received(workload, message));
    messages
}

fn at_once(count: u32, timeout: Millis) -> Receive {
    Receive { count, timeout: Some(timeout), attempt: None, wait: Some(Millis::ZERO) }
}

fn delete(message: &ReservedMessage) -> (MessageId, Action) {
    (message.id, Action::Delete { reservation: message.reservation })
}

/// Some batches are sent again, when their messages may already be deleted.
async fn send(workload: &Workload, rng: &mut Rng) {
    let count = rng.between(1, 5);
    let new = |_| message(workload, Some(rng.below(3)), Priority::DEFAULT);
    let messages: Vec<_> = (0..count).map(new).collect();
    post(workload, FIFO, &messages, rng).await;
    if rng.chance(300_000) {
        workload.sim.sleep(Duration::from_millis(rng.below(1_000))).await;
        post(workload, FIFO, &messages, rng).await;
    }
}

async fn consume_group(workload: &Workload, rng: &mut Rng) {
    let ask = Receive {
        attempt: rng.chance(300_000).then(|| format!("attempt-{}", workload.uid()).into()),
        wait: Some(Millis(*rng.pick(&[0, 500]))),
        ..at_once(*rng.pick(&[1, 3, 10]), TIMEOUT)
    };
    let mut messages = receive(workload, FIFO, ask.clone(), rng).await;
    if ask.attempt.is_some() {
        messages = receive(workload, FIFO, ask, rng).await;
    }
    // A slow consumer's handles have lapsed, or are superseded.
    if rng.chance(200_000) {
        workload.sim.sleep(Duration::from_millis(TIMEOUT.0 + rng.below(1_000))).await;
    }
    let changes = messages.iter().map(|message| match rng.below(10) {
        0..8 => delete(message),
        _ => {
            let (reservation, timeout) = (message.reservation, Millis(*rng.pick(&[0, 0, 1_500])));
            (message.id, Action::SetVisibility { reservation, timeout })
        }
    });
    let changes = changes.collect();
    change(workload, FIFO, changes, rng).await;
}

fn priority(rng: &mut Rng) -> Priority {
    Priority(*rng.pick(&[0, 9, Priority::DEFAULT.0, 1 << 16]))
}

async fn put(workload: &Workload, rng: &mut Rng) {
    let (tube, count) = (*rng.pick(&TUBES), rng.between(1, 6));
    let messages: Vec<_> = (0..count).map(|_| message(workload, None, priority(rng))).collect();
    post(workload, tube, &messages, rng).await;
}

async fn work(workload: &Workload, rng: &mut Rng) {
    let (sim, is_lost) = (workload.sim.clone(), rng.chance(100_000));
    let wait = Duration::from_millis(rng.below(1_000));
    let reserved = once(workload, rng, |service| async move {
        let (project, tubes) = (project(), TUBES.map(queue));
        let until = pin!(sim.sleep(wait));
        let granted = service.reserve_any(Caller::admin(), &project, &tubes, until).await?;
        Ok(granted.filter(|_| !is_lost).map(|granted| {
            granted.undo.delivered();
            granted.reserved
        }))
    });
    let Some(job) = reserved.await.flatten() else { return };
    note_received(workload, &job.message);
    let reservation = job.message.reservation;
    let priority = rng.chance(500_000).then(|| priority(rng));
    let action = match rng.below(12) {
        0..7 => Action::Remove { reservation: Some(reservation) },
        7 => Action::Release { reservation, priority, delay: Millis(rng.below(1_500)) },
        8..10 => Action::Bury { reservation, priority },
        10 => Action::Abandon { reservation },
        _ => Action::Renew { reservation },
    };
    // An operator deletes some jobs under their worker.
    if job.message.id.0.is_multiple_of(16) {
        let (tube, id, how) = (job.queue.clone(), job.message.id, bessemer_model::Unblock::Delete);
        let unblock = once(workload, rng, |service| async move {
            service.unblock(Caller::admin(), &project(), tube, id, how, None).await
        });
        unblock.await;
    }
    change(workload, job.queue.as_str(), vec![(job.message.id, action)], rng).await;
}

async fn operate(workload: &Workload, rng: &mut Rng) {
    let tube = *rng.pick(&TUBES);
    match rng.below(5) {
        0 => pause(workload, tube, Millis(rng.below(1_500)), rng).await,
        1 => kick(workload, tube, KickFrom::Delayed, rng).await,
        2 => {
            let rotate_returned = Some(rng.chance(700_000));
            let options = OptionsPatch { rotate_returned, ..OptionsPatch::default() }.boxed();
            let patch = QueuePatch { options, ..QueuePatch::default() };
            let put = once(workload, rng, |service| async move {
                service.put_queue(Caller::admin(), &project(), queue(tube), patch, None).await
            });
            put.await;
        }
        _ => kick(workload, tube, KickFrom::Buried, rng).await,
    }
}

/// Makes dead letters, starts a task that moves them, and waits for its end.
async fn move_dead_letters(workload: &Workload, rng: &mut Rng) {
    let count = rng.between(2, 8);
    let messages: Vec<_> = (0..count).map(|_| message(workload, None, priority(rng))).collect();
    post(workload, WORK, &messages, rng).await;
    for _ in 0..2 {
        receive(workload, WORK, at_once(10, Millis::ZERO), rng).await;
    }
    let (target, per_second) = (rng.chance(600_000), *rng.pick(&[None, Some(3), Some(10)]));
    let started = until_known(workload, rng, |service| async move {
        let target = target.then(|| queue(MOVED));
        let mode = match count % 3 {
            0 => MoveMode::Strict,
            1 => MoveMode::All,
            _ => MoveMode::Origin(queue(WORK)),
        };
        let new = NewMove { target, per_second, mode };
        service.start_move(Caller::admin(), &project(), queue(DEAD), new, None).await
    });
    started.await;
    loop {
        let tasks = until_known(workload, rng, |service| async move {
            service.move_tasks(Caller::admin(), &project(), &queue(DEAD), Freshness::Current).await
        });
        let newest = tasks.await.unwrap_or_default().into_iter().next();
        if newest.as_ref().is_none_or(|task| task.status != MoveStatus::Running) {
            return workload.record.ordering.lock().history.moves.extend(newest);
        }
        workload.sim.sleep(POLL_PERIOD).await;
    }
}

/// One pass over all queues. Returns whether each was empty.
async fn drain(workload: &Workload, rng: &mut Rng) -> bool {
    let mut is_empty = true;
    for name in QUEUES {
        let size = until_known(workload, rng, |service| async move {
            let found =
                service.queue(Caller::admin(), &project(), &queue(name), Freshness::Current).await;
            found.map(|found| found.size)
        });
        if size.await.is_some_and(|size| size > 0) {
            is_empty = false;
            kick(workload, name, KickFrom::Buried, rng).await;
            kick(workload, name, KickFrom::Delayed, rng).await;
            let messages = receive(workload, name, at_once(100, Millis(5_000)), rng).await;
            change(workload, name, messages.iter().map(delete).collect(), rng).await;
        }
    }
    is_empty
}
