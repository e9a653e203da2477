// Generated from crates/model/src/work/task_option.rs by sdk/generate. Do not edit.

const options = require("./options.js");

/** @import { SubmitOptions } from "./api.js" */

exports.TASK_OPTIONS = {
  key: options.TEXT,
  delayMs: options.DELAY,
  expiresMs: options.DURATION,
  unique: options.NAME,
  replace: options.FLAG,
  supersede: options.SERIAL,
  cost: options.COST,
  delayMaxMs: options.DURATION,
  reference: options.NAME,
  once: options.NAME,
  acceptUnknown: options.FLAG,
  priority: options.PRIORITY,
  pool: options.NAME,
  timeoutMs: options.DURATION,
  label: options.TEXT,
  traceparent: options.HEADER,
  tracestate: options.HEADER,
};

/** The fields of NewTask. @param {SubmitOptions} given */
exports.taskFields = (given) => ({
  key: given.key,
  delay_ms: given.delayMs,
  expires_ms: given.expiresMs,
  unique: given.unique,
  replace: given.replace || undefined,
  supersede: /** @type {number | undefined} */ (given.supersede),
  cost: typeof given.cost === "object" ? undefined : given.cost,
  limit_costs: typeof given.cost === "object" ? { ...given.cost } : undefined,
  delay_max_ms: given.delayMaxMs,
  reference: given.reference,
  once: given.once,
  accept_unknown: given.acceptUnknown || undefined,
  priority: given.priority,
  pool: given.pool,
  timeout_ms: given.timeoutMs,
  label: given.label,
  traceparent: given.traceparent,
  tracestate: given.tracestate,
});

/** By way in and then by field of NewTask: why the option has no meaning there. */
exports.REFUSALS = {
  "Member": {
    "unique": "A member of a group cannot have unique: it can stand for a task that others own, whereas a group counts, cancels and retries its own members. Give it a member name instead",
    "replace": "A member of a group cannot have replace: it can stand for a task that others own, whereas a group counts, cancels and retries its own members. Give it a member name instead",
    "supersede": "A member of a group cannot have supersede: it can stand for a task that others own, whereas a group counts, cancels and retries its own members. Give it a member name instead",
    "delay_max_ms": "A member of a group cannot have delay_max: it can stand for a task that others own, whereas a group counts, cancels and retries its own members. Give it a member name instead",
    "once": "A member of a group cannot have once: it can stand for a task that others own, whereas a group counts, cancels and retries its own members. Give it a member name instead",
    "retry_of": "A member of a group cannot have retry_of: a retry belongs to the group of the task that it repeats"
  },
  "Callback": {
    "retry_of": "A group's callback cannot have retry_of: it names a task that is running now, and this task is created later"
  },
  "OneTimeSchedule": {
    "traceparent": "A schedule cannot have traceparent: a trace follows a request, and a run is started by the clock",
    "tracestate": "A schedule cannot have tracestate: a trace follows a request, and a run is started by the clock",
    "early_id": "A schedule cannot have early_id: it names one job, and many can be created",
    "retry_of": "A schedule cannot have retry_of: it names a task that is running now, and this task is created later"
  },
  "Schedule": {
    "supersede": "A schedule that repeats cannot have supersede: every run would repeat the value, so only the first would happen. Use unique",
    "once": "A schedule that repeats cannot have once: every run would repeat the value, so only the first would happen. Use unique",
    "traceparent": "A schedule that repeats cannot have traceparent: a trace follows a request, and a run is started by the clock",
    "tracestate": "A schedule that repeats cannot have tracestate: a trace follows a request, and a run is started by the clock",
    "early_id": "A schedule that repeats cannot have early_id: it names one job, and many can be created",
    "retry_of": "A schedule that repeats cannot have retry_of: it names a task that is running now, and this task is created later"
  }
};

/** The options that an outbox's row may hold. `retry_of` would use the sweeper's rights. */
exports.OUTBOX_FIELDS = [
  "key",
  "delay_ms",
  "expires_ms",
  "unique",
  "replace",
  "supersede",
  "cost",
  "limit_costs",
  "delay_max_ms",
  "reference",
  "once",
  "accept_unknown",
  "priority",
  "pool",
  "timeout_ms",
  "label",
  "traceparent",
  "tracestate",
  "inherited_key",
  "early_id",
  "checked_arguments"
];

/** The options that InvokeCode also takes as parameters of their own. */
exports.INVOKE_PARAMETERS = ["key", "accept_unknown", "priority", "pool", "timeout_ms", "label", "traceparent", "tracestate"];
