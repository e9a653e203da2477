// Validates option objects, so that a misspelled option is an error in plain JavaScript too.

const { inspect } = require("node:util");

/** @typedef {[description: string, accepts: (value: any) => boolean]} Kind */

/** @type {(min: number, max: number) => Kind} */
const between = (min, max) => [
  `an integer from ${min} to ${max}`,
  (value) => Number.isInteger(value) && value >= min && value <= max,
];

/** @type {(words: string[]) => Kind} */
const oneOf = (words) => [
  words.join(", ").replace(/, (\S+)$/, " or $1"),
  (value) => words.includes(value),
];

const COUNT = between(0, 2 ** 32 - 1);
/** @type {Kind} */
const NUMBER = ["a number above 0", (value) => Number.isFinite(value) && value > 0];
/** @type {Kind} */
const DURATION = ["a number of milliseconds, 0 or more", (ms) => Number.isFinite(ms) && ms >= 0];
/** A time that has passed means now. @type {Kind} */
const DELAY = ["a number of milliseconds", Number.isFinite];
/** @type {Kind} */
const TEXT = ["a string", (value) => typeof value === "string"];
/** @type {Kind} */
const NAME = ["a non-empty string", (value) => typeof value === "string" && value !== ""];
/** @type {Kind} */
const NAMES = ["an array of strings", (value) => Array.isArray(value) && value.every(NAME[1])];
/** @type {Kind} */
const HEADER = ["a string of printable ASCII", (value) => NAME[1](value) && /^[ -~]+$/.test(value)];
/** @type {Kind} */
const FLAG = ["true or false", (value) => typeof value === "boolean"];
/** @type {Kind} */
const FUNCTION = ["a function", (value) => typeof value === "function"];
/** @type {Kind} */
const OBJECT = ["an object", (value) => typeof value === "object" && value !== null];
/** @type {Kind} */
const ARRAY = ["an array", Array.isArray];
/** @type {Kind} */
const ITERABLE = ["an array or iterable", (value) => OBJECT[1](value) && Symbol.iterator in value];
/** @type {Kind} */
const SIGNAL = ["an AbortSignal", (value) => typeof value?.aborted === "boolean"];
const PRIORITY = oneOf(["low", "medium", "high"]);
/** @type {Kind} */
const SERIAL = [
  "a safe integer of 0 or more, or a bigint below 2n ** 64n",
  (value) =>
    (Number.isSafeInteger(value) || typeof value === "bigint") && value >= 0 && value < 2 ** 64,
];
/** @type {Kind} */
const LIMIT_NAME = [
  '1 to 64 ASCII letters, digits, dots, dashes or underscores that start with a letter or a digit, other than "none"',
  (value) => typeof value === "string" && /^(?!none$)[A-Za-z0-9][\w.-]{0,63}$/.test(value),
];
const LIMITS_MAX = 4;
const AMOUNT = between(1, 1_000_000_000);
/** @type {Kind} */
const COST = [
  `${AMOUNT[0]}, or an object with such integers for 1 to ${LIMITS_MAX} names of limits`,
  (value) => {
    if (typeof value !== "object") return AMOUNT[1](value);
    const entries = Array.isArray(value) ? [] : Object.entries(value ?? {});
    const isCounted = entries.length > 0 && entries.length <= LIMITS_MAX;
    return isCounted && entries.every(([name, amount]) => LIMIT_NAME[1](name) && AMOUNT[1](amount));
  },
];

/** @type {<T>(what: string, value: T, kind: Kind) => T} */
function expect(what, value, [description, accepts]) {
  if (!accepts(value)) throw new TypeError(`${what} must be ${description}, not ${inspect(value)}`);
  return value;
}

/**
 * Returns a copy without undefined values, and with durations rounded up to whole milliseconds.
 * @template {object} T
 * @param {string} owner
 * @param {T} options
 * @param {Record<keyof NoInfer<T>, Kind> & Record<string, Kind>} kinds
 */
function check(owner, options, kinds) {
  /** @type {Record<string, unknown>} */
  const checked = {};
  for (const [name, value] of Object.entries(expect(`The options of ${owner}`, options, OBJECT))) {
    if (!Object.hasOwn(kinds, name)) {
      throw new TypeError(`${owner} has no option ${name}. Use ${Object.keys(kinds).join(", ")}.`);
    }
    if (value === undefined) continue;
    expect(`Option ${name} of ${owner}`, value, kinds[name]);
    checked[name] = [DURATION, DELAY].includes(kinds[name]) ? Math.max(0, Math.ceil(value)) : value;
  }
  return /** @type {T} */ (checked);
}

module.exports = {
  ARRAY,
  COST,
  COUNT,
  DELAY,
  DURATION,
  FLAG,
  FUNCTION,
  HEADER,
  ITERABLE,
  LIMITS_MAX,
  LIMIT_NAME,
  NUMBER,
  NAME,
  NAMES,
  OBJECT,
  PRIORITY,
  SERIAL,
  SIGNAL,
  TEXT,
  between,
  check,
  expect,
  oneOf,
};
