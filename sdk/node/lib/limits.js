// Limits that several functions share, the settings of single keys, and a task's backoff.

const { CLIENT, send } = require("./client.js");
const operations = require("./operations.js");
const { LIMIT_NAME, LIMITS_MAX, NAME, between, check, expect } = require("./options.js");

/** @import * as api from "./api.js" */
/** @import { Request } from "./client.js" */
/** @import { Settings } from "./definitions.js" */
/** @import { Kind } from "./options.js" */

/** The API reads 0 as "no limit" instead of "no task". */
const POSITIVE = between(1, 2 ** 32 - 1);
/** @type {Kind} */
const RATE = [
  'a rate such as "100/s" or "20/15m"',
  (value) => typeof value === "string" && /^[1-9]\d*\/\d*[a-z]+$/.test(value),
];
const LIMIT_OPTIONS = {
  maxConcurrency: POSITIVE,
  keyConcurrency: POSITIVE,
  rate: RATE,
  burst: POSITIVE,
  keyRate: RATE,
  keyBurst: POSITIVE,
  client: CLIENT,
};
const KEY_VALUES = { concurrency: POSITIVE, rate: RATE, burst: POSITIVE };
/** @param {unknown} value */
const isLimit = (value) => value instanceof Limit || LIMIT_NAME[1](value) || value === "none";
/** @type {Kind} */
const LIMITS = [
  `a Limit or its name, or an array of 1 to ${LIMITS_MAX} different ones`,
  (value) => {
    const all = [value].flat();
    const isCounted = all.length > 0 && all.length <= LIMITS_MAX;
    return isCounted && all.every(isLimit) && new Set(all.map(nameOf)).size === all.length;
  },
];
const BACKOFF_MS_DEFAULT = 5000;
const BACKOFF_MS_MAX = 3_600_000;
const BACKOFF_TIMEOUT_MS = 10_000;

/** @param {string | api.Limit} limit */
const nameOf = (limit) => (typeof limit === "string" ? limit : limit.name);

/**
 * @param {api.Client | undefined} client
 * @param {(body: api.schemas.SetLimitKeyRequest) => Request<unknown>} request
 * @returns {api.KeyControls}
 */
function keyControls(client, request) {
  /** @type {(key: string, fields: object) => Promise<void>} */
  const change = async (key, fields) => {
    await send(client, request({ key: expect("A key", key, NAME), ...fields }));
  };
  return {
    async setKey(key, given) {
      const values = check("setKey", given, KEY_VALUES);
      if (values.burst && !values.rate) throw new TypeError("Option burst of setKey needs rate.");
      if (!values.concurrency && !values.rate) {
        throw new TypeError("setKey needs concurrency or rate. To remove them, use resetKey.");
      }
      await change(key, values);
    },
    pauseKey: (key) => change(key, { paused: true }),
    resumeKey: (key) => change(key, { paused: false }),
    resetKey: (key) => change(key, { concurrency: 0, rate: "none", paused: false }),
  };
}

class Limit {
  #declaration;

  /** @param {string} name @param {api.LimitOptions} options */
  constructor(name, options = {}) {
    this.name = expect("A limit's name", name, LIMIT_NAME);
    const given = check("Limit", options, LIMIT_OPTIONS);
    if ((given.burst && !given.rate) || (given.keyBurst && !given.keyRate)) {
      throw new TypeError("Option burst of Limit needs rate, and keyBurst needs keyRate.");
    }
    this.#declaration = {
      concurrency_max: given.maxConcurrency,
      key_concurrency: given.keyConcurrency,
      rate: given.rate,
      burst: given.burst,
      key_rate: given.keyRate,
      key_burst: given.keyBurst,
    };
    const keys = keyControls(given.client, (body) => operations.setLimitKey(name, body));
    this.setKey = keys.setKey;
    this.pauseKey = keys.pauseKey;
    this.resumeKey = keys.resumeKey;
    this.resetKey = keys.resetKey;
  }

  /**
   * Replaces each `Limit` of a function by its name, and returns the declarations as
   * `shared_limit`. For an array, that is an array too, with null for a name.
   * @param {Settings} settings
   */
  static split(settings) {
    const { limit } = settings;
    if (limit instanceof Limit) {
      return { named: { ...settings, limit: limit.name }, shared_limit: limit.#declaration };
    }
    if (!Array.isArray(limit)) return { named: settings };
    const shared_limit = limit.map((one) => (one instanceof Limit ? one.#declaration : null));
    return { named: { ...settings, limit: limit.map(nameOf) }, shared_limit };
  }
}

/** A time that has passed means now. @param {api.RetryAfter} retryAfter */
function millisecondsOf(retryAfter) {
  const given = retryAfter ?? { afterMs: BACKOFF_MS_DEFAULT };
  let ms = Number.NaN;
  if (typeof given === "string") {
    if (/^\s*-?\d+(\.\d+)?\s*$/.test(given)) ms = Number(given) * 1000;
    else if (given.trimEnd().endsWith(" GMT")) ms = Date.parse(given) - Date.now();
    // The header comes from another server, whose mistake must not prevent the pause.
    if (!Number.isFinite(ms)) {
      console.warn(`Retry-After ${JSON.stringify(given)} is invalid, so the pause is 5 seconds.`);
      ms = BACKOFF_MS_DEFAULT;
    }
  } else if (given instanceof Date) ms = given.getTime() - Date.now();
  else if (typeof given.afterMs === "number") ms = given.afterMs;
  // A plain number is refused, because it could mean seconds or milliseconds.
  expect("The first argument of backOff", retryAfter, [
    "the text of a Retry-After header, a Date or { afterMs }",
    () => Number.isFinite(ms),
  ]);
  return Math.max(0, Math.ceil(ms));
}

/**
 * A failure is only logged, so that the task still retries after the delay.
 * @type {(taskId: string, ms: number, onlyKey?: boolean) => Promise<void>}
 */
async function reportBackOff(taskId, ms, onlyKey) {
  const body = { duration_ms: Math.min(ms, BACKOFF_MS_MAX), only_key: onlyKey };
  try {
    await send(undefined, operations.backOff(taskId, body), { timeoutMs: BACKOFF_TIMEOUT_MS });
  } catch (error) {
    console.warn(`Cannot pause the task's limit: ${error}`);
  }
}

module.exports = { LIMITS, Limit, keyControls, millisecondsOf, reportBackOff };
