// The list of tasks, with filters.

import { Button, Card, Empty, h, Pager, Panel, queryString, useSession } from "../../kit.js";
import { ScanStatus, useScan } from "../../lib/scan.js";
import { CANCEL, openBulk, RETRY, statesFor } from "./bulk.js";
import { listTasks, RETENTION, TaskTable, Unfinished } from "./common.js";
import { apiFilters, Filters, isFiltered, ListHeader, listsTries, onlyEnded } from "./filters.js";

const PER_PAGE = 50;

/** @typedef {{project: string, query: Record<string, string>}} Props */

/** @param {Pick<Props, "query">} props */
function NoTasks({ query }) {
  if (isFiltered(query) || query.previous) {
    const title = query.previous ? "No older tasks match" : "No tasks match";
    return h(Empty, { icon: "search", title }, RETENTION);
  }
  return h(
    Empty,
    {
      icon: "tasks",
      title: "No tasks yet",
      command: "bessemer task submit FUNCTION PAYLOAD --follow",
    },
    "A task is one run of a function. Start one from the function's page, or with:",
  );
}

/** @param {Props} props */
function Actions({ project, query }) {
  const session = useSession();
  /** @param {import("./bulk.js").Action} action @param {string} icon @param {string} text */
  const button = (action, icon, text, applies = true) => {
    const disabled = !applies || statesFor(action, query).length === 0;
    const onClick = () => openBulk(project, action, query);
    return action.isAllowed(session) && h(Button, { key: icon, icon, disabled, onClick }, text);
  };
  return [
    button(CANCEL, "close", "Cancel all…", !onlyEnded(query)),
    button(
      RETRY,
      "retry",
      query.state || query.cause ? "Retry all that match" : "Retry all that failed",
    ),
  ];
}

/** @param {Props} props */
export function TaskList({ project, query }) {
  const view = { preview: true, jobs: !listsTries(query) || undefined };
  const scan = useScan(
    (previous, signal, per_page) =>
      listTasks(project, { ...apiFilters(query), ...view, previous, per_page }, signal),
    [project, queryString(query)],
    { want: PER_PAGE, from: query.previous },
  );
  const empty = scan.complete ? h(NoTasks, { query }) : h(Unfinished);
  return h(
    "div",
    { className: "stack" },
    h(ListHeader, { project, query, actions: h(Actions, { project, query }) }),
    h(
      Card,
      { flush: true },
      h(Filters, { project, query }),
      h(ScanStatus, { scan, noun: "task" }),
      h(Panel, {
        of: scan,
        render: ({ rows: tasks, next }) => [
          h(TaskTable, { key: "table", project, tasks, label: "Tasks", withCode: true, empty }),
          h(Pager, { key: "pager", next: tasks.length >= PER_PAGE && next }),
        ],
      }),
    ),
  );
}
