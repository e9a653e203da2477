// The list of queues. One request returns a page with its counts.

import {
  Badge,
  Button,
  Card,
  Empty,
  formatCount,
  formatDuration,
  h,
  openDialog,
  PageHeader,
  Pager,
  Panel,
  path,
  SearchBox,
  Table,
  Text,
  useSession,
} from "../../kit.js";
import { useListing } from "../../lib/listing.js";
import { CreateQueue } from "./configure.js";
import {
  available,
  availableText,
  blockedText,
  Count,
  isOld,
  NameLink,
  rate,
  TypeBadge,
} from "./model.js";

/** @typedef {import("./model.js").Queue & {dead_letter_queue?: string, worker_code?: string}} Entry */

/** @param {{project: string, entry: Entry}} props */
function Name({ project, entry }) {
  const notes = [
    entry.blocked && `${blockedText(entry)} blocked`,
    entry.buried && `${formatCount(entry.buried)} buried`,
    entry.worker_code && `Worker ${entry.worker_code}`,
    entry.dead_letter_queue && `Dead letters to ${entry.dead_letter_queue}`,
  ].filter(Boolean);
  return h(
    "div",
    null,
    h(NameLink, { project, name: entry.name }),
    entry.paused && [" ", h(Badge, { key: "paused", tone: "warn" }, "Paused")],
    notes.length > 0 &&
      h("div", { className: "queues-note" }, h(Text, { value: notes.join(" · "), max: 90 })),
  );
}

/** @param {number | undefined} amount @param {string} text */
const quietIfZero = (amount, text) => h("span", { className: amount ? undefined : "muted" }, text);

/** @param {string} project @param {Entry[]} entries @returns {import("../../kit.js").Column[]} */
const columns = (project, entries) => [
  {
    label: "Queue",
    sort: (row) => row.name,
    wide: true,
    cell: (entry) => h(Name, { project, entry }),
  },
  {
    label: "Type",
    cell: ({ name, type, fifo, size }) =>
      entries.some((source) => source.dead_letter_queue === name)
        ? h(Badge, { tone: size ? "bad" : "neutral" }, "Dead letters")
        : h(TypeBadge, { type, fifo }),
  },
  {
    label: "Ready",
    sort: available,
    numeric: true,
    cell: (entry) => quietIfZero(available(entry), availableText(entry)),
  },
  {
    label: "Reserved",
    sort: (row) => row.reserved,
    numeric: true,
    cell: (entry) => h(Count, { value: entry.reserved }),
  },
  {
    label: "Delayed",
    sort: (row) => row.delayed,
    numeric: true,
    cell: (entry) => h(Count, { value: entry.delayed }),
  },
  {
    label: "Oldest",
    sort: (row) => row.oldest_age_ms,
    numeric: true,
    cell: (entry) =>
      isOld(entry)
        ? h("span", { className: "text-warn" }, formatDuration(entry.oldest_age_ms))
        : quietIfZero(entry.oldest_age_ms, formatDuration(entry.oldest_age_ms)),
  },
  {
    label: "Posts",
    sort: (row) => row.activity?.posted_per_minute,
    numeric: true,
    cell: ({ activity }) =>
      quietIfZero(activity?.posted_per_minute, rate(activity?.posted_per_minute)),
  },
  {
    label: "Acks",
    sort: (row) => row.activity?.acked_per_minute,
    numeric: true,
    cell: ({ activity }) =>
      quietIfZero(activity?.acked_per_minute, rate(activity?.acked_per_minute)),
  },
];

/** @param {{project: string, query: Record<string, string>}} props */
export function QueueList({ project, query: { prefix, previous, sort } }) {
  const { can } = useSession();
  const list = useListing(path`/v1/projects/${project}/queues`, "queues", {
    query: { prefix, counts: true },
    cursor: (entry) => entry.name,
  });
  /** @type {Entry[]} */
  const entries = list.data?.rows ?? [];
  const create = () => openDialog((onClose) => h(CreateQueue, { project, onClose }));
  const empty =
    prefix || previous
      ? h(
          Empty,
          { icon: "search", title: "No queue matches" },
          "The search compares the start of each name, and is case-sensitive.",
        )
      : h(
          Empty,
          { icon: "queues", title: "No queues yet", command: "bessemer queue post orders hello" },
          "Posting a message creates its queue.",
        );
  return h(
    "div",
    { className: "stack" },
    h(PageHeader, {
      title: "Queues",
      actions:
        can("member", "manage") &&
        h(Button, { kind: "primary", icon: "plus", onClick: create }, "Create queue"),
    }),
    h(
      Card,
      { flush: true, className: "queues-list" },
      h(
        "div",
        { className: "toolbar" },
        h(SearchBox, { label: "Name starts with", param: "prefix" }),
      ),
      h(Panel, {
        of: list,
        render: () =>
          h(Table, {
            label: "Queues",
            ...list.data,
            rowKey: (entry) => entry.name,
            columns: columns(project, entries),
            empty,
          }),
      }),
      !sort && h(Pager, { next: list.data?.next }),
    ),
  );
}
