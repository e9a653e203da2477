// Runs tasks in the application's own process, as a client of the worker protocol.
// Invariant: when `serve` settles, it has undone its changes to the process, and it never ends it.

const { existsSync, readFileSync, writeSync } = require("node:fs");
const { Catalog } = require("./catalog.js");
const { Client } = require("./client.js");
const { attachment } = require("./context.js");
const { ConfigurationError, Unavailable } = require("./errors.js");
const { start } = require("./hooks.js");
const { Limit } = require("./limits.js");
const { SIGNAL, between, check, expect } = require("./options.js");
const { startSweepers } = require("./outbox/sweeper.js");
const { decodeEvent, encodeResult, report } = require("./runtime/bodies.cjs");
const { isTask } = require("./runtime/modules.cjs");
const {
  FEATURES,
  HOST,
  Session,
  blockOnOutput,
  interruptOf,
  steerLoggers,
} = require("./runtime/session.cjs");
const { deliver, intercept, shieldFromSigterm } = require("./runtime/signals.cjs");
const { VERSION, parseAddress } = require("./runtime/stream.cjs");
const { deadline, explainTimeouts } = require("./runtime/timeouts.cjs");
const { exportVariables } = require("./runtime/variables.cjs");
const { SETTINGS } = require("./settings.js");

/** @import * as api from "./api.js" */
/** @import { Task } from "./runtime/session.cjs" */
/** @typedef {ReturnType<typeof findWorker>} Worker */

const MANIFEST = "bessemer.app.toml";
const OPTIONS = { concurrency: between(1, 1000), signal: SIGNAL };

let isServing = false;

// An application creates its loggers before it calls `serve`.
if (process.env.BESSEMER_WORKER_ADDRESS || process.env.BESSEMER_ATTACH) steerLoggers();

/** @param {object} tasks */
function catalogOf(tasks) {
  expect("The first argument of serve", tasks, [
    "an array or an object with at least one task",
    (value) => typeof value === "object" && Object.keys(value ?? {}).length > 0,
  ]);
  const catalog = new Catalog();
  for (const [key, task] of Object.entries(tasks)) {
    catalog.add(expect(`Entry ${key} of serve's tasks`, task, ["the result of task()", isTask]));
  }
  return catalog;
}

/** A setting's name is its manifest key in camel case, with `Ms` for a duration. @param {object} given */
function manifestSettings(given) {
  const { named, shared_limit } = Limit.split(given);
  const entries = Object.entries(named).filter(([name]) => Object.hasOwn(SETTINGS, name));
  const settings = Object.fromEntries(
    entries.map(([name, value]) => [
      name.replace(/Ms$/, "").replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`),
      name.endsWith("Ms") ? `${value}ms` : value,
    ]),
  );
  return { ...settings, shared_limit };
}

/** @param {Catalog} catalog @param {number} [concurrency] */
function hello({ entries }, concurrency) {
  const functions = [...entries.values()].map((entry) => ({
    name: entry.name,
    ...entry.at,
    settings: { ...manifestSettings(entry.settings), ...entry.hooks },
    arguments: entry.arguments,
  }));
  return JSON.stringify({ functions, concurrency, features: FEATURES });
}

/** The body of the frame `attach`. */
function attachRequest() {
  const token = Client.defaultToken();
  if (!token) throw new ConfigurationError("BESSEMER_ATTACH needs a token. Set BESSEMER_TOKEN.");
  const manifest = existsSync(MANIFEST) ? readFileSync(MANIFEST, "utf8") : undefined;
  return JSON.stringify({ token, manifest });
}

function findWorker() {
  const { env, argv } = process;
  const variable = ["BESSEMER_WORKER_ADDRESS", "BESSEMER_ATTACH"].find((name) => env[name]?.trim());
  // A module that `bessemer worker MODULE` or a deploy imports must not serve by itself.
  const isImported = env.BESSEMER_DESCRIBING || env._BESSEMER_MODULES;
  if (!variable || isImported) {
    const file = (!isImported && argv[1]) || "FILE";
    throw new ConfigurationError(
      `serve() needs a worker. Start this program with \`bessemer worker -- node ${file}\`, or ` +
        "set BESSEMER_ATTACH to the address of `bessemer dev --attach`.",
    );
  }
  const text = `${env[variable]}`.trim();
  const address = parseAddress(text);
  if (!address) throw new ConfigurationError(`${variable} is ${text}. Set it to HOST:PORT.`);
  return { address, text, attach: variable === "BESSEMER_ATTACH" ? attachRequest() : undefined };
}

/** @param {Session} session @param {Catalog} catalog @param {Task} task @param {Uint8Array} body */
async function runTask(session, catalog, task, body) {
  const { meta } = task;
  /** @type {[kind: string, body: string | Uint8Array]} */
  let answer;
  try {
    const entry = catalog.find(meta.function);
    if (!entry) throw new Error(`This process does not serve a function ${meta.function}.`);
    exportVariables(meta.variables, meta.exported ?? [], true);
    if (!task.isShared) deadline[0] = meta.deadline_ms;
    // The task is called as the loader calls it, so it may come from another copy of the SDK.
    const context = {
      clientContext: { custom: meta.variables },
      signal: interruptOf(task)?.signal,
      [HOST]: { isAlone: !task.isShared },
      getRemainingTimeInMillis: () => Math.max(0, meta.deadline_ms - Date.now()),
    };
    answer = ["response", encodeResult(await entry.task(decodeEvent(meta.is_json, body), context))];
  } catch (error) {
    answer = ["error", report(error)];
  }
  deadline[0] = 0;
  session.answer(task, ...answer);
  if (session.running.size === 0) exportVariables({}, [], true);
}

/** @param {Worker} worker @param {Error} [cause] */
function lossError({ text, attach }, cause) {
  // When a host name has several addresses, Node's error has a code but no message.
  const why = cause ? cause.message || Reflect.get(cause, "code") : "the worker closed it";
  const remedy = attach ? " Check that `bessemer dev --attach` is running at that address." : "";
  return new Unavailable(`The connection to the worker at ${text} failed: ${why}.${remedy}`, {
    cause,
  });
}

/**
 * Opens the session, and resolves at `retire`.
 * @param {Session} session @param {Worker} worker @param {Catalog} catalog
 * @returns {Promise<void>}
 */
function connect(session, worker, catalog) {
  return new Promise((onRetire, reject) => {
    session.open(worker.address, {
      onEvent: (task, body) => runTask(session, catalog, task, body),
      onRetire,
      onRefusal: (reason) =>
        reject(new ConfigurationError(`The worker at ${worker.text} refused to serve: ${reason}`)),
      onLoss: (cause) => reject(lossError(worker, cause)),
    });
  });
}

/**
 * Handles the signals of the worker that started this process.
 * @param {Session} session
 * @returns {() => Promise<void>} Gives the signals back to the application.
 */
function followWorker(session) {
  const names = () => new Set([...session.running.values()].map(({ meta }) => meta.function));
  const unshield = shieldFromSigterm(() => session.stream.send("drain", "-", ""));
  const stopExplaining = explainTimeouts(() => [...names()].join(" or "), true);
  return async () => {
    await stopExplaining();
    unshield();
  };
}

/**
 * No worker stops an attached process, so the first Ctrl-C or SIGTERM drains it. A second one has
 * its usual effect.
 * @param {Session} session @param {() => void} drain
 * @returns {() => void} Gives the signals back to the application.
 */
function followTerminal(session, drain) {
  /** @type {string | undefined} */
  let pending;
  const release = intercept(["SIGINT", "SIGTERM"], (name) => {
    pending = name;
    release();
    drain();
    if (session.running.size === 0) return;
    writeSync(2, "Waiting for the running tasks to end. Press Ctrl-C again to stop now.\n");
  });
  return () => {
    release();
    if (pending) deliver(pending);
  };
}

/** @param {Worker} worker @param {Catalog} catalog @param {api.ServeOptions} options */
async function runSession(worker, catalog, { concurrency, signal }) {
  const session = new Session(Boolean(worker.attach));
  const drain = () => session.stream.send("drain", "-", "");
  blockOnOutput();
  const releaseSignals = worker.attach ? followTerminal(session, drain) : followWorker(session);
  signal?.addEventListener("abort", drain);
  const stopSweepers = startSweepers();
  try {
    const retired = connect(session, worker, catalog);
    if (worker.attach) session.stream.send("attach", VERSION, worker.attach);
    session.stream.send("hello", VERSION, hello(catalog, concurrency));
    await retired;
  } finally {
    signal?.removeEventListener("abort", drain);
    // Tasks are left only if the connection was lost, and they may already be running elsewhere.
    for (const task of session.running.values()) {
      session.interrupt(task, "The connection to the worker was lost");
    }
    session.close();
    await stopSweepers();
    await releaseSignals();
  }
}

/** @type {typeof api.serve} */
async function serve(tasks, options = {}) {
  const checked = check("serve", options, OPTIONS);
  const catalog = catalogOf(tasks);
  const worker = findWorker();
  if (isServing) {
    throw new ConfigurationError("This process is already serving. Pass all tasks to one serve().");
  }
  isServing = true;
  attachment.isOn = Boolean(worker.attach);
  try {
    await start();
    if (!checked.signal?.aborted) await runSession(worker, catalog, checked);
  } finally {
    isServing = false;
    attachment.isOn = false;
  }
}

module.exports = { serve };
