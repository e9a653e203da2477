// Failed tasks, grouped by cause.

import {
  api,
  Button,
  Card,
  Empty,
  formatCount,
  h,
  href,
  openDialog,
  Panel,
  path,
  plural,
  queryString,
  setQuery,
  Table,
  Text,
  Time,
  usePoll,
  useSession,
} from "../../kit.js";
import { briefMessage, CodeLink, managesAndStarts, StateBadge } from "./common.js";
import { stripEscapes } from "./escapes.js";
import { apiFilters, Filters, isFiltered, ListHeader, sharedFilters } from "./filters.js";
import { RetryAll } from "./retry-all.js";

/** "Include older tasks" multiplies the number of requests by this, up to the maximum. */
const DEPTH_FACTOR = 4;
const DEPTH_MAX = 64;
const GROUPS_MAX = 200;

/**
 * @typedef {{cause: string, code: string, state: string, message: string, count: number,
 *   first_at_ms: number, last_at_ms: number, example_task: string, last_line: string}} Group
 * @typedef {{project: string, query: Record<string, string>}} Props
 */

/**
 * Adds up the groups of at most `depth` responses.
 * @param {string} project
 * @param {Record<string, string>} filters
 * @param {number} depth
 * @param {AbortSignal} signal
 */
async function loadGroups(project, filters, depth, signal) {
  /** @type {Map<string, Group>} */
  const groups = new Map();
  let [previous, examined, requests] = ["", 0, 0];
  do {
    const url = path`/v1/projects/${project}/task-failures`;
    const page = await api.get(url, { ...filters, previous }, { signal });
    for (const group of /** @type {Group[]} */ (page.groups)) {
      const known = groups.get(group.cause);
      groups.set(group.cause, {
        ...(known ?? group),
        count: group.count + (known?.count ?? 0),
        first_at_ms: Math.min(group.first_at_ms, known?.first_at_ms ?? Infinity),
        last_at_ms: Math.max(group.last_at_ms, known?.last_at_ms ?? 0),
      });
    }
    examined += page.examined;
    previous = page.next ?? "";
  } while (previous && ++requests < depth);
  const largest = [...groups.values()].sort((a, b) => b.count - a.count).slice(0, GROUPS_MAX);
  return { groups: largest, examined, partial: previous !== "" };
}

/** @param {Props & {groups: Group[]}} props */
function GroupTable({ project, query, groups }) {
  const session = useSession();
  const shared = sharedFilters(query);
  /** @param {Group} group */
  const cause = ({ cause, code, message, last_line, example_task }) => [
    h(
      "a",
      { key: "link", href: href(project, "tasks", [], { ...shared, code, cause }) },
      h(Text, { value: briefMessage(message) || "No message" }),
    ),
    h(
      "div",
      { key: "line", className: "tasks-last-line" },
      !briefMessage(message).endsWith(stripEscapes(last_line).trim()) &&
        h(Text, { value: stripEscapes(last_line), mono: true, max: 160 }),
      h("a", { href: href(project, "tasks", [example_task]) }, "Latest log"),
    ),
  ];
  /** @param {Group} group */
  const retry = ({ cause, code }) => {
    const onClick = () => {
      const filters = apiFilters({ ...shared, code, cause });
      openDialog((onClose) => h(RetryAll, { project, filters, onClose }));
    };
    return h(Button, { small: true, icon: "retry", onClick }, "Retry all");
  };
  return h(Table, {
    label: "Failures by cause",
    rows: groups,
    rowKey: (group) => group.cause,
    empty: h(
      Empty,
      { icon: "ok", title: isFiltered(shared) ? "No failures match" : "No failures" },
      "Tasks that fail or time out are grouped here by their code package and message.",
    ),
    columns: [
      { label: "Cause", wide: true, cell: cause },
      { label: "Tasks", numeric: true, cell: ({ count }) => h("strong", null, formatCount(count)) },
      { label: "Code", cell: ({ code }) => h(CodeLink, { project, name: code }) },
      { label: "State", cell: ({ state }) => h(StateBadge, { state }) },
      { label: "First", cell: (group) => h(Time, { ms: group.first_at_ms }) },
      { label: "Latest", cell: (group) => h(Time, { ms: group.last_at_ms }) },
      managesAndStarts(session) && {
        label: "Actions",
        actions: true,
        cell: (group) => managesAndStarts(session, group.code) && retry(group),
      },
    ],
  });
}

/** @param {Props} props */
export function Failures({ project, query }) {
  const shared = sharedFilters(query);
  const depth = Math.min(Number(query.depth) || 1, DEPTH_MAX);
  const failures = usePoll(
    (signal) => loadGroups(project, apiFilters(shared), depth, signal),
    [project, queryString(shared), depth],
    { everyMs: 10_000 * Math.max(depth, 1) },
  );
  const onClick = () => setQuery({ depth: depth * DEPTH_FACTOR });
  return h(
    "div",
    { className: "stack" },
    h(ListHeader, { project, query, view: "failures" }),
    h(
      Card,
      { flush: true },
      h(Filters, { project, query: shared }),
      h(Panel, {
        of: failures,
        render: ({ groups, examined, partial }) => [
          h(GroupTable, { key: "table", project, query, groups }),
          partial &&
            h(
              "div",
              { key: "partial", className: "spread tasks-footer" },
              h("span", { className: "muted" }, `Based on the newest ${plural(examined, "task")}.`),
              depth < DEPTH_MAX && h(Button, { small: true, onClick }, "Include older tasks"),
            ),
        ],
      }),
    ),
  );
}
