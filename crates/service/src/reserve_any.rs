//! Reserves of one message: from any of several queues, with a wait of any length, or by its id.
//!
//! Invariants: an idle wait proposes nothing; a reservation whose caller is gone is undone; a
//! wait sees what became due before its end.

use std::future::ready;
use std::pin::{Pin, pin};
use std::time::Duration;

use bessemer_engine::{Fault, read_messages};
use bessemer_model::limits::RESERVE_QUEUES_MAX;
use bessemer_model::rejection::Counted;
use bessemer_model::{
    Command, MessageId, Millis, NotDone, Outcome, ProjectId, QueueCommand, QueueName, Rejection,
    Request, ReservedOne, ScopedAction,
};
use bessemer_seam::mutants::{self, Mutant};

use crate::activity::STILL_WAITING;
use crate::caller::Caller;
use crate::delivery::{Flight, Undo};
use crate::failure::ServiceError;
use crate::race::{First, race};
use crate::service::{Freshness, Service, fenced, mismatched};
use crate::waiters::Turn;

/// How often an idle wait checks that its credential and its project still exist. Each try checks
/// the credential too, so this only bounds how long a useless wait lasts.
const CHECK_PERIOD: Duration = Duration::from_secs(2);
/// How long the outcome of a try is awaited, if need be in the background. A job's time to run may
/// be hours, so a reservation that commits after a long election must still be used or undone.
const TRY_PATIENCE: Duration = Duration::from_secs(120);
/// By how much a follower's estimate of the leader's log time may be too low.
const LOG_TIME_ERROR: Millis = Millis(250);

/// Ends a wait when it completes. It is not polled afterwards.
type Until<'a> = Pin<&'a mut (dyn Future<Output = ()> + Send)>;

/// One reserved message, and the guard over its reply.
#[derive(Debug)]
pub struct Granted {
    pub reserved: ReservedOne,
    /// Kept until the reply is written, then `delivered()`.
    pub undo: Undo,
}

impl Service {
    /// Reserves the most urgent message of 1..=`RESERVE_QUEUES_MAX` queues, waiting for one until
    /// `until` completes. The queues need not exist. Needs consume on each. Cancel-safe.
    ///
    /// An `until` that is already complete makes one try. `None` is linearizable. `until` does not
    /// interrupt a try, unless that has lasted for the service's patience: then `Unknown`. Elections
    /// and overload do not end the wait.
    /// Refuses: `Unauthorized` once the credential is revoked, `NotDone(ShuttingDown)`,
    /// `TooManyWaiters`, `ProjectMissing`, `CountOutOfRange`; and any `NotDone`
    /// when the wait is over and nobody can confirm that the queues are empty.
    pub async fn reserve_any(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queues: &[QueueName],
        mut until: Until<'_>,
    ) -> Result<Option<Granted>, ServiceError> {
        caller.is_in(project)?;
        if !(1..=RESERVE_QUEUES_MAX).contains(&queues.len()) {
            let (count, count_max) = (queues.len() as u64, RESERVE_QUEUES_MAX as u64);
            return Err(
                Rejection::CountOutOfRange { what: Counted::Queues, count, count_max }.into()
            );
        }
        for queue in queues {
            caller.may_do(ScopedAction::Consume, project, queue.as_str())?;
        }
        queues.iter().for_each(|queue| self.note_poll(caller, project, queue));
        // Under load a message is ready and nobody waits for it: then no line is joined.
        let would_overtake = queues.iter().any(|queue| self.waiters.has_line(project, queue));
        if !would_overtake
            && self.sees_ready(project, queues)?
            && let Some(granted) = self.try_any(caller, project, queues, until.as_mut()).await?
        {
            return Ok(Some(granted));
        }
        let is_over = matches!(race(until.as_mut(), pin!(ready(()))).await, First::Left(()));
        if !is_over
            && let Some(granted) =
                Box::pin(self.wait_for_any(caller, project, queues, until)).await?
        {
            return Ok(Some(granted));
        }
        // A read confirms that the queues are empty, so that polling clients do not write to the log.
        self.catch_up_for(project, Freshness::Current).await?;
        self.check_may_wait(caller, project)?;
        // In this order, so that a timer that fires in between is not missed.
        if !self.may_be_due(project, queues)? && !self.sees_ready(project, queues)? {
            return Ok(None);
        }
        let command = QueueCommand::ReserveAny { queues: queues.to_vec() };
        self.reserve_one(caller, project, command, self.options.patience).await
    }

    /// `None` when `until` has completed.
    async fn wait_for_any(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queues: &[QueueName],
        mut until: Until<'_>,
    ) -> Result<Option<Granted>, ServiceError> {
        let project_max = self.waiters_max(project).await?;
        let watched = if mutants::on(Mutant::WaitsOnFirstQueue) { &queues[..1] } else { queues };
        let mut tickets = self.waiters.join_several(project, watched, project_max)?;
        let mut check = self.runtime.sleep(CHECK_PERIOD);
        // Whether a try may have failed and left a message behind.
        let mut may_have_missed = false;
        let mut noted_at = self.runtime.elapsed();
        loop {
            // `until` comes first, so that a stream of hints cannot prolong the wait.
            let event =
                race(until.as_mut(), pin!(race(pin!(tickets.turn()), check.as_mut()))).await;
            let turn = match event {
                First::Left(()) => return Ok(None),
                First::Right(First::Left(turn)) => turn,
                First::Right(First::Right(())) => {
                    self.check_may_wait(caller, project)?;
                    if self.runtime.elapsed() >= noted_at + STILL_WAITING {
                        noted_at = self.runtime.elapsed();
                        self.note_use(caller);
                        queues.iter().for_each(|queue| self.note_poll(caller, project, queue));
                    }
                    may_have_missed = may_have_missed && self.call_if_ready(project, queues)?;
                    check = self.runtime.sleep(CHECK_PERIOD);
                    continue;
                }
            };
            if turn == Turn::ShuttingDown {
                return Err(ServiceError::NotDone(NotDone::ShuttingDown));
            }
            may_have_missed = turn == Turn::Expect || self.sees_ready(project, queues)?;
            if may_have_missed
                && let Some(granted) = self.try_any(caller, project, queues, until.as_mut()).await?
            {
                let queue = &granted.reserved.queue;
                // The queue may not have existed when the wait began.
                self.note_poll(caller, project, queue);
                tickets.found(queue, self.left_in(project, queue));
                return Ok(Some(granted));
            }
            tickets.found_nothing();
        }
    }

    /// Calls the line of the most urgent ready message, and returns whether there is one. The patrol
    /// does that too, but it takes long to pass all lines when many queues are watched.
    fn call_if_ready(&self, project: &ProjectId, queues: &[QueueName]) -> Result<bool, Fault> {
        let best = self.look(project, |rows| read_messages::best_ready(rows, project, queues))?;
        Ok(best.inspect(|index| self.waiters.ready(project, &queues[*index])).is_some())
    }

    fn check_may_wait(&self, caller: &Caller, project: &ProjectId) -> Result<(), ServiceError> {
        self.check_still_current(caller)?;
        self.look(project, |rows| self.project_exists(rows, project))
    }

    /// Whether a timer of the queues may be due that has not fired. Only a log entry fires timers,
    /// and the leader's tick can come after a read.
    fn may_be_due(&self, project: &ProjectId, queues: &[QueueName]) -> Result<bool, Fault> {
        let stores =
            self.look(project, |rows| read_messages::occupied_stores(rows, project, queues))?;
        if stores.is_empty() {
            return Ok(false);
        }
        let offset = self.groups.of_project(project).consensus.status().log_time_offset;
        let end =
            Millis(self.runtime.wall_ms().saturating_add_signed(offset.0)).after(LOG_TIME_ERROR);
        self.look(project, |rows| read_messages::may_have_timer(rows, &stores, end))
    }

    /// Whether this node's state has a ready message in any of the queues.
    fn sees_ready(&self, project: &ProjectId, queues: &[QueueName]) -> Result<bool, Fault> {
        Ok(self.look(project, |rows| read_messages::best_ready(rows, project, queues))?.is_some())
    }

    /// One try of a wait. `None`, with `until` still pending, if it found nothing or failed in a way
    /// that a later try may not.
    async fn try_any(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queues: &[QueueName],
        until: Until<'_>,
    ) -> Result<Option<Granted>, ServiceError> {
        let command = QueueCommand::ReserveAny { queues: queues.to_vec() };
        let patience = TRY_PATIENCE.max(self.options.patience);
        let tried = pin!(self.reserve_one(caller, project, command, patience));
        let given_up = pin!(async {
            self.runtime.sleep(self.options.patience).await;
            until.await;
        });
        match race(tried, given_up).await {
            First::Left(Err(
                ServiceError::NotDone(NotDone::NoLeader | NotDone::Overloaded)
                | ServiceError::Unknown,
            )) => Ok(None),
            First::Left(tried) => tried,
            First::Right(()) => Err(ServiceError::Unknown),
        }
    }

    /// Reserves a ready, delayed or buried message for its time to run. Needs consume. Cancel-safe.
    /// Rejects: `QueueMissing`, `MessageMissing`, `MessageUnavailable`.
    pub async fn reserve_by_id(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: QueueName,
        message: MessageId,
    ) -> Result<Granted, ServiceError> {
        caller.may_do(ScopedAction::Consume, project, queue.as_str())?;
        let command = QueueCommand::ReserveById { queue, message };
        let granted = self.reserve_one(caller, project, command, self.options.patience).await?;
        Ok(granted.unwrap_or_else(|| mismatched("ReserveById")))
    }

    /// Proposes a `ReserveAny` or a `ReserveById` for a caller who may consume its queues.
    async fn reserve_one(
        &self,
        caller: &Caller,
        project: &ProjectId,
        command: QueueCommand,
        patience: Duration,
    ) -> Result<Option<Granted>, ServiceError> {
        self.check_still_valid(caller)?;
        let (origin, command) = (fenced(caller.fence()), Command::Queue(command));
        let request = Request { project: project.clone(), retry: None, origin, command };
        match Flight::new(self.undoer(project), request, patience).await? {
            (Outcome::ReservedOne(one), Some(undo)) => Ok(Some(Granted { reserved: *one, undo })),
            (Outcome::Reserved { messages }, _) if messages.is_empty() => Ok(None),
            _ => mismatched("ReserveAny"),
        }
    }
}
