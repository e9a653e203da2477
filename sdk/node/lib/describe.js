// Prints the task functions that the given modules export, as JSON for `bessemer deploy`.
// It runs in the application's root. On failure, standard error ends with `FILE:LINE: message`.

const { spawnSync } = require("node:child_process");
const { existsSync, readFileSync } = require("node:fs");
const { join, relative, resolve } = require("node:path");
const timers = require("node:timers/promises");
const { Catalog, locate, placeOf } = require("./catalog.js");
const { Limit } = require("./limits.js");
const { senders } = require("./outbox/sweeper.js");
const {
  DEFINITION,
  aliasOf,
  findModule,
  findTasks,
  hookTasks,
  loadModule,
  withoutExtension,
} = require("./runtime/modules.cjs");
const { codeFields, limitFields } = require("./settings.js");
const { definitions } = require("./task.js");

/** @import { Location } from "./catalog.js" */

/** @type {(at: Location, message: string) => Error} */
const failure = (at, message) => new Error(`${placeOf(at)}: ${message}`);

/** @param {string} name */
function moduleOf(name) {
  const path = relative(".", name);
  const base = withoutExtension(path);
  const found = findModule(["."], base);
  const file = found && relative(".", found);
  const at = { file: name, line: 1 };
  if (!file || path.startsWith("../") || (path !== base && !existsSync(path))) {
    throw new Error(
      `${name}: The application has no such module. Check the path, which is relative to its directory.`,
    );
  }
  if (path !== base && path !== file) {
    throw failure(at, `A runner would load ${file} instead. Name that module, or rename one.`);
  }
  return { base, file };
}

/** @type {Promise<never>} */
const refusedCall = new Promise((_, reject) => {
  process.on("unhandledRejection", (error) => {
    if (error instanceof Error && error.name === "ConfigurationError") reject(error);
    else console.error(error);
  });
});

/** @param {string} file */
async function tasksOf(file) {
  try {
    // A call that the module does not await fails by the next turn of the event loop.
    const loaded = loadModule(resolve(file)).then((all) => timers.setTimeout(0, all, {}));
    return findTasks(await Promise.race([loaded, refusedCall]));
  } catch (error) {
    console.error(error);
    let at = error instanceof Error ? locate(error.stack) : undefined;
    if (!at && error instanceof SyntaxError) {
      // Node shows where an ES module fails to parse only if the error is uncaught.
      at = locate(
        spawnSync(process.execPath, [file], { encoding: "utf8", timeout: 30_000 }).stderr,
      );
    }
    throw failure(at ?? { file, line: 1 }, String(error).split("\n")[0]);
  }
}

/** The JSON of PutCode, and `shared_limit`. @param {import("./definitions.js").Settings} given */
function codeSettings(given) {
  const { named, shared_limit } = Limit.split(given);
  const limits = limitFields(named);
  return {
    ...codeFields(given),
    limits: Object.values(limits).some((limit) => limit !== undefined) ? limits : undefined,
    shared_limit,
  };
}

/** The handler that sends the rows of the application's outboxes. A worker sweeps by itself. */
function outboxSweeper() {
  if (senders.length === 0 || process.env.BESSEMER_WORKER === "1") return undefined;
  const folder = relative(".", __dirname);
  return `${folder.startsWith("../") ? "node_modules/bessemer/lib" : folder}/outbox/deployed.sweep`;
}

/** @param {string[]} modules */
async function describe(modules) {
  const catalog = new Catalog();
  /** @type {({ name: string } & Record<string, unknown>)[]} */
  const functions = [];
  const found = [];
  /** The module whose import has defined each hook. @type {Map<Function, string>} */
  const hookModules = new Map();
  for (const { base, file } of modules.map(moduleOf)) {
    found.push(...(await tasksOf(file)).map((one) => ({ ...one, base, file })));
    for (const hook of hookTasks.values()) if (!hookModules.has(hook)) hookModules.set(hook, base);
  }
  // One module may only set up what the others need, or only declare types.
  if (found.length === 0) {
    const { file } = moduleOf(modules[modules.length - 1]);
    throw failure({ file, line: 1 }, "The module exports no task. Export what task() returns.");
  }
  const nameOf = (/** @type {Function} */ task) => Reflect.get(task, DEFINITION).name;
  const direct = new Set(found.filter((one) => !one.isNested).map(({ task }) => nameOf(task)));
  for (const { base, file, key, task, isNested } of found) {
    // A direct export takes precedence, also over another task that has its name.
    if (isNested && direct.has(nameOf(task))) continue;
    for (const entry of catalog.add(task, { file, line: 1 })) {
      const { name, at = { file, line: 1 }, settings, hooks } = entry;
      const hookModule = hookModules.get(entry.task) ?? base;
      functions.push({
        name,
        handler: entry.task === task ? `${base}.${key}` : `${hookModule}.${aliasOf(entry.task)}`,
        ...at,
        settings: { ...codeSettings(settings), ...hooks },
        arguments: entry.arguments,
      });
    }
  }
  const path = join(__dirname, "..");
  const { version } = JSON.parse(readFileSync(join(path, "package.json"), "utf8"));
  const omitted = definitions.flatMap(({ name, origin }) => {
    const at = locate(origin.stack);
    const isDeployed = functions.some((one) => one.name === name);
    return at && !isDeployed ? [{ name, module: at.file, ...at }] : [];
  });
  const sdk = { version, path };
  const described = {
    version: 1,
    runtime: "node",
    sdk,
    functions,
    outbox_sweeper: outboxSweeper(),
  };
  return omitted.length > 0 ? { ...described, omitted } : described;
}

process.env.BESSEMER_DESCRIBING = "1";
// The application's frame may be below many of the SDK's.
Object.assign(Error, { stackTraceLimit: 50 });
const { argv, stdout, stderr } = process;
const print = stdout.write.bind(stdout);
stdout.write = stderr.write.bind(stderr);
// The list has a line of its own, because a preloaded module may have printed something.
// The exit ends what the modules have started.
describe(argv.slice(2)).then(
  (described) => print(`\n${JSON.stringify(described)}\n`, () => process.exit(0)),
  (error) => stderr.write(`${error.message}\n`, () => process.exit(1)),
);
