// The Overview page: a project's current numbers, their recent history, and what needs attention.

import {
  Button,
  Card,
  Empty,
  Fragment,
  h,
  href,
  PageHeader,
  Panel,
  path,
  Segmented,
  setQuery,
  useGet,
  useSession,
} from "../../kit.js";
import { useCodeStats } from "../code/stats.js";
import { useFleet } from "../workers/model.js";
import { Attention, useAttention } from "./attention.js";
import { Charts, DEFAULT_RANGE, JobCharts, RANGES } from "./charts.js";
import { BusiestFunctions } from "./functions.js";
import { JobTiles, MessageTiles, total } from "./tiles.js";

/** @typedef {import("./charts.js").Stats} Stats */

/** A project with both is led by its queues if it has this many messages for each task. */
const MESSAGES_PER_TASK_TO_LEAD = 10;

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
          actions: go("code", "Go to functions"),
        },
        "Upload a script, and then submit tasks to it.",
      ),
    ),
  );
}

/**
 * What the project uses, in the order of the page. An idle part is left out beside an active one.
 * @param {Stats} stats @returns {("jobs" | "queues")[]}
 */
function partsInUse({ current, points }) {
  const { tasks_waiting, tasks_running, tasks_delayed } = current;
  const unfinished = tasks_waiting + tasks_running + tasks_delayed;
  const tasks = unfinished + total(points, "tasks_complete", "tasks_failed");
  const messages = current.messages + total(points, "acked", "expired");
  const idle = tasks + messages === 0;
  const [jobs, queues] = idle ? [current.codes, current.queues] : [tasks, messages];
  if (!queues) return jobs ? ["jobs"] : [];
  if (!jobs) return ["queues"];
  return messages > tasks * MESSAGES_PER_TASK_TO_LEAD ? ["queues", "jobs"] : ["jobs", "queues"];
}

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
  const parts = data ? partsInUse(data) : [];
  const hasJobs = parts.includes("jobs");
  // Wait and run times are kept for the last hour, and for UTC days.
  const [days, period] = range.source === "day" ? [1, "today (UTC)"] : [0, "last hour"];
  const codes = useCodeStats(project, days, hasJobs);
  const { fleet } = useFleet(project, hasJobs);
  const options = RANGES.map(({ value, name }) => ({ value, label: `Last ${name}` }));
  /** @param {string} value */
  const onChange = (value) => setQuery({ range: value === DEFAULT_RANGE.value ? "" : value });

  /** @param {Stats} stats */
  function tiles(stats) {
    const { unresolved } = attention;
    return parts.map((key) =>
      key === "jobs"
        ? h(JobTiles, { key, project, stats, range, codes, period, fleet, unresolved })
        : h(MessageTiles, { key, project, stats, range }),
    );
  }
  /** @param {Stats} stats */
  const charts = (stats) =>
    parts.map((key) =>
      key === "jobs"
        ? h(
            Fragment,
            { key },
            h(JobCharts, { stats, range }),
            h(BusiestFunctions, { project, codes, period }),
          )
        : h(Charts, { key, stats, range }),
    );
  function history() {
    if (data && parts.length === 0) return h(GettingStarted, { project });
    if (data) return h("div", { className: "stack overview-history" }, charts(data));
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
    data && tiles(data),
    h("div", { className: "overview-columns" }, h(Attention, { project, attention }), history()),
  );
}
