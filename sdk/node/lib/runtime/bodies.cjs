// The bodies of frames: a task's event, its result, and the report of its error.

const { inspect } = require("node:util");

/** A report has only the two ends of a longer trace. The log has the whole text. */
const TRACE_END_LENGTH = 32_768;
const MESSAGE_LENGTH_MAX = 40_000;

/** As `JSON.parse`, but an integer that a double would change is a bigint. @param {string} json */
function parseJson(json) {
  const value = JSON.parse(json);
  if (!/(?:^|[\s:,[-])\d{16}/.test(json)) return value;
  const mark = `${require("node:crypto").randomUUID()}:`;
  let isInString = false;
  const marked = json.replace(/\\.|"|-?\d[\d.eE+-]*/g, (token) => {
    if (token === '"') isInString = !isInString;
    if (isInString || !/^-?\d{16,}$/.test(token) || String(Number(token)) === token) return token;
    return `"${mark}${token}"`;
  });
  if (marked === json) return value;
  return JSON.parse(marked, (_, one) =>
    typeof one === "string" && one.startsWith(mark) ? BigInt(one.slice(mark.length)) : one,
  );
}

/** @type {(isJson: boolean, body: Uint8Array) => unknown} */
const decodeEvent = (isJson, body) => (isJson ? parseJson(body.toString()) : body);

/** @type {(result: unknown) => string | Uint8Array} */
const encodeResult = (result) =>
  result instanceof Uint8Array ? result : (JSON.stringify(result) ?? "null");

/** Prints an error, and returns it as JSON. @type {(error: any) => string} */
function report(error) {
  const bessemerCause = typeof error?.bessemerCause === "string" ? error.bessemerCause : undefined;
  const isThrottled = bessemerCause === "throttled";
  if (isThrottled) console.error(`Rate limited: the task runs again in ${error.bessemerRetry} s.`);
  else if (bessemerCause === "unfit") console.error(`The arguments do not fit: ${error.message}`);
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

module.exports = { decodeEvent, encodeResult, parseJson, report };
