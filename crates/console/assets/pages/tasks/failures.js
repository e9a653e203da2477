// Failed tasks, grouped by cause.

import {
  api,
  Button,
  Card,
  Empty,
  formatCount,
  h,
  href,
  Panel,
  path,
  plural,
  queryString,
  Table,
  Text,
  Time,
  useMemo,
  useSession,
} from "../../kit.js";
import { ScanStatus, useScan } from "../../lib/scan.js";
import { LastChange } from "../applications/common.js";
import { openBulk, RETRY } from "./bulk.js";
import { CodeLink, managesAndStarts, RETENTION, StateBadge, Unfinished } from "./common.js";
import { stripEscapes } from "./escapes.js";
import { CauseVersions, FailingVersions, mergeVersions } from "./failure-versions.js";
import { apiFilters, Filters, isFiltered, ListHeader, sharedFilters } from "./filters.js";

const GROUPS_SHOWN = 200;
/** Groups of all responses that the page keeps. The search ends there, and says so. */
const GROUPS_KEPT = 50_000;

/**
 * @typedef {{cause: string, code: string, state: string, message: string, summary?: string,
 *   count: number, first_at_ms: number, last_at_ms: number, example_task: string,
 *   last_line: string, versions: import("./failure-versions.js").FailureVersion[]}} Group
 * @typedef {{project: string, query: Record<string, string>}} Props
 */

/** Adds up the groups of several responses, largest first. @param {Group[]} parts Newest first. */
function merge(parts) {
  /** @type {Map<string, Group>} */
  const groups = new Map();
  for (const group of parts) {
    const known = groups.get(group.cause);
    groups.set(group.cause, {
      ...(known ?? group),
      count: group.count + (known?.count ?? 0),
      first_at_ms: Math.min(group.first_at_ms, known?.first_at_ms ?? Infinity),
      last_at_ms: Math.max(group.last_at_ms, known?.last_at_ms ?? 0),
      versions: mergeVersions([...(known?.versions ?? []), ...(group.versions ?? [])]),
    });
  }
  return [...groups.values()].sort((a, b) => b.count - a.count);
}

/** Without `filters`, nothing is requested. @param {string} project @param {Props["query"] | undefined} filters */
function useGroups(project, filters) {
  const scan = useScan(
    async (previous, signal) => {
      if (!filters) return { rows: [] };
      const url = path`/v1/projects/${project}/task-failures`;
      const page = await api.get(url, { ...apiFilters(filters), previous }, { signal });
      return { rows: page.groups, next: page.next, examined: page.examined };
    },
    [project, filters && queryString(filters)],
    { want: GROUPS_KEPT, everyMs: 10_000 },
  );
  return { scan, groups: useMemo(() => merge(scan.data?.rows ?? []), [scan.data]) };
}

/** @param {Group} group */
const hasVersion = ({ versions }) => versions.length > 0;

/**
 * A filter can hide the first failure of a cause, and would then blame a later version. So a
 * filtered page searches a second time, by code package alone.
 * @param {string} project @param {Props["query"]} filters @param {ReturnType<typeof useGroups>} shown
 */
function useHistory(project, { code, ...others }, shown) {
  const again = isFiltered(others) && shown.groups.some(hasVersion);
  const whole = useGroups(project, again ? { code } : undefined);
  const { scan, groups } = again ? whole : shown;
  return scan.complete ? new Map(groups.map((group) => [group.cause, group])) : undefined;
}

/** @param {Props & {groups: Group[], history?: Map<string, Group>, complete: boolean}} props */
function GroupTable({ project, query, groups, history, complete }) {
  const session = useSession();
  const shared = sharedFilters(query);
  /** @param {Group} group */
  const cause = ({ cause, code, message, summary = message, last_line, example_task }) => [
    h(
      "a",
      { key: "link", href: href(project, "tasks", [], { ...shared, code, cause }) },
      h(Text, { value: stripEscapes(summary) || "No message" }),
    ),
    h(
      "div",
      { key: "line", className: "tasks-last-line" },
      !stripEscapes(message).trim().endsWith(stripEscapes(last_line).trim()) &&
        h(Text, { value: stripEscapes(last_line), mono: true, max: 160 }),
      h("a", { href: href(project, "tasks", [example_task]) }, "Latest log"),
    ),
  ];
  /** @param {Group} group */
  const retry = ({ cause, code }) => {
    const onClick = () => openBulk(project, RETRY, { ...shared, code, cause });
    return h(Button, { small: true, icon: "retry", onClick }, "Retry all");
  };
  return h(Table, {
    label: "Failures by cause",
    rows: groups.slice(0, GROUPS_SHOWN),
    rowKey: (group) => group.cause,
    empty: !complete
      ? h(Unfinished)
      : h(
          Empty,
          { icon: "ok", title: isFiltered(shared) ? "No failures match" : "No failures" },
          "Tasks that fail or time out are grouped here by their function and message. ",
          RETENTION,
        ),
    columns: [
      { label: "Cause", wide: true, cell: cause },
      {
        label: "Tasks",
        numeric: true,
        cell: ({ count }) => h("strong", null, formatCount(count), !complete && "+"),
      },
      { label: "Function", cell: ({ code }) => h(CodeLink, { project, name: code }) },
      { label: "State", cell: ({ state }) => h(StateBadge, { state }) },
      groups.some(hasVersion) && {
        label: "First version",
        cell: (group) => h(CauseVersions, { project, group, history }),
      },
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
  const session = useSession();
  const { scan, groups } = useGroups(project, shared);
  const history = useHistory(project, shared, { scan, groups });
  const { complete, data } = scan;
  const failed = groups.reduce((sum, { count }) => sum + count, 0);
  // A version says more about a function's failures than its last deploy does.
  const code = query.code || groups[0]?.code;
  const unversioned = data && !groups.some((group) => group.code === code && hasVersion(group));
  const total = [
    `${plural(failed, "failed task")} with ${plural(groups.length, "cause")}`,
    complete ? "." : ` among the newest ${plural(data?.examined ?? 0, "task")}.`,
    groups.length > GROUPS_SHOWN ? ` The ${GROUPS_SHOWN} most frequent causes are shown.` : "",
  ].join("");
  const onClick = () => openBulk(project, RETRY, shared);
  const actions =
    managesAndStarts(session) && h(Button, { icon: "retry", onClick }, "Retry all that match");
  return h(
    "div",
    { className: "stack" },
    h(ListHeader, { project, query, view: "failures", actions }),
    groups.some(hasVersion) && h(FailingVersions, { project, groups, history }),
    code && unversioned && h(LastChange, { project, code }),
    h(
      Card,
      { flush: true },
      h(Filters, { project, query: shared, failures: true }),
      h(ScanStatus, { scan, noun: "task" }),
      h(Panel, {
        of: scan,
        render: () => [
          h(GroupTable, { key: "table", project, query, groups, history, complete }),
          failed > 0 && h("p", { key: "total", className: "muted tasks-footer" }, total),
        ],
      }),
    ),
  );
}
