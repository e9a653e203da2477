// The page of one task group: its progress, its callback and its members.

import {
  api,
  Badge,
  Button,
  Card,
  Confirm,
  Empty,
  FilterSelect,
  formatCount,
  h,
  href,
  KeyValues,
  Notice,
  navigate,
  openDialog,
  PageHeader,
  Pager,
  Panel,
  path,
  plural,
  Stat,
  Table,
  Text,
  Time,
  toast,
  useGet,
  useSession,
} from "../../kit.js";
import {
  CallLink,
  CodeLink,
  DestinationLink,
  GroupLink,
  StateBadge,
  TaskLink,
  TaskName,
} from "./common.js";
import { Copyable } from "./details.js";
import { GroupBadge, Progress, stateOptions } from "./groups.js";
import { callText, groupContent, groupTitle, isDerived, shortName, taskTitle } from "./names.js";

/**
 * @typedef {{project: string, group: import("./groups.js").Group}} Props
 * @typedef {keyof typeof MEMBER_STATES} MemberState
 * @typedef {{index: number, name?: string, task: string, code: string, state: MemberState,
 *   summary?: string, arguments?: string}} Member
 */

const PER_PAGE = 50;
const MEMBER_STATES = {
  pending: { label: "Pending", tone: "info" },
  complete: { label: "Complete", tone: "ok" },
  failed: { label: "Failed", tone: "bad" },
  cancelled: { label: "Cancelled", tone: "neutral" },
};

/** @param {Props & {onClose: () => void}} props */
function CancelDialog({ project, group, onClose }) {
  const { name, pending, then } = group;
  /** @param {string} key */
  async function onConfirm(key) {
    await api.post(path`/v1/projects/${project}/task-groups/${name}/cancel`, {}, { key });
    toast(`Cancelled ${groupTitle(group)}`);
  }
  return h(
    Confirm,
    {
      title: `Cancel ${groupTitle(group)}?`,
      confirm: `Cancel group and ${plural(pending, "task")}`,
      danger: true,
      onClose,
      onConfirm,
    },
    "Its pending members are cancelled, and their workers are stopped. ",
    then && "The callback will not run.",
  );
}

/** @param {Props & {onClose: () => void}} props */
function RetryDialog({ project, group: failed, onClose }) {
  const { name, complete, total, then } = failed;
  /** @param {string} key */
  async function onConfirm(key) {
    const url = path`/v1/projects/${project}/task-groups/${name}/retry`;
    const { group, created } = await api.post(url, {}, { key });
    toast(`${created ? "Retrying" : "Already retried"} as ${groupTitle(group)}`);
    navigate(href(project, "tasks", ["groups", group.name]));
  }
  const confirm = total > complete ? `Retry ${plural(total - complete, "member")}` : "Retry group";
  return h(
    Confirm,
    { title: `Retry ${groupTitle(failed)}?`, confirm, onClose, onConfirm },
    `A new group keeps ${plural(complete, "successful member")}. `,
    total > complete && "The others run again, with the newest revision. ",
    then && "The new group has its own callback, which gets all the results.",
  );
}

/** @param {Props} props */
function Actions({ project, group }) {
  const { can } = useSession();
  const names = [...group.codes, group.then?.code ?? group.then?.queue];
  const onClick = () => openDialog((onClose) => h(CancelDialog, { project, group, onClose }));
  // The members of a group that was never sealed run on after it has failed.
  const isActive = !group.ended_at_ms || (group.state === "failed" && group.pending > 0);
  if (!names.every((name) => can("member", "manage-functions", name))) return null;
  if (isActive) return h(Button, { kind: "danger", icon: "stop", onClick }, "Cancel group");
  const { code, queue } = group.then ?? {};
  const hasFailures = group.complete < group.total;
  const retry = () => openDialog((onClose) => h(RetryDialog, { project, group, onClose }));
  return (
    (hasFailures || group.state !== "complete") &&
    group.pending === 0 &&
    !group.retried_as &&
    [...group.codes, code].every((name) => !name || can("member", "invoke", name)) &&
    (!queue || can("member", "post", queue)) &&
    h(
      Button,
      { kind: "primary", icon: "retry", onClick: retry },
      hasFailures ? "Retry failed members" : "Retry group",
    )
  );
}

/** @param {Props} props */
function Counts({ project, group }) {
  const states = /** @type {MemberState[]} */ (Object.keys(MEMBER_STATES));
  return h(
    "div",
    { className: "stats" },
    states.map((state) =>
      h(Stat, {
        key: state,
        label: MEMBER_STATES[state].label,
        value: formatCount(group[state]),
        tone: state === "failed" && group.failed > 0 ? "bad" : undefined,
        href: href(project, "tasks", ["groups", group.name], { state }),
      }),
    ),
  );
}

/** Without its state if the task has left the history, or may not be read. @param {{project: string, id: string}} props */
function CallbackTask({ project, id }) {
  const { data, error } = useGet(path`/v1/projects/${project}/tasks/${id}`);
  return h(
    "div",
    { className: "row" },
    data
      ? h(
          "a",
          { href: href(project, "tasks", [id]), title: id },
          h(Text, { value: taskTitle(data), mono: true }),
        )
      : h(TaskLink, { project, id }),
    data && !error && h(StateBadge, { state: data.state, wait: data.wait }),
  );
}

/** @param {Props} props */
function Details({ project, group }) {
  /** @param {number} [ms] */
  const time = (ms) => ms && h(Time, { ms, absolute: true });
  const { callback } = group;
  return h(KeyValues, {
    items: [
      ["Tasks", h(Text, { value: groupContent(group) })],
      ["Progress", h(Progress, { group })],
      ["Callback", h(DestinationLink, { project, to: group.then })],
      group.callback_on_success && ["Condition", "Every member succeeds"],
      callback?.task && ["Callback task", h(CallbackTask, { project, id: callback.task })],
      ["Callback message", callback?.message],
      group.started_by && ["Started by", h(CallLink, { project, id: group.started_by })],
      group.retry_of && ["Retry of", h(GroupLink, { project, name: group.retry_of })],
      ["Created", time(group.created_at_ms)],
      ["Ended", time(group.ended_at_ms)],
    ],
  });
}

/** @param {{member: Member}} props */
function MemberTitle({ member: { index, name, code, arguments: args } }) {
  const label = name && !isDerived(name) ? name : `#${index}`;
  return h(
    "div",
    null,
    h(Text, { value: callText(code, args, 100), mono: true }),
    h("div", { className: "muted small" }, h(Text, { value: label, max: 60 })),
  );
}

/** @param {{project: string, name: string, query: Record<string, string>}} props */
function Members({ project, name, query: { state, previous } }) {
  const url = path`/v1/projects/${project}/task-groups/${name}/members`;
  const list = useGet(url, { state, previous, per_page: PER_PAGE, arguments: true });
  /** @param {Member} member */
  const badge = ({ state }) =>
    h(Badge, { tone: MEMBER_STATES[state]?.tone }, MEMBER_STATES[state]?.label ?? state);
  /** @param {{members: Member[], next?: string}} data */
  const render = ({ members, next }) => [
    h(Table, {
      key: "table",
      label: "Members",
      rows: members,
      rowKey: (member) => member.index,
      empty: h(Empty, { icon: "tasks", title: state ? "No members match" : "No members" }),
      columns: [
        {
          label: "Member",
          cell: (member) => h(MemberTitle, { member }),
        },
        { label: "State", cell: badge },
        { label: "Task", cell: ({ task }) => h(TaskLink, { project, id: task }) },
        { label: "Function", cell: ({ code }) => h(CodeLink, { project, name: code }) },
        {
          label: "Details",
          wide: true,
          cell: ({ summary }) => summary && h(Text, { value: summary }),
        },
      ],
    }),
    h(Pager, { key: "pager", next }),
  ];
  const actions = h(FilterSelect, {
    label: "State",
    param: "state",
    options: stateOptions(MEMBER_STATES),
  });
  return h(Card, { title: "Members", flush: true, actions }, h(Panel, { of: list, render }));
}

/** @param {{project: string, name: string, query: Record<string, string>}} props */
export function GroupPage({ project, name, query }) {
  const poll = useGet(path`/v1/projects/${project}/task-groups/${name}`);
  /** @type {Props["group"] | undefined} */
  const shown = poll.error ? undefined : poll.data;
  const title = shown ? groupTitle(shown) : shortName(name);
  // A wait's name is meaningful only together with the task that waits.
  const parent = shown?.wait && shown.started_by;
  /** @param {Props["group"]} group */
  const render = (group) =>
    h(
      "div",
      { className: "stack" },
      group.retried_as &&
        h(
          Notice,
          null,
          "This group was retried as ",
          h(GroupLink, { project, name: group.retried_as }),
          ".",
        ),
      group.preparing &&
        h(Notice, null, "Its members are still being copied from the earlier group."),
      group.not_rerun &&
        h(
          Notice,
          { tone: "warn" },
          `${plural(group.not_rerun, "member")} could not be run again. See the details below.`,
        ),
      group.state === "failed" &&
        h(
          Notice,
          { tone: "bad", title: "The group failed" },
          h(Text, { value: group.message, max: 1024 }),
        ),
      group.state === "open" &&
        h(
          Notice,
          { title: "The group is not sealed" },
          "It accepts members, and fails unless it is sealed by ",
          h(Time, { ms: group.seal_by_ms, absolute: true }),
          ".",
        ),
      group.results_dropped > 0 &&
        h(
          Notice,
          { tone: "warn" },
          `${plural(group.results_dropped, "result")} exceeded the group's size limit, and can be read only from the tasks.`,
        ),
      h(Counts, { project, group }),
      h(Card, null, h(Details, { project, group })),
      h(Members, { project, name, query }),
    );
  return h(
    "div",
    { className: "stack" },
    h(PageHeader, {
      title,
      description: title !== name && h(Copyable, { text: name, label: "Copy group name" }),
      crumbs: [
        { label: "Tasks", href: href(project, "tasks") },
        { label: "Groups", href: href(project, "tasks", ["groups"]) },
        ...(parent
          ? [
              {
                label: h(TaskName, { project, id: parent }),
                href: href(project, "tasks", [parent]),
              },
            ]
          : []),
      ],
      badges: shown && h(GroupBadge, { group: shown }),
      actions: shown && h(Actions, { project, group: shown }),
    }),
    h(Panel, { of: poll, render }),
  );
}
