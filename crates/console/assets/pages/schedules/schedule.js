// The page of one schedule: its next runs, its definition and its recent tasks.

import {
  api,
  Body,
  Button,
  Card,
  Empty,
  formatCount,
  formatDuration,
  formatRelative,
  h,
  href,
  KeyValues,
  Notice,
  PageHeader,
  Panel,
  path,
  Stat,
  Text,
  Time,
  useGet,
  usePoll,
  useState,
} from "../../kit.js";
import { CodeLink, TaskTable } from "../tasks/common.js";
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
const TASKS_SHOWN = 10;
/** In a busy project, the tasks of a daily schedule lie many pages back. */
const TASK_REQUESTS_MAX = 10;

/** @param {Props} props */
function Figures({
  schedule: { next_at_ms, last_at_ms, runs, runs_max, skipped, errors, queued },
}) {
  /** @param {string} label @param {number | undefined} ms */
  const moment = (label, ms) =>
    h(Stat, { label, value: ms ? formatRelative(ms) : "–", hint: ms && formatRun(ms) });
  /** @param {string} label @param {number} count @param {string} hint @param {string} tone */
  const problem = (label, count, hint, tone) =>
    h(Stat, { label, value: formatCount(count), hint, tone: count > 0 ? tone : undefined });
  return h(
    "div",
    { className: "stats" },
    moment("Next run", next_at_ms),
    moment("Last run", last_at_ms),
    h(Stat, {
      label: "Runs",
      value: formatCount(runs),
      hint: runs_max ? `of at most ${formatCount(runs_max)}` : "that created a task",
    }),
    problem("Skipped", skipped, "during a previous task", "warn"),
    problem("Failed to start", errors, "no task was created", "bad"),
    queued > 0 && problem("Queued", queued, "behind a previous task", "warn"),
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
        ["Code", h(CodeLink, { project, name: task.code })],
        startMs > Date.now() && ["Starts", h(Time, { ms: startMs, absolute: true })],
        end_at_ms && ["Ends", h(Time, { ms: end_at_ms, absolute: true })],
        ["If runs overlap", OVERLAP[schedule.overlap]],
        ["Missed runs", CATCH_UP[schedule.catch_up]],
        ["Pool", task.pool],
        ["Priority", task.priority],
        ["Timeout", formatDuration(task.timeout_ms)],
        task.delay_ms && ["Delay", formatDuration(task.delay_ms)],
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

/** @param {Props} props */
function RecentTasks({ project, schedule: { id, created_at_ms } }) {
  const [requests, setRequests] = useState(1);
  /** @param {AbortSignal} signal */
  async function load(signal) {
    const tasks = [];
    let [previous, count] = ["", 0];
    do {
      const query = { schedule: id, from_ms: created_at_ms, per_page: TASKS_SHOWN, previous };
      const page = await api.get(path`/v1/projects/${project}/tasks`, query, { signal });
      tasks.push(...page.tasks);
      previous = page.next ?? "";
    } while (++count < TASK_REQUESTS_MAX && previous && tasks.length < TASKS_SHOWN);
    // The load on the cluster stays at one request in five seconds.
    setRequests((known) => Math.max(known, count));
    return { tasks: tasks.slice(0, TASKS_SHOWN), partial: previous !== "" };
  }
  const list = usePoll(load, [project, id], { everyMs: 5000 * requests });
  const all = href(project, "tasks", [], { schedule: id });
  /** @param {boolean} partial */
  const empty = (partial) =>
    h(Empty, {
      icon: "tasks",
      title: partial ? "None among the project's newest tasks" : "No recent tasks",
    });
  return h(
    Card,
    {
      title: "Recent tasks",
      flush: true,
      actions: h(Button, { small: true, href: all }, "All tasks"),
    },
    h(Panel, {
      of: list,
      render: ({ tasks, partial }) =>
        h(TaskTable, { project, tasks, label: "Recent tasks", empty: empty(partial) }),
    }),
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
      schedule.message &&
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
      h(RecentTasks, { project, schedule }),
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
