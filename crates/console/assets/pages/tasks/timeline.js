// Where a task's time went, as a waterfall of the phases of `explain`.

import { formatDuration, h } from "../../kit.js";

/** @type {Record<string, [label: string, color: string] | undefined>} */
const PHASES = {
  delay: ["Delayed", "gray"],
  limit: ["Paused or at a limit", "amber"],
  slot: ["Waiting for a slot", "amber"],
  code: ["Fetching the package", "violet"],
  create: ["Creating the sandbox", "violet"],
  release: ["Starting the worker", "violet"],
  cold_start: ["Cold start", "violet"],
  run: ["Running", "blue"],
  suspended: ["Suspended", "gray"],
  report: ["Reporting", "gray"],
  lost: ["Lost attempts", "red"],
};

/** @typedef {{total_ms: number, parts: {part: string, ms: number}[], hint?: string, group_hint?: string}} Explanation */

/** @param {{explanation: Explanation, ended: boolean}} props */
export function Timeline({ explanation: { total_ms, parts }, ended }) {
  if (parts.length === 0) return h("p", { className: "muted" }, "No time has passed.");
  // Lost attempts are listed last, and happened before the attempt that counts.
  const ordered = Object.keys(PHASES);
  ordered.splice(ordered.indexOf("code"), 0, "lost");
  // Until the task ends, all of its reporting was before it ran.
  if (!ended) ordered.splice(ordered.indexOf("code"), 0, "report");
  const sorted = parts.toSorted((a, b) => ordered.indexOf(a.part) - ordered.indexOf(b.part));
  let startMs = 0;
  const rows = sorted.map(({ part, ms }) => {
    const [name, color] = PHASES[part] ?? [part, "gray"];
    const label = part === "report" && !ended ? "Starting" : name;
    const style = { left: `${(startMs / total_ms) * 100}%`, width: `${(ms / total_ms) * 100}%` };
    startMs += ms;
    return h(
      "li",
      { key: part },
      h("span", null, label),
      h("span", { className: "tasks-track" }, h("span", { className: `series-${color}`, style })),
      h("span", { className: "num" }, formatDuration(ms)),
    );
  });
  return h("ol", { className: "tasks-timeline", "aria-label": "Phases" }, rows);
}
