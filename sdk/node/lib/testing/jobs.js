// The jobs of a test mode: how they are created, run, suspended, cancelled and ended.
// Invariant: every change is synchronous. It puts the tasks that can now run into `ready`, and its
// caller takes them with `run` before it yields, so each request runs the jobs that it has caused.

const { randomUUID } = require("node:crypto");
const { unwrap } = require("../batch-items.js");
const { findDefinition } = require("../definitions.js");
const { PermanentError, Rejected } = require("../errors.js");
const { decodeArguments } = require("../json.js");
const { readHeaders, realTrace } = require("../metadata.js");
const { DEFINITION } = require("../runtime/modules.cjs");
const { handleBatch, handleEvent } = require("../worker.js");
const { EagerGroups } = require("./groups.js");
const { EagerJournals } = require("./journals.js");
const { EagerStreams } = require("./streams.js");
const { EagerSubmits } = require("./submits.js");

/** @import * as api from "../api.js" */
/** @import { Definition } from "../definitions.js" */
/** @typedef {Record<string, any>} Json */
/**
 * Either of them is final, and stops the job's token.
 * @typedef {"superseded" | "deleted"} Revoked
 */
/**
 * @typedef {object} Job
 * @property {string} id That of its first try.
 * @property {Json} fields What each try starts with.
 * @property {Json} task Its latest try, as the API shows it.
 * @property {api.Submitted} call
 * @property {number} retry
 * @property {number} attempts Of the latest try.
 * @property {number} throttled How many of those have ended with a backoff.
 * @property {boolean} isChecked
 * @property {Set<Job>} [family] The descendants of the nearest job with `supersede`.
 * @property {AbortController} [running]
 * @property {Job} [caller] The job in whose request it is running.
 * @property {Job[]} before The jobs of its `unique` value that must end first.
 * @property {Job[]} successors
 * @property {Revoked} [revoked]
 * @property {string} [ended] For a hook, the variable `BESSEMER_ENDED`.
 * @property {string} [result]
 */

const RESULT_BYTES_MAX = 2 ** 20;
/** The retries that a function can ask for if it sets no `retries`. */
const REQUESTED_RETRIES_MAX = 100;
const SUPERSEDED = "Superseded by a newer job";
/** The fields of a job that its hooks have too. */
const HOOK_FIELDS = ["payload", "key", "is_key_inherited", "label", "traceparent", "tracestate"];
/** The fields of a request that are no option of the user. */
const NO_OPTIONS = [
  "name",
  "inherited_key",
  "is_key_inherited",
  "early_id",
  "checked_arguments",
  "schedule",
];

/** @param {Job} job */
const hasEnded = (job) => job.task.ended_at_ms !== undefined;

class EagerJobs {
  /** @type {api.Submitted[]} */
  calls = [];
  /** Every try by its id, oldest first. @type {Map<string, Json>} */
  tasks = new Map();
  /** By the id of each try, and by early id. @type {Map<string, Job>} */
  byId = new Map();
  /** @type {Job[]} */
  ready = [];
  streams = new EagerStreams();
  groups = new EagerGroups(this);
  submits = new EagerSubmits(this);
  journals;
  #propagate;
  /** Errors that `run` has thrown, which may then fail another job. @type {WeakSet<object>} */
  #propagated = new WeakSet();
  #count = 0;
  #clockMs = 0;

  /** @param {boolean} runs @param {boolean} propagate @param {Json} signals */
  constructor(runs, propagate, signals) {
    this.runs = runs;
    this.#propagate = propagate;
    this.journals = new EagerJournals(this, signals);
  }

  /** Ids ascend, as on a cluster. */
  newId() {
    this.#count += 1;
    return this.#count.toString(16).padStart(8, "0") + randomUUID().replaceAll("-", "").slice(-16);
  }

  /** Strictly increasing, so that steps and groups have an order. */
  now() {
    this.#clockMs = Math.max(Date.now(), this.#clockMs + 1);
    return this.#clockMs;
  }

  /**
   * Throws if nothing could run the task.
   * @type {(fields: Json, group?: string) => api.Submitted}
   */
  describe({ code, payload, traceparent, tracestate, limit_costs, ...fields }, group) {
    if (this.runs && !findDefinition(code)) {
      throw new Rejected(404, "CodeMissing", `No function ${code} is defined. Import its module`);
    }
    const given = { ...fields, ...(limit_costs && { cost: limit_costs }) };
    const options = Object.entries({ ...given, ...realTrace(traceparent, tracestate) })
      .filter(([key]) => !NO_OPTIONS.includes(key))
      .map(([key, value]) => [key.replace(/_./g, (text) => text[1].toUpperCase()), value]);
    return {
      id: this.newId(),
      name: code,
      args: decodeArguments(JSON.parse(payload), true),
      options: Object.fromEntries(options),
      headers: readHeaders(tracestate),
      group,
    };
  }

  /**
   * Creates a job that `start` lets run.
   * @param {Json} request @param {api.Submitted} call @param {Job} [starter]
   */
  create({ inherited_key, checked_arguments, ...given }, call, starter) {
    const inherited = !given.key && (inherited_key ?? starter?.task.key);
    const fields = {
      ...{ message: "", percent: 0, label: "", pool: "default", ...given },
      ...(inherited && { key: inherited, is_key_inherited: true }),
      group: call.group,
      started_by: starter?.task.id,
    };
    /** @type {Job} */
    const job = {
      id: call.id,
      fields,
      task: {},
      call,
      retry: 0,
      attempts: 0,
      throttled: 0,
      isChecked: Boolean(checked_arguments),
      family: given.supersede === undefined ? starter?.family : new Set(),
      before: [],
      successors: [],
    };
    job.family?.add(job);
    this.calls.push(call);
    this.#addTry(job, { id: job.id });
    if (starter) this.streams.adopt(job.task, starter.task);
    return job;
  }

  /** @param {Job} job @param {Json} identity */
  #addTry(job, identity) {
    job.task = { ...job.fields, ...identity, state: "waiting", created_at_ms: Date.now() };
    this.tasks.set(job.task.id, job.task);
    this.byId.set(job.task.id, job);
  }

  /**
   * Lets a new or delayed job run, unless an earlier one of its value must end.
   * @param {Job} job
   */
  start(job) {
    if (hasEnded(job) || job.running) return;
    for (const field of ["wait", "unfit", "after"]) delete job.task[field];
    const before = job.before.findLast((one) => !hasEnded(one));
    if (before) Object.assign(job.task, { state: "delayed", after: before.task.id });
    else {
      Object.assign(job.task, { state: "waiting", message: "" });
      if (this.runs) this.ready.push(job);
    }
  }

  /** @param {Job} job @param {Revoked} [revoked] */
  cancel(job, revoked) {
    if (hasEnded(job)) return;
    if (job.revoked !== "deleted") job.revoked = revoked ?? job.revoked;
    if (!job.running) return this.#endCancelled(job);
    const reason = Object.assign(new Error("The task was cancelled"), { name: "TaskInterrupted" });
    job.running.abort(reason);
  }

  /** @param {Job} job */
  #endCancelled(job) {
    const group = this.journals.close(job)?.group;
    const superseded = job.revoked === "superseded";
    this.#end(job, "cancelled", superseded ? { superseded, message: SUPERSEDED } : { message: "" });
    if (group) this.groups.cancel(group, job.revoked);
  }

  /**
   * Ends the latest try, and with it the job.
   * @type {(job: Job, state: string, more?: Json) => void}
   */
  #end(job, state, more) {
    for (const field of ["wait", "unfit", "after"]) delete job.task[field];
    Object.assign(job.task, { state, ended_at_ms: Date.now(), ...more });
    this.streams.end(job.task);
    if (state !== "complete" && job.revoked !== "deleted" && this.runs) this.#createHook(job);
    this.groups.memberEnded(job);
    for (const successor of job.successors) if (successor.task.after) this.start(successor);
  }

  /** @param {Job} job */
  #createHook(job) {
    const { id, code, state, message, error, superseded = false } = job.task;
    const kind = state === "cancelled" ? "on_cancel" : "on_failure";
    const definition = findDefinition(code);
    if (!definition?.hooks[kind]) return;
    const copied = HOOK_FIELDS.filter((name) => job.task[name]);
    const fields = {
      ...Object.fromEntries(copied.map((name) => [name, job.task[name]])),
      code: `${definition.name}.${kind}`,
    };
    const { pool } = job.call.options;
    const own = Reflect.get(definition.hooks[kind], DEFINITION).settings.pool;
    if (pool && own === definition.settings.pool) Object.assign(fields, { pool });
    const hook = this.create({ ...fields, parent: id }, this.describe(fields));
    const type = error?.type ?? "";
    hook.ended = JSON.stringify({ task: id, function: code, state, message, type, superseded });
    this.start(hook);
  }

  /**
   * Runs the jobs that are ready, and all that they cause, depth first. With `propagate`, it then
   * throws the first error that has failed a job.
   * @param {Job} [caller]
   */
  async run(caller) {
    /** @type {unknown[]} */
    const errors = [];
    const stack = this.#takeReady();
    for (let call = stack.pop(); call; call = stack.pop()) {
      const jobs = call.filter((job) => job.task.state === "waiting");
      const definition = jobs.length > 0 && findDefinition(jobs[0].task.code);
      if (!definition) continue;
      const outcomes = await Promise.allSettled(this.#call(definition, jobs, caller));
      const caused = jobs.map((job, index) => {
        this.#finish(job, definition, outcomes[index], errors);
        return this.#takeReady();
      });
      for (const next of caused.reverse().flat()) stack.push(next);
    }
    if (errors.length === 0) return;
    this.#propagated.add(Object(errors[0]));
    throw errors[0];
  }

  /** The jobs of each call, last call first. Jobs that became ready together share batches. */
  #takeReady() {
    /** @type {Job[][]} */
    const calls = [];
    /** @type {Map<string, Job[]>} */
    const filling = new Map();
    for (const job of new Set(this.ready.splice(0))) {
      const { code, key, pool } = job.task;
      const kind = JSON.stringify([code, key, pool]);
      const call = filling.get(kind);
      if (call && call.length < (findDefinition(code)?.settings.batch ?? 1)) call.push(job);
      else filling.set(kind, calls[calls.push([job]) - 1]);
    }
    return calls.reverse();
  }

  /**
   * Starts an attempt of each job.
   * @type {(definition: Definition, jobs: Job[], caller?: Job) => Promise<unknown>[]}
   */
  #call(definition, jobs, caller) {
    const attempts = jobs.map((job) => this.#begin(definition, job, caller));
    const [{ event, variables }] = attempts;
    if (!definition.settings.batch) {
      return [handleEvent(definition, event, variables, jobs[0].running?.signal)];
    }
    const outcomes = handleBatch(definition, attempts, variables);
    return jobs.map(async (_, index) => unwrap((await outcomes)[index]));
  }

  /** @param {Definition} definition @param {Job} job @param {Job} [caller] */
  #begin({ settings: { retries } }, job, caller) {
    const { task } = job;
    Object.assign(job, { running: new AbortController(), caller, attempts: job.attempts + 1 });
    Object.assign(task, { state: "running", started_at_ms: Date.now() });
    this.streams.beginAttempt(task, this.journals.rowsOf(job));
    const variables = {
      TASK_ID: task.id,
      TASK_ORIGINAL_ID: task.original,
      TASK_EARLY_ID: task.early_id,
      TASK_ATTEMPT: `${job.attempts}`,
      TASK_RETRY: `${job.retry}`,
      TASK_RETRIES_LEFT: `${retries === undefined ? 0 : retries - job.retry}`,
      TASK_KEY: task.key,
      TASK_GROUP: task.group,
      TASK_REFERENCE: task.reference,
      TRACEPARENT: task.traceparent,
      TRACESTATE: task.tracestate,
      BESSEMER_EAGER: "1",
      BESSEMER_ENDED: job.ended,
      BESSEMER_CHECKED: job.isChecked ? "1" : undefined,
    };
    return { event: JSON.parse(task.payload), variables };
  }

  /**
   * @param {Job} job @param {Definition} definition @param {PromiseSettledResult<unknown>} outcome
   * @param {unknown[]} errors
   */
  #finish(job, definition, outcome, errors) {
    const isCancelled = job.running?.signal.aborted;
    job.running = undefined;
    const isSuspended = this.journals.suspends(job);
    if (isCancelled && (job.revoked || isSuspended || outcome.status === "rejected")) {
      return this.#endCancelled(job);
    }
    if (isSuspended) return this.journals.suspend(job);
    if (outcome.status === "rejected") return this.#fail(job, definition, outcome.reason, errors);
    const result = JSON.stringify(outcome.value);
    const result_bytes = Buffer.byteLength(result);
    if (result_bytes > RESULT_BYTES_MAX) {
      const error = new PermanentError(`The result has more than ${RESULT_BYTES_MAX} bytes.`);
      return this.#fail(job, definition, error, errors);
    }
    job.result = result;
    this.#end(job, "complete", { result_bytes });
  }

  /** @type {(job: Job, definition: Definition, thrown: unknown, errors: unknown[]) => void} */
  #fail(job, { settings: { retries } }, thrown, errors) {
    const { task } = job;
    const { name = "Error", message = String(thrown), stack, bessemerRetry } = Object(thrown);
    const cause = this.#propagated.has(Object(thrown)) ? undefined : Object(thrown).bessemerCause;
    // No time passes here, so a count replaces the cluster's limit of three days.
    if (cause === "throttled" && job.throttled < REQUESTED_RETRIES_MAX) {
      job.throttled += 1;
      return this.start(job);
    }
    if (cause === "unfit" && (job.isChecked || this.journals.rowsOf(job).size > 0)) {
      Object.assign(task, { state: "delayed", unfit: true, message });
      return;
    }
    const hasDelay = typeof bessemerRetry === "number" && cause !== "throttled";
    const isRequested = hasDelay || cause === "retry_requested";
    const retriesMax = retries ?? (isRequested ? REQUESTED_RETRIES_MAX : 0);
    const type = name === "Error" && thrown instanceof Error ? thrown.constructor.name : name;
    const failure = { error: { type, message, traceback: stack }, message: `${type}: ${message}` };
    if (job.retry < retriesMax && bessemerRetry !== false) return this.#retry(job, failure);
    this.#end(job, "error", failure);
    if (this.#propagate) errors.push(thrown);
    else console.error(`Task ${task.id} of ${task.code} failed:`, thrown);
  }

  /**
   * A successor has newer arguments, so it stands in for the retry.
   * @type {(job: Job, failure: Json) => void}
   */
  #retry(job, failure) {
    const successor = job.successors.find((one) => !hasEnded(one));
    const again = successor?.task.id ?? this.newId();
    Object.assign(job.task, { state: "error", ended_at_ms: Date.now(), again, ...failure });
    if (successor) {
      this.streams.end(job.task);
      return this.start(successor);
    }
    Object.assign(job, { retry: job.retry + 1, attempts: 0, throttled: 0 });
    this.#addTry(job, { id: again, original: job.id });
    this.start(job);
  }
}

module.exports = { EagerJobs, hasEnded };
