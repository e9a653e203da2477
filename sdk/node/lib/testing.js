// Serves the SDK's requests in this process, so that tests use its real encoding and handles.

const { randomUUID } = require("node:crypto");
const { unwrap } = require("./batch-items.js");
const { pause, substitutes } = require("./client.js");
const { requestingAttempt } = require("./context.js");
const { ConfigurationError, PermanentError, Rejected, StepError } = require("./errors.js");
const { decodeArguments, expectJson } = require("./json.js");
const { readHeaders, realTrace } = require("./metadata.js");
const { FLAG, FUNCTION, OBJECT, check, expect } = require("./options.js");
const { defined } = require("./task.js");
const { EagerStreams } = require("./testing-streams.js");
const { handleBatch, handleEvent } = require("./worker.js");

/** @import * as api from "./api.js" */
/** @import { Definition } from "./task.js" */
/** @typedef {Record<string, any>} Json */

const RESULT_BYTES_MAX = 2 ** 20;
/** How often a reader looks at the stream of a job that is still running. */
const STREAM_POLL_MS = 10;
/** The retries that a function can ask for if it sets no `retries`. */
const REQUESTED_RETRIES_MAX = 100;
/** @type {Json} */
const MEMBER_STATES = { waiting: "pending", running: "pending", error: "failed" };
/** @type {Json} */
const SCHEDULE_STATES = { pause: "paused", resume: "active", cancel: "cancelled" };

const newId = () => randomUUID().replaceAll("-", "").slice(0, 24);

/** @type {(row: Json, state: string, more?: Json) => Json} */
const end = (row, state, more) => Object.assign(row, { state, ended_at_ms: Date.now(), ...more });

/** @type {(rows: Map<string, Json>, name: string, kind: string) => Json} */
function find(rows, name, kind) {
  const row = rows.get(name);
  if (row) return row;
  throw new Rejected(404, `${kind}Missing`, `${kind} ${name} does not exist in this test`);
}

class Eager {
  /** @type {api.Submitted[]} */
  calls = [];
  tasks = new Map();
  results = new Map();
  groups = new Map();
  schedules = new Map();
  responses = new Map();
  unique = new Map();
  once = new Map();
  journals = new Map();
  streams = new EagerStreams();
  /** The task of each early id. */
  earlyIds = new Map();
  #clockMs = 0;
  /** Their rows stay in `tasks`, because groups and unique values refer to them. */
  deleted = new Set();
  /** @type {(() => Promise<void>)[]} */
  beforeEnd = [];

  /** @param {boolean} runs @param {{ propagate?: boolean, signals?: Json }} options */
  constructor(runs, { propagate = false, signals = {} } = {}) {
    this.signals = expectJson("Option signals of eager", "signals", signals);
    this.runs = runs;
    this.propagate = propagate;
  }

  /** @param {Json} request @param {import("./client.js").SendOptions} options */
  async send({ method, path, query, body: given }, { idempotencyKey, trace, signal } = {}) {
    if (this.responses.has(idempotencyKey)) return this.responses.get(idempotencyKey);
    const [, kind, segment, action] = path.split("/").map(decodeURIComponent);
    const name = (kind === "tasks" && this.earlyIds.get(segment)) || segment;
    if (action === "retry") {
      throw new ConfigurationError("A manual retry needs a cluster. Use `bessemer dev`.");
    }
    if (action === "stream" && path.endsWith("/urls")) {
      throw new ConfigurationError("A stream's URL needs a cluster. Use `bessemer dev`.");
    }
    const body = given && JSON.parse(JSON.stringify(given));
    /** @type {Json} */
    let value;
    if (action === "key-settings") value = body;
    else if (kind === "task-deletions") value = this.deleteAll(body.tasks);
    else if (kind === "tasks" && this.deleted.has(name)) value = find(new Map(), name, "Task");
    else if (kind === "tasks" && method === "DELETE") value = this.delete(name);
    else if (action === "stream") return this.stream(name, query, body, signal);
    else if (kind === "tasks" && name) value = this.task(name, action, body);
    else if (kind === "tasks" && method === "GET") {
      const { code, key, label } = query;
      value = { tasks: this.matching({ code, key, label }).reverse() };
    } else if (kind === "tasks") value = await this.submit(body);
    else if (kind === "task-groups") value = await this.group(name, action, body, trace);
    else if (kind === "schedules") value = this.schedule(name, action, body);
    else if (kind === "references") value = { task: this.matching({ reference: name }).pop() };
    else
      throw new ConfigurationError("Queues need a cluster. Use `bessemer dev`, or mock the queue.");
    if (query?.wait_ms !== undefined && !value.ended_at_ms && !this.runs) {
      throw new ConfigurationError("A recorded task has no result. Use testing.eager().");
    }
    if (idempotencyKey) this.responses.set(idempotencyKey, value);
    return value;
  }

  /** @type {(task: Json, group?: string) => api.Submitted} */
  describe(
    {
      code,
      payload,
      name: _,
      inherited_key: _key,
      early_id: _id,
      traceparent,
      tracestate,
      ...fields
    },
    group,
  ) {
    if (this.runs && !defined.has(code)) {
      throw new Rejected(404, "CodeMissing", `No function ${code} is defined. Import its module`);
    }
    const options = Object.entries({ ...fields, ...realTrace(traceparent, tracestate) }).map(
      ([key, value]) => [key.replace(/_./g, (text) => text[1].toUpperCase()), value],
    );
    return {
      id: newId(),
      name: code,
      args: decodeArguments(JSON.parse(payload), true),
      options: Object.fromEntries(options),
      headers: readHeaders(tracestate),
      group,
    };
  }

  /** @type {(fields: Json, call: api.Submitted) => Json} */
  create({ inherited_key = requestingAttempt()?.TASK_KEY, ...given }, call) {
    const inherits = inherited_key && !given.key;
    const fields = inherits ? { ...given, key: inherited_key, is_key_inherited: true } : given;
    const { id, group } = call;
    const defaults = { state: "waiting", message: "", percent: 0, label: "", pool: "default" };
    this.calls.push(call);
    this.tasks.set(id, { ...defaults, ...fields, id, group, created_at_ms: Date.now() });
    const parent = this.tasks.get(requestingAttempt()?.TASK_ID);
    if (parent) this.streams.adopt(this.tasks.get(id), parent);
    return this.tasks.get(id);
  }

  /** @param {{ tasks: Json[] }} body */
  async submit({ tasks }) {
    const calls = tasks.map((fields) => this.describe(fields));
    const existed = tasks.map((fields, index) => {
      const once = JSON.stringify([fields.code, fields.once]);
      if (this.once.has(once)) {
        calls[index] = this.once.get(once);
        return true;
      }
      const key = JSON.stringify([fields.code, fields.unique]);
      const holder = this.unique.get(key);
      const state = holder && this.latest(holder.id).state;
      const isNew = state !== "waiting" && (state !== "running" || fields.replace);
      if (fields.once) this.once.set(once, isNew ? calls[index] : holder);
      if (isNew) {
        if (this.create(fields, calls[index]).unique) this.unique.set(key, calls[index]);
        return false;
      }
      calls[index] = { ...calls[index], id: holder.id };
      if (fields.replace) {
        Object.assign(holder, calls[index]);
        Object.assign(this.tasks.get(holder.id), fields);
      }
      return true;
    });
    for (const [index, { early_id }] of tasks.entries()) {
      if (early_id) this.earlyIds.set(early_id, calls[index].id);
    }
    await this.executeAll(calls.map(({ id }) => this.tasks.get(id)));
    return { ids: calls.map(({ id }) => id), existed };
  }

  /** Strictly increasing, so that steps and groups have an order. */
  now() {
    this.#clockMs = Math.max(Date.now(), this.#clockMs + 1);
    return this.#clockMs;
  }

  /** @type {(id: string) => Json} */
  latest(id) {
    const task = this.tasks.get(id);
    return task.again ? this.latest(task.again) : task;
  }

  /** Tasks that were submitted together share batches. @param {Json[]} tasks */
  async executeAll(tasks) {
    for (const task of tasks) {
      const definition = defined.get(task.code);
      if (this.runs && definition?.settings.batch && task.state === "waiting") {
        const mayJoin = (/** @type {Json} */ one) =>
          ["code", "key", "pool", "state"].every((field) => one[field] === task[field]);
        const items = [...new Set(tasks)].filter(mayJoin).slice(0, definition.settings.batch);
        await this.executeBatch(definition, items);
      } else await this.execute(task);
    }
  }

  /** @param {Definition} definition @param {Json[]} tasks */
  async executeBatch(definition, tasks) {
    const attempts = tasks.map((task) => this.begin(definition, task, 0, 0));
    const outcomes = handleBatch(definition, attempts, attempts[0].variables);
    await Promise.allSettled([outcomes]);
    const errors = [];
    for (const [index, { finish }] of attempts.entries()) {
      // With `propagate`, the first error must not leave the other items running.
      try {
        await finish(outcomes.then((all) => unwrap(all[index])));
      } catch (error) {
        errors.push(error);
      }
    }
    if (errors.length > 0) throw errors[0];
  }

  /** @type {(task: Json, retry?: number, throttled?: number) => Promise<void>} */
  async execute(task, retry = 0, throttled = 0) {
    const definition = defined.get(task.code);
    if (!this.runs || !definition || task.state !== "waiting") return;
    const { event, variables, finish } = this.begin(definition, task, retry, throttled);
    await finish(handleEvent(definition, event, variables));
  }

  /**
   * Starts an attempt. Its `finish` records the outcome, and runs the retries.
   * @param {Definition} definition @param {Json} task @param {number} retry @param {number} throttled
   */
  begin(definition, task, retry, throttled) {
    const next = { original: task.id, ...task, id: newId() };
    const { retries } = definition.settings;
    const left = retries === undefined ? 0 : retries - retry;
    const variables = {
      TASK_ID: task.id,
      TASK_ORIGINAL_ID: task.original,
      TASK_EARLY_ID: task.early_id,
      TASK_ATTEMPT: `${throttled + 1}`,
      TASK_RETRY: `${retry}`,
      TASK_RETRIES_LEFT: `${left}`,
      TASK_KEY: task.key,
      TASK_GROUP: task.group,
      TASK_REFERENCE: task.reference,
      TRACEPARENT: task.traceparent,
      TRACESTATE: task.tracestate,
      BESSEMER_EAGER: "1",
    };
    Object.assign(task, { state: "running", started_at_ms: Date.now() });
    this.streams.beginAttempt(task, this.journals.get(task.original ?? task.id));
    /** @param {Promise<unknown>} outcome */
    const finish = (outcome) =>
      this.finish(task, outcome, { next, retries, left, retry, throttled });
    return { event: JSON.parse(task.payload), variables, finish };
  }

  /**
   * @param {Json} task @param {Promise<unknown>} outcome
   * @param {{ next: Json, retries?: number, left: number, retry: number, throttled: number }} tries
   * @returns {Promise<void>}
   */
  async finish(task, outcome, { next, retries, left, retry, throttled }) {
    try {
      const result = JSON.stringify(await outcome);
      const result_bytes = Buffer.byteLength(result);
      if (result_bytes > RESULT_BYTES_MAX) {
        throw new PermanentError(`The result has more than ${RESULT_BYTES_MAX} bytes.`);
      }
      this.results.set(task.id, result);
      end(task, "complete", { result_bytes });
      this.streams.end(task);
    } catch (thrown) {
      const { name = "Error", message = String(thrown), stack, bessemerRetry } = Object(thrown);
      const { bessemerCause } = Object(thrown);
      // No time passes here, so a count replaces the cluster's limit of three days.
      if (bessemerCause === "throttled" && throttled < REQUESTED_RETRIES_MAX) {
        return this.execute(Object.assign(task, { state: "waiting" }), retry, throttled + 1);
      }
      const hasDelay = typeof bessemerRetry === "number" && bessemerCause !== "throttled";
      const mayAsk = retries === undefined && retry < REQUESTED_RETRIES_MAX;
      const isRequested = mayAsk && (hasDelay || bessemerCause === "retry_requested");
      const type = name === "Error" && thrown instanceof Error ? thrown.constructor.name : name;
      const error = { type, message, traceback: stack };
      end(task, "error", { error, message: `${type}: ${message}` });
      if ((left > 0 || isRequested) && bessemerRetry !== false) {
        task.again = next.id;
        this.tasks.set(next.id, next);
        return this.execute(next, retry + 1);
      }
      this.streams.end(task);
      if (this.propagate) throw thrown;
      console.error(`Task ${task.id} of ${task.code} failed:`, thrown);
    }
  }

  /** @type {(id: string, action?: string, body?: Json) => Json} */
  task(id, action, body) {
    const task = find(this.tasks, id, "Task");
    if (action === "result") return { body: this.results.get(id) };
    if (action === "progress") this.streams.progress(Object.assign(task, body), { ...body });
    if (action === "cancel") end(task, "cancelled");
    if (action === "signals" && this.latest(id).ended_at_ms) {
      throw new Rejected(409, "TaskEnded", `Task ${id} has ended. Use the signals option of eager`);
    }
    if (action === "steps" || action === "waits" || action === "signals") {
      return this.journal(task.original ?? id, action, body);
    }
    return { ...task };
  }

  /** @type {(id: string, query: Json, body?: Json, signal?: AbortSignal) => Promise<Json>} */
  async stream(id, query, body, signal) {
    signal?.throwIfAborted();
    const task = find(this.tasks, id, "Task");
    if (body) return this.streams.append(task, body);
    const page = this.streams.read(this.latest(id), query);
    if (page.ended || page.events.length > 0) return page;
    if (!this.runs) {
      throw new ConfigurationError("A recorded task has no stream. Use testing.eager().");
    }
    await pause(STREAM_POLL_MS);
    return page;
  }

  /** @type {(fields: Json) => Json[]} */
  matching(fields) {
    const given = Object.entries(fields).filter(([, value]) => value !== undefined);
    return [...this.tasks.values()].filter(
      (task) => !this.deleted.has(task.id) && given.every(([name, value]) => task[name] === value),
    );
  }

  /** @param {string} id */
  delete(id) {
    const { original = id } = find(this.tasks, id, "Task");
    if (!this.latest(id).ended_at_ms) throw new Rejected(409, "RunBusy", `${id} has not ended`);
    for (const one of [original, ...this.matching({ original }).map((task) => task.id)]) {
      this.deleted.add(one);
      this.results.delete(one);
    }
    return {};
  }

  /** @param {string[]} ids */
  deleteAll(ids) {
    /** @type {api.Deletion} */
    const outcome = { deleted: 0, kept: [] };
    for (const task of ids) {
      if (this.deleted.has(task)) continue;
      if (this.latest(task).ended_at_ms) {
        this.delete(task);
        outcome.deleted += 1;
      } else outcome.kept.push({ task, reason: `${task} has not ended` });
    }
    return { ...outcome, remaining: [] };
  }

  /** @type {(run: string, action: string, body?: Json) => Json} */
  journal(run, action, body) {
    const rows = this.journals.get(run) ?? new Map();
    this.journals.set(run, rows);
    if (!body) return { run, steps: [...rows.values()] };
    const { name, kind = action === "steps" ? "step" : "signal", timeout_ms, ...rest } = body;
    if (rows.has(name)) return rows.get(name);
    const row = end({ name, kind, created_at_ms: this.now() }, "done", rest);
    if (action === "waits" && kind === "signal") {
      if (Object.hasOwn(this.signals, name)) row.value = JSON.stringify(this.signals[name]);
      else if (timeout_ms !== undefined) row.state = "timed_out";
      else throw new StepError(`Nothing sends the signal ${name}. Add it to the signals of eager.`);
    }
    rows.set(name, row);
    return row;
  }

  /** @type {(group: Json) => Json[]} */
  members(group) {
    return [...group.members].map(([name, first]) => {
      const { id, code, state, message } = this.latest(first);
      return {
        name,
        code,
        task: id,
        state: MEMBER_STATES[state] ?? state,
        message,
        result: this.results.get(id),
      };
    });
  }

  /**
   * @type {(given: string | undefined, action?: string, body?: Json, trace?: Json) =>
   *   Promise<Json>}
   */
  async group(given, action, body, trace) {
    const name = given ?? body?.name;
    if (!given && !this.groups.has(name)) {
      const status = { state: "open", created_at_ms: this.now() };
      this.groups.set(name, { head: body, trace, members: new Map(), status });
    }
    const group = find(this.groups, name, "TaskGroup");
    const { members, status } = group;
    for (const fields of body?.tasks ?? []) {
      if (members.has(fields.name)) continue;
      if (status.state !== "open") throw new Rejected(409, "TaskGroupClosed", `${name} is sealed`);
      members.set(fields.name, this.create(fields, this.describe(fields, name)).id);
    }
    if (body?.seal && status.state === "open") await this.seal(name, group);
    if (action === "members") return { members: this.members(group) };
    if (action === "cancel") {
      const rows = [status, ...[...members.values()].map((id) => this.latest(id))];
      for (const row of rows) if (!row.ended_at_ms) end(row, "cancelled");
    }
    /** @type {Json} */
    const counts = { total: members.size, pending: 0, complete: 0, failed: 0, cancelled: 0 };
    for (const { state } of this.members(group)) counts[state] += 1;
    return { name, ...counts, ...status };
  }

  /** @param {string} name @param {Json} group */
  async seal(name, group) {
    const { head, trace, members, status } = group;
    Object.assign(status, { state: "sealed", callback_on_success: head.callback_on_success });
    await this.executeAll([...members.values()].map((id) => this.tasks.get(id)));
    if (this.runs && status.state === "sealed") {
      const failed = this.members(group).filter(({ state }) => state !== "complete").length;
      if (!failed || !head.callback_on_success) end(status, "complete");
      else end(status, "failed", { message: `${failed} of its members did not complete` });
    }
    if (!head.then || !["sealed", "complete"].includes(status.state)) return;
    const payload = head.then_payload;
    const fields = { ...head.then, ...trace, payload, inherited_key: head.then_inherited_key };
    const task = this.create(fields, this.describe(fields, name));
    task.payload = JSON.stringify({
      group: name,
      total: members.size,
      results_dropped: 0,
      payload,
    });
    status.callback = { task: task.id };
    await this.execute(task);
  }

  /** @type {(name: string | undefined, action?: string, body?: Json) => Json} */
  schedule(name, action, body) {
    if (!name) {
      const created = { ...body?.schedules[0], id: newId(), state: "active", runs: 0 };
      this.schedules.set(created.name, created);
      return { ids: [created.id] };
    }
    const found = find(this.schedules, name, "Schedule");
    if (action && found.state !== "cancelled") found.state = SCHEDULE_STATES[action];
    if (body) this.schedules.set(name, { ...body, id: found.id, state: found.state, runs: 0 });
    return { ...found };
  }
}

/**
 * @type {(substitute: Eager, test: (calls: api.Submitted[]) => unknown) =>
 *   Promise<api.Submitted[]>}
 */
async function during(substitute, test) {
  expect("The test", test, FUNCTION);
  substitutes.push(substitute);
  try {
    await test(substitute.calls);
    for (const finish of substitute.beforeEnd) await finish();
    return substitute.calls;
  } finally {
    substitutes.splice(substitutes.indexOf(substitute), 1);
  }
}

/** @type {api.Testing} */
const testing = {
  eager: async (test, options = {}) =>
    during(new Eager(true, check("eager", options, { propagate: FLAG, signals: OBJECT })), test),
  record: (test) => during(new Eager(false), test),
};

module.exports = { testing };
