// Generated from crates/deploy/src/keys.rs by sdk/generate. Do not edit.

import type { Limit } from "./api.js";

/** The settings of a function. A worker or `bessemer deploy` applies them. */
export interface TaskSettings {
  /** With "typed", a Date, a Buffer, a TypedValue and registered types are allowed. */
  codec?: "json" | "typed";
  /** Only errors of these classes, and Retry, use the function's retries. Default: all. */
  retryOn?: readonly { prototype: Error }[];
  /** Aborts `current().signal` with a SoftTimeout after this time. It must be below timeoutMs. */
  softTimeoutMs?: number;
  /** See `SchemaSettings`. */
  args?: never;
  /** Retries of a failed task. From 0 to 100. Default: only Retry causes a retry. */
  retries?: number;
  /** Delay before a retry. In milliseconds. Without retryDelayMaxMs, it is fixed. Default:
   * backoff from 1 second to 10 minutes. */
  retryDelayMs?: number;
  /** The retry delay doubles up to this maximum. In milliseconds. Default: 10 minutes, unless
   * retryDelayMs is set. */
  retryDelayMaxMs?: number;
  /** Maximum run time of a task. In milliseconds. Default: the project's maximum, which is
   * initially 24 hours. */
  timeoutMs?: number;
  /** Priority of tasks that specify none. Default: low. */
  priority?: "low" | "medium" | "high";
  /** Runner pool of the tasks. Default: the pool `default`. */
  pool?: string;
  /** Memory per task, in MiB. From 16 to 67,108,864. Default: the limit of the pool or runner. */
  memoryMib?: number;
  /** Instances that each runner keeps ready. From 0 to 100. Default: 0. */
  warmMin?: number;
  /** CPU cores per task, such as 2 or 0.5. Default: it shares the runner's cores. */
  cpus?: number;
  /** Disk per task, in MiB. From 1 to 67,108,864. Default: the limit of the pool or runner. */
  diskMib?: number;
  /** Size of a container's /dev/shm, in MiB. From 1 to 67,108,864. Default: 64. */
  shmMib?: number;
  /** Volumes of the runner to mount, such as "media:/data" or "models:/models:ro". Default:
   * none. */
  volumes?: readonly string[];
  /** Devices that each task has to itself, such as "gpu=1". Default: none. */
  devices?: readonly string[];
  /** Tasks that run at once. At least 1. They are counted across the cluster. Default:
   * unlimited. */
  maxConcurrency?: number;
  /** Tasks with the same key that run at once. At least 1. Default: unlimited. */
  keyConcurrency?: number;
  /** Maximum rate of task starts, such as "100/s". Default: unlimited. */
  rate?: string;
  /** Tasks that may start at once under the rate. At least 1. Default: the starts of a tenth of
   * a second. */
  burst?: number;
  /** Maximum rate of starts for tasks with the same key. Default: unlimited. */
  keyRate?: string;
  /** Tasks that may start at once under keyRate. At least 1. Default: the starts of a tenth of
   * a second. */
  keyBurst?: number;
  /** Up to 4 shared limits that apply beside the function's own. Give a Limit or its name, or a
   * list of them. Default: none. */
  limit?: string | Limit | readonly (string | Limit)[];
  /** Unfinished tasks at which submits are refused. At least 1. Default: only the project's
   * quota applies. */
  maxUnfinished?: number;
  /** How long completed and cancelled jobs are kept. In milliseconds. Default: 7 days. */
  keepSuccessesMs?: number;
  /** How long jobs that failed or timed out are kept. In milliseconds. Default: 90 days. */
  keepFailuresMs?: number;
  /** Tasks that one instance runs at once, in one slot and without isolation. From 1 to 1,000.
   * Default: 1, or a worker's --threads. */
  instanceConcurrency?: number;
  /** See `BatchSettings`. */
  batch?: never;
  /** See `BatchSettings`. */
  batchWaitMs?: never;
  /** Secrets that tasks get as environment variables. Give their names. They add to the
   * manifest's. */
  secrets?: readonly string[];
  /** Permissions of the tasks' tokens, such as "post:results". They add to those that the
   * application has. */
  allow?: readonly string[];
  /** Former names of the function, whose jobs it still runs. Give up to 8. Default: none. */
  aliases?: readonly string[];
  /** Function that is notified of tasks that end without a result. Give its name. It gets
   * timeouts, crashes, losses, cancellations and expiries. */
  onAbort?: string;
  /** A task that is lost after its start fails, and does not run again. Default: it runs again. */
  atMostOnce?: boolean;
  /** How long a task keeps running while its worker cannot reach the cluster. In milliseconds.
   * A dead worker's task reruns that much later. Default: the time that the task has run, from
   * 1 to 10 minutes. */
  disconnectGraceMs?: number;
  /** With pinned, a task runs the revision that was the newest when it was submitted. Default:
   * latest, the newest when it starts. */
  revision?: "latest" | "pinned";
}

/** The settings of a function that takes the items of several jobs in one call. */
export interface BatchSettings extends Omit<TaskSettings, "batch" | "batchWaitMs"> {
  /** Tasks with the same key that one call gets as a list. From 1 to 1,000. The function
   * returns one result for each. Default: one call for each task. */
  batch: number;
  /** How long the oldest task waits for its batch to fill. In milliseconds. Default: 1 second. */
  batchWaitMs?: number;
}
