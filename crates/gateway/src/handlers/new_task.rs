//! Converts a task to be created between the API and the model, for every way in.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use bessemer_model::push::Destination;
use bessemer_model::work::outbox::OutboxRow;
use bessemer_model::work::{Cost, NewTask, TaskOptions, Unique, WayIn};
use bessemer_model::{CodeName, Millis, PoolName, QueueName, Quota, Rejection};
use bessemer_service::Caller;
use bessemer_wire_core::json::{self, Json, Side};
use bessemer_wire_core::reflect::Object;
use bessemer_wire_core::v1;
use serde_json::{Map, Value};

use super::{priority, shown_priority};
use crate::names::{pool, task_id};
use crate::respond::Refusal;
use crate::trace_context;

/// A task as it was asked for.
pub(crate) fn new_task(given: v1::NewTask, quota: &Quota) -> Result<NewTask, Refusal> {
    if given.code.is_empty() {
        return Err(Refusal::Bad("A task needs the field `code`, which names its function".into()));
    }
    let unique = Unique {
        value: given.unique.as_str().into(),
        replace: given.replace,
        delay_max: given.delay_max_ms.map(Millis),
    };
    let unique = Some(unique).filter(|unique| *unique != Unique::default());
    let early_id = (!given.early_id.is_empty()).then(|| given.early_id.parse()).transpose();
    let why = "early_id must be ea and 22 hexadecimal digits in lower case";
    let limit_costs = BTreeMap::from_iter(given.limit_costs);
    Ok(NewTask {
        code: CodeName::new(given.code),
        payload: given.payload.into(),
        priority: priority(given.priority)?,
        timeout: quota.trigger_timeout(given.timeout_ms.map(Millis)),
        delay: Millis(given.delay_ms),
        pool: pool(&given.pool),
        label: given.label.into(),
        trace: trace_context::of_fields(&given.traceparent, &given.tracestate)?,
        options: TaskOptions {
            key: given.key.into(),
            unique,
            expires: given.expires_ms.map(Millis),
            reference: given.reference.into(),
            once: given.once.into(),
            retry_of: (!given.retry_of.is_empty()).then(|| task_id(&given.retry_of)),
            accepts_unknown: given.accept_unknown,
            inherited_key: given.inherited_key.into(),
            early_id: early_id.map_err(|()| Refusal::Bad(why.to_owned()))?,
            supersede: given.supersede,
            cost: Cost {
                amount: given.cost,
                of_limits: limit_costs
                    .into_iter()
                    .map(|(name, cost)| (name.into(), cost))
                    .collect(),
            },
            is_checked: given.checked_arguments,
        },
    })
}

/// The same the other way.
pub(super) fn asked_task(task: NewTask) -> v1::NewTask {
    let TaskOptions {
        key,
        unique,
        expires,
        reference,
        once,
        retry_of,
        accepts_unknown,
        inherited_key,
        early_id,
        supersede,
        cost,
        is_checked,
    } = task.options;
    let (unique, (traceparent, tracestate)) =
        (unique.unwrap_or_default(), trace_context::shown(task.trace.as_ref()));
    v1::NewTask {
        code: task.code.to_string(),
        payload: task.payload.into(),
        priority: task.priority.map_or(0, shown_priority),
        timeout_ms: task.timeout.unless_inherited(),
        delay_ms: task.delay.0,
        pool: task.pool.to_string(),
        label: task.label.into(),
        traceparent: traceparent.unwrap_or_default(),
        tracestate: tracestate.unwrap_or_default(),
        unique: unique.value.into(),
        replace: unique.replace,
        delay_max_ms: unique.delay_max.map(|max| max.0),
        expires_ms: expires.map(|after| after.0),
        reference: reference.into(),
        once: once.into(),
        retry_of: retry_of.map(|task| task.to_string()).unwrap_or_default(),
        key: key.into(),
        accept_unknown: accepts_unknown,
        inherited_key: inherited_key.into(),
        early_id: early_id.map(|id| id.to_string()).unwrap_or_default(),
        supersede,
        cost: cost.amount,
        limit_costs: shown_limit_costs(cost),
        checked_arguments: is_checked,
    }
}

pub(super) fn shown_limit_costs<T: FromIterator<(String, u32)>>(cost: Cost) -> T {
    cost.of_limits.into_iter().map(|(name, amount)| (name.into(), amount)).collect()
}

/// The task of a request that also has its own fields for a code, a pool and a timeout.
pub(super) fn with_short_fields(
    task: Option<v1::NewTask>,
    code: &str,
    pool: &str,
    timeout_ms: Option<u64>,
) -> v1::NewTask {
    let mut task = task.unwrap_or_default();
    for (field, short) in [(&mut task.code, code), (&mut task.pool, pool)] {
        if !short.is_empty() {
            short.clone_into(field);
        }
    }
    task.timeout_ms = timeout_ms.or(task.timeout_ms);
    task
}

/// What a route or a queue's worker shows beside those three fields.
pub(super) fn shown_options(task: NewTask) -> Option<v1::NewTask> {
    let task = NewTask { pool: PoolName::inherited(), timeout: Millis::INHERITED, ..task };
    task.has_options().then(|| asked_task(task))
}

/// The task of a trigger. It is checked here too, because the log does not carry its trace context.
pub(super) fn trigger(
    given: v1::NewTask,
    way: WayIn,
    quota: &Quota,
) -> Result<Box<NewTask>, Refusal> {
    let task = new_task(given, quota)?;
    way.check(&task)?;
    Ok(Box::new(task))
}

/// A task that a chain, a subscriber or a group creates.
pub(super) fn code_destination(given: v1::NewTask, way: WayIn) -> Result<Destination, Refusal> {
    let mut task = trigger(given, way, &Quota::default())?;
    if task.timeout.is_inherited() {
        task.timeout = Millis::INHERITED;
    }
    Ok(Destination::Code(task))
}

pub(super) fn destination(
    setting: &str,
    given: v1::TaskDestination,
    way: WayIn,
) -> Result<Destination, Refusal> {
    let task = with_short_fields(given.task, &given.code, &given.pool, None);
    match given.queue.as_str() {
        "" if !task.code.is_empty() => code_destination(task, way),
        queue if !queue.is_empty() && task == v1::NewTask::default() => {
            Ok(Destination::Queue(QueueName::new(queue)))
        }
        _ => Err(Rejection::setting(format!(
            "{setting} needs either a queue, or a code with an optional pool"
        ))
        .into()),
    }
}

pub(super) fn shown_destination(destination: Destination) -> v1::TaskDestination {
    let has_options = destination.needs_version_7();
    match destination {
        Destination::Queue(queue) => {
            v1::TaskDestination { queue: queue.to_string(), ..Default::default() }
        }
        Destination::Code(task) => v1::TaskDestination {
            queue: String::new(),
            code: task.code.to_string(),
            pool: task.pool.to_string(),
            task: has_options.then(|| asked_task(NewTask { pool: PoolName::inherited(), ..*task })),
        },
    }
}

/// Whether `clear` may name this field of a schedule's task.
pub(super) fn is_option(name: &str) -> bool {
    let is_field = v1::TaskPatch::default().fields().iter().any(|field| field.key == name);
    is_field && name != "code" && name != "payload"
}

/// `old` with the fields of `patch`, and without the `cleared` ones.
pub(super) fn patched<'a>(
    old: NewTask,
    mut patch: v1::TaskPatch,
    cleared: impl IntoIterator<Item = &'a str>,
    quota: &Quota,
) -> Result<NewTask, Refusal> {
    let fields = |object: &dyn Object| -> Map<String, Value> {
        serde_json::from_slice(&Json::new(object, Side::Request).to_vec()).expect("it is an object")
    };
    let (old_timeout, mut old) = (old.timeout, asked_task(old));
    old.checked_arguments &= patch.code.is_none() && patch.payload.is_none();
    let kept = std::mem::take(&mut old.payload);
    let payload = patch.payload.take().unwrap_or(kept);
    let (mut all, given) = (fields(&old), fields(&patch));
    for name in cleared {
        if given.contains_key(name) {
            return Err(Refusal::Bad(format!("{name} cannot be both set and cleared")));
        }
        all.remove(name);
    }
    all.extend(given);
    let mut task = v1::NewTask { payload, ..Default::default() };
    json::read_from(Value::Object(all), &mut task, Side::Response).expect("both have these fields");
    let mut task = new_task(task, quota)?;
    // The fallback of an inherited timeout is part of what an idempotency key identifies.
    if task.timeout.is_inherited() && old_timeout.is_inherited() {
        task.timeout = old_timeout;
    }
    Ok(task)
}

/// The caller of a request that may send the row of an outbox.
pub(super) fn sender(caller: &Caller, row: Option<v1::OutboxRow>) -> Cow<'_, Caller> {
    let Some(v1::OutboxRow { written_at_us, writer, caller_key }) = row else {
        return Cow::Borrowed(caller);
    };
    let row = OutboxRow {
        written_at_us,
        writer: (!writer.is_empty()).then(|| task_id(&writer)),
        caller_key: (!caller_key.is_empty()).then(|| caller_key.into()),
    };
    Cow::Owned(Caller { outbox: Some(Arc::new(row)), ..caller.clone() })
}
