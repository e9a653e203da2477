// The streams of the jobs in `testing.eager`, with the events that a cluster would store.

/** @typedef {Record<string, any>} Json */
/**
 * @typedef {object} Stream
 * @property {Set<string | undefined>} steps Those of the items that no restart has replaced.
 * @property {number} offset Of the running attempt's next item.
 * @property {number} bytes
 */

const STREAM_BYTES_MAX = 8 * 2 ** 20;
const END_CURSOR = "end";

/** The id of a job's first try. @param {Json} task @returns {string} */
const jobOf = (task) => task.original ?? task.id;

class EagerStreams {
  /** The events of all jobs. A cursor is a number of events. @type {Json[]} */
  #events = [];
  /** By job. @type {Map<string, Stream>} */
  #streams = new Map();
  /** The job that has submitted each job. @type {Map<string, string>} */
  #parents = new Map();

  /** @param {Json} child @param {Json} parent */
  adopt(child, parent) {
    this.#parents.set(jobOf(child), jobOf(parent));
  }

  /** @param {Json} task */
  #open(task) {
    const stream = this.#streams.get(jobOf(task)) ?? { steps: new Set(), offset: 0, bytes: 0 };
    this.#streams.set(jobOf(task), stream);
    return stream;
  }

  /** @param {Json} task @param {string} kind @param {Json} fields */
  #record(task, kind, fields) {
    const source = { task: jobOf(task), code: task.code, at_ms: Date.now() };
    this.#events.push({ cursor: `${this.#events.length + 1}`, kind, ...source, ...fields });
  }

  /** @param {Json} task @param {Map<string, Json>} [journal] */
  beginAttempt(task, journal) {
    const stream = this.#streams.get(jobOf(task));
    if (!stream) return;
    const keep_steps = [...stream.steps].filter((step) => step && journal?.has(step));
    if (keep_steps.length < stream.steps.size) this.#record(task, "restart", { keep_steps });
    Object.assign(stream, { steps: new Set(keep_steps), offset: 0 });
  }

  /** @param {Json} task @param {Json} request */
  append(task, { offset, items }) {
    const stream = this.#open(task);
    if (offset > stream.offset) this.#record(task, "gap", { count: offset - stream.offset });
    stream.offset = offset + items.length;
    for (const item of items) {
      stream.bytes += Buffer.byteLength(item.value);
      if (stream.bytes > STREAM_BYTES_MAX) {
        this.#record(task, "gap", {});
        return { closed: true };
      }
      stream.steps.add(item.step);
      this.#record(task, "item", item);
    }
    return { closed: false };
  }

  /** @param {Json} task @param {Json} progress */
  progress(task, progress) {
    this.#open(task);
    this.#record(task, "progress", progress);
  }

  /** For the readers of its parent. @param {Json} task The job's last try. */
  end(task) {
    if (this.#streams.has(jobOf(task))) this.#record(task, "end", { state: task.state });
  }

  /** @param {Json} task The job's latest try. @param {Json} query */
  read(task, { after = "0", children }) {
    if (after === END_CURSOR) return { events: [], next: after, ended: true };
    const job = jobOf(task);
    const events = this.#events.slice(Number(after)).flatMap((event) => {
      if (event.task === job) return event.kind === "end" ? [] : [event];
      return children && this.#parents.get(event.task) === job ? [{ ...event, child: true }] : [];
    });
    const { code, state, ended_at_ms: at_ms } = task;
    if (!at_ms) return { events, next: `${this.#events.length}`, ended: false };
    const end = { cursor: END_CURSOR, kind: "end", task: job, code, at_ms, state };
    return { events: [...events, end], next: END_CURSOR, ended: true };
  }
}

module.exports = { EagerStreams };
