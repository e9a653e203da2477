// Hooks that load data and keep it current.

import { useCallback, useEffect, useMemo, useRef, useState } from "../vendor/react.js";
import { api } from "./api.js";
import { checkConnection } from "./connection.js";
import { reloaders } from "./refresh.js";
import { queryString } from "./router.js";

export { refresh } from "./refresh.js";

const EVERY_MS = 5000;
const RETRY_MS = 2000;
/** A connection that drops packets fails no request until its timeout, so a slow load is a hint. */
const SLOW_MS = 3000;

/**
 * @template [T=any]
 * @typedef {object} Poll
 * @property {T | undefined} data The last result. It outlasts a transient error, and no other.
 * @property {import("./http.js").ApiError | undefined} error Why the last load failed.
 * @property {boolean} loading True until the first load for these dependencies ends.
 * @property {() => Promise<void>} reload
 */

/**
 * Calls `load` now, and `everyMs` after each call ends, while the tab is visible.
 * @template T
 * @param {(signal: AbortSignal) => Promise<T>} load
 * @param {unknown[]} deps A change discards the data and starts again.
 * @param {{everyMs?: number}} [options] 0 loads once.
 * @returns {Poll<T>}
 */
export function usePoll(load, deps, { everyMs = EVERY_MS } = {}) {
  const subject = useMemo(() => ({}), deps);
  const [result, setResult] = useState(
    /** @type {{subject?: object, data?: T, error?: import("./http.js").ApiError}} */ ({}),
  );
  const latest = useRef({ load, run: async () => {} });
  latest.current.load = load;

  useEffect(() => {
    let controller = new AbortController();
    let timer = 0;
    let due = false;
    let stopped = false;
    let running = Promise.resolve();

    /** @param {AbortSignal} signal */
    async function loadOnce(signal) {
      let waitMs = everyMs;
      const slow = setTimeout(checkConnection, SLOW_MS);
      try {
        const data = await latest.current.load(signal);
        if (!signal.aborted) setResult({ subject, data });
      } catch (thrown) {
        if (signal.aborted) return;
        const error = /** @type {import("./http.js").ApiError} */ (thrown);
        setResult((last) => {
          const data = error.transient && last.subject === subject ? last.data : undefined;
          return { subject, data, error };
        });
        if (error.transient) waitMs = RETRY_MS;
      } finally {
        clearTimeout(slow);
      }
      if (waitMs > 0 && !signal.aborted) timer = setTimeout(tick, waitMs);
    }
    async function run() {
      if (stopped) return;
      // A load in flight may have read the state before the change that caused this one.
      controller.abort();
      clearTimeout(timer);
      controller = new AbortController();
      due = false;
      running = loadOnce(controller.signal);
      for (let awaited; awaited !== running; ) {
        awaited = running;
        await awaited;
      }
    }
    function tick() {
      if (document.hidden) due = true;
      else run();
    }
    const onVisibility = () => due && tick();

    latest.current.run = run;
    reloaders.add(run);
    document.addEventListener("visibilitychange", onVisibility);
    run();
    return () => {
      stopped = true;
      controller.abort();
      clearTimeout(timer);
      reloaders.delete(run);
      document.removeEventListener("visibilitychange", onVisibility);
    };
  }, [subject, everyMs]);

  const reload = useCallback(() => latest.current.run(), []);
  if (result.subject !== subject)
    return { data: undefined, error: undefined, loading: true, reload };
  return { data: result.data, error: result.error, loading: false, reload };
}

/**
 * Polls one GET request. With a `url` of null, nothing is requested.
 * @param {string | null} url
 * @param {import("./router.js").Query} [query]
 * @param {{everyMs?: number}} [options]
 * @returns {Poll<any>}
 */
export function useGet(url, query, options) {
  return usePoll(
    async (signal) => (url ? api.get(url, query, { signal }) : undefined),
    [url, queryString(query)],
    url ? options : { everyMs: 0 },
  );
}
