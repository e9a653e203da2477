// A job that was submitted to an outbox, and may not have reached the cluster yet.

const { pause } = require("../client.js");
const { BessemerError, ResultTimeout, isRejected } = require("../errors.js");
const { GroupHandle, TaskHandle, Wait } = require("../handles.js");
const operations = require("../operations.js");
const { check } = require("../options.js");
const { STREAM_OPTIONS, URL_OPTIONS } = require("../stream-reader.js");

/** @import * as api from "../api.js" */
/**
 * @typedef {object} Source
 * @property {api.Client} [client]
 * @property {(id: string, wait: Wait) => Promise<boolean>} deliver Tries to send the row. Resolves
 *   to false if it is still in the table.
 */

const REPEAT_MS = 500;

class OutboxHandle {
  #source;

  /**
   * @param {string} row
   * @param {{ id?: string, reference?: string, group?: string }} names
   * @param {Source} source
   */
  constructor(row, { id, reference, group }, source) {
    this.row = row;
    this.id = id;
    this.reference = reference;
    this.group = group;
    this.#source = source;
  }

  /** @param {api.WaitOptions} [options] */
  async sent(options) {
    return this.#find(new Wait(`outbox row ${this.row}`, this.#source.client, options));
  }

  /** @param {api.WaitOptions} [options] */
  async result(options) {
    const { handle, timeoutMs } = await this.#findWithin(options);
    return handle.result({ ...options, timeoutMs });
  }

  /** @param {api.StreamOptions} options */
  async *stream(options = {}) {
    const { after, children, ...limits } = check("stream", options, STREAM_OPTIONS);
    const task = this.#task();
    const { timeoutMs } = await this.#findWithin(limits);
    yield* task.stream({ ...options, timeoutMs });
  }

  /** @param {api.StreamUrlOptions} options */
  async streamUrl(options = {}) {
    check("streamUrl", options, URL_OPTIONS);
    const task = this.#task();
    await this.sent();
    return task.streamUrl(options);
  }

  #task() {
    if (this.id) return new TaskHandle(this.id, { client: this.#source.client });
    throw new TypeError(`The group ${this.group} has no stream. Read those of its members.`);
  }

  /** Also returns the time that is left. @param {api.WaitOptions} [options] */
  async #findWithin(options) {
    const wait = new Wait(`outbox row ${this.row}`, this.#source.client, options);
    const handle = await this.#find(wait);
    const timeoutMs = options?.timeoutMs && Math.max(0, wait.deadline - performance.now());
    return { handle, timeoutMs };
  }

  /** @param {Wait} wait */
  async #find(wait) {
    const { row, id, group } = this;
    const { client, deliver } = this.#source;
    while (!(await deliver(row, wait))) {
      if (performance.now() >= wait.deadline) {
        throw new ResultTimeout(`Timed out waiting for ${wait.subject}. It will still be sent.`);
      }
      await pause(Math.min(REPEAT_MS, wait.deadline - performance.now()), wait.signal);
      wait.signal?.throwIfAborted();
    }
    try {
      if (group) {
        await wait.read(() => operations.getTaskGroup(group));
        return new GroupHandle(group, { client });
      }
      await wait.read(() => operations.getTask(`${id}`));
      return new TaskHandle(`${id}`, { client });
    } catch (error) {
      if (!isRejected(error, group ? "TaskGroupMissing" : "TaskMissing")) throw error;
    }
    throw new BessemerError(
      `The job of outbox row ${row} does not exist. Its transaction is still open or was rolled ` +
        "back, or the job was discarded or has left the history.",
    );
  }
}

module.exports = { OutboxHandle };
