// The sign-in page. It is shown at whatever URL was requested, so signing in continues there.

import {
  ApiError,
  Button,
  Command,
  Confirm,
  errorMessage,
  Field,
  formValues,
  h,
  Notice,
  signIn,
  useEffect,
  useState,
  useTitle,
} from "../kit.js";
import { exchange, readJson } from "../lib/http.js";
import { SSO_URL } from "../lib/session.js";
import { Brand, ThemeSwitch } from "./sidebar.js";

/** @param {unknown} error */
export function signInFailure(error) {
  const refused = error instanceof ApiError && error.status === 401;
  return refused
    ? "This token is not valid. It may have expired or been revoked."
    : errorMessage(error);
}

/** @param {{token: string, target: string, onClose: () => void}} props */
export function ReplaceSession({ token, target, onClose }) {
  async function onConfirm() {
    await signIn(token);
    // Nothing that the previous session loaded may remain.
    location.replace(target);
  }
  return h(
    Confirm,
    { title: "Sign in with this link?", confirm: "Replace my session", onConfirm, onClose },
    "You are already signed in. The link's token would replace yours in every tab. Continue only if you trust where the link came from.",
  );
}

/** @param {{redirectUrl: string, onError: (message: string) => void}} props */
function SingleSignOn({ redirectUrl, onError }) {
  const [busy, setBusy] = useState(false);
  const home = new URL(".", redirectUrl);
  async function onClick() {
    setBusy(true);
    await import("./sso.js")
      .then(({ leave }) => leave())
      .catch((error) => onError(errorMessage(error)));
    setBusy(false);
  }
  // The attempt's cookie must be set where the provider returns to.
  const button = location.href.startsWith(home.href)
    ? h(Button, { kind: "primary", disabled: busy, onClick }, "Continue with single sign-on")
    : h(Button, { kind: "primary", href: home.href }, "Go to the single sign-on address");
  return h(
    "div",
    { className: "sign-in-help" },
    button,
    h("p", { className: "muted small" }, "or use a token"),
  );
}

/** @param {{notice?: string}} props */
export function SignIn({ notice }) {
  const [error, setError] = useState("");
  const [busy, setBusy] = useState(false);
  const [redirectUrl, setRedirectUrl] = useState("");
  useTitle("Sign in");
  useEffect(() => {
    exchange("GET", SSO_URL, {}, readJson).then(
      (sso) => setRedirectUrl(sso.redirect_url),
      () => setRedirectUrl(""),
    );
  }, []);

  /** @param {SubmitEvent} event */
  async function submit(event) {
    event.preventDefault();
    if (busy) return;
    setBusy(true);
    setError("");
    try {
      await signIn(formValues(/** @type {HTMLFormElement} */ (event.target)).token.trim());
    } catch (thrown) {
      setError(signInFailure(thrown));
      setBusy(false);
    }
  }

  return h(
    "main",
    { className: "sign-in" },
    h(Brand),
    h(
      "form",
      { className: "card stack", onSubmit: submit, "aria-busy": busy },
      h(
        "div",
        null,
        h("h1", null, "Sign in"),
        h("p", { className: "muted" }, `to the cluster at ${location.host}`),
      ),
      (error || notice) &&
        h(Notice, { tone: error ? "bad" : "warn", role: "alert" }, error || notice),
      redirectUrl && h(SingleSignOn, { redirectUrl, onError: setError }),
      h(Field, {
        name: "token",
        label: "Token",
        type: "password",
        required: true,
        mono: true,
        autoFocus: true,
        autoComplete: "current-password",
        hint: "A project token, an operator token or the admin token. The console can do what the token can.",
      }),
      h(Button, { type: "submit", kind: redirectUrl ? undefined : "primary" }, "Sign in"),
    ),
    h(
      "div",
      { className: "sign-in-help" },
      h("p", { className: "muted small" }, "No token? An owner of the project can create one:"),
      h(Command, { command: "bessemer token create --role reader" }),
    ),
    h(ThemeSwitch),
  );
}
