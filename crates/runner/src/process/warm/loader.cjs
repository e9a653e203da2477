// Calls Node handlers for the events of the worker protocol. Needs Node 14.18 or later.
// Each event names its handler, so the functions of one package can share this process.
// The files in .bessemer-loader/ are those of sdk/node/lib/runtime/, which `serve` uses too.

const { existsSync, readFileSync, realpathSync, writeSync } = require("node:fs");
const { decodeEvent, encodeResult, report } = require("./.bessemer-loader/bodies.cjs");
const {
  findExport,
  findModule,
  isTask,
  loadModule,
  withoutExtension,
} = require("./.bessemer-loader/modules.cjs");
const {
  FEATURES,
  HOST,
  INTERRUPTS,
  Session,
  blockOnOutput,
  interruptOf,
  steerLoggers,
} = require("./.bessemer-loader/session.cjs");
const { hasListener, holdStop, shieldFromSigterm } = require("./.bessemer-loader/signals.cjs");
const { VERSION, parseAddress } = require("./.bessemer-loader/stream.cjs");
const { deadline, explainTimeouts } = require("./.bessemer-loader/timeouts.cjs");
const { exportVariables } = require("./.bessemer-loader/variables.cjs");

/** @import { Task } from "../../../../../sdk/node/lib/runtime/session.cjs" */
/** @typedef {(error: unknown, result?: unknown) => void} Callback */
/** @typedef {(event: unknown, context: object, callback: Callback) => any} Handler */

/** `package.modules` of the manifest, one per line, from `bessemer deploy`. */
const MODULES_FILE = ".bessemer-imports/modules.txt";
const PLAIN_PROPERTY = { writable: true, enumerable: true };
const LAMBDA_VARIABLES = ["AWS_LAMBDA_FUNCTION_NAME", "AWS_LAMBDA_FUNCTION_VERSION"];
const FUNCTION_VARIABLES = ["_HANDLER", ...LAMBDA_VARIABLES];
/** For a stopping worker's timers and connections to end. */
const EXIT_MS_MAX = 2000;
/** The same if the application listens for SIGTERM. The worker kills the process after 5 s. */
const LISTENERS_MS_MAX = 4000;
/** For a task that runs alone to end after its signal is aborted, as one that shares has. */
const ABORT_MS_MAX = 2000;
/** Below this memory limit, the thread of `explainTimeouts` would take too large a share. */
const WATCHDOG_MEMORY_MIB_MIN = 256;

const { env } = process;
/** Set by `bessemer worker`: the application's modules. */
const workerModules = env._BESSEMER_MODULES;
const address = parseAddress(
  String(workerModules ? env.BESSEMER_WORKER_ADDRESS : env.AWS_LAMBDA_RUNTIME_API),
);
const roots = [process.cwd(), env.LAMBDA_TASK_ROOT ?? process.cwd()];
/** Where a task may start. The directory that the imports have left is put first. */
const directories = [...roots];
const isLambdaCompat = env._BESSEMER_LAMBDA_COMPAT === "1";
/** The files of the listed modules that are not imported yet. */
const pendingModules = (
  workerModules ?? (existsSync(MODULES_FILE) ? readFileSync(MODULES_FILE, "utf8") : "")
)
  .split("\n")
  .filter(Boolean)
  .flatMap((name) => findModule(roots, withoutExtension(name)) ?? []);
/** It is opened after the imports, which may wait for an empty event loop. */
const session = new Session();
const { owner, running, stream } = session;
const { socket } = stream;
/** @type {Map<string, Handler>} */
const loaded = new Map();
/** What to do for a task when the event loop is empty. @type {Map<Task, () => void>} */
const onEmptyLoop = new Map();
let isServing = false;
let isCrashing = false;
/** The runner is stopping the task that runs alone, and wants no answer for it. */
let isStopping = false;
/** An uncaught error. Tasks that did not cause it may finish. @type {unknown} */
let lateError;
/** Concurrent tasks import one after another. @type {Promise<unknown>} */
let importing = Promise.resolve();

/** @param {string} why */
function exitBecause(why) {
  writeSync(2, `${why}\n`);
  return process.exit(1);
}

function connect() {
  session.open(address ?? exitBecause("The loader was started without the address of a runner."), {
    onEvent: runTask,
    onRetire: retire,
    onRefusal: (reason) => exitBecause(`The runner refused the connection: ${reason}`),
    onLoss: (error) =>
      error ? exitBecause(`The connection to the Runtime API failed: ${error}`) : process.exit(1),
  });
}

/** Without an action, the task no longer waits. @type {(task: Task, action?: () => void) => void} */
function whenLoopIsEmpty(task, action) {
  if (action && running.has(task.id)) onEmptyLoop.set(task, action);
  else onEmptyLoop.delete(task);
  if (onEmptyLoop.size > 0) socket.unref();
  else socket.ref();
}

/** Runs the application's SIGTERM listeners, and exits normally, so that exit handlers run too. */
function retire() {
  const limitMs = hasListener("SIGTERM") ? LISTENERS_MS_MAX : EXIT_MS_MAX;
  setTimeout(() => process.exit(0), limitMs).unref();
  process.emit("SIGTERM", "SIGTERM");
}

/** The names of the task's variables that go into the environment. @param {Task} task */
function exportedNames({ isShared, meta }) {
  if (isShared) return workerModules ? (meta.exported ?? []) : FUNCTION_VARIABLES;
  // The token is not exported, so that a timer of an earlier task cannot pick it up.
  return Object.keys(meta.variables).filter(
    (name) => name !== "BESSEMER_TOKEN" && !(workerModules && LAMBDA_VARIABLES.includes(name)),
  );
}

/** Imports the application's modules in the order in which deploy did. @param {string} own */
async function importListed(own) {
  for (; pendingModules.length > 0; pendingModules.shift()) {
    const [file] = pendingModules;
    try {
      await loadModule(file);
    } catch (error) {
      if (file === own || workerModules) throw error;
      // It may need a secret or an image that only its own functions have.
      console.error(error);
      console.error(`[bessemer] Cannot import ${file}; continuing without it.`);
    }
  }
}

/**
 * The module of `a.b.c` is `a.b` if that exists, else `a`.
 * @type {(name: string) => Promise<Handler>}
 */
async function load(name) {
  const parts = name.split(".");
  for (let count = parts.length - 1; count > 0; count -= 1) {
    const base = parts.slice(0, count).join(".");
    const file = findModule(roots, base);
    if (!file) continue;
    if (pendingModules.includes(file)) await importListed(file);
    const key = parts.slice(count).join(".");
    const handler = findExport(await loadModule(file), key);
    if (!handler) throw new TypeError(`${base} does not export a function ${key}`);
    loaded.set(name, handler);
    return handler;
  }
  throw new Error(`Cannot find the module of the handler ${name} in ${roots[0]}`);
}

/** What a module starts at import belongs to no task. @param {string} name */
function loadInTurn(name) {
  const handler = owner.run(undefined, () => importing.then(() => load(name)));
  importing = handler.catch(() => {});
  return handler;
}

/**
 * Lets a task that runs alone clean up before its process is stopped. Only a function that has read
 * its signal gets this time, because a held signal cannot end a process whose loop is blocked.
 * @param {Task} task
 */
function abortBeforeStop(task) {
  if (task.isShared || task.releaseStop || !running.has(task.id) || !interruptOf(task)) return;
  task.releaseStop = holdStop(() => {
    isStopping = true;
    setTimeout(() => task.releaseStop?.(), ABORT_MS_MAX);
    const kind = Date.now() >= task.meta.deadline_ms ? "timeout" : "cancel";
    session.interrupt(task, String(INTERRUPTS.get(kind)));
  });
}

/** @type {(task: Task, body: Uint8Array) => Promise<string | Uint8Array>} */
async function invoke(task, body) {
  const { meta } = task;
  const { variables } = meta;
  const { _HANDLER: name } = variables;
  exportVariables(variables, exportedNames(task), Boolean(workerModules));
  if (!task.isShared) deadline[0] = meta.deadline_ms;
  const context = {
    awsRequestId: task.id,
    invokedFunctionArn: meta.arn,
    functionName: variables.AWS_LAMBDA_FUNCTION_NAME,
    functionVersion: variables.AWS_LAMBDA_FUNCTION_VERSION,
    memoryLimitInMB: env.AWS_LAMBDA_FUNCTION_MEMORY_SIZE,
    logGroupName: env.AWS_LAMBDA_LOG_GROUP_NAME,
    logStreamName: env.AWS_LAMBDA_LOG_STREAM_NAME,
    callbackWaitsForEmptyEventLoop: isLambdaCompat,
    clientContext: { custom: variables },
    taskId: variables.TASK_ID,
    attempt: Number(variables.TASK_ATTEMPT),
    token: variables.BESSEMER_TOKEN,
    getRemainingTimeInMillis: () => Math.max(0, meta.deadline_ms - Date.now()),
    [HOST]: { isAlone: !task.isShared, onSignalRead: () => abortBeforeStop(task) },
  };
  Object.defineProperty(context, "signal", {
    get() {
      // The SDK reads the signal for every task, and reports when the function does.
      if (!isTask(loaded.get(name))) abortBeforeStop(task);
      return interruptOf(task)?.signal;
    },
    // Middleware may have its own use for the name.
    set: (value) => Object.defineProperty(context, "signal", { value, ...PLAIN_PROPERTY }),
    configurable: true,
  });
  const event = decodeEvent(meta.is_json, body);
  const handler = loaded.get(name) ?? (await loadInTurn(name));
  const run = isLambdaCompat ? completeAsLambda : complete;
  return encodeResult(await run(task, handler, event, context));
}

/** @type {(task: Task, handler: Handler, event: unknown, context: object) => Promise<unknown>} */
function complete(task, handler, event, context) {
  return new Promise((succeed, fail) => {
    /** @type {Callback} */
    const done = (error, value) => (error ? fail(error) : succeed(value));
    const stuck = () =>
      // A function that has read its signal may be waiting for it.
      task.releaseStop
        ? whenLoopIsEmpty(task)
        : fail(new Error("The handler has nothing to wait for, but did not finish"));
    // A concurrent task may be waiting for a later one, or for its signal.
    if (!task.isShared) whenLoopIsEmpty(task, stuck);
    const returned = handler(event, Object.assign(context, { succeed, fail, done }), done);
    const isInstance =
      returned instanceof Object && ![Object, Array].includes(returned.constructor);
    // An arrow function returns the timer or request whose callback will report the outcome.
    const isHandle = isInstance && typeof (returned.on ?? returned.unref) === "function";
    if (typeof returned?.then === "function") returned.then(succeed, fail);
    else if (handler.length >= 3) return;
    else if (returned === undefined || isHandle) whenLoopIsEmpty(task, () => done(lateError));
    // A wrapper hides the parameters, so its handler may be about to call back.
    else if (isInstance && handler.length === 0)
      whenLoopIsEmpty(task, () => done(lateError, returned));
    else succeed(returned);
  });
}

/**
 * Lambda's rules: the first outcome counts, and a returned value is one only if it is a promise.
 * @param {Task} task
 * @param {Handler} handler
 * @param {unknown} event
 * @param {{ callbackWaitsForEmptyEventLoop: boolean }} context
 * @returns {Promise<unknown>}
 */
function completeAsLambda(task, handler, event, context) {
  return new Promise((respond, reject) => {
    let hasOutcome = false;
    /** @type {(error: unknown, value: unknown, waits: boolean) => void} */
    const end = (error, value, waits) => {
      if (hasOutcome) return;
      hasOutcome = true;
      if (error !== undefined && error !== null) reject(error);
      else if (waits) whenLoopIsEmpty(task, () => respond(value));
      else respond(value);
    };
    /** @type {Callback} */
    const done = (error, value) => end(error, value, false);
    /** @type {Callback} */
    const callback = (error, value) => end(error, value, context.callbackWaitsForEmptyEventLoop);
    const succeed = (/** @type {unknown} */ value) => done(null, value);
    const fail = (/** @type {unknown} */ error) => done(error ?? "handled");
    whenLoopIsEmpty(task, () => done(lateError, null));
    try {
      const returned = handler(event, Object.assign(context, { succeed, fail, done }), callback);
      if (typeof returned?.then !== "function") return;
      if (task.isShared && !hasOutcome) whenLoopIsEmpty(task);
      returned.then(succeed, fail);
    } catch (error) {
      fail(error);
    }
  });
}

/** Leaves a working directory that an earlier task has deleted. @param {string[]} originals */
function restoreDirectory(originals) {
  try {
    // `process.cwd()` is cached.
    realpathSync.native(".");
  } catch {
    process.chdir(originals.find(existsSync) ?? "/");
  }
}

/** The state of the process is unknown after an uncaught error. @param {unknown} error */
function crash(error) {
  const body = report(error);
  if (isCrashing) return;
  if (!isServing) {
    isCrashing = true;
    // The runner ends the process when it has read the report.
    connect();
    stream.send("error", "-", body);
    return;
  }
  if (!lateError) stream.send("drain", "-", "");
  lateError = error || body;
  if (running.size === 0) return exitIfDrained();
  const task = owner.getStore() ?? [...running.values()].find((one) => !one.isShared);
  // Any of the concurrent tasks may be the cause, so each runs again alone.
  if (!task) process.exit(1);
  if (running.has(task.id)) {
    task.uncaught = task.uncaught ?? body;
    interruptOf(task)?.abort(error);
  } else {
    console.error("[bessemer] An earlier task caused that error. The instance is replaced.");
  }
  exitIfDrained();
}

/** A task with an uncaught error has stopped for certain only when the process has. */
function exitIfDrained() {
  if ([...running.values()].some((task) => !task.uncaught)) return;
  // A concurrent task may be on its way, so the guard ends the process.
  if (running.size === 0 && session.hasShared) return;
  isCrashing = true;
  for (const { id, uncaught } of running.values()) stream.send("error", id, String(uncaught));
  if (socket.writableLength === 0) process.exit(1);
  socket.write("", () => process.exit(1));
}

/** @type {(task: Task, body: Uint8Array) => Promise<void>} */
async function runTask(task, body) {
  if (isCrashing) return;
  if (running.size === 1) restoreDirectory(directories);
  const [outcome, result] = await invoke(task, body).then(
    (value) => ["response", value],
    (error) => ["error", report(error)],
  );
  task.releaseStop?.();
  if (isCrashing || isStopping) return;
  deadline[0] = 0;
  whenLoopIsEmpty(task);
  session.answer(task, task.uncaught ? "error" : String(outcome), task.uncaught ?? result);
  if (lateError) exitIfDrained();
}

async function main() {
  blockOnOutput();
  steerLoggers();
  shieldFromSigterm(() => isServing && stream.send("drain", "-", "replace"));
  const isSmall = Number(env.AWS_LAMBDA_FUNCTION_MEMORY_SIZE) < WATCHDOG_MEMORY_MIB_MIN;
  explainTimeouts(() => env._HANDLER, !isSmall);
  await load(String(env._HANDLER));
  if (workerModules) await Reflect.get(globalThis, Symbol.for("bessemer.start"))?.();
  restoreDirectory(roots);
  directories.unshift(process.cwd());
  if (isCrashing) return;
  isServing = true;
  connect();
  stream.send("hello", VERSION, JSON.stringify({ features: FEATURES }));
}

process.on("uncaughtException", crash);
process.on("beforeExit", () => {
  for (const action of onEmptyLoop.values()) action();
});
main().catch(crash);
