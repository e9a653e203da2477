// Generated from crates/model/src/work/task_option.rs by sdk/generate. Do not edit.

import type { Priority, RequestOptions } from "./api.js";

/**
 * The options of one job, as in `quote.options({ key: "acme" }).submit(2)`. They also apply in a
 * group, a wait, a schedule and an outbox. One that has no meaning there throws with the reason.
 */
export interface SubmitOptions extends RequestOptions {
  /** Key for per-key limits and fair turns, such as a customer id, up to 255 bytes. Default:
   * inside a task, that task's key, but without per-key limits. */
  key?: string;
  /** Time until the task may start, up to 366 days. Default: 0. In milliseconds. A negative
   * value means no delay. */
  delayMs?: number;
  /** Cancels the task if it has not started this long after its creation. Default: never. In
   * milliseconds. */
  expiresMs?: number;
  /** Uses the function's unfinished task with this value, if there is one, instead of creating
   * a task. Up to 255 bytes. Default: none. */
  unique?: string;
  /** With `unique`, gives the waiting task these arguments and options (debounce). If that task
   * has started, one successor runs after it. */
  replace?: boolean;
  /** With `unique`, a number that grows with each newer job, such as the id of an upload. A
   * higher number cancels the older job and its children. A job with a lower number is
   * cancelled at once, and the same number returns the newest job. Default: none. Give an
   * integer above `Number.MAX_SAFE_INTEGER` as a `bigint`. `status()` shows such a number
   * rounded. */
  supersede?: number | bigint;
  /** What each start counts as under the function's highest rate, from 1 to 1,000,000,000. It
   * can also be given for single shared limits, by their names. Default: 1. An object names
   * shared limits, as in `{ [tokens.name]: 1800 }`. */
  cost?: number | Readonly<Record<string, number>>;
  /** How long after its creation `replace` can postpone a task. Default: 10 times the delay,
   * from 5 minutes to 7 days. In milliseconds. */
  delayMaxMs?: number;
  /** A name by which the task and its retries can be found, up to 255 bytes. A later task takes
   * it over. Default: none. */
  reference?: string;
  /** Uses the function's retained task with this value, even if it has ended, instead of
   * creating a task. Default: none. */
  once?: string;
  /** If the function is not registered yet, the task waits up to 7 days for it. */
  acceptUnknown?: boolean;
  /** Tasks with a higher priority start first. Default: the function's. */
  priority?: Priority;
  /** Runner pool of the task. Default: the function's. */
  pool?: string;
  /** Maximum run time of an attempt, at most the project's quota (initially 24 hours). Default:
   * the function's, or that quota. In milliseconds. */
  timeoutMs?: number;
  /** Text to filter task lists by, up to 255 bytes. Default: none. */
  label?: string;
  /** W3C trace context to continue. Default: inside a task, that task's. */
  traceparent?: string;
  /** W3C vendor data of `traceparent`. Default: none. */
  tracestate?: string;
  /** The task's name in a group. */
  member?: string;
}
