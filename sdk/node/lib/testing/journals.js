// The steps and waits of the jobs in `testing.eager`, and the clock that ends those waits.
// Invariant: a job has at most one wait in `#waits`, from the request that opens it until the job
// may run again.

const { Rejected } = require("../errors.js");

/** @import { EagerJobs, Job, Json } from "./jobs.js" */
/** @typedef {{ row: Json, hasTimeout: boolean }} Wait */

const WAIT_MS_MAX = 366 * 86_400_000;

class EagerJournals {
  #jobs;
  #signals;
  /** @type {WeakMap<Job, Map<string, Json>>} */
  #rows = new WeakMap();
  /** @type {Map<Job, Wait>} */
  #waits = new Map();
  /** Only the test moves it, so that a slow machine ends no wait. */
  clockMs = Date.now();

  /** @param {EagerJobs} jobs @param {Json} signals The values that every job gets, by name. */
  constructor(jobs, signals) {
    this.#jobs = jobs;
    this.#signals = signals;
  }

  /** @param {Job} job */
  rowsOf(job) {
    const rows = this.#rows.get(job) ?? new Map();
    this.#rows.set(job, rows);
    return rows;
  }

  /**
   * Returns the row that has the name already, if there is one.
   * @type {(job: Job, fields: Json) => Json}
   */
  #add(job, fields) {
    const rows = this.rowsOf(job);
    const row = rows.get(fields.name) ?? { ...fields, created_at_ms: this.#jobs.now() };
    rows.set(fields.name, row);
    return row;
  }

  /** @param {Job} job @param {Json} body */
  saveStep(job, body) {
    return this.#add(job, { ...body, kind: "step", state: "done", ended_at_ms: Date.now() });
  }

  /** @param {Job} job @param {Json} body */
  beginWait(job, { timeout_ms, ...fields }) {
    const deadline_ms = this.clockMs + (timeout_ms ?? WAIT_MS_MAX);
    const row = this.#add(job, { ...fields, state: "open", deadline_ms });
    if (row.state !== "open") return row;
    if (row.kind === "signal" && Object.hasOwn(this.#signals, row.name)) {
      row.value = JSON.stringify(this.#signals[row.name]);
      this.#resolve(job, row, "done");
    } else if (row.kind === "tasks" && this.#jobs.groups.hasEnded(row.group)) {
      this.#resolve(job, row, "done");
    } else if (timeout_ms === 0) this.#expire(job, row);
    else this.#waits.set(job, { row, hasTimeout: timeout_ms !== undefined });
    return row;
  }

  /** @param {Job} job @param {Json} body */
  signal(job, { name, value }) {
    if (job.task.ended_at_ms) throw new Rejected(409, "TaskEnded", `Task ${job.id} has ended`);
    const row = this.#add(job, { name, kind: "signal", state: "open" });
    if (row.kind !== "signal") {
      throw new Rejected(400, "StepInvalid", `${name} is a ${row.kind} of the job, not a signal`);
    }
    if (row.state === "timed_out") {
      throw new Rejected(409, "WaitTimedOut", `The wait ${name} has timed out`);
    }
    if (row.state === "open") this.#resolve(job, Object.assign(row, { value }), "done");
    return row;
  }

  /** @param {Job} job @param {Json} row @param {string} state */
  #resolve(job, row, state) {
    Object.assign(row, { state, ended_at_ms: Date.now() });
    // An attempt that is still ending resumes in `suspend`.
    if (this.#waits.get(job)?.row !== row || job.running) return;
    this.#waits.delete(job);
    this.#jobs.start(job);
  }

  /** @param {Job} job @param {Json} row */
  #expire(job, row) {
    this.#resolve(job, row, row.kind === "sleep" ? "done" : "timed_out");
  }

  /** Whether the job's attempt has opened a wait. @param {Job} job */
  suspends(job) {
    return this.#waits.has(job);
  }

  /** Called when that attempt has ended. @param {Job} job */
  suspend(job) {
    const { row } = /** @type {Wait} */ (this.#waits.get(job));
    const { name, kind, deadline_ms, state } = row;
    Object.assign(job.task, { state: "delayed", wait: { name, kind, deadline_ms } });
    if (state !== "open") this.#resolve(job, row, state);
  }

  /** Forgets the wait of a cancelled job, and returns its row. @param {Job} job */
  close(job) {
    const row = this.#waits.get(job)?.row;
    this.#waits.delete(job);
    return row;
  }

  /** @param {string} group */
  groupEnded(group) {
    for (const [job, { row }] of this.#waits) {
      if (row.group === group && row.state === "open") this.#resolve(job, row, "done");
    }
  }

  /** The wait at which the job is suspended. @param {Job} job */
  waitOf(job) {
    return job.running ? undefined : this.#waits.get(job);
  }

  /** Ends that wait as its deadline would, without moving the clock. @param {Job} job */
  skip(job) {
    const wait = this.waitOf(job);
    if (wait) this.#expire(job, wait.row);
  }

  /**
   * Moves the clock to the next deadline, and ends the waits that have it. If there is none until
   * `untilMs`, it moves the clock there, and returns false.
   * @param {number} untilMs
   */
  tick(untilMs) {
    const open = [...this.#waits].filter(([, { row }]) => row.state === "open");
    const nextMs = open.reduce((ms, [, { row }]) => Math.min(ms, row.deadline_ms), untilMs);
    this.clockMs = Math.max(this.clockMs, nextMs);
    const due = open.filter(([, { row }]) => row.deadline_ms <= nextMs);
    for (const [job, { row }] of due) this.#expire(job, row);
    return due.length > 0;
  }
}

module.exports = { EagerJournals };
