// The timing fields of the schedule form, as requests to create, change and preview a schedule.

import { startOf } from "./common.js";

/**
 * @typedef {import("./common.js").Schedule} Schedule
 *
 * @typedef {object} Timing
 * @property {string} kind `cron`, `interval` or `once`.
 * @property {string} [cron]
 * @property {string} [time_zone]
 * @property {number} [every_ms]
 * @property {number} [start_at_ms]
 * @property {number} [end_at_ms]
 * @property {number} [runs_max]
 */

/** The form's first values. A start in the past is not shown. @param {Schedule} schedule @returns {Timing} */
export function timingOf(schedule) {
  const { cron, time_zone, every_ms, end_at_ms, runs_max } = schedule;
  const kind = cron ? "cron" : every_ms ? "interval" : "once";
  const start = startOf(schedule) > Date.now() ? startOf(schedule) : undefined;
  return { kind, cron, time_zone, every_ms, start_at_ms: start, end_at_ms, runs_max };
}

/** Whether a date input, which has local time and no seconds, still shows `ms`. @param {number} [ms] @param {number} [entered] */
function isSameTime(ms, entered) {
  if (ms === undefined || ms === entered) return ms === entered;
  const at = new Date(ms);
  const shown = new Date(
    at.getFullYear(),
    at.getMonth(),
    at.getDate(),
    at.getHours(),
    at.getMinutes(),
  );
  return shown.getTime() === entered;
}

/** The fields that say how a schedule repeats. @param {Timing} timing */
function repetition({ kind, cron = "", time_zone = "", every_ms }) {
  if (kind !== "cron") return kind === "interval" ? { every_ms } : {};
  // Such an expression has a zone of its own, or needs none.
  const hasZone = /^\s*((CRON_)?TZ=|@every)/.test(cron);
  return { cron, time_zone: hasZone ? undefined : time_zone.trim() || "UTC" };
}

/** The timing of a new schedule. @param {Timing} timing */
export function newTiming(timing) {
  const { start_at_ms, end_at_ms, runs_max } = timing;
  return { ...repetition(timing), start_at_ms, end_at_ms, runs_max };
}

/** The fields of PatchSchedule that differ. @param {Timing} before @param {Timing} after */
export function timingChanges(before, after) {
  /** @type {Partial<Timing> & {clear: string[]}} */
  const patch = { clear: [] };
  if (JSON.stringify(repetition(before)) !== JSON.stringify(repetition(after))) {
    Object.assign(patch, repetition(after));
    if (after.kind === "once") patch.clear.push("repeat");
    // The server drops the limit of a one-time schedule that starts to repeat, unless it is given.
    if (before.kind === "once") patch.runs_max = after.runs_max;
  }
  if (!isSameTime(before.start_at_ms, after.start_at_ms)) {
    // 0 stands for now, whatever the browser's clock says.
    patch.start_at_ms = after.start_at_ms ?? 0;
  }
  for (const name of /** @type {const} */ (["end_at_ms", "runs_max"])) {
    if (
      name === "end_at_ms" ? isSameTime(before[name], after[name]) : before[name] === after[name]
    ) {
      continue;
    }
    if (after[name] === undefined) patch.clear.push(name);
    else patch[name] = after[name];
  }
  return patch;
}

/**
 * How to preview the runs that `schedule`, or a new one, would have with the timing `after`.
 * `skip` is how many of the response's first runs do not apply.
 * @param {Schedule | undefined} schedule
 * @param {Timing} before
 * @param {Timing} after
 */
export function previewRequest(schedule, before, after) {
  const body = newTiming(after);
  if (!schedule) return { body, skip: 0 };
  const { start_at_ms, clear } = timingChanges(before, after);
  const next = clear.includes("repeat") ? schedule.next_at_ms : undefined;
  const start = start_at_ms ?? next ?? startOf(schedule);
  // An interval that has begun keeps its phase, where a new one would first run at once.
  const begun = after.kind === "interval" && schedule.last_at_ms && start <= Date.now();
  const skip = begun ? 1 : 0;
  const left =
    after.runs_max && Math.max(after.runs_max - schedule.runs - schedule.errors, 0) + skip;
  const base = begun ? start || schedule.last_at_ms : start;
  return { body: { ...body, start_at_ms: base, runs_max: left }, skip };
}
