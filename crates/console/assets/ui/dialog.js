// Modal dialogs on the native element, which traps the focus and handles Escape.

import { newKey } from "../lib/api.js";
import { refresh } from "../lib/refresh.js";
import { createStore } from "../lib/store.js";
import { visible } from "../lib/text.js";
import {
  createPortal,
  Fragment,
  h,
  useEffect,
  useId,
  useLayoutEffect,
  useRef,
  useState,
} from "../vendor/react.js";
import { Button, classes, Notice } from "./basics.js";
import { Field, formValues } from "./field.js";
import { oneLine } from "./layout.js";
import { errorMessage, toast } from "./toast.js";

/** @import { Node } from "../vendor/react.js" */

const opened = createStore(/** @type {{id: number, node: Node}[]} */ ([]));
let lastId = 0;

/** Shows a dialog until it calls `close`. @param {(close: () => void) => Node} render */
export function openDialog(render) {
  const id = ++lastId;
  const close = () => opened.set(opened.get().filter((dialog) => dialog.id !== id));
  opened.set([...opened.get(), { id, node: render(close) }]);
}

/** Renders the dialogs of `openDialog`. Signing out and the browser's Back button close them. */
export function Dialogs() {
  useEffect(() => {
    const closeAll = () => opened.set([]);
    addEventListener("popstate", closeAll);
    return () => {
      removeEventListener("popstate", closeAll);
      closeAll();
    };
  }, []);
  return opened.use().map(({ id, node }) => h(Fragment, { key: id }, node));
}

/**
 * A dialog without a form. `bare` leaves the padding of the content to the children. `locked`
 * ignores Escape.
 * @param {{title: Node, description?: Node, wide?: boolean, bare?: boolean, locked?: boolean,
 *   actions?: Node, onClose: () => unknown, children?: Node}} props
 */
export function Dialog({ title, description, wide, bare, locked, actions, onClose, children }) {
  const id = useId();
  const ref = useRef(/** @type {HTMLDialogElement | null} */ (null));
  const [opener] = useState(document.activeElement);
  useLayoutEffect(() => {
    const dialog = ref.current;
    dialog?.showModal();
    const first =
      dialog?.querySelector("input:enabled, textarea:enabled, select:enabled") ??
      dialog?.querySelector(".dialog-footer button");
    if (first instanceof HTMLElement) first.focus();
    return () => {
      dialog?.close();
      const target = opener?.isConnected ? opener : document.querySelector("main");
      if (target instanceof HTMLElement) target.focus({ preventScroll: true });
    };
  }, []);
  return createPortal(
    h(
      "dialog",
      {
        ref,
        className: classes("dialog", wide && "wide"),
        "aria-labelledby": id,
        closedby: locked ? "none" : undefined,
        onCancel: (event) => locked && event.preventDefault(),
        onClose: (event) => event.target === ref.current && onClose(),
      },
      h(
        "div",
        { className: "dialog-header" },
        h("h2", { id }, oneLine(title)),
        description && h("div", { className: "muted" }, description),
      ),
      bare ? children : h("div", { className: "dialog-body" }, children),
      !bare && h(Footer, null, h(Button, { onClick: onClose }, "Close"), actions),
    ),
    document.body,
  );
}

/** The buttons and any error, which stay in view while a long form scrolls. @param {{error?: string, children?: Node}} props */
function Footer({ error, children }) {
  return h(
    "div",
    { className: "dialog-end" },
    error &&
      h("div", { className: "dialog-error" }, h(Notice, { tone: "bad", role: "alert" }, error)),
    h("div", { className: "dialog-footer" }, children),
  );
}

/**
 * While `onSubmit` runs, the dialog cannot be closed, because that would hide the outcome. If it is
 * `abortable` it can, and `signal` is then aborted.
 * @param {{title: Node, description?: Node, submit?: Node, danger?: boolean, wide?: boolean,
 *   disabled?: boolean, abortable?: boolean,
 *   onSubmit: (values: Record<string, any>, key: string, signal: AbortSignal) => unknown,
 *   onClose: () => unknown, children?: Node}} props
 */
export function FormDialog({
  submit = "Save",
  danger,
  disabled,
  abortable,
  onSubmit,
  children,
  ...dialog
}) {
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState("");
  const attempt = useRef({ values: "", key: "", running: false });
  const [closed] = useState(() => new AbortController());
  useEffect(() => () => closed.abort(), []);
  const locked = busy && !abortable;

  /** @param {SubmitEvent} event */
  async function send(event) {
    event.preventDefault();
    event.stopPropagation();
    const state = attempt.current;
    if (state.running || disabled) return;
    state.running = true;
    setBusy(true);
    setError("");
    try {
      const values = formValues(/** @type {HTMLFormElement} */ (event.target));
      const text = JSON.stringify(values, (_, value) =>
        value instanceof File ? [value.name, value.size, value.lastModified] : value,
      );
      // Submitting the same values again must not repeat a request whose outcome was unknown.
      if (text !== state.values) Object.assign(state, { values: text, key: newKey() });
      const result = await onSubmit(values, state.key, closed.signal);
      state.values = "";
      if (result !== false) dialog.onClose();
      refresh();
    } catch (thrown) {
      const { transient, code, name } = /** @type {Partial<import("../lib/api.js").ApiError>} */ (
        thrown
      );
      // The cluster would repeat a definite rejection for the same key.
      if (transient === false) state.values = "";
      const advice =
        code === "OutcomeUnknown" ? " Submit this form again, unchanged, to find out." : "";
      if (!closed.signal.aborted) setError(errorMessage(thrown) + advice);
      else if (name === "AbortError")
        toast("Cancelled. If all of it had been sent, it may still be applied.", "warn");
      else toast(errorMessage(thrown), "bad");
    } finally {
      state.running = false;
      setBusy(false);
    }
  }

  return h(
    Dialog,
    { ...dialog, bare: true, locked },
    h(
      "form",
      { onSubmit: send, "aria-busy": busy },
      h("div", { className: "dialog-body" }, children),
      h(
        Footer,
        { error },
        h(Button, { onClick: dialog.onClose, disabled: locked }, "Cancel"),
        h(
          Button,
          { type: "submit", kind: danger ? "danger solid" : "primary", disabled },
          oneLine(submit),
        ),
      ),
    ),
  );
}

/**
 * @param {{title: Node, confirm: Node, danger?: boolean, typed?: string, disabled?: boolean,
 *   onConfirm: (key: string) => unknown, onClose: () => unknown, children?: Node}} props
 */
export function Confirm({ confirm, typed, disabled, onConfirm, children, ...dialog }) {
  const [text, setText] = useState("");
  // A name with control characters is matched as it is shown, so that it can be copied.
  const expected = typed && visible(typed, { lines: false });
  return h(
    FormDialog,
    {
      ...dialog,
      submit: confirm,
      disabled: disabled || Boolean(expected && text.trim() !== expected.trim()),
      onSubmit: (_, key) => onConfirm(key),
    },
    children && h("div", { className: "dialog-text" }, children),
    expected &&
      h(Field, {
        name: "confirmation",
        label: h(Fragment, null, "Type ", h("code", null, expected), " to confirm"),
        mono: true,
        onChange: setText,
      }),
  );
}
