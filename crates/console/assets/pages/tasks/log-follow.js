// Follows a task's log by long polling. Every request names the offset after the last byte that was
// received in full, so a failed request is repeated without losing or repeating output.

import { ApiError, api, formatBytes } from "../../kit.js";
import { follow, POLL_TIMEOUT_MS } from "./follow.js";

/** @param {string} url @param {number} from @param {number} waitMs @param {AbortSignal} signal */
async function readPiece(url, from, waitMs, signal) {
  const response = await api.raw("GET", url, {
    query: { from, wait_ms: waitMs, contiguous: true },
    signal: AbortSignal.any([signal, AbortSignal.timeout(POLL_TIMEOUT_MS)]),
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

/**
 * Fills `buffer` until the log ends, a request fails definitely, or `signal` is aborted.
 * @param {string} url
 * @param {import("./log-buffer.js").LogBuffer} buffer
 * @param {AbortSignal} signal
 * @param {(status: import("./follow.js").FollowStatus) => void} report Called after each request.
 */
export function followLog(url, buffer, signal, report) {
  let [from, attempt] = [0, 1];
  /** @param {number} waitMs */
  async function read(waitMs) {
    const piece = await readPiece(url, from, waitMs, signal);
    if (piece.from > from) {
      const size = formatBytes(piece.from - from);
      buffer.note(`${size} of output dropped: a log keeps its last MiB, at a limited rate`);
    }
    if (piece.bytes.length > 0) {
      if (piece.attempt > attempt) buffer.note(`Attempt ${piece.attempt}`);
      attempt = Math.max(attempt, piece.attempt);
      buffer.append(piece.bytes);
    }
    if (piece.ended) buffer.flush();
    from = piece.next;
    return piece.ended;
  }
  return follow(read, signal, report);
}
