// The list of schedules.

import {
  Badge,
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
  plural,
  Table,
  Text,
  Time,
  timeZone,
  useGet,
  useSession,
} from "../../kit.js";
import { useListing } from "../../lib/listing.js";
import { useScan } from "../../lib/scan.js";
import { EXAMINE_MAX, FAILED, listTasks, managesAndStarts, StateBadge } from "../tasks/common.js";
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
 * The project's newest tasks and its newest failures.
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

/**
 * The failures of the schedules' last runs, behind any number of tasks.
 * @param {string} project
 * @param {Schedule[]} schedules
 */
function useLastFailures(project, schedules) {
  const times = schedules.map((one) => one.last_at_ms ?? one.created_at_ms);
  return useScan(
    async (previous, signal) => {
      if (times.length === 0) return { rows: [], examined: 0 };
      const query = {
        state: FAILED.join(","),
        not_retried: true,
        from_ms: Math.min(...times),
        per_page: 100,
        previous,
      };
      const page = await listTasks(project, query, signal);
      return {
        ...page,
        rows: page.rows.filter((task) => schedules.some((one) => isLastRun(task, one))),
      };
    },
    [project, schedules.map(({ id }) => id).join()],
    { want: Infinity, everyMs: 30_000 },
  );
}

/** @param {import("../tasks/common.js").Task} task @param {Pick<Schedule, "id" | "last_at_ms">} schedule */
const isLastRun = (task, { id, last_at_ms }) =>
  task.schedule === id && task.created_at_ms >= (last_at_ms ?? 0);

/** @param {{project: string, listing: import("../../lib/listing.js").Listing}} props */
function ScheduleTable({ project, listing }) {
  const failures = useLastFailures(project, listing.rows);
  const tasks = [...useNewestTasks(project), ...(failures.data?.rows ?? [])];
  /** @param {Schedule} schedule */
  const outcome = ({ id, last_at_ms, message, skipped_in_a_row }) => {
    if (skipped_in_a_row)
      return h(
        "a",
        { href: href(project, "schedules", [id]) },
        h(Badge, { tone: "warn" }, `${plural(skipped_in_a_row, "run")} skipped`),
      );
    if (message)
      return h("span", { className: "small text-warn" }, h(Text, { value: message, max: 80 }));
    const task = tasks.find((task) => isLastRun(task, { id, last_at_ms }));
    if (!task && last_at_ms) {
      return h("a", { href: href(project, "tasks", [], { schedule: id }) }, "See tasks");
    }
    if (!task) return h("span", { className: "muted" }, "–");
    return h(
      "a",
      { href: href(project, "tasks", [task.id]) },
      h(StateBadge, { state: task.state, wait: task.wait }),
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
    ...listing,
    rowKey: (schedule) => schedule.id,
    empty: h(
      Empty,
      { icon: "schedules", title: "No schedules", command },
      "A schedule starts tasks by a cron expression, at an interval, or once.",
    ),
    columns: [
      { label: "Schedule", sort: (row) => nameOf(row), cell: title },
      {
        label: "State",
        sort: (row) => row.state,
        cell: ({ state }) => h(ScheduleBadge, { state }),
      },
      { label: "Timetable", cell: (schedule) => h(Timetable, { schedule }) },
      { label: "Next run", sort: (row) => row.next_at_ms, cell: next },
      {
        label: "Last run",
        sort: (row) => row.last_at_ms,
        cell: (row) =>
          twoLines(h(Time, { ms: row.last_at_ms }), row.skipped_in_a_row > 0 && "skipped"),
      },
      { label: "Outcome", cell: outcome },
      {
        label: "Last success",
        sort: (row) => row.last_success_at_ms,
        cell: (row) => h(Time, { ms: row.last_success_at_ms }),
      },
      { label: "Runs", sort: (row) => row.runs, numeric: true, cell: ({ runs }) => count(runs) },
      {
        label: "Skipped",
        sort: (row) => row.skipped + row.errors,
        numeric: true,
        cell: (row) => count(row.skipped + row.errors),
      },
    ],
  });
}

/** @param {{project: string, query: Record<string, string>}} props */
export function ScheduleList({ project, query: { sort } }) {
  const session = useSession();
  const list = useListing(path`/v1/projects/${project}/schedules`, "schedules");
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
        render: (listing) => [
          h(ScheduleTable, { key: "table", project, listing }),
          !sort && h(Pager, { key: "pager", next: listing.next }),
        ],
      }),
    ),
  );
}
