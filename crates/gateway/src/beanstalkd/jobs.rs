//! The commands that change jobs and tubes, apart from the reserves.

use bessemer_model::{
    Action, Changed, MessageId, MessageOptions, Millis, NewMessage, Posted, Priority, QueueName,
    Rejection, ReservationId, Rules,
};
use bessemer_service::ServiceError;

use super::command::{Put, Verb};
use super::decoder::Dropped;
use super::reply::{self, Reply};
use super::reservations::Reservation;
use super::retry::Retry;
use super::session::{Session, seconds};
use crate::limits::HeldBody;
use crate::pipeline::Context;
use crate::respond::Refusal;

pub(super) fn job_id(message: MessageId) -> u64 {
    message.sequence().expect("the engine mints every message id from a sequence number")
}

/// `None` in place of `QueueMissing`: a tube that has never had a job has no queue.
pub(super) fn if_queue_exists<T>(result: Result<T, ServiceError>) -> Result<Option<T>, Refusal> {
    match result {
        Err(ServiceError::Rejected(Rejection::QueueMissing { .. })) => Ok(None),
        result => Ok(Some(result?)),
    }
}

impl Session<'_> {
    pub async fn put(&mut self, put: Put, mut body: HeldBody) -> Result<Reply, Refusal> {
        if self.access.log_in_again(&body).await? {
            return Ok(reply::LOGGED_IN);
        }
        self.tubes.count(Verb::Put);
        self.tubes.count_producer();
        let mut retry = Retry::new(self.access.listener);
        loop {
            match self.try_put(put, &mut body).await {
                Err(refusal) if retry.allows(&refusal) => {
                    body.withdraw();
                    retry.pause().await;
                }
                result => return result,
            }
        }
    }

    async fn try_put(&mut self, put: Put, body: &mut HeldBody) -> Result<Reply, Refusal> {
        assert_eq!(body.len(), put.bytes as usize, "a put was retried without its body");
        self.access.authenticate(Verb::Put).await?;
        let tube = self.tubes.used();
        let cx = self.access.start_put(tube.as_str(), body).await?;
        let message = NewMessage {
            body: body.to_vec(),
            delay: seconds(put.delay_s),
            options: MessageOptions {
                priority: Priority(put.priority),
                time_to_run: Some(seconds(put.ttr_s.max(1))),
                never_expires: true,
                overrides_delay: true,
                labels: None,
            },
            ..NewMessage::default()
        };
        let Context { service, caller, project, .. } = &cx;
        let post =
            service.post_each(caller, project, tube.clone(), vec![message], Rules::Native, None);
        Ok(match post.await?[..] {
            [Posted::Stored(id) | Posted::Duplicate(id)] => Reply::line("INSERTED", job_id(id)),
            [Posted::TooLarge { .. }] => reply::JOB_TOO_BIG,
            _ => reply::BAD_FORMAT,
        })
    }

    /// A put whose body was not accepted.
    pub fn put_dropped(&mut self, why: Dropped) -> Reply {
        self.tubes.count(Verb::Put);
        match why {
            Dropped::TooBig => reply::JOB_TOO_BIG,
            Dropped::OutOfMemory => reply::OUT_OF_MEMORY,
            Dropped::ExpectedCrlf => {
                self.tubes.count_producer();
                reply::EXPECTED_CRLF
            }
        }
    }

    pub async fn delete(&mut self, job: u64) -> Result<Reply, Refusal> {
        let cx = self.access.start(Verb::Delete, "").await?;
        if let Some(held) = self.reservations.get(job) {
            let action = Action::Remove { reservation: Some(held.id) };
            let changed = change(&cx, held.queue.clone(), held.message, action).await?;
            self.forget(job, changed);
            // After its time to run, the job may have moved to a dead-letter queue.
            if changed != Changed::Missing {
                return Ok(if_done(changed, reply::DELETED));
            }
        }
        self.change_any(&cx, job, Action::Remove { reservation: None }, reply::DELETED).await
    }

    /// `touch`, `release` or `bury`.
    pub async fn change_own(
        &mut self,
        verb: Verb,
        job: u64,
        action: impl FnOnce(ReservationId) -> Action,
        done: Reply,
    ) -> Result<Reply, Refusal> {
        let cx = self.access.start(verb, "").await?;
        let Some(held) = self.reservations.get(job) else { return Ok(reply::NOT_FOUND) };
        let changed = change(&cx, held.queue.clone(), held.message, action(held.id)).await?;
        let held = self.forget(job, changed);
        if let Some(held) = held.filter(|_| verb == Verb::Touch && changed == Changed::Done) {
            self.reservations.insert(job, held);
        }
        Ok(if_done(changed, done))
    }

    pub async fn kick_job(&self, job: u64) -> Result<Reply, Refusal> {
        let cx = self.access.start(Verb::KickJob, "").await?;
        self.change_any(&cx, job, Action::Kick, reply::KICKED).await
    }

    pub async fn kick(&self, count_max: u32) -> Result<Reply, Refusal> {
        let tube = self.tubes.used();
        let cx = self.access.start(Verb::Kick, tube.as_str()).await?;
        let kicked = cx.service.kick_up_to(&cx.caller, &cx.project, tube, count_max).await;
        Ok(Reply::line("KICKED", if_queue_exists(kicked)?.unwrap_or(0)))
    }

    pub async fn pause(&self, tube: QueueName, length: Millis) -> Result<Reply, Refusal> {
        let cx = self.access.start(Verb::PauseTube, tube.as_str()).await?;
        let must_exist = self.tubes.named(&tube).is_none();
        cx.service.pause_queue(&cx.caller, &cx.project, tube, length, must_exist, None).await?;
        Ok(reply::PAUSED)
    }

    fn forget(&mut self, job: u64, changed: Changed) -> Option<Reservation> {
        // The log's deadline is earlier than this node's estimate, by the time of the reply.
        if changed == Changed::Stale && self.reservations.is_running(job) {
            self.tubes.counts().timeouts += 1;
        }
        self.reservations.remove(job)
    }

    async fn change_any(
        &self,
        cx: &Context,
        job: u64,
        action: Action,
        done: Reply,
    ) -> Result<Reply, Refusal> {
        let Some((queue, message)) = self.locate(cx, job).await? else {
            return Ok(reply::NOT_FOUND);
        };
        Ok(if_done(change(cx, queue, message, action).await?, done))
    }

    /// The queue and message of a job in the connection's project.
    pub async fn locate(
        &self,
        cx: &Context,
        job: u64,
    ) -> Result<Option<(QueueName, MessageId)>, Refusal> {
        let likely = self.likely_tubes(job);
        let found = cx.service.find_message(&cx.caller, &cx.project, job, &likely).await?;
        Ok(found.map(|(queue, status)| (queue, status.id)))
    }

    /// Where to look first for a job.
    pub fn likely_tubes(&self, job: u64) -> Vec<QueueName> {
        let held = self.reservations.get(job).map(|held| &held.queue);
        held.into_iter().chain([self.tubes.used()]).chain(self.tubes.watched()).cloned().collect()
    }
}

async fn change(
    cx: &Context,
    queue: QueueName,
    message: MessageId,
    action: Action,
) -> Result<Changed, Refusal> {
    let changed = cx.service.change(&cx.caller, &cx.project, queue, message, action, None).await;
    Ok(if_queue_exists(changed)?.unwrap_or(Changed::Missing))
}

fn if_done(changed: Changed, done: Reply) -> Reply {
    if changed == Changed::Done { done } else { reply::NOT_FOUND }
}
