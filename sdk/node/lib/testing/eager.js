// Serves the SDK's requests in this process, so that tests use its real encoding and handles.

const { pause } = require("../client.js");
const { requestingAttempt } = require("../context.js");
const { ConfigurationError, Rejected } = require("../errors.js");
const { decode, expectJson, stringify } = require("../json.js");
const { DURATION, expect } = require("../options.js");
const { EagerJobs, hasEnded } = require("./jobs.js");
const { pushOn } = require("./waiting.js");

/** @import { SendOptions } from "../client.js" */
/** @import { Job, Json } from "./jobs.js" */

/** How often a reader looks at a job that another call is running. */
const POLL_MS = 10;
/** @type {Json} */
const SCHEDULE_STATES = { pause: "paused", resume: "active", cancel: "cancelled" };

/** @type {(kind: string, name: string) => Rejected} */
const missing = (kind, name) =>
  new Rejected(404, `${kind}Missing`, `${kind} ${name} does not exist in this test`);

/** @param {string} what */
const needsCluster = (what) =>
  new ConfigurationError(`${what} needs a cluster. Use testing.worker, or \`bessemer dev\`.`);

class Eager {
  #jobs;
  #schedules = new Map();
  /** By idempotency key. */
  #responses = new Map();
  /** Groups and unique values still refer to them. @type {Set<Job>} */
  #deleted = new Set();
  /** @type {(() => Promise<void>)[]} */
  beforeEnd = [];

  /** @param {boolean} runs @param {{ propagate?: boolean, signals?: Json }} options */
  constructor(runs, { propagate = false, signals = {} } = {}) {
    expectJson("Option signals of eager", "signals", signals);
    this.#jobs = new EagerJobs(runs, propagate, signals);
    this.calls = this.#jobs.calls;
  }

  /** @param {number} ms */
  async advance(ms) {
    const jobs = this.#jobs;
    const untilMs = jobs.journals.clockMs + expect("The argument of advance", ms, DURATION);
    for (const job of new Set(jobs.byId.values())) if (job.task.unfit) jobs.start(job);
    do await jobs.run();
    while (jobs.journals.tick(untilMs));
  }

  /** @param {Json} request @param {SendOptions} options */
  async send({ method, path, query = {}, body: given }, options = {}) {
    const { idempotencyKey, signal, trace } = options;
    if (this.#responses.has(idempotencyKey)) return this.#repeat(`${idempotencyKey}`, given);
    const [, kind, name, action, rest] = path.split("/").map(decodeURIComponent);
    const attempt = this.#jobs.byId.get(`${requestingAttempt()?.TASK_ID}`);
    const caller = attempt?.running && attempt;
    if (caller?.revoked) {
      throw new Rejected(401, "AttemptEnded", `Task ${caller.task.id} was ${caller.revoked}`);
    }
    if (action === "retry") throw needsCluster("A manual retry");
    if (action === "stream" && rest) throw needsCluster("A stream's URL");
    if (query.wait_ms !== undefined) {
      signal?.throwIfAborted();
      return this.#longPoll({ kind, name, action, query }, caller, options);
    }
    const body = given && decode(stringify(given));
    // A task may send the outbox rows of others, so the row's writer starts its jobs.
    const starter = body?.outbox ? this.#jobs.byId.get(body.outbox.writer) : caller;
    const value = this.#respond({ method, kind, name, action, query, body, trace }, starter);
    if (idempotencyKey) this.#responses.set(idempotencyKey, value);
    await this.#jobs.run(caller);
    return value;
  }

  /**
   * The early ids of a repeated submit name the first one's jobs.
   * @param {string} key @param {Json} [body]
   */
  #repeat(key, body) {
    const first = this.#responses.get(key);
    for (const [index, { early_id }] of (body?.tasks ?? []).entries()) {
      const job = early_id && this.#jobs.byId.get(first.ids?.[index]);
      if (job) this.#jobs.byId.set(early_id, job);
    }
    return first;
  }

  /** @type {(request: Json, caller?: Job) => Json} */
  #respond(request, caller) {
    const { method, kind, name, action, query, body } = request;
    if (action === "key-settings") return body;
    if (kind === "task-deletions") return this.#deleteAll(body);
    if (kind === "tasks" && name) return this.#task(request);
    if (kind === "tasks" && method === "GET") return { tasks: this.#list(query) };
    if (kind === "tasks") {
      return this.#jobs.submits.submit(body.tasks, caller, { atUs: body.outbox?.written_at_us });
    }
    if (kind === "task-groups") return this.#group(request, caller);
    if (kind === "schedules") return this.#schedule(request);
    if (kind !== "references") {
      throw new ConfigurationError("Queues need a cluster. Use `bessemer dev`, or mock the queue.");
    }
    const job = this.#jobs.submits.references.get(name);
    return { task: job && !this.#deleted.has(job) ? { ...job.task } : undefined };
  }

  /** @param {Json} request @param {Job | undefined} caller @param {SendOptions} options */
  async #longPoll({ kind, name, action, query }, caller, { totalMs }) {
    const jobs = this.#jobs;
    const job = kind === "tasks" ? this.#find(name) : undefined;
    const wait = { caller, totalMs, offered: new Set() };
    for (;;) {
      /** @type {Json} */
      let value;
      if (!job) value = jobs.groups.status(name);
      else if (action === "stream") value = jobs.streams.read(job.task, query);
      else value = this.#task({ name });
      if (value.ended_at_ms || value.ended || value.events?.length > 0) return value;
      if (!jobs.runs) {
        const what = action === "stream" ? "stream" : "result";
        throw new ConfigurationError(`A recorded task has no ${what}. Use testing.eager().`);
      }
      if (!pushOn(jobs, job ? [job] : jobs.groups.find(name).pending, wait)) {
        await pause(POLL_MS);
        return value;
      }
      await jobs.run(caller);
    }
  }

  /** @param {string} id */
  #find(id) {
    const job = this.#jobs.byId.get(id);
    if (job && !this.#deleted.has(job)) return job;
    throw missing("Task", id);
  }

  /** @type {(request: Json) => Json} */
  #task({ method, name, action, body }) {
    const { journals, streams, tasks } = this.#jobs;
    const job = this.#find(name);
    const task = /** @type {Json} */ (tasks.get(name) ?? tasks.get(job.id));
    if (method === "DELETE") return this.#delete(job);
    if (action === "result") return { body: job.result };
    if (action === "stream") return streams.append(task, body);
    if (action === "signals") return { ...journals.signal(job, body) };
    if (action === "waits") return { ...journals.beginWait(job, body) };
    if (action === "steps" && body) return { ...journals.saveStep(job, body) };
    if (action === "steps") {
      return { run: job.id, steps: [...journals.rowsOf(job).values()].map((row) => ({ ...row })) };
    }
    if (action === "progress") streams.progress(Object.assign(task, body), { ...body });
    if (action === "cancel") this.#jobs.cancel(job);
    return { ...task };
  }

  /** @param {Json} query */
  #list({ code, key, label, state, suspended, jobs, previous, no_children }) {
    const given = Object.entries({ code, key, label }).filter(([, value]) => value !== undefined);
    /** @param {Json} task */
    const matches = (task) => {
      const job = /** @type {Job} */ (this.#jobs.byId.get(task.id));
      if (this.#deleted.has(job) || (jobs && task !== job.task)) return false;
      if (previous && task.id >= previous) return false;
      if (no_children && (task.started_by || task.parent)) return false;
      if (suspended ? !task.wait : state && !state.includes(task.state)) return false;
      return given.every(([name, value]) => task[name] === value);
    };
    const found = [...this.#jobs.tasks.values()].filter(matches);
    return found.reverse().map((task) => ({ ...task }));
  }

  /** @param {Job} job */
  #delete(job) {
    const { group } = job.task;
    if (!hasEnded(job)) throw new Rejected(409, "RunBusy", `${job.id} has not ended`);
    if (group && !this.#jobs.groups.hasEnded(group)) {
      throw new Rejected(409, "TaskGroupBusy", `The group ${group} has not ended`);
    }
    this.#deleted.add(job);
    job.result = undefined;
    return {};
  }

  /** @param {Json} body */
  #deleteAll({ tasks, cancel }) {
    const outcome = { deleted: 0, kept: /** @type {Json[]} */ ([]), remaining: [] };
    for (const task of tasks) {
      const job = this.#jobs.byId.get(task);
      if (!job || this.#deleted.has(job)) continue;
      if (cancel) this.#jobs.cancel(job, "deleted");
      try {
        this.#delete(job);
        outcome.deleted += 1;
      } catch (error) {
        outcome.kept.push({ task, reason: Object(error).message });
      }
    }
    return outcome;
  }

  /** @type {(request: Json, caller?: Job) => Json} */
  #group({ name, action, body, trace }, caller) {
    const { groups } = this.#jobs;
    if (!name) groups.create(body, trace, caller);
    else if (action === "cancel") groups.cancel(name);
    else if (body) groups.add(name, body, caller);
    else if (action === "members") return { members: groups.members(name) };
    return groups.status(name ?? body.name);
  }

  /** @type {(request: Json) => Json} */
  #schedule({ method, name, action, query, body }) {
    const all = [...this.#schedules.values()];
    if (!name && !body) {
      const listed = all.filter(({ task }) => !query.key || task.key === query.key);
      return { schedules: listed.map((one) => ({ ...one })) };
    }
    if (!name) {
      const created = { ...body.schedules[0], id: this.#jobs.newId(), state: "active", runs: 0 };
      this.#schedules.set(created.name, created);
      return { ids: [created.id] };
    }
    const found = this.#schedules.get(name) ?? all.find(({ id }) => id === name);
    if (!found) throw missing("Schedule", name);
    if (method === "DELETE") this.#schedules.delete(found.name);
    if (action === "run") {
      if (found.state === "cancelled") throw missing("Schedule", name);
      return { id: this.#jobs.submits.submit([{ ...found.task, schedule: found.id }]).ids[0] };
    }
    if (action && found.state !== "cancelled") found.state = SCHEDULE_STATES[action];
    if (body) this.#schedules.set(name, { ...body, id: found.id, state: found.state, runs: 0 });
    return { ...found };
  }
}

module.exports = { Eager };
