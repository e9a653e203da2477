// Tasks as the Tasks, Code and Schedules pages show them. Nothing here needs tasks.css.

import {
  api,
  Badge,
  Empty,
  formatBytes,
  formatDuration,
  h,
  href,
  path,
  Table,
  Text,
  Time,
  useGet,
} from "../../kit.js";
import { Match } from "../../lib/scan.js";
import { stripEscapes } from "./escapes.js";
import { groupTitle, isDerivedGroup, shortName, taskTitle } from "./names.js";

/**
 * @typedef {object} TaskSettings What the caller chooses for a task.
 * @property {string} [payload]
 * @property {string} [payload_base64]
 * @property {string} [priority]
 * @property {number} [timeout_ms]
 * @property {number} [delay_ms]
 * @property {number} [expires_ms]
 * @property {string} [pool]
 * @property {string} [label]
 * @property {string} [key]
 * @property {boolean} [is_key_inherited]
 * @property {string} [unique]
 * @property {string} [reference]
 * @property {number} [cost]
 * @property {Record<string, number>} [limit_costs]
 *
 * @typedef {{queue?: string, code?: string, pool?: string}} Destination
 * @typedef {{name: string, kind: string, deadline_ms: number}} Wait
 * @typedef {{created_at_ms: number, started_at_ms?: number, ended_at_ms?: number}} Times
 *
 * @typedef {object} Attempt
 * @property {number} number
 * @property {string} runner
 * @property {number} assigned_at_ms
 * @property {number} [started_at_ms]
 * @property {number} [ended_at_ms]
 * @property {boolean} lost
 * @property {string} [lost_reason]
 * @property {boolean} [suspended]
 * @property {boolean} [throttled]
 * @property {string} [egress_address]
 * @property {string} [version] Of its worker.
 * @property {boolean} [cold_start]
 * @property {number} [exit_code]
 * @property {number} [peak_memory_bytes]
 * @property {number} [cpu_ms]
 * @property {number} [code_ms]
 * @property {number} [create_ms]
 * @property {number} [run_ms]
 *
 * @typedef {object} TaskStatus
 * @property {string} id
 * @property {string} code
 * @property {number} revision
 * @property {string} state
 * @property {string} message
 * @property {string} [summary] A failure's message as one line, if that differs.
 * @property {string} [started_by]
 * @property {string[]} [failed_groups]
 * @property {string[]} [failed_tasks]
 * @property {string} [payload_preview]
 * @property {string} [arguments]
 * @property {{field: string, before: string, text: string, after: string}} [excerpt]
 * @property {number} percent
 * @property {number} created_at_ms
 * @property {number} [started_at_ms]
 * @property {number} [ended_at_ms]
 * @property {string} [schedule]
 * @property {number} [slot_at_ms]
 * @property {string} [original]
 * @property {string} [again]
 * @property {{id: string, state: string, summary: string}[]} [earlier_tries] In a list of jobs.
 * @property {string} [cause]
 * @property {string} [parent]
 * @property {string} [message_id]
 * @property {{task?: string, queue?: string, message?: string}} [handed_to]
 * @property {Attempt[]} [attempts]
 * @property {string} [warning]
 * @property {number} [result_bytes]
 * @property {{messages: number, failed: number}} [batch]
 * @property {number} [batch_size] The tasks that share its call.
 * @property {string} [batch_first_task] The one of them that stores the call's log.
 * @property {string} [traceparent]
 * @property {string} [tracestate]
 * @property {string} [group]
 * @property {number} [group_index] Absent for the group's callback.
 * @property {string} [after]
 * @property {number} [supersede]
 * @property {boolean} [superseded] A newer job has cancelled it.
 * @property {boolean} [unfit] It waits because its arguments do not fit its function.
 * @property {number} [delayed_until_ms]
 * @property {Wait} [wait] Of a suspended task, whose state is `delayed`.
 * @property {number} [due_at_ms] Of a task that was cancelled before it was due.
 * @property {number} [run_ms]
 * @property {number} [expires_at_ms]
 * @property {{traceback: string}} [error]
 * @property {boolean} [no_retry]
 * @property {number} [retry_after_ms]
 * @property {number} [memory_mib]
 * @property {number} [cpus]
 *
 * @typedef {TaskStatus & TaskSettings} Task
 */

/** @type {Record<string, {label: string, tone: string}>} */
export const STATES = {
  delayed: { label: "Delayed", tone: "neutral" },
  suspended: { label: "Suspended", tone: "neutral" },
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

/** Stands for a setting that a trigger leaves to its function. */
export const INHERITED = "Function's default";

/** How many tasks one request lets the node examine. */
export const EXAMINE_MAX = 2000;

export const RETENTION =
  "Ended tasks are kept for their function's retention, by default a week, within the history quotas.";

/**
 * One request of a search, as `useScan` takes it. `state` may contain `suspended`.
 * @param {string} project
 * @param {Record<string, string | number | boolean | undefined>} query
 * @param {AbortSignal} signal
 * @returns {Promise<{rows: Task[], next?: string, examined: number}>}
 */
export async function listTasks(project, query, signal) {
  const url = path`/v1/projects/${project}/tasks`;
  // In the API, a suspended task is a delayed one with a wait.
  const states = String(query.state ?? "").split(",");
  const suspended = (states.includes("suspended") && !states.includes("delayed")) || undefined;
  const state = states.map((one) => (one === "suspended" ? "delayed" : one)).join(",") || undefined;
  const parameters = { ...query, state, suspended, examine_max: EXAMINE_MAX };
  const page = await api.get(url, parameters, { signal });
  return { rows: page.tasks, next: page.next, examined: page.examined ?? 0 };
}

/** Takes the place of "none" while a search has not reached the oldest task. */
export function Unfinished() {
  return h(
    Empty,
    { icon: "search", title: "The search is not finished" },
    "Older tasks may match.",
  );
}

/**
 * Retrying a task, and changing or running a schedule, need both permissions of a scoped token.
 * @param {ReturnType<typeof import("../../kit.js").useSession>} session
 * @param {string} [code] Default: any.
 */
export const managesAndStarts = ({ can }, code) =>
  can("member", "manage-functions", code) && can("member", "invoke", code);

/** @param {Wait} wait */
export function waitText({ kind, name }) {
  if (kind === "sleep") return `Sleeping: ${name}`;
  return `Waiting for ${kind === "signal" ? "a signal" : kind}: ${name}`;
}

/** @param {{state: string, again?: string, wait?: Wait}} props A failure that was retried (`again`) is not red. */
export function StateBadge({ state, again, wait }) {
  if (wait) return h(Badge, null, "Suspended");
  const tone = again && FAILED.includes(state) ? "neutral" : STATES[state]?.tone;
  return h(Badge, { tone }, STATES[state]?.label ?? state);
}

/** @param {{project: string, id: string}} props */
export function TaskLink({ project, id }) {
  return h("a", { href: href(project, "tasks", [id]), className: "mono nowrap" }, id);
}

/** The call of a task, or its id if the task cannot be read. @param {{project: string, id: string}} props */
export function TaskName({ project, id }) {
  const { data } = useGet(path`/v1/projects/${project}/tasks/${id}`, {}, { everyMs: 0 });
  return h(Text, { value: data ? taskTitle(data) : id, mono: true });
}

/** As `TaskLink`, for a task that nothing else on the page names. @param {{project: string, id: string}} props */
export function CallLink({ project, id }) {
  return h("a", { href: href(project, "tasks", [id]), title: id }, h(TaskName, { project, id }));
}

/** @param {{project: string, version: string}} props */
export function VersionLink({ project, version }) {
  return h(
    "a",
    { href: href(project, "workers", [], { version }), title: "Worker version" },
    h(Text, { value: version, max: 40, mono: true }),
  );
}

/** @param {{project: string, name: string}} props */
export function CodeLink({ project, name }) {
  return h("a", { href: href(project, "code", [name]) }, h(Text, { value: name, max: 60 }));
}

/** The title of a group. It is read only if the name is a digest. @param {{project: string, name: string}} props */
export function GroupName({ project, name }) {
  const url = isDerivedGroup(name) ? path`/v1/projects/${project}/task-groups/${name}` : null;
  const { data } = useGet(url, {}, { everyMs: 0 });
  return h(Text, { value: data ? groupTitle(data) : shortName(name), max: 100 });
}

/** @param {{project: string, name: string}} props */
export function GroupLink({ project, name }) {
  return h(
    "a",
    { href: href(project, "tasks", ["groups", name]) },
    h(GroupName, { project, name }),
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

/**
 * How long the code ran, without a cold start. That is known only at the end, so until then this
 * shows the start.
 * @param {{run_ms?: number, started_at_ms?: number, ended_at_ms?: number}} run
 */
export function runTime({ run_ms, started_at_ms, ended_at_ms }) {
  if (!started_at_ms || ended_at_ms) return formatDuration(run_ms);
  return h("span", { className: "muted small" }, "started ", h(Time, { ms: started_at_ms }));
}

/** The earlier tries of a job, which open in its row. @param {{project: string, task: Task}} props */
function EarlierTries({ project, task: { earlier_tries: tries = [] } }) {
  return h(
    "details",
    { className: "small" },
    h("summary", null, tries.length === 1 ? "1 earlier try" : `${tries.length} earlier tries`),
    tries.map(({ id, state, summary }) =>
      h(
        "div",
        { key: id, className: "muted" },
        h(TaskLink, { project, id }),
        " ",
        h(Text, { value: stripEscapes(summary) || STATES[state]?.label, max: 120 }),
      ),
    ),
  );
}

/** @param {string} project @param {Task} task */
function details(project, task) {
  const { label, group, message, summary, state, percent, again, original, wait } = task;
  // A callback's label is the name of its group.
  const isDigest = label === group && isDerivedGroup(label ?? "");
  const notes = [
    isDigest && "callback",
    state === "running" && percent > 0 && `${percent}%`,
    wait ? waitText(wait) : stripEscapes(summary ?? message),
    again ? "retried" : original && !task.earlier_tries && "retry",
  ].filter(Boolean);
  return [
    label && !isDigest && h("div", { key: "label" }, h(Text, { value: label, max: 60 })),
    notes.length > 0 &&
      h(
        "div",
        { key: "notes", className: "muted small" },
        h(Text, { value: notes.join(" · "), max: 120 }),
      ),
    task.earlier_tries && h(EarlierTries, { key: "tries", project, task }),
  ];
}

/** The match or the call, above the id. @param {{project: string, task: Task}} props */
function TaskTitle({ project, task }) {
  const { id, excerpt } = task;
  // Without arguments, only the id distinguishes a task from the others of its function.
  if (!excerpt && task.arguments === undefined) return h(TaskLink, { project, id });
  const title = excerpt ? h(Match, { excerpt }) : h(Text, { value: taskTitle(task), mono: true });
  const where = excerpt && excerpt.field !== "payload" && ` · in ${excerpt.field}`;
  return [
    h(
      "a",
      { key: "title", style: { wordBreak: "break-all" }, href: href(project, "tasks", [id]) },
      title,
    ),
    h(
      "div",
      { key: "id", className: "muted small" },
      h("span", { className: "mono nowrap" }, id),
      where,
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
      { label: "Task", wide: true, cell: (task) => h(TaskTitle, { project, task }) },
      { label: "State", cell: ({ state, again, wait }) => h(StateBadge, { state, again, wait }) },
      withCode && { label: "Function", cell: ({ code }) => h(CodeLink, { project, name: code }) },
      { label: "Created", cell: (task) => h(Time, { ms: task.created_at_ms }) },
      { label: "Run time", numeric: true, cell: runTime },
      { label: "Details", wide: true, cell: (task) => details(project, task) },
    ],
  });
}
