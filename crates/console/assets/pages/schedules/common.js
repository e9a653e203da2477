// How a schedule's name, state, timetable and next runs are shown.

import { Badge, exactDuration, h, Table, Text, Time, timeZone } from "../../kit.js";

/**
 * @typedef {object} Schedule
 * @property {string} id
 * @property {string} [name]
 * @property {import("../tasks/common.js").TaskSettings & {code: string}} task
 * @property {number} start_at_ms
 * @property {number} [requested_start_at_ms]
 * @property {number} [every_ms]
 * @property {string} [cron]
 * @property {string} [time_zone]
 * @property {number} [end_at_ms]
 * @property {number} [runs_max]
 * @property {string} overlap
 * @property {string} catch_up
 * @property {string} state
 * @property {number} created_at_ms
 * @property {number} [next_at_ms]
 * @property {number} [last_at_ms]
 * @property {number} [last_success_at_ms]
 * @property {string} [last_success_task]
 * @property {string} [running_task]
 * @property {number} [skipped_in_a_row] Runs that were skipped behind `running_task`.
 * @property {number} runs
 * @property {number} errors
 * @property {number} skipped
 * @property {number} queued
 * @property {string} message
 *
 * @typedef {{project: string, schedule: Schedule}} ScheduleProps
 * @typedef {{at_ms: number, local_time: string}} Run
 */

/** @type {Record<string, string[] | undefined>} */
const STATES = {
  active: ["Active", "ok"],
  paused: ["Paused", "warn"],
  ended: ["Ended", "neutral"],
  cancelled: ["Cancelled", "neutral"],
};
/** @type {Record<string, string>} */
export const OVERLAP = {
  allow: "Run both",
  skip: "Skip the new run",
  replace: "Cancel the previous task",
  queue: "Wait for the previous task",
};
/** @type {Record<string, string>} */
export const CATCH_UP = {
  one: "Run once for all of them",
  never: "Skip them",
  all: "Run each, up to 100",
};

/** @type {Intl.DateTimeFormatOptions} */
const RUN_TIME = {
  weekday: "short",
  month: "short",
  day: "numeric",
  hour: "2-digit",
  minute: "2-digit",
  hourCycle: "h23",
};

/** A time with its weekday, and with its year if that is another. @param {number} ms @param {string} [zone] */
export function formatRun(ms, zone) {
  const date = new Date(ms);
  if (Number.isNaN(date.getTime())) return "–";
  const year = date.getFullYear() === new Date().getFullYear() ? undefined : "numeric";
  return date.toLocaleString("en-US", { ...RUN_TIME, year, timeZone: zone });
}

/** @param {Schedule} schedule */
export const nameOf = ({ name, task }) => name || task.label || task.code;

/** The start that an update keeps. `start_at_ms` of a cron schedule is its first run. @param {Schedule} schedule */
export const startOf = (schedule) => schedule.requested_start_at_ms ?? schedule.start_at_ms;

/** Whether it can still run. @param {Schedule} schedule */
export const isLive = ({ state }) => state === "active" || state === "paused";

/** @param {{state: string}} props */
export function ScheduleBadge({ state }) {
  const [label, tone] = STATES[state] ?? [state];
  return h(Badge, { tone }, label);
}

/** @param {{schedule: Schedule}} props */
export function Timetable({ schedule: { cron, time_zone, every_ms } }) {
  if (!cron) return every_ms ? `Every ${exactDuration(every_ms)}` : "Once";
  return h(
    "span",
    { className: "schedules-timetable" },
    h(Text, { value: cron, mono: true, max: 60 }),
    h("span", { className: "muted small" }, time_zone || "UTC"),
  );
}

/**
 * Runs in the viewer's time zone, and in that of a cron expression if it is another.
 * @param {{runs: Run[], zone?: string, empty: import("../../kit.js").Node}} props
 */
export function RunTable({ runs, zone, empty }) {
  return h(Table, {
    label: "Next runs",
    rows: runs,
    rowKey: (run) => run.at_ms,
    empty,
    columns: [
      { label: `Your time (${timeZone()})`, cell: (run) => formatRun(run.at_ms) },
      Boolean(zone && zone !== timeZone()) && {
        label: String(zone),
        // The cluster's wall clock time, because the browser's zone rules may be of another year.
        cell: (run) => formatRun(Date.parse(`${run.local_time.slice(0, 19)}Z`), "UTC"),
      },
      { label: "When", numeric: true, cell: (run) => h(Time, { ms: run.at_ms }) },
    ],
  });
}
