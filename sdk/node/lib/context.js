// The variables of the running attempt, including its token.
// A callback keeps the asynchronous context of the attempt that opened its connection or started
// its timer, so the context may name an attempt that has ended.
// Invariant: code in the context of a running attempt never acts for another attempt.

const { AsyncLocalStorage } = require("node:async_hooks");

/** @typedef {Record<string, string | undefined>} Variables */

/** @type {AsyncLocalStorage<Variables | undefined>} */
const storage = new AsyncLocalStorage();
/** For `current().signal`. @type {WeakMap<Variables, AbortSignal | undefined>} */
const signals = new WeakMap();
/** What the loader or `serve` knows of an attempt. @type {WeakMap<Variables, Host | undefined>} */
const hosts = new WeakMap();
/** The attempts that have ended. @type {WeakSet<Variables>} */
const ended = new WeakSet();
/**
 * The attempts whose function has returned with no step in flight. After any other end, branches
 * of the function may still run, and their steps must not enter the journal of another task.
 * @type {WeakSet<Variables>}
 */
const completed = new WeakSet();
/** @type {Set<Variables>} */
const running = new Set();

/** @import { Host } from "./runtime/session.cjs" */

/** `isOn` is true while `serve` is attached to a worker that did not start this process. */
const attachment = { isOn: false };

const isAttached = () => attachment.isOn;
const isWorker = () => process.env.BESSEMER_WORKER === "1" || isAttached();

/** A warm instance's environment changes with each task, so only other workers may use theirs. */
function attemptVariables() {
  const { env } = process;
  return (
    storage.getStore() ??
    (env.TASK_ATTEMPT && !env.AWS_LAMBDA_RUNTIME_API && !isWorker() ? env : undefined)
  );
}

/** The attempt that has the process to itself, if there is one. */
function soleAttempt() {
  const [first] = running;
  return first && hosts.get(first)?.isAlone ? first : undefined;
}

/** The attempt whose token and trace a request has. Without one, a worker uses its own token. */
function requestingAttempt() {
  const own = attemptVariables();
  if (own && !ended.has(own)) return own;
  return isWorker() ? own && soleAttempt() : (soleAttempt() ?? own);
}

/** The attempt that `current` describes, and that gets the steps of the calling code. */
function owningAttempt() {
  const own = attemptVariables();
  return own && !completed.has(own) ? own : (soleAttempt() ?? own);
}

/** @param {Variables} variables */
const hasEnded = (variables) => ended.has(variables);

/** Whether the attempt has ended while another one is running. @param {Variables} variables */
const isSuperseded = (variables) => ended.has(variables) && running.size > 0;

/** The second variable marks a warm instance, also between its tasks. */
const isInTask = () =>
  Boolean(process.env.TASK_ATTEMPT) ||
  process.env.AWS_LAMBDA_LOG_GROUP_NAME === "bessemer" ||
  isWorker();

/** @type {<T>(variables: Variables | undefined, run: () => T) => T} */
const withAttempt = (variables, run) => storage.run(variables, run);

/** Runs an attempt from start to end. @type {<T>(variables: Variables, run: () => Promise<T>) => Promise<T>} */
async function runAttempt(variables, run) {
  running.add(variables);
  try {
    return await withAttempt(variables, run);
  } finally {
    running.delete(variables);
    ended.add(variables);
  }
}

module.exports = {
  attachment,
  attemptVariables,
  completed,
  hasEnded,
  hosts,
  isAttached,
  isInTask,
  isSuperseded,
  isWorker,
  owningAttempt,
  requestingAttempt,
  runAttempt,
  signals,
  withAttempt,
};
