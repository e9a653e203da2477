// The Overview page: a project's current numbers, their recent history, and what needs attention.

import {
  Button,
  Card,
  Empty,
  formatBytes,
  formatCompact,
  formatCount,
  formatPercent,
  formatRate,
  h,
  href,
  PageHeader,
  Panel,
  path,
  plural,
  Segmented,
  Stat,
  setQuery,
  useGet,
  useSession,
} from "../../kit.js";
import { Attention, useAttention } from "./attention.js";
import { Charts, DEFAULT_RANGE, RANGES } from "./charts.js";

/** @typedef {import("./charts.js").Stats} Stats */

/** @param {Stats["points"]} points @param {string} field */
const total = (points, field) => points.reduce((sum, point) => sum + point[field], 0);

/** @param {{project: string, stats: Stats, range: string, unresolved: boolean}} props */
function Tiles({ project, stats: { current, points, step_ms, now_ms }, range, unresolved }) {
  // The last minute of an hour, and the last two steps of a day.
  const recent = points.slice(-1 - Math.ceil(60_000 / step_ms));
  const seconds = (now_ms - recent[0].at_ms) / 1000;
  const failed = total(points, "tasks_final_failures");
  const ended = failed + total(points, "tasks_complete");
  /** @param {string} label @param {string} field */
  const rate = (label, field) =>
    h(Stat, {
      label,
      value: formatRate(total(recent, field) / seconds),
      hint: `${formatCompact(total(points, field))} in ${range}`,
    });
  return h(
    "div",
    { className: "stats" },
    h(Stat, {
      label: "Messages",
      value: formatCount(current.messages),
      hint: `${formatBytes(current.message_bytes)} in ${plural(current.queues, "queue")}`,
      href: href(project, "queues"),
    }),
    rate("Posted", "posted"),
    rate("Acked", "acked"),
    h(Stat, {
      label: "Running tasks",
      value: formatCount(current.tasks_running),
      hint: `${formatCount(current.tasks_waiting)} waiting, ${formatCount(current.tasks_delayed)} delayed`,
      href: href(project, "tasks"),
    }),
    h(Stat, {
      label: "Failed tasks",
      value: formatCount(failed),
      tone: failed > 0 && unresolved ? "bad" : undefined,
      hint:
        ended > 0
          ? `${formatPercent(failed / ended)} of ${formatCompact(ended)} in ${range}`
          : `None ended in ${range}`,
      href: href(project, "tasks", ["failures"]),
    }),
  );
}

/** @param {{project: string}} props */
function GettingStarted({ project }) {
  /** @param {string} page @param {string} label */
  const go = (page, label) => h(Button, { href: href(project, page) }, label);
  return h(
    "div",
    { className: "grid-2" },
    h(
      Card,
      null,
      h(
        Empty,
        {
          icon: "queues",
          title: "Post a first message",
          command: ["bessemer", "queue", "post", "orders", "hello"],
          actions: go("queues", "Go to queues"),
        },
        "Posting to a queue creates it.",
      ),
    ),
    h(
      Card,
      null,
      h(
        Empty,
        {
          icon: "code",
          title: "Run a first task",
          command: ["bessemer", "code", "upload", "hello", "hello.sh"],
          actions: go("code", "Go to code"),
        },
        "Upload a script, and then submit tasks to it.",
      ),
    ),
  );
}

/** @param {Stats} stats */
const unused = ({ current, points }) =>
  current.queues + current.codes === 0 &&
  total(points, "posted") + total(points, "tasks_complete") + total(points, "tasks_failed") === 0;

/** @param {import("../../kit.js").PageProps} props */
export default function Overview({ project, query }) {
  const range = RANGES.find(({ value }) => value === query.range) ?? DEFAULT_RANGE;
  const attention = useAttention(project);
  // Of a scoped token, the statistics need `read:*`.
  const { scoped, permissions = [] } = useSession();
  const allowed = !scoped || permissions.includes("read:*");
  const stats = useGet(allowed ? path`/v1/projects/${project}/stats` : null, {
    range: range.source,
  });
  /** @type {Stats | undefined} */
  const data =
    stats.data && !stats.error
      ? { ...stats.data, points: stats.data.points.slice(-range.steps) }
      : undefined;
  const options = RANGES.map(({ value, name }) => ({ value, label: `Last ${name}` }));
  /** @param {string} value */
  const onChange = (value) => setQuery({ range: value === DEFAULT_RANGE.value ? "" : value });

  function history() {
    if (data)
      return unused(data) ? h(GettingStarted, { project }) : h(Charts, { stats: data, range });
    const refusal = h(
      Empty,
      { icon: "lock", title: "Charts need the permission read:*" },
      "Your scoped token may read only a part of this project.",
    );
    return h(Card, null, allowed ? h(Panel, { of: stats, render: () => null }) : refusal);
  }
  return h(
    "div",
    { className: "stack" },
    h(PageHeader, {
      title: "Overview",
      actions:
        allowed && h(Segmented, { label: "Time range", value: range.value, options, onChange }),
    }),
    data && h(Tiles, { project, stats: data, range: range.span, unresolved: attention.unresolved }),
    h("div", { className: "overview-columns" }, h(Attention, { project, attention }), history()),
  );
}
