// Defines task functions, and submits calls of them.

const { sendInBatches } = require("./batches.js");
const { CLIENT, send } = require("./client.js");
const { TaskHandle, invoke, submission } = require("./handles.js");
const { encodeArguments, parameterNames } = require("./json.js");
const operations = require("./operations.js");
const {
  DURATION,
  FLAG,
  FUNCTION,
  HEADER,
  ITERABLE,
  NAME,
  PRIORITY,
  TEXT,
  check,
  expect,
} = require("./options.js");
const { SETTINGS } = require("./settings.js");
const { handleEvent, isLambdaContext } = require("./worker.js");

/** @import * as api from "./api.js" */
/**
 * @typedef {{ name: string, settings: api.TaskSettings, origin: Error, needsArgument: boolean }}
 *   Definition
 */

/** The property of a task function that `describe` reads, also from another copy of the SDK. */
const DEFINITION = Symbol.for("bessemer.definition");

const REQUEST_OPTIONS = { idempotencyKey: HEADER, client: CLIENT };
const SUBMIT_OPTIONS = {
  key: TEXT,
  delayMs: DURATION,
  unique: NAME,
  replace: FLAG,
  delayMaxMs: DURATION,
  priority: PRIORITY,
  pool: NAME,
  timeoutMs: DURATION,
  label: TEXT,
  member: NAME,
  ...REQUEST_OPTIONS,
};
/** The options that InvokeCode lacks. */
const NOT_INVOCABLE = ["delayMs", "unique", "replace", "delayMaxMs", "member"];

class Call {
  /** @param {string} code @param {string} payload @param {api.SubmitOptions} options */
  constructor(code, payload, options) {
    const { key, unique, replace, priority, pool, label } = options;
    this.options = options;
    /** @type {api.schemas.NewTask} */
    this.task = {
      code,
      payload,
      key,
      unique,
      replace,
      priority,
      pool,
      label,
      delay_ms: options.delayMs,
      delay_max_ms: options.delayMaxMs,
      timeout_ms: options.timeoutMs,
    };
  }

  /** @returns {api.Submission<TaskHandle, unknown>} */
  submit() {
    return submission(async () => (await submitTasks([this], this.options))[0]);
  }

  /** @param {api.WaitOptions} [options] */
  invoke(options) {
    const needsSubmit = NOT_INVOCABLE.some((name) => name in this.options);
    return needsSubmit ? this.submit().result(options) : invoke(this, options);
  }
}

/** @type {(calls: api.Call[], options: api.RequestOptions) => Promise<TaskHandle[]>} */
async function submitTasks(calls, { client, idempotencyKey }) {
  if (calls.some((call) => call.options.member)) {
    throw new TypeError("Option member applies only in a group. Use unique or idempotencyKey.");
  }
  /** @type {api.schemas.SubmitTasksResponse[]} */
  const responses = await sendInBatches(
    calls.map((call) => call.task),
    (tasks, options) => send(client, operations.submitTasks({ tasks }), options),
    idempotencyKey,
  );
  return responses.flatMap(({ ids, existed }) =>
    ids.map((id, index) =>
      Object.assign(new TaskHandle(id, { client }), { existed: existed?.[index] ?? false }),
    ),
  );
}

/**
 * Checks calls that are sent together, and finds their client.
 * @param {string} owner @param {Iterable<api.Call>} given @param {api.Client} [chosen]
 */
function collect(owner, given, chosen) {
  const calls = [...expect(`The calls of ${owner}`, given, ITERABLE)];
  const client = chosen ?? calls[0]?.options?.client;
  for (const call of calls) {
    expect(`Each call of ${owner}`, call, [
      "the result of prepare()",
      (one) => one instanceof Call,
    ]);
    if (call.options.idempotencyKey) {
      throw new TypeError(`A call of ${owner} cannot have an idempotencyKey of its own.`);
    }
    if ((call.options.client ?? chosen) !== client) {
      throw new TypeError(`All calls of ${owner} must use the same client.`);
    }
  }
  return { calls, client };
}

/** @param {Iterable<api.Call>} given @param {api.RequestOptions} options */
async function submitAll(given, options = {}) {
  check("submitAll", options, REQUEST_OPTIONS);
  const { calls, client } = collect("submitAll", given, options.client);
  return submitTasks(calls, { ...options, client });
}

/**
 * @param {string} name
 * @param {(string | undefined)[]} parameters
 * @param {api.SubmitOptions} options
 * @returns {api.RemoteTask<any[], any>}
 */
function reference(name, parameters, options = {}) {
  expect("A task's name", name, NAME);
  /** @param {unknown[]} args */
  const prepare = (...args) => new Call(name, encodeArguments(name, parameters, args), options);
  return {
    name,
    prepare,
    invoke: async (...args) => prepare(...args).invoke(),
    submit: (...args) => submission(async () => prepare(...args).submit()),
    options: (more) =>
      reference(name, parameters, { ...options, ...check(name, more, SUBMIT_OPTIONS) }),
  };
}

/** @param {string} name */
const remote = (name) => reference(name, []);

/** @param {string} name @param {[Function] | [api.TaskSettings, Function]} rest */
function task(name, ...rest) {
  expect("The first argument of task(name, settings, function)", name, NAME);
  const [settings, run] = rest.length === 1 ? [{}, rest[0]] : rest;
  expect("The last argument of task(name, settings, function)", run, FUNCTION);
  /** @type {Definition} */
  const definition = {
    name,
    settings: check(name, settings, SETTINGS),
    origin: new Error(),
    needsArgument: run.length > 0,
  };
  /** @param {any[]} args */
  const callable = (...args) =>
    isLambdaContext(args[1]) ? handleEvent(name, run, args[0], args[1]) : run(...args);
  Object.defineProperties(callable, {
    name: { writable: true },
    [DEFINITION]: { value: definition },
  });
  return Object.assign(callable, reference(name, parameterNames(run)));
}

module.exports = { DEFINITION, collect, remote, submitAll, task };
