// Calls Node handlers for the events of the Lambda Runtime API. Needs Node 14.18 or later.
// Each event names its handler, so the functions of one package can share this process.

const { AsyncLocalStorage } = require("node:async_hooks");
const { existsSync } = require("node:fs");
const { Agent, request } = require("node:http");
const { resolve } = require("node:path");
const { pathToFileURL } = require("node:url");
const { inspect } = require("node:util");

/** @typedef {Record<string, string>} Texts */
/** @typedef {(error: unknown, result?: unknown) => void} Callback */
/** @typedef {(event: unknown, context: object, callback: Callback) => any} Handler */

const EXTENSIONS = [".js", ".mjs", ".cjs", ".ts", ".mts", ".cts", "/index.js"];
/** The log has the whole text. */
const MESSAGE_LENGTH_MAX = 40000;

const { env } = process;
const [host, port] = String(env.AWS_LAMBDA_RUNTIME_API).split(":");
const roots = [process.cwd(), String(env.LAMBDA_TASK_ROOT)];
const agent = new Agent({ keepAlive: true, maxSockets: 1 });
/** @type {Map<string, Handler>} */
const loaded = new Map();
/** @type {Texts} */
let variables = {};
/** Where an uncaught error is posted; empty between events. */
let errorPath = "init/error";
let isCrashing = false;
/** The `errorPath` of the task that started a timer or a promise. */
const owner = new AsyncLocalStorage();
/** An uncaught error of an earlier task. The current task may finish. @type {unknown} */
let lateError;
let onEmptyLoop = () => {};

/** @type {(path: string, body?: string | Uint8Array) => Promise<[Texts, Uint8Array]>} */
function call(path, body) {
  const method = body === undefined ? "GET" : "POST";
  return new Promise((done, fail) => {
    const options = { host, port, agent, method, path: `/2018-06-01/runtime/${path}` };
    const sent = request(options, (response) => {
      /** @type {Uint8Array[]} */
      const parts = [];
      response.on("data", (part) => parts.push(part));
      response.on("end", () => done([response.headers, Buffer.concat(parts)]));
      if (method === "GET" && response.statusCode !== 200) {
        fail(new Error(`The Runtime API refused the request: ${response.statusCode}`));
      }
    });
    sent.on("error", fail).end(body);
  });
}

/**
 * The module of `a.b.c` is `a.b` if that exists, else `a`.
 * @type {(name: string) => Promise<Handler>}
 */
async function load(name) {
  const parts = name.split(".");
  for (let count = parts.length - 1; count > 0; count -= 1) {
    const base = parts.slice(0, count).join(".");
    const file = roots
      .flatMap((root) => EXTENSIONS.map((end) => resolve(root, base + end)))
      .find(existsSync);
    if (!file) continue;
    const exported = await import(pathToFileURL(file).href);
    const pick = (/** @type {any} */ from) =>
      parts.slice(count).reduce((found, key) => found?.[key], from);
    const handler = [exported, exported.default]
      .map(pick)
      .find((found) => typeof found === "function");
    if (!handler)
      throw new TypeError(`${base} does not export a function ${parts.slice(count).join(".")}`);
    loaded.set(name, handler);
    return handler;
  }
  throw new Error(`Cannot find the module of the handler ${name} in ${roots[0]}`);
}

/** @type {(headers: Texts, body: Uint8Array) => Promise<string | Uint8Array>} */
async function invoke(headers, body) {
  const clientContext = JSON.parse(String(headers["lambda-runtime-client-context"]));
  // The token is not exported, so that a timer of an earlier task cannot pick it up.
  const { BESSEMER_TOKEN: token, ...custom } = clientContext.custom;
  for (const name of Object.keys(variables)) if (!(name in custom)) delete env[name];
  variables = custom;
  Object.assign(env, custom);
  const context = {
    awsRequestId: headers["lambda-runtime-aws-request-id"],
    invokedFunctionArn: headers["lambda-runtime-invoked-function-arn"],
    functionName: custom.AWS_LAMBDA_FUNCTION_NAME,
    functionVersion: custom.AWS_LAMBDA_FUNCTION_VERSION,
    memoryLimitInMB: env.AWS_LAMBDA_FUNCTION_MEMORY_SIZE,
    logGroupName: env.AWS_LAMBDA_LOG_GROUP_NAME,
    logStreamName: env.AWS_LAMBDA_LOG_STREAM_NAME,
    callbackWaitsForEmptyEventLoop: false,
    clientContext,
    taskId: custom.TASK_ID,
    attempt: Number(custom.TASK_ATTEMPT),
    token,
    getRemainingTimeInMillis: () =>
      Math.max(0, Number(headers["lambda-runtime-deadline-ms"]) - Date.now()),
  };
  const event = headers["content-type"] === "application/json" ? JSON.parse(body.toString()) : body;
  const handler = loaded.get(custom._HANDLER) ?? (await load(custom._HANDLER));
  const result = await owner.run(errorPath, () => complete(handler, event, context));
  return result instanceof Uint8Array ? result : (JSON.stringify(result) ?? "null");
}

/** @type {(handler: Handler, event: unknown, context: object) => Promise<unknown>} */
function complete(handler, event, context) {
  return new Promise((succeed, fail) => {
    /** @type {Callback} */
    const done = (error, value) => (error ? fail(error) : succeed(value));
    onEmptyLoop = () => fail(new Error("The handler has nothing to wait for, but did not finish"));
    const returned = handler(event, { ...context, succeed, fail, done }, done);
    // A wrapper hides the parameters, and may return the timer or request that calls back later.
    const isHandle =
      handler.length === 0 &&
      returned instanceof Object &&
      ![Object, Array].includes(returned.constructor);
    if (typeof returned?.then === "function") returned.then(succeed, fail);
    else if (handler.length >= 3) return;
    else if (returned === undefined || isHandle) onEmptyLoop = () => done(lateError, returned);
    else succeed(returned);
  });
}

/** Prints an error, and returns it as JSON. @type {(error: any) => string} */
function report(error) {
  console.error(error);
  const text = error?.message ?? error;
  const errorMessage = (typeof text === "string" ? text : inspect(text)).slice(
    0,
    MESSAGE_LENGTH_MAX,
  );
  const name = error?.name === "Error" ? error.constructor?.name : error?.name;
  const hint = error?.bessemerRetry ?? null;
  const isPlain = hint === null || ["boolean", "string"].includes(typeof hint);
  const bessemerRetry = isPlain ? hint : inspect(hint);
  return JSON.stringify({ errorType: String(name || "Error"), errorMessage, bessemerRetry });
}

/** The state of the process is unknown after an uncaught error. @param {unknown} error */
async function crash(error) {
  const body = report(error);
  if (isCrashing) return;
  if (errorPath && (owner.getStore() ?? errorPath) !== errorPath) {
    console.error("[bessemer] An earlier task caused that error. The instance is replaced.");
    lateError = error || body;
    return;
  }
  isCrashing = true;
  try {
    if (errorPath) await call(errorPath, body);
  } finally {
    process.exit(1);
  }
}

async function main() {
  // Output must be in the pipe when its task ends.
  for (const stream of [process.stdout, process.stderr]) stream._handle?.setBlocking?.(true);
  await load(String(env._HANDLER));
  errorPath = "";
  while (!isCrashing) {
    const [headers, body] = await call("invocation/next");
    const path = `invocation/${headers["lambda-runtime-aws-request-id"]}`;
    errorPath = `${path}/error`;
    const [outcome, result] = await invoke(headers, body).then(
      (value) => ["response", value],
      (error) => ["error", report(error)],
    );
    errorPath = "";
    if (!isCrashing) await call(`${path}/${outcome}`, result);
    if (lateError) process.exit(1);
  }
}

process.on("uncaughtException", crash);
process.on("beforeExit", () => onEmptyLoop());
main().catch(crash);
