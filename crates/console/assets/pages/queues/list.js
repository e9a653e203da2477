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
  useGet,
  useSession,
} from "../../kit.js";
import { CreateQueue } from "./configure.js";
import { Count, isOld, NameLink, rate, TypeBadge } from "./model.js";

const PAGE_SIZE = 50;

/** @typedef {import("./model.js").Queue & {dead_letter_queue?: string, worker_code?: string}} Entry */

/** @param {{project: string, entry: Entry}} props */
function Name({ project, entry }) {
  const notes = [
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
  { label: "Queue", wide: true, cell: (entry) => h(Name, { project, entry }) },
  {
    label: "Type",
    cell: ({ name, type, fifo, size }) =>
      entries.some((source) => source.dead_letter_queue === name)
        ? h(Badge, { tone: size ? "bad" : "neutral" }, "Dead letters")
        : h(TypeBadge, { type, fifo }),
  },
  { label: "Ready", numeric: true, cell: (entry) => h(Count, { value: entry.ready }) },
  { label: "Reserved", numeric: true, cell: (entry) => h(Count, { value: entry.reserved }) },
  { label: "Delayed", numeric: true, cell: (entry) => h(Count, { value: entry.delayed }) },
  {
    label: "Oldest",
    numeric: true,
    cell: (entry) =>
      isOld(entry)
        ? h("span", { className: "text-warn" }, formatDuration(entry.oldest_age_ms))
        : quietIfZero(entry.oldest_age_ms, formatDuration(entry.oldest_age_ms)),
  },
  {
    label: "Posts",
    numeric: true,
    cell: ({ activity }) =>
      quietIfZero(activity?.posted_per_minute, rate(activity?.posted_per_minute)),
  },
  {
    label: "Acks",
    numeric: true,
    cell: ({ activity }) =>
      quietIfZero(activity?.acked_per_minute, rate(activity?.acked_per_minute)),
  },
];

/** @param {{project: string, query: Record<string, string>}} props */
export function QueueList({ project, query: { prefix, previous } }) {
  const { can } = useSession();
  // One entry more than is shown tells whether another page follows.
  const list = useGet(path`/v1/projects/${project}/queues`, {
    prefix,
    previous,
    counts: true,
    per_page: PAGE_SIZE + 1,
  });
  /** @type {Entry[]} */
  const entries = list.data?.queues ?? [];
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
            rows: entries.slice(0, PAGE_SIZE),
            rowKey: (entry) => entry.name,
            columns: columns(project, entries),
            empty,
          }),
      }),
      h(Pager, { next: entries.length > PAGE_SIZE && entries[PAGE_SIZE - 1].name }),
    ),
  );
}
