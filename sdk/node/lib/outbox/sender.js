// Sends an outbox's rows to the cluster, and reports on them.
// Invariants: a row is deleted only after all its requests were applied, its keys are released only
// after that, and no request starts a minute or more after its row was read.

const { Client, clientOf } = require("../client.js");
const { isWorker, requestingAttempt, withAttempt } = require("../context.js");
const { Rejected, isRejected } = require("../errors.js");
const operations = require("../operations.js");
const { agedTasks, decodeRow } = require("./format.js");

/** @import * as api from "../api.js" */
/** @import { Request, SendOptions } from "../client.js" */
/** @import { Table } from "./table.js" */
/** @typedef {{ timeoutMs: number, signal?: AbortSignal }} Limits */
/**
 * @typedef {object} Outcome
 * @property {number} sent
 * @property {number} refused
 * @property {{ id: string, error: Error }} [outage] The first row that the cluster did not decide.
 */

const PARALLEL_ROWS = 32;
const BATCH_ROWS_MAX = 250;
const BATCH_BYTES_MAX = 512 << 10;
/** With the timeouts of a request and its other forms, it stays below a minute. */
const READ_AGE_MS_MAX = 25_000;
const TIMEOUT_MS = 10_000;
const BACKOFF_MS_MIN = 5000;
const BACKOFF_MS_MAX = 600_000;
const REPORT_KEYS_MAX = 1000;
const WARN_EVERY_MS = 60_000;
/** These say nothing about the row. */
const SENDER_PROBLEMS = ["Unauthorized", "ProjectMissing", "TlsRequired", "AttemptEnded"];

/** A response that is not from a node has its status as its code. @param {unknown} error */
const isRefusal = (error) =>
  error instanceof Rejected &&
  error.status !== 401 &&
  ![...SENDER_PROBLEMS, `HTTP ${error.status}`].includes(error.code);

/**
 * Nothing for a row that is sent alone: a group, a large, damaged or refused row, one with a trace,
 * or one whose expiry the sender must apply.
 * @param {api.OutboxRow} row @returns {api.schemas.OutboxSubmit | undefined}
 */
function batchItem(row) {
  try {
    const [{ request, trace, idempotencyKey }, ...others] = decodeRow(row);
    if (row.refused || others.length > 0 || request.path !== "/tasks") return undefined;
    const { outbox } = request.body;
    const tasks = /** @type {api.schemas.NewTask[]} */ (agedTasks(request.body, row));
    const expires = !outbox && tasks.some((one) => "expires_ms" in one);
    if (expires || Object.keys(trace).length > 0) return undefined;
    return { key: idempotencyKey, tasks, outbox };
  } catch {
    return undefined;
  }
}

/** @param {api.OutboxRow[]} rows */
function batchesOf(rows) {
  /** @type {{ id: string, item: api.schemas.OutboxSubmit }[][]} */
  const batches = [];
  let bytes = Infinity;
  for (const row of rows) {
    const size = Buffer.byteLength(row.body);
    const item = size <= BATCH_BYTES_MAX && batchItem(row);
    if (!item) continue;
    if (bytes + size > BATCH_BYTES_MAX || batches.at(-1)?.length === BATCH_ROWS_MAX) {
      batches.push([]);
      bytes = 0;
    }
    batches.at(-1)?.push({ id: row.id, item });
    bytes += size;
  }
  return batches;
}

/** The wall clock can be set back, and the other stops while the machine is suspended. */
function stopwatch() {
  const [wallMs, steadyMs] = [Date.now(), performance.now()];
  return () => Math.max(Date.now() - wallMs, performance.now() - steadyMs);
}

class Sender {
  #options;
  /** The keys of deleted rows that are not reported yet. @type {string[]} */
  #deletedKeys = [];
  /** By subject. @type {Map<string, () => number>} */
  #sinceWarning = new Map();

  /** @param {Table} table @param {api.OutboxOptions} options */
  constructor(table, options) {
    this.table = table;
    this.#options = options;
  }

  get project() {
    return Client.projectOf(this.#options.client);
  }

  /** Logs each subject at most once a minute. @param {string} subject @param {unknown} error */
  warn(subject, error) {
    if ((this.#sinceWarning.get(subject)?.() ?? Infinity) < WARN_EVERY_MS) return;
    this.#sinceWarning.set(subject, stopwatch());
    // When a host name has several addresses, Node's error has a code but no message.
    console.warn(`[bessemer] ${subject}: ${Object(error).message || Object(error).code || error}`);
  }

  /**
   * A row belongs to no running task, and a test mode must not swallow a real one.
   * @type {<T>(request: Request<T>, options: SendOptions) => Promise<T>}
   */
  #request(request, options) {
    // Deployed code has no token but that of its task.
    const token = isWorker() ? undefined : requestingAttempt()?.BESSEMER_TOKEN;
    const attempt = token ? { BESSEMER_TOKEN: token } : undefined;
    return withAttempt(attempt, () => clientOf(this.#options.client).send(request, options));
  }

  /**
   * Sends the rows that `read` returns, and deletes or marks them. It stops at an outage.
   * @param {() => Promise<api.OutboxRow[]>} read
   * @param {Limits} limits
   */
  async send(read, limits) {
    const sinceRead = stopwatch();
    const rows = await read();
    /** @type {Outcome} */
    const outcome = { sent: 0, refused: 0 };
    const applied = await this.#sendBatches(rows, sinceRead, limits);
    /** @type {Map<api.OutboxRow, string>} */
    const refusals = new Map();
    const queue = rows.filter(({ id }) => !applied.has(id)).values();
    const work = async () => {
      for (const row of queue) {
        try {
          const result = await this.#sendRow(row, sinceRead, limits);
          if (typeof result === "string") refusals.set(row, result);
          else if (result) applied.set(row.id, result);
        } catch (error) {
          outcome.outage ??= { id: row.id, error: Object(error) };
        }
        if (outcome.outage) return;
      }
    };
    await Promise.all(rows.slice(0, PARALLEL_ROWS).map(work));
    for (const id of await this.table.delete([...applied.keys()])) {
      this.#deletedKeys.push(...(applied.get(id) ?? []));
    }
    for (const [{ id, tries }, error] of refusals) {
      const backoffMs = Math.min(BACKOFF_MS_MAX, BACKOFF_MS_MIN * 2 ** Math.max(0, tries + 1));
      await this.table.fail(id, { error, dueMs: Date.now() + backoffMs, isRefused: true });
      this.warn("The outbox keeps a refused row", `${id}: ${error}`);
    }
    return { ...outcome, sent: applied.size, refused: refusals.size, read: rows.length };
  }

  /**
   * Sends plain submits in few requests. Resolves to the keys of each row that is known to be
   * applied. The caller sends the others alone, which also finds out why one is refused.
   * @param {api.OutboxRow[]} rows @param {() => number} sinceRead @param {Limits} limits
   */
  async #sendBatches(rows, sinceRead, limits) {
    /** @type {Map<string, string[]>} */
    const applied = new Map();
    for (const batch of rows.length > 1 ? batchesOf(rows) : []) {
      if (sinceRead() > READ_AGE_MS_MAX) break;
      const request = operations.sendOutboxRows({ submits: batch.map(({ item }) => item) });
      const response = await this.#request(request, limits).catch(() => undefined);
      if (!response) break;
      const keys = new Set(response.applied);
      for (const { id, item } of batch) if (keys.has(item.key)) applied.set(id, [item.key]);
    }
    return applied;
  }

  /**
   * Resolves to the row's keys, to the reason why it is refused, or to nothing if it is gone.
   * @param {api.OutboxRow} row @param {() => number} sinceRead @param {Limits} limits
   */
  async #sendRow(row, sinceRead, limits) {
    let requests;
    try {
      requests = decodeRow(row);
    } catch (error) {
      return `The row is damaged: ${Object(error).message}`;
    }
    for (const { request, trace, idempotencyKey } of requests) {
      while (sinceRead() > READ_AGE_MS_MAX) {
        sinceRead = stopwatch();
        if ((await this.table.read(row.project, [row.id])).length === 0) return undefined;
      }
      const { outbox } = request.body;
      const tasks = [];
      for (const task of agedTasks(request.body, row)) {
        if (outbox || !(task.expires_ms <= 0)) tasks.push(task);
        else console.warn(`[bessemer] A task of ${task.code} expired in the outbox row ${row.id}.`);
      }
      if (tasks.length === 0 && request.path === "/tasks") continue;
      try {
        const body = { ...request.body, tasks };
        await this.#submit({ ...request, body }, { ...limits, trace, idempotencyKey });
      } catch (error) {
        // An earlier try, with another remaining delay, was applied.
        if (!outbox && isRejected(error, "RetryKeyMismatch")) continue;
        const isClosed = outbox && isRejected(error, "TaskGroupClosed");
        if (isClosed && (await this.#isCancelled(requests[0], limits))) break;
        if (isRefusal(error)) return `${Object(error).message}`;
        throw error;
      }
    }
    return requests.map(({ idempotencyKey }) => idempotencyKey);
  }

  /**
   * A direct submit has `accept_unknown` only if its function was missing, whereas a row always has
   * it. The caller's key must match both.
   * @param {Request<unknown> & { body: Record<string, any> }} request @param {SendOptions} options
   */
  async #submit(request, options) {
    try {
      return await this.#request(request, options);
    } catch (error) {
      const { body } = request;
      if (!body.outbox?.caller_key || !isRejected(error, "RetryKeyMismatch")) throw error;
      const tasks = body.tasks.map((/** @type {object} */ one) => ({
        ...one,
        accept_unknown: undefined,
      }));
      return this.#request({ ...request, body: { ...body, tasks } }, options);
    }
  }

  /**
   * A repeated creation returns the group as it is now, and needs no further permission.
   * @param {ReturnType<typeof decodeRow>[0]} creation @param {Limits} limits
   */
  async #isCancelled({ request, ...options }, limits) {
    try {
      const { group } = Object(await this.#submit(request, { ...limits, ...options }));
      return group.state === "cancelled";
    } catch (error) {
      if (!isRefusal(error)) throw error;
      return false;
    }
  }

  /**
   * Releases the deleted rows' keys. After a failure they expire by themselves, so it is only logged.
   * @param {Limits} limits
   */
  async releaseKeys(limits) {
    const keys = this.#deletedKeys.splice(0);
    while (keys.length > 0) {
      if (!(await this.#report({ deleted_keys: keys.splice(0, REPORT_KEYS_MAX) }, limits))) return;
    }
  }

  /** @param {Limits} limits @param {true} [continuous] Whether further reports will follow. */
  async reportStatus(limits, continuous) {
    const status = await this.table.status(this.project);
    const name = this.#options.name ?? status.name;
    await this.#report({ status: { ...status, name, continuous } }, limits);
  }

  /** @param {api.schemas.ReportOutboxRequest} report @param {Limits} limits */
  async #report(report, limits) {
    try {
      return await this.#request(operations.reportOutbox(report), limits);
    } catch (error) {
      if (!limits.signal?.aborted) this.warn("Cannot report on the outbox", error);
      return undefined;
    }
  }
}

module.exports = { Sender, TIMEOUT_MS, stopwatch };
