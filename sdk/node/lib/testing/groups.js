// The task groups of a test mode. Their members run once the group is sealed.

const { Rejected } = require("../errors.js");

/** @import { EagerJobs, Job, Json, Revoked } from "./jobs.js" */
/**
 * @typedef {object} Group
 * @property {Json} head The request that has created it.
 * @property {Json} [trace]
 * @property {Job} [starter]
 * @property {Map<string, Job>} members By name.
 * @property {Set<Job>} pending
 * @property {Json} status
 */

/** @type {Json} */
const MEMBER_STATES = {
  waiting: "pending",
  running: "pending",
  delayed: "pending",
  error: "failed",
};

class EagerGroups {
  #jobs;
  /** @type {Map<string, Group>} */
  #groups = new Map();

  /** @param {EagerJobs} jobs */
  constructor(jobs) {
    this.#jobs = jobs;
  }

  /** @param {string} name */
  find(name) {
    const group = this.#groups.get(name);
    if (group) return group;
    throw new Rejected(404, "TaskGroupMissing", `TaskGroup ${name} does not exist in this test`);
  }

  /** @param {string} name */
  hasEnded(name) {
    return this.find(name).status.ended_at_ms !== undefined;
  }

  /** @param {Json} head @param {Json} [trace] @param {Job} [starter] */
  create(head, trace, starter) {
    if (!this.#groups.has(head.name)) {
      const status = { state: "open", created_at_ms: this.#jobs.now() };
      const group = { head, trace, starter, members: new Map(), pending: new Set(), status };
      this.#groups.set(head.name, group);
    }
    this.add(head.name, head, starter);
  }

  /** @param {string} name @param {Json} body @param {Job} [starter] */
  add(name, { tasks = [], seal }, starter) {
    const group = this.find(name);
    const { head, members, pending, status } = group;
    if (status.ended_at_ms && this.#jobs.submits.isSuperseded(starter)) return;
    for (const fields of tasks) {
      if (members.has(fields.name)) continue;
      if (status.state !== "open") throw new Rejected(409, "TaskGroupClosed", `${name} is sealed`);
      const job = this.#jobs.create(fields, this.#jobs.describe(fields, name), starter);
      members.set(fields.name, job);
      pending.add(job);
      if (fields.reference) this.#jobs.submits.references.set(fields.reference, job);
    }
    // The writer of an outbox's row may have been superseded since.
    if (this.#jobs.submits.isSuperseded(starter)) return this.cancel(name, "superseded");
    if (!seal || status.state !== "open") return;
    // A callback that nothing defines must fail this request, instead of the last member's.
    if (head.then) this.#jobs.describe({ code: head.then.code, payload: head.then_payload });
    Object.assign(status, { state: "sealed", callback_on_success: head.callback_on_success });
    for (const job of pending) this.#jobs.start(job);
    if (!this.#jobs.runs) this.#createCallback(group);
    else if (pending.size === 0) this.#complete(group);
  }

  /** @param {Job} job */
  memberEnded(job) {
    const group = this.#groups.get(job.task.group);
    if (!group?.pending.delete(job) || group.status.ended_at_ms) return;
    // A callback would work on outdated data. A group of another job goes on.
    if (job.revoked === "superseded" && group.starter?.family === job.family) {
      this.cancel(group.head.name, job.revoked);
    } else if (group.pending.size === 0 && group.status.state === "sealed" && this.#jobs.runs) {
      this.#complete(group);
    }
  }

  /** @param {Group} group */
  #complete(group) {
    const failed = [...group.members.values()].filter(({ task }) => task.state !== "complete");
    if (failed.length > 0 && group.head.callback_on_success) {
      this.#end(group, "failed", `${failed.length} of its members did not complete`);
    } else {
      this.#createCallback(group);
      this.#end(group, "complete");
    }
  }

  /** @param {Group} group @param {string} state @param {string} [message] */
  #end({ head, status }, state, message) {
    Object.assign(status, { state, message, ended_at_ms: Date.now() });
    this.#jobs.journals.groupEnded(head.name);
  }

  /** @param {Group} group */
  #createCallback({ head, trace, members, starter, status }) {
    if (!head.then) return;
    const {
      then: { task, ...short },
      then_payload: payload,
    } = head;
    const [key, ...others] = new Set([...members.values()].map((job) => job.task.key));
    const inherited_key = (others.length === 0 && key) || head.then_inherited_key;
    const fields = { ...task, ...short, ...trace, payload, inherited_key };
    const event = { group: head.name, total: members.size, results_dropped: 0, payload };
    const origin = { group: head.name, payload: JSON.stringify(event) };
    status.callback = { task: this.#jobs.submits.submit([fields], starter, origin).ids[0] };
  }

  /** @param {string} name @param {Revoked} [revoked] */
  cancel(name, revoked) {
    const group = this.find(name);
    if (group.status.ended_at_ms) return;
    this.#end(group, "cancelled");
    for (const job of [...group.pending]) this.#jobs.cancel(job, revoked);
  }

  /** @param {string} group */
  members(group) {
    return [...this.find(group).members].map(([name, { task, result }]) => {
      const { id, code, state, message } = task;
      return { name, code, task: id, state: MEMBER_STATES[state] ?? state, message, result };
    });
  }

  /** @param {string} name */
  status(name) {
    const members = this.members(name);
    /** @type {Json} */
    const counts = { total: members.length, pending: 0, complete: 0, failed: 0, cancelled: 0 };
    for (const { state } of members) counts[state] += 1;
    return { name, ...counts, ...this.find(name).status };
  }
}

module.exports = { EagerGroups };
