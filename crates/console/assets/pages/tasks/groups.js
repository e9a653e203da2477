// The list of task groups, and the parts that it shares with a group's page.

import {
  Badge,
  Card,
  Empty,
  FilterSelect,
  formatCount,
  h,
  href,
  Meter,
  Pager,
  Panel,
  path,
  Table,
  Text,
  Time,
  useGet,
} from "../../kit.js";
import { DestinationLink } from "./common.js";
import { ListHeader } from "./filters.js";
import { groupTitle, shortName } from "./names.js";

/**
 * @typedef {object} Group
 * @property {string} name
 * @property {string} state
 * @property {string} [message]
 * @property {number} total
 * @property {number} pending
 * @property {number} complete
 * @property {number} failed
 * @property {number} cancelled
 * @property {number} results_dropped
 * @property {import("./common.js").Destination} [then]
 * @property {{task?: string, message?: string}} [callback]
 * @property {string[]} codes
 * @property {number} created_at_ms
 * @property {number} [seal_by_ms]
 * @property {boolean} [callback_on_success]
 * @property {number} [ended_at_ms]
 * @property {string} [started_by]
 * @property {string} [wait] The name of the durable wait for it.
 * @property {string} [retry_of]
 * @property {string} [retried_as]
 * @property {number} [not_rerun]
 * @property {boolean} [preparing]
 */

const PER_PAGE = 50;
/** @type {Record<string, {label: string, tone: string}>} */
const STATES = {
  open: { label: "Open", tone: "neutral" },
  sealed: { label: "Sealed", tone: "info" },
  complete: { label: "Complete", tone: "ok" },
  failed: { label: "Failed", tone: "bad" },
  cancelled: { label: "Cancelled", tone: "neutral" },
};

/** The options of a filter by state. @param {Record<string, {label: string}>} states */
export const stateOptions = (states) => [
  { value: "", label: "Any state" },
  ...Object.entries(states).map(([value, { label }]) => ({ value, label })),
];

/** A group completes even if members failed; it is then not shown as a success. @param {{group: Group}} props */
export function GroupBadge({ group: { state, total, failed, cancelled } }) {
  const [count, outcome] = failed ? [failed, "failed"] : [cancelled, "cancelled"];
  if (state === "complete" && count) {
    const text = `${formatCount(count)} of ${formatCount(total)} ${outcome}`;
    return h(Badge, { tone: failed ? "bad" : "warn" }, text);
  }
  return h(Badge, { tone: STATES[state]?.tone }, STATES[state]?.label ?? state);
}

/** @param {{group: Group}} props */
export function Progress({ group: { total, pending, failed } }) {
  const ended = total - pending;
  return h(
    "div",
    { className: "tasks-progress num" },
    `${formatCount(ended)} of ${formatCount(total)} ended`,
    h(Meter, { label: "Progress", value: ended, max: total, tone: failed ? "warn" : "info" }),
  );
}

/** The group's title, above its name if that differs. @param {{project: string, group: Group}} props */
function Title({ project, group }) {
  const [title, url] = [groupTitle(group), href(project, "tasks", ["groups", group.name])];
  return h(
    "div",
    null,
    h("a", { href: url }, h(Text, { value: title, max: 80 })),
    title !== group.name &&
      h("div", { className: "muted small" }, h(Text, { value: shortName(group.name), mono: true })),
  );
}

/** @param {{project: string, query: Record<string, string>}} props */
export function GroupList({ project, query: { state, previous } }) {
  const list = useGet(path`/v1/projects/${project}/task-groups`, {
    state,
    previous,
    per_page: PER_PAGE,
  });
  /** @param {string} [next] */
  const empty = (next) =>
    state || previous || next
      ? h(Empty, { icon: "search", title: next ? "No match on this page" : "No groups match" })
      : h(
          Empty,
          {
            icon: "tasks",
            title: "No task groups",
            command: "bessemer task group create NAME --then code:FUNCTION",
          },
          "A group runs a callback once all of its tasks have ended. Create one with:",
        );
  /** @param {{groups: Group[], next?: string}} data */
  const render = ({ groups, next }) => [
    h(Table, {
      key: "table",
      label: "Task groups",
      rows: groups,
      rowKey: (group) => group.name,
      empty: empty(next),
      columns: [
        { label: "Group", wide: true, cell: (group) => h(Title, { project, group }) },
        { label: "Function", cell: ({ codes }) => h(Text, { value: codes.join(", "), max: 60 }) },
        {
          label: "State",
          cell: (group) =>
            h(
              "div",
              null,
              h(GroupBadge, { group }),
              group.retried_as && h("div", { className: "muted small" }, "retried"),
            ),
        },
        { label: "Progress", cell: (group) => h(Progress, { group }) },
        {
          label: "Failed",
          numeric: true,
          cell: ({ failed }) =>
            h("span", { className: failed ? "text-bad" : "muted" }, formatCount(failed)),
        },
        { label: "Callback", cell: (group) => h(DestinationLink, { project, to: group.then }) },
        { label: "Created", cell: (group) => h(Time, { ms: group.created_at_ms }) },
      ],
    }),
    h(Pager, { key: "pager", next }),
  ];
  return h(
    "div",
    { className: "stack" },
    h(ListHeader, { project, query: {}, view: "groups" }),
    h(
      Card,
      { flush: true },
      h(
        "div",
        { className: "toolbar" },
        h(FilterSelect, { label: "State", param: "state", options: stateOptions(STATES) }),
      ),
      h(Panel, { of: list, render }),
    ),
  );
}
