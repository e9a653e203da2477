// Sends a request to one node after another, with one idempotency key, until its outcome is known.
// Invariant: once a write may have been applied, only a decision of the log ends that doubt.

const { randomUUID } = require("node:crypto");
const timers = require("node:timers/promises");
const { version } = require("../package.json");
const { fallbackUrl, loadConfig } = require("./config.js");
const { isAttached, isInTask, isWorker, requestingAttempt } = require("./context.js");
const {
  ConfigurationError,
  NotApplied,
  OutcomeUnknown,
  Rejected,
  Unavailable,
  isRejected,
} = require("./errors.js");
const { exchange } = require("./http.js");
const { decode, stringify } = require("./json.js");
const { attemptTrace } = require("./metadata.js");
const { FLAG, NAME, NAMES, between, check } = require("./options.js");
const { Outage } = require("./outage.js");
const { imported, tasksOf, waitingForms } = require("./unregistered.js");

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
 * @property {string} [token] Replaces the client's.
 * @property {number} [timeoutMs] Replaces the client's.
 * @property {number} [waitMs] How long the node holds a long poll; added to the timeouts.
 * @property {number} [totalMs] The timeout of the whole wait that a long poll belongs to.
 * @property {{ traceparent?: string, tracestate?: string }} [trace] Replaces the attempt's.
 * @property {AbortSignal} [signal] Abandons the request.
 * @property {AbortSignal} [stop] Ends the retries, but awaits the response that is in flight.
 */

const TIMEOUT_MS_DEFAULT = 30_000;
/** Retries must end before the cluster forgets a generated key, after 5 minutes. */
const TIMEOUT_MS_MAX = 240_000;
const RESPONSE_MS_MAX = 10_000;
/** The first try is shorter, because its connection may lead to a node that has gone silent. */
const FIRST_RESPONSE_MS_MAX = 4000;
/** A load balancer causes these while it has a failed node, whereas a wrong address is refused. */
const TRANSIENT = ["ETIMEDOUT", "ECONNRESET"];
const BACKOFF_MS_MAX = 1000;
/** The second error means that the attempt ended after the node had accepted its token. */
const ENDED_TOKEN = ["Unauthorized", "AttemptEnded"];
/** Further requests wait for their turn. Long polls do not count. */
const IN_FLIGHT_MAX = 64;
/** Decided before the idempotency key is looked up, so they say nothing of earlier tries. */
const BEFORE_THE_LOG = [...ENDED_TOKEN, "Forbidden", "RequestTooLarge"];

const NOT_A_NODE = "The response is not from a node; check the URL and any proxy";

const generateKey = () => `bessemer-auto:${randomUUID()}`;

/**
 * Resolves to false if the signal ended it.
 * @type {(ms: number, signal?: AbortSignal) => Promise<boolean>}
 */
const pause = (ms, signal) =>
  timers.setTimeout(Math.max(0, ms), true, { signal }).catch(() => false);

/**
 * What the operation returns, or undefined for an error or a proxy's page.
 * @type {(request: Request<unknown>, response: Response) => any}
 */
function resultOf({ raw }, response) {
  const { status, headers, body } = response;
  // With that header, an error status is the outcome of an invoked task.
  if (raw && headers["bessemer-task-id"]) return response;
  if (status >= 300) return undefined;
  if (raw) {
    // A task's result can be HTML too, but a node sends it with this policy.
    const isResult = headers["content-security-policy"]?.includes("sandbox");
    return isResult || !/html/i.test(headers["content-type"] ?? "html") ? response : undefined;
  }
  const value = decode(body, JSON.parse);
  return Object.prototype.toString.call(value) === "[object Object]" ? value : undefined;
}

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
  const { code, detail = NOT_A_NODE } = decode(outcome.body) ?? {};
  const isDeployed = requestingAttempt() && !isWorker();
  const isUndeployed =
    code === "CodeMissing" ||
    (code === "Forbidden" && isDeployed && /permission invoke:/.test(detail));
  const hint = isUndeployed
    ? ". A task is deployed only if one of the manifest's modules exports it"
    : "";
  const rejection = new Rejected(status, code ?? `HTTP ${status}`, detail + hint);
  const reason = rejection.message;
  // Without a code it is from a proxy, which also sends 408 or 503 after forwarding the request.
  if (status === 429 || ([408, 503].includes(status) && code)) return { reason };
  if (status >= 500 || status === 408 || status < 300) return { reason, mayBeApplied: true };
  return { reason, rejection, isDecided: Boolean(code) && !BEFORE_THE_LOG.includes(code) };
}

/**
 * Whether a submit's function is not registered, or was not at an earlier submit of its key.
 * @param {unknown} error
 */
const mayWait = (error) =>
  isRejected(error, "CodeMissing") || isRejected(error, "RetryKeyMismatch");

/**
 * Whether the cluster recognizes a repetition also after the idempotency key has expired.
 * @param {Request<unknown>} request
 */
function isRepeatable(request) {
  const tasks = tasksOf(request);
  if (tasks.length > 0) return tasks.every((task) => task.name || task.once);
  return /^\/references|\/(steps|waits|stream)$/.test(request.path);
}

function acceptsUnknownByDefault() {
  const value = (process.env.BESSEMER_ACCEPT_UNKNOWN ?? "").trim().toLowerCase();
  if (!["", "0", "false", "1", "true"].includes(value)) {
    throw new ConfigurationError(`BESSEMER_ACCEPT_UNKNOWN is ${value}. Set it to 1 or 0.`);
  }
  return ["1", "true"].includes(value);
}

class Client {
  #options;
  /** @type {Config | undefined} */
  #config;
  /** The index of the node that gets the next request. */
  #preferred = 0;
  /** Until then, a wrong address or certificate is reported at once, except in a task. */
  #hasConnected = false;
  /**
   * Whether any response came from a node instead of a proxy; undefined before the first.
   * @type {boolean | undefined}
   */
  #hasNode;
  #outage = new Outage();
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
      acceptUnknown: FLAG,
    });
    this.timeoutMs = options.timeoutMs ?? TIMEOUT_MS_DEFAULT;
  }

  /**
   * @template T
   * @param {Request<T>} request
   * @param {SendOptions} given
   * @returns {Promise<T>}
   */
  async send(request, given = {}) {
    const options = { ...given, idempotencyKey: given.idempotencyKey ?? generateKey() };
    const accepts = Client.waitsFor(this);
    try {
      return await this.#retry(request, options);
    } catch (first) {
      let refusal = first;
      // `accept_unknown` is part of what an idempotency key identifies. It is sent only after a
      // refusal, so that a repeat finds the first submit whether or not that had to wait.
      for (const waiting of mayWait(first) ? waitingForms(request, accepts) : []) {
        try {
          return await this.#retry(waiting, options);
        } catch (error) {
          if (!mayWait(error)) throw error;
          refusal = error;
        }
      }
      throw refusal;
    }
  }

  /**
   * Selects the functions whose tasks wait for their registration.
   * @param {api.Client} client @returns {(name: string) => boolean}
   */
  static waitsFor(client) {
    const { acceptUnknown = acceptsUnknownByDefault() } = /** @type {Client} */ (client).#options;
    return (name) => acceptUnknown || imported.has(name);
  }

  /** @type {<T>(request: Request<T>, options: SendOptions) => Promise<T>} */
  async #retry(request, options) {
    // A task must not fail because of an outage that its lease or its grace outlasts.
    const usualMs = requestingAttempt() && !this.#options.timeoutMs ? Infinity : this.timeoutMs;
    const { timeoutMs = usualMs, waitMs = 0, signal, stop = signal } = options;
    if (process.env.BESSEMER_DESCRIBING && !isWorker()) {
      throw new ConfigurationError(
        "`bessemer deploy` is importing this module, so it cannot call the cluster. " +
          "Move the call into a function, or into another program.",
      );
    }
    this.#config ??= loadConfig(this.#options);
    const config = this.#config;
    const { urls, ca } = config;
    const key = request.method === "GET" ? undefined : options.idempotencyKey;
    const outgoing = this.#encode(request, config, key, options.token);
    Object.assign(outgoing.headers, options.trace ?? attemptTrace());
    let deadline = performance.now() + timeoutMs + waitMs;
    const remainingMs = () => deadline - performance.now();
    // A node that hangs must leave time for another.
    const firstMs = Math.min(FIRST_RESPONSE_MS_MAX, timeoutMs / 2);
    const laterMs = Math.min(RESPONSE_MS_MAX, timeoutMs / Math.min(urls.length, 2));
    /** The latest failure of each node. @type {Map<string, string>} */
    const reasons = new Map();
    const allReasons = () => [...reasons].map(([origin, why]) => `${origin}: ${why}`).join("; ");
    let isInDoubt = false;
    let isTransient = false;
    /** The nodes that this round has not tried yet. @type {URL[]} */
    let round = [];
    let [url, isFirst] = [urls[0], true];
    const tryNext = async () => {
      if (remainingMs() <= 0) return undefined;
      const responseMs = waitMs + (isFirst ? firstMs : laterMs);
      isFirst = false;
      [url, ...round] = round.length > 0 ? round : this.#nextRound(config);
      return exchange(url, outgoing, {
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
      if (isResponse) {
        const value = resultOf(request, outcome);
        const isFromNode = Boolean(value ?? decode(outcome.body)?.code);
        this.#hasNode ||= isFromNode;
        if (value || (isFromNode && outcome.status < 500)) this.#outage.end();
        if (value) return value;
      }
      const { reason, mayBeApplied, rejection, isDecided } = classify(outcome);
      if (rejection && ENDED_TOKEN.includes(rejection.code) && !isInDoubt) {
        // A shared timer or connection can make a request just before the token's attempt ends.
        const { authorization } = this.#encode(request, config, key, options.token).headers;
        if (authorization !== outgoing.headers.authorization) {
          outgoing.headers.authorization = authorization;
          continue;
        }
      }
      if (rejection && (isDecided || !isInDoubt)) throw rejection;
      reasons.set(url.origin, reason);
      if (rejection) break;
      isInDoubt ||= Boolean(key && mayBeApplied);
      isTransient ||= !isResponse && TRANSIENT.includes(`${outcome.error.code}`);
      if (isInDoubt && !isRepeatable(request)) {
        deadline = Math.min(deadline, performance.now() + TIMEOUT_MS_MAX + waitMs);
      }
      if (urls[this.#preferred] === url) this.#preferred = (this.#preferred + 1) % urls.length;
      const isThrottled = isResponse && outcome.status === 429;
      if (round.length > 0 && !isThrottled) continue;
      if (!isThrottled) this.#outage.recordFailure(allReasons());
      if (!this.#hasConnected && !isTransient && !isInTask()) break;
      const backoffMs = Math.min(BACKOFF_MS_MAX, 50 * 2 ** (tries / urls.length));
      const retryAfter = (isThrottled && Number(outcome.headers["retry-after"])) || 0;
      const delayMs = retryAfter * 1000 + (backoffMs * (1 + Math.random())) / 2;
      // A try that starts just before the deadline would turn "not applied" into "unknown".
      if (delayMs + backoffMs > remainingMs()) break;
      await pause(delayMs, stop);
    }
    signal?.throwIfAborted();
    const reason = allReasons() || "earlier requests took all the time";
    if (!key) throw new Unavailable(`No node served the request: ${reason}`);
    if (isInDoubt) throw new OutcomeUnknown(reason, key);
    throw new NotApplied(`The request was not applied: ${reason}`);
  }

  /** The nodes to try, in order. @param {Config} config */
  #nextRound(config) {
    const [{ urls }, fallback] = [config, fallbackUrl(config)];
    const configured = [...urls.slice(this.#preferred), ...urls.slice(0, this.#preferred)];
    return fallback ? [fallback, ...configured] : configured;
  }

  /** Whether a failure is an outage, rather than a wrong address. @param {api.Client} [given] */
  static knowsCluster(given) {
    const client = clientOf(given);
    return isInTask() || (client.#hasConnected && client.#hasNode !== false);
  }

  /** @param {api.Client} [given] */
  static projectOf(given) {
    const client = clientOf(given);
    client.#config ??= loadConfig(client.#options);
    return client.#config.project;
  }

  /** The node that gets the next request, once one has been made. @param {api.Client} [given] */
  static originOf(given) {
    const client = clientOf(given);
    return `${client.#config?.urls[client.#preferred].origin}`;
  }

  /** The default client's token, which `serve` attaches with. */
  static defaultToken() {
    return loadConfig(defaultClient.#options).token;
  }

  /** @type {(request: Request<unknown>, config: Config, key?: string, token?: string) => Outgoing} */
  #encode({ method, path, query = {}, body }, config, key, token) {
    const own = this.#options.url ? undefined : requestingAttempt()?.BESSEMER_TOKEN;
    // The environment of `bessemer worker` has the worker's token, for use outside tasks.
    token ??= isWorker() && !this.#options.token ? (own ?? config.token) : (config.token ?? own);
    if (!token) {
      throw new ConfigurationError(
        "No token is set. Set BESSEMER_TOKEN, or call this inside a task function.",
      );
    }
    // A list is separated by commas, and a message is JSON.
    const given = Object.entries(query)
      .filter(([, value]) => value !== undefined)
      .map(([name, value]) => [name, value?.constructor === Object ? stringify(value) : value]);
    const search = given.length > 0 ? `?${new URLSearchParams(given)}` : "";
    return {
      method,
      path: `/v1/projects/${encodeURIComponent(config.project)}${path}${search}`,
      headers: {
        authorization: `Bearer ${token}`,
        "user-agent": `bessemer-node/${version}`,
        ...(body && { "content-type": "application/json" }),
        ...(key && { "idempotency-key": key }),
      },
      body: body instanceof Uint8Array ? body : stringify(body),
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
/** @type {(given?: api.Client) => Client} */
const clientOf = (given) => (given instanceof Client ? given : defaultClient);

/**
 * A test mode. It runs `beforeEnd` when its test has returned.
 * @typedef {Pick<Client, "send"> & { beforeEnd: (() => Promise<void>)[] }} Substitute
 */
/**
 * The last one gets the requests of all clients, in `testing.eager` and `testing.record`.
 * @type {Substitute[]}
 */
const substitutes = [];

/** @param {api.ClientOptions} [options] */
function configure(options) {
  defaultClient = new Client(options);
}

/** Returns the earlier one. @param {Client} client */
function replaceDefaultClient(client) {
  const earlier = defaultClient;
  defaultClient = client;
  return earlier;
}

/**
 * @template T
 * @param {api.Client | undefined} client
 * @param {Request<T>} request
 * @param {SendOptions} [options]
 */
function send(client, request, options) {
  return (substitutes.at(-1) ?? clientOf(client)).send(request, options);
}

/** The task's own cluster, whatever `configure` has selected. */
const ownClient = new Client();

/**
 * Sends a request that only the attempt's own token may make.
 * @template T
 * @param {import("./context.js").Variables} variables
 * @param {Request<T>} request
 * @param {SendOptions} [options]
 */
function sendAsAttempt(variables, request, options) {
  // An attached process got no cluster from its worker, so it uses the one that it attached with.
  const client = isAttached() ? undefined : ownClient;
  return send(client, request, { ...options, token: variables.BESSEMER_TOKEN });
}

module.exports = {
  CLIENT,
  Client,
  clientOf,
  configure,
  generateKey,
  pause,
  replaceDefaultClient,
  send,
  sendAsAttempt,
  substitutes,
};
