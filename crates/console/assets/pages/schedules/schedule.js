// The page of one schedule: its next runs, its definition and its recent tasks.

import {
  Body,
  Card,
  Empty,
  formatCount,
  formatDuration,
  h,
  href,
  KeyValues,
  Notice,
  PageHeader,
  Panel,
  path,
  plural,
  Stat,
  Text,
  Time,
  useGet,
} from "../../kit.js";
import { CodeLink, INHERITED, TaskLink } from "../tasks/common.js";
import { optionItems } from "../tasks/options.js";
import { RecentTasks } from "../tasks/recent.js";
import { Actions } from "./actions.js";
import {
  CATCH_UP,
  formatRun,
  isLive,
  nameOf,
  OVERLAP,
  RunTable,
  ScheduleBadge,
  startOf,
  Timetable,
} from "./common.js";

/** @typedef {import("./common.js").ScheduleProps} Props */

const RUNS_SHOWN = 7;

/** @param {Props} props */
function Figures({
  project,
  schedule: {
    next_at_ms,
    last_at_ms,
    last_success_at_ms,
    last_success_task,
    runs,
    runs_max,
    skipped,
    skipped_in_a_row,
    errors,
    queued,
  },
}) {
  /** @param {string} label @param {number | undefined} ms @param {string} [task] */
  const moment = (label, ms, task) =>
    h(Stat, {
      label,
      value: h(Time, { ms }),
      hint: ms && formatRun(ms),
      href: task && href(project, "tasks", [task]),
    });
  /** @param {string} label @param {number} count @param {string} hint @param {string} tone */
  const problem = (label, count, hint, tone) =>
    h(Stat, { label, value: formatCount(count), hint, tone: count > 0 ? tone : undefined });
  return h(
    "div",
    { className: "stats" },
    moment("Next run", next_at_ms),
    moment(skipped_in_a_row ? "Last skipped" : "Last run", last_at_ms),
    moment("Last success", last_success_at_ms, last_success_task),
    h(Stat, {
      label: "Runs",
      value: formatCount(runs),
      hint: runs_max ? `Of at most ${formatCount(runs_max)}` : "Each created a task",
    }),
    problem("Skipped", skipped, "A task was still running", "warn"),
    problem("Failed to start", errors, "No task could be created", "bad"),
    queued > 0 && problem("Queued", queued, "Waiting for the previous task", "warn"),
  );
}

/** @param {Props} props */
function Skipping({ project, schedule: { skipped_in_a_row, running_task } }) {
  if (!skipped_in_a_row || !running_task) return null;
  return h(
    Notice,
    { tone: "warn", title: `${plural(skipped_in_a_row, "run was", "runs in a row were")} skipped` },
    "Task ",
    h(TaskLink, { project, id: running_task }),
    " has not ended. Cancel it if it hangs, and consider a shorter timeout.",
  );
}

/** @param {Props} props */
function NextRuns({ project, schedule }) {
  const url = path`/v1/projects/${project}/schedules/${schedule.id}/preview`;
  const preview = useGet(isLive(schedule) ? url : null, { count: RUNS_SHOWN });
  const empty = h(Empty, { icon: "schedules", title: "No more runs" });
  const zone = schedule.cron && (schedule.time_zone || "UTC");
  return h(
    Card,
    {
      title: "Next runs",
      description: schedule.state === "paused" && "If it is resumed now",
      flush: true,
      className: "schedules-runs",
    },
    isLive(schedule)
      ? h(Panel, { of: preview, render: ({ runs }) => h(RunTable, { runs, zone, empty }) })
      : empty,
  );
}

/** @param {Props} props */
function Definition({ project, schedule }) {
  const { id, task, end_at_ms } = schedule;
  const startMs = startOf(schedule);
  const { payload: text, payload_base64: base64 } = task;
  return h(
    Card,
    { title: "Definition" },
    h(KeyValues, {
      items: [
        ["Function", h(CodeLink, { project, name: task.code })],
        startMs > Date.now() && ["Starts", h(Time, { ms: startMs, absolute: true })],
        end_at_ms && ["Ends", h(Time, { ms: end_at_ms, absolute: true })],
        ["If runs overlap", OVERLAP[schedule.overlap]],
        ["Missed runs", CATCH_UP[schedule.catch_up]],
        ...optionItems(task, {
          // Without a name, the label is the page's title.
          label: ["Label", schedule.name && task.label],
          pool: ["Pool", task.pool || INHERITED],
          timeout_ms: ["Timeout", task.timeout_ms ? formatDuration(task.timeout_ms) : INHERITED],
        }),
        ["Created", h(Time, { ms: schedule.created_at_ms, absolute: true })],
        ["Id", h(Text, { value: id, mono: true })],
      ],
    }),
    (text || base64) &&
      h(
        "div",
        { className: "schedules-payload" },
        h("h3", null, "Payload"),
        h(Body, { text, base64, label: "Payload", filename: `schedule-${id}.payload` }),
      ),
  );
}

/** @param {{project: string, id: string}} props */
export function SchedulePage({ project, id }) {
  const poll = useGet(path`/v1/projects/${project}/schedules/${id}`);
  /** @type {Props["schedule"] | undefined} */
  const shown = poll.error ? undefined : poll.data;
  /** @param {Props["schedule"]} schedule */
  const render = (schedule) =>
    h(
      "div",
      { className: "stack" },
      h(Skipping, { project, schedule }),
      schedule.message &&
        !schedule.skipped_in_a_row &&
        h(
          Notice,
          { tone: "warn", title: "The last run created no task" },
          h(Text, { value: schedule.message, max: 1024 }),
        ),
      h(Figures, { project, schedule }),
      h(
        "div",
        { className: "grid-2" },
        h(NextRuns, { project, schedule }),
        h(Definition, { project, schedule }),
      ),
      h(RecentTasks, {
        project,
        filter: { schedule: id },
        sinceMs: schedule.created_at_ms,
        command: isLive(schedule) && ["bessemer", "schedule", "run", id],
      }),
    );
  return h(
    "div",
    { className: "stack" },
    h(PageHeader, {
      title: shown ? nameOf(shown) : "Schedule",
      crumbs: [{ label: "Schedules", href: href(project, "schedules") }],
      badges: shown && h(ScheduleBadge, { state: shown.state }),
      description: shown && h(Timetable, { schedule: shown }),
      actions: shown && h(Actions, { project, schedule: shown }),
    }),
    h(Panel, { of: poll, render }),
  );
}
