// The variables of the running attempt, including its token.
// Invariant: a timer or promise that outlives its attempt never sees those of a later one.

const { AsyncLocalStorage } = require("node:async_hooks");

/** @typedef {Record<string, string | undefined>} Variables */

/** @type {AsyncLocalStorage<Variables>} */
const storage = new AsyncLocalStorage();

/** A warm instance's environment changes with each task, so only other workers may use theirs. */
function attemptVariables() {
  const { env } = process;
  return storage.getStore() ?? (env.TASK_ATTEMPT && !env.AWS_LAMBDA_RUNTIME_API ? env : undefined);
}

/** @type {<T>(variables: Variables, run: () => T) => T} */
const withAttempt = (variables, run) => storage.run(variables, run);

module.exports = { attemptVariables, withAttempt };
