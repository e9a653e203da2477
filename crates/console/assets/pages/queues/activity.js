// A queue's history, and the clients that poll it.

import {
  Badge,
  Card,
  Empty,
  formatTime,
  h,
  Panel,
  Segmented,
  setQuery,
  Table,
  Text,
  Time,
  useGet,
  useQuery,
} from "../../kit.js";
import { Charts, DEFAULT_RANGE, RANGES } from "../overview/charts.js";
import { queuePath } from "./model.js";

/**
 * @typedef {import("./model.js").QueueProps} QueueProps
 * @typedef {{actor: string, name: string, protocol: string, address: string,
 *   last_seen_at_ms: number, active: boolean}} Consumer
 */

/** By the start of an actor. @type {Record<string, string>} */
const KINDS = {
  token: "Token",
  access_key: "Access key",
  admin: "Admin token",
  operator: "Operator token",
  beanstalkd: "Client without a login",
  task: "Tasks of a function",
  user: "Person",
};
/** @type {Record<string, string>} */
const PROTOCOLS = { native: "HTTP /v1", grpc: "gRPC", ironmq: "IronMQ", sqs: "SQS" };

/** @param {Consumer} consumer */
function who({ actor, name }) {
  const [start, ...id] = actor.split(":");
  const kind = KINDS[start] ?? start;
  const note = `${name ? kind : ""} ${id.join(":")}`.trim();
  return h(
    "div",
    null,
    h(Text, { value: name || kind }),
    note && h("div", { className: "muted small" }, h(Text, { value: note })),
  );
}

/** @type {import("../../kit.js").Column[]} */
const COLUMNS = [
  { label: "Consumer", wide: true, cell: who, sort: (one) => one.name || one.actor },
  {
    label: "Protocol",
    cell: (one) => h("span", { className: "nowrap" }, PROTOCOLS[one.protocol] ?? one.protocol),
    sort: (one) => PROTOCOLS[one.protocol] ?? one.protocol,
  },
  {
    label: "Address",
    cell: (one) => h("span", { className: "mono" }, one.address || "–"),
    sort: (one) => one.address,
  },
  {
    label: "Last poll",
    cell: (one) => h(Time, { ms: one.last_seen_at_ms }),
    sort: (one) => one.last_seen_at_ms,
  },
  {
    label: "State",
    cell: (one) =>
      h(Badge, { tone: one.active ? "ok" : "neutral" }, one.active ? "Active" : "Inactive"),
  },
];

/** @param {QueueProps} props */
export function Consumers({ project, queue }) {
  const poll = useGet(queue.push ? null : `${queuePath(project, queue.name)}/consumers`);
  if (queue.push) return null;
  const { truncated, consumers } = poll.data ?? {};
  const more = truncated ? ` Only the last ${consumers.length} are kept; there may be more.` : "";
  /** @param {{consumers: Consumer[], recorded_since_ms: number}} data */
  const render = (data) =>
    h(Table, {
      label: "Consumers",
      rows: data.consumers.map((one, index) => ({ ...one, index })),
      rowKey: (one) => String(one.index),
      columns: COLUMNS,
      empty: h(
        Empty,
        { icon: "inbox", title: "No consumers" },
        `No client has asked for messages since ${formatTime(data.recorded_since_ms)}.`,
        queue.worker && " Its worker gets messages without polling.",
      ),
    });
  return h(
    Card,
    {
      title: "Consumers",
      description: `Active ones asked for messages in the last 90 seconds. Times can lag by 30 seconds.${more}`,
      flush: true,
    },
    h(Panel, { of: poll, render }),
  );
}

/** @param {QueueProps} props */
export function QueueHistory({ project, queue }) {
  const query = useQuery();
  const range = RANGES.find(({ value }) => value === query.range) ?? DEFAULT_RANGE;
  const poll = useGet(`${queuePath(project, queue.name)}/stats`, { range: range.source });
  const since = poll.data?.recorded_since_ms;
  return h(
    "div",
    { className: "stack" },
    h(
      "div",
      { className: "spread" },
      h(Segmented, {
        label: "Time range",
        value: range.value,
        options: RANGES.map(({ value, name }) => ({ value, label: `Last ${name}` })),
        onChange: (value) => setQuery({ range: value === DEFAULT_RANGE.value ? "" : value }),
      }),
      since &&
        h("span", { className: "muted small" }, `Recorded since the upgrade, ${formatTime(since)}`),
    ),
    h(Panel, {
      of: poll,
      render: (stats) =>
        h(Charts, {
          stats: { ...stats, points: stats.points.slice(-range.steps) },
          range,
          ofQueue: true,
        }),
    }),
  );
}

/** @param {QueueProps} props */
export function Activity(props) {
  return h("div", { className: "stack" }, h(QueueHistory, props), h(Consumers, props));
}
