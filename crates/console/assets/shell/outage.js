// What the console says while it cannot get current data.

import { Button, Command, formatTime, h, href, Notice, useConnection } from "../kit.js";

const MESSAGES = {
  offline: {
    title: "Connection lost",
    text: "This node does not respond. It may be restarting, or your network may be down. Every other node serves the console too.",
  },
  "no-quorum": {
    title: "The cluster has no quorum",
    text: "This node cannot reach a leader, so it can neither read current data nor apply changes. A majority of the nodes must be running and connected.",
  },
};

/** @param {{pageHidden: boolean, operator: boolean}} props */
export function Outage({ pageHidden, operator }) {
  const { state, sinceMs } = useConnection();
  if (state === "ok") return null;
  const { title, text } = MESSAGES[state];
  const diagnose = state === "no-quorum" && operator;
  return h(
    "div",
    { className: "outage stack" },
    h(Notice, { tone: "bad", title, role: "alert" }, text),
    pageHidden &&
      h(
        "div",
        { className: "card" },
        h(
          "div",
          { className: "empty" },
          h("div", { className: "spinner" }),
          h("h1", { className: "empty-title" }, "Waiting for current data"),
          h(
            "p",
            { className: "empty-text" },
            `The page is hidden because its numbers may be out of date. The console has been retrying since ${formatTime(sinceMs)}, and continues by itself.`,
          ),
          diagnose && h(Command, { command: "bessemer cluster status" }),
          diagnose && h(Button, { href: href("", "cluster"), icon: "cluster" }, "Show the nodes"),
        ),
      ),
  );
}
