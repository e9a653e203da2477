// What a panel shows instead of data: nothing yet, nothing at all, or an error.

import { useSession } from "../lib/session.js";
import { Fragment, h } from "../vendor/react.js";
import { Button } from "./basics.js";
import { Icon } from "./icons.js";
import { oneLine } from "./layout.js";
import { Command } from "./text.js";
import { errorMessage } from "./toast.js";

/** @import { Node } from "../vendor/react.js" */

/**
 * @param {{title: Node, icon?: string, command?: import("../lib/text.js").CliCommand | false,
 *   actions?: Node, children?: Node}} props
 */
export function Empty({ title, icon = "inbox", command, actions, children }) {
  return h(
    "div",
    { className: "empty" },
    h("div", { className: "empty-icon" }, h(Icon, { name: icon })),
    h("p", { className: "empty-title" }, oneLine(title)),
    children && h("div", { className: "empty-text" }, children),
    command && h(Command, { command }),
    actions && h("div", { className: "row" }, actions),
  );
}

export function Skeleton() {
  return h(
    "div",
    { className: "skeleton" },
    h("span", { className: "sr-only" }, "Loading"),
    h("div"),
    h("div"),
    h("div"),
  );
}

/** @param {{needs?: string, children?: Node}} props */
export function Forbidden({ needs, children }) {
  const { kind, scoped, role } = useSession();
  const needed = needs === "operator" ? "an operator token" : `the ${needs} role`;
  const held = scoped ? "a scoped token" : `the ${role} role`;
  return h(
    Empty,
    { icon: "lock", title: needs ? `This needs ${needed}` : "Your token does not allow this" },
    children && h("p", null, children),
    (kind === "project" || (kind === "person" && role)) &&
      h("p", null, `You are signed in with ${held}.`),
  );
}

/** @param {{error: import("../lib/http.js").ApiError, needs?: string, onRetry?: () => unknown}} props */
export function Failure({ error, needs, onRetry }) {
  const message = errorMessage(error);
  if (error.status === 403) return h(Forbidden, { needs }, !needs && message);
  if (error.code === "UpgradeRequired") {
    return h(
      Empty,
      {
        icon: "upload",
        title: "This needs a newer cluster version",
        command: "bessemer cluster upgrade",
      },
      "Upgrade every node, and then raise the version with an operator token.",
    );
  }
  if (error.status === 404) return h(Empty, { icon: "search", title: "Not found" }, message);
  const actions = onRetry && h(Button, { icon: "retry", onClick: onRetry }, "Try again");
  return h(Empty, { icon: "warn", title: "This could not be loaded", actions }, message);
}

/**
 * Renders the data of a poll. During a transient error the content is hidden, and keeps its state.
 * @param {{of: import("../lib/poll.js").Poll<any>, render: (data: any) => Node, needs?: string}} props
 */
export function Panel({ of: { data, error, loading, reload }, render, needs }) {
  return h(
    Fragment,
    null,
    loading && h(Skeleton),
    error && h(Failure, { error, needs, onRetry: reload }),
    data !== undefined && h("div", { className: "contents", hidden: Boolean(error) }, render(data)),
  );
}
