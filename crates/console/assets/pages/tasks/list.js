// The list of tasks, with filters.

import {
  act,
  api,
  Button,
  Card,
  Empty,
  h,
  openDialog,
  Pager,
  Panel,
  path,
  queryString,
  setQuery,
  usePoll,
  useSession,
  useState,
} from "../../kit.js";
import { EXAMINE_MAX, managesAndStarts, TaskTable } from "./common.js";
import { apiFilters, Filters, isFiltered, ListHeader } from "./filters.js";
import { RetryAll, retryableStates } from "./retry-all.js";

const PER_PAGE = 50;
/** Requests that one click on "Search older tasks" makes at most. */
const SEARCH_REQUESTS_MAX = 50;

/** @typedef {{project: string, query: Record<string, string>}} Props */

/** One request examines a limited number of tasks, so a page can be empty and not the last. @param {Props & {next: string}} props */
function NoMatchYet({ project, query, next }) {
  const [searching, setSearching] = useState(false);
  async function search() {
    const url = location.href;
    let previous = next;
    for (let count = 0; count < SEARCH_REQUESTS_MAX && url === location.href; count++) {
      const parameters = {
        ...apiFilters(query),
        examine_max: EXAMINE_MAX,
        previous,
        per_page: 1,
      };
      const page = await api.get(path`/v1/projects/${project}/tasks`, parameters);
      if (page.tasks.length > 0 || !page.next) break;
      previous = page.next;
    }
    if (url === location.href) setQuery({ previous });
  }
  const onClick = () => {
    setSearching(true);
    act(search).then(() => setSearching(false));
  };
  return h(
    Empty,
    {
      icon: "search",
      title: "No match so far",
      actions: h(Button, { disabled: searching, onClick }, "Search older tasks"),
    },
    "There are older tasks that have not been searched.",
  );
}

/** @param {Props & {next?: string}} props */
function NoTasks({ project, query, next }) {
  if (next) return h(NoMatchYet, { project, query, next });
  if (isFiltered(query) || query.previous) {
    const title = query.previous ? "No older tasks match" : "No tasks match";
    return h(Empty, { icon: "search", title }, "Ended tasks are kept for up to a week.");
  }
  return h(
    Empty,
    { icon: "tasks", title: "No tasks yet", command: "bessemer task submit CODE PAYLOAD --follow" },
    "A task is one run of a code package. Start one from the Code page, or with:",
  );
}

/** @param {Props} props */
export function TaskList({ project, query }) {
  const session = useSession();
  const list = usePoll(
    (signal) => {
      const parameters = {
        ...apiFilters(query),
        examine_max: EXAMINE_MAX,
        previous: query.previous,
        per_page: PER_PAGE,
      };
      return api.get(path`/v1/projects/${project}/tasks`, parameters, { signal });
    },
    [project, queryString(query)],
  );
  const onClick = () =>
    openDialog((onClose) => h(RetryAll, { project, filters: apiFilters(query), onClose }));
  const actions =
    managesAndStarts(session) &&
    h(
      Button,
      { icon: "retry", disabled: retryableStates(query.state).length === 0, onClick },
      query.state || query.cause ? "Retry all that match" : "Retry all that failed",
    );
  return h(
    "div",
    { className: "stack" },
    h(ListHeader, { project, query, actions }),
    h(
      Card,
      { flush: true },
      h(Filters, { project, query, withState: true }),
      h(Panel, {
        of: list,
        render: ({ tasks, next }) => [
          h(TaskTable, {
            key: "table",
            project,
            tasks,
            label: "Tasks",
            withCode: true,
            empty: h(NoTasks, { project, query, next }),
          }),
          h(Pager, { key: "pager", next }),
        ],
      }),
    ),
  );
}
