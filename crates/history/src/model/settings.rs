//! The oracle's `PutQueue`.
//!
//! Not here: tags and stored attributes, which affect no message; push settings and alerts
//! (`routing.rs`).

use std::rc::Rc;

use bessemer_model::limits::{
    MAX_RESERVATIONS_DEFAULT, MESSAGE_EXPIRATION_MAX, SQS_EXPIRATION_DEFAULT, SQS_EXPIRATION_MAX,
    SQS_TIMEOUT_DEFAULT,
};
use bessemer_model::rejection::Quotum;
use bessemer_model::{
    DeadLetter, DeadLetterPatch, OptionsPatch, Outcome, QueueName, QueueOptions, QueuePatch,
    QueueSettings, QueueWorker, Rejection, Rules, WorkerPatch,
};

use super::{Counters, Project, Queue, Told, within};

impl Counters {
    pub(super) fn put(&self, of: &mut Project, name: &QueueName, patch: &QueuePatch) -> Told {
        let given = patch.options.as_deref().cloned().unwrap_or_default();
        let existing = of.queues.get(name).map(|queue| queue.settings.clone());
        let created = existing.is_none();
        if created && patch.must_exist {
            return Err(Rejection::QueueMissing { queue: name.clone() });
        }
        let old = existing.unwrap_or_else(|| self.defaults(given.rules));
        // These protocols show a queue without expiry with their longest expiration.
        let longest = match given.rules {
            Rules::Sqs => Some(SQS_EXPIRATION_MAX),
            Rules::Native => self.is_ironmq.then_some(MESSAGE_EXPIRATION_MAX),
        };
        let is_kept = old.options.never_expire;
        let expiration = patch.message_expiration.filter(|it| !is_kept || Some(*it) != longest);
        let dead_letter = dead_letter(name, old.dead_letter.clone(), patch.dead_letter.as_ref());
        let worker = worker(of, old.worker.clone(), patch.worker.as_ref());
        let mut reasons = Vec::from_iter(dead_letter.clone().err());
        reasons.extend(worker.clone().err());
        let settings = QueueSettings {
            message_timeout: patch.message_timeout.unwrap_or(old.message_timeout),
            message_expiration: expiration.unwrap_or(old.message_expiration),
            dead_letter: dead_letter.unwrap_or_default(),
            worker: worker.unwrap_or_default(),
            push: None,
            alerts: Vec::new(),
            options: options(old.options, &given, expiration.is_some()),
        };
        let QueueOptions { fifo, content_deduplication, deduplicate_per_key, .. } =
            settings.options;
        let may_set_type = self.is_at_version_7
            && given.rules == Rules::Native
            && !self.is_ironmq
            && !given.create_only
            && of.queues.get(name).is_some_and(|queue| is_undeclared(queue));
        if !created && !may_set_type && fifo != old.options.fifo {
            reasons.push(Rejection::QueueTypeFixed { queue: name.clone(), kind: "" });
        }
        if !fifo && (content_deduplication || deduplicate_per_key) {
            reasons.push(Rejection::setting("These options need a FIFO queue"));
        }
        let target = match &patch.dead_letter {
            Some(DeadLetterPatch::Set { queue: Some(target), .. }) => Some(target),
            Some(_) | None => None,
        };
        let is_fifo = |name: &QueueName| of.queues.get(name).map(|it| it.settings.options.fifo);
        if given.rules == Rules::Sqs && target.is_some_and(|target| is_fifo(target) != Some(fifo)) {
            reasons.push(Rejection::setting("The dead-letter queue is missing or of another type"));
        }
        if given.create_only && !created && settings != old {
            reasons.push(Rejection::QueueDiffers { queue: name.clone(), setting: "".into() });
        }
        let makes = u64::from(created || target.is_some_and(|it| !of.queues.contains_key(it)));
        reasons.extend(
            within(Quotum::Queues, of.queues.len() as u64, makes, of.quota.queues_max).err(),
        );
        self.refuse(reasons)?;
        Rc::make_mut(of.queues.entry(name.clone()).or_default()).settings = settings.clone();
        Ok(Outcome::QueuePut { settings, created })
    }

    /// The settings of a queue that the current request creates.
    pub(super) fn defaults(&self, rules: Rules) -> QueueSettings {
        let mut settings = QueueSettings::default();
        if rules == Rules::Sqs {
            settings.message_timeout = SQS_TIMEOUT_DEFAULT;
            settings.message_expiration = SQS_EXPIRATION_DEFAULT;
        } else {
            settings.options.never_expire = !self.is_ironmq;
        }
        settings
    }

    /// The queue `name`, which is created with the defaults if it is missing.
    pub(super) fn open<'a>(&self, of: &'a mut Project, name: QueueName) -> &'a mut Queue {
        Rc::make_mut(of.queues.entry(name).or_insert_with(|| {
            Rc::new(Queue { settings: self.defaults(Rules::Native), ..Queue::default() })
        }))
    }
}

/// Whether it has the default settings, and every message that it ever got still waits.
fn is_undeclared(queue: &Queue) -> bool {
    let options = QueueOptions { pause: None, never_expire: false, ..queue.settings.options };
    let waiting = queue.messages.values().filter(|it| it.held.is_none() && it.buried.is_none());
    QueueSettings { options, ..queue.settings.clone() } == QueueSettings::default()
        && queue.total > 0
        && waiting.count() as u64 == queue.total
}

fn options(old: QueueOptions, given: &OptionsPatch, sets_expiration: bool) -> QueueOptions {
    QueueOptions {
        fifo: given.fifo.unwrap_or(old.fifo),
        content_deduplication: given.content_deduplication.unwrap_or(old.content_deduplication),
        deduplicate_per_key: given.deduplicate_per_key.unwrap_or(old.deduplicate_per_key),
        never_expire: given.never_expire.unwrap_or(old.never_expire && !sets_expiration),
        rotate_returned: given.rotate_returned.unwrap_or(old.rotate_returned),
        delay: given.delay.unwrap_or(old.delay),
        wait: given.wait.unwrap_or(old.wait),
        message_bytes_max: given.message_bytes_max.unwrap_or(old.message_bytes_max),
        pause: old.pause,
    }
}

/// The worker after `patch`.
fn worker(
    of: &Project,
    before: Option<QueueWorker>,
    patch: Option<&WorkerPatch>,
) -> Result<Option<QueueWorker>, Rejection> {
    match patch {
        None => Ok(before),
        Some(WorkerPatch::Remove) => Ok(None),
        Some(WorkerPatch::Set(worker)) if of.codes.contains_key(&worker.task.code) => {
            Ok(Some(worker.clone()))
        }
        Some(WorkerPatch::Set(worker)) => {
            Err(Rejection::CodeMissing { code: worker.task.code.as_str().into() })
        }
    }
}

/// The dead-letter setting of the queue `name`, changed by `patch`.
fn dead_letter(
    name: &QueueName,
    before: Option<DeadLetter>,
    patch: Option<&DeadLetterPatch>,
) -> Result<Option<DeadLetter>, Rejection> {
    let (target, max) = match patch {
        None => return Ok(before),
        Some(DeadLetterPatch::Remove) => return Ok(None),
        Some(DeadLetterPatch::Set { queue, max_reservations }) => (queue, max_reservations),
    };
    let kept = before.as_ref().map_or(MAX_RESERVATIONS_DEFAULT, |set| set.max_reservations);
    let Some(queue) = target.clone().or(before.map(|set| set.queue)) else {
        return Err(Rejection::DeadLetterUnnamed { queue: name.clone() });
    };
    match queue == *name {
        true => Err(Rejection::DeadLetterLoop { queue }),
        false => Ok(Some(DeadLetter { queue, max_reservations: max.unwrap_or(kept) })),
    }
}
