// Defines task functions and their hooks, and references to remote functions.

const { SCHEMAS, counted, fitsAtSubmit, isRequired } = require("./arguments.js");
const { notOneItem } = require("./batch-items.js");
const { Call, SUBMIT_OPTIONS } = require("./calls.js");
const { callbackPreparers, defined } = require("./definitions.js");
const { taskSubmission } = require("./handles.js");
const { countArguments, encodeArguments, parameterNames } = require("./json.js");
const { LIMITS, keyControls } = require("./limits.js");
const operations = require("./operations.js");
const { DURATION, FUNCTION, NAME, between, check, expect, oneOf } = require("./options.js");
const { DEFINITION, hookTasks } = require("./runtime/modules.cjs");
const { HOST } = require("./runtime/session.cjs");
const { SETTINGS } = require("./settings.js");
const { imported } = require("./unregistered.js");
const { handleEvent, isLambdaContext } = require("./worker.js");

/** @import * as api from "./api.js" */
/** @import { Definition, HookKind, Settings } from "./definitions.js" */

/** Every task that was defined while `describe` runs. @type {Definition[]} */
const definitions = [];

/** Those of the cluster, and those that the SDK applies or converts itself. */
const TASK_SETTINGS = {
  ...SETTINGS,
  codec: oneOf(["json", "typed"]),
  /** @type {import("./options.js").Kind} */
  retryOn: [
    "an array of error classes",
    (value) => Array.isArray(value) && value.every((one) => one?.prototype),
  ],
  softTimeoutMs: DURATION,
  args: SCHEMAS,
  limit: LIMITS,
  batch: between(1, 1000),
};
/** What a hook has only through its job. */
const NOT_FOR_HOOKS = ["aliases", "args", "batch", "batchWaitMs", "codec"];
const HOOK_SETTINGS = Object.fromEntries(
  Object.entries(TASK_SETTINGS).filter(([name]) => !NOT_FOR_HOOKS.includes(name)),
);
/** What a hook needs to run where its job runs. */
const INHERITED = "codec pool allow secrets memoryMib cpus diskMib shmMib volumes".split(" ");
/** The longest delay of a timer. */
const SOFT_TIMEOUT_MS_MAX = 2 ** 31 - 1;
/** A group's results do not exist at its submit. @type {api.Schema} */
const ANY_VALUE = { "~standard": { validate: (value) => ({ value }) } };

/**
 * @param {string} name
 * @param {{ codec?: string, definition?: Definition }} about
 * @param {api.SubmitOptions} options
 * @returns {api.RemoteTask<any[], any>}
 */
function reference(name, about, options = {}) {
  expect("A task's name", name, NAME);
  const { codec, definition } = about;
  const isTyped = codec === "typed";
  /** @param {unknown[]} args */
  const encode = (args) => {
    if (definition) register(definition);
    return encodeArguments(name, definition?.parameters ?? [], args, isTyped);
  };
  /** @param {unknown[]} args */
  const prepare = (...args) => {
    if (definition?.settings.batch && args.length !== 1) {
      throw new TypeError(notOneItem(name, args.length));
    }
    const payload = encode(args);
    const isChecked = definition ? fitsAtSubmit(definition, payload, countArguments(args)) : false;
    return new Call(name, payload, options, { isTyped, isChecked });
  };
  callbackPreparers.set(prepare, (...args) => {
    if (definition?.settings.batch) {
      throw new TypeError(
        `${name} has the setting batch, so it cannot be a group's callback. Submit it from one.`,
      );
    }
    // With a placeholder for the results, an error names the right parameter.
    const payload = encode([[], ...args]);
    const schemas = definition?.schemas?.map((schema, index) => (index ? schema : ANY_VALUE));
    if (definition) fitsAtSubmit({ ...definition, schemas }, payload, args.length + 1);
    return new Call(name, encode(args), options, { isTyped, isChecked: false });
  });
  return {
    name,
    prepare,
    ...keyControls(options.client, (body) => operations.setCodeKey(name, body)),
    invoke: async (...args) => prepare(...args).invoke(),
    submit: (...args) => taskSubmission(async () => prepare(...args).submit()),
    options(more) {
      const checked = check(name, more, SUBMIT_OPTIONS);
      return reference(name, about, { ...options, ...checked });
    },
  };
}

/** @param {string} name @param {Pick<api.TaskSettings, "codec">} options */
const remote = (name, options = {}) => {
  // `names.map(remote)` passes an index.
  const given = typeof options === "number" ? {} : options;
  return reference(name, check("remote", given, { codec: TASK_SETTINGS.codec }));
};

/** @param {Definition} definition */
function register(definition) {
  defined.set(definition.name, definition);
  for (const hook of Object.values(definition.hooks)) register(Reflect.get(hook, DEFINITION));
}

/** @param {Definition} definition */
function checkSettings({ name, run, schemas, settings }) {
  const { softTimeoutMs, timeoutMs = SOFT_TIMEOUT_MS_MAX } = settings;
  if (softTimeoutMs === 0 || (softTimeoutMs && softTimeoutMs >= timeoutMs)) {
    throw new TypeError(`softTimeoutMs of ${name} must be above 0 and below timeoutMs.`);
  }
  if (settings.batchWaitMs !== undefined && !settings.batch) {
    throw new TypeError(`${name} has batchWaitMs without batch. Set batch, or remove batchWaitMs.`);
  }
  if (schemas && settings.batch && schemas.length !== 1) {
    throw new TypeError(
      `${name} has the setting batch, so args must have one schema, for an item.`,
    );
  }
  if (schemas && schemas.length < run.length) {
    throw new TypeError(
      `${name} has ${counted(run.length, "parameter")}, but args has ` +
        `${counted(schemas.length, "schema")}. Give a schema for each parameter.`,
    );
  }
}

/**
 * Returns what a loader calls for a task, and a program calls directly.
 * @param {string} name
 * @param {Settings & { args?: unknown }} checked
 * @param {Function} run
 * @param {Definition} [job]
 */
function define(name, { args, ...settings }, run, job) {
  const schemas = /** @type {api.Schema[] | undefined} */ (args);
  const takesValue = schemas ? schemas.length > 0 && isRequired(schemas[0]) : run.length > 0;
  /** @type {Definition} */
  const definition = {
    name,
    run,
    settings,
    origin: new Error(),
    needsArgument: takesValue || Boolean(settings.batch),
    parameters: parameterNames(run),
    schemas,
    hooks: {},
    job,
  };
  checkSettings(definition);
  register(definition);
  /** @param {any[]} args */
  const callable = (...args) =>
    isLambdaContext(args[1])
      ? handleEvent(
          definition,
          args[0],
          args[1].clientContext.custom,
          args[1].signal,
          args[1][HOST],
        )
      : run(...args);
  Object.defineProperties(callable, {
    name: { writable: true },
    [DEFINITION]: { value: definition },
  });
  return { callable, definition };
}

/** @type {(job: Definition, kind: HookKind, method: string) => api.DefineHook<any>} */
const hookDefiner =
  (job, kind, method) =>
  (/** @type {[api.Hook<any>] | [api.HookSettings, api.Hook<any>]} */ ...rest) => {
    const [given, run] = rest.length === 1 ? [{}, rest[0]] : rest;
    expect(`The last argument of ${method}`, run, FUNCTION);
    if (job.hooks[kind]) {
      throw new TypeError(`${job.name} already has ${method}. Do all of the work in one function.`);
    }
    const name = `${job.name}.${kind}`;
    const inherited = Object.entries(job.settings).filter(([key]) => INHERITED.includes(key));
    const aliases = job.settings.aliases?.map((alias) => `${alias}.${kind}`);
    const settings = {
      ...Object.fromEntries(inherited),
      ...check(method, /** @type {Record<string, unknown>} */ (given), HOOK_SETTINGS),
      ...(aliases && { aliases }),
    };
    job.hooks[kind] = define(name, settings, run, job).callable;
    hookTasks.set(name, job.hooks[kind]);
    return run;
  };

/** @param {string} name @param {[Function] | [object, Function]} rest */
function task(name, ...rest) {
  expect("The first argument of task(name, settings, function)", name, NAME);
  const [given, run] = rest.length === 1 ? [{}, rest[0]] : rest;
  const settings = /** @type {Settings} */ (given);
  expect("The last argument of task(name, settings, function)", run, FUNCTION);
  const { callable, definition } = define(name, check(name, settings, TASK_SETTINGS), run);
  imported.add(name);
  if (process.env.BESSEMER_DESCRIBING) definitions.push(definition);
  return Object.assign(callable, reference(name, { codec: settings.codec, definition }), {
    onFailure: hookDefiner(definition, "on_failure", "onFailure"),
    onCancel: hookDefiner(definition, "on_cancel", "onCancel"),
  });
}

module.exports = { definitions, remote, task };
