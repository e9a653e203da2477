// The items of a function that has the setting `batch`: their values, and their outcomes.
// Invariant: each item has one outcome, at its own position, and an item that fails alone changes
// no other outcome.

const { isNativeError } = require("node:util").types;
const { counted } = require("./arguments.js");
const { PermanentError, unfit } = require("./errors.js");
const { report } = require("./runtime/bodies.cjs");

/** @import { Variables } from "./context.js" */
/**
 * @typedef {object} Item
 * @property {Variables} variables Its own, never those of the call.
 * @property {() => unknown[] | Promise<unknown[]>} decode Returns its arguments.
 */
/** @typedef {{ result: unknown } | { error: unknown }} Outcome */

/** Jest runs tests in a realm with another `Error`. @type {(value: unknown) => boolean} */
const isError = (value) => value instanceof Error || isNativeError(value);

/** @type {(name: string, count: number) => string} */
const notOneItem = (name, count) =>
  `${name} has the setting batch, so each of its tasks takes one item, not ${counted(count, "argument")}. ` +
  "Pass one value, such as an object.";

/** @type {(name: string, item: Item) => Promise<{ value: unknown } | { error: unknown }>} */
async function decodeItem(name, item) {
  try {
    const args = await item.decode();
    if (args.length === 1) return { value: args[0] };
    return { error: unfit(notOneItem(name, args.length)) };
  } catch (error) {
    return { error };
  }
}

/**
 * Returns one entry for each item, or throws the error that fails them all.
 * @type {(name: string, returned: unknown, count: number) => unknown[]}
 */
function entriesOf(name, returned, count) {
  if (returned === null) return Array(count).fill(null);
  if (Array.isArray(returned) && returned.length === count) return Array.from(returned);
  const what = Array.isArray(returned)
    ? counted(returned.length, "result")
    : `1 value that is not an array`;
  throw new PermanentError(
    `${name} got ${counted(count, "item")}, and returned ${what}. Return an array with one ` +
      "result or Error for each item, or return nothing.",
  );
}

/**
 * Calls `run` once with the items that can be decoded, unless there are none.
 * @param {string} name
 * @param {Item[]} items
 * @param {(values: unknown[], owners: Variables[]) => Promise<unknown[]>} run Resolves to a result
 *   or an error for each value.
 * @returns {Promise<Outcome[]>}
 */
async function runItems(name, items, run) {
  /** @type {Outcome[]} */
  const outcomes = [];
  const [values, positions] = [/** @type {unknown[]} */ ([]), /** @type {number[]} */ ([])];
  for (const [index, item] of items.entries()) {
    const decoded = await decodeItem(name, item);
    if ("error" in decoded) outcomes[index] = decoded;
    else {
      values.push(decoded.value);
      positions.push(index);
    }
  }
  if (values.length === 0) return outcomes;
  const owners = positions.map((index) => items[index].variables);
  /** @type {Outcome[]} */
  const ran = await run(values, owners).then(
    (entries) => entries.map((entry) => (isError(entry) ? { error: entry } : { result: entry })),
    (error) => {
      if (positions.length === items.length) throw error;
      // The items that the function never saw keep their own errors.
      return positions.map(() => ({ error }));
    },
  );
  for (const [index, position] of positions.entries()) outcomes[position] = ran[index];
  return outcomes;
}

/** @param {Outcome} outcome */
function unwrap(outcome) {
  if ("error" in outcome) throw outcome.error;
  return outcome.result;
}

/**
 * The response to a batch event. It logs each error once, with the tasks that it fails.
 * @param {Outcome[]} outcomes @param {string[]} ids
 */
function responseOf(outcomes, ids) {
  /** @type {Map<unknown, string[]>} */
  const failed = new Map();
  for (const [index, outcome] of outcomes.entries()) {
    if (!("error" in outcome)) continue;
    failed.set(outcome.error, [...(failed.get(outcome.error) ?? []), ids[index]]);
  }
  const reports = new Map();
  for (const [error, tasks] of failed) {
    console.error(`${tasks.length === 1 ? "Task" : "Tasks"} ${tasks.join(", ")} of this batch:`);
    reports.set(error, JSON.parse(report(error)));
  }
  return outcomes.map((one) => ("error" in one ? { error: reports.get(one.error) } : one));
}

module.exports = { entriesOf, isError, notOneItem, responseOf, runItems, unwrap };
