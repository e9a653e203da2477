// Repeats a long poll until its source ends, through failovers and lost connections.

import { ApiError, Badge, errorMessage, h } from "../../kit.js";
import { pause } from "../../lib/http.js";

export const POLL_TIMEOUT_MS = 30_000;
const WAIT_MS = 10_000;
/** Limits how often a chatty task makes the page render. */
const PACE_MS = 100;
const RETRY_PAUSE_MS_MAX = 3000;
const BADGES = {
  loading: ["Loading", "neutral"],
  live: ["Live", "ok"],
  reconnecting: ["Reconnecting", "warn"],
  ended: ["Ended", "neutral"],
  failed: ["Stopped", "bad"],
};

/** @typedef {{state: keyof typeof BADGES, error?: string}} FollowStatus */

/** @param {{status: FollowStatus}} props */
export function FollowBadge({ status }) {
  const [label, tone] = BADGES[status.state];
  return h(Badge, { tone }, label);
}

/** A hidden tab must not hold one of the browser's few connections to the node. @param {AbortSignal} signal */
async function untilVisible(signal) {
  if (!document.hidden) return;
  await new Promise((resolve) =>
    document.addEventListener("visibilitychange", resolve, { once: true, signal }),
  );
}

/**
 * Calls `read` until it returns true, it fails definitely, or `signal` is aborted.
 * @param {(waitMs: number) => Promise<boolean>} read Must not move its position if it fails.
 * @param {AbortSignal} signal
 * @param {(status: FollowStatus) => void} report Called after each request.
 */
export async function follow(read, signal, report) {
  let [waitMs, failures] = [0, 0];
  while (!signal.aborted) {
    try {
      if (await read(waitMs)) return report({ state: "ended" });
      [waitMs, failures] = [WAIT_MS, 0];
      report({ state: "live" });
    } catch (error) {
      if (signal.aborted) return;
      if (error instanceof ApiError && !error.transient) {
        return report({ state: "failed", error: errorMessage(error) });
      }
      [waitMs, failures] = [0, failures + 1];
      report({ state: "reconnecting" });
    }
    await pause(Math.min(PACE_MS * 2 ** failures, RETRY_PAUSE_MS_MAX));
    await untilVisible(signal);
  }
}
