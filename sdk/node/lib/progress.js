// Reports a task's progress. Invariant: a report never fails the task that makes it.

const { send } = require("./client.js");
const { masked } = require("./masking.js");
const operations = require("./operations.js");
const { existingWriter } = require("./stream-writer.js");

/** @import { Variables } from "./context.js" */

const MESSAGE_BYTES_MAX = 1024;
const TIMEOUT_MS = 10_000;

/** Ends between characters, and replaces lone surrogates. @param {string} text */
function truncate(text) {
  const bytes = new Uint8Array(MESSAGE_BYTES_MAX);
  const { written } = new TextEncoder().encodeInto(text, bytes);
  return new TextDecoder().decode(bytes.subarray(0, written));
}

/** @type {(variables: Variables, percent: number, message?: string) => Promise<void>} */
async function reportProgress(variables, percent, message) {
  try {
    // In the job's stream, the report follows the items that were emitted before it.
    await existingWriter(variables)?.flush(TIMEOUT_MS);
    const request = operations.setProgress(`${variables.TASK_ID}`, {
      percent: Math.min(100, Math.max(0, Math.floor(Number(percent)) || 0)),
      // A secret that the limit cuts could not be recognized afterwards.
      message: truncate(await masked(String(message ?? ""))),
    });
    await send(undefined, request, { timeoutMs: TIMEOUT_MS });
  } catch (error) {
    console.warn(`Cannot report progress: ${error}`);
  }
}

module.exports = { reportProgress };
