//! What a worker does with its secrets and its task token.

use std::time::Duration;

use bessemer_history::event::Tenant;
use bessemer_model::work::{Job, TaskCredential};
use bessemer_model::{AttemptId, Millis, NewMessage, QueueName};
use bessemer_service::{Caller, ServiceError};

use super::Ledger;
use crate::doors::Doors;
use crate::node::PATIENCE;
use crate::queues::project_of;
use crate::seed::Rng;

/// Only workers post to it.
pub(super) const QUEUE: &str = "results";

/// Names the attempt that posted it.
pub(super) fn body(AttemptId { task, number }: AttemptId) -> Vec<u8> {
    format!("attempt {number} of {task}").into_bytes()
}

/// Posts with one attempt's token.
#[derive(Clone)]
pub struct Poster {
    doors: Doors,
    ledger: Ledger,
    attempt: AttemptId,
    credential: TaskCredential,
    rng: Rng,
    /// From an earlier post. Reusing it, as an open stream does, leaves the check to the log.
    caller: Option<Caller>,
}

impl Poster {
    /// Checks the job's secrets and credential. `None` if its code may not post.
    pub fn of(
        job: &Job,
        (tenant, number): (Tenant, u32),
        doors: &Doors,
        ledger: &Ledger,
    ) -> Option<Poster> {
        let attempt = AttemptId { task: job.task, number };
        if !job.secrets.iter().map(|(name, _)| name).eq(&job.program.secrets) {
            ledger.blame(format!("{attempt:?} lacks a secret"));
        }
        for (name, value) in &job.secrets {
            let place = (tenant, name.clone());
            if !ledger.lock().secrets.get(&place).is_some_and(|set| set.sent.contains(&value.0)) {
                ledger.blame(format!("{attempt:?} got {name}={}, which was never set", value.0));
            }
            ledger.count("secrets given to jobs");
        }
        if job.program.allow.is_empty() {
            return None;
        }
        let own = job.credential.clone().filter(|own| own.project == project_of(tenant));
        let Some(credential) = own else {
            ledger.blame(format!("{attempt:?} has the credential {:?}", job.credential));
            return None;
        };
        let rng = Rng::new(job.task.0 ^ u64::from(number) << 40);
        Some(Poster {
            doors: doors.clone(),
            ledger: ledger.clone(),
            attempt,
            credential,
            rng,
            caller: None,
        })
    }

    /// Posts once, through any node. The log shows what came of it.
    pub async fn post(&mut self) {
        let Some(door) = self.doors.door(self.doors.any(&mut self.rng)) else { return };
        let TaskCredential { project, token, .. } = self.credential.clone();
        let known = self.caller.clone().filter(|_| self.rng.chance(800_000));
        let (delay, body) = (Millis::ZERO, body(self.attempt));
        let messages = vec![NewMessage {
            body,
            delay,
            expiration: None,
            ordering_key: None,
            extras: Default::default(),
            options: Default::default(),
        }];
        let posted = self.doors.call(door, PATIENCE, |node| {
            Box::pin(async move {
                let caller = match known {
                    Some(caller) => caller,
                    None => node.service().authenticate(Some(&token.0)).await.ok()?,
                };
                let queue = QueueName::new(QUEUE);
                let posted = node.service().post(&caller, &project, queue, messages, None).await;
                Some((caller, posted))
            })
        });
        let Some(Some((caller, posted))) = posted.await else { return };
        if let Err(ServiceError::Forbidden(why)) = posted {
            self.ledger.blame(format!("{:?} may not post: {why:?}", self.attempt));
        }
        self.caller = Some(caller);
    }

    /// The wait between a worker's end and its late post: a race with the report of that end, or
    /// long enough for another attempt to start.
    pub fn delay(&mut self) -> Duration {
        let ms_max = *self.rng.pick(&[20, 8_000]);
        Duration::from_millis(self.rng.below(ms_max))
    }
}
