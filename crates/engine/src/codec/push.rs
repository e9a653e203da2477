//! Encoding of push settings and alerts, in rows and in patches.

use bessemer_model::alert::{Alert, AlertDirection, AlertKind, AlertRule, AlertsPatch};
use bessemer_model::push::{
    Destination, PushKind, PushPatch, PushSettings, Subscriber, SubscribersPatch, WebhookId,
};
use bessemer_model::{
    AlertId, CodeName, Millis, PoolName, QueueName, QueuePatch, SubscriberId, WorkerPatch,
};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::options::{put_flags, put_options_patch, take_flags, take_options_patch};
use crate::codec::security::{index_of, take_listed};
use crate::codec::work_fields::{put_headers, take_headers};
use crate::codec::work_values::{put_task, take_task};
use crate::fault::DecodeError;

/// Tags of the fields in the prefix of a queue patch.
const PUSH: u8 = 1;
const ALERTS: u8 = 2;
const MUST_EXIST: u8 = 3;
const OPTIONS: u8 = 4;
const WORKER_BATCH: u8 = 5;
const KEEP_FAILED: u8 = 6;

/// Each is encoded as its index. Only append.
const KINDS: [PushKind; 2] = [PushKind::Unicast, PushKind::Multicast];
const ALERT_KINDS: [AlertKind; 2] = [AlertKind::Fixed, AlertKind::Progressive];
const DIRECTIONS: [AlertDirection; 2] = [AlertDirection::Ascending, AlertDirection::Descending];

/// Bits of a subscriber's flags. Format 2 has only the first, and format 6 added
/// `ACKNOWLEDGES_LATER`. The rest is an index of `WEBHOOK_IDS`.
const HAS_SECRET: u8 = 1;
const DELIVERED_ON_202: u8 = 2;
const PAUSED: u8 = 64;
const ACKNOWLEDGES_LATER: u8 = 128;
const WEBHOOK_ID_SHIFT: u8 = 2;
const WEBHOOK_IDS: [Option<WebhookId>; 3] =
    [None, Some(WebhookId::Unique), Some(WebhookId::MessageId)];

/// Numbers of the variants of a list's patch.
const ADD: u8 = 1;
const REPLACE: u8 = 2;
const REMOVE: u8 = 3;

pub(crate) fn put_destination(writer: &mut Writer, destination: &Destination) {
    match destination {
        Destination::Queue(queue) => {
            writer.u8(1);
            writer.text(queue.as_str());
        }
        Destination::Code(task) if destination.needs_version_7() => {
            writer.u8(3);
            put_task(writer, task);
        }
        Destination::Code(task) => {
            writer.u8(2);
            writer.text(task.code.as_str());
            writer.text(task.pool.as_str());
        }
    }
}

pub(crate) fn take_destination(reader: &mut Reader<'_>) -> Result<Destination, DecodeError> {
    Ok(match reader.u8()? {
        1 => Destination::Queue(QueueName::new(reader.text()?)),
        2 => Destination::code(CodeName::new(reader.text()?), PoolName::new(reader.text()?)),
        3 => Some(Destination::Code(Box::new(take_task(reader)?)))
            .filter(Destination::needs_version_7)
            .ok_or_else(|| reader.malformed())?,
        other => return Err(reader.unknown(other)),
    })
}

fn put_subscriber(writer: &mut Writer, subscriber: &Subscriber) {
    writer.text(&subscriber.name);
    writer.text(&subscriber.url);
    writer.option(subscriber.local.as_ref(), put_destination);
    put_headers(writer, &subscriber.headers);
    writer.var(subscriber.concurrency.into());
    writer.var(subscriber.rate_per_s.into());
    let has_secret = u8::from(subscriber.signing_secret.is_some()) * HAS_SECRET;
    let on_202 = match subscriber.delivered_on_202 {
        None => 0,
        Some(true) => DELIVERED_ON_202,
        Some(false) => ACKNOWLEDGES_LATER,
    };
    let webhook_id = index_of(&WEBHOOK_IDS, &subscriber.webhook_id) << WEBHOOK_ID_SHIFT;
    writer.u8(has_secret | on_202 | webhook_id | (u8::from(subscriber.is_paused) * PAUSED));
    subscriber.signing_secret.iter().for_each(|secret| writer.text(secret));
}

fn take_subscriber(reader: &mut Reader<'_>) -> Result<Subscriber, DecodeError> {
    let (name, url) = (reader.text()?.into(), reader.text()?.into());
    let (local, headers) = (reader.option(take_destination)?, take_headers(reader)?);
    let (concurrency, rate_per_s, flags) = (reader.var32()?, reader.var32()?, reader.u8()?);
    let webhook_id =
        WEBHOOK_IDS.get(usize::from((flags & !(ACKNOWLEDGES_LATER | PAUSED)) >> WEBHOOK_ID_SHIFT));
    Ok(Subscriber {
        name,
        url,
        local,
        headers,
        concurrency,
        rate_per_s,
        is_paused: flags & PAUSED != 0,
        webhook_id: *webhook_id.ok_or_else(|| reader.unknown(flags))?,
        delivered_on_202: match flags & (DELIVERED_ON_202 | ACKNOWLEDGES_LATER) {
            0 => None,
            DELIVERED_ON_202 => Some(true),
            ACKNOWLEDGES_LATER => Some(false),
            _ => return Err(reader.unknown(flags)),
        },
        signing_secret: if flags & HAS_SECRET == 0 { None } else { Some(reader.text()?.into()) },
    })
}

pub(crate) fn put_push(writer: &mut Writer, push: &PushSettings) {
    writer.u8(index_of(&KINDS, &push.kind));
    writer.list(&push.subscribers, |writer, (id, subscriber)| {
        writer.var(id.0);
        put_subscriber(writer, subscriber);
    });
    writer.var(push.retries.into());
    writer.var(push.retries_delay.0);
    writer.var(push.retries_delay_max.0);
    put_flags(writer, [push.honor_retry_after, push.keep_failed]);
    writer.var(push.timeout.0);
    writer.option_text(push.error_queue.as_ref().map(QueueName::as_str));
}

pub(crate) fn take_push(reader: &mut Reader<'_>) -> Result<PushSettings, DecodeError> {
    let kind = take_listed(reader, &KINDS)?;
    let subscribers =
        reader.list(|reader| Ok((SubscriberId(reader.var()?), take_subscriber(reader)?)))?;
    let (retries, delay, delay_max) = (reader.var32()?, reader.var()?, reader.var()?);
    let [honor_retry_after, keep_failed] = take_flags(reader)?;
    Ok(PushSettings {
        kind,
        subscribers,
        retries,
        retries_delay: Millis(delay),
        retries_delay_max: Millis(delay_max),
        honor_retry_after,
        keep_failed,
        timeout: Millis(reader.var()?),
        error_queue: reader.option_text()?.map(QueueName::new),
    })
}

fn put_rule(writer: &mut Writer, rule: &AlertRule) {
    writer.u8(index_of(&ALERT_KINDS, &rule.kind));
    writer.u8(index_of(&DIRECTIONS, &rule.direction));
    writer.var(rule.trigger);
    writer.text(rule.queue.as_str());
    writer.var(rule.snooze.0);
}

fn take_rule(reader: &mut Reader<'_>) -> Result<AlertRule, DecodeError> {
    Ok(AlertRule {
        kind: take_listed(reader, &ALERT_KINDS)?,
        direction: take_listed(reader, &DIRECTIONS)?,
        trigger: reader.var()?,
        queue: QueueName::new(reader.text()?),
        snooze: Millis(reader.var()?),
    })
}

pub(crate) fn put_alert(writer: &mut Writer, alert: &Alert) {
    writer.var(alert.id.0);
    put_rule(writer, &alert.rule);
    writer.option_var(alert.last_triggered_at.map(|at| at.0));
}

pub(crate) fn take_alert(reader: &mut Reader<'_>) -> Result<Alert, DecodeError> {
    let (id, rule) = (AlertId(reader.var()?), take_rule(reader)?);
    Ok(Alert { id, rule, last_triggered_at: reader.option_var()?.map(Millis) })
}

pub(crate) fn put_queue_fields(writer: &mut Writer, patch: &QueuePatch) {
    writer.field(PUSH, patch.push.as_deref(), put_push_patch);
    writer.field(ALERTS, patch.alerts.as_ref(), |writer, alerts| match alerts {
        AlertsPatch::Add(rules) | AlertsPatch::Replace(rules) => {
            writer.u8(if matches!(alerts, AlertsPatch::Add(_)) { ADD } else { REPLACE });
            writer.list(rules, put_rule);
        }
        AlertsPatch::Remove(ids) => {
            writer.u8(REMOVE);
            writer.list(ids, |writer, id| writer.var(id.0));
        }
    });
    writer.flag_field(MUST_EXIST, patch.must_exist);
    writer.field(OPTIONS, patch.options.as_deref(), put_options_patch);
    writer.field(WORKER_BATCH, patch.worker_batch().map(u64::from), Writer::var);
    let keep_failed = patch.push.as_ref().and_then(|push| push.keep_failed);
    writer.field(KEEP_FAILED, keep_failed.map(u8::from), Writer::u8);
}

pub(crate) fn take_queue_fields(
    reader: &mut Reader<'_>,
    patch: &mut QueuePatch,
) -> Result<(), DecodeError> {
    patch.push = reader.field(PUSH, take_push_patch)?.map(Box::new);
    patch.alerts = reader.field(ALERTS, |reader| match reader.u8()? {
        ADD => reader.list(take_rule).map(AlertsPatch::Add),
        REPLACE => reader.list(take_rule).map(AlertsPatch::Replace),
        REMOVE => reader.list(|reader| reader.var().map(AlertId)).map(AlertsPatch::Remove),
        other => Err(reader.unknown(other)),
    })?;
    patch.must_exist = reader.flag_field(MUST_EXIST)?;
    patch.options = reader.field(OPTIONS, take_options_patch)?.map(Box::new);
    if let Some(WorkerPatch::Set(worker)) = &mut patch.worker {
        worker.batch = reader.field(WORKER_BATCH, Reader::var32)?;
    }
    if let Some(push) = &mut patch.push {
        push.keep_failed = reader.field(KEEP_FAILED, Reader::flag)?;
    }
    Ok(())
}

fn put_push_patch(writer: &mut Writer, patch: &PushPatch) {
    writer.option(patch.kind, |writer, kind| writer.u8(index_of(&KINDS, &kind)));
    writer.option(patch.subscribers.as_ref(), |writer, subscribers| match subscribers {
        SubscribersPatch::Add(given) | SubscribersPatch::Replace(given) => {
            writer.u8(if matches!(subscribers, SubscribersPatch::Add(_)) { ADD } else { REPLACE });
            writer.list(given, put_subscriber);
        }
        SubscribersPatch::Remove(names) => {
            writer.u8(REMOVE);
            writer.list(names, |writer, name| writer.text(name));
        }
    });
    writer.option_var(patch.retries.map(u64::from));
    for time in [patch.retries_delay, patch.retries_delay_max, patch.timeout] {
        writer.option_var(time.map(|time| time.0));
    }
    writer.option(patch.honor_retry_after.map(u8::from), Writer::u8);
    writer.option_text(patch.error_queue.as_ref().map(QueueName::as_str));
}

fn take_push_patch(reader: &mut Reader<'_>) -> Result<PushPatch, DecodeError> {
    Ok(PushPatch {
        kind: reader.option(|reader| take_listed(reader, &KINDS))?,
        subscribers: reader.option(|reader| match reader.u8()? {
            ADD => reader.list(take_subscriber).map(SubscribersPatch::Add),
            REPLACE => reader.list(take_subscriber).map(SubscribersPatch::Replace),
            REMOVE => {
                reader.list(|reader| reader.text().map(Into::into)).map(SubscribersPatch::Remove)
            }
            other => Err(reader.unknown(other)),
        })?,
        retries: reader.option_var32()?,
        retries_delay: reader.option_var()?.map(Millis),
        retries_delay_max: reader.option_var()?.map(Millis),
        timeout: reader.option_var()?.map(Millis),
        honor_retry_after: reader.option(Reader::flag)?,
        error_queue: reader.option_text()?.map(QueueName::new),
        keep_failed: None,
    })
}
