// Whether the node is reachable and has a quorum. A failed request starts a watch, which probes
// until both hold again.

import { ApiError, exchange, pause, readJson } from "./http.js";
import { refresh } from "./refresh.js";
import { ROOT } from "./router.js";
import { createStore } from "./store.js";

const PROBE_EVERY_MS = 2000;
const PROBE_TIMEOUT_MS = 5000;

/** @typedef {"ok" | "offline" | "no-quorum"} ConnectionState */

const connection = createStore({ state: /** @type {ConnectionState} */ ("ok"), sinceMs: 0 });
let watching = false;
/** A read that failed for lack of a leader. Its success shows that the quorum is back. */
let quorumProbe = "";

export const useConnection = connection.use;

/** @param {unknown} error @returns {ConnectionState} */
function stateAfter(error) {
  if (!(error instanceof ApiError)) return "ok";
  if (error.code === "Unreachable" || error.code === "ShuttingDown") return "offline";
  return error.code === "NoLeader" ? "no-quorum" : "ok";
}

/** @param {ConnectionState} state */
function setState(state) {
  const before = connection.get();
  if (state === before.state) return;
  connection.set({ state, sinceMs: before.state === "ok" ? Date.now() : before.sinceMs });
}

/**
 * @param {unknown} error
 * @param {string} [url] The failed request, if it is safe to repeat.
 */
export function reportFailure(error, url) {
  const state = stateAfter(error);
  if (state === "ok") return;
  if (state === "no-quorum" && url) {
    quorumProbe = url;
    setState(state);
  }
  checkConnection();
}

/** Probes the node now, unless that is already going on. */
export function checkConnection() {
  if (!watching) watch();
}

async function probe() {
  try {
    // One slow operation does not mean that the node is gone, so a static file decides that.
    await exchange("GET", `${ROOT}/assets/favicon.svg`, { timeoutMs: PROBE_TIMEOUT_MS }, (file) =>
      file.text(),
    );
    if (quorumProbe) await exchange("GET", quorumProbe, {}, readJson);
    return "ok";
  } catch (error) {
    return stateAfter(error);
  }
}

async function watch() {
  watching = true;
  for (;;) {
    const state = await probe();
    if (state === "ok") {
      quorumProbe = "";
      // The page stays hidden until its numbers are new.
      if (connection.get().state !== "ok") await refresh();
      if (!quorumProbe) break;
    } else {
      setState(state);
    }
    do await pause(PROBE_EVERY_MS);
    while (document.hidden);
  }
  watching = false;
  setState("ok");
}

addEventListener("offline", checkConnection);
