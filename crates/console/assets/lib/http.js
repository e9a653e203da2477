// One HTTP exchange with the node, with its failures as `ApiError`.

import { createStore } from "./store.js";

const TIMEOUT_MS = 15_000;

/** From the node's last response: `ok`, `no-quorum` or `behind`. Some reads succeed in any of them. */
export const nodeHealth = createStore("ok");

/** A problem document of the API, or a request that got none (`status` 0). */
export class ApiError extends Error {
  /** @param {number} status @param {{code: string, detail: string}} problem */
  constructor(status, problem) {
    super(problem.detail);
    this.status = status;
    this.code = problem.code;
    this.problem = problem;
    /** Whether the same request may succeed later. */
    this.transient =
      status === 0 || status === 429 || (status >= 500 && status <= 504 && status !== 501);
  }
}

/**
 * @typedef {object} Exchange
 * @property {unknown} [body] Sent as it is if a `Blob` or `Uint8Array`, and otherwise as JSON.
 * @property {Record<string, string>} [headers]
 * @property {AbortSignal} [signal]
 * @property {number} [timeoutMs] Limit for the response, including `read`. 0 disables it.
 */

/**
 * Sends a request, and passes a successful response to `read`.
 * @template T
 * @param {string} method
 * @param {string} url
 * @param {Exchange} options
 * @param {(response: Response) => T | Promise<T>} read
 * @returns {Promise<T>}
 */
export async function exchange(method, url, { body, headers, signal, timeoutMs }, read) {
  const binary = body instanceof Blob || body instanceof Uint8Array;
  const type = binary ? "application/octet-stream" : "application/json";
  // The duration of an upload depends on its size.
  const limitMs = timeoutMs ?? (binary ? 0 : TIMEOUT_MS);
  const timeout = new AbortController();
  const timer = limitMs > 0 ? setTimeout(() => timeout.abort(), limitMs) : undefined;
  try {
    const response = await fetch(url, {
      method,
      headers: {
        "X-Bessemer-Console": "1",
        ...(body === undefined ? {} : { "Content-Type": type }),
        ...headers,
      },
      body: binary ? /** @type {BodyInit} */ (body) : JSON.stringify(body),
      cache: "no-store",
      signal: signal ? AbortSignal.any([signal, timeout.signal]) : timeout.signal,
    });
    nodeHealth.set(response.headers.get("X-Bessemer-Health") ?? nodeHealth.get());
    if (!response.ok) throw await failure(response);
    return await read(response);
  } catch (error) {
    if (error instanceof ApiError || signal?.aborted) throw error;
    const detail = timeout.signal.aborted
      ? `The node did not respond within ${limitMs / 1000} seconds.`
      : "The connection to the node failed.";
    const outcome = method === "GET" ? "" : " The request may have been applied.";
    throw new ApiError(0, { code: "Unreachable", detail: detail + outcome });
  } finally {
    clearTimeout(timer);
  }
}

/** @param {Response} response */
async function failure(response) {
  const { status } = response;
  const problem = await response.json().catch(() => null);
  if (typeof problem?.code === "string") return new ApiError(status, problem);
  // A load balancer without a healthy node responds with a page of its own.
  const code = status >= 502 && status <= 504 ? "Unreachable" : "Unexpected";
  return new ApiError(status, { code, detail: `The server responded with status ${status}.` });
}

/** @param {Response} response @returns {Promise<any>} */
export async function readJson(response) {
  const text = await response.text();
  try {
    return text ? JSON.parse(text) : {};
  } catch {
    throw new ApiError(response.status, {
      code: "Unexpected",
      detail: "The response is not JSON.",
    });
  }
}

/** @param {number} ms @returns {Promise<void>} */
export const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
