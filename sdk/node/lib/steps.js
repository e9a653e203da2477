// Durable steps and waits.
// Invariant: a step returns its decoded stored value, so that every attempt sees the same.

const { AsyncResource } = require("node:async_hooks");
const { randomUUID } = require("node:crypto");
const { checkWayIn, collect } = require("./calls.js");
const { readChildren, submitChildren } = require("./children.js");
const { isPacked, unpack } = require("./codec.js");
const {
  attemptVariables,
  completed,
  isInTask,
  isSuperseded,
  owningAttempt,
  withAttempt,
} = require("./context.js");
const { GroupFailed, StepError, TaskFailed, WaitTimeout } = require("./errors.js");
const { currentJournal, inStep, runningStep } = require("./journal.js");
const { decodeField, isJson } = require("./json.js");
const { DELAY, FLAG, FUNCTION, check, expect } = require("./options.js");
const { watchRaces } = require("./races.js");
const { packResult } = require("./results.js");

/** @import * as api from "./api.js" */
/** @import { Journal } from "./journal.js" */
/** @import { Race } from "./races.js" */

const NAME_BYTES_MAX = 255;
const VALUE_BYTES_MAX = 2 ** 20;
const WAIT_MS_MAX = 366 * 86_400_000;
/** The function that starts each kind of row. */
const CALLS = { step: "step", sleep: "sleep", signal: "waitSignal", tasks: "waitTasks" };

/**
 * Checks that a step or wait may start here. Undefined outside a task.
 * @param {string} name @param {keyof typeof CALLS} kind
 */
function journalFor(name, kind) {
  const isText = typeof name === "string" && /^\P{Surrogate}+$/u.test(name);
  if (!isText || Buffer.byteLength(name) > NAME_BYTES_MAX) {
    throw new StepError(`A step's name must be text of 1 to ${NAME_BYTES_MAX} bytes.`);
  }
  if (/\p{Control}/u.test(name)) {
    throw new StepError(`The name ${JSON.stringify(name)} has a control character. Remove it.`);
  }
  const outer = runningStep();
  if (outer) throw new StepError(`${name} is inside the step ${outer.name}. Move it out.`);
  const journal = currentJournal();
  if (!journal && isInTask()) {
    throw new StepError(`${name} is outside a task function. Define the handler with task().`);
  }
  journal?.refuseInBatch(`${CALLS[kind]}(${JSON.stringify(name)})`);
  return journal;
}

/** For checks that a retry would fail too. @type {<T>(validate: () => T) => T} */
function orStepError(validate) {
  try {
    return validate();
  } catch (error) {
    throw new StepError(/** @type {Error} */ (error).message);
  }
}

/** @type {(name: string, result: unknown, isTyped: boolean) => string} */
function encode(name, result, isTyped) {
  const what = `The result of step ${name}`;
  const text = orStepError(() => {
    // Only the function itself reads a step, so a Date or a Set survives with either codec.
    const packed = packResult(what, result, isTyped || !isJson(result), "step");
    return JSON.stringify(
      packed.types.length > 0 || isPacked(packed.value) ? packed : packed.value,
    );
  });
  if (Buffer.byteLength(text) <= VALUE_BYTES_MAX) return text;
  throw new StepError(
    `${what} has more than ${VALUE_BYTES_MAX} bytes. Store it elsewhere, and return its address.`,
  );
}

/** @type {(name: string, run: Function, ...args: unknown[]) => Promise<any>} */
async function step(name, run, ...args) {
  const journal = journalFor(name, "step");
  orStepError(() => expect(`The second argument of step ${name}`, run, FUNCTION));
  /** @param {string} key */
  const call = (key) => inStep.run({ journal, name, key }, async () => run(...args));
  if (!journal) return (await call(randomUUID().replaceAll("-", ""))) ?? null;
  const { value } = await journal.use(name, "step", async (row) => {
    if (row) return row;
    const started = performance.now();
    const result = await call(journal.key(name));
    const runMs = Math.max(performance.now() - started, 0);
    return journal.save(name, encode(name, result, journal.isTyped), runMs);
  });
  return unpack(decodeField(value));
}

function stepKey() {
  const running = runningStep();
  if (!running) throw new StepError("No step is running. Call stepKey in a step's function.");
  return running.key;
}

/** @param {Journal} journal @param {string} name @param {Race} race */
function refuseRace(journal, name, { combinator }) {
  if (!combinator) return;
  const error = new StepError(
    `Promise.${combinator} cannot race the wait ${name}, because the task would be suspended ` +
      "until that wait ends. Give the wait the option timeoutMs, or wait for one signal, and let " +
      "its value say which event happened.",
  );
  // `Promise.any` ignores a rejection.
  if (combinator === "any") journal.fail(error);
  throw error;
}

/**
 * @param {Race} race
 * @param {string} name
 * @param {"sleep" | "signal" | "tasks"} kind
 * @param {number} [timeout_ms]
 * @param {api.Call[]} [calls]
 * @returns {Promise<Partial<api.schemas.Step>>}
 */
async function wait(race, name, kind, timeout_ms, calls = []) {
  const journal = journalFor(name, kind);
  if (!journal) {
    throw new StepError(`Only a task can wait for ${name}. In a test, submit it in testing.eager.`);
  }
  if ((timeout_ms ?? 0) > WAIT_MS_MAX) {
    throw new StepError(`The wait ${name} is longer than 366 days. Shorten it.`);
  }
  const checkRace = () => refuseRace(journal, name, race);
  const { stored, group } = await journal.use(name, kind, async (stored) => {
    if (!stored && calls.length > 0) checkRace();
    return { stored, group: stored ? stored.group : await submitChildren(journal, name, calls) };
  });
  if (kind === "tasks" && !group) return {};
  const row =
    stored && stored.state !== "open"
      ? stored
      : await journal.wait({ name, kind, timeout_ms, group }, checkRace);
  if (row.state === "timed_out") throw new WaitTimeout(`The wait ${name} timed out.`);
  return row;
}

/** @param {Race} race @param {string} name @param {number} ms */
async function sleep(race, name, ms) {
  orStepError(() => expect("The second argument of sleep(name, ms)", ms, DELAY));
  await wait(race, name, "sleep", Math.max(0, Math.ceil(ms)));
}

/** @param {Race} race @param {string} name @param {{ timeoutMs?: number }} options */
async function waitSignal(race, name, options = {}) {
  const { timeoutMs } = orStepError(() => check("waitSignal", options, { timeoutMs: DELAY }));
  return decodeField((await wait(race, name, "signal", timeoutMs)).value);
}

/** A retry would read the same outcome. @param {Error} error */
const permanent = (error) => Object.assign(error, { bessemerRetry: false });

/**
 * @param {Race} race
 * @param {string} name
 * @param {Iterable<api.Call>} given
 * @param {{ timeoutMs?: number, returnErrors?: boolean }} options
 * @returns {Promise<any[]>}
 */
async function waitTasks(race, name, given, options = {}) {
  const { timeoutMs } = orStepError(() =>
    check("waitTasks", options, { timeoutMs: DELAY, returnErrors: FLAG }),
  );
  const { calls, client } = collect("waitTasks", given);
  if (client)
    throw new StepError(`The calls of ${name} use the task's token. Remove their client.`);
  orStepError(() => checkWayIn("Member", calls));
  const { group, children } = await wait(race, name, "tasks", timeoutMs, calls);
  if (!group) return [];
  /** @type {unknown[]} */
  const results = await readChildren(name, calls, group, children).catch((error) => {
    throw error instanceof GroupFailed ? permanent(error) : error;
  });
  const failure = results.find((result) => result instanceof TaskFailed);
  if (failure && !options.returnErrors) throw permanent(failure);
  return results;
}

const FUNCTIONS = {
  sleep: watchRaces(sleep),
  step,
  stepKey,
  waitSignal: watchRaces(waitSignal),
  waitTasks: watchRaces(waitTasks),
};

/** @param {(call: Function, args: any[]) => unknown} around @returns {typeof FUNCTIONS} */
function wrapSteps(around) {
  const wrapped = Object.entries(FUNCTIONS).map(([name, call]) => [
    name,
    (/** @type {any[]} */ ...args) => around(call, args),
  ]);
  return Object.fromEntries(wrapped);
}

/**
 * The step functions of an attempt. A callback that a shared queue or connection runs has the
 * asynchronous context of another task, so these functions return to the context of their own.
 * That also gives a step's function the right token and log.
 * @param {import("./context.js").Variables} [variables]
 */
function boundSteps(variables) {
  if (!variables) return FUNCTIONS;
  const context = new AsyncResource("bessemer.attempt");
  return wrapSteps((call, args) =>
    // In the right attempt, the caller's context is kept, because it may hold a span or a step.
    attemptVariables() === variables
      ? call(...args)
      : context.runInAsyncScope(() => withAttempt(variables, () => call(...args))),
  );
}

/** The package's exports, which look for their attempt at each call. */
const exportedSteps = wrapSteps((call, args) => {
  const variables = owningAttempt();
  if (!variables) return call(...args);
  if (call !== stepKey && isSuperseded(variables)) {
    const why =
      `${args[0]} is called in the context of task ${variables.TASK_ID}, which has ended. ` +
      "In a callback of a shared connection or queue, use the step functions from current().";
    if (completed.has(variables)) return Promise.reject(new StepError(why));
    // An error would run the catch blocks of a function that has failed or is suspended.
    console.warn(`[bessemer] The step does not run. ${why}`);
  }
  return withAttempt(variables, () => call(...args));
});

module.exports = { boundSteps, ...exportedSteps };
