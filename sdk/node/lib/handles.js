// Submitted tasks and groups: their status and results.

const { fitsAtSubmit } = require("./arguments.js");
const { CLIENT, Client, pause, send, substitutes } = require("./client.js");
const { unpack } = require("./codec.js");
const { findDefinition } = require("./definitions.js");
const {
  BessemerError,
  GroupFailed,
  Rejected,
  ResultTimeout,
  TaskFailed,
  Unavailable,
  isRejected,
} = require("./errors.js");
const { decode, decodeField, encodeArguments, expectJson } = require("./json.js");
const { isMarked } = require("./metadata.js");
const operations = require("./operations.js");
const { ARRAY, DURATION, FLAG, NAME, SIGNAL, check, expect } = require("./options.js");
const { STREAM_OPTIONS, createStreamUrl, readStream } = require("./stream-reader.js");
const { INVOKE_PARAMETERS } = require("./task-options.js");

/** @import * as api from "./api.js" */
/** @import { Request } from "./client.js" */

const POLL_MS_MAX = 20_000;
/** For the last response, so that a timeout of 0 still gets a result that is ready. */
const GRACE_MS = 2000;
const REPEAT_MS = 200;
/** A node that has lost its leader would not see the end of the task. */
const FIRST_POLL_MS = 1000;
const ERRORS_READ_MAX = 100;
/** The id that an outbox gives a task before the cluster has it. */
const EARLY_ID = /^ea[0-9a-f]{22}$/;
const RETRY_OPTIONS = { keepDue: FLAG, fresh: FLAG, args: ARRAY };

/** Reads under one deadline, across long polls and outages. */
class Wait {
  /** @param {string} subject @param {api.Client} [client] @param {api.WaitOptions} options */
  constructor(subject, client, options = {}) {
    check("result", options, { timeoutMs: DURATION, signal: SIGNAL });
    this.subject = subject;
    this.client = client;
    this.signal = options.signal;
    this.totalMs = options.timeoutMs;
    this.deadline = performance.now() + (options.timeoutMs ?? Infinity);
  }

  pollMs() {
    return Math.min(POLL_MS_MAX, Math.max(0, Math.ceil(this.deadline - performance.now())));
  }

  /** @param {{ cause: unknown }} [outage] */
  checkDeadline(outage) {
    if (performance.now() < this.deadline) return;
    throw new ResultTimeout(`Timed out waiting for ${this.subject}. It was not cancelled.`, outage);
  }

  /** Near the deadline, it replaces the client's timeout. @param {number} waitMs */
  sendOptions(waitMs) {
    const spareMs = Math.max(0, this.deadline - performance.now() - waitMs);
    const timeoutMs = spareMs < POLL_MS_MAX ? spareMs + GRACE_MS : undefined;
    return { waitMs, timeoutMs, signal: this.signal, totalMs: this.totalMs };
  }

  /**
   * With `isDone`, repeats a long poll until that accepts the response.
   * @template T
   * @param {(waitMs: number) => Request<T>} request
   * @param {(value: T) => boolean} [isDone]
   */
  async read(request, isDone, pollMsMax = POLL_MS_MAX) {
    const { client, signal } = this;
    for (;;) {
      const waitMs = isDone ? Math.min(pollMsMax, this.pollMs()) : 0;
      let outage;
      try {
        const value = await send(client, request(waitMs), this.sendOptions(waitMs));
        if (!isDone || isDone(value)) return value;
      } catch (cause) {
        if (!(cause instanceof Unavailable)) throw cause;
        if (this.deadline === Infinity && !Client.knowsCluster(client)) throw cause;
        outage = { cause };
      }
      this.checkDeadline(outage);
      await pause(Math.min(REPEAT_MS, this.deadline - performance.now()), signal);
    }
  }
}

/** @param {{ ended_at_ms?: number }} taskOrGroup */
const hasEnded = (taskOrGroup) => taskOrGroup.ended_at_ms !== undefined;

/** @param {string} id @param {(id: string) => Promise<api.schemas.Task>} get */
async function latestTry(id, get) {
  let task = await get(id);
  let missing = "";
  while (task.again && (task.state === "error" || task.state === "timed_out")) {
    const { again } = task;
    task = await get(again).catch((error) => {
      // A long job loses its oldest retries, and its first try then points to the next one.
      if (!isRejected(error, "TaskMissing") || again === missing) throw error;
      missing = again;
      return get(id);
    });
  }
  return task;
}

/** @type {(failure: TaskFailed, task: api.schemas.Task) => TaskFailed} */
const withError = (failure, { error, superseded = false }) =>
  Object.assign(failure, {
    errorType: error?.type ?? "",
    traceback: error?.traceback ?? "",
    superseded,
  });

/**
 * Adds the tracebacks to the failures among `results`, if the token may read their tasks.
 * @param {Wait} wait @param {unknown[]} results
 */
async function readErrors({ client, signal }, results) {
  const failures = results.filter((result) => result instanceof TaskFailed);
  try {
    for (const failure of failures.slice(0, ERRORS_READ_MAX)) {
      const request = operations.getTask(failure.taskId);
      withError(failure, await send(client, request, { signal, timeoutMs: GRACE_MS }));
    }
  } catch (error) {
    if (!(error instanceof BessemerError)) throw error;
  }
}

/** @type {(body: Uint8Array, group?: string, tracestate?: string) => any} */
function decodeResult(body, group, tracestate) {
  const value = decode(body);
  return group || isMarked(tracestate) ? unpack(value) : value;
}

/**
 * The response with the result, if the task completes soon.
 * @param {Wait} wait @param {string} id @param {true} [stale]
 */
async function quickResult(wait, id, stale) {
  if (substitutes.length > 0) return undefined;
  try {
    const response = await wait.read(
      (wait_ms) => operations.getTaskResult(id, { stale, wait_ms }),
      () => true,
      FIRST_POLL_MS,
    );
    return response.headers["bessemer-task-state"] === "complete" ? response : undefined;
  } catch (error) {
    if (!(error instanceof Rejected && error.status === 404)) throw error;
    return undefined;
  }
}

/**
 * @param {Wait} wait @param {string} first
 * @param {true} [stale] Lets a node report a success without a round trip to the leader.
 */
async function taskResult(wait, first, stale) {
  const quick = await quickResult(wait, first, stale);
  if (quick) {
    /** @param {string} name */
    const field = (name) => decodeURIComponent(`${quick.headers[`bessemer-task-${name}`] ?? ""}`);
    if (quick.body.length === 0) return null;
    return decodeResult(quick.body, field("group"), field("tracestate"));
  }
  const task = await latestTry(first, (id) =>
    wait.read((wait_ms) => operations.getTask(id, { wait_ms }), hasEnded),
  );
  if (task.state !== "complete")
    throw withError(new TaskFailed(task.id, `${task.state}`, task.message, task.code), task);
  if (!task.result_bytes) return null;
  const { body } = await wait.read(() => operations.getTaskResult(task.id));
  return decodeResult(body, task.group, task.tracestate);
}

/** Submits and waits in one request. @param {api.Call} call @param {api.WaitOptions} [options] */
async function invoke({ task, options: { client, idempotencyKey } }, options) {
  const { code, payload, checked_arguments: _, ...fields } = task;
  const wait = new Wait(`a task of ${code}`, client, options);
  const waitMs = wait.pollMs();
  const body = new TextEncoder().encode(payload ?? "");
  // Nodes of earlier releases lack the parameter `task`.
  const isShort = Object.entries(fields).every(
    ([name, value]) => value === undefined || INVOKE_PARAMETERS.includes(name),
  );
  const query = isShort ? Object(fields) : { task: { code, ...fields } };
  const request = operations.invokeCode(code, body, { ...query, wait_ms: waitMs });
  let response = await send(client, request, { idempotencyKey, ...wait.sendOptions(waitMs) });
  if (response.status === 202) {
    const pending = decode(response.body);
    wait.subject = `task ${pending.task}`;
    response = await wait.read(
      (wait_ms) => operations.getInvocation(code, pending.id, { wait_ms }),
      ({ status }) => status !== 202,
    );
  }
  const value = response.body.length > 0 ? decode(response.body) : null;
  if (response.status === 200) return isMarked(task.tracestate ?? "") ? unpack(value) : value;
  const [, state = "failed", detail = value.detail] =
    /^Task \w+ ended in state (\w+)[:;] (.*)/s.exec(value.detail) ?? [];
  const failure = new TaskFailed(`${response.headers["bessemer-task-id"]}`, state, detail, code);
  await readErrors(wait, [failure]);
  throw failure;
}

/** @param {Wait} wait @param {api.schemas.TaskGroupMember | api.schemas.StepChild} member */
async function memberResult(wait, { task, state, message, ...member }) {
  if (state !== "complete") return new TaskFailed(task, `${state}`, message);
  if (!member.result_dropped)
    return unpack(decodeField(member.result || undefined, member.result_base64));
  return taskResult(wait, task).catch((error) => {
    if (!isRejected(error, "TaskMissing") && !isRejected(error, "Forbidden")) throw error;
    const why = isRejected(error, "Forbidden")
      ? "the group did not keep its result, and this token may not read the task"
      : "it has completed, but its result was deleted, and the task is not run again. To compute " +
        "the result again, submit a new group, or retry the parent with `bessemer task retry --fresh`";
    return new TaskFailed(task, "result_dropped", why);
  });
}

/** @param {string} name @param {Wait} wait */
async function readMembers(name, wait) {
  const members = [];
  /** @type {api.schemas.ListTaskGroupMembersQuery} */
  const query = { results: true, per_page: 100 };
  do {
    const page = await wait.read(() => operations.listTaskGroupMembers(name, query));
    members.push(...page.members);
    query.previous = page.next;
  } while (query.previous);
  return members;
}

/** @param {api.schemas.TaskGroupMember[]} members @param {Wait} wait */
async function resultsOf(members, wait) {
  const results = [];
  for (const member of members) results.push(await memberResult(wait, member));
  await readErrors(wait, results);
  return results;
}

/** @param {string} name @returns {Promise<any>} */
const memberResults = async (name, wait = new Wait(`group ${name}`)) =>
  resultsOf(await readMembers(name, wait), wait);

/**
 * @param {string} id
 * @param {<T>(request: Request<T>) => Promise<T>} read
 */
async function readJournal(id, read) {
  let page = await read(operations.listSteps(id));
  const steps = [...page.steps];
  while (page.next) {
    page = await read(operations.listSteps(id, { previous: page.next }));
    steps.push(...page.steps);
  }
  return { ...page, steps };
}

/**
 * The payload for a retry with other arguments. The task keeps its codec.
 * @param {api.schemas.Task} task @param {readonly unknown[]} args
 */
function editedPayload({ code, tracestate }, args) {
  const definition = findDefinition(code);
  const payload = encodeArguments(code, definition?.parameters ?? [], args, isMarked(tracestate));
  if (definition) fitsAtSubmit(definition, payload, args.length);
  return payload;
}

/**
 * The handles whose submit has created the task, until their first wait for the result. Success is
 * final, so only a deletion since that submit could make a node's own state wrong.
 * @type {WeakSet<TaskHandle>}
 */
const newHandles = new WeakSet();

/** @type {(id: string, client: api.Client | undefined, existed: boolean) => TaskHandle} */
function submittedHandle(id, client, existed) {
  const handle = Object.assign(new TaskHandle(id, { client }), { existed });
  if (!existed) newHandles.add(handle);
  return handle;
}

class TaskHandle {
  #client;
  existed = false;

  /** @param {string} id @param {{ client?: api.Client }} options */
  constructor(id, options = {}) {
    this.id = expect("A task's id", id, NAME);
    this.#client = check("TaskHandle", options, { client: CLIENT }).client;
  }

  /** @param {string} reference @param {{ client?: api.Client }} options */
  static async find(reference, options = {}) {
    const { client } = check("TaskHandle.find", options, { client: CLIENT });
    expect("A reference", reference, NAME);
    if (!EARLY_ID.test(reference)) {
      const { task } = await send(client, operations.getReference(reference));
      return task && new TaskHandle(task.id, { client });
    }
    try {
      await send(client, operations.getTask(reference));
      return new TaskHandle(reference, { client });
    } catch (error) {
      if (!isRejected(error, "TaskMissing")) throw error;
      return undefined;
    }
  }

  /** @param {api.WaitOptions} [options] */
  async result(options) {
    const wait = new Wait(`task ${this.id}`, this.#client, options);
    return taskResult(wait, this.id, newHandles.delete(this) || undefined);
  }

  /** @param {api.StreamOptions} options */
  stream(options = {}) {
    const { after, children, ...limits } = check("stream", options, STREAM_OPTIONS);
    const wait = new Wait(`the stream of task ${this.id}`, this.#client, limits);
    return readStream(this.id, wait, { after, children });
  }

  /** @param {api.StreamUrlOptions} options */
  streamUrl(options = {}) {
    return createStreamUrl(this.id, this.#client, options);
  }

  status() {
    return latestTry(this.id, (id) => send(this.#client, operations.getTask(id)));
  }

  /** @param {string} name @param {unknown} value */
  async signal(name, value = null) {
    expect("A signal's name", name, NAME);
    const text = JSON.stringify(expectJson(`Signal ${name}`, "value", value));
    const stored = await send(this.#client, operations.signalTask(this.id, { name, value: text }));
    return stored.value && decode(stored.value);
  }

  async steps() {
    return (await readJournal(this.id, (request) => send(this.#client, request))).steps;
  }

  /** @param {{ keepDue?: boolean, fresh?: boolean, args?: readonly unknown[] }} options */
  async retry(options = {}) {
    const { keepDue, fresh, args } = check("retry", options, RETRY_OPTIONS);
    const task = await this.#newest();
    const payload = args && editedPayload(task, args);
    const body = { keep_due: keepDue || undefined, fresh: fresh || undefined, payload };
    // The cluster decides whether an unfinished try can start fresh, or be edited.
    const { id, existed = false } =
      hasEnded(task) || fresh || args
        ? await send(this.#client, operations.retryTask(task.id, body))
        : { id: task.id, existed: true };
    return Object.assign(new TaskHandle(id, { client: this.#client }), { existed });
  }

  async latest() {
    return new TaskHandle((await this.#newest()).id, { client: this.#client });
  }

  async #newest() {
    let task = await send(this.#client, operations.getTask(this.id));
    while (task.again) task = await send(this.#client, operations.getTask(task.again));
    return task;
  }

  async delete() {
    newHandles.delete(this);
    try {
      await send(this.#client, operations.deleteTask(this.id));
      return true;
    } catch (error) {
      if (!isRejected(error, "TaskMissing")) throw error;
      return false;
    }
  }

  async cancel() {
    for (;;) {
      const task = await this.status();
      if (hasEnded(task)) return task.state === "cancelled";
      try {
        await send(this.#client, operations.cancelTask(task.id));
        return true;
      } catch (error) {
        // It ended in between, and may have a retry now.
        if (!isRejected(error, "TaskEnded")) throw error;
      }
    }
  }
}

class GroupHandle {
  #client;

  /** @param {string} name @param {{ client?: api.Client }} options */
  constructor(name, options = {}) {
    this.name = expect("A group's name", name, NAME);
    this.#client = check("GroupHandle", options, { client: CLIENT }).client;
  }

  /** @param {api.WaitOptions} [options] */
  async result(options) {
    const { wait, callback } = await this.#complete(options);
    return callback ? taskResult(wait, callback) : memberResults(this.name, wait);
  }

  /** @param {api.WaitOptions} [options] */
  async results(options) {
    return memberResults(this.name, (await this.#complete(options, true)).wait);
  }

  /**
   * Waits for the group, and returns the results of the members that `select` returns.
   * @param {string} name
   * @param {(members: api.schemas.TaskGroupMember[]) => api.schemas.TaskGroupMember[]} select
   */
  static async selectedResults(name, select) {
    const { wait } = await new GroupHandle(name).#complete();
    return resultsOf(select(await readMembers(name, wait)), wait);
  }

  status() {
    return send(this.#client, operations.getTaskGroup(this.name));
  }

  async cancel() {
    await send(this.#client, operations.cancelTaskGroup(this.name));
  }

  async retry() {
    const { group } = await send(this.#client, operations.retryTaskGroup(this.name));
    return new GroupHandle(group?.name ?? "", { client: this.#client });
  }

  async latest() {
    let group = await this.status();
    while (group.retried_as) {
      group = await send(this.#client, operations.getTaskGroup(group.retried_as));
    }
    return new GroupHandle(group.name, { client: this.#client });
  }

  /** @param {api.WaitOptions} [options] */
  async #complete(options, membersOnly = false) {
    const { name } = this;
    const wait = new Wait(`group ${name}`, this.#client, options);
    const group = await wait.read(
      (wait_ms) => operations.getTaskGroup(name, { wait_ms }),
      hasEnded,
    );
    const isSkipped =
      group.state === "failed" && group.callback_on_success && group.complete < group.total;
    if (membersOnly && isSkipped && !group.pending) return { wait };
    if (group.state !== "complete") throw new GroupFailed(name, `${group.state}`, group.message);
    return { wait, callback: group.callback?.task };
  }
}

/**
 * @template {api.TaskHandle<any> | GroupHandle} H
 * @param {() => Promise<H>} submit
 */
function submission(submit) {
  const handle = submit();
  /** @param {api.WaitOptions} [options] */
  const result = async (options) => (await handle).result(options);
  return Object.assign(handle, { result });
}

/** @param {() => Promise<api.TaskHandle<any>>} submit */
function taskSubmission(submit) {
  const handle = submission(submit);
  /** @param {api.StreamOptions} [options] @returns {AsyncGenerator<api.StreamEvent<any>, void>} */
  async function* stream(options) {
    yield* (await handle).stream(options);
  }
  return Object.assign(handle, { stream });
}

module.exports = {
  GroupHandle,
  TaskHandle,
  Wait,
  invoke,
  memberResult,
  memberResults,
  readMembers,
  submission,
  submittedHandle,
  taskSubmission,
};
