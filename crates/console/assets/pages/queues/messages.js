// The messages of a queue in any state, listed and searched without reserving them.

import {
  api,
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
  Pager,
  Panel,
  SearchBox,
  Table,
  Text,
  Time,
  useGet,
  useQuery,
  useSession,
} from "../../kit.js";
import { Match, ScanStatus, useScan } from "../../lib/scan.js";
import { confirmDeleteMessage } from "./delete.js";
import { Count, Priority, queuePath } from "./model.js";

/** @typedef {import("./model.js").Message} Message */

const PAGE_SIZE = 25;
const PER_PAGE_MAX = 100;
const PREVIEW_LENGTH = 120;
/** Text that may be an id of any protocol. The server decides. */
const ID = /^\d[\d-]{0,35}$/;

/** Label and tone by state. @type {Record<string, [string, string] | undefined>} */
const STATES = {
  ready: ["Ready", "ok"],
  reserved: ["Reserved", "info"],
  delayed: ["Delayed", "neutral"],
  blocked: ["Blocked", "warn"],
  buried: ["Buried", "warn"],
  failed: ["Failed", "bad"],
};

/** @type {Record<string, string | undefined>} */
const ORDERS = {
  ready: "By priority, then oldest first",
  delayed: "Next due first",
  buried: "In the order of burial",
};

/** @param {{project: string, name: string, id: string}} props */
export function MessageLink({ project, name, id }) {
  return h(
    "a",
    { className: "mono nowrap", href: href(project, "queues", [name, "messages", id]) },
    id,
  );
}

/** The match in a body, or its start, on one line. @param {{message: Message}} props */
export function Preview({ message: { body, body_base64: base64, excerpt } }) {
  if (excerpt?.field === "body")
    return h("div", { className: "queues-preview" }, h(Match, { excerpt }));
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

/** The first cell of a row. @param {{project: string, name: string, message: Message}} props */
export function PreviewLink({ project, name, message }) {
  const { id, excerpt } = message;
  return h(
    "a",
    { className: "queues-preview-link", href: href(project, "queues", [name, "messages", id]) },
    h(Preview, { message }),
    excerpt &&
      excerpt.field !== "body" &&
      h(
        "div",
        { className: "queues-preview queues-note" },
        h(Text, { value: excerpt.field, max: 40 }),
        ": ",
        h(Match, { excerpt }),
      ),
    h("div", { className: "queues-note mono" }, id),
  );
}

/** @param {{message: Message}} props */
export function StateBadge({ message }) {
  const state = message.blocked ? "blocked" : (message.state ?? "");
  return h(Badge, { tone: STATES[state]?.[1] }, STATES[state]?.[0] ?? state);
}

/**
 * Leads to all messages with the ordering key. The first of them blocks the others.
 * @param {{project: string, name: string, message: Message, max?: number}} props
 */
export function KeyLink({ project, name, message: { ordering_key: key }, max = 24 }) {
  if (!key) return null;
  const to = href(project, "queues", [name, "messages"], { key });
  return h("a", { href: to }, h(Text, { value: key, mono: true, max }));
}

/**
 * One page of the messages that pass the filters.
 * @param {string} project
 * @param {string} name
 * @param {{text?: string, state?: string, source?: string, ordering_key?: string, previous?: string}} query
 */
export function useMessages(project, name, { previous: from, ...filters }, want = PAGE_SIZE) {
  const url = `${queuePath(project, name)}/search`;
  return useScan(
    async (previous, signal, wanted) => {
      const query = { ...filters, previous, per_page: Math.min(wanted, PER_PAGE_MAX) };
      const { messages, ...progress } = await api.get(url, query, { signal });
      return { rows: messages, ...progress };
    },
    [url, JSON.stringify(filters)],
    { want, from },
  );
}

/** Only for a complete scan. @param {import("./model.js").QueueProps} props */
function NoMessages({ project, queue: { name, fifo, size } }) {
  const { q, state, key, previous } = useQuery();
  if (previous) return h(Empty, { title: "No more messages" });
  if (!q && !state && !key)
    return h(Empty, {
      title: size > 0 ? "No messages at the last reading" : "This queue is empty",
      command: ["bessemer", "queue", "post", name, "hello", fifo ? { "ordering-key": "a" } : {}],
    });
  const actions = h(
    Fragment,
    null,
    h(Button, { href: href(project, "queues", [name, "messages"]) }, "Show all messages"),
    q && h(Button, { href: href(project, "search", [], { q }) }, "Search the project"),
  );
  return h(
    Empty,
    { icon: "search", title: q || key ? "No message matches" : `No message is ${state}`, actions },
    q && "Acknowledged messages are not kept, and dead letters are in their own queue.",
  );
}

/** @param {import("./model.js").QueueProps & {label: string, rows: Message[]}} props */
function MessageTable({ project, queue: { name, push }, label, rows }) {
  const { can } = useSession();
  /** @param {Message} message */
  const state = (message) =>
    h(
      Fragment,
      null,
      h(StateBadge, { message }),
      message.until_ms &&
        h("div", { className: "queues-note nowrap" }, "ends ", h(Time, { ms: message.until_ms })),
    );
  /** @type {(import("../../kit.js").Column | false)[]} */
  const columns = [
    { label: "Message", wide: true, cell: (message) => h(PreviewLink, { project, name, message }) },
    { label: "State", cell: state },
    rows.some((message) => message.ordering_key) && {
      label: "Ordering key",
      cell: (message) => h(KeyLink, { project, name, message }),
    },
    { label: "Posted", cell: (message) => h(Time, { ms: message.posted_at_ms }) },
    !push &&
      rows.some((message) => message.priority !== undefined) && {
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
      cell: ({ id, state }) =>
        (push || state !== "reserved") &&
        h(Button, {
          kind: "ghost",
          small: true,
          icon: "trash",
          label: `Delete message ${id}`,
          onClick: () => confirmDeleteMessage(project, name, id),
        }),
    },
  ];
  return h(Table, { label, rows, rowKey: (message) => message.id, columns });
}

/** @param {import("./model.js").QueueProps} props */
export function Messages({ project, queue }) {
  const { name, push } = queue;
  const { q = "", state, key, previous } = useQuery();
  const text = q.trim();
  const scan = useMessages(project, name, { text, state, ordering_key: key, previous });
  const byId = useGet(
    ID.test(text) && !previous ? `${queuePath(project, name)}/messages/${text}` : null,
  );
  /** @type {Message[]} */
  const rows = scan.data?.rows ?? [];
  const states = Object.entries(STATES)
    .filter(([value]) => value !== (push ? "buried" : "failed"))
    .map(([value, shown]) => ({ value, label: shown?.[0] ?? value }));
  function render() {
    if (rows.length > 0) return h(MessageTable, { project, queue, label: "Messages", rows });
    if (!scan.complete || byId.loading) return null;
    if (!byId.data) return h(NoMessages, { project, queue });
    return h("p", { className: "queues-footer" }, "No matches for this id as text.");
  }
  // A short number is more often an order than a job, so the two kinds of result stay apart.
  const idLabel = text.length < 19 ? "Message with this beanstalkd job id" : "Message with this id";
  return h(
    Fragment,
    null,
    rows.some((message) => message.dead_letter) &&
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
        { className: "toolbar" },
        h(SearchBox, { label: "Search messages", param: "q", placeholder: "Text or message id" }),
        h(FilterSelect, {
          label: "State",
          param: "state",
          options: [{ value: "", label: "All states" }, ...states],
        }),
        key &&
          h(FilterSelect, {
            label: "Key",
            param: "key",
            options: [{ value: "", label: "All ordering keys" }],
          }),
      ),
      h(ScanStatus, { scan, noun: "message" }),
      h(Panel, { of: scan, render }),
      rows.length > 0 &&
        h(
          "p",
          { className: "queues-footer" },
          `${ORDERS[state] ?? "Oldest first"}. Viewing does not reserve them.`,
        ),
      h(Pager, { next: rows.length >= PAGE_SIZE && scan.data?.next }),
    ),
    byId.data &&
      h(
        Card,
        { title: idLabel, flush: true, className: "queues-messages" },
        h(MessageTable, { project, queue, label: idLabel, rows: [byId.data] }),
      ),
  );
}
