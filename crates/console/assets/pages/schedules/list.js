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
import { formatRun, nameOf, ScheduleBadge, Timetable } from "./common.js";
import { ScheduleDialog } from "./form.js";

/** @typedef {import("./common.js").Schedule} Schedule */

/** @param {import("../../kit.js").Node} first @param {import("../../kit.js").Node} second @param {string} [tone] */
const twoLines = (first, second, tone = "muted") => [
  h("div", { key: 1 }, first),
  second && h("div", { key: 2, className: `schedules-second small ${tone}` }, second),
];

/** @param {{project: string, schedules: Schedule[]}} props */
function ScheduleTable({ project, schedules }) {
  /** @param {Schedule} schedule */
  const title = (schedule) =>
    twoLines(
      h(
        "a",
        { href: href(project, "schedules", [schedule.id]) },
        h(Text, { value: nameOf(schedule), max: 60 }),
      ),
      schedule.task.label && h(Text, { value: schedule.task.code, max: 60 }),
    );
  /** @param {Schedule} schedule */
  const next = ({ next_at_ms: ms }) =>
    ms ? twoLines(h("span", { className: "nowrap" }, formatRun(ms)), h(Time, { ms })) : h(Time);
  /** @param {Schedule} schedule */
  const last = ({ last_at_ms, message }) =>
    twoLines(
      h(Time, { ms: last_at_ms }),
      message && h(Text, { value: message, max: 80 }),
      "text-warn",
    );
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
      { label: "Last run", cell: last },
      { label: "Runs", numeric: true, cell: ({ runs }) => formatCount(runs) },
      { label: "Skipped", numeric: true, cell: (row) => formatCount(row.skipped + row.errors) },
    ],
  });
}

/** @param {{project: string, query: Record<string, string>}} props */
export function ScheduleList({ project, query: { previous } }) {
  const { can } = useSession();
  const list = useGet(path`/v1/projects/${project}/schedules`, { previous, per_page: 50 });
  const onClick = () => openDialog((onClose) => h(ScheduleDialog, { project, onClose }));
  return h(
    "div",
    { className: "stack" },
    h(PageHeader, {
      title: "Schedules",
      description: `Times are in your time zone, ${timeZone()}.`,
      actions:
        can("member", "manage") &&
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
