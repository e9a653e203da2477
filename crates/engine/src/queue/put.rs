//! Put: makes a queue, or changes the given settings of one.
//!
//! Not here: what the settings do. Source: ironmq-v3.md 3.2, 8.
//! Invariant: a queue is never its own dead-letter queue; its other targets form no loop
//! (`loops`); a queue's type changes only while it `is_undeclared`.

use bessemer_model::limits::{
    MAX_RESERVATIONS_DEFAULT, MAX_RESERVATIONS_MAX, MESSAGE_EXPIRATION_MAX, MESSAGE_EXPIRATION_MIN,
    MESSAGE_TIMEOUT_MAX, MESSAGE_TIMEOUT_MIN, QUEUE_NAME_BYTES_MAX,
};
use bessemer_model::rejection::{Counted, Named, Quotum, Timed};
use bessemer_model::work::WayIn;
use bessemer_model::{
    ClusterVersion, DeadLetter, DeadLetterPatch, Millis, OptionsPatch, Outcome, ProjectId,
    QueueAnnotations, QueueName, QueueOptions, QueuePatch, QueueSettings, Rejection, Rules,
};

use crate::fault::{Fault, Refusal};
use crate::loops;
use crate::loops::graph::{Outputs, Step};
use crate::push;
use crate::queue::defaults::Defaults;
use crate::queue::{alerts, annotations, check_length, check_time, options, store, worker};
use crate::state::{OpenProject, OpenQueue, State};
use crate::tables;
use crate::tables::queue::QueueRow;

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    queue: QueueName,
    patch: &QueuePatch,
) -> Result<Outcome, Refusal> {
    let put = check(state, project, queue, patch)?;
    let created = put.queue.is_none();
    let is_compared = !created && patch.options.as_ref().is_some_and(|given| given.create_only);
    let settings = if is_compared { put.settings } else { change(state, put)? };
    Ok(tell(settings, created))
}

struct Put {
    project: OpenProject,
    name: QueueName,
    /// `None`: to be made.
    queue: Option<OpenQueue>,
    /// As they will be.
    settings: QueueSettings,
    /// `None`: unchanged.
    annotations: Option<QueueAnnotations>,
}

fn check(
    state: &State,
    project: &ProjectId,
    name: QueueName,
    patch: &QueuePatch,
) -> Result<Put, Refusal> {
    let project = state.project(project)?;
    check_length(Named::QueueName, name.as_str(), QUEUE_NAME_BYTES_MAX)?;
    let no_options = OptionsPatch::default();
    let given = patch.options.as_deref().unwrap_or(&no_options);
    if let Some(timeout) = patch.message_timeout {
        let min = if given.rules == Rules::Sqs { Millis::ZERO } else { MESSAGE_TIMEOUT_MIN };
        check_time(Timed::MessageTimeout, timeout, min, MESSAGE_TIMEOUT_MAX)?;
    }
    if let Some(expiration) = patch.message_expiration {
        let (min, max) = (MESSAGE_EXPIRATION_MIN, MESSAGE_EXPIRATION_MAX);
        check_time(Timed::MessageExpiration, expiration, min, max)?;
    }
    let queue = state.find_queue(&project, &name)?;
    if queue.is_none() && patch.must_exist {
        return Err(Rejection::QueueMissing { queue: name }.into());
    }
    let defaults = Defaults::of_request(state, &project.id, given.rules);
    // IronMQ and SQS never change the type of an existing queue.
    let may_set_type = queue.as_ref().is_none_or(|queue| {
        state.is_at_least(ClusterVersion::V7)
            && defaults == Defaults::Native
            && !given.create_only
            && is_undeclared(&queue.row)
    });
    let mut before =
        queue.as_ref().map_or_else(|| defaults.settings(), |queue| queue.row.settings.clone());
    if may_set_type {
        before.options.fifo = given.fifo.unwrap_or(false);
    }
    let shown = defaults.shown_as_never(state).filter(|_| before.options.never_expire);
    let expiration = patch.message_expiration.filter(|given| Some(*given) != shown);
    let options = options::check(&name, before.options, expiration, given)?;
    let dead_letter = check_dead_letter(&name, before.dead_letter, patch.dead_letter.as_ref())?;
    let worker = worker::check(state, &project, before.worker, patch.worker.as_ref())?;
    // Adding a subscriber by itself declares no type.
    let sets_kind = may_set_type && patch.push.as_ref().is_some_and(|push| push.kind.is_some());
    let existing = queue.as_ref().filter(|_| !sets_kind).map(|_| before.push);
    let push = push::settings::check(state, &project, &name, existing, patch, defaults)?;
    for to in patch.push.iter().flat_map(|push| push.given()).flat_map(|one| &one.local) {
        push::settings::check_destination(state, &project, to, WayIn::Trigger)?;
    }
    if let (Some(queue), Some(_)) = (&queue, &patch.push) {
        push::settings::check_removed(state, &queue.row, patch)?;
    }
    let alerts = alerts::check(before.alerts, patch.alerts.as_ref())?;
    let (usage, quota) = (&project.row.usage, &project.row.quota);
    let makes_target = match (&patch.dead_letter, &dead_letter) {
        (Some(DeadLetterPatch::Set { queue: Some(_), .. }), Some(set)) => {
            state.find_queue(&project, &set.queue)?.is_none()
        }
        (Some(_) | None, Some(_) | None) => false,
    };
    if (queue.is_none() || makes_target) && usage.queues >= quota.queues_max {
        let limit = quota.queues_max;
        return Err(Rejection::OverQuota { what: Quotum::Queues, limit }.into());
    }
    let settings = QueueSettings {
        message_timeout: patch.message_timeout.unwrap_or(before.message_timeout),
        message_expiration: expiration.unwrap_or(before.message_expiration),
        dead_letter,
        worker,
        push,
        alerts,
        options,
    };
    if given.rules == Rules::Sqs && patch.dead_letter.is_some() {
        options::check_dead_letter_type(state, &project, &settings)?;
    }
    check_targets(state, &project, &name, queue.as_ref(), &settings)?;
    let annotations = check_annotations(state, &project, &name, queue.as_ref(), &settings, given)?;
    Ok(Put { project, name, queue, settings, annotations })
}

/// Whether the queue is as posts alone leave it: it has the default settings, and every message that
/// it ever got still waits. Then no consumer depends on its type yet.
fn is_undeclared(row: &QueueRow) -> bool {
    let options = QueueOptions { pause: None, never_expire: false, ..row.settings.options };
    QueueSettings { options, ..row.settings.clone() } == QueueSettings::default()
        && row.total > 0
        && row.unsent() + row.delayed == row.total
}

/// The annotations after the patch, if they change. Refuses a `create_only` patch that differs.
fn check_annotations(
    state: &State,
    project: &OpenProject,
    name: &QueueName,
    queue: Option<&OpenQueue>,
    settings: &QueueSettings,
    given: &OptionsPatch,
) -> Result<Option<QueueAnnotations>, Refusal> {
    let before = match queue {
        Some(_) => tables::annotations::find(&state.rows, project.row.number, name)?,
        None => annotations::fresh(state),
    };
    let mut after = annotations::check(name, &before, given)?;
    let changed = queue.and_then(|queue| {
        let setting = options::difference(&queue.row.settings, settings).map(Into::into);
        setting.or_else(|| annotations::difference(&before.attributes, &given.attributes))
    });
    if let Some(setting) = changed {
        if given.create_only {
            return Err(Rejection::QueueDiffers { queue: name.clone(), setting }.into());
        }
        after.modified_at = Some(state.now());
    }
    Ok((after != before).then_some(after))
}

/// Refuses a loop, and a new target that would have to be created beyond the quota.
fn check_targets(
    state: &State,
    project: &OpenProject,
    name: &QueueName,
    queue: Option<&OpenQueue>,
    settings: &QueueSettings,
) -> Result<(), Refusal> {
    let before = queue.map(|queue| Outputs::of_queue(&queue.row.settings)).unwrap_or_default();
    let outputs = Outputs::of_queue(settings);
    if outputs == before {
        return Ok(());
    }
    let (known, mut added) = (before.targets(), outputs.targets());
    added.retain(|target| !known.contains(target));
    let limit = project.row.quota.queues_max;
    for target in added.iter().filter(|_| project.row.usage.queues >= limit) {
        if let Step::Queue(target) = target {
            let over = Rejection::OverQuota { what: Quotum::Queues, limit };
            state
                .budget
                .charge_queue(&state.find_queue(project, target)?.ok_or(over)?.row.settings);
        }
    }
    loops::check(state, project, &Step::Queue(name.clone()), outputs, added)
}

/// The dead-letter setting after the patch.
fn check_dead_letter(
    name: &QueueName,
    before: Option<DeadLetter>,
    patch: Option<&DeadLetterPatch>,
) -> Result<Option<DeadLetter>, Rejection> {
    let (target, max_reservations) = match patch {
        None => return Ok(before),
        Some(DeadLetterPatch::Remove) => return Ok(None),
        Some(DeadLetterPatch::Set { queue, max_reservations }) => (queue, *max_reservations),
    };
    if let Some(target) = target {
        check_length(Named::QueueName, target.as_str(), QUEUE_NAME_BYTES_MAX)?;
    }
    if let Some(count) = max_reservations
        && !(1..=MAX_RESERVATIONS_MAX).contains(&count)
    {
        let (count, count_max) = (u64::from(count), u64::from(MAX_RESERVATIONS_MAX));
        let what = Counted::MaxReservations;
        return Err(Rejection::CountOutOfRange { what, count, count_max });
    }
    let kept = before.as_ref().map(|before| before.max_reservations);
    let Some(target) = target.clone().or(before.map(|before| before.queue)) else {
        return Err(Rejection::DeadLetterUnnamed { queue: name.clone() });
    };
    if target == *name {
        return Err(Rejection::DeadLetterLoop { queue: name.clone() });
    }
    let max_reservations = max_reservations.or(kept).unwrap_or(MAX_RESERVATIONS_DEFAULT);
    Ok(Some(DeadLetter { queue: target, max_reservations }))
}

fn change(state: &mut State, put: Put) -> Result<QueueSettings, Fault> {
    let Put { mut project, name, queue, mut settings, annotations } = put;
    assert!(settings.dead_letter.as_ref().is_none_or(|set| set.queue != name), "no loop of one");
    let had = queue.as_ref().is_some_and(|queue| queue.row.settings.worker.is_some());
    worker::list(state, project.row.number, &name, (had, settings.worker.is_some()));
    alerts::assign_ids(state, &mut settings.alerts)?;
    push::settings::assign_ids(state, &mut settings)?;
    match queue {
        Some(mut queue) => {
            let before = std::mem::replace(&mut queue.row.settings, settings.clone());
            if before.alerts.is_empty() || settings.alerts.is_empty() {
                queue.row.alerted_size =
                    if settings.alerts.is_empty() { 0 } else { queue.row.size };
            }
            if let Some(before) = &before.push {
                push::settings::follow(state, &project.id, &queue, before)?;
            } else if settings.push.is_some() {
                push::settings::list(state, &project, &queue);
                state.tell_ready(&project.id, &queue);
            }
            state.save_queue(&project, &mut queue);
        }
        None => {
            let mut queue = store::make_queue(state, &mut project, name.clone(), settings.clone());
            push::settings::list(state, &project, &queue);
            state.save_queue(&project, &mut queue);
            state.save_project(&project);
        }
    }
    if let Some(changed) = annotations {
        annotations::save(state, project.row.number, &name, &changed);
    }
    Ok(settings)
}

fn tell(settings: QueueSettings, created: bool) -> Outcome {
    Outcome::QueuePut { settings, created }
}
