// The newest tasks of a code package or a schedule, as a card.

import { api, Button, Card, Empty, h, href, Panel, path, usePoll, useState } from "../../kit.js";
import { EXAMINE_MAX, TaskTable } from "./common.js";

const TASKS_SHOWN = 8;
/** In a busy project, the tasks of a nightly job lie many pages back. */
const REQUESTS_MAX = 10;

/**
 * `sinceMs` is a time before which there are no such tasks. `command` starts one.
 * @param {{project: string, filter: {code?: string, schedule?: string}, sinceMs: number,
 *   command?: Parameters<typeof Empty>[0]["command"]}} props
 */
export function RecentTasks({ project, filter, sinceMs, command }) {
  const [requests, setRequests] = useState(1);
  /** @param {AbortSignal} signal */
  async function load(signal) {
    const query = { ...filter, from_ms: sinceMs, per_page: TASKS_SHOWN, examine_max: EXAMINE_MAX };
    const url = path`/v1/projects/${project}/tasks`;
    const tasks = [];
    let [previous, count] = ["", 0];
    do {
      const page = await api.get(url, { ...query, previous }, { signal });
      tasks.push(...page.tasks);
      previous = page.next ?? "";
    } while (++count < REQUESTS_MAX && previous && tasks.length < TASKS_SHOWN);
    // The load on the cluster stays at one request in five seconds.
    setRequests((known) => Math.max(known, count));
    return { tasks: tasks.slice(0, TASKS_SHOWN), partial: previous !== "" };
  }
  const list = usePoll(load, [project, filter.code, filter.schedule], { everyMs: 5000 * requests });
  const all = h(Button, { small: true, href: href(project, "tasks", [], filter) }, "All tasks");
  /** @param {boolean} partial */
  const empty = (partial) =>
    partial
      ? h(Empty, { icon: "search", title: "None among the project's newest tasks" })
      : h(Empty, { icon: "tasks", title: "No recent tasks", command });
  return h(
    Card,
    { title: "Recent tasks", flush: true, actions: all },
    h(Panel, {
      of: list,
      render: ({ tasks, partial }) =>
        h(TaskTable, { project, tasks, label: "Recent tasks", empty: empty(partial) }),
    }),
  );
}
