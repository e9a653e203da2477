// The sign-in, and what its token may do. The server enforces permissions; the console uses them
// only to decide what to offer.

import { useMemo } from "../vendor/react.js";
import { reportFailure } from "./connection.js";
import { ApiError, exchange, readJson } from "./http.js";
import { ROOT, useRoute } from "./router.js";
import { createStore } from "./store.js";

const SESSION_URL = `${ROOT}/session`;
export const SSO_URL = `${ROOT}/sso`;
const ROLES = ["reader", "member", "owner"];

/**
 * @typedef {"reader" | "member" | "owner" | "operator"} Need
 *
 * @typedef {object} Session
 * @property {"admin" | "operator" | "project" | "person"} kind
 * @property {boolean} [operator] Of a person.
 * @property {{id: string, name: string, role: string}[]} [projects] Of a person.
 * @property {string} [name]
 * @property {string} [role]
 * @property {string | null} [token_id]
 * @property {{id: string, name?: string} | null} project
 * @property {boolean} scoped
 * @property {string[]} [permissions] Of a scoped token, as `ACTION:PATTERN`.
 * @property {number} node
 * @property {string} version
 * @property {number} [expires_at_ms]
 */

/** `session` is undefined until it is known, and null when signed out. `notice` says why. */
export const signInState = createStore(
  /** @type {{session?: Session | null, notice?: string}} */ ({}),
);

/** @returns {Promise<Session>} */
export const readSession = () => exchange("GET", SESSION_URL, {}, readJson);

/** Reads the session from the node. If the node cannot tell, the state stays as it is. */
export async function checkSession() {
  const before = signInState.get();
  try {
    const session = await readSession();
    const changed = JSON.stringify(session) !== JSON.stringify(before.session);
    if (changed && signInState.get() === before) signInState.set({ session });
  } catch (error) {
    if (signInState.get() !== before) return;
    if (!(error instanceof ApiError) || error.transient) reportFailure(error, SESSION_URL);
    else if (error.status === 401) endSession();
    else signInState.set({ session: null, notice: error.message });
  }
}

/** Shows the sign-in page, because the node no longer accepts the cookie. */
export function endSession() {
  const { session } = signInState.get();
  if (session === null) return;
  const cause = session?.kind === "person" ? "you were signed out" : "its token was revoked";
  const notice = session && `Your session has ended. It expired, or ${cause}.`;
  signInState.set({ session: null, notice });
}

/** @param {string} token */
export async function signIn(token) {
  await exchange("POST", SESSION_URL, { body: { token } }, readJson);
  await confirmSession();
}

/** After a sign-in, finds out whether the browser accepted the cookie. */
export async function confirmSession() {
  try {
    signInState.set({ session: await readSession() });
  } catch (error) {
    if (!(error instanceof ApiError) || error.status !== 401) throw error;
    throw new Error("The browser did not keep the session cookie. Allow cookies for this site.");
  }
}

export async function signOut() {
  const { unconfirmed } = await exchange("DELETE", SESSION_URL, {}, readJson);
  const notice =
    unconfirmed &&
    "This browser is signed out, but the cluster did not confirm it. A copy of its cookie may work until it expires or an operator ends your sign-ins.";
  signInState.set({ session: null, notice });
}

/**
 * Whether a whole name matches a permission's pattern: `*` is any text, and `\` escapes.
 * @param {string} pattern
 * @param {string} name
 */
function matches(pattern, name) {
  const literals = [""];
  for (const [token, escaped] of pattern.matchAll(/\\(.)|./gsu)) {
    if (token === "*") literals.push("");
    else literals[literals.length - 1] += escaped ?? token;
  }
  if (literals.length === 1) return name === literals[0];
  const last = literals[literals.length - 1];
  if (!name.startsWith(literals[0])) return false;
  let at = literals[0].length;
  for (const literal of literals.slice(1, -1)) {
    const found = name.indexOf(literal, at);
    if (found < 0) return false;
    at = found + literal.length;
  }
  return name.length - at >= last.length && name.endsWith(last);
}

/** @param {Session} session @param {Need} need @param {string} [action] @param {string} [name] */
function allows(session, need, action, name) {
  if (session.operator ?? session.kind !== "project") return true;
  if (need === "operator") return false;
  if (!session.scoped) return ROLES.indexOf(session.role ?? "") >= ROLES.indexOf(need);
  if (!action) return need === "reader";
  const actions = action === "manage-functions" ? [action, "manage"] : [action];
  return (session.permissions ?? []).some((permission) =>
    actions.some(
      (one) =>
        permission.startsWith(`${one}:`) &&
        (name === undefined || matches(permission.slice(one.length + 1), name)),
    ),
  );
}

/**
 * The session, for components that are shown only while signed in. For a scoped token, `can`
 * checks `action` on `name`, or on any name if there is none. A person's `role` is that in the
 * current project.
 * @returns {Session & {can: (need: Need, action?: string, name?: string) => boolean}}
 */
export function useSession() {
  const session = /** @type {Session} */ (signInState.use().session);
  const { project } = useRoute();
  return useMemo(() => {
    const role = session?.role ?? session?.projects?.find(({ id }) => id === project)?.role;
    const here = { ...session, role };
    return { ...here, can: (need, action, name) => allows(here, need, action, name) };
  }, [session, project]);
}
