// How far back the task history reaches, for each function.

import {
  Badge,
  Card,
  Empty,
  formatBytes,
  formatDuration,
  h,
  Panel,
  path,
  plural,
  Table,
  Time,
  useGet,
} from "../../kit.js";
import { CodeLink } from "./common.js";
import { ListHeader } from "./filters.js";

/**
 * @typedef {{tasks: number, bytes: number, retention_ms: number, oldest_ended_at_ms?: number,
 *   cut_to_ms?: number}} Retained
 * @typedef {{code: string, successes: Retained, failures: Retained}} Row
 */

/** @param {Retained} retained */
function reach({ tasks, bytes, retention_ms, oldest_ended_at_ms: ms, cut_to_ms }) {
  return h(
    "div",
    null,
    h(
      "div",
      { className: "row" },
      ms === undefined ? "None" : h("span", null, "The oldest ended ", h(Time, { ms })),
      cut_to_ms !== undefined &&
        h(Badge, { tone: "warn" }, `Cut to ${formatDuration(cut_to_ms)} by a quota`),
    ),
    h(
      "div",
      { className: "muted small" },
      `${plural(tasks, "task")} · ${formatBytes(bytes)} · kept for ${formatDuration(retention_ms)}`,
    ),
  );
}

/** With `code`, only of that function. @param {{project: string, code?: string}} props */
export function HistoryCard({ project, code }) {
  const poll = useGet(path`/v1/projects/${project}/task-history`, {}, { everyMs: 30_000 });
  /** @param {{functions: Row[]}} data */
  const render = ({ functions }) =>
    h(Table, {
      label: "Task history",
      // A deleted function and its successor have the same name.
      rows: functions
        .map((row, index) => ({ ...row, index }))
        .filter((row) => code === undefined || row.code === code)
        .toSorted((a, b) => a.code.localeCompare(b.code)),
      rowKey: (row) => row.index,
      pageSize: 50,
      empty: h(
        Empty,
        { icon: "clock", title: "No finished tasks to count" },
        "All tries of a job count, once it has ended, under the state of the last.",
      ),
      columns: [
        code === undefined && {
          label: "Function",
          wide: true,
          cell: (row) => h(CodeLink, { project, name: row.code }),
        },
        { label: "Completed and cancelled", wide: true, cell: (row) => reach(row.successes) },
        { label: "Failed and timed out", wide: true, cell: (row) => reach(row.failures) },
      ],
    });
  const description = "At a history quota, the function that uses the most loses its oldest jobs.";
  return h(
    Card,
    { title: "Task history", description, flush: true },
    h(Panel, { of: poll, render }),
  );
}

/** @param {{project: string, query: Record<string, string>}} props */
export function History({ project, query }) {
  return h(
    "div",
    { className: "stack" },
    h(ListHeader, { project, query, view: "history" }),
    h(HistoryCard, { project }),
  );
}
