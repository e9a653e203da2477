// Finds and loads an application's modules as `node` does, and finds the tasks that they export.
// Invariant: `describe` and the loader use these functions, so a handler's name means one function.

const { existsSync, readFileSync } = require("node:fs");
const { dirname, extname, join, resolve } = require("node:path");
const { pathToFileURL } = require("node:url");
const { isProxy } = require("node:util").types;

/** The property of a task function that has its definition, in every copy of the SDK. */
const DEFINITION = Symbol.for("bessemer.definition");
const HOOKS = Symbol.for("bessemer.hooks");
/**
 * The tasks of `onFailure` and `onCancel` by name, from every copy of the SDK. No export leads to
 * one, because a module other than that of its job may define it.
 * @type {Map<string, Function>}
 */
const hookTasks = Reflect.get(globalThis, HOOKS) ?? new Map();
Reflect.set(globalThis, HOOKS, hookTasks);
const SOURCE_EXTENSIONS = [".js", ".mjs", ".cjs", ".ts", ".mts", ".cts"];
/** The first match counts. Deployed handlers depend on this order, so add only at its end. */
const ENDINGS = [
  ...SOURCE_EXTENSIONS,
  ...SOURCE_EXTENSIONS.map((extension) => `/index${extension}`),
  ".tsx",
  ".jsx",
];
/** With these errors, `require` refuses an ES module before it has run any of it. */
const NEEDS_IMPORT = ["ERR_REQUIRE_ESM", "ERR_REQUIRE_ASYNC_MODULE"];
/** An export can lead to a large cache or client, so the search for tasks is bounded. */
const VALUES_MAX = 200_000;

/** @param {unknown} value */
const isTask = (value) =>
  typeof value === "function" && Boolean(Object.getOwnPropertyDescriptor(value, DEFINITION));

/** A handler names its module without the extension. @param {string} file */
const withoutExtension = (file) => file.replace(/\.([cm]?[jt]s|[jt]sx)$/, "");

/**
 * The absolute path of the module `base`, in the first of `roots` that has it.
 * @type {(roots: string[], base: string) => string | undefined}
 */
function findModule(roots, base) {
  const paths = roots.map((root) => resolve(root, base));
  const file = roots
    .flatMap((root) => ENDINGS.map((end) => resolve(root, base.replace(/\/+$/, "") + end)))
    .find(existsSync);
  const folder = paths.find((path) => !file && existsSync(join(path, "package.json")));
  try {
    return folder ? require.resolve(`${folder}/`) : file;
  } catch {
    // The package has no main file, and the caller reports the missing module.
  }
}

/** Whether the nearest package.json makes a file an ES module. @type {(path: string) => boolean} */
function isInModulePackage(path) {
  const folder = dirname(path);
  const file = join(folder, "package.json");
  if (existsSync(file)) return /"type"\s*:\s*"module"/.test(readFileSync(file, "utf8"));
  return folder !== path && isInModulePackage(folder);
}

/**
 * Resolves to the module's namespace. `import` bypasses the hooks of `require`, with which tools
 * such as ts-node compile a CommonJS project.
 * @type {(file: string) => Promise<any>}
 */
async function loadModule(file) {
  const extension = extname(file);
  const hasHook = /^\.(c?ts|[jt]sx)$/.test(extension) && extension in require.extensions;
  if (hasHook && (extension === ".cts" || !isInModulePackage(file))) {
    try {
      const exported = require(file);
      return exported?.[Symbol.toStringTag] === "Module" ? exported : { default: exported };
    } catch (error) {
      if (!NEEDS_IMPORT.includes(Object(error).code)) throw error;
    }
  }
  return import(pathToFileURL(file).href);
}

/** What a module exports by name, or as properties of its default. @returns {[string, any][]} */
function namedExports(/** @type {any} */ { "module.exports": _, ...exported }) {
  return [...Object.entries(exported), ...Object.entries(exported.default ?? {})];
}

/**
 * The values in a container. A key is undefined if it may differ between two processes, or cannot
 * be part of a handler's name. No getter runs, except those that compilers write for an export.
 * @param {any} value
 * @returns {Iterable<[key: string | undefined, value: unknown]>}
 */
function* membersOf(value) {
  if (isProxy(value) || ArrayBuffer.isView(value)) return;
  if (Array.isArray(value) || value instanceof Map || value instanceof Set) {
    for (const item of value.values()) yield [undefined, item];
    return;
  }
  const isCompiled = Object.getOwnPropertyDescriptor(value, "__esModule")?.value;
  for (const key of Object.keys(value)) {
    const item = isCompiled ? value[key] : Object.getOwnPropertyDescriptor(value, key)?.value;
    yield [/^[a-z_]\w*$/i.test(key) ? key : undefined, item];
  }
}

/** Stands for a task in a handler's name if no path of properties leads to it. @param {any} task */
function aliasOf(task) {
  const hash = require("node:crypto").createHash("sha256").update(task[DEFINITION].name);
  return `task_${hash.digest("hex").slice(0, 16)}`;
}

/**
 * The tasks that a module's exports hold, nearest first. `key` follows the module in a handler.
 * @param {object} namespace
 * @returns {{ key: string, task: Function, isNested: boolean }[]}
 */
function findTasks(namespace) {
  const exported = namedExports(namespace);
  /** Each value, and the path to it. @type {Map<any, string | undefined>} */
  const paths = new Map();
  for (const [key, value] of exported) {
    if (Object(value) !== value || paths.has(value)) continue;
    paths.set(value, (isTask(value) ? /^[^.]+$/ : /^[a-z_]\w*$/i).test(key) ? key : undefined);
  }
  const direct = new Set(paths.keys());
  // The iteration also reaches the entries that it adds.
  for (const [value, path] of paths) {
    if (isTask(value)) continue;
    try {
      for (const [key, item] of membersOf(value)) {
        if (paths.size >= VALUES_MAX) break;
        if (Object(item) === item && !paths.has(item)) {
          paths.set(item, path && key && `${path}.${key}`);
        }
      }
    } catch {
      // An object that cannot be read, such as a library's lazy export, offers no task.
    }
  }
  return [...paths]
    .filter(([value]) => !(isProxy(value) && !direct.has(value)) && isTask(value))
    .map(([task, path]) => ({ key: path ?? aliasOf(task), task, isNested: !direct.has(task) }));
}

/** The function that the end of a handler's name means. @type {(namespace: any, key: string) => any} */
function findExport(namespace, key) {
  const pick = (/** @type {any} */ from) => key.split(".").reduce((at, part) => at?.[part], from);
  return (
    [namespace, namespace.default].map(pick).find((found) => typeof found === "function") ??
    [...hookTasks.values()].find((task) => aliasOf(task) === key) ??
    findTasks(namespace).find(({ task }) => aliasOf(task) === key)?.task
  );
}

module.exports = {
  DEFINITION,
  aliasOf,
  findExport,
  findModule,
  findTasks,
  hookTasks,
  isTask,
  loadModule,
  withoutExtension,
};
