// Generated from crates/model/src/work/task_option.rs by sdk/generate. Do not edit.

/**
 * @typedef {object} Option
 * @property {string} field In the API's NewTask.
 * @property {string} label
 * @property {string} kind
 * @property {string} help
 * @property {string[]} refusedBy The ways of creating a task for which it has no meaning.
 */

/** @type {Option[]} */
export const OPTION_ROWS = [
  { field: "key", label: "Key", kind: "identifier", help: "Key for per-key limits and fair turns, such as a customer id, up to 255 bytes. Default: inside a task, that task's key, but without per-key limits.", refusedBy: ["QueueWorker"] },
  { field: "delay_ms", label: "Delay", kind: "delay", help: "Time until the task may start, up to 366 days. Default: 0.", refusedBy: ["QueueWorker"] },
  { field: "expires_ms", label: "Expires", kind: "duration", help: "Cancels the task if it has not started this long after its creation. Default: never.", refusedBy: ["QueueWorker"] },
  { field: "unique", label: "Unique", kind: "identifier", help: "Uses the function's unfinished task with this value, if there is one, instead of creating a task. Up to 255 bytes. Default: none.", refusedBy: ["Member", "QueueWorker", "Trigger"] },
  { field: "replace", label: "Replace", kind: "flag", help: "With unique, gives the waiting task these arguments and options (debounce). If that task has started, one successor runs after it.", refusedBy: ["Member", "QueueWorker", "Trigger"] },
  { field: "supersede", label: "Supersede", kind: "serial", help: "With unique, a number that grows with each newer job, such as the id of an upload. A higher number cancels the older job and its children. A job with a lower number is cancelled at once, and the same number returns the newest job. Default: none.", refusedBy: ["Member", "QueueWorker", "Schedule", "Trigger"] },
  { field: "cost", label: "Cost", kind: "cost", help: "What each start counts as under the function's highest rate, from 1 to 1,000,000,000. It can also be given for single shared limits, by their names. Default: 1.", refusedBy: [] },
  { field: "delay_max_ms", label: "Delay max", kind: "duration", help: "How long after its creation replace can postpone a task. Default: 10 times the delay, from 5 minutes to 7 days.", refusedBy: ["Member", "QueueWorker", "Trigger"] },
  { field: "reference", label: "Reference", kind: "identifier", help: "A name by which the task and its retries can be found, up to 255 bytes. A later task takes it over. Default: none.", refusedBy: ["QueueWorker", "Trigger"] },
  { field: "once", label: "Once", kind: "identifier", help: "Uses the function's retained task with this value, even if it has ended, instead of creating a task. Default: none.", refusedBy: ["Member", "QueueWorker", "Schedule", "Trigger"] },
  { field: "accept_unknown", label: "Accept unknown", kind: "flag", help: "If the function is not registered yet, the task waits up to 7 days for it.", refusedBy: [] },
  { field: "priority", label: "Priority", kind: "priority", help: "Tasks with a higher priority start first. Default: the function's.", refusedBy: [] },
  { field: "pool", label: "Pool", kind: "text", help: "Runner pool of the task. Default: the function's.", refusedBy: [] },
  { field: "timeout_ms", label: "Timeout", kind: "duration", help: "Maximum run time of an attempt, at most the project's quota (initially 24 hours). Default: the function's, or that quota.", refusedBy: [] },
  { field: "label", label: "Label", kind: "text", help: "Text to filter task lists by, up to 255 bytes. Default: none.", refusedBy: [] },
  { field: "traceparent", label: "Traceparent", kind: "trace", help: "W3C trace context to continue. Default: inside a task, that task's.", refusedBy: ["OneTimeSchedule", "QueueWorker", "Schedule", "Trigger"] },
  { field: "tracestate", label: "Tracestate", kind: "trace", help: "W3C vendor data of traceparent. Default: none.", refusedBy: ["OneTimeSchedule", "QueueWorker", "Schedule", "Trigger"] },
];
