// Follows a task's log by long polling. Every request names the offset after the last byte that was
// received in full, so a failed request is repeated without losing or repeating output.

import { ApiError, api, errorMessage, formatBytes } from "../../kit.js";
import { pause } from "../../lib/http.js";

const WAIT_MS = 10_000;
const TIMEOUT_MS = 30_000;
/** Limits how often a chatty task makes the page render. */
const PACE_MS = 100;
const RETRY_PAUSE_MS_MAX = 3000;

/** @typedef {{state: "loading" | "live" | "reconnecting" | "ended" | "failed", error?: string}} LogStatus */

/** @param {string} url @param {number} from @param {number} waitMs @param {AbortSignal} signal */
async function readPiece(url, from, waitMs, signal) {
  const response = await api.raw("GET", url, {
    query: { from, wait_ms: waitMs, contiguous: true },
    signal: AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT_MS)]),
    timeoutMs: 0,
  });
  /** @param {string} name */
  const header = (name) => response.headers.get(`Bessemer-Log-${name}`);
  if (!header("From") || !header("Next")) {
    const detail = "The response lacks its Bessemer-Log headers. A proxy may have removed them.";
    throw new ApiError(response.status, { code: "Unexpected", detail });
  }
  return {
    bytes: new Uint8Array(await response.arrayBuffer()),
    from: Number(header("From")),
    next: Number(header("Next")),
    attempt: Number(header("Attempt")),
    ended: header("Ended") === "true",
  };
}

/** A hidden tab must not hold one of the browser's few connections to the node. @param {AbortSignal} signal */
async function untilVisible(signal) {
  if (!document.hidden) return;
  await new Promise((resolve) =>
    document.addEventListener("visibilitychange", resolve, { once: true, signal }),
  );
}

/**
 * Fills `buffer` until the log ends, a request fails definitely, or `signal` is aborted.
 * @param {string} url
 * @param {import("./log-buffer.js").LogBuffer} buffer
 * @param {AbortSignal} signal
 * @param {(status: LogStatus) => void} report Called after each request.
 */
export async function followLog(url, buffer, signal, report) {
  let [from, attempt, waitMs, failures] = [0, 1, 0, 0];
  while (!signal.aborted) {
    let piece;
    try {
      piece = await readPiece(url, from, waitMs, signal);
    } catch (error) {
      if (signal.aborted) return;
      if (error instanceof ApiError && !error.transient) {
        return report({ state: "failed", error: errorMessage(error) });
      }
      report({ state: "reconnecting" });
      waitMs = 0;
      await pause(Math.min(PACE_MS * 2 ** ++failures, RETRY_PAUSE_MS_MAX));
      await untilVisible(signal);
      continue;
    }
    if (piece.from > from) {
      const size = formatBytes(piece.from - from);
      buffer.note(`${size} of output dropped: a log keeps its last MiB, at a limited rate`);
    }
    if (piece.bytes.length > 0) {
      if (piece.attempt > attempt) buffer.note(`Attempt ${piece.attempt}`);
      attempt = Math.max(attempt, piece.attempt);
      buffer.append(piece.bytes);
    }
    if (piece.ended) {
      buffer.flush();
      return report({ state: "ended" });
    }
    [from, waitMs, failures] = [piece.next, WAIT_MS, 0];
    report({ state: "live" });
    await pause(PACE_MS);
    await untilVisible(signal);
  }
}
