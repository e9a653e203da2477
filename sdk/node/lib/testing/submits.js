// Decides whether a submit in a test mode creates a job, by `unique`, `once` and `supersede`.

const { findDefinition } = require("../definitions.js");
const { writtenAtUs } = require("../outbox/format.js");

/** @import * as api from "../api.js" */
/** @import { EagerJobs, Job, Json } from "./jobs.js" */

/** The names of a function share their values. @type {(code: string, value: string) => string} */
const keyOf = (code, value) => JSON.stringify([findDefinition(code)?.name ?? code, value]);

class EagerSubmits {
  #jobs;
  /** The jobs that may be unfinished, oldest first. @type {Map<string, Job[]>} */
  #unique = new Map();
  /** @type {Map<string, Job>} */
  #once = new Map();
  /** The job with the highest `supersede`. @type {Map<string, Job>} */
  #newest = new Map();
  /** The newest submit with `replace`. @type {Map<string, { atUs: number, fields: Json }>} */
  #latest = new Map();
  /** The families of the jobs that were superseded. @type {WeakSet<Set<Job>>} */
  #superseded = new WeakSet();
  /** @type {Map<string, Job>} */
  references = new Map();

  /** @param {EagerJobs} jobs */
  constructor(jobs) {
    this.#jobs = jobs;
  }

  /**
   * @param {Json[]} given @param {Job} [starter]
   * @param {{ atUs?: number, group?: string, payload?: string }} origin The time of an outbox's row,
   *   or a callback's group with the payload that it supplies.
   */
  submit(given, starter, { atUs, group, payload } = {}) {
    const tasks = given.map((fields) => this.#newer(fields, atUs));
    const calls = tasks.map((fields) => this.#jobs.describe(fields, group));
    const jobs = tasks.map((described, index) => {
      const fields = payload ? { ...described, payload } : described;
      const job = this.#find(fields) ?? this.#admit(fields, calls[index], starter);
      if (fields.once) this.#once.set(keyOf(fields.code, fields.once), job);
      if (fields.early_id) this.#jobs.byId.set(fields.early_id, job);
      const winner = this.#winner(fields);
      if (fields.reference && fields.reference !== winner?.fields.reference) {
        this.references.set(fields.reference, job);
      }
      return job;
    });
    return {
      ids: jobs.map(({ id }) => id),
      existed: jobs.map(({ id }, index) => id !== calls[index].id),
    };
  }

  /** Whether a newer job has replaced this one, or one that started it. @param {Job} [job] */
  isSuperseded(job) {
    return Boolean(job?.family && this.#superseded.has(job.family));
  }

  /** A late row of an outbox repeats the newest submit with `replace`. @param {Json} fields */
  #newer(fields, atUs = writtenAtUs()) {
    if (!fields.replace) return fields;
    const key = keyOf(fields.code, fields.unique);
    const latest = this.#latest.get(key);
    if (latest && latest.atUs > atUs) return { ...latest.fields, early_id: fields.early_id };
    this.#latest.set(key, { atUs, fields });
    return fields;
  }

  /** The job that has a higher `supersede` than the submit. @param {Json} fields */
  #winner({ code, unique, supersede }) {
    const newest = this.#newest.get(keyOf(code, unique));
    return newest && newest.fields.supersede > supersede ? newest : undefined;
  }

  /** The job that answers the submit, also after its end. @param {Json} fields */
  #find({ code, once, unique, supersede }) {
    if (once) return this.#once.get(keyOf(code, once));
    const newest = supersede === undefined ? undefined : this.#newest.get(keyOf(code, unique));
    return newest && BigInt(newest.fields.supersede) === BigInt(supersede) ? newest : undefined;
  }

  /** @param {Json} fields @param {api.Submitted} call @param {Job} [starter] */
  #admit(fields, call, starter) {
    if (this.#winner(fields) || (this.isSuperseded(starter) && fields.supersede === undefined)) {
      const late = this.#jobs.create(fields, call, starter);
      this.#jobs.cancel(late, "superseded");
      return late;
    }
    const key = keyOf(fields.code, fields.unique);
    const unfinished = (this.#unique.get(key) ?? []).filter(({ task }) => !task.ended_at_ms);
    const holder = unfinished.at(-1);
    if (fields.supersede !== undefined) {
      const family = this.#newest.get(key)?.family;
      if (family) this.#superseded.add(family);
      // The newest is first, so that the end of its predecessor does not start it.
      for (const job of [...unfinished.toReversed(), ...(family ?? [])]) {
        this.#jobs.cancel(job, "superseded");
      }
    } else if (holder && !holder.running?.signal.aborted) {
      if (!fields.replace) return holder;
      if (holder.attempts === 0) return this.#replace(holder, fields, call);
    }
    const job = this.#jobs.create(fields, call, starter);
    job.before = unfinished;
    for (const earlier of unfinished) earlier.successors.push(job);
    if (fields.unique) this.#unique.set(key, [...unfinished, job]);
    if (fields.supersede !== undefined) this.#newest.set(key, job);
    this.#jobs.start(job);
    return job;
  }

  /** @param {Job} holder @param {Json} fields @param {api.Submitted} call */
  #replace(holder, { checked_arguments, ...fields }, call) {
    Object.assign(holder.call, call, { id: holder.id });
    Object.assign(holder.fields, fields);
    Object.assign(holder.task, fields);
    holder.isChecked = Boolean(checked_arguments);
    return holder;
  }
}

module.exports = { EagerSubmits };
