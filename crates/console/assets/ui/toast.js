// Short messages about the outcome of an action.

import { refresh } from "../lib/refresh.js";
import { createStore } from "../lib/store.js";
import { truncate, visible } from "../lib/text.js";
import { h } from "../vendor/react.js";
import { Button } from "./basics.js";
import { Icon } from "./icons.js";

const SHOWN_MAX = 3;
const SHOWN_MS = 6000;

const toasts = createStore(/** @type {{id: number, message: string, tone: string}[]} */ ([]));
let lastId = 0;

/** @param {number} id */
const dismiss = (id) => toasts.set(toasts.get().filter((item) => item.id !== id));

/** An error (`bad`) stays until it is dismissed. @param {string} message @param {string} [tone] */
export function toast(message, tone = "ok") {
  const id = ++lastId;
  toasts.set([...toasts.get(), { id, message, tone }].slice(-SHOWN_MAX));
  if (tone !== "bad") setTimeout(() => dismiss(id), SHOWN_MS);
}

/** @param {unknown} error */
export const errorMessage = (error) =>
  visible(truncate(error instanceof Error ? error.message : String(error), 1000));

/**
 * Runs an action, reports its outcome and reloads the page's data. Resolves to whether it succeeded.
 * @param {() => Promise<unknown>} action
 * @param {string} [message]
 */
export async function act(action, message) {
  try {
    await action();
    if (message) toast(message);
    return true;
  } catch (error) {
    toast(errorMessage(error), "bad");
    return false;
  } finally {
    refresh();
  }
}

export function Toasts() {
  return h(
    "div",
    { className: "toasts", role: "status", "aria-atomic": false },
    toasts.use().map(({ id, message, tone }) =>
      h(
        "div",
        { key: id, className: `toast tone-${tone}` },
        h(Icon, { name: tone }),
        h("span", null, visible(message)),
        h(Button, {
          kind: "ghost",
          small: true,
          icon: "close",
          label: "Dismiss",
          onClick: () => dismiss(id),
        }),
      ),
    ),
  );
}
