// How the tasks of a code package fare: success rate, durations and the newest tasks.

import {
  Card,
  Chart,
  formatBytes,
  formatCount,
  formatDuration,
  formatPercent,
  h,
  href,
  KeyValues,
  Panel,
  path,
  plural,
  Segmented,
  Stat,
  setQuery,
  useGet,
} from "../../kit.js";
import { formatMib } from "../tasks/common.js";
import { RecentTasks } from "../tasks/recent.js";
import { successRate } from "./stats.js";

/**
 * @typedef {import("./settings.js").CodeProps} Props
 * @typedef {{complete: number, error: number, timed_out: number, cancelled: number,
 *   final_failures: number}} Counts
 * @typedef {Counts & {run_ms: number, run_ms_p50?: number, run_ms_p95?: number, run_ms_p99?: number,
 *   wait_ms_p50?: number, wait_ms_p95?: number, unresolved_failures: number,
 *   peak_memory_bytes_max?: number, cpus_mean?: number, days: (Counts & {day: string})[]}} Stats
 */

const RANGES = ["7", "30", "90"];
/** @type {{label: string, value: (day: Counts) => number, color: string}[]} */
const SERIES = [
  { label: "Complete", value: (day) => day.complete, color: "green" },
  {
    label: "Retried",
    value: (day) => day.error + day.timed_out - day.final_failures,
    color: "amber",
  },
  { label: "Failed", value: (day) => day.final_failures, color: "red" },
  { label: "Cancelled", value: (day) => day.cancelled, color: "gray" },
];

/** @param {Props & {stats?: Stats, days: string}} props */
function Figures({ project, code: { name: code, waiting, running }, stats, days }) {
  const unresolved = stats?.unresolved_failures;
  // A cancellation says nothing about the code.
  const ended = stats && stats.complete + stats.final_failures;
  /** @param {string} state */
  const tasks = (state) => href(project, "tasks", [], { code, state });
  return h(
    "div",
    { className: "stats" },
    h(Stat, {
      label: "Success rate",
      value: formatPercent(stats && successRate(stats)),
      hint: stats && `Of ${plural(ended ?? 0, "task")} in ${days} days`,
    }),
    h(Stat, {
      label: "Failed",
      value: formatCount(stats?.final_failures),
      tone: unresolved ? "bad" : undefined,
      hint: unresolved
        ? `${formatCount(unresolved)} unresolved in 24 hours`
        : "After all automatic retries",
      href: href(project, "tasks", ["failures"], { code }),
    }),
    h(Stat, {
      label: "Waiting",
      value: formatCount(waiting),
      hint: "Including delayed tasks",
      href: tasks("delayed,waiting"),
    }),
    h(Stat, {
      label: "Running",
      value: formatCount(running),
      hint: "On a runner now",
      href: tasks("preparing,running"),
    }),
  );
}

/** @param {{stats: Stats, code: Props["code"]}} props */
function Durations({ stats, code }) {
  const { peak_memory_bytes_max: peak, cpus_mean: cpus } = stats;
  /** @type {(used: string | number, requested?: string | number) => string} */
  const beside = (used, requested) => (requested ? `${used} of ${requested}` : `${used}`);
  return h(KeyValues, {
    items: [
      ["Run time, median", formatDuration(stats.run_ms_p50)],
      ["Run time, p95", formatDuration(stats.run_ms_p95)],
      ["Run time, p99", formatDuration(stats.run_ms_p99)],
      ["Wait, median", formatDuration(stats.wait_ms_p50)],
      ["Wait, p95", formatDuration(stats.wait_ms_p95)],
      ["Total run time", formatDuration(stats.run_ms)],
      peak && [
        "Peak memory",
        beside(formatBytes(peak), code.memory_mib && formatMib(code.memory_mib)),
      ],
      cpus !== undefined && ["CPU cores, mean", beside(cpus, code.cpus)],
    ],
  });
}

/** @param {Props & {query: Record<string, string>}} props */
export function Overview({ project, code, query }) {
  const days = RANGES.includes(query.days) ? query.days : RANGES[0];
  const stats = useGet(path`/v1/projects/${project}/codes/${code.name}/stats`, { days });
  const current = stats.error ? undefined : stats.data;
  const range = h(Segmented, {
    label: "Period",
    value: days,
    options: RANGES.map((value) => ({ value, label: `${value} days` })),
    onChange: (value) => setQuery({ days: value }),
  });
  /** @param {Stats} data */
  const chart = (data) =>
    h(Chart, {
      label: "Ended tasks by day",
      kind: "bars",
      daily: true,
      series: SERIES,
      points: data.days.map((day) => ({ ...day, at_ms: Date.parse(day.day) })),
    });
  return h(
    "div",
    { className: "stack" },
    h(Figures, { project, code, stats: current, days }),
    h(
      "div",
      { className: "code-history" },
      h(
        Card,
        { title: "Ended tasks", description: "By UTC day", actions: range },
        h(Panel, { of: stats, render: chart }),
      ),
      current &&
        h(
          Card,
          { title: "Durations", description: "Estimates. Run time excludes cold starts." },
          h(Durations, { stats: current, code }),
        ),
    ),
    h(RecentTasks, {
      project,
      filter: { code: code.name },
      sinceMs: code.created_at_ms,
      command: ["bessemer", "task", "submit", code.name, "PAYLOAD", { follow: true }],
    }),
  );
}
