// Dead letters with their reasons: those that a queue holds, and those that it has sent away.

import {
  Button,
  Card,
  Empty,
  Fragment,
  formatCount,
  h,
  href,
  Notice,
  Pager,
  Panel,
  plural,
  Table,
  Text,
  Time,
  useGet,
  useQuery,
  useSession,
  useState,
} from "../../kit.js";
import { ScanStatus } from "../../lib/scan.js";
import { LastError } from "../tasks/lineage.js";
import { PreviewLink, StateBadge, useMessages } from "./messages.js";
import { deadLetterQueue, NameLink, reason } from "./model.js";
import { Moves } from "./moves.js";
import { openMove, openRedrive } from "./redrive.js";
import { countsPath, useSources } from "./sources.js";

/**
 * @typedef {import("./model.js").Message} Message
 * @typedef {import("../../kit.js").Node} Node
 * @typedef {{project: string, name: string, counts: ReturnType<typeof useSources>}} Counted
 */

/** @param {string} project @param {string} name @param {string} [source] */
const tab = (project, name, source) =>
  href(project, "queues", [name, "dead-letters"], source ? { source } : { all: "1" });

/** How many there are of `source`, or in all. @param {Counted["counts"]} counts @param {string} [source] */
function amount({ scan, sources }, source) {
  const count = source ? sources.find((one) => one.queue === source)?.count : scan.data?.total;
  if (!count) return undefined;
  const messages = plural(count, "message");
  const when = scan.frozen ? " at the last count" : "";
  if (!source) return `${messages}${when}. A redrive returns each to its source.`;
  return h(
    Fragment,
    null,
    scan.complete ? "" : "At least ",
    `${messages} from `,
    h(Text, { value: source }),
    `${when}.`,
  );
}

/**
 * A page of the dead letter queue `name`. The URL has its cursor in `param`.
 * @param {Counted & {title: Node, source?: string, param: string}} props
 */
function Letters({ project, name, counts, title, source, param }) {
  const previous = useQuery()[param];
  const scan = useMessages(project, name, { source, previous });
  const redrives = useSession().can("member", "consume", name);
  const [checked, setChecked] = useState(/** @type {string[]} */ ([]));
  const messages = /** @type {Message[]} */ (scan.data?.rows ?? []);
  const ids = messages.map((message) => message.id);
  const selected = ids.filter((id) => checked.includes(id));
  /** @param {string} id */
  const toggle = (id) =>
    setChecked(
      selected.includes(id) ? selected.filter((other) => other !== id) : [...selected, id],
    );
  /** @param {Message} message */
  const first = (message) =>
    h(
      "div",
      { className: "queues-select" },
      redrives &&
        h("input", {
          type: "checkbox",
          "aria-label": `Select message ${message.id}`,
          checked: selected.includes(message.id),
          onChange: () => toggle(message.id),
        }),
      h("div", null, h(PreviewLink, { project, name, message })),
    );
  /** @param {Message} message */
  const cause = (message) =>
    h(
      "div",
      null,
      h(Text, { value: reason(message), max: 120 }),
      message.dead_letter &&
        h("div", { className: "queues-note" }, h(Time, { ms: message.dead_letter.at_ms })),
      message.state !== "ready" && h(StateBadge, { message }),
    );
  /** @type {import("../../kit.js").Column[]} */
  const columns = [
    { label: "Message", wide: true, cell: first },
    { label: "Reason", wide: true, cell: cause },
    {
      label: "Last error",
      wide: true,
      cell: ({ id, dead_letter }) => dead_letter && h(LastError, { project, queue: name, id }),
    },
  ];
  if (!source)
    columns.push({
      label: "Source",
      cell: ({ dead_letter: origin }) => origin && h(NameLink, { project, name: origin.queue }),
    });
  const all = selected.length === ids.length;
  const actions =
    redrives &&
    ids.length > 0 &&
    h(
      Fragment,
      null,
      h(
        Button,
        { small: true, kind: "ghost", onClick: () => setChecked(all ? [] : ids) },
        all ? "Select none" : "Select shown",
      ),
      h(
        Button,
        {
          small: true,
          disabled: selected.length === 0,
          onClick: () => openRedrive(project, name, selected),
        },
        selected.length > 0 ? `Redrive ${selected.length} selected` : "Redrive selected",
      ),
      h(
        Button,
        { small: true, icon: "undo", onClick: () => openMove(project, name, source) },
        "Redrive all",
      ),
    );
  const empty = h(
    Empty,
    { icon: "ok", title: previous ? "No more dead letters" : "No dead letters" },
    "Messages that cannot be processed or delivered appear here.",
  );
  const table = () =>
    (ids.length > 0 || scan.complete) &&
    h(Table, {
      label: "Dead letters",
      rows: messages,
      rowKey: (message) => message.id,
      columns,
      empty,
    });
  return h(
    Card,
    { title, description: amount(counts, source), actions, flush: true },
    scan.error?.code === "QueueMissing" ? empty : h(Panel, { of: scan, render: table }),
    h(ScanStatus, { scan, noun: "message" }),
    h(Pager, { next: scan.running ? undefined : scan.data?.next, param }),
  );
}

/** @param {Counted & {source?: string}} props */
function Sources({ project, name, source, counts: { scan, sources, withoutSource } }) {
  const redrives = useSession().can("member", "consume", name);
  const rows = [...sources, ...(withoutSource > 0 ? [{ queue: "", count: withoutSource }] : [])];
  if (rows.length === 0) return null;
  /** @type {import("../../kit.js").Column[]} */
  const columns = [
    {
      label: "Source",
      wide: true,
      cell: ({ queue }) =>
        queue
          ? h("a", { href: tab(project, name, queue) }, h(Text, { value: queue, max: 255 }))
          : h("span", { className: "muted" }, "No recorded source"),
    },
    {
      label: "Messages",
      numeric: true,
      cell: ({ count }) => formatCount(count) + (scan.complete ? "" : "+"),
    },
    { label: "First", cell: (row) => row.queue && h(Time, { ms: row.first_at_ms }) },
    { label: "Last", cell: (row) => row.queue && h(Time, { ms: row.last_at_ms }) },
    {
      label: "Actions",
      actions: true,
      cell: ({ queue }) =>
        queue &&
        redrives &&
        h(
          Button,
          { small: true, icon: "undo", onClick: () => openMove(project, name, queue) },
          "Redrive",
        ),
    },
  ];
  const actions =
    source && h(Button, { small: true, href: tab(project, name) }, "Show all sources");
  return h(
    Card,
    { title: "By source", actions, flush: true },
    h(Table, { label: "Sources", rows, rowKey: (row) => row.queue, columns }),
    h(ScanStatus, { scan, noun: "message" }),
  );
}

/** The dead letters that `name` holds. @param {{project: string, name: string}} props */
function Held({ project, name }) {
  const source = useQuery().source || undefined;
  const shared = { project, name, source, counts: useSources(project, name) };
  return h(
    Fragment,
    null,
    h(Sources, shared),
    h(Letters, { ...shared, title: "Dead letters in this queue", param: "previous" }),
  );
}

/** The dead letters that `source` has sent to `name`. @param {{project: string, name: string, source: string}} props */
function Sent({ project, name, source }) {
  const counts = useSources(project, name);
  const title = h(Fragment, null, "Dead letters in ", h(NameLink, { project, name }));
  const others = counts.sources.reduce(
    (sum, one) => sum + (one.queue === source ? 0 : one.count),
    0,
  );
  const held = [
    others > 0 && `${plural(others, "dead letter")} of other queues`,
    counts.withoutSource > 0 &&
      `${plural(counts.withoutSource, "message")} without a recorded source`,
  ].filter(Boolean);
  return h(
    Fragment,
    null,
    h(Moves, { project, name, source }),
    held.length > 0 &&
      h(
        Notice,
        { actions: h(Button, { small: true, href: tab(project, name) }, "Show all sources") },
        "The queue ",
        h(Text, { value: name }),
        ` also holds ${counts.scan.complete ? "" : "at least "}${held.join(" and ")}.`,
      ),
    h(Letters, { project, name, source, counts, title, param: "sent_previous" }),
  );
}

/** @param {import("./model.js").QueueProps} props */
export function DeadLetters({ project, queue }) {
  const { name, push } = queue;
  const target = deadLetterQueue(queue);
  const { all, source } = useQuery();
  // Most queues hold no dead letters, so only their oldest messages are examined unasked.
  const oldest = useGet(countsPath(project, name));
  const holds = Boolean(all || source) || oldest.data?.sources.length > 0;
  const command = [
    "bessemer",
    "queue",
    "create",
    name,
    { [push ? "error-queue" : "dead-letter-queue"]: `${name}-failed` },
  ];
  const title = oldest.data?.next
    ? `No dead letters among the oldest ${plural(oldest.data.examined, "message")}`
    : "No dead letters";
  const actions =
    !push && queue.size > 0 && h(Button, { href: tab(project, name) }, "Examine all messages");
  const unset = () =>
    h(
      Card,
      null,
      h(
        Empty,
        { icon: "ok", title, command, actions },
        push
          ? `This queue has no error queue, so a message ${push.keep_failed ? "stays in the Failed tab" : "is deleted"} after its last retry.`
          : "This queue has no dead letter queue of its own. To move its failing messages aside, set one.",
      ),
    );
  return h(
    Fragment,
    null,
    h(Moves, { project, name }),
    holds && h(Held, { project, name }),
    target && h(Sent, { key: target, project, name: target, source: name }),
    !holds && !target && h(Panel, { of: oldest, render: unset }),
  );
}
