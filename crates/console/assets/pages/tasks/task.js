// The page of one task.

import {
  Badge,
  Body,
  Button,
  Card,
  h,
  href,
  Meter,
  Notice,
  openDialog,
  PageHeader,
  Panel,
  plural,
  Tabs,
  Text,
  useEffect,
  usePoll,
  useSession,
  useState,
} from "../../kit.js";
import { CancelDialog, DeleteDialog, EditDialog, RetryDialog, UnfitDialog } from "./actions.js";
import {
  CallLink,
  ENDED,
  FAILED,
  GroupLink,
  GroupName,
  managesAndStarts,
  StateBadge,
} from "./common.js";
import { Attempts, Copyable, Properties, Result } from "./details.js";
import { LineageCard } from "./lineage.js";
import { Log } from "./log.js";
import { isDerivedGroup, taskTitle } from "./names.js";
import { loadTry, useRun } from "./run.js";
import { OpenWait, previewSteps, SignalDialog, Steps } from "./steps.js";
import { Stream } from "./stream.js";
import { Waterfall } from "./waterfall.js";

const RUNNING_EVERY_MS = 2000;
const ENDED_EVERY_MS = 30_000;
const TABS = { log: "Log", payload: "Payload", result: "Result", attempts: "Attempts" };

/** @typedef {{project: string, task: import("./common.js").Task}} Props */

/** @param {Props & {hasSteps: boolean}} props */
function Actions({ project, task, hasSteps }) {
  const session = useSession();
  const { can } = session;
  /** @param {typeof RetryDialog} dialog */
  const open = (dialog) => () =>
    openDialog((onClose) => h(dialog, { project, task, hasSteps, onClose }));
  if (!ENDED.includes(task.state)) {
    return [
      task.unfit &&
        managesAndStarts(session, task.code) &&
        h(Button, { key: "edit", icon: "edit", onClick: open(UnfitDialog) }, "Edit and retry"),
      hasSteps &&
        can("member", "signal", task.code) &&
        h(Button, { key: "signal", icon: "send", onClick: open(SignalDialog) }, "Send signal"),
      can("member", "manage-functions", task.code) &&
        h(
          Button,
          { key: "cancel", kind: "danger", icon: "stop", onClick: open(CancelDialog) },
          "Cancel task",
        ),
    ];
  }
  const invokes = can("member", "invoke", task.code);
  return [
    can("owner", "erase", task.code) &&
      h(
        Button,
        { key: "delete", kind: "danger", icon: "trash", onClick: open(DeleteDialog) },
        "Delete",
      ),
    invokes &&
      h(Button, { key: "edit", icon: "edit", onClick: open(EditDialog) }, "Edit and retry"),
    invokes &&
      managesAndStarts(session, task.code) &&
      h(
        Button,
        { key: "retry", kind: "primary", icon: "retry", onClick: open(RetryDialog) },
        "Retry",
      ),
  ];
}

/** Why the task waits or ended, or the progress that it reported. @param {Props} props */
function Status({ task: { state, message, summary, percent, wait, unfit } }) {
  if (wait) return h(OpenWait, { wait });
  // The explanation below has the message.
  if (unfit) return null;
  const text = h(Text, { value: message, max: 1024 });
  if (state === "running" && percent > 0) {
    return h(
      Notice,
      { title: `${percent}% done` },
      text,
      h(Meter, { label: "Progress", value: percent, max: 100, tone: "info" }),
    );
  }
  if (!FAILED.includes(state)) return message && h(Notice, null, text);
  const value = summary || message || "Failed";
  return h(Notice, { tone: "bad", title: h(Text, { value, max: 1024 }) });
}

/** Such as "1 group and 2 tasks"; empty for none. @param {Props["task"]} task */
function failedChildren({ failed_groups: groups, failed_tasks: tasks }) {
  const counts = [groups && plural(groups.length, "group"), tasks && plural(tasks.length, "task")];
  return counts.filter(Boolean).join(" and ");
}

/** @param {Props} props */
function FailedChildren({ project, task }) {
  return h(
    Notice,
    { tone: "warn", title: `Failures in ${failedChildren(task)} that this task started` },
    h(
      "div",
      { className: "row" },
      task.failed_groups?.map((name) => h(GroupLink, { key: name, project, name })),
      task.failed_tasks?.map((id) => h(CallLink, { key: id, project, id })),
    ),
  );
}

/** @param {Props & {hint: string}} props */
function GroupHint({ project, task, hint }) {
  const name = task.group ?? "";
  const url = href(project, "tasks", ["groups", name]);
  // The hint names the group and its retry. A derived name has no character to escape.
  const stem = name.replace(/-retry-\d+$/, "");
  const parts = isDerivedGroup(name) ? hint.split(new RegExp(`(${stem}(?:-retry-\\d+)?)`)) : [hint];
  const isFailedMember =
    task.group_index !== undefined && FAILED.includes(task.state) && !task.again;
  return h(
    Notice,
    { actions: h(Button, { small: true, href: url }, "Open group") },
    h(
      "p",
      null,
      parts.map((part, key) =>
        key % 2
          ? h(GroupName, { key, project, name: part })
          : h(Text, { key, value: part, max: 1024 }),
      ),
    ),
    isFailedMember &&
      h("p", null, "Once the group has ended, only a retry of the group changes its results."),
  );
}

/** @param {Props & {tab: string, onLogEnd: () => unknown}} props */
function Views({ project, task, tab, onLogEnd }) {
  const { id, payload: text, payload_base64: base64 } = task;
  const items = Object.entries(TABS).map(([name, label]) => ({
    label,
    href: href(project, "tasks", name === "log" ? [id] : [id, name]),
    current: name === tab,
    count: name === "attempts" ? task.attempts?.length : undefined,
  }));
  const filename = `task-${id}.payload`;
  return h(
    "div",
    { className: "stack" },
    h(Tabs, { label: "Views of the task", items }),
    tab === "log" && h(Log, { project, id, onEnd: onLogEnd }),
    tab === "payload" && h(Card, null, h(Body, { text, base64, label: "Payload", filename })),
    tab === "result" && h(Card, null, h(Result, { project, task })),
    tab === "attempts" && h(Card, { flush: true }, h(Attempts, { project, task })),
  );
}

/** @param {{project: string, id: string, tab?: string}} props */
export function TaskPage({ project, id, tab = "log" }) {
  const [isSettled, setSettled] = useState(false);
  const poll = usePoll(
    async (signal) => ({
      ...(await loadTry(project, id, signal)),
      // Read last, so that an ended task has its final steps.
      ...(await previewSteps(project, id, signal)),
    }),
    [project, id],
    { everyMs: isSettled ? ENDED_EVERY_MS : RUNNING_EVERY_MS },
  );
  const shown = poll.error ? undefined : poll.data?.task;
  const { lineage, tries } = useRun(project, poll.data);
  // A later try adds to the same steps.
  const haveAllEnded = tries.length > 0 && tries.every(({ task }) => task.ended_at_ms);
  useEffect(() => setSettled(haveAllEnded), [haveAllEnded]);

  /** @param {import("./run.js").Try & import("./steps.js").Journal} data */
  const render = ({ task, explanation, steps, runName }) =>
    h(
      "div",
      { className: "stack" },
      h(Status, { project, task }),
      failedChildren(task) && h(FailedChildren, { project, task }),
      !task.wait &&
        explanation.hint &&
        h(
          Notice,
          {
            tone: "warn",
            title: `Why it has not ${task.attempts?.at(-1)?.suspended ? "resumed" : "started"}`,
          },
          h(Text, { value: explanation.hint, max: 1024 }),
        ),
      explanation.group_hint && h(GroupHint, { project, task, hint: explanation.group_hint }),
      task.warning && h(Notice, { tone: "warn" }, h(Text, { value: task.warning, max: 1024 })),
      h(
        "div",
        { className: "tasks-columns" },
        h(
          "div",
          { className: "stack" },
          h(Waterfall, { project, id: task.id, tries, steps, runName, lineage: lineage.data }),
          h(Stream, { project, id: task.id, tries: tries.length }),
          h(Views, {
            project,
            task,
            tab: Object.hasOwn(TABS, tab) ? tab : "log",
            onLogEnd: () => task.ended_at_ms || poll.reload(),
          }),
          steps.length > 0 && h(Steps, { project, task, steps, tries }),
          h(LineageCard, { project, poll: lineage, name: task.code }),
        ),
        h(Card, { title: "Details" }, h(Properties, { project, task })),
      ),
    );
  return h(
    "div",
    { className: "stack" },
    h(PageHeader, {
      title: shown ? taskTitle(shown) : "Task",
      description: h(Copyable, { text: id, label: "Copy task id" }),
      crumbs: [
        { label: "Tasks", href: href(project, "tasks") },
        ...(shown
          ? [{ label: shown.code, href: href(project, "tasks", [], { code: shown.code }) }]
          : []),
      ],
      badges: shown && [
        h(StateBadge, { key: "state", state: shown.state, wait: shown.wait }),
        shown.unfit && h(Badge, { key: "unfit", tone: "warn" }, "Arguments do not fit"),
        shown.superseded && h(Badge, { key: "superseded" }, "Superseded"),
        failedChildren(shown) && h(Badge, { key: "children", tone: "warn" }, "Started work failed"),
      ],
      actions:
        shown && h(Actions, { project, task: shown, hasSteps: Boolean(poll.data?.steps.length) }),
    }),
    h(Panel, { of: poll, render }),
  );
}
