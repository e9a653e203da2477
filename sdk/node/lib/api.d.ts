// The public API. test/types.mts checks that index.js implements it.
// `./dev fix` writes docs/reference/node.md from the comments, with a heading for each section.

import type * as schemas from "./schemas.js";
import type { SubmitOptions } from "./submit-options.js";
import type { BatchSettings, TaskSettings } from "./task-settings.js";

export type { BatchSettings, SubmitOptions, schemas, TaskSettings };

// Section: Defining functions

/**
 * Defines a function that runs on the cluster, which knows it by `name`. Export it from a module
 * that a worker or the manifest names, or pass it to `serve`. The functions of one application may
 * submit each other.
 *
 * A module may export it directly, or inside an object, array, `Map`, `Set` or class, at any depth,
 * as in `export const jobs = { quote }`. Getters are not called.
 *
 * By default, arguments must be JSON. A property or a last argument that is `undefined` is left
 * out. The arguments and the result can have at most 1 MiB each.
 *
 * Tasks can also come from callers other than this SDK:
 *
 * - If a Python caller passes keyword arguments, the function gets them as one object, after the
 *   other arguments.
 * - A queue trigger calls the function once for each message.
 * - A payload of the form `{"args": [7]}` is a list of arguments. If `args` is not an array, the
 *   task fails without a retry.
 * - Other triggers pass their event as one argument. If the payload is empty and the function's
 *   parameter has a default value, the function gets that default.
 * - A schedule must have a payload if the function's first parameter has no default value.
 *   `bessemer deploy` checks this.
 *
 * If a release adds a parameter without a default value, the jobs that were submitted before do not
 * get `undefined`. They wait for a worker whose function fits. That includes TypeScript's
 * `text?: string`, which looks like a required parameter at run time, so write `text = ""`. It does
 * not apply to a call that left out a parameter, to `remote`, `invoke`, schedules or callbacks.
 *
 * With the setting `batch`, the function takes an array of items, and returns a `BatchTask`. With
 * `args`, its arguments are checked and converted; see `SchemaSettings`.
 */
export function task<Args extends unknown[], R>(
  name: string,
  run: (...args: Args) => R,
): Task<Args, R>;
export function task<Args extends unknown[], R>(
  name: string,
  settings: TaskSettings,
  run: (...args: Args) => R,
): Task<Args, R>;
export function task<Item, R extends BatchReturn>(
  name: string,
  settings: BatchSettings,
  run: (items: Item[]) => R,
): BatchTask<Item, R>;
export function task<Schemas extends readonly Schema[] | [], R>(
  name: string,
  settings: SchemaSettings<TaskSettings, Schemas>,
  run: (...args: SchemaOutputs<Schemas>) => R,
): SchemaTask<SchemaInputs<Schemas>, SchemaOutputs<Schemas>, R>;
export function task<Input, Item, R extends BatchReturn>(
  name: string,
  settings: SchemaSettings<BatchSettings, readonly [Schema<Input, Item>]>,
  run: (items: Item[]) => R,
): BatchTask<Item, R, Input>;

/** What `task` returns: a function that can be called directly, or submitted to the cluster. */
export interface Task<Args extends unknown[], R> extends RemoteTask<Args, Returned<Awaited<R>>> {
  /** Calls the function directly in this process, for example in a unit test. */
  (...args: Args): R;
  /** Defines what runs when a job has failed or timed out, and has no retry left. */
  onFailure: DefineHook<Args>;
  /** Defines what runs when a job is cancelled or superseded, or expires. */
  onCancel: DefineHook<Args>;
}

/**
 * Defines the hook of a function, and returns `run`. A function has at most one of each kind.
 *
 * ```js
 * ingest.onFailure({ retries: 5 }, (error, upload) => markFailed(upload, error.message));
 * ```
 *
 * The hook is a function of its own, named like `ingest.on_failure` or `ingest.on_cancel`. The
 * cluster creates one task of it when the job ends, but none for a job that `deleteTasks` cancels.
 * It gets the error that `result` throws, and then the job's arguments, or its one item of a batch.
 *
 * Define it at import, in a module that the worker or the manifest names or imports, or before
 * `serve`. It needs no export.
 */
export interface DefineHook<Args extends unknown[]> {
  (run: Hook<Args>): Hook<Args>;
  (settings: HookSettings, run: Hook<Args>): Hook<Args>;
}

/** The function of `onFailure` or `onCancel`. */
export type Hook<Args extends unknown[]> = (error: TaskFailed, ...args: Args) => unknown;

/**
 * The settings of a hook. It has its function's `codec`, and by default also its `pool`, `allow`,
 * `secrets`, `memoryMib`, `cpus`, `diskMib`, `shmMib` and `volumes`, but no retries or limits.
 */
export type HookSettings = Omit<
  TaskSettings,
  "aliases" | "args" | "batch" | "batchWaitMs" | "codec"
>;

/**
 * Settings with `args`, which has a schema for each parameter, or for one item of a batch.
 *
 * ```js
 * export const ingest = task("ingest", { args: [Upload] }, (upload) => split(upload.text));
 * ```
 *
 * - A submit throws a `TypeError` if a schema refuses its argument, or if there are more arguments
 *   than schemas. A missing argument is checked as `undefined`.
 * - The task stores the arguments as they were given. The function and its hooks get the outputs of
 *   the schemas, with their defaults and transformations. A direct call checks nothing.
 * - If a release has schemas that refuse a job's arguments, the job waits for a worker that fits.
 *   The worker warns of such jobs at its start. It sees a missing argument, and also the types and
 *   required properties if the schema's library implements Standard JSON Schema.
 * - A task that no submit has checked, such as one from `remote`, fails without a retry instead,
 *   unless it has saved steps.
 */
export type SchemaSettings<Settings, Schemas> = Omit<Settings, "args"> & { args: Schemas };

/** What `task` returns with the setting `args`. A submit takes the inputs of the schemas. */
export interface SchemaTask<Inputs extends unknown[], Outputs extends unknown[], R>
  extends RemoteTask<Inputs, Returned<Awaited<R>>> {
  /** Calls the function directly in this process, without the schemas. */
  (...args: Outputs): R;
  onFailure: DefineHook<Outputs>;
  onCancel: DefineHook<Outputs>;
}

/** A Standard Schema, as Zod, Valibot and ArkType create it. It must validate synchronously. */
export interface Schema<Input = unknown, Output = Input> {
  readonly "~standard": {
    readonly validate: (value: unknown) => SchemaResult<Output> | Promise<SchemaResult<Output>>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

/** What a schema returns for a value. */
export type SchemaResult<Output> =
  | { readonly value: Output; readonly issues?: undefined }
  | { readonly issues: readonly SchemaIssue[] };

/** One reason for which a schema refuses a value. */
export interface SchemaIssue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/** The arguments of a submit. The last ones are optional if their schemas accept `undefined`. */
export type SchemaInputs<Schemas extends readonly unknown[]> = Schemas extends readonly [
  ...infer First,
  Schema<infer Last, unknown>,
]
  ? undefined extends Last
    ? [...SchemaInputs<First>, Last?]
    : [...AllInputs<First>, Last]
  : AllInputs<Schemas>;

type AllInputs<Schemas extends readonly unknown[]> = {
  -readonly [Index in keyof Schemas]: Schemas[Index] extends Schema<infer In, unknown> ? In : never;
};

/** The parameters of a function that has these schemas. */
export type SchemaOutputs<Schemas extends readonly unknown[]> = Extract<
  { -readonly [Index in keyof Schemas]: OutputOf<Schemas[Index]> },
  unknown[]
>;

type OutputOf<S> = S extends Schema<unknown, infer Output> ? Output : never;

/**
 * What `task` returns for a function with the setting `batch`. Each submit takes one item, and is a
 * job with its own id, result, retries and cancellation. The cluster passes up to `batch` waiting
 * items with the same key to one call. A queue trigger passes the bodies of its messages. The
 * function cannot be a group's callback.
 *
 * - Return an array with one entry for each item, in the same order. If the function returns
 *   nothing, each item has the result `null`. Anything else fails all items without a retry.
 * - An entry that is an `Error` fails only its item, as if that job had thrown it. An error that
 *   the function throws fails all items.
 * - An item that cannot be decoded, or whose result is not JSON, fails alone without a retry.
 * - `current().items` describes each item. The other fields of `current()`, the log and the
 *   progress are those of the first task. Steps, waits and `emit` throw a `StepError`.
 * - `aroundCall` hooks run once for the call. They get only the headers that all items share.
 * - In `testing.eager`, the items of one `submitAll`, group or `waitTasks` share calls. Any other
 *   item runs alone, and so does a retry.
 */
export interface BatchTask<Item, R, Input = Item>
  extends RemoteTask<[item: Input], ItemResult<Awaited<R>>> {
  /** Calls the function directly in this process, with all items. */
  (items: Item[]): R;
  onFailure: DefineHook<[item: Item]>;
  onCancel: DefineHook<[item: Item]>;
}

/** What a function with the setting `batch` may return. */
// biome-ignore lint/suspicious/noConfusingVoidType: a function without a `return` must match.
export type BatchReturn = readonly unknown[] | void | PromiseLike<readonly unknown[] | void>;

/** The result of one item, if its function returns `R`. */
export type ItemResult<R> = R extends readonly (infer Entry)[] ? Returned<NoError<Entry>> : null;

// A result with a name and a message also extends `Error`.
type NoError<T> = T extends Error ? ("stack" extends keyof T ? never : T) : T;

/** What `task` returns, with any arguments and result. */
export interface AnyTask {
  (...args: never): unknown;
  readonly name: string;
  prepare: (...args: never) => Call;
}

/** Among a project's waiting tasks, those with a higher priority start first. */
export type Priority = "low" | "medium" | "high";

/**
 * A return value as its receiver gets it. When a function returns, its work is done, so its result
 * is converted as `JSON.stringify` converts it, unless it has `codec: "typed"`:
 *
 * - `undefined`, as the result or in an array, becomes `null`.
 * - A `Date`, or another value with `toJSON`, becomes what `toJSON` returns. TypeScript still shows
 *   a `Date`, so use the typed codec if the caller needs one.
 * - An instance of a class becomes a plain object with its own properties.
 * - A `bigint` becomes its decimal digits, as a string.
 * - Content that JSON would lose fails the task without a retry, and the error names the value.
 *   That applies to a `Map`, `Set`, `Error`, `Response`, typed array, iterator, or instance with
 *   only private fields, and to `NaN`, `Infinity` or an invalid `Date`.
 * - A circular reference, or a promise that was not awaited, fails the task without a retry.
 *
 * A step's result is converted in the same way, except that it keeps a `Map`, `Set`, `bigint`,
 * `NaN` or `Infinity`, and the types of the typed codec, such as `Date`.
 */
export type Returned<R> = R extends void ? null : R;

/**
 * A value of the typed codec for which JavaScript has no class, as text. With `codec: "typed"`,
 * Node and Python exchange these types:
 *
 * - A `Date` is a `datetime`. Node keeps the time to the millisecond, and reads a `datetime` that
 *   has no time zone as UTC.
 * - A `Buffer` is `bytes`. A `Uint8Array` arrives as a `Buffer`.
 * - `new TypedValue("decimal", "1.10")` is a `Decimal`, and the types `"date"` and `"uuid"` are a
 *   `date` and a `UUID`.
 * - The types `"iso-duration"`, `"iso-time"`, `"iana-zone"` and `"utc-offset"` are a `timedelta`,
 *   `time`, `ZoneInfo` and `timezone`. A duration or an offset is text such as `"PT90S"`. Node does
 *   not keep the `ZoneInfo` of a `time`.
 */
export class TypedValue {
  constructor(
    type: "date" | "uuid" | "decimal" | "iso-duration" | "iso-time" | "iana-zone" | "utc-offset",
    value: string,
  );
  readonly type: string;
  readonly value: string;
}

/**
 * Lets `codec: "typed"` carry a class. Both sides must register it, with the same name. To get a
 * library's class in place of a `TypedValue`, register the class under the name of that type, such
 * as `"decimal"`.
 */
export function registerType<T, Encoded>(
  type: abstract new (...args: never[]) => T,
  name: string,
  conversion: { encode(value: T): Encoded; decode(value: Encoded): T },
): void;

// Section: Submitting

/**
 * Refers to a function, in any language, without importing it. In TypeScript, give the types of its
 * arguments and result yourself, as in `remote<[number], string>("quote")`.
 */
export function remote<Args extends unknown[] = unknown[], R = unknown>(
  name: string,
  options?: { codec?: "json" | "typed" },
): RemoteTask<Args, R>;

/** A function that can be submitted. The methods of `KeyControls` apply to its own limits. */
export interface RemoteTask<Args extends unknown[] = unknown[], R = unknown> extends KeyControls {
  /** The name by which the cluster knows the function. */
  readonly name: string;
  /** Returns a copy of the function whose tasks have these options. */
  options(options: SubmitOptions): RemoteTask<Args, R>;
  /**
   * Creates a task, and resolves to its handle once the cluster has stored the task durably. It
   * rejects with a `TypeError` if an argument is not JSON, such as a `Date`, `Map`, `Buffer`,
   * `bigint`, `NaN` or instance of a class, or if the function's `args` refuse it.
   */
  submit: (...args: Args) => Submission<TaskHandle<R>, R>;
  /**
   * Creates a task, and resolves to its result. The token needs only the `invoke` permission. With
   * `unique` or `once`, the result may be that of an existing task, so it also needs `read`.
   */
  invoke: (...args: Args) => Promise<R>;
  /**
   * Encodes the arguments without submitting them, for a group, a batch, a schedule or an outbox.
   */
  prepare: (...args: Args) => Call<R>;
}

/** The options of a call that writes to the cluster. */
export interface RequestOptions {
  /** For 24 hours, a repeat with this key returns the first result. */
  idempotencyKey?: string;
  /** The client to use in place of the default one. */
  client?: Client;
}

/** A function and its encoded arguments, for `group` and `submitAll`. */
export interface Call<R = unknown> {
  readonly task: schemas.NewTask;
  readonly options: SubmitOptions;
  /** Creates the task, and resolves to its handle once it is durable. */
  submit(): Submission<TaskHandle<R>, R>;
  /** As `submit().result(options)`, in one request. */
  invoke(options?: WaitOptions): Promise<R>;
}

/** A promise of a handle, with shortcuts to the handle's result, and to a job's stream. */
export type Submission<Handle, R> = Promise<Handle> & {
  result(options?: WaitOptions): Promise<R>;
  stream: Handle extends { stream: infer Stream } ? Stream : undefined;
};

/** The type of the result of a `Call`. */
export type ResultOf<C> = C extends Call<infer R> ? R : never;

/**
 * Submits many calls, and resolves to their handles. It sends batches of up to 1,000 calls and 250
 * kB, and each batch is atomic. It throws `PartlyApplied` if a later batch fails. Like
 * `Promise.all`, it returns a tuple if you give it an array literal.
 */
export function submitAll<Calls extends readonly Call[] | []>(
  calls: Calls,
  options?: RequestOptions,
): Promise<{ -readonly [Index in keyof Calls]: TaskHandle<ResultOf<Calls[Index]>> }>;
export function submitAll<C extends Call>(
  calls: Iterable<C>,
  options?: RequestOptions,
): Promise<TaskHandle<ResultOf<C>>[]>;

/** Refers to a job, which is the submitted task together with its retries. */
export class TaskHandle<R = unknown> {
  /** Returns a handle for a job that was submitted earlier, possibly by another program. */
  constructor(id: string, options?: { client?: Client });
  /** The newest task that was submitted with this reference, if one is retained. */
  static find(reference: string, options?: { client?: Client }): Promise<TaskHandle | undefined>;
  readonly id: string;
  /** Whether `unique`, `once` or `supersede` made the submit return an earlier task. */
  readonly existed: boolean;
  /**
   * Returns the result of the job's last try, and keeps waiting through outages of the cluster. It
   * throws `TaskFailed` or `ResultTimeout`.
   */
  result(options?: WaitOptions): Promise<R>;
  /**
   * Yields the events of the job's stream, each once and in order, and returns after the job's
   * `end`. It continues through outages and at other nodes. It does not throw if the job fails, so
   * check the `state` of that `end`, or call `result`. The token needs the permission `read`.
   *
   * A new attempt can replace earlier items, so pass the events to a `StreamOutput`. `T` is the
   * type of the emitted values, which is not checked.
   */
  stream<T = unknown>(options?: StreamOptions): AsyncGenerator<StreamEvent<T>, void>;
  /**
   * Creates a URL at which a browser's `EventSource` reads this stream, and nothing else, without a
   * token. Treat it as a secret: it cannot be revoked before it expires.
   */
  streamUrl(options?: StreamUrlOptions): Promise<string>;
  /** The latest try. */
  status(): Promise<schemas.Task>;
  /** Cancels the latest try. Resolves to false if the task had already completed or failed. */
  cancel(): Promise<boolean>;
  /**
   * Deletes all tries, with their payloads, results, logs and steps. It needs the owner role or the
   * permission `erase`. It resolves to false if the task does not exist, and throws `Rejected` if
   * the job or its group has not ended.
   */
  delete(): Promise<boolean>;
  /**
   * Runs the latest try again, and returns the retry. An unfinished try is not duplicated. With
   * `keepDue`, a task that was cancelled during its delay keeps its due time. With `fresh`, saved
   * steps run again.
   *
   * `args` replaces the job's arguments, and keeps its saved steps. A try that is suspended,
   * delayed or waiting gets them in place. For a superseded job, it returns the newest job, with
   * `existed`.
   */
  retry(options?: {
    keepDue?: boolean;
    fresh?: boolean;
    args?: readonly unknown[];
  }): Promise<TaskHandle<R>>;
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

/** The options of a wait for a result. Neither of them cancels the task. */
export interface WaitOptions {
  /** When to throw `ResultTimeout`. Without it, the wait continues through outages. */
  timeoutMs?: number;
  /** Ends the wait, not the task. */
  signal?: AbortSignal;
}

/**
 * Yields the latest try of each job that matches the filter, newest first. It reads them page by
 * page, and the token needs the permission `read`. A suspended task has the state `delayed`, and a
 * `wait`.
 */
export function listTasks(
  filter?: ListFilter,
  options?: { client?: Client },
): AsyncGenerator<schemas.Task, void>;

/** The filter of `listTasks`. Without one, it lists all jobs of the project. */
export interface ListFilter extends TaskFilter {
  /** The state `delayed` includes suspended jobs. */
  state?: NonNullable<schemas.Task["state"]> | "suspended";
  /** Yields at most this many jobs. */
  limit?: number;
  /** The `id` of the last job of the page before. Only older jobs are listed. */
  after?: string;
  /** With false, it leaves out the jobs that other jobs have submitted, and hooks. */
  children?: boolean;
}

/**
 * Deletes the finished jobs that match the filter, as `TaskHandle.delete` does. The token also
 * needs `read`. The call is not atomic, and is safe to repeat after an error.
 *
 * With `cancel`, it first cancels the unfinished jobs. Their hooks do not run, so nothing copies
 * their data. It waits up to `waitMs` for the jobs that cannot be deleted yet, and then reports
 * them in `kept`. The default is 30,000 with `cancel`, and otherwise 0.
 *
 * With `key`, it first deletes that key's schedules that match the other filters. Without `cancel`,
 * it keeps those that are active or paused, and reports them in `kept`.
 */
export function deleteTasks(
  filter: TaskFilter,
  options?: { cancel?: boolean; waitMs?: number; client?: Client },
): Promise<Deletion>;

/**
 * A task must match all of these, and none may be undefined or empty. `deleteTasks` requires at
 * least one.
 */
export interface TaskFilter {
  /** A function, or its name. */
  function?: string | Pick<AnyTask, "name" | "prepare">;
  key?: string;
  label?: string;
}

/** The result of `deleteTasks`. */
export interface Deletion {
  /** The number of deleted jobs. A task and its retries count as one. */
  deleted: number;
  /** The matching tasks and schedules that cannot be deleted yet, with the reasons. */
  kept: schemas.KeptTask[];
  /** The number of deleted schedules. */
  schedules: number;
}

// Section: Streams

/** The options of `TaskHandle.stream`. `timeoutMs` is for the whole stream. */
export interface StreamOptions extends WaitOptions {
  /** The `cursor` of the last event that you have. Default: start at the first event. */
  after?: string;
  /**
   * Includes the events of the jobs that this job has submitted, but not those of their children.
   */
  children?: boolean;
}

/** The options of `TaskHandle.streamUrl`. */
export interface StreamUrlOptions {
  /** How long the URL is valid, from 1 second to 24 hours. Default: 15 minutes. */
  ttlMs?: number;
  /** As in `StreamOptions`. The token must be allowed to read all tasks of the project. */
  children?: boolean;
  /** The address at which browsers reach the cluster. Default: the node that the client uses. */
  baseUrl?: string;
}

/** One event of a job's stream. Its `kind` says which further fields it has. */
export type StreamEvent<T = unknown> =
  | StreamItem<T>
  | StreamProgress
  | StreamRestart
  | StreamGap
  | StreamEnd;

/** The fields of every `StreamEvent`. */
export interface StreamEventSource {
  /** Pass it as `after` to continue behind this event. */
  readonly cursor: string;
  /** The id of the first try of the event's job, so it is the same in every retry. */
  readonly taskId: string;
  /** The name of that job's function. */
  readonly function: string;
  /** Whether the event belongs to a child of the job that is being read. */
  readonly isChild: boolean;
  /** When it was stored, in milliseconds since the Unix epoch. */
  readonly atMs: number;
}

/** A value that the job has passed to `emit`. */
export interface StreamItem<T = unknown> extends StreamEventSource {
  readonly kind: "item";
  readonly value: T;
  /** The name of the step that has emitted it. */
  readonly step: string | undefined;
}

/** A call of `current().progress`. */
export interface StreamProgress extends StreamEventSource {
  readonly kind: "progress";
  readonly percent: number;
  readonly message: string;
}

/**
 * A new attempt replaces the job's earlier items, after a retry, a lost worker or a durable wait.
 * `StreamOutput` applies it for you.
 */
export interface StreamRestart extends StreamEventSource {
  readonly kind: "restart";
  /** The items of these saved steps stay valid, and are not emitted again. */
  readonly keepSteps: readonly string[];
}

/** Items are missing here. */
export interface StreamGap extends StreamEventSource {
  readonly kind: "gap";
  /** How many. Undefined if the stream is full, so that the attempt's further items are missing. */
  readonly count: number | undefined;
}

/** The job has ended, and has no retry left. A child has one only if it has other events. */
export interface StreamEnd extends StreamEventSource {
  readonly kind: "end";
  readonly state: "complete" | "error" | "timed_out" | "cancelled";
}

/**
 * Collects a job's output from its events, without the items that a restart has replaced.
 *
 * ```js
 * const output = new StreamOutput();
 * for await (const event of answer.submit("Why?").stream()) {
 *   output.apply(event);
 *   show(output.text());
 * }
 * ```
 *
 * Its methods describe the job that is being read. For a child, pass the `taskId` of its events.
 */
export class StreamOutput<T = unknown> {
  /** Pass every event, in order. To continue with `after`, keep using the same object. */
  apply(event: StreamEvent<T>): void;
  /** The values of the valid items, oldest first. */
  values(taskId?: string): T[];
  /** Joins those values that are strings. */
  text(taskId?: string): string;
  /** Whether items may be missing from `values`. */
  hasGap(taskId?: string): boolean;
}

// Section: Inside a task

/**
 * The attempt that started the calling code. If there is none, or it has completed, this is the
 * attempt that has the process to itself. In a unit test, its ids are empty.
 */
export function current(): Attempt;

/** Describes the running attempt. `current` returns it. */
export interface Attempt {
  /** The id of this try. A retry is a new task, with another id. */
  readonly taskId: string;
  /** The same in every run: the id of the first try, or of a queue trigger's message. */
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
  /**
   * For an `aroundCall` hook, after `next`: whether the attempt ended in a wait. In that case,
   * `next()` resolves to `undefined`.
   */
  readonly isSuspended: boolean;
  /**
   * Aborted with a `SoftTimeout` after the function's `softTimeoutMs`. JavaScript cannot be
   * interrupted, so pass it to `fetch` and to anything else that the function waits for.
   *
   * A timeout or a cancellation aborts it too, and the function then has 2 seconds to run its
   * `finally` blocks. If the task has its process to itself, the process then gets SIGTERM. That
   * happens at once if the function has never read `signal`. If it has read `signal` and then
   * blocks the event loop, the process is killed after 30 seconds. For other tasks, see
   * docs/workers/threads.md.
   */
  readonly signal: AbortSignal;
  /** The group's name, in a member or a callback. */
  readonly group: string | undefined;
  /** The key that the task was given, or has inherited from the task that started it. */
  readonly key?: string | undefined;
  /** The reference that the task was submitted with. */
  readonly reference?: string | undefined;
  /** With the setting `batch`, one entry for each item of the function's array. Otherwise empty. */
  readonly items: readonly BatchItem[];
  /**
   * Appends a value to the job's stream, for `TaskHandle.stream`. It returns at once. The first
   * item is sent immediately, and later ones together, every 100 ms. All items are stored before a
   * step is saved, a wait begins, or the attempt ends. Outside a task, it only checks the value.
   *
   * - The value is converted as a result without the typed codec is; see `Returned`. It throws a
   *   `TypeError` if that fails, or if the JSON has more than 64 KiB. Secrets are not masked.
   * - A stream holds 8 MiB. Up to 8 MiB more wait in memory during an outage. Beyond either limit,
   *   items are dropped, readers get a `gap`, and the job continues.
   * - Items are sent only while the event loop runs, so a long synchronous loop delays them.
   * - It writes only to the attempt in whose context `current` was called. For a callback of a
   *   shared connection or queue, call `current` at the start of the function or the step.
   */
  readonly emit: (value: unknown) => void;
  /** Clamps to 0 to 100 percent, and only logs a failure. Outside a cluster it does nothing. */
  progress(percent: number, message?: string): Promise<void>;
  /**
   * Pauses the starts under the task's shared limits, or else those of its function, for an hour at
   * most. With `onlyKey`, it pauses only the task's key. A failure is only logged. Throw the result
   * to run this task again after the same time, which uses no retry.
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

/** Describes the job or the message that one item of a batch belongs to. */
export interface BatchItem
  extends Pick<Attempt, "taskId" | "originalId" | "retry" | "retriesLeft"> {
  /** What the `aroundSubmit` hooks have set for this item. */
  readonly headers: Record<string, string>;
}

/**
 * The text of a `Retry-After` header, a time, or a delay. Null and undefined mean 5 seconds. A
 * plain number is refused, because it could mean seconds or milliseconds.
 */
export type RetryAfter = string | Date | { afterMs: number } | null | undefined;

// Section: Limits

/**
 * One limit for the task starts of all functions that have it in their `limit`, such as those that
 * call the same outside API. It applies beside each function's own limits. A worker or
 * `bessemer deploy` applies it with the functions. Without settings, it is created if it is
 * missing, and not changed. With `limit: [requests, tokens]`, a task takes both or neither.
 *
 * The test modes accept all of its calls, and ignore limits and pauses. See docs/jobs/limits.md.
 */
export class Limit implements KeyControls {
  constructor(name: string, options?: LimitOptions);
  readonly name: string;
  setKey: KeyControls["setKey"];
  pauseKey: KeyControls["pauseKey"];
  resumeKey: KeyControls["resumeKey"];
  resetKey: KeyControls["resetKey"];
}

/** The settings of a shared limit, which mean the same as those of a function. */
export interface LimitOptions
  extends Pick<
    TaskSettings,
    "maxConcurrency" | "keyConcurrency" | "rate" | "burst" | "keyRate" | "keyBurst"
  > {
  client?: Client;
}

/** Changes single keys of a shared limit or a function. It needs the permission `limit:NAME`. */
export interface KeyControls {
  /**
   * Gives the key its own values in place of `keyConcurrency` and `keyRate`. If you omit
   * `concurrency` or `rate`, that value is unchanged. `burst` needs `rate`.
   */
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

// Section: Groups

/**
 * Builds a group of calls. See docs/jobs/groups.md.
 *
 * Inside a task, the default name is the same in each run that makes the same calls, so a task that
 * runs twice creates its groups only once. If the arguments can differ between the runs, name the
 * group after `current().originalId`, and name each member with `options({ member })`.
 */
export function group<C extends Call>(
  calls: Iterable<C>,
  options?: { name?: string; client?: Client },
): Group<ResultOf<C>>;

/** A group that has not been submitted yet. */
export interface Group<Member, R = Results<Member>> {
  /**
   * Returns a group that submits `next(results, ...args)` once, when all members have ended. The
   * callback also runs if members failed. It has the options of `next`, as in
   * `callback(total.options({ priority: "high" }))`, and inherits a key that all members share.
   */
  callback<Args extends unknown[], Next>(
    next: RemoteTask<[results: Results<Member>, ...args: Args], Next>,
    ...args: NoInference<Args>
  ): Group<Member, Next>;
  /** As `callback`, but only if every member completes. Otherwise the group fails. */
  onSuccess<Args extends unknown[], Next>(
    next: RemoteTask<[results: Member[], ...args: Args], Next>,
    ...args: NoInference<Args>
  ): Group<Member, Next>;
  /**
   * Submits the group. A large group takes several requests, so some members may be running even
   * though this has failed. In that case, call it again on the same object, or on a group with the
   * same `name`. The second call creates only what is missing.
   */
  submit(): Submission<GroupHandle<Member, R>, R>;
}

type NoInference<T> = [T][T extends unknown ? 0 : never];

/** Refers to a group that has been submitted. */
export class GroupHandle<Member = unknown, R = unknown> {
  constructor(name: string, options?: { client?: Client });
  readonly name: string;
  /** Waits for the callback's result. Without a callback, it is the same as `results`. */
  result(options?: WaitOptions): Promise<R>;
  /** Waits until all members have ended. Throws `GroupFailed` or `ResultTimeout`. */
  results(options?: WaitOptions): Promise<Results<Member>>;
  /** Returns the group's state and counts. */
  status(): Promise<schemas.TaskGroup>;
  /** Cancels the group and its unfinished members. */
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
 * The members' results in order, with a `TaskFailed` for each member that has none. Declare the
 * first parameter of a group's callback with this type.
 */
export type Results<R> = (R | TaskFailed)[];

// Section: Steps and waits

/**
 * Calls `run(...args)` and saves its result, of up to 1 MiB. Later attempts and retries get that
 * result without the call. An error is not saved. Outside a task, it only makes the call. Prefer
 * `current().step`, which does not depend on the asynchronous context of its caller.
 *
 * Steps can run concurrently. All steps that have started are saved before the task is suspended or
 * ends, even if one of them fails. See docs/jobs/steps.md.
 */
export function step<Args extends unknown[], R>(
  name: string,
  run: (...args: Args) => R,
  ...args: Args
): Promise<Returned<Awaited<R>>>;

/** An idempotency key for the running step: 32 hex digits, the same in each attempt and retry. */
export function stepKey(): string;

/**
 * Suspends the task for up to 366 days. Its function then starts again, and passes this call.
 *
 * These rules apply to every wait:
 *
 * - When a wait suspends the task, the wait's promise never settles, so a `catch` or `finally`
 *   block around the wait does not run. Release locks, connections and timers before you wait.
 * - Waits happen one after another, and cannot be raced. `Promise.race` or `Promise.any` of a wait
 *   throws `StepError`. Give the wait `timeoutMs`, or wait for one signal whose value says what
 *   happened. The SDK cannot see a race of an `async` function that has a wait inside it: the task
 *   is then suspended until that wait ends.
 * - When the task resumes, `current().attempt` is higher and `isRetry` is true, but `retry` is
 *   unchanged.
 */
export function sleep(name: string, ms: number): Promise<void>;

/** Suspends the task until it has the signal, and returns its value. Throws `WaitTimeout`. */
export function waitSignal<T = unknown>(name: string, options?: { timeoutMs?: number }): Promise<T>;

/**
 * Submits the calls once, suspends the task until all have ended, and returns their results in
 * order. Throws `WaitTimeout`, `GroupFailed`, or without `returnErrors` the first `TaskFailed`.
 * Like `Promise.all`, it returns a tuple if you give it an array literal.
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

// Section: Schedules

/** The schedule with this name, which need not exist yet. */
export class Schedule {
  constructor(name: string, options?: { client?: Client });
  readonly name: string;
  /** Creates it, or replaces its definition. It keeps its phase, and stays paused if it is. */
  set(call: Call, timing: Timing): Promise<void>;
  /** Null if it is missing or deleted. */
  status(): Promise<schemas.Schedule | null>;
  /** Skips the runs that come due until `resume`. */
  pause(): Promise<void>;
  resume(): Promise<void>;
  /**
   * Creates a task now, also during a pause. With `unique`, it may resolve to an unfinished task.
   * Unless `overlap` is `allow`, it throws `Rejected` while the previous task has not ended.
   */
  run(): Promise<TaskHandle>;
  /** Cancels its future runs, if it exists. Its tasks continue. */
  delete(): Promise<void>;
}

/**
 * Yields the project's schedules, oldest first, without the deleted ones. With `key`, it yields
 * those whose tasks have that key. The token needs the permission `read`.
 */
export function listSchedules(
  filter?: { key?: string },
  options?: { client?: Client },
): AsyncGenerator<schemas.Schedule, void>;

/** When a schedule runs. See docs/jobs/schedules.md. */
export interface Timing {
  /** The interval between runs, which is 10,000 or more. */
  everyMs?: number;
  /** A cron expression, such as `"0 6 * * mon"`. */
  cron?: string;
  /** The IANA time zone of `cron`. Default: UTC. */
  timeZone?: string;
  /** Without `everyMs` and `cron`, the time of the only run. */
  startAt?: Date;
  /** No run happens after this time. */
  endAt?: Date;
  /** The schedule ends after this many runs. */
  runsMax?: number;
  /** What happens if a run is due while the previous task has not ended. Default: allow. */
  overlap?: "allow" | "skip" | "replace" | "queue";
  /** What happens to runs that were missed. */
  catchUp?: "one" | "never" | "all";
}

// Section: Outbox

/**
 * Submits jobs in PostgreSQL transactions: a commit creates each job once, and a rollback none. See
 * docs/jobs/outbox.md.
 *
 * `pg` does not announce a commit, so the process that wrote a row polls for it, first after 10 ms
 * and for up to 2 seconds. A sweeper sends the rows that remain. The sender borrows a connection
 * for one statement at a time. If that does not respond for 15 seconds, as in a failover, the
 * sender logs a warning, and closes that connection of a `pg` pool.
 *
 * In `testing.eager` and `testing.record`, the outbox still writes to your test database. The
 * committed jobs run or are recorded when you call `flush`, or `sent` or `result` of a handle, and
 * at the latest when the mode ends. Their rows are never sent to a cluster.
 */
export class Outbox {
  /** The SQL that creates the table `bessemer_outbox`. */
  static readonly migration: string;
  /**
   * Create one for each database, at import. `database` must run each statement outside any
   * transaction, on the primary database, as a pool does. In a worker, the outbox sends the rows
   * that others left behind.
   */
  constructor(database: Sql, options?: OutboxOptions);
  /**
   * Writes the result of `prepare` or of `group` as one row in `transaction`, without a request to
   * the cluster. The submit hooks run now, and delays and expiries count from now. Inside a task,
   * the new jobs are its children. If an `idempotencyKey` was used for another call, the cluster
   * refuses the row.
   *
   * It throws a `TypeError` for a call that the cluster could never accept, and for the option
   * `client`. It throws a `ConfigurationError` without a transaction, or without the table that the
   * sweeper reads. That includes a database that has no `Outbox` in this process. If the
   * transaction has another `search_path`, as for a tenant, the row goes into the table that the
   * `Outbox`'s pool finds.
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
    options?: Pick<RequestOptions, "idempotencyKey">,
  ): Promise<OutboxHandle<TaskHandle<ResultOf<C>>, ResultOf<C>>[]>;
  /**
   * Tries at once to send the rows that this process has committed in the last minute. Call it
   * before a script or a serverless function ends, after you have released the connection. If it
   * fails or the database does not respond, it leaves the rows to a sweeper. It rejects only in a
   * test mode, where it runs or records their tasks.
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

/** The options of an `Outbox`. */
export interface OutboxOptions {
  client?: Client;
  /** Identifies the table in `attention`, in up to 128 bytes. Default: the database's name. */
  name?: string;
}

/** A job in an outbox. Its properties are known inside the transaction. */
export interface OutboxHandle<Handle, R> {
  /** The id of its row. */
  readonly row: string;
  /**
   * The task's early id, which works wherever an id does once the row is sent. Inside the job, it
   * is `current().originalId`. A group has none.
   */
  readonly id: string | undefined;
  /**
   * For `TaskHandle.find`, which resolves to `undefined` until the row is sent: the call's
   * `reference`, or else `id`.
   */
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
  /**
   * As `sent`, and then as `TaskHandle.stream`. A group has no stream, and throws a `TypeError`.
   */
  stream<T = unknown>(options?: StreamOptions): AsyncGenerator<StreamEvent<T>, void>;
  /** As `sent`, and then as `TaskHandle.streamUrl`. */
  streamUrl(options?: StreamUrlOptions): Promise<string>;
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

/**
 * Runs one PostgreSQL statement with the parameters `$1`, `$2` and so on. It resolves to the rows,
 * or to an object with `rows`. A `Pool` or a `Client` of `pg` is one.
 */
export type Sql = SqlFunction | { query: SqlFunction };

/** Adapts another PostgreSQL driver. Only `pg` is tested. */
export type SqlFunction = (text: string, values: (string | number)[]) => PromiseLike<unknown>;

// Section: Queues

/** Posts messages to a queue, and consumes them in your own process. `T` is the type of a body. */
export class Queue<T = unknown> {
  constructor(name: string, options?: { client?: Client });
  readonly name: string;
  /** Resolves to the message's id when it is durable. Creates the queue if necessary. */
  post(body: T, options?: PostOptions & { deduplicationId?: string }): Promise<string>;
  /** Posts in batches, each of which is atomic. Throws `PartlyApplied` if a later one fails. */
  postAll(bodies: Iterable<T>, options?: PostOptions): Promise<string[]>;
  /** Reserves messages, for a loop of your own. */
  reserve(options?: ReserveOptions): Promise<Message<T>[]>;
  /**
   * Calls `handler` for each message, and extends its reservation meanwhile. The loop reconnects
   * after an outage, and finishes the messages that it has before it stops.
   *
   * - If the handler returns, the message is acked. Concurrent handlers share those requests.
   * - If it throws `Retry`, the message returns to the queue after that error's `afterMs`.
   * - If it throws `PermanentError`, the message is buried.
   * - If it throws another error, the message returns after 1 to 2 seconds. The delay doubles with
   *   each failure, up to 10 minutes.
   */
  consume(
    handler: (body: T, delivery: Delivery) => unknown,
    options?: ConsumeOptions,
  ): Promise<void>;
  /** Returns the queue's settings and counts. */
  info(): Promise<schemas.Queue>;
  /**
   * Gives failed messages another try, and resolves to how many were moved. A push queue sends its
   * failed messages again, and a dead-letter queue or an error queue returns its messages to their
   * sources. With `to`, they go to that queue instead. A message that cannot be moved stays.
   */
  redrive(options?: { to?: string }): Promise<number>;
}

/** The options of a message. */
export interface PostOptions {
  /** The message is delivered no earlier than this long after the post. */
  delayMs?: number;
  /** The message is deleted after this time. */
  expirationMs?: number;
  /** Messages with the same key are delivered one at a time, in order. */
  orderingKey?: string;
  /** Lower numbers are delivered first. Default: 1,024. */
  priority?: number;
  /** For 24 hours, a repeat with this key returns the first result. */
  idempotencyKey?: string;
}

/** The options of `Queue.consume`. */
export interface ConsumeOptions {
  /** Messages handled at once. Default: 1. */
  concurrency?: number;
  /**
   * How long the messages of a dead consumer stay hidden. Default: 30,000. A timer extends the
   * reservation, and cannot fire while the event loop is blocked. Raise this if a handler blocks
   * the event loop for over 20 seconds.
   */
  reservationMs?: number;
  /** Stops the loop. Default: the first SIGINT or SIGTERM does. */
  signal?: AbortSignal;
  /**
   * Gets the errors after which the loop continues: outages, a missing queue and the handler's
   * errors. By default, they go to standard error.
   */
  onError?: (error: unknown, delivery?: Delivery) => void;
}

/** The second argument of a handler of `consume`. */
export interface Delivery extends Pick<Message, "id" | "deliveries" | "raw"> {
  /** Aborted when the cluster refuses to extend the reservation. */
  readonly signal: AbortSignal;
}

/** The options of `Queue.reserve`. */
export interface ReserveOptions {
  /** 1 to 100. Default: 1. */
  count?: number;
  /** How long to wait for the first message, up to 30,000. Default: 0. */
  waitMs?: number;
  /** Default: the queue's message timeout. */
  reservationMs?: number;
}

/** A reserved message. */
export interface Message<T = unknown> {
  readonly id: string;
  /** Parsed JSON. Any other body is a string or a `Buffer`. */
  readonly body: T;
  /** The number of deliveries, including this one. */
  readonly deliveries: number;
  readonly raw: schemas.Message;
  /** Deletes the message, because it has been processed. */
  ack(): Promise<void>;
  /** Returns the message to its queue. */
  release(options?: { delayMs?: number }): Promise<void>;
  /** Moves the end of the reservation to this long from now. */
  extend(options?: { reservationMs?: number }): Promise<void>;
  /** Sets the message aside until it is kicked or deleted. */
  bury(): Promise<void>;
}

// Section: Serving

/**
 * Runs these functions for the `bessemer worker -- COMMAND` that started this process, or for the
 * worker at `BESSEMER_ATTACH`. It runs the start hooks, announces the functions, and then runs
 * tasks. It resolves when the worker stops or replaces the process, and all running tasks have
 * ended. Your application then has 10 seconds to clean up and exit. See docs/workers/serve.md.
 *
 * Your application owns the process, so some things differ from `bessemer worker tasks.mjs`:
 *
 * - A timeout or a cancellation aborts `current().signal`, and the process of a task that runs
 *   alone keeps running. If the task has not ended 2 seconds later, the worker replaces the
 *   process.
 * - While `serve` runs, SIGTERM does not end the process. Your listeners get the signal just before
 *   `serve` resolves. They get it at once if the worker is stopping the process because of a task
 *   that does not end.
 * - `serve` installs no handler for uncaught errors. Unless you have one, Node ends the process,
 *   and the worker replaces it.
 * - Only a function's `env`, `secrets` and `config` are put into `process.env`, while its task
 *   runs. Read the task's id and attempt from `current()`.
 *
 * It rejects with a `ConfigurationError` if there is no worker, or the worker refuses the process.
 * If the connection is lost, it aborts the signals of the running tasks, and rejects with
 * `Unavailable`. Let the process exit, because those tasks may already be running elsewhere.
 *
 * With `BESSEMER_ATTACH`, it sends the default client's token, and the `bessemer.app.toml` of the
 * working directory if there is one. A task's output appears both in its log and in your terminal.
 * Output of child processes, and direct writes to a file descriptor, appear only in the terminal.
 * The first Ctrl-C or SIGTERM lets the running tasks finish, and then `serve` resolves. A second
 * one has its usual effect.
 */
export function serve(
  tasks: readonly AnyTask[] | Readonly<Record<string, AnyTask>>,
  options?: ServeOptions,
): Promise<void>;

/** The options of `serve`. */
export interface ServeOptions {
  /**
   * How many tasks this process runs at once, from 1 to 1,000, for functions that set no
   * `instanceConcurrency`. The worker's `--threads` overrides it. Default: 1.
   */
  concurrency?: number;
  /**
   * When this signal is aborted, the process gets no new tasks, and `serve` resolves after the
   * running ones. A worker that is not stopping then starts another process.
   */
  signal?: AbortSignal;
}

// Section: Hooks

/** Runs your code around every submit and every call of a function. */
export const hooks: Hooks;

/** Each registration returns its hook. The first `around` hook is outermost. */
export interface Hooks {
  /** Runs it once in each task process, before the first call. If it throws, it is run again. */
  onStart(hook: () => unknown): () => unknown;
  /** Runs it around each submit and invoke, also for each call of a batch or a group. */
  aroundSubmit(hook: Around<SubmitInfo>): Around<SubmitInfo>;
  /** Runs it around each call of a function by a task, but not around a direct call. */
  aroundCall(hook: Around<CallInfo>): Around<CallInfo>;
  /** Removes a hook that was registered. */
  remove(hook: Around<never>): void;
}

/**
 * A hook around a submit or a call, which may be `async`. It must call `next`. It sees an error but
 * cannot suppress it.
 */
export type Around<Info> = (info: Info, next: () => Promise<unknown>) => unknown;

/** What an `aroundSubmit` hook gets. */
export interface SubmitInfo {
  readonly name: string;
  readonly args: readonly unknown[];
  /** A hook may change them before it calls `next`. */
  readonly options: SubmitOptions;
  /** For `CallInfo.headers`: up to 350 bytes after compression, or the submit throws. */
  readonly headers: Record<string, string>;
}

/** What an `aroundCall` hook gets. */
export interface CallInfo {
  readonly name: string;
  readonly args: readonly unknown[];
  readonly headers: Record<string, string>;
  readonly traceparent?: string;
  readonly tracestate?: string;
  readonly attempt: Attempt;
}

// Section: Testing

/** Runs or records jobs without a cluster, or starts a real one. See docs/jobs/testing.md. */
export const testing: Testing;

/**
 * Both modes apply to the whole process until `test` has ended, and the handles that were created
 * in the mode stop working then. They pass the list of submitted tasks to `test`, and also return
 * it.
 */
export interface Testing {
  /**
   * Runs each job inside its submit, until it ends or is suspended. A suspended job continues
   * inside the `signal` or `advance` that ends its wait. `signals` has values that every
   * `waitSignal` gets at once, by name. With `propagate`, the call that ran a job throws its last
   * try's error, after the job's hook has run.
   *
   * `calls.advance(ms)` lets time pass for the waits. It ends the sleeps and timeouts that become
   * due, in order, and runs their jobs. `Date.now()` does not change.
   *
   * `result`, `invoke` and `stream` never hang. They skip the sleeps of that job and its children,
   * unless `timeoutMs` is 0. Without `timeoutMs`, they also let the waits that have a timeout time
   * out. Otherwise they throw `ResultTimeout` at once, and the job stays suspended.
   *
   * Delays, retry delays, `expiresMs`, timeouts, limits and costs are ignored. A schedule runs only
   * through `run`. Queues and manual retries need a cluster.
   */
  eager(
    test: (calls: Submitted[] & { readonly advance: (ms: number) => Promise<void> }) => unknown,
    options?: { propagate?: boolean; signals?: Record<string, unknown> },
  ): Promise<Submitted[]>;
  /** Records the submitted tasks, and runs none. */
  record(test: (calls: Submitted[]) => unknown): Promise<Submitted[]>;
  /**
   * Starts an empty cluster, and `bessemer worker` with these arguments, as in
   * `testing.worker("tasks.mjs")`. It resolves when the worker is ready. The worker has the test's
   * environment, working directory and Node. The program is at `BESSEMER_BINARY`, or on the `PATH`.
   *
   * Until `stop`, the default client and child processes use that cluster, in place of any that
   * `configure` or the environment selects. A `Client` with a `url` of its own is not changed.
   */
  worker(...args: string[]): Promise<TestWorker>;
}

/** A running worker and its cluster, from `testing.worker`. */
export interface TestWorker {
  /** Runs a `bessemer` command, as in `run("task", "list")`, and resolves to its output. */
  readonly run: (...args: string[]) => Promise<string>;
  /** What the worker has printed so far, including the output of its tasks. */
  readonly output: () => string;
  /** Stops both, and deletes the cluster's data. */
  readonly stop: () => Promise<void>;
}

/** A task, or a group's callback, with its arguments after serialization. */
export interface Submitted extends SubmitInfo {
  readonly id: string;
  readonly group?: string;
}

// Section: Connecting

/** Replaces the default client. */
export function configure(options?: ClientOptions): void;

/**
 * A cluster and a project. It reads its settings at the first request, and needs no closing. Pass
 * it wherever there is a `client` option.
 *
 * A client has up to 64 requests in flight, not counting long polls. Further requests wait for
 * their turn, and that wait counts towards their timeout. Requests have the `User-Agent` header
 * `bessemer-node/VERSION`.
 */
export class Client {
  constructor(options?: ClientOptions);
  readonly timeoutMs: number;
}

/** The connection settings. If no URL is set, the SDK connects to the cluster of `bessemer dev`. */
export interface ClientOptions {
  /** The nodes' URLs, as an array or separated by commas. Default: `BESSEMER_URL`. */
  url?: string | readonly string[];
  /** Default: `BESSEMER_TOKEN`, or the current attempt's token unless `url` is given. */
  token?: string;
  /** An id. Default: `BESSEMER_PROJECT`. */
  project?: string;
  /** Default: `BESSEMER_CA_FILE`, or Node's CAs. */
  caFile?: string;
  /**
   * How long a request is retried, up to 240,000. Default: 30,000. Inside a task, the client
   * retries for as long as the attempt runs. The exception is a write that may have been applied,
   * and that the cluster can recognize only by its idempotency key: it throws `OutcomeUnknown`
   * after 4 minutes.
   */
  timeoutMs?: number;
  /** Sets the submit option `acceptUnknown` for all tasks. Default: `BESSEMER_ACCEPT_UNKNOWN`. */
  acceptUnknown?: boolean;
}

// Section: Errors

/**
 * Throw it to choose the delay before the next try. It uses up one retry. A negative `afterMs`
 * means no delay.
 */
export class Retry extends Error {
  constructor(message?: string, options?: { afterMs?: number; cause?: unknown });
}

/** Throw it to fail without a retry. */
export class PermanentError extends Error {}

/** A step or wait is misused, or exceeds a limit. */
export class StepError extends PermanentError {}

/** The reason of `current().signal`. */
export class SoftTimeout extends Error {}

/**
 * The base class of the errors of requests and waits. An invalid argument or option throws a
 * `TypeError` instead.
 */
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

/**
 * The request may or may not have been applied. If you repeat the call, always pass
 * `idempotencyKey`, so that nothing is created twice.
 */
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

/** The job's last try failed, timed out or was cancelled. */
export class TaskFailed extends BessemerError {
  constructor(taskId: string, state: string, detail?: string, code?: string);
  /** The id of the last try. */
  readonly taskId: string;
  /** The class name of the function's error. Empty if it is unknown. */
  readonly errorType: string;
  /** That error's stack, with secrets masked. Empty if it is unknown. */
  readonly traceback: string;
  /** Whether a newer job has superseded this one, or a job that started it. */
  readonly superseded: boolean;
  /** `error`, `timed_out` or `cancelled`. Groups may report only `failed`. */
  readonly state: string;
}

/** The group ended without running a callback. */
export class GroupFailed extends BessemerError {
  constructor(group: string, state: string, detail?: string);
  readonly group: string;
  /** `failed` or `cancelled`. */
  readonly state: string;
}

/** The wait is over. The task or group continues. */
export class ResultTimeout extends BessemerError {}

/** The deadline of a durable wait has passed. If it is not caught, the task is not retried. */
export class WaitTimeout extends BessemerError {}
