// Changes to a schedule that wait until the worker has registered the schedule's function.
// A worker imports the application before it can register its functions, so a schedule that is set
// at import may name a function that the cluster does not have yet.

const { setTimeout } = require("node:timers/promises");
const { attemptVariables, isWorker } = require("./context.js");
const { findDefinition } = require("./definitions.js");
const { Unavailable, isRejected } = require("./errors.js");

/** @typedef {() => Promise<unknown>} Change */

const WAIT_MS_MAX = 300_000;
const POLL_MS_MIN = 50;
const POLL_MS_MAX = 1000;
/** By the schedule's name, in the order of the calls. @type {Map<string, Change[]>} */
const waiting = new Map();

/** @param {string} code */
const willRegister = (code) =>
  (isWorker() || Boolean(process.env.BESSEMER_ATTACH)) &&
  findDefinition(code) &&
  !attemptVariables();

/** @param {Change} change @param {number} deadline */
async function repeat(change, deadline) {
  for (let pauseMs = POLL_MS_MIN; ; pauseMs = Math.min(2 * pauseMs, POLL_MS_MAX)) {
    try {
      return await change();
    } catch (error) {
      const mayRegister = isRejected(error, "CodeMissing") && performance.now() <= deadline;
      if (!mayRegister && !(error instanceof Unavailable)) throw error;
    }
    await setTimeout(pauseMs, undefined, { ref: false });
  }
}

/** @param {string} name @param {Change[]} changes */
async function applyAll(name, changes) {
  const deadline = performance.now() + WAIT_MS_MAX;
  // The loop also visits the changes that are queued meanwhile.
  for (const change of changes) {
    await repeat(change, deadline).catch((error) => {
      console.error(`Cannot change the schedule ${name}: ${error.message}`);
    });
  }
  waiting.delete(name);
}

/**
 * Applies the change, unless it must wait for the function `code` or for an earlier change.
 * @param {string} name
 * @param {Change} change
 */
async function apply(name, change, code = "") {
  if (!waiting.has(name) || attemptVariables()) {
    try {
      await change();
      return;
    } catch (error) {
      if (!(isRejected(error, "CodeMissing") && willRegister(code))) throw error;
    }
  }
  const changes = waiting.get(name) ?? [];
  waiting.set(name, changes);
  // After `describe`, the worker's processes import the application again, and repeat the calls.
  if (changes.push(change) === 1 && !process.env.BESSEMER_DESCRIBING) applyAll(name, changes);
}

module.exports = { apply };
