// Defines task functions, and references to remote ones.

const { batchPreparers, notOneItem } = require("./batch-items.js");
const { Call, SUBMIT_OPTIONS } = require("./calls.js");
const { taskSubmission } = require("./handles.js");
const { encodeArguments, parameterNames } = require("./json.js");
const { Limit, keyControls } = require("./limits.js");
const operations = require("./operations.js");
const { DURATION, FUNCTION, NAME, between, check, expect, oneOf } = require("./options.js");
const { DEFINITION } = require("./runtime/modules.cjs");
const { HOST } = require("./runtime/session.cjs");
const { SETTINGS } = require("./settings.js");
const { imported } = require("./unregistered.js");
const { handleEvent, isLambdaContext } = require("./worker.js");

/** @import * as api from "./api.js" */
/** @typedef {api.TaskSettings | api.BatchSettings} Settings */
/**
 * @typedef {object} Definition
 * @property {string} name
 * @property {Function} run
 * @property {Settings} settings
 * @property {Error} origin
 * @property {boolean} needsArgument
 */

/** Every task that was defined while `describe` runs. @type {Definition[]} */
const definitions = [];
/**
 * For eager mode. Of two functions with one name, it has the one that was last defined or used.
 * @type {Map<string, Definition>}
 */
const defined = new Map();

/** The settings that the SDK applies itself. */
const LOCAL_SETTINGS = {
  codec: oneOf(["json", "typed"]),
  /** @type {import("./options.js").Kind} */
  retryOn: [
    "an array of error classes",
    (value) => Array.isArray(value) && value.every((one) => one?.prototype),
  ],
  softTimeoutMs: DURATION,
};
/** @type {import("./options.js").Kind} */
const LIMIT = ["a Limit or its name", (value) => value instanceof Limit || NAME[1](value)];
const BATCH = between(1, 1000);
/** The longest delay of a timer. */
const SOFT_TIMEOUT_MS_MAX = 2 ** 31 - 1;

/**
 * @param {string} name
 * @param {{ parameters: (string | undefined)[], codec?: string, definition?: Definition }} about
 * @param {api.SubmitOptions} options
 * @returns {api.RemoteTask<any[], any>}
 */
function reference(name, about, options = {}) {
  expect("A task's name", name, NAME);
  /** @param {unknown[]} args */
  const prepare = (...args) => {
    if (about.definition) defined.set(name, about.definition);
    if (about.definition?.settings.batch && args.length !== 1) {
      throw new TypeError(notOneItem(name, args.length));
    }
    const isTyped = about.codec === "typed";
    return new Call(name, encodeArguments(name, about.parameters, args, isTyped), options, isTyped);
  };
  if (about.definition?.settings.batch) batchPreparers.add(prepare);
  return {
    name,
    prepare,
    ...keyControls(options.client, (body) => operations.setCodeKey(name, body)),
    invoke: async (...args) => prepare(...args).invoke(),
    submit: (...args) => taskSubmission(async () => prepare(...args).submit()),
    options: (more) => reference(name, about, { ...options, ...check(name, more, SUBMIT_OPTIONS) }),
  };
}

/** @param {string} name @param {Pick<api.TaskSettings, "codec">} options */
const remote = (name, options = {}) => {
  // `names.map(remote)` passes an index.
  const given = typeof options === "number" ? {} : options;
  return reference(name, {
    parameters: [],
    ...check("remote", given, { codec: LOCAL_SETTINGS.codec }),
  });
};

/** @param {string} name @param {[Function] | [Settings, Function]} rest */
function task(name, ...rest) {
  expect("The first argument of task(name, settings, function)", name, NAME);
  /** @type {[Settings, Function]} */
  const [settings, run] = rest.length === 1 ? [{}, rest[0]] : rest;
  expect("The last argument of task(name, settings, function)", run, FUNCTION);
  /** @type {Definition} */
  const definition = {
    name,
    run,
    settings: check(name, settings, { ...SETTINGS, ...LOCAL_SETTINGS, limit: LIMIT, batch: BATCH }),
    origin: new Error(),
    needsArgument: run.length > 0 || Boolean(settings?.batch),
  };
  const { codec, softTimeoutMs, timeoutMs = SOFT_TIMEOUT_MS_MAX } = definition.settings;
  if (softTimeoutMs === 0 || (softTimeoutMs && softTimeoutMs >= timeoutMs)) {
    throw new TypeError(`softTimeoutMs of ${name} must be above 0 and below timeoutMs.`);
  }
  if (definition.settings.batchWaitMs !== undefined && !definition.settings.batch) {
    throw new TypeError(`${name} has batchWaitMs without batch. Set batch, or remove batchWaitMs.`);
  }
  defined.set(name, definition);
  imported.add(name);
  if (process.env.BESSEMER_DESCRIBING) definitions.push(definition);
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
  return Object.assign(
    callable,
    reference(name, { parameters: parameterNames(run), codec, definition }),
  );
}

module.exports = { defined, definitions, remote, task };
