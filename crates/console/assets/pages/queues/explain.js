// Why a queue's messages wait, and unblocking an ordering key.

import {
  api,
  Button,
  Card,
  Field,
  FormDialog,
  formatCount,
  h,
  href,
  Icon,
  Notice,
  openDialog,
  path,
  Table,
  Text,
  Time,
  toast,
  useSession,
  useState,
} from "../../kit.js";
import { Prose } from "../../ui/prose.js";
import { queuePath } from "./model.js";

/**
 * @typedef {import("./model.js").QueueProps} QueueProps
 * @typedef {{kind: string, needs_action: boolean, subject?: string, detail: string,
 *   advice?: string}} Cause
 * @typedef {{id: string, ordering_key: string, state: string, until_ms?: number,
 *   reserved_count: number, behind: number, behind_partial: boolean}} Blocker
 */

const BLOCKERS_SHOWN = 3;
/** The counts show these, unless they need action. */
const ROUTINE = ["backlog", "in_flight", "delayed"];

/** The title of each kind, and the view that shows more. @type {Record<string, string[] | undefined>} */
const KINDS = {
  queue_paused: ["This queue is paused"],
  cluster_paused: ["The cluster is paused", "cluster"],
  code_paused: ["The worker is paused", "worker"],
  code_missing: ["The worker is missing", "settings"],
  limit: ["A limit is reached", "worker"],
  no_runner: ["No runner can take the tasks", "runners"],
  runners_busy: ["The runners are busy", "runners"],
  egress: ["Held by egress settings", "egress"],
  subscriber_failing: ["A subscriber is failing", "subscribers"],
  subscriber_limit: ["A subscriber is at its limit", "subscribers"],
  no_consumer: ["No consumer is asking", "activity"],
  blocked: ["Blocked by an older message", "keys"],
  dead_letters: ["Failed in another queue", "reasons"],
  backlog: ["The backlog is old", "activity"],
  retrying: ["Waiting for a retry", "failures"],
  buried: ["Messages are buried", "messages"],
  unknown: ["The cause is unknown"],
};

/** @param {QueueProps & {cause: Cause, withBlockers: boolean}} props */
function CauseItem({ project, queue, cause, withBlockers }) {
  const { kind, needs_action, subject, detail, advice } = cause;
  const operator = useSession().can("operator");
  const [title, view] = KINDS[kind] ?? [kind.replaceAll("_", " ")];
  /** @param {string} id */
  const tab = (id) => href(project, "queues", [queue.name, id]);
  /** @type {Record<string, string | false | undefined>} */
  const views = {
    cluster: operator && href("", "cluster"),
    runners: operator && href("", "cluster", ["runners"]),
    worker: subject && href(project, "code", [subject]),
    failures: subject && href(project, "tasks", ["failures"], { code: subject }),
    egress: href(project, "project", ["egress"]),
    settings: tab("settings"),
    subscribers: tab("subscribers"),
    activity: tab("activity"),
    reasons: tab("dead-letters"),
    messages: tab("buried"),
    keys: !withBlockers && tab("messages"),
  };
  const [link, tone] = [views[view], needs_action ? "warn" : "info"];
  return h(
    "li",
    { className: `tone-${tone}` },
    h(Icon, { name: tone }),
    h(
      "div",
      null,
      h("strong", null, title),
      h("div", null, h(Text, { value: detail, max: 1000 })),
      advice && h("div", { className: "muted small" }, h(Prose, { text: advice })),
    ),
    link && link !== location.pathname && h(Button, { small: true, href: link }, `View ${view}`),
  );
}

/** @param {QueueProps & {blocker: Blocker, onClose: () => void}} props */
function Unblock({ project, queue, blocker: { id, ordering_key, state, until_ms }, onClose }) {
  const options = [
    queue.dead_letter && {
      value: "dead_letter",
      label: `Move it to ${queue.dead_letter.queue}`,
      hint: "The next message of its key is delivered. You can redrive this one later.",
      submit: "Move message",
      done: "Moved",
    },
    state !== "ready" && {
      value: "release",
      label: "Deliver it again now",
      hint: "The order is kept: the other messages wait until this one is acknowledged.",
      submit: "Release message",
      done: "Released",
    },
    {
      value: "delete",
      label: "Delete it",
      hint: "The next message of its key is delivered. This cannot be undone.",
      submit: "Delete message",
      done: "Deleted",
    },
  ].filter((option) => !!option);
  const [action, setAction] = useState(options[0].value);
  const { hint, submit, done } = options.find(({ value }) => value === action) ?? options[0];
  /** @param {unknown} _ @param {string} key */
  async function onSubmit(_, key) {
    const url = queuePath(project, queue.name) + path`/messages/${id}/unblock`;
    await api.post(url, { action }, { key });
    toast(`${done} message ${id}.`);
  }
  return h(
    FormDialog,
    {
      title: `Unblock ${ordering_key}`,
      description: `Message ${id} is the first of this ordering key.`,
      submit,
      danger: action === "delete",
      onSubmit,
      onClose,
    },
    h(Field, {
      name: "action",
      label: "Action",
      type: "select",
      options,
      hint,
      onChange: setAction,
    }),
    state === "reserved" &&
      h(
        Notice,
        { tone: "warn" },
        `The ${until_ms ? "consumer" : "task"} that holds it is not stopped. If it is still working, `,
        "messages of this key may be processed twice or out of order.",
      ),
  );
}

/** @param {Blocker} blocker */
function blockerState({ state, until_ms: ms }) {
  if (ms)
    return h("span", null, state === "delayed" ? "Due " : "Reservation ends ", h(Time, { ms }));
  return { reserved: "Held by a task", buried: "Buried" }[state] ?? "Ready for a retry";
}

/** @param {QueueProps & {blockers: Blocker[], partial: boolean}} props */
function Blockers({ project, queue, blockers, partial }) {
  const manages = useSession().can("member", "manage", queue.name) && !queue.push;
  const [shown, setShown] = useState(BLOCKERS_SHOWN);
  const messages = [queue.name, "messages"];
  /** @param {Blocker} blocker */
  const unblock = (blocker) =>
    openDialog((onClose) => h(Unblock, { project, queue, blocker, onClose }));
  const more = blockers.length - shown;
  return h(
    "div",
    { className: "queues-blockers" },
    h(Table, {
      label: "Blocked ordering keys",
      rows: blockers.slice(0, shown),
      rowKey: (one) => one.id,
      columns: [
        {
          label: "Ordering key",
          cell: ({ ordering_key: key }) =>
            h("a", { href: href(project, "queues", messages, { key }) }, h(Text, { value: key })),
        },
        {
          label: "Blocking message",
          cell: ({ id }) =>
            h("a", { className: "mono", href: href(project, "queues", [...messages, id]) }, id),
        },
        { label: "State", cell: blockerState },
        { label: "Deliveries", numeric: true, cell: (one) => formatCount(one.reserved_count) },
        {
          label: "Behind it",
          numeric: true,
          cell: (one) => formatCount(one.behind) + (one.behind_partial ? "+" : ""),
        },
        manages && {
          label: "Actions",
          actions: true,
          cell: (one) => h(Button, { small: true, onClick: () => unblock(one) }, "Unblock"),
        },
      ],
    }),
    (more > 0 || partial) &&
      h(
        "div",
        { className: "queues-footer" },
        more > 0
          ? h(Button, { small: true, onClick: () => setShown(Infinity) }, `Show ${more} more`)
          : "Further ordering keys may be blocked.",
      ),
  );
}

/** @param {QueueProps & {of: import("../../lib/poll.js").Poll<any>, withBlockers: boolean}} props */
export function Explanation({ project, queue, of: { data, error }, withBlockers }) {
  if (error)
    return h(Notice, { tone: "warn", title: "The queue could not be examined" }, error.message);
  /** @type {Cause[]} */
  const all = data?.causes ?? [];
  const causes = all.filter((cause) => cause.needs_action || !ROUTINE.includes(cause.kind));
  if (causes.length === 0) return null;
  const { blockers, blockers_partial: partial } = data;
  return h(
    Card,
    { flush: true },
    h(
      "ul",
      { className: "queues-causes", "aria-label": "Causes of waiting" },
      causes.map((cause, key) => h(CauseItem, { key, project, queue, cause, withBlockers })),
    ),
    withBlockers && blockers.length > 0 && h(Blockers, { project, queue, blockers, partial }),
  );
}
