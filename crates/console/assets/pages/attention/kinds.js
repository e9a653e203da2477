// The kinds of attention items: how each is named, and the view where it is fixed.

import { href } from "../../kit.js";

/** @typedef {(subject: string) => [string, string[], Record<string, string>?]} Target */

/** The filters of the Tasks page for the failures that `tasks_failed` counts. */
export const UNRESOLVED = { not_retried: "true", ended_since: "24h" };

/** The tone, title and view of each kind of ListAttention. @type {Record<string, [string, string, Target?] | undefined>} */
const KINDS = {
  quota: ["warn", "Quota nearly used", () => ["project", ["quotas"]]],
  dead_letters: ["bad", "Dead letters", (queue) => ["queues", [queue, "dead-letters"]]],
  subscriber_failing: ["bad", "Subscriber failing", (queue) => ["queues", [queue, "subscribers"]]],
  pushes_failed: ["bad", "Pushes failed", (queue) => ["queues", [queue, "failed"]]],
  tasks_failed: ["bad", "Tasks failed", (code) => ["tasks", ["failures"], { code, ...UNRESOLVED }]],
  tasks_failing: ["bad", "High failure rate", (code) => ["tasks", ["failures"], { code }]],
  task_group_failed: ["bad", "Task group failed", (name) => ["tasks", ["groups", name]]],
  code_missing: ["bad", "Function missing", () => ["code", []]],
  no_worker: ["bad", "No worker", () => ["workers", []]],
  arguments_unfit: [
    "bad",
    "Arguments do not fit",
    (code) => ["tasks", [], { code, state: "delayed" }],
  ],
  worker_lost: ["warn", "Lost worker holds tasks", () => ["workers", []]],
  outbox_refused: ["bad", "Outbox jobs refused"],
  outbox_waiting: ["warn", "Outbox jobs waiting"],
  outbox_silent: ["warn", "Outbox sweeper silent"],
  nodes_differ: ["bad", "Nodes differ in a setting"],
  schedule_missed: ["warn", "Schedule missed", (id) => ["schedules", [id]]],
  schedule_skipped: ["warn", "Schedule skips runs", (id) => ["schedules", [id]]],
  old_messages: ["warn", "Old messages", (queue) => ["queues", [queue]]],
  tasks_waiting: ["warn", "Tasks waiting", (code) => ["tasks", [], { code, state: "waiting" }]],
  disk_full: ["bad", "Disks are full", () => ["tasks", []]],
  retention_cut: ["warn", "Retention cut short", (code) => ["code", [code, "limits"]]],
  code_paused: ["info", "Function paused", (code) => ["code", [code]]],
  buried_messages: ["warn", "Buried messages", (queue) => ["queues", [queue, "buried"]]],
  queue_paused: ["info", "Queue paused", (queue) => ["queues", [queue]]],
  multiplying_loop: ["bad", "Messages multiply in a loop", (queue) => ["queues", [queue]]],
};

/** Any other kind, of the cluster or of a newer node, is named by its own words. @param {string} kind */
export function describeKind(kind) {
  const words = kind.replaceAll("_", " ").replace(/^./, (first) => first.toUpperCase());
  const [tone, title, target] = (Object.hasOwn(KINDS, kind) && KINDS[kind]) || ["warn", words];
  return { tone, title, target };
}

/** @param {string} project @param {{kind?: string, subject?: string}} item @param {boolean} operator */
export function itemHref(project, { kind = "", subject }, operator) {
  const { target } = describeKind(kind);
  if (target && subject) return href(project, ...target(subject));
  return kind === "nodes_differ" && operator ? href("", "cluster") : href(project);
}
