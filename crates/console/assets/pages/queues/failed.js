// The messages of a push queue whose last retry failed, and the redrives that send them again.

import {
  Button,
  Card,
  Empty,
  Fragment,
  h,
  Pager,
  Panel,
  Table,
  Time,
  useQuery,
  useSession,
} from "../../kit.js";
import { ScanStatus } from "../../lib/scan.js";
import { confirmDeleteMessage } from "./delete.js";
import { PreviewLink, useMessages } from "./messages.js";
import { Count } from "./model.js";
import { Moves } from "./moves.js";
import { openMove, openRedrive } from "./redrive.js";

/** @param {import("./model.js").QueueProps} props */
export function Failed({ project, queue: { name, failed = 0, push } }) {
  const consumes = useSession().can("member", "consume", name);
  const redrives = consumes && failed > 0;
  const { previous } = useQuery();
  const scan = useMessages(project, name, { state: "failed", previous });
  const rows = scan.data?.rows ?? [];
  /** @param {{id: string}} message */
  const rowActions = ({ id }) =>
    h(
      "div",
      { className: "row queues-actions" },
      redrives &&
        h(Button, { small: true, onClick: () => openRedrive(project, name, [id]) }, "Redrive"),
      h(Button, {
        kind: "ghost",
        small: true,
        icon: "trash",
        label: `Delete message ${id}`,
        onClick: () => confirmDeleteMessage(project, name, id),
      }),
    );
  /** @type {(import("../../kit.js").Column | false)[]} */
  const columns = [
    { label: "Message", wide: true, cell: (message) => h(PreviewLink, { project, name, message }) },
    { label: "Posted", cell: (message) => h(Time, { ms: message.posted_at_ms }) },
    {
      label: "Attempts",
      numeric: true,
      cell: (message) => h(Count, { value: message.reserved_count }),
    },
    consumes && { label: "Actions", actions: true, cell: rowActions },
  ];
  const empty = h(
    Empty,
    { icon: "ok", title: previous ? "No more failed messages" : "No failed messages" },
    "A message appears here when its last retry has failed.",
  );
  const table = () =>
    (rows.length > 0 || scan.complete) &&
    h(Table, { label: "Failed messages", rows, rowKey: (message) => message.id, columns, empty });
  return h(
    Fragment,
    null,
    h(Moves, { project, name }),
    h(
      Card,
      {
        title: "Failed messages",
        description: push?.error_queue
          ? "Redrive those that the error queue has reported from the Dead letters tab."
          : "A redrive sends each one again, to the subscribers for which it failed.",
        actions:
          redrives &&
          h(
            Button,
            { small: true, icon: "undo", onClick: () => openMove(project, name) },
            "Redrive all",
          ),
        flush: true,
        className: "queues-messages",
      },
      h(Panel, { of: scan, render: table }),
      h(ScanStatus, { scan, noun: "message" }),
      h(Pager, { next: scan.running ? undefined : scan.data?.next }),
    ),
  );
}
