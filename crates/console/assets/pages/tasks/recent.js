// The newest tasks of a code package or a schedule, as a card.

import { Button, Card, Empty, h, href, Panel } from "../../kit.js";
import { ScanStatus, useScan } from "../../lib/scan.js";
import { listTasks, TaskTable, Unfinished } from "./common.js";

const TASKS_SHOWN = 8;

/**
 * `sinceMs` is a time before which there are no such tasks. `command` starts one.
 * @param {{project: string, filter: {code?: string, schedule?: string}, sinceMs: number,
 *   command?: Parameters<typeof Empty>[0]["command"]}} props
 */
export function RecentTasks({ project, filter, sinceMs, command }) {
  const query = { ...filter, from_ms: sinceMs, preview: true };
  const scan = useScan(
    (previous, signal, per_page) => listTasks(project, { ...query, previous, per_page }, signal),
    [project, filter.code, filter.schedule],
    { want: TASKS_SHOWN },
  );
  const all = h(Button, { small: true, href: href(project, "tasks", [], filter) }, "All tasks");
  const empty = scan.complete
    ? h(Empty, { icon: "tasks", title: "No recent tasks", command })
    : h(Unfinished);
  return h(
    Card,
    { title: "Recent tasks", flush: true, actions: all },
    h(ScanStatus, { scan, noun: "task" }),
    h(Panel, {
      of: scan,
      render: ({ rows: tasks }) => h(TaskTable, { project, tasks, label: "Recent tasks", empty }),
    }),
  );
}
