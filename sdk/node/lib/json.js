// Arguments and messages as JSON. A value that would not arrive unchanged is refused.

const { randomUUID } = require("node:crypto");
const { isPacked, pack, unpack } = require("./codec.js");
const { PermanentError } = require("./errors.js");
const { parseJson } = require("./runtime/bodies.cjs");

/**
 * Describes the first part of a value that is not JSON, such as `.at[0] is NaN`.
 * @type {(value: any, parents: unknown[]) => string | undefined}
 */
function findProblem(value, parents) {
  if (value === null || typeof value === "string" || typeof value === "boolean") return;
  if (Number.isFinite(value)) return;
  if (value === undefined || typeof value === "number") return ` is ${value}`;
  if (typeof value !== "object") return ` is a ${typeof value}`;
  if (parents.includes(value)) return " is a circular reference";
  const isArray = Array.isArray(value);
  // Not compared with Object.prototype, because Jest runs tests in another realm.
  const prototype = Object.getPrototypeOf(value);
  if (!isArray && prototype && Object.getPrototypeOf(prototype)) {
    return ` is an instance of ${value.constructor?.name || "a class"}`;
  }
  parents.push(value);
  for (const [key, item] of isArray ? value.entries() : Object.entries(value)) {
    const problem = (isArray || item !== undefined) && findProblem(item, parents);
    if (problem) return (isArray ? `[${key}]` : `.${key}`) + problem;
  }
  parents.pop();
}

/** @param {unknown} value */
const isJson = (value) => !findProblem(value, []);

/** @type {<T>(what: string, name: string, value: T, remedy?: string) => T} */
function expectJson(what, name, value, remedy = "") {
  const problem = findProblem(value, []);
  if (!problem) return value;
  throw new TypeError(
    `${what} is not JSON: ${name}${problem}. Use a string, number, array or plain object.${problem.includes(" is an instance of ") ? remedy : ""}`,
  );
}

/** @param {boolean} isTyped */
const codecRemedy = (isTyped) =>
  isTyped
    ? " For another class, call registerType."
    : ' For a Date, a Buffer and registered types, set codec: "typed".';

/** The leading parameters that are plain names, for error messages. @param {Function} run */
function parameterNames(run) {
  const [, single, list] =
    /^(?:async\s+)?([\w$]+)\s*=>|^[^(]*\(([^()[{"'`/]*)/.exec(`${run}`) ?? [];
  return (single ?? list ?? "").split(",").map((text) => /^\s*([\w$]+)/.exec(text)?.[1]);
}

/** Last arguments that are undefined are left out. @param {readonly unknown[]} args */
const countArguments = (args) => args.findLastIndex((value) => value !== undefined) + 1;

/**
 * @param {string} code @param {(string | undefined)[]} names @param {readonly unknown[]} given
 * @param {boolean} isTyped
 */
function encodeArguments(code, names, given, isTyped) {
  const args = given.slice(0, countArguments(given));
  const packed = pack([args, {}], isTyped);
  for (const [index, value] of packed.value[0].entries()) {
    expectJson(
      `Argument ${index + 1} of ${code}`,
      names[index] ?? `arguments[${index}]`,
      value,
      codecRemedy(isTyped),
    );
  }
  // An SDK without the codec refuses `args` that are not an array, instead of misreading them.
  return JSON.stringify({ args: packed.types.length > 0 ? packed : args });
}

/**
 * The arguments in an SDK's payload, with Python's keyword arguments as a last object. Any other
 * payload is the only argument.
 * @type {(payload: any, mayBeTyped: boolean) => unknown[]}
 */
function decodeArguments(payload, mayBeTyped) {
  if (isPacked(payload?.args)) {
    if (!mayBeTyped) return [payload];
    const [args, kwargs] = unpack(payload.args);
    return decodeArguments({ args, kwargs }, false);
  }
  if (payload?.args === undefined && payload?.kwargs === undefined) return [payload];
  const { args = [], kwargs = {}, ...rest } = payload;
  const isObject = kwargs !== null && typeof kwargs === "object" && !Array.isArray(kwargs);
  if (Object.keys(rest).length > 0) return [payload];
  if (!Array.isArray(args) || !isObject) {
    throw new PermanentError("In a payload, args must be an array, and kwargs an object.");
  }
  return Object.keys(kwargs).length > 0 ? [...args, kwargs] : args;
}

/**
 * Parsed JSON, or else text, or else bytes.
 * @type {(data: string | Uint8Array, parse?: (json: string) => unknown) => any}
 */
function decode(data, parse = parseJson) {
  let text = data;
  try {
    if (typeof text !== "string") text = new TextDecoder("utf-8", { fatal: true }).decode(text);
    return parse(text.replace(/^\uFEFF/, ""));
  } catch {
    return text;
  }
}

/** As `JSON.stringify`, but it writes a bigint as a number. @param {unknown} value */
function stringify(value) {
  try {
    return JSON.stringify(value);
  } catch {
    const mark = randomUUID();
    const marked = JSON.stringify(value, (_, one) => (typeof one === "bigint" ? mark + one : one));
    return marked.replace(new RegExp(`"${mark}(-?\\d+)"`, "g"), "$1");
  }
}

/** Decodes a `bytes` field of the API. @type {(text?: string, base64?: string) => any} */
const decodeField = (text, base64) =>
  base64 ? Buffer.from(base64, "base64") : decode(text ?? "null");

module.exports = {
  countArguments,
  decode,
  decodeArguments,
  decodeField,
  encodeArguments,
  expectJson,
  isJson,
  parameterNames,
  stringify,
};
