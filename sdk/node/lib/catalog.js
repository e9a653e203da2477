// The task functions that an application offers, for `bessemer deploy` and for `serve`.

const { relative } = require("node:path");
const { fileURLToPath } = require("node:url");
const { describeArguments } = require("./arguments.js");
const { DEFINITION } = require("./runtime/modules.cjs");

/** @typedef {{ file: string, line: number }} Location */
/**
 * @typedef {object} Entry
 * @property {string} name
 * @property {Function} task What `task` has returned.
 * @property {Location} [at]
 * @property {import("./definitions.js").Settings} settings They include the SDK's defaults.
 * @property {Record<string, string>} hooks The settings `on_failure` and `on_cancel`.
 * @property {object} [arguments]
 */

const RETRY_DELAY_MAX_MS_DEFAULT = 600_000;

/** @param {Location} at */
const placeOf = ({ file, line }) => `${file}:${line}`;

/** The first place in a stack trace that is in the application. @returns {Location | undefined} */
function locate(stack = "") {
  for (const [, place, line] of stack.matchAll(
    /(?:^|[( ])((?:file:)?\/.*?):(\d+)(?::\d+\)?)?$/gm,
  )) {
    const path = place.startsWith("file:") ? fileURLToPath(place) : place;
    const file = relative(".", path);
    if (!path.startsWith(__dirname) && !/^\.\.\/|node_modules\//.test(file)) {
      return { file, line: Number(line) };
    }
  }
}

class Catalog {
  /** The entries by name, in the order in which they were added. @type {Map<string, Entry>} */
  entries = new Map();

  /**
   * Adds a task and its hooks, and returns their entries, or none if it was added before. It throws
   * if another task has its name.
   * @param {Function} task
   * @param {Location} [fallback] The task's place, if its stack trace shows none.
   * @returns {Entry[]}
   */
  add(task, fallback) {
    /** @type {import("./definitions.js").Definition} */
    const definition = Reflect.get(task, DEFINITION);
    const { name, settings: given, origin } = definition;
    const other = this.entries.get(name);
    if (other?.task === task) return [];
    const at = locate(origin.stack) ?? fallback;
    if (other) {
      const first = other.at ? `The task at ${placeOf(other.at)}` : "Another task";
      const message = `${first} is also named ${name}. Rename one.`;
      throw new TypeError(at ? `${placeOf(at)}: ${message}` : message);
    }
    const backsOff = given.retries && given.retryDelayMs === undefined;
    const settings = backsOff ? { retryDelayMaxMs: RETRY_DELAY_MAX_MS_DEFAULT, ...given } : given;
    const kinds = Object.keys(definition.hooks);
    const hooks = Object.fromEntries(kinds.map((kind) => [kind, `code:${name}.${kind}`]));
    /** @type {Entry} */
    const entry = { name, task, at, settings, hooks, arguments: describeArguments(definition) };
    this.entries.set(name, entry);
    return [entry, ...Object.values(definition.hooks).flatMap((hook) => this.add(hook, fallback))];
  }

  /** A function's own name takes precedence over the alias of another. @param {string} name */
  find(name) {
    const { entries } = this;
    return (
      entries.get(name) ?? [...entries.values()].find((one) => one.settings.aliases?.includes(name))
    );
  }
}

module.exports = { Catalog, locate, placeOf };
