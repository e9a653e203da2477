// The page of one task.

import {
  api,
  Body,
  Button,
  Card,
  formatDuration,
  h,
  href,
  Meter,
  Notice,
  openDialog,
  PageHeader,
  Panel,
  path,
  Tabs,
  Text,
  useEffect,
  usePoll,
  useSession,
  useState,
} from "../../kit.js";
import { CancelDialog, EditDialog, RetryDialog } from "./actions.js";
import { ENDED, FAILED, managesAndStarts, StateBadge } from "./common.js";
import { Attempts, Properties, Result } from "./details.js";
import { TaskLineage } from "./lineage.js";
import { Log } from "./log.js";
import { Timeline } from "./timeline.js";

const RUNNING_EVERY_MS = 2000;
const ENDED_EVERY_MS = 30_000;
const TABS = { log: "Log", payload: "Payload", result: "Result", attempts: "Attempts" };

/** @typedef {{project: string, task: import("./common.js").Task}} Props */

/** @param {Props} props */
function Actions({ project, task }) {
  const session = useSession();
  const { can } = session;
  /** @param {typeof RetryDialog} dialog */
  const open = (dialog) => () => openDialog((onClose) => h(dialog, { project, task, onClose }));
  if (!ENDED.includes(task.state)) {
    return (
      can("member", "manage", task.code) &&
      h(Button, { kind: "danger", icon: "stop", onClick: open(CancelDialog) }, "Cancel task")
    );
  }
  return (
    can("member", "invoke", task.code) && [
      h(Button, { key: "edit", icon: "edit", onClick: open(EditDialog) }, "Edit and retry"),
      managesAndStarts(session, task.code) &&
        h(
          Button,
          { key: "retry", kind: "primary", icon: "retry", onClick: open(RetryDialog) },
          "Retry",
        ),
    ]
  );
}

/** Why the task ended, or the progress that it reported. @param {Props} props */
function Status({ task: { state, message, summary, percent } }) {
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
  const url = path`/v1/projects/${project}/tasks/${id}`;
  const [ended, setEnded] = useState(false);
  const poll = usePoll(
    (signal) => Promise.all([url, `${url}/explain`].map((at) => api.get(at, {}, { signal }))),
    [url],
    { everyMs: ended ? ENDED_EVERY_MS : RUNNING_EVERY_MS },
  );
  /** @type {Props["task"] | undefined} */
  const shown = poll.error ? undefined : poll.data?.[0];
  useEffect(() => setEnded(Boolean(shown?.ended_at_ms)), [shown?.ended_at_ms]);

  /** @param {[Props["task"], import("./timeline.js").Explanation]} data */
  const render = ([task, explanation]) =>
    h(
      "div",
      { className: "stack" },
      h(Status, { project, task }),
      explanation.hint &&
        h(
          Notice,
          { tone: "warn", title: "Why it has not started" },
          h(Text, { value: explanation.hint, max: 1024 }),
        ),
      explanation.group_hint &&
        h(Notice, null, h(Text, { value: explanation.group_hint, max: 1024 })),
      task.warning && h(Notice, { tone: "warn" }, h(Text, { value: task.warning, max: 1024 })),
      h(
        "div",
        { className: "tasks-columns" },
        h(
          "div",
          { className: "stack" },
          h(TaskLineage, { project, task }),
          h(
            Card,
            {
              title: "Timeline",
              actions: h(
                "span",
                { className: "muted" },
                `${formatDuration(explanation.total_ms)} ${task.ended_at_ms ? "in total" : "so far"}`,
              ),
            },
            h(Timeline, { explanation, ended: Boolean(task.ended_at_ms) }),
          ),
          h(Views, {
            project,
            task,
            tab: Object.hasOwn(TABS, tab) ? tab : "log",
            onLogEnd: () => task.ended_at_ms || poll.reload(),
          }),
        ),
        h(Card, { title: "Details" }, h(Properties, { project, task })),
      ),
    );
  return h(
    "div",
    { className: "stack" },
    h(PageHeader, {
      title: `Task ${id}`,
      crumbs: [
        { label: "Tasks", href: href(project, "tasks") },
        ...(shown
          ? [{ label: shown.code, href: href(project, "tasks", [], { code: shown.code }) }]
          : []),
      ],
      badges: shown && h(StateBadge, { state: shown.state }),
      actions: shown && h(Actions, { project, task: shown }),
    }),
    h(Panel, { of: poll, render }),
  );
}
