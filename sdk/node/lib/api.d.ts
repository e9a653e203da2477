// The public API. test/types.mts checks that index.js implements it.

import type * as schemas from "./schemas.js";
import type { TaskSettings } from "./task-settings.js";

export type { schemas, TaskSettings };
export type Priority = "low" | "medium" | "high";

export interface RequestOptions {
  /** For 24 hours, a repeat with this key returns the first result. */
  idempotencyKey?: string;
  client?: Client;
}

export interface SubmitOptions extends RequestOptions {
  /**
   * What `keyConcurrency` and `keyRate` count by, such as a tenant. Inside a task, the default is
   * that task's key, but without those limits.
   */
  key?: string;
  delayMs?: number;
  /** Cancels the task if it has not started this long after the submit. */
  expiresMs?: number;
  /** While a task with this value is unfinished, a submit returns that task. */
  unique?: string;
  /** With `unique`: gives that task these arguments, or creates a successor if it is running. */
  replace?: boolean;
  /** How long `replace` can postpone a task in total. */
  delayMaxMs?: number;
  /** A name by which `TaskHandle.find` finds the task and its retries. */
  reference?: string;
  /** If a retained task has this value, a submit returns that task, even if it has ended. */
  once?: string;
  /**
   * For `remote(name)`: if it is not registered yet, the task waits up to 7 days for it, as that of
   * an imported function does.
   */
  acceptUnknown?: boolean;
  priority?: Priority;
  pool?: string;
  timeoutMs?: number;
  label?: string;
  /** The W3C trace context. Inside a task, the default is that task's. */
  traceparent?: string;
  tracestate?: string;
  /** The task's name in a group. */
  member?: string;
}

export interface WaitOptions {
  /** When to throw `ResultTimeout`. Without it, the wait continues through outages. */
  timeoutMs?: number;
  /** Ends the wait, not the task. */
  signal?: AbortSignal;
}

/**
 * A return value as its receiver gets it: `undefined` becomes `null`. Without `codec: "typed"`, a
 * task's result is converted as by `JSON.stringify`, so a `Date` in it arrives as a string.
 */
export type Returned<R> = R extends void ? null : R;

/** A promise of a handle, with a shortcut to the handle's result. */
export type Submission<Handle, R> = Promise<Handle> & { result(options?: WaitOptions): Promise<R> };

/** A function and its encoded arguments, for `group` and `submitAll`. */
export interface Call<R = unknown> {
  readonly task: schemas.NewTask;
  readonly options: SubmitOptions;
  submit(): Submission<TaskHandle<R>, R>;
  /** As `submit().result(options)`, in one request where the options allow it. */
  invoke(options?: WaitOptions): Promise<R>;
}

/** Changes single keys of a shared limit or a function. It needs the permission `limit:NAME`. */
export interface KeyControls {
  /** Replaces `keyConcurrency` or `keyRate` for one key. An omitted one is unchanged. */
  setKey(
    key: string,
    values: { concurrency?: number; rate?: string; burst?: number },
  ): Promise<void>;
  /** Starts no task with this key until it is resumed. Running tasks continue. */
  pauseKey(key: string): Promise<void>;
  /** Ends the key's pause, also one from `backOff`. */
  resumeKey(key: string): Promise<void>;
  /** Removes the key's own values, and resumes it. */
  resetKey(key: string): Promise<void>;
}

export interface LimitOptions
  extends Pick<
    TaskSettings,
    "maxConcurrency" | "keyConcurrency" | "rate" | "burst" | "keyRate" | "keyBurst"
  > {
  client?: Client;
}

/**
 * Limits the task starts of all functions that have it as their `limit`. A worker or `bessemer
 * deploy` applies it with them. Without settings, it is created if it is missing, and not changed.
 */
export class Limit implements KeyControls {
  constructor(name: string, options?: LimitOptions);
  readonly name: string;
  setKey: KeyControls["setKey"];
  pauseKey: KeyControls["pauseKey"];
  resumeKey: KeyControls["resumeKey"];
  resetKey: KeyControls["resetKey"];
}

export interface RemoteTask<Args extends unknown[] = unknown[], R = unknown> extends KeyControls {
  /** The name of its code package. */
  readonly name: string;
  /** Returns a copy that submits with these options. */
  options(options: SubmitOptions): RemoteTask<Args, R>;
  /** Resolves when the task is durable. Rejects with a `TypeError` if an argument is not JSON. */
  submit: (...args: Args) => Submission<TaskHandle<R>, R>;
  /** Runs a task and waits for its result. */
  invoke: (...args: Args) => Promise<R>;
  prepare: (...args: Args) => Call<R>;
}

export interface Task<Args extends unknown[], R> extends RemoteTask<Args, Returned<Awaited<R>>> {
  /** Calls the function in this process. */
  (...args: Args): R;
}

/** Defines a function that runs on the cluster. Export it from a module of the manifest. */
export function task<Args extends unknown[], R>(
  name: string,
  run: (...args: Args) => R,
): Task<Args, R>;
export function task<Args extends unknown[], R>(
  name: string,
  settings: TaskSettings,
  run: (...args: Args) => R,
): Task<Args, R>;

/** What `task` returns, with any arguments and result. */
export interface AnyTask {
  (...args: never): unknown;
  readonly name: string;
  prepare: (...args: never) => Call;
}

export interface ServeOptions {
  /**
   * How many tasks this process runs at once, from 1 to 1,000, for functions that set no
   * `instanceConcurrency`. The worker's `--threads` overrides it. Default: 1.
   */
  concurrency?: number;
  /** When it is aborted, the process takes no new tasks, and `serve` resolves after the others. */
  signal?: AbortSignal;
}

/**
 * Runs these functions for the `bessemer worker -- COMMAND` that started this process, or for the
 * worker at `BESSEMER_ATTACH`. Resolves when the worker retires the process and all tasks have
 * ended. A SIGTERM reaches the application's listeners only then. Rejects with a
 * `ConfigurationError` if there is no worker or it refuses the process, and with `Unavailable` if
 * the connection fails.
 */
export function serve(
  tasks: readonly AnyTask[] | Readonly<Record<string, AnyTask>>,
  options?: ServeOptions,
): Promise<void>;

/** Refers to a deployed function, in any language, without importing it. */
export function remote<Args extends unknown[] = unknown[], R = unknown>(
  name: string,
  options?: { codec?: "json" | "typed" },
): RemoteTask<Args, R>;

export type ResultOf<C> = C extends Call<infer R> ? R : never;

/** Submits in batches, each of which is atomic. Throws `PartlyApplied` if a later one fails. */
export function submitAll<Calls extends readonly Call[] | []>(
  calls: Calls,
  options?: RequestOptions,
): Promise<{ -readonly [Index in keyof Calls]: TaskHandle<ResultOf<Calls[Index]>> }>;
export function submitAll<C extends Call>(
  calls: Iterable<C>,
  options?: RequestOptions,
): Promise<TaskHandle<ResultOf<C>>[]>;

/** A task must match all of these. At least one is required, and none may be undefined or empty. */
export interface TaskFilter {
  function?: string | Pick<AnyTask, "name" | "prepare">;
  key?: string;
  label?: string;
}

export interface Deletion {
  /** The number of deleted jobs. A task and its retries count as one. */
  deleted: number;
  /** The matching tasks that cannot be deleted yet, with the reasons. */
  kept: schemas.KeptTask[];
}

/** Deletes finished tasks as `TaskHandle.delete` does. It is not atomic, and is safe to repeat. */
export function deleteTasks(filter: TaskFilter, options?: { client?: Client }): Promise<Deletion>;

/** A task and its retries. */
export class TaskHandle<R = unknown> {
  constructor(id: string, options?: { client?: Client });
  /** The newest task that was submitted with this reference, if one is retained. */
  static find(reference: string, options?: { client?: Client }): Promise<TaskHandle | undefined>;
  readonly id: string;
  /** Whether a submit with `unique` or `once` found this task instead of creating it. */
  readonly existed: boolean;
  /** Waits for the last try. Throws `TaskFailed` or `ResultTimeout`. */
  result(options?: WaitOptions): Promise<R>;
  /** The latest try. */
  status(): Promise<schemas.Task>;
  /** Cancels the latest try. Resolves to false if the task had already completed or failed. */
  cancel(): Promise<boolean>;
  /**
   * Deletes all tries, with their payloads, results, logs and steps. It needs `erase`. Resolves to
   * false if the task does not exist. Throws `Rejected` if it or its group has not ended.
   */
  delete(): Promise<boolean>;
  /**
   * Runs the latest try again, and returns the retry. An unfinished try is not duplicated. With
   * `keepDue`, a task that was cancelled during its delay keeps its due time. With `fresh`, saved
   * steps run again.
   */
  retry(options?: { keepDue?: boolean; fresh?: boolean }): Promise<TaskHandle<R>>;
  /**
   * Sends JSON to `waitSignal`, also before the wait. Resolves to the value of the first signal
   * with this name, or to undefined if that differs and the token may not read it.
   */
  signal(name: string, value?: unknown): Promise<unknown>;
  /** The saved steps and the waits, oldest first. Their values are JSON text. */
  steps(): Promise<schemas.Step[]>;
  /** A handle for the newest try, following manual retries of a cancelled or complete task. */
  latest(): Promise<TaskHandle<R>>;
}

/** The members' results in order, with a `TaskFailed` for each member that has none. */
export type Results<R> = (R | TaskFailed)[];

export interface Group<Member, R = Results<Member>> {
  /** Returns a group that submits `next(results, ...args)` once, when all members have ended. */
  callback<Args extends unknown[], Next>(
    next: RemoteTask<[results: Results<Member>, ...args: Args], Next>,
    ...args: NoInference<Args>
  ): Group<Member, Next>;
  /** As `callback`, but only if every member completes. Otherwise the group fails. */
  onSuccess<Args extends unknown[], Next>(
    next: RemoteTask<[results: Member[], ...args: Args], Next>,
    ...args: NoInference<Args>
  ): Group<Member, Next>;
  /** Safe to repeat after any error: it creates only what is missing. */
  submit(): Submission<GroupHandle<Member, R>, R>;
}

type NoInference<T> = [T][T extends unknown ? 0 : never];

/** Inside a task, the default name is the same in each run that makes the same calls. */
export function group<C extends Call>(
  calls: Iterable<C>,
  options?: { name?: string; client?: Client },
): Group<ResultOf<C>>;

export class GroupHandle<Member = unknown, R = unknown> {
  constructor(name: string, options?: { client?: Client });
  readonly name: string;
  /** Waits for the callback's result. Without a callback, it is the same as `results`. */
  result(options?: WaitOptions): Promise<R>;
  /** Waits until all members have ended. Throws `GroupFailed` or `ResultTimeout`. */
  results(options?: WaitOptions): Promise<Results<Member>>;
  status(): Promise<schemas.TaskGroup>;
  cancel(): Promise<void>;
  /**
   * Returns a new group that reuses the successful results, and runs the other members and the
   * callback again. This group must have ended. A second call returns the same group.
   */
  retry(): Promise<GroupHandle<Member, R>>;
  /** A handle for the group's newest retry, or for the group itself if it has none. */
  latest(): Promise<GroupHandle<Member, R>>;
}

/**
 * Runs one PostgreSQL statement with the parameters `$1`, `$2` and so on. It resolves to the rows,
 * or to an object with `rows`. A `Pool` or a `Client` of `pg` is one.
 */
export type Sql = SqlFunction | { query: SqlFunction };
export type SqlFunction = (text: string, values: (string | number)[]) => PromiseLike<unknown>;

export interface OutboxOptions {
  client?: Client;
  /** Identifies the table in `attention`, in up to 128 bytes. Default: the database's name. */
  name?: string;
}

/** A row that is not sent yet. Its times are in milliseconds since the Unix epoch. */
export interface OutboxRow {
  id: string;
  version: number;
  project: string;
  createdMs: number;
  /** When a sweeper next sends it. */
  dueMs: number;
  /** The number of failed tries. */
  tries: number;
  refused: boolean;
  /** Why the last try failed. */
  error: string;
  /** Its requests, as JSON. */
  body: string;
}

/** A job in an outbox. Its properties are known inside the transaction. */
export interface OutboxHandle<Handle, R> {
  /** The id of its row. */
  readonly row: string;
  /** An id of the task, which works wherever an id does once the row is sent. A group has none. */
  readonly id: string | undefined;
  /** For `TaskHandle.find`: the call's `reference`, or else `id`. */
  readonly reference: string | undefined;
  /** The name of a group. */
  readonly group: string | undefined;
  /**
   * Call it after the commit. It waits until the cluster has the job. Throws `ResultTimeout`, or a
   * `BessemerError` if the row was refused or the job does not exist.
   */
  sent(options?: WaitOptions): Promise<Handle>;
  /** As `sent`, and then waits for the result. */
  result(options?: WaitOptions): Promise<R>;
}

/** Submits jobs in database transactions: a commit creates each job once, and a rollback none. */
export class Outbox {
  /** The SQL that creates the table `bessemer_outbox`. */
  static readonly migration: string;
  /**
   * Create one for each database, at import. `database` must run each statement outside any
   * transaction, as a pool does. In a worker, the outbox sends the rows that others left behind.
   */
  constructor(database: Sql, options?: OutboxOptions);
  /**
   * Writes the job in `transaction`, without a request to the cluster. Throws a `TypeError` for an
   * option that an outbox or the cluster refuses, and a `ConfigurationError` without a transaction,
   * or without the table that the sweeper reads.
   */
  submit<R>(transaction: Sql, call: Call<R>): Promise<OutboxHandle<TaskHandle<R>, R>>;
  submit<Member, R>(
    transaction: Sql,
    group: Group<Member, R>,
  ): Promise<OutboxHandle<GroupHandle<Member, R>, R>>;
  /** Writes the calls as one row. */
  submitAll<C extends Call>(
    transaction: Sql,
    calls: Iterable<C>,
  ): Promise<OutboxHandle<TaskHandle<ResultOf<C>>, ResultOf<C>>[]>;
  /**
   * Tries now to send this process's committed rows of the last minute, and leaves the rest to a
   * sweeper. It rejects only in a test mode, where it runs or records their tasks.
   */
  flush(): Promise<void>;
  /** Sends all rows that are due, and counts them. Rejects if the database or cluster is down. */
  send(): Promise<{ sent: number; refused: number }>;
  /** Sends due rows about once a second, as a worker does, until `signal` is aborted. */
  sweep(options?: { signal?: AbortSignal }): Promise<void>;
  /** The refused rows and then the others, oldest first. The default `limit` is 100. */
  list(options?: { limit?: number }): Promise<OutboxRow[]>;
  /** Makes these rows due, or without ids all refused ones. Resolves to their number. */
  retry(ids?: readonly string[]): Promise<number>;
  /** Deletes rows without sending them. Resolves to their number. */
  discard(ids: readonly string[]): Promise<number>;
}

/**
 * Calls `run(...args)` and saves its result, of up to 64 KiB. Later attempts and retries get that
 * result without the call. An error is not saved. Outside a task, it only makes the call.
 * Prefer `current().step`, which does not depend on the asynchronous context of its caller.
 */
export function step<Args extends unknown[], R>(
  name: string,
  run: (...args: Args) => R,
  ...args: Args
): Promise<Returned<Awaited<R>>>;

/** An idempotency key for the running step: 32 hex digits, the same in each attempt and retry. */
export function stepKey(): string;

/** Suspends the task for up to 366 days. Its function then starts again, and passes this call. */
export function sleep(name: string, ms: number): Promise<void>;

/** Suspends the task until it has the signal, and returns its value. Throws `WaitTimeout`. */
export function waitSignal<T = unknown>(name: string, options?: { timeoutMs?: number }): Promise<T>;

/**
 * Submits the calls once, suspends the task until all have ended, and returns their results in
 * order. Throws `WaitTimeout`, `GroupFailed`, or without `returnErrors` the first `TaskFailed`.
 */
export function waitTasks<Calls extends readonly Call[] | []>(
  name: string,
  calls: Calls,
  options?: { timeoutMs?: number; returnErrors?: false },
): Promise<{ -readonly [Index in keyof Calls]: ResultOf<Calls[Index]> }>;
export function waitTasks<Calls extends readonly Call[] | []>(
  name: string,
  calls: Calls,
  options: { timeoutMs?: number; returnErrors: boolean },
): Promise<{ -readonly [Index in keyof Calls]: ResultOf<Calls[Index]> | TaskFailed }>;
export function waitTasks<C extends Call>(
  name: string,
  calls: Iterable<C>,
  options?: { timeoutMs?: number; returnErrors?: false },
): Promise<ResultOf<C>[]>;
export function waitTasks<C extends Call>(
  name: string,
  calls: Iterable<C>,
  options: { timeoutMs?: number; returnErrors: boolean },
): Promise<Results<ResultOf<C>>>;

export interface PostOptions {
  delayMs?: number;
  expirationMs?: number;
  /** Messages with the same key are delivered one at a time, in order. */
  orderingKey?: string;
  /** Lower numbers are delivered first. Default: 1,024. */
  priority?: number;
  idempotencyKey?: string;
}

export interface Message<T = unknown> {
  readonly id: string;
  /** Parsed JSON. Any other body is a string or a `Buffer`. */
  readonly body: T;
  /** The number of deliveries, including this one. */
  readonly deliveries: number;
  readonly raw: schemas.Message;
  ack(): Promise<void>;
  release(options?: { delayMs?: number }): Promise<void>;
  /** Moves the end of the reservation to this long from now. */
  extend(options?: { reservationMs?: number }): Promise<void>;
  /** Sets the message aside until it is kicked or deleted. */
  bury(): Promise<void>;
}

export interface Delivery extends Pick<Message, "id" | "deliveries" | "raw"> {
  /** Aborted when the cluster refuses to extend the reservation. */
  readonly signal: AbortSignal;
}

export interface ReserveOptions {
  /** 1 to 100. Default: 1. */
  count?: number;
  /** How long to wait for the first message, up to 30,000. Default: 0. */
  waitMs?: number;
  /** Default: the queue's message timeout. */
  reservationMs?: number;
}

export interface ConsumeOptions {
  /** Messages handled at once. Default: 1. */
  concurrency?: number;
  /** How long the messages of a dead consumer stay hidden. Default: 30,000. */
  reservationMs?: number;
  /** Stops the loop. Default: the first SIGINT or SIGTERM does. */
  signal?: AbortSignal;
  /** Gets the errors after which the loop continues. Default: prints them. */
  onError?: (error: unknown, delivery?: Delivery) => void;
}

export class Queue<T = unknown> {
  constructor(name: string, options?: { client?: Client });
  readonly name: string;
  /** Resolves to the message's id when it is durable. Creates the queue if necessary. */
  post(body: T, options?: PostOptions & { deduplicationId?: string }): Promise<string>;
  /** Posts in batches, each of which is atomic. Throws `PartlyApplied` if a later one fails. */
  postAll(bodies: Iterable<T>, options?: PostOptions): Promise<string[]>;
  reserve(options?: ReserveOptions): Promise<Message<T>[]>;
  /**
   * Calls `handler` for each message, and extends its reservation meanwhile. Acks it if the handler
   * returns, and releases it if the handler throws. After a stop, waits for the running handlers.
   */
  consume(
    handler: (body: T, delivery: Delivery) => unknown,
    options?: ConsumeOptions,
  ): Promise<void>;
  info(): Promise<schemas.Queue>;
  /**
   * Gives failed messages another try, and resolves to how many were moved. A push queue sends its
   * failed messages again, and a dead-letter queue or an error queue returns its messages to their
   * sources. With `to`, they go to that queue instead. A message that cannot be moved stays.
   */
  redrive(options?: { to?: string }): Promise<number>;
}

/** The text of a `Retry-After` header, a time, or a delay. Null and undefined mean 5 seconds. */
export type RetryAfter = string | Date | { afterMs: number } | null | undefined;

export interface Attempt {
  readonly taskId: string;
  /** The same in every run: the id of the first try, or of a queue worker's message. */
  readonly originalId: string;
  /** 1, or higher if an earlier attempt of this try was suspended, or lost with its runner. */
  readonly attempt: number;
  /** Whether this work may have run before. */
  readonly isRetry: boolean;
  /** The number of earlier tries, or of earlier deliveries of a message. */
  readonly retry: number;
  /** 0 in the last try. Undefined for a message. */
  readonly retriesLeft: number | undefined;
  /** Whether `testing.eager` is running it in its submitter. */
  readonly isEager: boolean;
  /** For an `aroundCall` hook, after `next`: whether the attempt ended in a wait. */
  readonly isSuspended: boolean;
  /**
   * Aborted with a `SoftTimeout` after the function's `softTimeoutMs`. A timeout or a cancellation
   * aborts it too, and the function then has 2 seconds to end.
   */
  readonly signal: AbortSignal;
  /** The group's name, in a member or a callback. */
  readonly group: string | undefined;
  /** The key that the task was given, or has inherited from the task that started it. */
  readonly key?: string | undefined;
  /** The reference that the task was submitted with. */
  readonly reference?: string | undefined;
  /** Clamps to 0 to 100 percent, and only logs a failure. Outside a cluster it does nothing. */
  progress(percent: number, message?: string): Promise<void>;
  /**
   * Pauses the starts under the task's shared limit, or else those of its function, for an hour at
   * most. A failure is only logged. Throw the result to retry this task after the same time.
   */
  backOff(retryAfter: RetryAfter, options?: { onlyKey?: boolean }): Promise<Retry>;
  /**
   * As the exported `step`, but always saved for this attempt, also in a callback that a shared
   * queue or connection runs in another task's context. The next four are bound in the same way.
   */
  readonly step: typeof step;
  readonly stepKey: typeof stepKey;
  readonly sleep: typeof sleep;
  readonly waitSignal: typeof waitSignal;
  readonly waitTasks: typeof waitTasks;
}

/**
 * The attempt that started the calling code. If there is none, or it has completed, this is the
 * attempt that has the process to itself. In a unit test, its ids are empty.
 */
export function current(): Attempt;

export interface Timing {
  everyMs?: number;
  cron?: string;
  /** The IANA time zone of `cron`. Default: UTC. */
  timeZone?: string;
  /** Without `everyMs` and `cron`, the time of the only run. */
  startAt?: Date;
  endAt?: Date;
  runsMax?: number;
  overlap?: "allow" | "skip" | "replace" | "queue";
  catchUp?: "one" | "never" | "all";
}

/** The schedule with this name, which need not exist yet. */
export class Schedule {
  constructor(name: string, options?: { client?: Client });
  readonly name: string;
  /** Creates it, or replaces its definition. It keeps its phase, and stays paused if it is. */
  set(call: Call, timing: Timing): Promise<void>;
  /** Null if it is missing or deleted. */
  status(): Promise<schemas.Schedule | null>;
  pause(): Promise<void>;
  resume(): Promise<void>;
  /** Cancels its future runs, if it exists. Its tasks continue. */
  delete(): Promise<void>;
}

/** Python's `date`, `UUID` or `Decimal` as text, unless a class is registered for its type. */
export class TypedValue {
  constructor(
    type: "date" | "uuid" | "decimal" | "iso-duration" | "iso-time" | "iana-zone" | "utc-offset",
    value: string,
  );
  readonly type: string;
  readonly value: string;
}

/** Lets `codec: "typed"` carry a class. Both sides must register it, with the same name. */
export function registerType<T, Encoded>(
  type: abstract new (...args: never[]) => T,
  name: string,
  conversion: { encode(value: T): Encoded; decode(value: Encoded): T },
): void;

export interface SubmitInfo {
  readonly name: string;
  readonly args: readonly unknown[];
  /** A hook may change them before it calls `next`. */
  readonly options: SubmitOptions;
  /** For `CallInfo.headers`: up to 350 bytes after compression, or the submit throws. */
  readonly headers: Record<string, string>;
}

export interface CallInfo {
  readonly name: string;
  readonly args: readonly unknown[];
  readonly headers: Record<string, string>;
  readonly traceparent?: string;
  readonly tracestate?: string;
  readonly attempt: Attempt;
}

/** It must call `next`. It sees an error but cannot suppress it. */
export type Around<Info> = (info: Info, next: () => Promise<unknown>) => unknown;

/** Each registration returns its hook. The first `around` hook is outermost. */
export interface Hooks {
  /** Runs it once in each task process, before the first call. If it throws, it is run again. */
  onStart(hook: () => unknown): () => unknown;
  /** Runs it around each submit and invoke, also for each call of a batch or a group. */
  aroundSubmit(hook: Around<SubmitInfo>): Around<SubmitInfo>;
  /** Runs it around each call of a function by a task, but not around a direct call. */
  aroundCall(hook: Around<CallInfo>): Around<CallInfo>;
  remove(hook: Around<never>): void;
}

export const hooks: Hooks;

/** A task, or a group's callback, with its arguments after serialization. */
export interface Submitted extends SubmitInfo {
  readonly id: string;
  readonly group?: string;
}

/** Both apply to the whole process until `test` has ended, and list the submitted tasks. */
export interface Testing {
  /**
   * Runs each task inside its submit, which with `propagate` throws the last try's error. Sleeps
   * are skipped, and `signals` has the values for `waitSignal` by name.
   */
  eager(
    test: (calls: Submitted[]) => unknown,
    options?: { propagate?: boolean; signals?: Record<string, unknown> },
  ): Promise<Submitted[]>;
  /** Runs no task. */
  record(test: (calls: Submitted[]) => unknown): Promise<Submitted[]>;
}

export const testing: Testing;

export interface ClientOptions {
  /** The nodes' URLs, as an array or separated by commas. Default: `BESSEMER_URL`. */
  url?: string | readonly string[];
  /** Default: `BESSEMER_TOKEN`, or the current attempt's token unless `url` is given. */
  token?: string;
  /** An id. Default: `BESSEMER_PROJECT`. */
  project?: string;
  /** Default: `BESSEMER_CA_FILE`, or Node's CAs. */
  caFile?: string;
  /** How long a request is retried, up to 240,000. Default: 30,000. */
  timeoutMs?: number;
  /** Sets the submit option `acceptUnknown` for all tasks. Default: `BESSEMER_ACCEPT_UNKNOWN`. */
  acceptUnknown?: boolean;
}

/** A cluster and a project. It reads its settings at the first request, and needs no closing. */
export class Client {
  constructor(options?: ClientOptions);
  readonly timeoutMs: number;
}

/** Replaces the default client. */
export function configure(options?: ClientOptions): void;

/** Throw it to choose the delay before the next try. It uses up one retry. */
export class Retry extends Error {
  constructor(message?: string, options?: { afterMs?: number; cause?: unknown });
}

/** Throw it to fail without a retry. */
export class PermanentError extends Error {}

/** A step or wait is misused, or exceeds a limit. */
export class StepError extends PermanentError {}

/** The deadline of a durable wait has passed. If it is not caught, the task is not retried. */
export class WaitTimeout extends BessemerError {}

/** The reason of `current().signal`. */
export class SoftTimeout extends Error {}

export class BessemerError extends Error {}

/** A connection setting is missing or invalid. Nothing was sent. */
export class ConfigurationError extends BessemerError {}

/** The cluster refused the request, and did not apply it. */
export class Rejected extends BessemerError {
  constructor(status: number, code: string, detail: string);
  readonly status: number;
  /** A stable error code, such as `CodeMissing`. */
  readonly code: string;
}

/** No node served the request in time. A write throws one of the two subclasses. */
export class Unavailable extends BessemerError {}

/** The cluster was unavailable, and did not apply the request. It is safe to repeat. */
export class NotApplied extends Unavailable {}

/** The request may or may not have been applied. */
export class OutcomeUnknown extends Unavailable {
  constructor(reason: string, idempotencyKey: string);
  /** Makes a repeat safe. A generated key lasts 5 minutes from the first request. */
  readonly idempotencyKey: string;
}

/** The first batches were applied. `cause` is the error of the next one. */
export class PartlyApplied extends BessemerError {
  constructor(ids: string[], idempotencyKey: string, cause: unknown);
  /** The ids of the applied items, in order. */
  readonly ids: string[];
  /** Makes a repeat of the whole call safe. A generated key lasts 5 minutes. */
  readonly idempotencyKey: string;
}

export class TaskFailed extends BessemerError {
  constructor(taskId: string, state: string, detail?: string, code?: string);
  /** The id of the last try. */
  readonly taskId: string;
  /** The class name of the function's error. Empty if it is unknown. */
  readonly errorType: string;
  /** That error's stack, with secrets masked. Empty if it is unknown. */
  readonly traceback: string;
  /** `error`, `timed_out` or `cancelled`. Groups may report only `failed`. */
  readonly state: string;
}

export class GroupFailed extends BessemerError {
  constructor(group: string, state: string, detail?: string);
  readonly group: string;
  /** `failed` or `cancelled`. */
  readonly state: string;
}

/** The wait is over. The task or group continues. */
export class ResultTimeout extends BessemerError {}
