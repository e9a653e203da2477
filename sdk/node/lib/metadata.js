// What travels with a task outside its payload: the hooks' headers, and the codec's marker.
// They are members of its `tracestate`, which older SDKs ignore, no request body can set, and no
// idempotency key covers. The Python SDK's _metadata.py has the same format.

const { randomUUID } = require("node:crypto");
const { deflateSync, inflateSync } = require("node:zlib");
const { requestingAttempt } = require("./context.js");
const { TEXT, expect } = require("./options.js");

const TYPED = "bessemer-codec=typed";
const HEADER_KEYS = ["bessemer-0=", "bessemer-1="];
/** A tracestate needs a traceparent. This id, "bessemer" in ASCII, marks one that is no trace. */
const PLACEHOLDER = "-62657373656d6572-00";
const STATE_BYTES_MAX = 512;
const MEMBERS_MAX = 32;
const VALUE_BYTES_MAX = 256;

const placeholderParent = () => `00-${randomUUID().replaceAll("-", "")}${PLACEHOLDER}`;
const membersOf = (state = "") => state.split(",").map((member) => member.trim());
const isMarked = (state = "") => membersOf(state).includes(TYPED);
const foreignMembers = (state = "") =>
  membersOf(state).filter((member) => member && !member.startsWith("bessemer-"));

/**
 * A trace context without what this module added.
 * @type {(traceparent?: string, state?: string) => { traceparent?: string, tracestate?: string }}
 */
function realTrace(traceparent, state) {
  if (!traceparent || traceparent.endsWith(PLACEHOLDER)) return {};
  const tracestate = foreignMembers(state).join();
  return tracestate ? { traceparent, tracestate } : { traceparent };
}

const attemptTrace = () =>
  realTrace(requestingAttempt()?.TRACEPARENT, requestingAttempt()?.TRACESTATE);

/** @param {[string, string][]} headers */
function headerMembers(headers) {
  if (headers.length === 0) return [];
  const text = deflateSync(JSON.stringify(Object.fromEntries(headers))).toString("base64url");
  const parts = [text.slice(0, VALUE_BYTES_MAX), text.slice(VALUE_BYTES_MAX)];
  return parts.filter(Boolean).map((part, index) => HEADER_KEYS[index] + part);
}

/**
 * Throws if the headers do not fit. Foreign members of `state` make room.
 * @type {(state: string | undefined, headers: Record<string, string>, isTyped: boolean) => string}
 */
function writeState(state, headers, isTyped) {
  const bySize = Object.entries(headers).sort((a, b) => a.join().length - b.join().length);
  for (const [name, value] of bySize) expect(`The header ${name}`, value, TEXT);
  const own = [...(isTyped ? [TYPED] : []), ...headerMembers(bySize)];
  if (own.join().length > STATE_BYTES_MAX) {
    throw new TypeError(
      "The headers of the submit hooks have more than 350 bytes after compression, and the " +
        `largest is ${bySize.at(-1)?.[0]}. Pass large values as arguments.`,
    );
  }
  const members = [...own, ...foreignMembers(state)].slice(0, MEMBERS_MAX);
  while (members.join().length > STATE_BYTES_MAX) members.pop();
  return members.join();
}

/** @returns {Record<string, string>} */
function readHeaders(state = "") {
  const members = membersOf(state);
  const parts = HEADER_KEYS.map((key) =>
    members.find((one) => one.startsWith(key))?.slice(key.length),
  );
  if (!parts[0]) return {};
  try {
    const found = JSON.parse(`${inflateSync(Buffer.from(parts.join(""), "base64"))}`);
    return Object.fromEntries(Object.entries(found).filter(([, one]) => typeof one === "string"));
  } catch {
    return {};
  }
}

module.exports = { attemptTrace, isMarked, placeholderParent, readHeaders, realTrace, writeState };
