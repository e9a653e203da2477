// The default name of a group that a task submits.
// Invariant: a second run of the task derives the same names, and no two of its groups share one.

const { createHash } = require("node:crypto");
const { send } = require("./client.js");
const { isRejected } = require("./errors.js");
const { journals, runningStep } = require("./journal.js");
const operations = require("./operations.js");

/** @import * as api from "./api.js" */
/** @import { Variables } from "./context.js" */

/** The names that each attempt has taken. @type {WeakMap<Variables, Set<string>>} */
const takenNames = new WeakMap();

/** @type {(text: string, digits: number) => string} */
const digest = (text, digits) => createHash("sha256").update(text).digest("hex").slice(0, digits);

/** @param {unknown} content */
const contentHash = (content) => digest(JSON.stringify(content), 24);

/**
 * Whether a saved step, which this attempt has skipped, may have submitted the group.
 * @param {Variables} attempt @param {string} name @param {api.Client} [client]
 */
async function isFromSkippedStep(attempt, name, client) {
  const skippedAtMs = journals.get(attempt)?.skippedAtMs;
  if (!skippedAtMs) return false;
  try {
    return (await send(client, operations.getTaskGroup(name))).created_at_ms <= skippedAtMs;
  } catch (error) {
    if (!isRejected(error, "TaskGroupMissing")) throw error;
    return false;
  }
}

/**
 * Runs `work` with the first free name for this content. A failure frees the name, so that a
 * repeated submit completes the same group.
 * @template T
 * @param {Variables} attempt @param {unknown} content @param {api.Client | undefined} client
 * @param {(name: string) => Promise<T>} work
 */
async function withDerivedName(attempt, content, client, work) {
  const taken = takenNames.get(attempt) ?? new Set();
  takenNames.set(attempt, taken);
  let stem = `${attempt.TASK_ORIGINAL_ID ?? attempt.TASK_ID}-${contentHash(content)}`;
  const step = runningStep()?.name;
  // A replay skips saved steps, so counting alone would give this step the group of another.
  if (step && ((await isFromSkippedStep(attempt, `${stem}-1`, client)) || taken.has(`${stem}-1`))) {
    stem += `-${digest(step, 8)}`;
  }
  let count = 1;
  while (taken.has(`${stem}-${count}`)) count += 1;
  const name = `${stem}-${count}`;
  taken.add(name);
  try {
    return await work(name);
  } catch (error) {
    taken.delete(name);
    throw error;
  }
}

module.exports = { contentHash, withDerivedName };
