// Tasks as the Tasks, Code and Schedules pages show them. Nothing here needs tasks.css.

import { Badge, formatBytes, formatDuration, h, href, Table, Text, Time } from "../../kit.js";
import { stripEscapes } from "./escapes.js";

/**
 * @typedef {object} TaskSettings What the caller chooses for a task.
 * @property {string} [payload]
 * @property {string} [payload_base64]
 * @property {string} [priority]
 * @property {number} [timeout_ms]
 * @property {number} [delay_ms]
 * @property {string} [pool]
 * @property {string} [label]
 * @property {string} [key]
 * @property {string} [unique]
 *
 * @typedef {{queue?: string, code?: string, pool?: string}} Destination
 *
 * @typedef {object} Attempt
 * @property {number} number
 * @property {string} runner
 * @property {number} assigned_at_ms
 * @property {number} [started_at_ms]
 * @property {number} [ended_at_ms]
 * @property {boolean} lost
 * @property {string} [lost_reason]
 * @property {string} [egress_address]
 * @property {boolean} [cold_start]
 *
 * @typedef {object} TaskStatus
 * @property {string} id
 * @property {string} code
 * @property {number} revision
 * @property {string} state
 * @property {string} message
 * @property {number} percent
 * @property {number} created_at_ms
 * @property {number} [started_at_ms]
 * @property {number} [ended_at_ms]
 * @property {string} [schedule]
 * @property {number} [slot_at_ms]
 * @property {string} [original]
 * @property {string} [again]
 * @property {string} [parent]
 * @property {{task?: string, queue?: string, message?: string}} [handed_to]
 * @property {Attempt[]} [attempts]
 * @property {string} [warning]
 * @property {number} [result_bytes]
 * @property {{messages: number, failed: number}} [batch]
 * @property {string} [traceparent]
 * @property {string} [tracestate]
 * @property {string} [group]
 * @property {number} [group_index] Absent for the group's callback.
 * @property {string} [after]
 * @property {number} [delayed_until_ms]
 * @property {boolean} [no_retry]
 * @property {number} [retry_after_ms]
 * @property {number} [memory_mib]
 *
 * @typedef {TaskStatus & TaskSettings} Task
 */

/** @type {Record<string, {label: string, tone: string}>} */
export const STATES = {
  delayed: { label: "Delayed", tone: "neutral" },
  waiting: { label: "Waiting", tone: "warn" },
  preparing: { label: "Preparing", tone: "info" },
  running: { label: "Running", tone: "info" },
  complete: { label: "Complete", tone: "ok" },
  error: { label: "Error", tone: "bad" },
  timed_out: { label: "Timed out", tone: "bad" },
  cancelled: { label: "Cancelled", tone: "neutral" },
};
export const FAILED = ["error", "timed_out"];
export const ENDED = ["complete", ...FAILED, "cancelled"];

/** Stands for a setting that a trigger leaves to its code package. */
export const INHERITED = "Code's default";

/** How many tasks a request that is polled lets the node examine. */
export const EXAMINE_MAX = 2000;

/**
 * Retrying a task, and changing or running a schedule, need both permissions of a scoped token.
 * @param {ReturnType<typeof import("../../kit.js").useSession>} session
 * @param {string} [code] Default: any.
 */
export const managesAndStarts = ({ can }, code) =>
  can("member", "manage", code) && can("member", "invoke", code);

/**
 * Splits the message of a task. That of a failed one is `REASON: END OF THE LOG`, in several lines.
 * @param {string} message
 */
export function splitMessage(message) {
  const [, reason = message, tail = ""] = /^([^\r\n]*?): (.*)$/s.exec(message) ?? [];
  return {
    reason,
    lines: stripEscapes(tail)
      .split(/[\r\n]+/)
      .filter((line) => line.trim()),
  };
}

/** A message with only the last line of its log. @param {string} message */
export function briefMessage(message) {
  const { reason, lines } = splitMessage(message);
  return [reason, ...lines.slice(-1)].join(": ");
}

/** @param {{state: string}} props */
export function StateBadge({ state }) {
  return h(Badge, { tone: STATES[state]?.tone }, STATES[state]?.label ?? state);
}

/** @param {{project: string, id: string}} props */
export function TaskLink({ project, id }) {
  return h("a", { href: href(project, "tasks", [id]), className: "mono nowrap" }, id);
}

/** @param {{project: string, name: string}} props */
export function CodeLink({ project, name }) {
  return h("a", { href: href(project, "code", [name]) }, h(Text, { value: name, max: 60 }));
}

/** @param {{project: string, name: string}} props */
export function GroupLink({ project, name }) {
  return h(
    "a",
    { href: href(project, "tasks", ["groups", name]) },
    h(Text, { value: name, max: 60 }),
  );
}

/** Links to the tasks of a key. @param {{project: string, code: string, value: string}} props */
export function KeyLink({ project, code, value }) {
  return h(
    "a",
    { href: href(project, "tasks", [], { code, key: value }) },
    h(Text, { value, max: 60 }),
  );
}

/** @param {{project: string, to?: Destination}} props */
export function DestinationLink({ project, to: { queue, code } = {} }) {
  if (code) return h("span", null, "Run ", h(CodeLink, { project, name: code }));
  if (!queue) return "None";
  const link = h("a", { href: href(project, "queues", [queue]) }, h(Text, { value: queue }));
  return h("span", null, "Post to ", link);
}

/** @param {number} mib */
export const formatMib = (mib) => formatBytes(mib * 2 ** 20);

/** How long it ran, or has run so far. @param {{started_at_ms?: number, ended_at_ms?: number}} run */
export function runTime({ started_at_ms, ended_at_ms }) {
  return formatDuration(started_at_ms && (ended_at_ms ?? Date.now()) - started_at_ms);
}

/** @param {Task} task */
function summary({ label, message, state, percent, again, original }) {
  const notes = [
    state === "running" && percent > 0 && `${percent}%`,
    briefMessage(message),
    again ? "retried" : original && "retry",
  ].filter(Boolean);
  return [
    label && h("div", { key: "label" }, h(Text, { value: label, max: 60 })),
    notes.length > 0 &&
      h(
        "div",
        { key: "notes", className: "muted small" },
        h(Text, { value: notes.join(" · "), max: 120 }),
      ),
  ];
}

/**
 * @param {{project: string, tasks: Task[], label: string, withCode?: boolean,
 *   empty: import("../../kit.js").Node}} props
 */
export function TaskTable({ project, tasks, label, withCode, empty }) {
  return h(Table, {
    label,
    rows: tasks,
    rowKey: (task) => task.id,
    empty,
    columns: [
      { label: "Task", cell: ({ id }) => h(TaskLink, { project, id }) },
      { label: "State", cell: ({ state }) => h(StateBadge, { state }) },
      withCode && { label: "Code", cell: ({ code }) => h(CodeLink, { project, name: code }) },
      { label: "Created", cell: (task) => h(Time, { ms: task.created_at_ms }) },
      { label: "Run time", numeric: true, cell: runTime },
      { label: "Details", wide: true, cell: summary },
    ],
  });
}
