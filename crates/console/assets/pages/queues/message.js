// One message: its body, properties and attributes, and its deliveries to subscribers.

import {
  Badge,
  Body,
  Button,
  Card,
  CopyButton,
  Empty,
  Fragment,
  formatCount,
  formatDuration,
  h,
  href,
  KeyValues,
  Notice,
  navigate,
  Panel,
  path,
  Table,
  Text,
  Time,
  useGet,
  useSession,
} from "../../kit.js";
import { Prose } from "../../ui/prose.js";
import { MessageLineage } from "../tasks/lineage.js";
import { kickMessage } from "./buried.js";
import { confirmDeleteMessage } from "./delete.js";
import { KeyLink, MessageLink, StateBadge, useMessages } from "./messages.js";
import { NameLink, PRIORITY_DEFAULT, queuePath, reason } from "./model.js";
import { openRedrive } from "./redrive.js";
import { AttemptResult } from "./subscribers.js";

/** @typedef {import("./model.js").Message} Message */

/** Label and tone by delivery state. @type {Record<string, [string, string] | undefined>} */
const STATES = {
  queued: ["Queued", "neutral"],
  reserved: ["In flight", "info"],
  retrying: ["Retrying", "warn"],
  delivered: ["Delivered", "ok"],
  failed: ["Failed", "bad"],
};

/** @type {import("../../kit.js").Column[]} */
const DELIVERY_COLUMNS = [
  { label: "Subscriber", cell: ({ name }) => h(Text, { value: name }) },
  {
    label: "State",
    cell: ({ state }) => h(Badge, { tone: STATES[state]?.[1] }, STATES[state]?.[0] ?? state),
  },
  { label: "Attempts", numeric: true, cell: ({ tries }) => formatCount(tries) },
  { label: "Retries left", numeric: true, cell: (status) => formatCount(status.retries_remaining) },
  { label: "Next attempt", cell: (status) => h(Time, { ms: status.next_try_at_ms }) },
  {
    label: "Last result",
    wide: true,
    cell: (status) => h(AttemptResult, { attempt: status.last_attempt }),
  },
];

/** The status outlasts the message, so it is read apart from it. @param {{url: string}} props */
function Deliveries({ url }) {
  const status = useGet(`${url}/subscribers`);
  if (status.error?.code === "MessageMissing") return null;
  return h(
    Fragment,
    null,
    status.data?.hint && h(Notice, { tone: "warn" }, h(Prose, { text: status.data.hint })),
    h(
      Card,
      { title: "Delivery status", flush: true },
      h(Panel, {
        of: status,
        render: ({ subscribers }) =>
          h(Table, {
            label: "Delivery status",
            rows: subscribers,
            rowKey: (one) => one.name,
            columns: DELIVERY_COLUMNS,
          }),
      }),
    ),
  );
}

/** The oldest message with the key. @param {{project: string, name: string, message: Message}} props */
function Blocker({ project, name, message: { id, ordering_key } }) {
  const scan = useMessages(project, name, { ordering_key }, 1);
  const first = scan.data?.rows[0];
  if (!first || first.id === id) return "An older message with its ordering key";
  return h(
    "div",
    { className: "row" },
    h(MessageLink, { project, name, id: first.id }),
    h(StateBadge, { message: first }),
  );
}

/** @param {import("./model.js").QueueProps & {message: Message}} props */
function Properties({ project, queue: { name, push }, message }) {
  const { dead_letter: origin, state, traceparent, tracestate } = message;
  const trace = traceparent?.split("-")[1];
  /** @param {number | undefined} ms */
  const time = (ms) => ms !== undefined && h(Time, { ms, absolute: true });
  /** @param {string | undefined} value */
  const code = (value) => value && h(Text, { value, mono: true, max: 512 });
  return h(KeyValues, {
    items: [
      state && ["State", h(StateBadge, { message })],
      message.blocked && !push && ["Blocked by", h(Blocker, { project, name, message })],
      ["Priority", String(message.priority ?? PRIORITY_DEFAULT)],
      ["Ordering key", message.ordering_key && h(KeyLink, { project, name, message, max: 128 })],
      ["Deduplication id", code(message.deduplication_id)],
      message.timeout_ms && ["Reservation timeout", formatDuration(message.timeout_ms)],
      ["Posted", time(message.posted_at_ms)],
      state && ["Expires", time(message.expires_at_ms) || "Never"],
      ["First delivered", time(message.first_delivered_at_ms)],
      ["Deliveries", formatCount(message.reserved_count)],
      origin && ["Dead-lettered", time(origin.at_ms)],
      origin && ["Reason", h(Text, { value: reason(message) })],
      origin && ["Source queue", h(NameLink, { project, name: origin.queue })],
      origin?.source_id && [
        "Original message",
        h(MessageLink, { project, name: origin.queue, id: origin.source_id }),
      ],
      trace && [
        "Trace id",
        h(
          "div",
          { className: "row" },
          code(trace),
          h(CopyButton, { text: trace, label: "Copy trace id" }),
        ),
      ],
      ["traceparent", code(traceparent)],
      ["tracestate", code(tracestate)],
    ],
  });
}

/** @param {{message: Message}} props */
function Attributes({ message }) {
  const rows = [
    ...Object.entries(message.attributes ?? {}).map(
      ([name, { type, value, value_base64: base64 }]) => ({
        name,
        type: base64 ? `${type} (base64)` : type,
        value: base64 ?? value,
      }),
    ),
    ...Object.entries(message.push_headers ?? {}).map(([name, value]) => ({
      name,
      type: "Push header",
      value,
    })),
  ];
  if (rows.length === 0) return null;
  /** @type {import("../../kit.js").Column[]} */
  const columns = [
    { label: "Name", cell: ({ name }) => h(Text, { value: name }) },
    { label: "Type", cell: ({ type }) => h(Text, { value: type }) },
    { label: "Value", wide: true, cell: ({ value }) => h(Text, { value, mono: true, max: 500 }) },
    {
      label: "Actions",
      actions: true,
      cell: ({ name, value }) => h(CopyButton, { text: value, label: `Copy ${name}` }),
    },
  ];
  return h(
    Card,
    { title: "Attributes", flush: true },
    h(Table, { label: "Attributes", rows, columns }),
  );
}

/** @param {import("./model.js").QueueProps & {id: string}} props */
export function MessageView({ project, queue, id }) {
  const { name } = queue;
  const { can } = useSession();
  const url = queuePath(project, name) + path`/messages/${id}`;
  const poll = useGet(url);
  const missing = poll.error?.code === "MessageMissing";
  const malformed = missing && poll.error?.message.includes("is not a message id");
  const search = h(Button, { href: href(project, "search", [], { q: id }) }, "Search the project");
  const lineage = h(MessageLineage, { project, queue: name, id });
  const leave = () => navigate(href(project, "queues", [name, "messages"]), { replace: true });
  /** @param {Message} message */
  const actions = (message) =>
    can("member", "consume", name) &&
    h(
      Fragment,
      null,
      !queue.push &&
        (message.state === "buried" || message.state === "delayed") &&
        h(Button, { small: true, onClick: () => kickMessage(project, name, message.id) }, "Kick"),
      message.dead_letter &&
        h(
          Button,
          { small: true, icon: "undo", onClick: () => openRedrive(project, name, [message.id]) },
          "Redrive",
        ),
      h(
        Button,
        {
          small: true,
          kind: "danger",
          icon: "trash",
          onClick: () => confirmDeleteMessage(project, name, message.id, leave),
        },
        "Delete message",
      ),
    );
  /** @param {Message} message */
  const render = (message) =>
    h(
      Fragment,
      null,
      h(
        Card,
        { title: `Message ${message.id}`, actions: actions(message) },
        h(Body, {
          text: message.body,
          base64: message.body_base64,
          filename: `message-${message.id}`,
        }),
      ),
      lineage,
      h(Card, { title: "Properties" }, h(Properties, { project, queue, message })),
      h(Attributes, { message }),
    );
  return h(
    Fragment,
    null,
    missing
      ? h(
          Card,
          null,
          h(
            Empty,
            {
              icon: "search",
              title: malformed ? "Invalid message id" : "This message is not in the queue",
              actions: search,
            },
            malformed
              ? h(Text, { value: poll.error?.message, max: 500 })
              : "It was acknowledged, delivered, deleted or moved, it has expired, or it belongs to another queue.",
          ),
        )
      : h(Panel, { of: poll, render }),
    missing && !malformed && lineage,
    queue.push && !malformed && poll.error?.status !== 400 && h(Deliveries, { url }),
  );
}
