// What needs attention in the project, and for operators in the cluster. Each item links to the
// view where it is fixed.

import {
  Badge,
  Button,
  Card,
  Empty,
  h,
  href,
  Icon,
  Panel,
  path,
  Text,
  useGet,
  usePoll,
  useSession,
} from "../../kit.js";
import { describeKind, itemHref } from "../attention/kinds.js";
import { stripEscapes } from "../tasks/escapes.js";

/**
 * @typedef {{tone: string, title: string, kind?: string, subject?: string, detail: string,
 *   error?: string, href: string}} Item
 * @typedef {{kind: string, subject: string, detail: string, error?: string}} Finding
 */

const TONES = ["bad", "warn", "info"];

/**
 * `tasks_failing` also counts failures that were retried, so it is no finding. Its items are in
 * `retried`.
 * @param {string} project
 */
export function useAttention(project) {
  const poll = useGet(path`/v1/projects/${project}/attention`);
  /** @type {Finding[]} */
  const all = poll.error ? [] : (poll.data?.items ?? []);
  const failed = all.filter(({ kind }) => kind === "tasks_failed").map(({ subject }) => subject);
  const failing = all.filter(({ kind }) => kind === "tasks_failing");
  return {
    poll,
    findings: all.filter((item) => !failing.includes(item)),
    retried: failing.filter(({ subject }) => !failed.includes(subject)),
    unresolved: failed.length > 0,
  };
}

/** @param {{project: string, items: Finding[]}} props */
function Retried({ project, items }) {
  const links = items.flatMap((item, index) => [
    index > 0 && ", ",
    h("a", { href: itemHref(project, item, false) }, h(Text, { value: item.subject, max: 40 })),
  ]);
  return h(
    "p",
    { className: "overview-remark muted small" },
    "Needed retries in the last hour: ",
    ...links,
  );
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

/** A failure's message ends with its output, and that with the cause. @param {string} error */
const lastLine = (error) => stripEscapes(error).trim().split("\n").at(-1);

/** @param {{project: string, kind?: string, subject: string}} props */
function Subject({ project, kind, subject }) {
  // Few items are about groups, so the first load of the console leaves that module out.
  const load = async () =>
    kind === "task_group_failed" ? import("../tasks/common.js") : undefined;
  const tasks = usePoll(load, [kind], { everyMs: 0 }).data;
  if (tasks) return h(tasks.GroupName, { project, name: subject });
  return h(Text, { value: subject, max: 80 });
}

/** @param {{project: string, items: Item[]}} props */
function List({ project, items }) {
  const rows = items.map(({ tone, title, kind, subject, detail, error, href }, index) =>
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
            subject && [": ", h(Subject, { key: "subject", project, kind, subject })],
          ),
          h("div", { className: "muted small" }, h(Text, { value: detail, max: 500 })),
          error &&
            h(
              "div",
              { className: "small" },
              h(Text, { value: lastLine(error), max: 120, mono: true }),
            ),
        ),
        h(Icon, { name: "right" }),
      ),
    ),
  );
  return h("ul", { className: "overview-attention" }, rows);
}

/** @param {{project: string, attention: ReturnType<typeof useAttention>}} props */
export function Attention({ project, attention: { poll, findings, retried } }) {
  const operator = useSession().can("operator");
  const cluster = useGet(operator ? "/v1/cluster" : null);
  /** @type {Item[]} */
  const items = [
    ...(cluster.data && !cluster.error ? clusterItems(cluster.data) : []),
    ...findings.map((item) => ({
      ...item,
      ...describeKind(item.kind),
      href: itemHref(project, item, operator),
    })),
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
      actions: [
        items.length > 0 && h(Badge, { key: "count", tone: items[0].tone }, items.length),
        h(Button, {
          key: "notify",
          small: true,
          kind: "ghost",
          icon: "bell",
          label: "Notifications",
          href: href(project, "project", ["notifications"]),
        }),
      ],
    },
    items.length > 0 && h(List, { project, items }),
    h(Panel, { of: poll, render: remark }),
    retried.length > 0 && h(Retried, { project, items: retried }),
  );
}
