// Single sign-on: leaving for the identity provider, and returning from it. Loaded on first use.

import { exchange, readJson } from "../lib/http.js";
import { navigate, ROOT } from "../lib/router.js";
import { confirmSession, readSession, SSO_URL, signInState } from "../lib/session.js";

/** The node waits for the provider, and then for a quorum. */
const TIMEOUT_MS = 40_000;
const VIEW_KEY = "bessemer.sso-view";

/** Goes to the provider. The current view stays in this tab, and is not sent to it. */
export async function leave() {
  const { url } = await exchange("POST", SSO_URL, { timeoutMs: TIMEOUT_MS }, readJson);
  swapView(location.pathname + location.search);
  location.assign(url);
}

/** Stores the view to return to, and returns the previous one. @param {string} view */
function swapView(view) {
  try {
    const previous = sessionStorage.getItem(VIEW_KEY);
    sessionStorage.setItem(VIEW_KEY, view);
    return previous;
  } catch {
    return null;
  }
}

/** Anyone can link to the callback, so only a plain error code is quoted. @param {string} [code] */
function providerError(code = "") {
  const quoted = /^[a-z_]{1,32}$/.test(code) ? ` (${code})` : "";
  return new Error(`The identity provider did not sign you in${quoted}.`);
}

/** Completes the sign-in at the callback URL. */
export async function complete() {
  const { code, state, iss, error } = Object.fromEntries(new URLSearchParams(location.search));
  // The code leaves the address bar before anything else happens.
  navigate(swapView("") || `${ROOT}/`, { replace: true });
  try {
    if (error || !code) throw providerError(error);
    const body = { code, state: state ?? "", iss };
    await exchange("PUT", SSO_URL, { body, timeoutMs: TIMEOUT_MS }, readJson);
    await confirmSession();
  } catch (thrown) {
    // A stray callback does not disturb an existing session.
    const session = await readSession().catch(() => null);
    signInState.set({ session, notice: /** @type {Error} */ (thrown).message });
  }
}
