// The results of tasks and steps. Their work is done, so a result that is not plain JSON is
// converted as `JSON.stringify` converts it, whereas such an argument is refused.
// Invariant: a result whose content that conversion would lose is refused too.

const { pack } = require("./codec.js");
const { isJson } = require("./json.js");

/** @param {unknown} value */
const tagOf = (value) => Object.prototype.toString.call(value).slice(8, -1);

/**
 * Whether a class exposes content through getters, as one with private fields does.
 * @param {object} value
 */
function hasGetters(value) {
  // The last prototype is `Object.prototype`, which has the getter `__proto__`.
  for (let at = Object.getPrototypeOf(value); at && Object.getPrototypeOf(at); ) {
    if (Object.values(Object.getOwnPropertyDescriptors(at)).some(({ get }) => get)) return true;
    at = Object.getPrototypeOf(at);
  }
  return false;
}

/** Whether an object's content is outside its own properties. @param {object} value */
function isOpaque(value) {
  const tag = tagOf(value);
  if (["Array", "String", "Boolean", "Number"].includes(tag)) return false;
  if (["Error", "Map", "Set"].includes(tag) || ArrayBuffer.isView(value)) return true;
  if (Object.keys(value).length > 0) return false;
  return tag !== "Object" || Symbol.iterator in value || hasGetters(value);
}

/** A replacer for `JSON.stringify`. @this {any} @param {string} key @param {any} value */
function refuseLoss(key, value) {
  if (typeof value === "bigint") return String(value);
  const tag = tagOf(value);
  /** @type {(part: string, remedy: string) => never} */
  const refuse = (part, remedy) => {
    throw new TypeError(`It has ${part}${key ? ` at the key ${key}` : ""}. ${remedy}.`);
  };
  if (tag === "Promise") refuse("a promise", "Await it");
  if (tag === "Number" && !Number.isFinite(Number(value))) refuse(`${value}`, "Use null instead");
  if (value === null && tagOf(this[key]) === "Date") refuse("an invalid Date", "Use null instead");
  if (value && typeof value === "object" && isOpaque(value)) {
    const name = value.constructor?.name || tag;
    refuse(`an instance of ${name}`, "Return its content as a string, an array or a plain object");
  }
  return value;
}

/**
 * Throws a `TypeError` if the result is circular, or has a part that JSON would lose.
 * @param {string} what Starts a message. @param {unknown} result @param {boolean} isTyped
 * @param {"result" | "step"} kind
 */
function packResult(what, result, isTyped, kind = "result") {
  try {
    const packed = pack(result ?? null, isTyped, kind);
    if (isJson(packed.value)) return packed;
    return { ...packed, value: JSON.parse(JSON.stringify(packed.value, refuseLoss) ?? "null") };
  } catch (cause) {
    throw new TypeError(`${what} is not JSON. ${Object(cause).message}`, { cause });
  }
}

module.exports = { packResult };
