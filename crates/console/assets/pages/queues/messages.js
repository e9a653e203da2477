// The next messages of a queue, read without reserving them.

import {
  Badge,
  Button,
  Card,
  Empty,
  FilterSelect,
  Fragment,
  formatBytes,
  h,
  href,
  Notice,
  navigate,
  Panel,
  plural,
  Table,
  Text,
  Time,
  useGet,
  useQuery,
  useSession,
} from "../../kit.js";
import { confirmDeleteMessage } from "./delete.js";
import { Count, Priority, queuePath } from "./model.js";

/** @typedef {import("./model.js").Message} Message */

const PEEK_DEFAULT = 25;
export const PEEK_MAX = 100;
const PREVIEW_LENGTH = 120;

/** @param {{project: string, name: string, id: string}} props */
export function MessageLink({ project, name, id }) {
  return h(
    "a",
    { className: "mono nowrap", href: href(project, "queues", [name, "messages", id]) },
    id,
  );
}

/** The start of a body, on one line. @param {{message: Message}} props */
export function Preview({ message: { body, body_base64: base64 } }) {
  if (base64) {
    const bytes = Math.floor((base64.replace(/=+$/, "").length * 3) / 4);
    return h(Badge, null, `Binary, ${formatBytes(bytes)}`);
  }
  if (!body) return h("span", { className: "muted" }, "Empty");
  return h(
    "div",
    { className: "queues-preview" },
    h(Text, { value: body, max: PREVIEW_LENGTH, mono: true }),
  );
}

/** @param {{project: string, name: string}} props */
function Lookup({ project, name }) {
  /** @param {SubmitEvent} event */
  function open(event) {
    event.preventDefault();
    const id = String(new FormData(/** @type {HTMLFormElement} */ (event.target)).get("id")).trim();
    if (id) navigate(href(project, "queues", [name, "messages", id]));
  }
  return h(
    "form",
    { className: "row queues-lookup", onSubmit: open },
    h("input", {
      name: "id",
      "aria-label": "Message id",
      placeholder: "Message id",
      inputMode: "numeric",
      autoComplete: "off",
      required: true,
    }),
    h(Button, { type: "submit" }, "Look up"),
  );
}

/** @param {import("./model.js").QueueProps} props */
function NoMessages({ project, queue: { name, size, push, fifo } }) {
  if (size === 0)
    return h(Empty, {
      title: "This queue is empty",
      command: ["bessemer", "queue", "post", name, "hello", fifo ? { "ordering-key": "a" } : {}],
    });
  const actions =
    push && h(Button, { href: href(project, "queues", [name, "subscribers"]) }, "Show subscribers");
  return h(
    Empty,
    { icon: "clock", title: "No message is ready", actions },
    push
      ? `${plural(size, "message")} in delivery. Look one up by its id to see its status.`
      : `${plural(size, "message")} reserved, delayed, buried or behind an ordering key. Look one up by its id.`,
  );
}

/** @param {import("./model.js").QueueProps} props */
export function Messages({ project, queue }) {
  const { name } = queue;
  const { can } = useSession();
  const count = useQuery().count === String(PEEK_MAX) ? PEEK_MAX : PEEK_DEFAULT;
  const peek = useGet(`${queuePath(project, name)}/messages`, { count });
  /** @type {Message[]} */
  const messages = peek.data?.messages ?? [];
  /** @type {(import("../../kit.js").Column | false)[]} */
  const columns = [
    { label: "Id", cell: ({ id }) => h(MessageLink, { project, name, id }) },
    { label: "Body", wide: true, cell: (message) => h(Preview, { message }) },
    { label: "Posted", cell: (message) => h(Time, { ms: message.posted_at_ms }) },
    !queue.push && {
      label: "Priority",
      numeric: true,
      cell: (message) => h(Priority, { message }),
    },
    {
      label: "Deliveries",
      numeric: true,
      cell: (message) => h(Count, { value: message.reserved_count }),
    },
    can("member", "consume", name) && {
      label: "Actions",
      actions: true,
      cell: ({ id }) =>
        h(Button, {
          kind: "ghost",
          small: true,
          icon: "trash",
          label: `Delete message ${id}`,
          onClick: () => confirmDeleteMessage(project, name, id),
        }),
    },
  ];
  const counts = [
    { value: "", label: `Show ${PEEK_DEFAULT}` },
    { value: String(PEEK_MAX), label: `Show ${PEEK_MAX}` },
  ];
  return h(
    Fragment,
    null,
    messages.some((message) => message.dead_letter) &&
      h(
        Notice,
        {
          tone: "warn",
          actions: h(
            Button,
            { small: true, href: href(project, "queues", [name, "dead-letters"]) },
            "Show reasons",
          ),
        },
        "This queue holds dead letters of other queues.",
      ),
    h(
      Card,
      { flush: true, className: "queues-messages" },
      h(
        "div",
        { className: "toolbar spread" },
        h(Lookup, { project, name }),
        h(FilterSelect, { label: "Messages shown", param: "count", options: counts }),
      ),
      h(Panel, {
        of: peek,
        render: () =>
          h(Table, {
            label: "Messages",
            rows: messages,
            rowKey: (message) => message.id,
            columns,
            empty: h(NoMessages, { project, queue }),
          }),
      }),
      messages.length > 0 &&
        h(
          "p",
          { className: "queues-footer" },
          queue.push
            ? `The oldest ${plural(messages.length, "unfinished message")}. Open one to see its deliveries.`
            : `The next ${plural(messages.length, "ready message")}, in delivery order. Viewing does not reserve them.`,
        ),
    ),
  );
}
