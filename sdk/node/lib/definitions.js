// The task functions that this process has defined, by name.

/** @import * as api from "./api.js" */
/** @typedef {api.TaskSettings | api.BatchSettings} Settings */
/** @typedef {"on_failure" | "on_cancel"} HookKind */
/**
 * @typedef {object} Definition
 * @property {string} name
 * @property {Function} run
 * @property {Settings} settings
 * @property {Error} origin
 * @property {boolean} needsArgument
 * @property {(string | undefined)[]} parameters Their names, for error messages.
 * @property {readonly api.Schema[]} [schemas] The setting `args`.
 * @property {Partial<Record<HookKind, Function>>} hooks The tasks of `onFailure` and `onCancel`.
 * @property {Definition} [job] The function whose hook this is.
 */

/**
 * Of two functions with one name, it has the one that was last defined or used.
 * @type {Map<string, Definition>}
 */
const defined = new Map();

/**
 * By the `prepare` of a function: what prepares its call as a group's callback.
 * @type {WeakMap<Function, (...args: unknown[]) => api.Call>}
 */
const callbackPreparers = new WeakMap();

/** A function's own name takes precedence over the alias of another. @param {string} name */
const findDefinition = (name) =>
  defined.get(name) ?? [...defined.values()].find((one) => one.settings.aliases?.includes(name));

module.exports = { callbackPreparers, defined, findDefinition };
