// The list of schedules.

import {
  Button,
  Card,
  Empty,
  formatCount,
  h,
  href,
  openDialog,
  PageHeader,
  Pager,
  Panel,
  path,
  Table,
  Text,
  Time,
  timeZone,
  useGet,
  useSession,
} from "../../kit.js";
import { EXAMINE_MAX, FAILED, managesAndStarts, StateBadge } from "../tasks/common.js";
import { formatRun, nameOf, ScheduleBadge, Timetable } from "./common.js";
import { ScheduleDialog } from "./form.js";

/** @typedef {import("./common.js").Schedule} Schedule */

/** @param {import("../../kit.js").Node} first @param {import("../../kit.js").Node} second  */
const twoLines = (first, second) => [
  h("div", { key: 1 }, first),
  second && h("div", { key: 2, className: "schedules-second small muted" }, second),
];

/** @param {number} value */
const count = (value) => h("span", { className: value ? undefined : "muted" }, formatCount(value));

/**
 * The project's newest tasks and its newest failures. Two requests cannot find the last task of every
 * schedule; the page of a schedule searches further.
 * @param {string} project
 * @returns {import("../tasks/common.js").Task[]}
 */
function useNewestTasks(project) {
  const url = path`/v1/projects/${project}/tasks`;
  const query = { per_page: 100, examine_max: EXAMINE_MAX };
  const polls = [
    useGet(url, query, { everyMs: 10_000 }),
    useGet(url, { ...query, state: FAILED.join(",") }, { everyMs: 10_000 }),
  ];
  return polls.flatMap(({ data, error }) => (data && !error ? data.tasks : []));
}

/** @param {{project: string, schedules: Schedule[]}} props */
function ScheduleTable({ project, schedules }) {
  const tasks = useNewestTasks(project);
  /** @param {Schedule} schedule */
  const outcome = ({ id, last_at_ms, message }) => {
    if (message)
      return h("span", { className: "small text-warn" }, h(Text, { value: message, max: 80 }));
    const task = tasks.find(
      (task) => task.schedule === id && task.created_at_ms >= (last_at_ms ?? 0),
    );
    if (!task) return h("span", { className: "muted" }, "–");
    return h(
      "a",
      { href: href(project, "tasks", [task.id]) },
      h(StateBadge, { state: task.state }),
    );
  };
  /** @param {Schedule} schedule */
  const title = (schedule) =>
    twoLines(
      h(
        "a",
        { href: href(project, "schedules", [schedule.id]) },
        h(Text, { value: nameOf(schedule), max: 60 }),
      ),
      (schedule.name || schedule.task.label) && h(Text, { value: schedule.task.code, max: 60 }),
    );
  /** @param {Schedule} schedule */
  const next = ({ next_at_ms: ms }) =>
    ms ? twoLines(h("span", { className: "nowrap" }, formatRun(ms)), h(Time, { ms })) : h(Time);
  const command = ["bessemer", "schedule", "create", "CODE", { cron: "30 3 * * *" }];
  return h(Table, {
    label: "Schedules",
    rows: schedules,
    rowKey: (schedule) => schedule.id,
    empty: h(
      Empty,
      { icon: "schedules", title: "No schedules", command },
      "A schedule starts tasks by a cron expression, at an interval, or once.",
    ),
    columns: [
      { label: "Schedule", cell: title },
      { label: "State", cell: ({ state }) => h(ScheduleBadge, { state }) },
      { label: "Timetable", cell: (schedule) => h(Timetable, { schedule }) },
      { label: "Next run", cell: next },
      { label: "Last run", cell: (row) => h(Time, { ms: row.last_at_ms }) },
      { label: "Outcome", cell: outcome },
      { label: "Runs", numeric: true, cell: ({ runs }) => count(runs) },
      { label: "Skipped", numeric: true, cell: (row) => count(row.skipped + row.errors) },
    ],
  });
}

/** @param {{project: string, query: Record<string, string>}} props */
export function ScheduleList({ project, query: { previous } }) {
  const session = useSession();
  const list = useGet(path`/v1/projects/${project}/schedules`, { previous, per_page: 50 });
  const onClick = () => openDialog((onClose) => h(ScheduleDialog, { project, onClose }));
  return h(
    "div",
    { className: "stack" },
    h(PageHeader, {
      title: "Schedules",
      description: `Times are in your time zone, ${timeZone()}.`,
      actions:
        managesAndStarts(session) &&
        h(Button, { kind: "primary", icon: "plus", onClick }, "Create schedule"),
    }),
    h(
      Card,
      { flush: true },
      h(Panel, {
        of: list,
        render: ({ schedules, next }) => [
          h(ScheduleTable, { key: "table", project, schedules }),
          h(Pager, { key: "pager", next }),
        ],
      }),
    ),
  );
}
