// The typed codec: `{"$bessemer": "typed", "value": JSON, "types": [[PATH, NAME], ...]}`.
// Invariant: only the paths in `types` are converted, inner ones first, so no user data is taken
// for a marker. The Python SDK's _codec.py has the same format.

const { isDate, isMap, isSet, isUint8Array } = require("node:util").types;
const { FUNCTION, NAME, expect } = require("./options.js");

/** @typedef {[path: (string | number)[], name: string]} Entry */
/** @typedef {"argument" | "result" | "step"} Kind */
/** @typedef {{ encode(value: any): unknown, decode(value: any): unknown }} Conversion */

const DEPTH_MAX = 100;
/** Python's types that JavaScript has no class for. */
const TEXT_TYPES = [
  "date",
  "uuid",
  "decimal",
  "iso-duration",
  "iso-time",
  "iana-zone",
  "utc-offset",
];

/**
 * JavaScript's types that Python lacks. Only a step has them, because only its function reads it.
 * @type {Map<string, Conversion & { is(value: unknown): boolean }>}
 */
const STEP_TYPES = new Map(
  Object.entries({
    "js-set": { is: isSet, encode: Array.from, decode: (/** @type {any} */ all) => new Set(all) },
    "js-map": { is: isMap, encode: Array.from, decode: (/** @type {any} */ all) => new Map(all) },
    "js-bigint": {
      is: (/** @type {unknown} */ value) => typeof value === "bigint",
      encode: String,
      decode: BigInt,
    },
    "js-number": {
      is: (/** @type {unknown} */ value) => typeof value === "number" && !Number.isFinite(value),
      encode: String,
      decode: Number,
    },
  }),
);

class TypedValue {
  /** @param {string} type @param {string} value */
  constructor(type, value) {
    this.type = expect("The type of a TypedValue", type, [
      `date, uuid or decimal, or one of ${TEXT_TYPES.slice(3).join(", ")}`,
      (name) => TEXT_TYPES.includes(name),
    ]);
    this.value = expect("The value of a TypedValue", value, NAME);
  }

  toString() {
    return this.value;
  }
}

/** @type {Map<string, Conversion & { type: Function }>} */
const registered = new Map();

/** @type {(type: Function, name: string, conversion: Conversion) => void} */
function registerType(type, name, conversion) {
  expect("The name of a type", name, NAME);
  expect(`The class of ${name}`, type, FUNCTION);
  const encode = expect(`encode of ${name}`, conversion?.encode, FUNCTION);
  const decode = expect(`decode of ${name}`, conversion?.decode, FUNCTION);
  if (type === Object || type === Array) {
    throw new TypeError(`${type.name} is built in. Register a class of your own.`);
  }
  const other = registered.get(name)?.type ?? type;
  if (other.name !== type.name) {
    throw new TypeError(`The name ${name} is taken by ${other.name}. Choose another.`);
  }
  registered.set(name, { type, encode, decode });
}

/** @type {(value: any, kind: Kind) => [name: string, encoded: unknown] | undefined} */
function convert(value, kind) {
  for (let at = Object.getPrototypeOf(value); at; at = Object.getPrototypeOf(at)) {
    for (const [name, { type, encode }] of registered) {
      if (type.prototype === at) return [name, encode(value)];
    }
  }
  if (value instanceof TypedValue) return [value.type, value.value];
  // An invalid date is then refused as NaN.
  if (isDate(value)) return ["datetime", value.toJSON() ?? Number.NaN];
  if (isUint8Array(value)) return ["bytes", Buffer.from(value).toString("base64")];
  if (kind !== "step") return undefined;
  for (const [name, { is, encode }] of STEP_TYPES) if (is(value)) return [name, encode(value)];
}

/** @type {(name: string, value: any) => unknown} */
function restore(name, value) {
  const conversion = registered.get(name) ?? STEP_TYPES.get(name);
  if (conversion) return conversion.decode(value);
  if (name === "datetime") return new Date(/T.*[Z+-]/.test(value) ? value : `${value}Z`);
  if (name === "bytes") return Buffer.from(value, "base64");
  if (TEXT_TYPES.includes(name)) return new TypedValue(name, value);
  throw new TypeError(`The type ${name} is unknown here. Call registerType.`);
}

/**
 * Appends to `types`. In an argument, it leaves an unknown class in place, for `expectJson` to
 * name. In a result, it reads such a class as `JSON.stringify` does.
 * @type {(value: any, path: Entry[0], into: { types: Entry[], kind: Kind }, depth: number) => any}
 */
function flatten(value, path, into, depth) {
  if (value === null || value === undefined) return value;
  if (depth > DEPTH_MAX) {
    throw new TypeError(`A value is circular, or nested more than ${DEPTH_MAX} levels deep.`);
  }
  const isResult = into.kind !== "argument";
  // `packResult` refuses it.
  if (isResult && isDate(value) && Number.isNaN(value.getTime())) return value;
  const converted = convert(value, into.kind);
  if (converted) {
    const flat = flatten(converted[1] ?? null, path, into, depth + 1);
    into.types.push([path, converted[0]]);
    return flat;
  }
  const shown = isResult && typeof value.toJSON === "function" ? value.toJSON() : value;
  if (shown === null || typeof shown !== "object") return shown;
  /** @type {(item: unknown, key: string | number) => unknown} */
  const inner = (item, key) => flatten(item, [...path, key], into, depth + 1);
  if (Array.isArray(shown)) return shown.map(inner);
  const prototype = Object.getPrototypeOf(shown);
  const isOpen = isResult && Object.prototype.toString.call(shown) === "[object Object]";
  const entries = Object.entries(shown);
  // An instance without properties stays too, because its content may be private.
  const isInstance = prototype && Object.getPrototypeOf(prototype);
  if (isInstance && !(isOpen && entries.length > 0)) return shown;
  return Object.fromEntries(entries.map(([key, item]) => [key, inner(item, key)]));
}

/** @param {any} value @param {boolean} isTyped @param {Kind} kind */
function pack(value, isTyped, kind = "argument") {
  /** @type {Entry[]} */
  const types = [];
  const flat = isTyped ? flatten(value, [], { types, kind }, 0) : value;
  return { $bessemer: "typed", value: flat, types };
}

/** @param {any} value */
const isPacked = (value) => value?.$bessemer === "typed";

/** Converts in place. Anything that is not packed is returned unchanged. @param {any} packed */
function unpack(packed) {
  if (!isPacked(packed)) return packed;
  for (const [path, name] of packed.types) {
    let [parent, key] = [packed, "value"];
    for (const step of path) {
      [parent, key] = [parent[key], step];
      // An inherited key could reach a prototype.
      if (!Object.hasOwn(parent, key)) throw new TypeError(`A typed value has no part ${key}.`);
    }
    parent[key] = restore(name, parent[key]);
  }
  return packed.value;
}

module.exports = { TypedValue, isPacked, pack, registerType, unpack };
