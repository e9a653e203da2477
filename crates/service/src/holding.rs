//! Messages a consumer holds for longer than one call: kept reserved while it lives, settled by
//! number, given back at its end.
//!
//! Not here: how deliveries travel, and how many a consumer wants.
//! Invariants: a number is given once, from 1; a delivery leaves when it is settled for good;
//!   only what was heard is kept reserved: who does not read holds nothing for long;
//!   the keeper's task ends soon after the `Holding` was dropped.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};
use std::time::Duration;

use bessemer_model::{
    Command, Failure, Handle, MessageId, Millis, ProjectId, QueueName, Rejection, ScopedAction,
};
use bessemer_seam::BoxFuture;

use crate::activity::STILL_WAITING;
use crate::caller::Caller;
use crate::delivery::{Delivery, Undo};
use crate::failure::ServiceError;
use crate::messages::{Reserve, check_timeout};
use crate::race::{First, all, race};
use crate::service::{Freshness, Service};

/// Messages settled, touched or given back by one command. The least of the log's bounds of a
/// transaction and of an ack.
const TOGETHER_MAX: usize = 100;

/// What a consumer holds. Dropped, it gives back what is left.
pub struct Holding {
    shared: Arc<Shared>,
}

/// What shall become of a delivery.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Settle {
    /// Done with: the message is removed.
    Ack,
    /// Given back to its old place, after a delay.
    Release { delay: Millis },
}

/// Of the holder and its keeper.
struct Shared {
    service: Arc<Service>,
    caller: Caller,
    project: ProjectId,
    queue: QueueName,
    /// Of each reservation and each touch.
    timeout: Millis,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Deliveries by number.
    kept: BTreeMap<u64, Kept>,
    /// How many of them are `settling`.
    settling: usize,
    /// The last number given.
    last: u64,
    /// The last number that was heard.
    heard: u64,
    /// Guards over what was not.
    unheard: Vec<Undo>,
    /// Set when the `Holding` is dropped.
    over: bool,
    keeper: Option<Waker>,
}

#[derive(Clone, Copy)]
struct Kept {
    handle: Handle,
    /// By the runtime's clock, when the reservation was last known to be new.
    fresh_at: Duration,
    /// Its outcome is under way.
    settling: bool,
    /// The log says that it is no longer held.
    lost: bool,
}

impl Service {
    /// Begins to hold messages of `queue`: each for `timeout` at a time, which is prolonged from
    /// its half on, until `allowed` completes. `None` takes the queue's present setting.
    ///
    /// Refuses: `Forbidden`, `TimeOutOfRange`, and without a `timeout` `QueueMissing`.
    pub async fn hold(
        self: Arc<Self>,
        caller: Caller,
        project: ProjectId,
        queue: QueueName,
        timeout: Option<Millis>,
        allowed: BoxFuture<'static, ()>,
    ) -> Result<Holding, ServiceError> {
        caller.may_do(ScopedAction::Consume, &project, queue.as_str())?;
        check_timeout(timeout)?;
        let timeout = match timeout {
            Some(timeout) => timeout,
            None => {
                let found = self.find_queue(&project, &queue, Freshness::Current).await?;
                found.settings.reservation_timeout()
            }
        };
        let (service, state) = (self.clone(), Mutex::default());
        let shared = Arc::new(Shared { service, caller, project, queue, timeout, state });
        self.runtime.spawn(Box::pin(keep(shared.clone(), allowed)));
        Ok(Holding { shared })
    }
}

impl Holding {
    /// Deliveries that are neither settled nor about to be.
    pub fn count(&self) -> usize {
        let state = self.shared.lock();
        state.kept.len() - state.settling
    }

    /// Reserves up to `count` (1..=100) more, waiting up to `wait` for the first. They are held
    /// from `take` on.
    pub fn reserve(
        &self,
        count: u32,
        wait: Millis,
    ) -> BoxFuture<'static, Result<Delivery, ServiceError>> {
        let shared = self.shared.clone();
        Box::pin(async move {
            let Shared { service, caller, project, queue, timeout, .. } = &*shared;
            let ask = Reserve { count, timeout: Some(*timeout), delete: false, wait };
            service.reserve(caller, project, queue, ask, None).await
        })
    }

    /// Holds what was reserved. Gives the number of the first message; the others follow.
    ///
    /// Until `heard` is called the reserve is taken back at the end, as if it had never been.
    pub fn take(&self, delivery: &mut Delivery) -> u64 {
        let fresh_at = self.shared.service.runtime.elapsed();
        let mut state = self.shared.lock();
        let first = state.last + 1;
        for message in &delivery.messages {
            state.last += 1;
            let number = state.last;
            let handle = Handle { message: message.id, reservation: Some(message.reservation) };
            state.kept.insert(number, Kept { handle, fresh_at, settling: false, lost: false });
        }
        state.unheard.extend(delivery.undo.take());
        first
    }

    /// All that was taken so far reached the consumer.
    pub fn heard(&self) {
        let mut state = self.shared.lock();
        state.heard = state.last;
        let undos = std::mem::take(&mut state.unheard);
        drop(state);
        undos.into_iter().for_each(Undo::delivered);
    }

    /// Settles deliveries by number; one result each, in order.
    ///
    /// A number that is not held (any more) is `MessageMissing`. After `NotDone` and `Unknown` the
    /// delivery is still held and may be settled again.
    pub fn settle(
        &self,
        asked: Vec<(u64, Settle)>,
    ) -> BoxFuture<'static, Vec<Result<(), Failure>>> {
        let (mut acks, mut releases) = (Vec::new(), Vec::new());
        for (number, settle) in &asked {
            let Some(handle) = self.shared.lock().begin_to_settle(*number) else { continue };
            match settle {
                Settle::Ack => acks.push((*number, handle)),
                Settle::Release { delay } => releases.push((*number, handle, *delay)),
            }
        }
        let shared = self.shared.clone();
        Box::pin(async move {
            let acked = acks.chunks(TOGETHER_MAX).map(|some| shared.ack(some));
            let released = releases.chunks(TOGETHER_MAX).map(|some| shared.release(some));
            let settled = all(acked.chain(released).collect()).await;
            let mut settled: BTreeMap<u64, _> = settled.into_iter().flatten().collect();
            shared.note(&settled);
            let missing = Failure::Rejected(Rejection::MessageMissing { message: NO_MESSAGE });
            let result = |(number, _)| settled.remove(&number).unwrap_or(Err(missing.clone()));
            asked.into_iter().map(result).collect()
        })
    }
}

/// The message no message ever is.
const NO_MESSAGE: MessageId = MessageId(0);

impl Drop for Holding {
    fn drop(&mut self) {
        let mut state = self.shared.lock();
        state.over = true;
        let undos = std::mem::take(&mut state.unheard);
        let keeper = state.keeper.take();
        drop(state);
        drop(undos);
        if let Some(keeper) = keeper {
            keeper.wake();
        }
    }
}

/// Results by number.
type Settled = Vec<(u64, Result<(), Failure>)>;

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn ack<'a>(&'a self, acks: &'a [(u64, Handle)]) -> BoxFuture<'a, Settled> {
        Box::pin(async move {
            let handles: Vec<Handle> = acks.iter().map(|(_, handle)| *handle).collect();
            let results = self
                .service
                .ack_each(self.caller.fence(), &self.project, &self.queue, &handles)
                .await;
            acks.iter().map(|(number, _)| *number).zip(results).collect()
        })
    }

    fn release<'a>(&'a self, some: &'a [(u64, Handle, Millis)]) -> BoxFuture<'a, Settled> {
        Box::pin(async move {
            let command = |(_, handle, delay): &(u64, Handle, Millis)| Command::ReleaseMessage {
                queue: self.queue.clone(),
                message: handle.message,
                reservation: handle.reservation.expect("what is held is reserved"),
                delay: *delay,
            };
            let results = self.service.propose_each(&self.project, some, command).await;
            let results = results.into_iter().map(|outcome| outcome.map(|_| ()));
            some.iter().map(|(number, ..)| *number).zip(results).collect()
        })
    }

    /// What is settled for good leaves; the rest is held on.
    fn note(&self, settled: &BTreeMap<u64, Result<(), Failure>>) {
        let mut state = self.lock();
        state.settling -= settled.len();
        for (number, result) in settled {
            match result {
                Ok(()) | Err(Failure::Rejected(_)) => {
                    state.kept.remove(number);
                }
                Err(Failure::NotDone(_) | Failure::Unknown) => {
                    if let Some(kept) = state.kept.get_mut(number) {
                        kept.settling = false;
                    }
                }
            }
        }
    }

    /// How long until the first reservation is half over; at least an eighth of it, so that a log
    /// that takes nothing is not asked all the time.
    fn until_touch(&self) -> Duration {
        let timeout = Duration::from_millis(self.timeout.0);
        let now = self.service.runtime.elapsed();
        let state = self.lock();
        let oldest = state.touchable().map(|(_, kept)| kept.fresh_at).min().unwrap_or(now);
        (oldest + timeout / 2).saturating_sub(now).max(timeout / 8)
    }

    /// Prolongs every reservation that has lasted for a quarter of its time, so that the next
    /// round is far.
    async fn touch(&self) {
        let old = Duration::from_millis(self.timeout.0) / 4;
        let now = self.service.runtime.elapsed();
        let due: Vec<(u64, Handle)> = {
            let state = self.lock();
            let due =
                state.touchable().filter(|(_, kept)| now.saturating_sub(kept.fresh_at) >= old);
            due.map(|(number, kept)| (*number, kept.handle)).collect()
        };
        for some in due.chunks(TOGETHER_MAX) {
            let command = |(_, handle): &(u64, Handle)| {
                let (queue, message, timeout) =
                    (self.queue.clone(), handle.message, Some(self.timeout));
                let reservation = handle.reservation.expect("what is held is reserved");
                Command::ExtendMessage { queue, message, reservation, timeout }
            };
            let results = self.service.propose_each(&self.project, some, command).await;
            let mut state = self.lock();
            for ((number, _), result) in some.iter().zip(results) {
                let Some(kept) = state.kept.get_mut(number) else { continue };
                match result {
                    // The first reservation id stays good: every touch is of its lineage.
                    Ok(_) => kept.fresh_at = now,
                    Err(Failure::Rejected(_)) => kept.lost = true,
                    // Tried again soon.
                    Err(Failure::NotDone(_) | Failure::Unknown) => (),
                }
            }
        }
    }

    /// Gives back what was heard and not settled. Counted: the consumer had it.
    async fn give_back(&self) {
        let left: Vec<(u64, Handle, Millis)> = {
            let mut state = self.lock();
            let heard = state.heard;
            let kept = std::mem::take(&mut state.kept).into_iter();
            kept.filter(|(number, kept)| *number <= heard && !kept.lost)
                .map(|(number, kept)| (number, kept.handle, Millis::ZERO))
                .collect()
        };
        for some in left.chunks(TOGETHER_MAX) {
            // What cannot be given back now lapses by itself.
            self.release(some).await;
        }
    }
}

impl State {
    /// `None` when the number is not held, or its outcome is under way.
    fn begin_to_settle(&mut self, number: u64) -> Option<Handle> {
        let kept = self.kept.get_mut(&number).filter(|kept| !kept.settling)?;
        kept.settling = true;
        self.settling += 1;
        Some(kept.handle)
    }

    fn touchable(&self) -> impl Iterator<Item = (&u64, &Kept)> {
        let heard = self.kept.range(..=self.heard);
        heard.filter(|(_, kept)| !kept.settling && !kept.lost)
    }
}

/// Keeps what is held reserved for as long as that is `allowed`, and gives it back when the holder is gone.
async fn keep(shared: Arc<Shared>, mut allowed: BoxFuture<'static, ()>) {
    let mut over = pin!(poll_fn(|cx| {
        let mut state = shared.lock();
        if state.over {
            return Poll::Ready(());
        }
        state.keeper = Some(cx.waker().clone());
        Poll::Pending
    }));
    // A consumer whose window is full does not poll, but is still there.
    let mut present = pin!(async {
        loop {
            shared.service.runtime.sleep(STILL_WAITING).await;
            shared.service.note_poll(&shared.caller, &shared.project, &shared.queue);
        }
    });
    loop {
        let mut alarm = shared.service.runtime.sleep(shared.until_touch());
        let alarm = pin!(race::<(), ()>(alarm.as_mut(), present.as_mut()));
        match race(pin!(race(over.as_mut(), allowed.as_mut())), alarm).await {
            First::Left(_) => break,
            First::Right(_) => shared.touch().await,
        }
    }
    drop(allowed);
    // Not sooner: what the holder has settled may be under way.
    over.await;
    shared.give_back().await;
}
