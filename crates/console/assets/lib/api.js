// Client of the /v1 API, authenticated by the session cookie.

import { reportFailure } from "./connection.js";
import { ApiError, exchange, pause, readJson } from "./http.js";
import { queryString, ROOT } from "./router.js";
import { endSession } from "./session.js";

export { ApiError };

const RETRY_PAUSES_MS = [300, 1200];

/**
 * @typedef {import("./http.js").Exchange & {query?: import("./router.js").Query, key?: string | boolean}} RequestOptions
 */

/**
 * Template tag that encodes each value as one path segment. Browsers resolve `.` and `..` even if
 * they are percent-encoded, so the node accepts them as `@.` and `@..`.
 * @param {TemplateStringsArray} parts
 * @param {...(string | number)} values
 */
export function path(parts, ...values) {
  const segments = values.map((value) => encodeURIComponent(value).replace(/^\.\.?$/, "@$&"));
  return String.raw({ raw: parts }, ...segments);
}

/** A random idempotency key. `crypto.randomUUID` is missing on pages served without TLS. */
export function newKey() {
  const words = crypto.getRandomValues(new Uint32Array(4));
  return `console-${Array.from(words, (word) => word.toString(16).padStart(8, "0")).join("")}`;
}

/**
 * @template T
 * @param {string} method
 * @param {string} url
 * @param {RequestOptions} options
 * @param {(response: Response) => T | Promise<T>} read
 */
async function request(method, url, { query, key, ...options }, read) {
  const target = `${ROOT}/api${url}${queryString(query)}`;
  if (key)
    options.headers = { ...options.headers, "Idempotency-Key": key === true ? newKey() : key };
  let unknown = false;
  for (let attempt = 0; ; attempt++) {
    try {
      return await exchange(method, target, options, read);
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      if (error.status === 401) endSession();
      // A later "not applied" covers only that attempt, so an unknown outcome stays unknown.
      unknown ||= error.code === "Unreachable" || error.code === "OutcomeUnknown";
      const repeatable = key && unknown && error.transient;
      if (repeatable && attempt < RETRY_PAUSES_MS.length) {
        await pause(RETRY_PAUSES_MS[attempt]);
        continue;
      }
      reportFailure(error, method === "GET" && read === readJson ? target : undefined);
      if (!repeatable) throw error;
      const detail = "The cluster did not confirm the request, so it may have been applied.";
      throw new ApiError(error.status, { code: "OutcomeUnknown", detail });
    }
  }
}

/**
 * @param {string} method
 * @returns {(url: string, body?: unknown, options?: RequestOptions) => Promise<any>}
 */
function write(method) {
  return (url, body, options) =>
    request(method, url, { ...options, body: body ?? undefined }, readJson);
}

export const api = {
  /** @type {(url: string, query?: import("./router.js").Query, options?: RequestOptions) => Promise<any>} */
  get: (url, query, options) => request("GET", url, { query, ...options }, readJson),
  post: write("POST"),
  put: write("PUT"),
  patch: write("PATCH"),
  delete: write("DELETE"),
  /**
   * The timeout ends with the response's headers, so the body may be a stream.
   * @type {(method: string, url: string, options?: RequestOptions) => Promise<Response>}
   */
  raw: (method, url, options = {}) => request(method, url, options, (response) => response),
};
