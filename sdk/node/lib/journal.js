// One attempt's view of its run's journal, which is read from its first use on.
// Invariant: no step runs while a wait is requested, because an open wait makes the cluster refuse
// its result.

const { AsyncLocalStorage } = require("node:async_hooks");
const { createHash } = require("node:crypto");
const { setImmediate, setTimeout: pause } = require("node:timers/promises");
const { sendAsAttempt } = require("./client.js");
const { attemptVariables, completed } = require("./context.js");
const { Rejected, StepError, isRejected } = require("./errors.js");
const operations = require("./operations.js");
const { SavedSteps } = require("./saved-steps.js");
const { existingWriter } = require("./stream-writer.js");

/** @import { Request } from "./client.js" */
/** @import { Variables } from "./context.js" */
/** @import { BeginWaitRequest, Step } from "./schemas.js" */

const ROWS_MAX = 1000;
const BUSY_MS = 500;
const SUSPENDED = Symbol("suspended");

/** @type {WeakMap<Variables, Journal>} */
const journals = new WeakMap();

/** @type {AsyncLocalStorage<{ journal?: Journal, name: string, key: string }>} */
const inStep = new AsyncLocalStorage();

const currentJournal = () => journals.get(attemptVariables() ?? {});

/** In eager mode, a task can run inside a step of another. */
function runningStep() {
  const running = inStep.getStore();
  return running?.journal === currentJournal() ? running : undefined;
}

/** A new one each time, so that the code awaiting it can be collected. @returns {Promise<never>} */
const never = () => new Promise(() => {});

class Journal {
  isSuspended = false;
  openWait = "";
  /** When the newest of the steps that this attempt has skipped was saved, or 0. */
  skippedAtMs = 0;
  #variables;
  #batchOf;
  #hasEnded = false;
  /** It is created on first use. @type {SavedSteps | undefined} */
  #saved;
  /** The names that this attempt has used. @type {Set<string>} */
  #used = new Set();
  /** How many of those are not in `#saved`. */
  #added = 0;
  /** @type {Set<Promise<unknown>>} */
  #running = new Set();
  /** The request of a wait, while it is in flight. @type {Promise<unknown> | undefined} */
  #waiting;
  #leave = () => {};
  /** Ends the function with an error that it cannot catch. @type {(error: Error) => void} */
  fail = () => {};

  /**
   * @param {Variables} variables @param {boolean} isTyped
   * @param {string} [batchOf] The function's name, if it has the setting `batch`.
   */
  constructor(variables, isTyped, batchOf) {
    this.#variables = variables;
    this.taskId = `${variables.TASK_ID}`;
    this.isTyped = isTyped;
    this.#batchOf = batchOf;
    journals.set(variables, this);
  }

  get run() {
    return this.#saved?.run ?? "";
  }

  /** @param {string} call As the function has written it. */
  refuseInBatch(call) {
    if (!this.#batchOf) return;
    throw new StepError(
      `${call} cannot be used in ${this.#batchOf}, because one call of a function with the ` +
        "setting batch serves several jobs. Move it to a function without batch.",
    );
  }

  /** Resolves to the function's result, or to SUSPENDED. @param {() => unknown} run */
  async during(run) {
    const outcome = new Promise((resolve, reject) => {
      this.#leave = () => resolve(SUSPENDED);
      this.fail = reject;
      Promise.resolve(run()).then(resolve, reject);
    });
    const hasReturned = await outcome.then(
      () => !this.isSuspended,
      () => false,
    );
    this.#hasEnded = true;
    if (hasReturned && this.#running.size === 0 && !this.#waiting) completed.add(this.#variables);
    // `Promise.all` rejects at the first error. A retry must not repeat the other steps.
    await Promise.allSettled([...this.#running, this.#waiting]);
    return this.isSuspended ? SUSPENDED : outcome;
  }

  /** The Python SDK computes the same. @param {string} name */
  key(name) {
    return createHash("sha256").update(`${this.run}\n${name}`).digest("hex").slice(0, 32);
  }

  /**
   * Reserves the name, and calls `work` with its stored row. A failure frees the name.
   * @template T
   * @param {string} name @param {Step["kind"]} kind @param {(row?: Step) => Promise<T>} work
   */
  async use(name, kind, work) {
    while (this.#waiting) await this.#waiting;
    if (this.#hasEnded) return never();
    const running = this.#reserve(name, kind, work);
    this.#running.add(running);
    return running.finally(() => this.#running.delete(running));
  }

  /** @type {<T>(name: string, kind: unknown, work: (row?: Step) => Promise<T>) => Promise<T>} */
  async #reserve(name, kind, work) {
    this.#saved ??= this.#open();
    const row = await this.#saved.take(name);
    if (this.#used.has(name)) {
      throw new StepError(`The step name ${name} is used twice. In a loop, add the index to it.`);
    }
    if (row && row.kind !== kind) {
      throw new StepError(`${name} is stored with the kind ${row.kind}, not ${kind}. Rename it.`);
    }
    if (!row && this.#saved.size + this.#added >= ROWS_MAX) {
      throw new StepError(`A run has at most ${ROWS_MAX} steps. Continue in another task.`);
    }
    this.#used.add(name);
    if (!row) this.#added += 1;
    if (row?.kind === "step") this.skippedAtMs = Math.max(this.skippedAtMs, row.created_at_ms);
    try {
      return await work(row);
    } catch (error) {
      this.#used.delete(name);
      if (!row) this.#added -= 1;
      throw error;
    }
  }

  #open() {
    const { RESERVED_COUNT, BESSEMER_TOKEN, BESSEMER_EAGER } = this.#variables;
    if (RESERVED_COUNT) {
      throw new StepError("A queue worker cannot use steps. Submit a task from it.");
    }
    if (!BESSEMER_TOKEN && !BESSEMER_EAGER) {
      throw new StepError("Steps need the task's token. Run it on a cluster, or in testing.eager.");
    }
    // Only the steps of earlier attempts are needed, which even a stale read has.
    return new SavedSteps((previous) =>
      this.#send(operations.listSteps(this.taskId, { previous, stale: true })),
    );
  }

  /** @param {string} name @param {string} value @param {number} runMs */
  save(name, value, runMs) {
    const body = { name, value, run_ms: Math.round(runMs) };
    return this.#checkpoint(operations.saveStep(this.taskId, body));
  }

  /**
   * Resolves to the outcome, or suspends and never settles.
   * @param {BeginWaitRequest} wait @param {() => void} check Throws if the wait must not begin.
   */
  async wait(wait, check) {
    do {
      await Promise.allSettled([...this.#running, this.#waiting]);
      // Lets a finished step start the next one, or fail the function.
      await setImmediate();
    } while (this.#running.size > 0 || this.#waiting);
    if (this.#hasEnded) return never();
    check();
    const request = this.#checkpoint(operations.beginWait(this.taskId, wait)).then((row) => {
      if (row.state === "open") this.#suspend(wait.name);
      return row;
    });
    this.#waiting = request.catch(() => {});
    await this.#waiting;
    this.#waiting = undefined;
    return this.isSuspended ? never() : request;
  }

  #suspend(name = "") {
    this.openWait = name;
    this.isSuspended = true;
    this.#hasEnded = true;
    this.#leave();
  }

  /**
   * Stores the emitted items first, because a saved step does not emit them again.
   * @type {<T>(request: Request<T>) => Promise<T>}
   */
  async #checkpoint(request) {
    await existingWriter(this.#variables)?.flush();
    return this.#send(request);
  }

  /** @type {<T>(request: Request<T>) => Promise<T>} */
  async #send(request) {
    try {
      return await sendAsAttempt(this.#variables, request);
    } catch (cause) {
      if (!(cause instanceof Rejected)) throw cause;
      // A reopened wait can run its children again only once the cancelled ones have stopped.
      if (isRejected(cause, "TaskGroupBusy")) {
        await pause(BUSY_MS, undefined, {});
        return this.#send(request);
      }
      // An earlier wait was opened, but its response was lost.
      if (isRejected(cause, "TaskSuspending")) this.#suspend();
      const isPermanent = [400, 413].includes(cause.status) || cause.code === "RunBusy";
      throw isPermanent ? new StepError(cause.message, { cause }) : cause;
    }
  }
}

module.exports = { Journal, SUSPENDED, currentJournal, inStep, journals, runningStep };
