//! The part of a put that concerns a queue's options, and the rules that SQS adds to it.
//!
//! Not here: tags and stored attributes (`annotations.rs`), and the pause, which a put keeps.

use bessemer_model::limits::{BODY_BYTES_MAX, DELAY_MAX, WAIT_MAX};
use bessemer_model::rejection::{Counted, Timed};
use bessemer_model::{Millis, OptionsPatch, QueueName, QueueOptions, QueueSettings, Rejection};

use crate::fault::Refusal;
use crate::queue::check_time;
use crate::state::{OpenProject, State};

/// The options after a patch with the options `given` and this `expiration`.
pub(crate) fn check(
    name: &QueueName,
    before: QueueOptions,
    expiration: Option<Millis>,
    given: &OptionsPatch,
) -> Result<QueueOptions, Rejection> {
    let keeps_never = before.never_expire && expiration.is_none();
    let options = QueueOptions {
        content_deduplication: given.content_deduplication.unwrap_or(before.content_deduplication),
        deduplicate_per_key: given.deduplicate_per_key.unwrap_or(before.deduplicate_per_key),
        never_expire: given.never_expire.unwrap_or(keeps_never),
        rotate_returned: given.rotate_returned.unwrap_or(before.rotate_returned),
        delay: given.delay.unwrap_or(before.delay),
        wait: given.wait.unwrap_or(before.wait),
        message_bytes_max: given.message_bytes_max.unwrap_or(before.message_bytes_max),
        ..before
    };
    check_time(Timed::Delay, options.delay, Millis::ZERO, DELAY_MAX)?;
    check_time(Timed::Wait, options.wait, Millis::ZERO, WAIT_MAX)?;
    let (count, count_max) = (u64::from(options.message_bytes_max), BODY_BYTES_MAX as u64);
    if !(1..=count_max).contains(&count) {
        return Err(Rejection::CountOutOfRange { what: Counted::MessageBytes, count, count_max });
    }
    if given.fifo.is_some_and(|fifo| fifo != before.fifo) {
        let queue = name.clone();
        return Err(match given.create_only {
            true => Rejection::QueueDiffers { queue, setting: "fifo".into() },
            false => Rejection::QueueTypeFixed { queue, kind: kind(before.fifo) },
        });
    }
    if !options.fifo && (options.content_deduplication || options.deduplicate_per_key) {
        return Err(Rejection::setting(format!(
            "Queue {name} is not a FIFO queue, so it cannot have content-based deduplication or a \
             deduplication scope"
        )));
    }
    Ok(options)
}

fn kind(fifo: bool) -> &'static str {
    if fifo { "FIFO" } else { "standard" }
}

/// SQS requires the dead-letter queue to exist and to have the type of its source.
pub(crate) fn check_dead_letter_type(
    state: &State,
    project: &OpenProject,
    settings: &QueueSettings,
) -> Result<(), Refusal> {
    let Some(dead_letter) = &settings.dead_letter else { return Ok(()) };
    let (name, fifo) = (&dead_letter.queue, settings.options.fifo);
    let why = match state.find_queue(project, name)? {
        Some(target) if target.row.settings.options.fifo == fifo => return Ok(()),
        Some(_) => {
            format!("Dead-letter queue {name} must be a {} queue, like its source", kind(fifo))
        }
        None => format!("Dead-letter queue {name} does not exist. Create it first"),
    };
    Err(Rejection::setting(why).into())
}

/// The name of the first setting that a put would change.
pub(crate) fn difference(before: &QueueSettings, after: &QueueSettings) -> Option<&'static str> {
    let (old, new) = (before.options, after.options);
    let differences = [
        ("message_timeout", before.message_timeout != after.message_timeout),
        ("message_expiration", before.message_expiration != after.message_expiration),
        ("dead_letter", before.dead_letter != after.dead_letter),
        ("worker", before.worker != after.worker),
        ("push", before.push != after.push),
        ("alerts", before.alerts != after.alerts),
        ("content_deduplication", old.content_deduplication != new.content_deduplication),
        ("deduplication_scope", old.deduplicate_per_key != new.deduplicate_per_key),
        ("never_expire", old.never_expire != new.never_expire),
        ("rotate_returned", old.rotate_returned != new.rotate_returned),
        ("delay", old.delay != new.delay),
        ("wait", old.wait != new.wait),
        ("message_bytes_max", old.message_bytes_max != new.message_bytes_max),
    ];
    differences.into_iter().find_map(|(name, differs)| differs.then_some(name))
}
