// The bodies of frames: a task's event, its result, and the report of its error.

const { inspect } = require("node:util");

/** A report has only the two ends of a longer trace. The log has the whole text. */
const TRACE_END_LENGTH = 32_768;
const MESSAGE_LENGTH_MAX = 40_000;

/** Logs the first number of a JSON text that a double cannot hold. @param {string} json */
function noteRounding(json) {
  if (!/\d[\d.]{15}|\d[eE][+-]?\d{3}/.test(json)) return;
  const digits = (/** @type {string} */ text) =>
    text.replace(/e.*|\D/gi, "").match(/[1-9](\d*[1-9])?/)?.[0] ?? "";
  for (const [token] of json.replace(/\\./g, "").matchAll(/"[^"]*"|-?\d[\d.e+-]*/gi)) {
    if (token[0] === '"') continue;
    const [given, kept] = [token, String(Number(token))].map(digits);
    // Other languages print a double with up to 17 digits.
    if (given === kept || (kept && /[.e]/i.test(token) && given.length <= 17)) continue;
    console.error(
      `[bessemer] The number ${token.slice(0, 64)} was rounded to ${Number(token)}. Send it as a string.`,
    );
    return;
  }
}

/** @type {(isJson: boolean, body: Uint8Array) => unknown} */
function decodeEvent(isJson, body) {
  if (!isJson) return body;
  const json = body.toString();
  const event = JSON.parse(json);
  noteRounding(json);
  return event;
}

/** @type {(result: unknown) => string | Uint8Array} */
const encodeResult = (result) =>
  result instanceof Uint8Array ? result : (JSON.stringify(result) ?? "null");

/** Prints an error, and returns it as JSON. @type {(error: any) => string} */
function report(error) {
  const bessemerCause = typeof error?.bessemerCause === "string" ? error.bessemerCause : undefined;
  const isThrottled = bessemerCause === "throttled";
  if (isThrottled) console.error(`Rate limited: the task runs again in ${error.bessemerRetry} s.`);
  else console.error(error);
  const text = error?.message ?? error;
  const errorMessage = (typeof text === "string" ? text : inspect(text)).slice(
    0,
    MESSAGE_LENGTH_MAX,
  );
  const name = error?.name === "Error" ? error.constructor?.name : error?.name;
  const hint = error?.bessemerRetry ?? null;
  const isPlain = hint === null || ["boolean", "string"].includes(typeof hint);
  const bessemerRetry = isPlain ? hint : inspect(hint);
  const trace = inspect(error);
  const stackTrace = [
    trace.slice(0, TRACE_END_LENGTH) + trace.slice(TRACE_END_LENGTH).slice(-TRACE_END_LENGTH),
  ];
  const errorType = String(name || "Error");
  return JSON.stringify({ errorType, errorMessage, stackTrace, bessemerRetry, bessemerCause });
}

module.exports = { decodeEvent, encodeResult, report };
