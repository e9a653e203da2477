// Sends the items that one attempt emits, in order, with one request in flight.
// Invariant: the queue ends with the newest item, so the offset of its first one is
// `#emitted - #queue.length`. The cluster records a gap where an offset skips dropped items.

const { sendAsAttempt } = require("./client.js");
const { isRejected } = require("./errors.js");
const operations = require("./operations.js");

/** @import { Variables } from "./context.js" */
/** @typedef {{ value: string, step?: string }} StreamItem */

const PERIOD_MS = 100;
/** About as much as a stream stores, because a synchronous burst is sent only afterwards. */
const QUEUE_BYTES_MAX = 8 * 2 ** 20;
const REQUEST_ITEMS_MAX = 1000;
/** Escaping can double it, and the request then stays below the default `request_bytes_max`. */
const REQUEST_BYTES_MAX = 120_000;
/** Counted for each item, so that the limits also bound tiny ones. */
const ITEM_OVERHEAD_BYTES = 32;

/** @param {StreamItem} item */
const sizeOf = ({ value, step = "" }) =>
  Buffer.byteLength(value) + Buffer.byteLength(step) + ITEM_OVERHEAD_BYTES;

class StreamWriter {
  #variables;
  /** @type {StreamItem[]} */
  #queue = [];
  #queueBytes = 0;
  #emitted = 0;
  #isSending = false;
  #sentAtMs = -Infinity;
  /**
   * Each flush waits until the items before its `offset` are stored.
   * @type {Set<{ offset: number, resolve: () => void }>}
   */
  #flushes = new Set();
  #endPause = () => {};
  #closing = new AbortController();

  /** @param {Variables} variables */
  constructor(variables) {
    this.#variables = variables;
  }

  /** @param {StreamItem} item */
  add(item) {
    if (this.#closing.signal.aborted) return;
    this.#queue.push(item);
    this.#queueBytes += sizeOf(item);
    this.#emitted += 1;
    while (this.#queueBytes > QUEUE_BYTES_MAX) this.#takeOldest();
    if (!this.#isSending) this.#sendAll();
  }

  /**
   * Resolves when the items that were added so far are stored or given up, or after `timeoutMs`.
   * @param {number} [timeoutMs] @returns {Promise<void>}
   */
  async flush(timeoutMs) {
    if (!this.#isSending || this.#closing.signal.aborted) return;
    const flush = { offset: this.#emitted, resolve: () => {} };
    const timer = timeoutMs && setTimeout(() => flush.resolve(), timeoutMs);
    await new Promise((resolve) => {
      flush.resolve = () => resolve(undefined);
      this.#flushes.add(flush);
      this.#endPause();
    });
    this.#flushes.delete(flush);
    clearTimeout(timer);
  }

  /** Gives up the unsent items, and ignores later ones. */
  close() {
    this.#closing.abort();
    [this.#queue, this.#queueBytes] = [[], 0];
    this.#endPause();
    this.#settle(Infinity);
  }

  /** @param {number} stored */
  #settle(stored) {
    for (const flush of this.#flushes) {
      if (flush.offset > stored) continue;
      this.#flushes.delete(flush);
      flush.resolve();
    }
  }

  /** Removes as many items as one request takes. */
  #takeOldest() {
    let [count, bytes] = [0, 0];
    for (const item of this.#queue) {
      const size = sizeOf(item);
      if (count === REQUEST_ITEMS_MAX || (count > 0 && bytes + size > REQUEST_BYTES_MAX)) break;
      [count, bytes] = [count + 1, bytes + size];
    }
    this.#queueBytes -= bytes;
    return this.#queue.splice(0, count);
  }

  /** @param {number} ms @returns {Promise<void>} */
  #pause(ms) {
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, ms);
      this.#endPause = () => {
        clearTimeout(timer);
        resolve();
      };
    });
  }

  async #sendAll() {
    const { signal } = this.#closing;
    this.#isSending = true;
    try {
      while (this.#queue.length > 0) {
        const pauseMs = this.#sentAtMs + PERIOD_MS - performance.now();
        if (pauseMs > 0 && this.#flushes.size === 0) await this.#pause(pauseMs);
        if (signal.aborted) return;
        this.#sentAtMs = performance.now();
        const offset = this.#emitted - this.#queue.length;
        const items = this.#takeOldest();
        const request = operations.appendStream(`${this.#variables.TASK_ID}`, { offset, items });
        const options = { signal, timeoutMs: Infinity };
        if ((await sendAsAttempt(this.#variables, request, options)).closed) this.close();
        this.#settle(offset + items.length);
      }
    } catch (error) {
      const hasEnded = ["Unauthorized", "AttemptEnded"].some((code) => isRejected(error, code));
      // The job's result is worth more than its stream, so the job continues.
      if (!signal.aborted && !hasEnded) {
        console.warn(`[bessemer] Cannot emit, so this attempt's further items are lost: ${error}`);
      }
      this.close();
    } finally {
      this.#isSending = false;
    }
  }
}

/** Only an attempt that has emitted has one. @type {WeakMap<Variables, StreamWriter>} */
const writers = new WeakMap();
/**
 * The messages of a queue trigger's task share its stream.
 * @type {WeakMap<Variables, Variables>}
 */
const streamOwners = new WeakMap();

/** @param {Variables} variables */
function writerOf(variables) {
  const owner = streamOwners.get(variables) ?? variables;
  const writer = writers.get(owner) ?? new StreamWriter(owner);
  writers.set(owner, writer);
  return writer;
}

/** @param {Variables} variables */
const existingWriter = (variables) => writers.get(streamOwners.get(variables) ?? variables);

module.exports = { existingWriter, streamOwners, writerOf };
