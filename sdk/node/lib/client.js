// Sends a request to one node after another, with one idempotency key, until its outcome is known.
// Invariant: once a write may have been applied, only a decision of the log ends that doubt.

const { randomUUID } = require("node:crypto");
const timers = require("node:timers/promises");
const { loadConfig } = require("./config.js");
const { attemptVariables } = require("./context.js");
const {
  ConfigurationError,
  NotApplied,
  OutcomeUnknown,
  Rejected,
  Unavailable,
} = require("./errors.js");
const { exchange } = require("./http.js");
const { decode } = require("./json.js");
const { NAME, NAMES, between, check } = require("./options.js");

/** @import * as api from "./api.js" */
/** @import { Config } from "./config.js" */
/** @import { Failure, Outgoing, Response } from "./http.js" */

/**
 * @template T
 * @typedef {object} Request
 * @property {string} method
 * @property {string} path Below the project's path.
 * @property {object} [query]
 * @property {object} [body] JSON or bytes.
 * @property {true} [raw] Whether the response is returned unparsed.
 * @property {T} [response] Never set; it carries the type.
 */

/**
 * @typedef {object} SendOptions
 * @property {string} [idempotencyKey]
 * @property {number} [timeoutMs] Replaces the client's.
 * @property {number} [waitMs] How long the node holds a long poll; added to the timeouts.
 * @property {AbortSignal} [signal] Abandons the request.
 * @property {AbortSignal} [stop] Ends the retries, but awaits the response that is in flight.
 */

const TIMEOUT_MS_DEFAULT = 30_000;
/** Retries must end before the cluster forgets a generated key, after 5 minutes. */
const TIMEOUT_MS_MAX = 240_000;
const RESPONSE_MS_MAX = 10_000;
const BACKOFF_MS_MAX = 1000;
/** Further requests wait for their turn. Long polls do not count. */
const IN_FLIGHT_MAX = 64;
/** Decided before the idempotency key is looked up, so they say nothing of earlier tries. */
const BEFORE_THE_LOG = ["Unauthorized", "Forbidden", "RequestTooLarge", "RequestTooSlow"];

const generateKey = () => `bessemer-auto:${randomUUID()}`;

/**
 * Resolves to false if the signal ended it.
 * @type {(ms: number, signal?: AbortSignal) => Promise<boolean>}
 */
const pause = (ms, signal) =>
  timers.setTimeout(Math.max(0, ms), true, { signal }).catch(() => false);

/**
 * What a failed exchange shows. A `rejection` ends the retries.
 * @param {Response | Failure} outcome
 * @returns {{ reason: string, mayBeApplied?: boolean, rejection?: Rejected, isDecided?: boolean }}
 */
function classify(outcome) {
  if ("error" in outcome) {
    return {
      reason: outcome.error.message || `${outcome.error.code}`,
      mayBeApplied: outcome.isSent,
    };
  }
  const { status } = outcome;
  const { code, detail = "Unexpected response" } = decode(outcome.body) ?? {};
  const isUndeployed =
    code === "CodeMissing" ||
    (code === "Forbidden" && attemptVariables() && /permission invoke:/.test(detail));
  const hint = isUndeployed
    ? ". A task is deployed only if one of the manifest's modules exports it"
    : "";
  const rejection = new Rejected(status, code ?? `HTTP ${status}`, detail + hint);
  const reason = rejection.message;
  // Without a code it is from a proxy, which also sends 503 when a node dies during the request.
  if (status === 429 || (status === 503 && code)) return { reason };
  if (status >= 500 || status < 300) return { reason, mayBeApplied: true };
  return { reason, rejection, isDecided: Boolean(code) && !BEFORE_THE_LOG.includes(code) };
}

class Client {
  #options;
  /** @type {Config | undefined} */
  #config;
  /** The index of the node that gets the next request. */
  #preferred = 0;
  /** Until then, a wrong address or certificate is reported at once. */
  #hasConnected = false;
  #inFlight = 0;
  /** @type {((turn: unknown) => void)[]} */
  #waiting = [];

  /** @param {api.ClientOptions} options */
  constructor(options = {}) {
    this.#options = check("Client", options, {
      url: Array.isArray(options.url) ? NAMES : NAME,
      token: NAME,
      project: NAME,
      caFile: NAME,
      timeoutMs: between(1, TIMEOUT_MS_MAX),
    });
    this.timeoutMs = options.timeoutMs ?? TIMEOUT_MS_DEFAULT;
  }

  /**
   * @template T
   * @param {Request<T>} request
   * @param {SendOptions} options
   * @returns {Promise<T>}
   */
  async send(request, options = {}) {
    const { timeoutMs = this.timeoutMs, waitMs = 0, signal, stop = signal } = options;
    if (process.env.BESSEMER_DESCRIBING) {
      throw new ConfigurationError(
        "`bessemer deploy` is importing this module, so it cannot call the cluster. " +
          "Move the call into a function, or into another program.",
      );
    }
    this.#config ??= loadConfig(this.#options);
    const { urls, ca } = this.#config;
    const key = request.method === "GET" ? undefined : (options.idempotencyKey ?? generateKey());
    const outgoing = this.#encode(request, this.#config, key);
    const deadline = performance.now() + timeoutMs + waitMs;
    const remainingMs = () => deadline - performance.now();
    // A node that hangs must leave time for another.
    const responseMs = waitMs + Math.min(RESPONSE_MS_MAX, timeoutMs / Math.min(urls.length, 2));
    /** The latest failure of each node. @type {string[]} */
    const reasons = [];
    let isInDoubt = false;
    let node = -1;
    const tryNext = async () => {
      if (remainingMs() <= 0) return undefined;
      node = node < 0 ? this.#preferred : (node + 1) % urls.length;
      return exchange(urls[node], outgoing, {
        ca,
        signal,
        timeoutMs: Math.min(responseMs, remainingMs()),
      });
    };

    for (let tries = 1; !stop?.aborted; tries += 1) {
      const outcome = await (waitMs ? tryNext() : this.#inTurn(tryNext));
      if (!outcome || signal?.aborted) break;
      const isResponse = "status" in outcome;
      this.#hasConnected ||= isResponse || outcome.isSent;
      if (isResponse && (outcome.status < 300 || outcome.headers["bessemer-task-id"])) {
        // With that header, an error status is the outcome of an invoked task.
        const value = request.raw ? outcome : decode(outcome.body);
        if (typeof value === "object") return value;
      }
      const { reason, mayBeApplied, rejection, isDecided } = classify(outcome);
      if (rejection && (isDecided || !isInDoubt)) throw rejection;
      reasons[node] = `${urls[node].origin}: ${reason}`;
      if (rejection) break;
      isInDoubt ||= Boolean(key && mayBeApplied);
      if (this.#preferred === node) this.#preferred = (node + 1) % urls.length;
      const isThrottled = isResponse && outcome.status === 429;
      if (tries % urls.length > 0 && !isThrottled) continue;
      if (!this.#hasConnected) break;
      const backoffMs = Math.min(BACKOFF_MS_MAX, 50 * 2 ** (tries / urls.length));
      const retryAfter = (isThrottled && Number(outcome.headers["retry-after"])) || 0;
      const delayMs = retryAfter * 1000 + (backoffMs * (1 + Math.random())) / 2;
      // A try that starts just before the deadline would turn "not applied" into "unknown".
      if (delayMs + backoffMs > remainingMs()) break;
      await pause(delayMs, stop);
    }
    signal?.throwIfAborted();
    const reason = reasons.filter(Boolean).join("; ") || "earlier requests took all the time";
    if (!key) throw new Unavailable(`No node served the request: ${reason}`);
    if (isInDoubt) throw new OutcomeUnknown(reason, key);
    throw new NotApplied(`The request was not applied: ${reason}`);
  }

  /** @type {(request: Request<unknown>, config: Config, key?: string) => Outgoing} */
  #encode({ method, path, query = {}, body }, config, key) {
    const attempt = attemptVariables();
    const token = config.token ?? (this.#options.url ? undefined : attempt?.BESSEMER_TOKEN);
    if (!token) {
      throw new ConfigurationError(
        "No token is set. Set BESSEMER_TOKEN, or call this inside a task function.",
      );
    }
    const given = Object.entries(query).filter(([, value]) => value !== undefined);
    const search = given.length > 0 ? `?${new URLSearchParams(given)}` : "";
    return {
      method,
      path: `/v1/projects/${encodeURIComponent(config.project)}${path}${search}`,
      headers: {
        authorization: `Bearer ${token}`,
        ...(body && { "content-type": "application/json" }),
        ...(key && { "idempotency-key": key }),
        ...(attempt?.TRACEPARENT && { traceparent: attempt.TRACEPARENT }),
        ...(attempt?.TRACESTATE && { tracestate: attempt.TRACESTATE }),
      },
      body: body instanceof Uint8Array ? body : JSON.stringify(body),
    };
  }

  /** @type {<T>(run: () => Promise<T>) => Promise<T>} */
  async #inTurn(run) {
    if (this.#inFlight < IN_FLIGHT_MAX) this.#inFlight += 1;
    else await new Promise((resolve) => this.#waiting.push(resolve));
    try {
      return await run();
    } finally {
      const next = this.#waiting.shift();
      if (next) next(undefined);
      else this.#inFlight -= 1;
    }
  }
}

/** @type {import("./options.js").Kind} */
const CLIENT = ["a Client", (value) => value instanceof Client];

let defaultClient = new Client();

/** @param {api.ClientOptions} [options] */
function configure(options) {
  defaultClient = new Client(options);
}

/**
 * @template T
 * @param {api.Client | undefined} client
 * @param {Request<T>} request
 * @param {SendOptions} [options]
 */
function send(client, request, options) {
  return (client instanceof Client ? client : defaultClient).send(request, options);
}

module.exports = { CLIENT, Client, configure, generateKey, pause, send };
