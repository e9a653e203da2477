// One queue: its counts and rates, and a tab for each of its parts.

import {
  Button,
  Card,
  Empty,
  Fragment,
  formatCount,
  formatDuration,
  h,
  href,
  openDialog,
  PageHeader,
  Panel,
  Stat,
  Tabs,
  useGet,
  useSession,
} from "../../kit.js";
import { Activity } from "./activity.js";
import { Buried } from "./buried.js";
import { DeadLetters } from "./dead-letters.js";
import { Explanation } from "./explain.js";
import { Failed } from "./failed.js";
import { MessageView } from "./message.js";
import { Messages } from "./messages.js";
import { availableText, blockedText, isOld, queuePath, rate, TypeBadge } from "./model.js";
import { PauseButton } from "./pause.js";
import { PostMessage } from "./post.js";
import { Routes } from "./routes.js";
import { Settings } from "./settings.js";
import { useDeadLetterCount } from "./sources.js";
import { Subscribers } from "./subscribers.js";

/** @typedef {import("./model.js").Queue} Queue */

const TABS = [
  { id: "messages", label: "Messages", view: Messages },
  { id: "subscribers", label: "Subscribers", view: Subscribers },
  { id: "buried", label: "Buried", view: Buried },
  { id: "failed", label: "Failed", view: Failed },
  { id: "dead-letters", label: "Dead letters", view: DeadLetters },
  { id: "activity", label: "Activity", view: Activity },
  { id: "routes", label: "Routes", view: Routes },
  { id: "settings", label: "Settings", view: Settings },
];

/** @param {{queue: Queue, explained?: {available: number, blocked: number}}} props */
function Counts({ queue, explained }) {
  // The explanation counts further.
  const waiting =
    queue.blocked_partial && explained
      ? { ...explained, ready: explained.available + explained.blocked }
      : queue;
  const taker = queue.push ? "For subscribers" : queue.worker ? "For the worker" : "For consumers";
  const { activity, push } = queue;
  /** @param {number | undefined} count */
  const total = (count) => `${formatCount(count)} in total`;
  return h(
    "div",
    { className: "stats queues-stats" },
    h(Stat, {
      label: "Ready",
      value: availableText(waiting),
      hint: queue.paused ? "Held by the pause" : taker,
    }),
    Boolean(queue.fifo || queue.blocked) &&
      h(Stat, { label: "Blocked", value: blockedText(waiting), hint: "By their key" }),
    h(Stat, {
      label: "Reserved",
      value: formatCount(queue.reserved),
      hint: push ? "Being pushed" : "In progress",
    }),
    h(Stat, { label: "Delayed", value: formatCount(queue.delayed), hint: "Not yet due" }),
    h(Stat, {
      label: "Oldest",
      value: formatDuration(queue.oldest_age_ms),
      hint: "Longest wait",
      tone: isOld(queue) ? "warn" : undefined,
    }),
    h(Stat, {
      label: "Posts",
      value: rate(activity?.posted_per_minute),
      hint: total(activity?.posted),
    }),
    h(Stat, {
      label: "Acks",
      value: rate(activity?.acked_per_minute),
      hint: total(activity?.acked),
    }),
  );
}

/** What went wrong in the life of the queue. @param {{queue: Queue}} props */
function Totals({ queue: { activity, push } }) {
  if (!activity) return null;
  /** @type {[string, number][]} */
  const totals = [
    ["redelivered", activity.redelivered],
    ["expired", activity.expired],
    ["dead-lettered", activity.dead_lettered],
  ];
  if (activity.deduplicated) totals.push(["deduplicated", activity.deduplicated]);
  if (push)
    totals.push(
      ["pushes delivered", activity.push_delivered],
      ["pushes failed", activity.push_failed],
    );
  return h(
    "p",
    { className: "queues-totals" },
    h("span", null, "In total:"),
    totals.map(([label, count]) =>
      h("span", { key: label }, h("strong", null, formatCount(count)), ` ${label}`),
    ),
  );
}

/** @param {import("./model.js").QueueProps & {tab: string, id?: string}} props */
function Content({ project, queue, tab, id }) {
  const explanation = useGet(`${queuePath(project, queue.name)}/explanation`);
  const deadLetters = useDeadLetterCount(project, queue);
  /** @type {Record<string, number | string | undefined>} */
  const counts = {
    subscribers: queue.push?.subscribers.length,
    buried: queue.buried || undefined,
    failed: queue.failed,
    "dead-letters": deadLetters,
  };
  const absent = queue.push ? ["buried"] : ["subscribers", "failed"];
  const view = TABS.find((one) => one.id === tab)?.view;
  const tabs = TABS.filter((one) => !absent.includes(one.id) || tab === one.id).map((one) => ({
    label: one.label,
    href: href(project, "queues", [queue.name, one.id]),
    current: one.id === tab,
    count: counts[one.id],
  }));
  function body() {
    if (tab === "messages" && id !== undefined) return h(MessageView, { project, queue, id });
    if (view) return h(view, { project, queue });
    return h(Card, null, h(Empty, { icon: "search", title: "A queue has no such tab" }));
  }
  return h(
    "div",
    { className: "stack" },
    h(Explanation, { project, queue, of: explanation, withBlockers: tab === "messages" }),
    h(Counts, { queue, explained: explanation.data }),
    h(Totals, { queue }),
    h(Tabs, { label: "Queue", items: tabs }),
    body(),
  );
}

/** @param {{project: string, name: string, tab: string, id?: string}} props */
export function QueuePage({ project, name, tab, id }) {
  const { can } = useSession();
  const poll = useGet(queuePath(project, name));
  const post = () =>
    openDialog((onClose) => h(PostMessage, { project, queue: poll.data, onClose }));
  return h(
    "div",
    { className: "stack" },
    h(PageHeader, {
      title: name,
      crumbs: [{ label: "Queues", href: href(project, "queues") }],
      badges: poll.data && h(TypeBadge, { type: poll.data.type, fifo: poll.data.fifo }),
      actions:
        poll.data &&
        h(
          Fragment,
          null,
          h(PauseButton, { project, queue: poll.data }),
          can("member", "post", name) &&
            h(Button, { kind: "primary", icon: "send", onClick: post }, "Post message"),
        ),
    }),
    poll.error?.code === "QueueMissing"
      ? h(
          Card,
          null,
          h(
            Empty,
            {
              icon: "search",
              title: "This queue does not exist",
              command: ["bessemer", "queue", "create", name],
            },
            "It was deleted, or nothing was posted to it yet.",
          ),
        )
      : h(Panel, { of: poll, render: (queue) => h(Content, { project, queue, tab, id }) }),
  );
}
