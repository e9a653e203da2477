// The settings that send messages to a queue, and those that take them from it.

import { Card, Fragment, h, Panel, Table, Text, useGet } from "../../kit.js";
import { NameLink, queuePath } from "./model.js";

/** @typedef {{kind: string, queue?: string, code?: string, name?: string}} Route */

/** @type {Record<string, string | undefined>} */
const KINDS = {
  route: "HTTP route",
  worker: "Worker",
  subscriber: "Subscriber",
  dead_letter: "Dead letters",
  error_queue: "Failed pushes",
  alert: "Size alerts",
  on_success: "Task results",
  on_failure: "Task failures",
};

/** @param {{project: string, title: string, rows: Route[], none: string, partial?: boolean}} props */
function Side({ project, title, rows, none, partial }) {
  /** @param {Route} route */
  function end({ queue, code, name = "" }) {
    if (queue) return h(Fragment, null, "Queue ", h(NameLink, { project, name: queue }));
    if (code) {
      return h(Fragment, null, "Function ", h(NameLink, { project, name: code, page: "code" }));
    }
    return h(Text, { value: name });
  }
  return h(
    Card,
    { title, flush: true },
    h(Table, {
      label: title,
      rows,
      empty: h("p", { className: "table-none muted" }, partial ? "None was found." : none),
      columns: [
        { label: "Name", cell: end },
        { label: "Setting", cell: ({ kind }) => KINDS[kind] ?? kind },
      ],
    }),
    partial &&
      h(
        "p",
        { className: "queues-footer" },
        "There may be more: the project is large, or your token may read only a part of it.",
      ),
  );
}

/** @param {import("./model.js").QueueProps} props */
export function Routes({ project, queue }) {
  return h(Panel, {
    of: useGet(`${queuePath(project, queue.name)}/routes`, {}, { everyMs: 30_000 }),
    render: ({ inbound, outbound, partial }) =>
      h(
        "div",
        { className: "grid-2" },
        h(Side, {
          project,
          title: "Sources",
          rows: inbound,
          partial,
          none: "Only clients post to this queue.",
        }),
        h(Side, {
          project,
          title: "Destinations",
          rows: outbound,
          none: "Only consumers take its messages.",
        }),
      ),
  });
}
