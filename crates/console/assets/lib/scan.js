// Searches that take many requests: following their cursors, and showing how far they have come.

import { Button } from "../ui/basics.js";
import { h, useEffect, useMemo, useRef, useState } from "../vendor/react.js";
import { formatCount, plural } from "./format.js";
import { reloaders } from "./refresh.js";
import { visible } from "./text.js";

const RETRY_MS = 2000;
/** A scan that needed more requests, or examined more, is not repeated on a timer. */
const POLLED_REQUESTS_MAX = 3;
const POLLED_EXAMINED_MAX = 10_000;

/**
 * @typedef {{rows: any[], next?: any, examined?: number, total?: number}} ScanPage
 * @typedef {ScanPage & {examined: number}} ScanData
 *
 * @typedef {object} ScanState
 * @property {ScanData} [data] All pages so far.
 * @property {import("./http.js").ApiError} [error]
 * @property {boolean} [running]
 * @property {boolean} [stopped] The user stopped it.
 * @property {boolean} [frozen] It has ended, and is too long to be kept current.
 *
 * @typedef {ReturnType<typeof useScan>} Scan
 */

/**
 * Calls `load` with each cursor until there are `want` rows or no cursor is left. The result suits
 * `Panel`. Only `complete` means that nothing else matches.
 * @param {(cursor: any, signal: AbortSignal, wanted: number) => Promise<ScanPage>} load
 * @param {unknown[]} deps A change discards the rows and starts again.
 * @param {{want?: number, from?: any, everyMs?: number}} [options] `from` is the first cursor.
 */
export function useScan(load, deps, { want = 25, from = "", everyMs = 5000 } = {}) {
  const subject = useMemo(() => ({}), [...deps, want, from]);
  const [shown, setShown] = useState(/** @type {ScanState & {subject?: object}} */ ({}));
  const latest = useRef({ load, reload: async () => {}, stop() {}, resume() {} });
  latest.current.load = load;

  useEffect(() => {
    let controller = new AbortController();
    let timer = 0;
    /** @type {ScanState} */
    let state = {};
    /** @param {ScanState} next */
    function show(next) {
      state = next;
      setShown({ ...next, subject });
    }
    function cancel() {
      controller.abort();
      clearTimeout(timer);
    }
    function tick() {
      if (document.hidden) timer = setTimeout(tick, RETRY_MS);
      else reload();
    }
    /** @param {ScanData | undefined} data What to continue. @param {() => void} [onShown] */
    async function run(data, onShown) {
      cancel();
      controller = new AbortController();
      const { signal } = controller;
      // A short repeat replaces the rows only at its end, so that they do not flicker.
      const quiet = !data && state.data && !state.frozen && !state.stopped;
      try {
        for (let requests = 1; ; requests++) {
          const { rows = [], next = from, examined = 0 } = data ?? {};
          const page = await latest.current.load(next, signal, want - rows.length);
          if (signal.aborted) return;
          data = {
            ...page,
            rows: [...rows, ...page.rows],
            examined: examined + (page.examined ?? 0),
          };
          const long = requests > POLLED_REQUESTS_MAX || data.examined > POLLED_EXAMINED_MAX;
          if (!data.next || data.rows.length >= want) {
            show({ data, frozen: long });
            if (everyMs > 0 && !long) timer = setTimeout(tick, everyMs);
            return;
          }
          if (quiet && !long) continue;
          show({ data, running: true });
          onShown?.();
        }
      } catch (thrown) {
        if (signal.aborted) return;
        const error = /** @type {import("./http.js").ApiError} */ (thrown);
        show({ data: error.transient ? state.data : undefined, error });
        if (error.transient) timer = setTimeout(() => run(data), RETRY_MS);
        else if (everyMs > 0 && !data) timer = setTimeout(tick, everyMs);
      } finally {
        onShown?.();
      }
    }
    /**
     * Resolves at the first new rows: a dialog waits for it, and must not wait for the whole scan.
     * @returns {Promise<void>}
     */
    const reload = () => new Promise((resolve) => run(undefined, resolve));
    Object.assign(latest.current, {
      reload,
      stop() {
        if (state.data && !state.data.next) return;
        cancel();
        show({ data: state.data, stopped: true });
      },
      resume() {
        if (!state.stopped) return;
        show({ data: state.data, running: true });
        run(state.data);
      },
    });
    reloaders.add(reload);
    reload();
    return () => {
      cancel();
      reloaders.delete(reload);
    };
  }, [subject, everyMs]);

  /** @type {ScanState} */
  const state = shown.subject === subject ? shown : { running: true };
  const { data, error, running = false, stopped = false, frozen = false } = state;
  return {
    data,
    error,
    running,
    stopped,
    frozen,
    loading: running && !data,
    complete: Boolean(data && !data.next && !error),
    reload: () => latest.current.reload(),
    stop: () => latest.current.stop(),
    resume: () => latest.current.resume(),
  };
}

/** Nothing for a short scan that has ended. @param {{scan: Scan, noun: string}} props */
export function ScanStatus({ scan, noun }) {
  const { data, running, stopped, frozen } = scan;
  if (!data || !(running || stopped || frozen)) return null;
  const { examined, total = 0 } = data;
  const amount =
    total > examined && !scan.complete
      ? `${formatCount(examined)} of ${plural(total, noun)}`
      : plural(examined, noun);
  /** @param {string} text @param {string} label @param {() => unknown} onClick */
  const line = (text, label, onClick) =>
    h(
      "div",
      { className: "spread scan-status" },
      h("span", { role: "status", "aria-busy": running }, text),
      h(Button, { small: true, onClick }, label),
    );
  if (running) return line(`Searching: ${amount} so far.`, "Stop", scan.stop);
  if (stopped) return line(`Stopped after ${amount}. More may match.`, "Continue", scan.resume);
  return line(`Searched ${amount}. These results do not update.`, "Search again", scan.reload);
}

/** @param {{excerpt: {before: string, text: string, after: string}}} props */
export function Match({ excerpt: { before, text, after } }) {
  const [start, match, end] = [before, text, after].map((part) => visible(part, { lines: false }));
  return h("bdi", { className: "text mono" }, start, h("mark", null, match), end);
}
