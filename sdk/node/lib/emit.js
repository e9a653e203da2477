// `current().emit`: checks an item, and gives it to the writer of its attempt.
// Invariant: an item enters only the stream of the attempt in whose context `current` was called.
// Unlike a step, it never falls back to the attempt that has the process to itself, because the
// reader of that stream may be another customer.

const { attemptVariables, hasEnded, isInTask } = require("./context.js");
const { StepError } = require("./errors.js");
const { journals, runningStep } = require("./journal.js");
const { packResult } = require("./results.js");
const { existingWriter, writerOf } = require("./stream-writer.js");

/** @import { Variables } from "./context.js" */

const ITEM_BYTES_MAX = 65_536;
/** An interrupted task has 2 seconds before its process is stopped. */
const INTERRUPTED_FLUSH_MS_MAX = 1000;
const REMEDY =
  "Await the code that emits. For a callback of a shared connection or queue, get emit from " +
  "current() at the start of the function.";

/** The ended attempts whose late items have been reported. @type {WeakSet<Variables>} */
const warned = new WeakSet();

/** @param {unknown} value */
function encode(value) {
  if (typeof value === "function" || typeof value === "symbol") {
    throw new TypeError(`The emitted value is a ${typeof value}, which is not JSON.`);
  }
  const text = JSON.stringify(packResult("The emitted value", value, false).value);
  const bytes = Buffer.byteLength(text);
  if (bytes <= ITEM_BYTES_MAX) return text;
  throw new TypeError(
    `The emitted value has ${bytes} bytes of JSON, and the limit is ${ITEM_BYTES_MAX}. Emit it in parts.`,
  );
}

/** @returns {(value: unknown) => void} */
function boundEmit() {
  const [variables, boundStep] = [attemptVariables(), runningStep()];
  return (given) => {
    const value = encode(given);
    if (!variables) {
      if (isInTask()) throw new StepError(`emit is outside the context of a task. ${REMEDY}`);
      return;
    }
    journals.get(variables)?.refuseInBatch("emit");
    if (hasEnded(variables)) {
      if (warned.has(variables)) return;
      warned.add(variables);
      const task = variables.TASK_ID;
      console.warn(`[bessemer] Task ${task} has ended, so its further items are lost. ${REMEDY}`);
    } else if (variables.BESSEMER_TOKEN || variables.BESSEMER_EAGER) {
      // A callback with another task's context belongs to the step that has called `current`.
      const step = attemptVariables() === variables ? runningStep() : boundStep;
      writerOf(variables).add({ value, step: step?.name });
    }
  };
}

/**
 * Stores the attempt's last items, which the cluster would refuse after its outcome.
 * @param {Variables} variables @param {AbortSignal} [signal] For a timeout or a cancellation.
 */
async function finishStream(variables, signal) {
  const writer = existingWriter(variables);
  if (!writer) return;
  const giveUpSoon = () => writer.flush(INTERRUPTED_FLUSH_MS_MAX).then(() => writer.close());
  if (signal?.aborted) giveUpSoon();
  signal?.addEventListener("abort", giveUpSoon);
  await writer.flush();
  signal?.removeEventListener("abort", giveUpSoon);
  writer.close();
}

module.exports = { boundEmit, finishStream };
