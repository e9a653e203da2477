// Code that runs when a task process starts, around each submit, and around each call.
// Invariant: a hook cannot skip or repeat the work, change its result, or hide its error.

const { AsyncLocalStorage } = require("node:async_hooks");
const { FUNCTION, expect } = require("./options.js");

/** @type {Record<"starts" | "submits" | "calls", Set<Function>>} */
const registry = { starts: new Set(), submits: new Set(), calls: new Set() };
/** The start hooks that are running or have succeeded. @type {Map<Function, Promise<unknown>>} */
const started = new Map();
/** In eager mode, a start hook that submits must not wait for itself. */
const starting = new AsyncLocalStorage();

/** @type {(to: Set<Function>) => <F extends Function>(hook: F) => F} */
const adder = (to) => (hook) => {
  to.add(expect("A hook", hook, FUNCTION));
  return hook;
};

const hooks = {
  onStart: adder(registry.starts),
  aroundSubmit: adder(registry.submits),
  aroundCall: adder(registry.calls),
  /** @param {Function} hook */
  remove(hook) {
    for (const set of [started, ...Object.values(registry)]) set.delete(hook);
  },
};

/** Runs the start hooks that have not yet succeeded. */
async function start() {
  if (starting.getStore()) return;
  for (const hook of registry.starts) {
    try {
      if (!started.has(hook))
        started.set(
          hook,
          starting.run(true, async () => hook()),
        );
      await started.get(hook);
    } catch (error) {
      started.delete(hook);
      throw error;
    }
  }
}

// For the runner's loader, which cannot import the SDK.
Object.assign(globalThis, { [Symbol.for("bessemer.start")]: start });

/** @type {<T>(chain: Iterable<Function>, info: object, work: () => Promise<T>) => Promise<T>} */
async function around([hook, ...rest], info, work) {
  if (!hook) return work();
  /** @type {ReturnType<typeof work> | undefined} */
  let outcome;
  await hook(info, () => {
    outcome ??= around(rest, info, work);
    // It is reported below, also if the hook does not await it.
    outcome.catch(() => {});
    return outcome;
  });
  if (!outcome) throw new TypeError("A hook returned without calling next().");
  return outcome;
}

/**
 * Runs `send` once, inside the submit hooks of all calls. The calls' hooks are not nested, or each
 * span of a batch would be a child of the one before.
 * @template T
 * @param {object[]} infos
 * @param {() => Promise<T>} send
 */
async function aroundSubmits(infos, send) {
  if (infos.length === 1) return around(registry.submits, infos[0], send);
  /** @type {Promise<unknown>[]} */
  const chains = [];
  /** @type {(info: object) => Promise<void>} */
  const enter = (info) =>
    new Promise((entered, failed) => {
      const next = () => {
        entered();
        return sent;
      };
      const chain = around(registry.submits, info, next);
      chain.catch(failed);
      chains.push(chain);
    });
  const sent = Promise.resolve()
    .then(() => Promise.all(infos.map(enter)))
    .then(send);
  await sent.finally(() => Promise.allSettled(chains));
  await Promise.all(chains);
  return sent;
}

module.exports = { around, aroundSubmits, hooks, registry, start };
