// What needs attention in the project, and for operators in the cluster. Each item links to the
// view where it is fixed.

import {
  Badge,
  Card,
  Empty,
  h,
  href,
  Icon,
  Panel,
  path,
  Text,
  useGet,
  useSession,
} from "../../kit.js";

/**
 * @typedef {{tone: string, title: string, subject?: string, detail: string, href: string}} Item
 * @typedef {(subject: string) => [string, string[], Record<string, string>?]} Target
 */

/** The tone, title and view of each kind of ListAttention. @type {Record<string, [string, string, Target?] | undefined>} */
const KINDS = {
  quota: ["warn", "Quota nearly used", () => ["project", ["quotas"]]],
  dead_letters: ["bad", "Dead letters", (queue) => ["queues", [queue, "dead-letters"]]],
  subscriber_failing: ["bad", "Subscriber failing", (queue) => ["queues", [queue, "subscribers"]]],
  tasks_failing: ["bad", "Tasks failing", (code) => ["tasks", ["failures"], { code }]],
  task_group_failed: ["bad", "Task group failed", (name) => ["tasks", ["groups", name]]],
  code_missing: ["bad", "Code package missing", () => ["code", []]],
  nodes_differ: ["bad", "Nodes differ in a setting"],
  schedule_missed: ["warn", "Schedule missed", (id) => ["schedules", [id]]],
  old_messages: ["warn", "Old messages", (queue) => ["queues", [queue]]],
  tasks_waiting: ["warn", "Tasks waiting", (code) => ["tasks", [], { code, state: "waiting" }]],
  code_paused: ["info", "Code package paused", (code) => ["code", [code]]],
  buried_messages: ["warn", "Buried messages", (queue) => ["queues", [queue, "buried"]]],
  queue_paused: ["info", "Queue paused", (queue) => ["queues", [queue]]],
  multiplying_loop: ["bad", "Messages multiply in a loop", (queue) => ["queues", [queue]]],
};
const TONES = ["bad", "warn", "info"];

/**
 * @param {string} project
 * @param {{kind: string, subject: string, detail: string}} item
 * @param {boolean} operator
 * @returns {Item}
 */
function projectItem(project, { kind, subject, detail }, operator) {
  // A newer node may report kinds that this console does not know.
  const [tone, title, target] = KINDS[kind] ?? ["warn", kind.replaceAll("_", " ")];
  const page = kind === "nodes_differ" && operator ? href("", "cluster") : href(project);
  return {
    tone,
    title,
    subject,
    detail,
    href: target ? href(project, ...target(subject)) : page,
  };
}

/** @param {any} status The response of GetStatus. @returns {Item[]} */
function clusterItems(status) {
  /** @type {Item[]} */
  const items = [];
  /** @param {string} tone @param {string} title @param {string} detail */
  const add = (tone, title, detail) =>
    items.push({ tone, title, detail, href: href("", "cluster") });
  for (const { node, health, disk_low } of status.members) {
    if (health && health !== "healthy")
      add("bad", `Node ${node} is not healthy`, `Its state is: ${health.replaceAll("_", " ")}.`);
    if (disk_low)
      add("bad", `Node ${node} is low on disk space`, "Free some space, or enlarge its disk.");
  }
  if (status.tasks_paused) add("warn", "Tasks are paused", "No task starts in any project.");
  if (status.pushes_paused)
    add("warn", "Pushes are paused", "No message is pushed in any project.");
  for (const warning of status.warnings) add("warn", "Cluster warning", warning);
  return items;
}

/** @param {{items: Item[]}} props */
function List({ items }) {
  const rows = items.map(({ tone, title, subject, detail, href }, index) =>
    h(
      "li",
      { key: index },
      h(
        "a",
        { href, className: `tone-${tone}` },
        h(Icon, { name: tone }),
        h(
          "div",
          null,
          h(
            "strong",
            null,
            title,
            subject && [": ", h(Text, { key: "subject", value: subject, max: 80 })],
          ),
          h("div", { className: "muted small" }, h(Text, { value: detail, max: 500 })),
        ),
        h(Icon, { name: "right" }),
      ),
    ),
  );
  return h("ul", { className: "overview-attention" }, rows);
}

/** @param {{project: string}} props */
export function Attention({ project }) {
  const operator = useSession().can("operator");
  const attention = useGet(path`/v1/projects/${project}/attention`);
  const cluster = useGet(operator ? "/v1/cluster" : null);
  /** @type {Item[]} */
  const items = [
    ...(cluster.data && !cluster.error ? clusterItems(cluster.data) : []),
    ...(attention.error ? [] : (attention.data?.items ?? [])).map((/** @type {any} */ item) =>
      projectItem(project, item, operator),
    ),
  ].sort((a, b) => TONES.indexOf(a.tone) - TONES.indexOf(b.tone));

  /** @param {{partial: boolean}} data */
  function remark({ partial }) {
    if (partial)
      return h(
        "p",
        { className: "overview-remark muted small" },
        "There may be more. A large project is examined only in part.",
      );
    if (items.length > 0) return null;
    return h(
      "div",
      { className: "overview-clear" },
      h(
        Empty,
        { icon: "check", title: "Nothing needs attention" },
        "Dead letters, failing tasks and subscribers, old messages and full quotas appear here.",
      ),
    );
  }
  return h(
    Card,
    {
      title: "Needs attention",
      flush: true,
      actions: items.length > 0 && h(Badge, { tone: items[0].tone }, items.length),
    },
    items.length > 0 && h(List, { items }),
    h(Panel, { of: attention, render: remark }),
  );
}
