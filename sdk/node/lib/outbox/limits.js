// Checks the cluster's fixed limits before the commit. A row that breaks one could never be sent.

const { batchKey } = require("../batches.js");
const { tasksOf } = require("../unregistered.js");
const { KEY_PREFIX } = require("./format.js");

/** @import { Request } from "../client.js" */
/** @typedef {Record<string, any>} Json */

const PAYLOAD_BYTES_MAX = 2 ** 20;
const NAME_BYTES_MAX = 255;
/** By a task's field: its name in the SDK, its size in bytes, and the characters it cannot have. */
const TEXTS = /** @type {Record<string, [string, number, RegExp?]>} */ ({
  code: ["function's name", NAME_BYTES_MAX],
  payload: ["arguments", PAYLOAD_BYTES_MAX],
  key: ["key", NAME_BYTES_MAX, /\p{Control}/u],
  label: ["label", NAME_BYTES_MAX],
  unique: ["unique", NAME_BYTES_MAX],
  once: ["once", NAME_BYTES_MAX],
  reference: ["reference", NAME_BYTES_MAX, /\0/],
  name: ["member", NAME_BYTES_MAX],
  pool: ["pool", 64],
});
const TIMEOUT_MS_MIN = 1000;
const DELAY_MS_MAX = 366 * 86_400_000;
const MEMBERS_MAX = 1_000_000;
const GROUP_FUNCTIONS_MAX = 100;
const TRACEPARENT =
  /^(?!ff|00.{54})[\da-f]{2}-(?!0{32})[\da-f]{32}-(?!0{16})[\da-f]{16}-[\da-f]{2}(-|$)/;
const TRACESTATE_MEMBER = /^([a-z\d][a-z\d_*/@-]{0,255})=[ -<>-~]{1,256}$/;

/** @type {(isValid: unknown, what: string, rule: string) => void} */
function demand(isValid, what, rule) {
  if (!isValid) throw new TypeError(`The ${what} must ${rule}, or the cluster refuses the job.`);
}

/** @type {(text: string, what: string, bytesMax: number, forbidden?: RegExp) => void} */
function checkText(text, what, bytesMax, forbidden) {
  demand(Buffer.byteLength(text) <= bytesMax, what, `have at most ${bytesMax} bytes`);
  demand(!forbidden?.test(text), what, "have no control characters");
  demand(!/\p{Surrogate}/u.test(text), what, "be valid Unicode");
}

/** @param {Json} task */
function checkTask(task) {
  /** @param {string} name */
  const its = (name) => `${name} of a call of ${task.code.slice(0, NAME_BYTES_MAX)}`;
  for (const [field, [name, bytesMax, forbidden]] of Object.entries(TEXTS)) {
    if (task[field]) checkText(task[field], its(name), bytesMax, forbidden);
  }
  const { timeout_ms = TIMEOUT_MS_MIN, delay_ms = 0, traceparent, tracestate } = task;
  demand(timeout_ms >= TIMEOUT_MS_MIN, its("timeoutMs"), `be at least ${TIMEOUT_MS_MIN}`);
  demand(delay_ms <= DELAY_MS_MAX, its("delayMs"), "be at most 366 days");
  const afterMs = (task.expires_ms ?? delay_ms + 1) - delay_ms;
  const exceeds = afterMs > 0 && afterMs <= DELAY_MS_MAX;
  demand(exceeds, its("expiresMs"), "exceed the delay, by at most 366 days");
  demand(!task.replace || task.unique, its("replace"), "come with unique");
  if (task.delay_max_ms !== undefined) {
    demand(task.replace, its("delayMaxMs"), "come with replace");
    const isBetween = task.delay_max_ms >= delay_ms && task.delay_max_ms <= DELAY_MS_MAX;
    demand(isBetween, its("delayMaxMs"), "be between the delay and 366 days");
  }
  const format = "have the format of W3C Trace Context";
  demand(!traceparent || TRACEPARENT.test(traceparent.trim()), its("traceparent"), format);
  if (!tracestate) return;
  /** @type {string[]} */
  const members = tracestate.split(",");
  const keys = new Set(members.map((member) => TRACESTATE_MEMBER.exec(member)?.[1]));
  demand(keys.size === members.length && !keys.has(undefined), its("tracestate"), format);
}

/** @param {Json} head @param {Json[]} members */
function checkGroup({ name, then, then_payload }, members) {
  checkText(name, "name of a group", NAME_BYTES_MAX, /\p{Control}/u);
  demand(!/^(@|\.\.?$)/.test(name), "name of a group", "not start with @, or be . or ..");
  demand(members.length <= MEMBERS_MAX, "group", `have at most ${MEMBERS_MAX} members`);
  const { size } = new Set(members.map(({ code }) => code));
  demand(size <= GROUP_FUNCTIONS_MAX, "group", `have at most ${GROUP_FUNCTIONS_MAX} functions`);
  if (then) checkTask({ ...then.task, ...then, payload: then_payload });
}

/**
 * Throws a `TypeError` that names the option.
 * @param {Request<unknown>[]} requests Those of a row.
 * @param {string} [callerKey]
 */
function checkLimits(requests, callerKey) {
  if (callerKey) {
    checkText(batchKey(callerKey, requests.length - 1), "idempotencyKey", NAME_BYTES_MAX);
    demand(!callerKey.startsWith(KEY_PREFIX), "idempotencyKey", `not start with ${KEY_PREFIX}`);
  }
  const tasks = requests.flatMap(tasksOf);
  tasks.forEach(checkTask);
  if (requests[0].path === "/task-groups") checkGroup(Object(requests[0].body), tasks);
}

module.exports = { checkLimits };
