// Reads a job's stream as events, and reduces them to the job's current output.

const { Client, send } = require("./client.js");
const { decode } = require("./json.js");
const operations = require("./operations.js");
const { DURATION, FLAG, NAME, SIGNAL, TEXT, between, check } = require("./options.js");

/** @import * as api from "./api.js" */
/** @import { Wait } from "./handles.js" */

const STREAM_OPTIONS = { after: TEXT, children: FLAG, timeoutMs: DURATION, signal: SIGNAL };
const URL_OPTIONS = { ttlMs: between(1000, 86_400_000), children: FLAG, baseUrl: NAME };

/**
 * Returns undefined for a kind that a later release has added.
 * @param {api.schemas.StreamEvent} event @returns {api.StreamEvent<any> | undefined}
 */
function eventOf({ kind, cursor, task, code, child = false, at_ms, ...rest }) {
  const source = { cursor, taskId: task, function: code, isChild: child, atMs: at_ms };
  switch (kind) {
    case "item":
      return { kind, value: decode(rest.value ?? "null"), step: rest.step, ...source };
    case "progress":
      return { kind, percent: rest.percent ?? 0, message: rest.message ?? "", ...source };
    case "restart":
      return { kind, keepSteps: rest.keep_steps ?? [], ...source };
    case "gap":
      return { kind, count: rest.count, ...source };
    case "end":
      return { kind, state: /** @type {api.StreamEnd["state"]} */ (rest.state), ...source };
  }
}

/** @param {string} id @param {Wait} wait @param {api.StreamOptions} options */
async function* readStream(id, wait, { after, children }) {
  const query = { after: after || undefined, children: children || undefined };
  for (;;) {
    const page = await wait.read(
      (wait_ms) => operations.readStream(id, { ...query, wait_ms }),
      () => true,
    );
    for (const event of page.events.map(eventOf)) {
      wait.signal?.throwIfAborted();
      if (event) yield event;
    }
    if (page.ended) return;
    wait.checkDeadline();
    query.after = page.next;
  }
}

/**
 * @param {string} id
 * @param {api.Client | undefined} client
 * @param {api.StreamUrlOptions} options
 */
async function createStreamUrl(id, client, options) {
  const { ttlMs, children, baseUrl } = check("streamUrl", options, URL_OPTIONS);
  const { path } = await send(client, operations.createStreamUrl(id, { ttl_ms: ttlMs, children }));
  return (baseUrl?.replace(/\/+$/, "") ?? Client.originOf(client)) + path;
}

/** @template T */
class StreamOutput {
  /**
   * By the job's id.
   * @type {Map<string, { items: { value: T, step?: string }[], hasGap: boolean }>}
   */
  #jobs = new Map();
  #ownId = "";

  /** @param {api.StreamEvent<T>} event */
  apply(event) {
    const job = this.#jobs.get(event.taskId) ?? { items: [], hasGap: false };
    this.#jobs.set(event.taskId, job);
    if (!event.isChild) this.#ownId = event.taskId;
    if (event.kind === "item") job.items.push({ value: event.value, step: event.step });
    if (event.kind === "gap") job.hasGap = true;
    if (event.kind === "restart") {
      const kept = new Set(event.keepSteps);
      job.items = job.items.filter(({ step }) => step !== undefined && kept.has(step));
      // The missing items may belong to a saved step, which does not emit them again.
      job.hasGap &&= kept.size > 0;
    }
  }

  values(taskId = this.#ownId) {
    return (this.#jobs.get(taskId)?.items ?? []).map(({ value }) => value);
  }

  text(taskId = this.#ownId) {
    return this.values(taskId).filter(TEXT[1]).join("");
  }

  hasGap(taskId = this.#ownId) {
    return this.#jobs.get(taskId)?.hasGap ?? false;
  }
}

module.exports = { STREAM_OPTIONS, StreamOutput, URL_OPTIONS, createStreamUrl, readStream };
