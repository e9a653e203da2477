// A project's quotas, and how much of each is used.

import {
  Card,
  Command,
  Fragment,
  formatBytes,
  formatCount,
  formatDuration,
  formatPercent,
  h,
  KeyValues,
  Meter,
  Panel,
  path,
  useGet,
} from "../../kit.js";

/**
 * @typedef {Record<string, number>} Numbers
 * @typedef {{quota: Numbers, usage: Numbers, share: {running_max: number | null, weight: number}}} Project
 */

/** @param {{label: string, used?: number, max: number | null, format?: (value: number) => string}} props */
function Gauge({ label, used, max, format = formatCount }) {
  if (used === undefined) return null;
  return h(
    "div",
    { className: "project-quota" },
    h(
      "div",
      { className: "spread" },
      h("span", { className: "stat-label" }, label),
      max ? h("span", { className: "muted small num" }, formatPercent(used / max)) : null,
    ),
    h(
      "div",
      { className: "num" },
      h("strong", null, format(used)),
      h("span", { className: "muted" }, max === null ? " of unlimited" : ` of ${format(max)}`),
    ),
    max !== null && h(Meter, { label, value: used, max }),
  );
}

/**
 * Without meters, whose colors would warn of a full history.
 * @param {{quota: Numbers, usage: Numbers}} props
 */
function History({ quota, usage }) {
  /** @param {string} name @param {(value: number) => string} format */
  const use = (name, format) => `${format(usage[name] ?? 0)} of ${format(quota[`${name}_max`])}`;
  return h(
    Card,
    {
      title: "Task history",
      description: "A full history is normal. Old tasks are deleted early; failures stay longer.",
    },
    h(KeyValues, {
      items: [
        ["Finished tasks", use("history_tasks", formatCount)],
        ["Payloads, logs and results", use("history_bytes", formatBytes)],
      ],
    }),
  );
}

/** @param {{project: string}} props */
export function Quotas({ project }) {
  const url = path`/v1/projects/${project}`;
  const poll = useGet(url);
  // Only the statistics count schedules.
  const stats = useGet(`${url}/stats`, { range: "day" }, { everyMs: 30_000 });
  /** @param {Project} found */
  const render = ({ quota, usage, share }) =>
    h(
      Fragment,
      null,
      h(
        Card,
        {
          title: "Use",
          description: "At a storage quota, new requests are refused. Nothing is deleted.",
        },
        h(
          "div",
          { className: "project-quotas" },
          h(Gauge, { label: "Messages", used: usage.messages, max: quota.messages_max }),
          h(Gauge, {
            label: "Message bytes",
            used: usage.bytes,
            max: quota.bytes_max,
            format: formatBytes,
          }),
          h(Gauge, { label: "Queues", used: usage.queues, max: quota.queues_max }),
          h(Gauge, {
            label: "Idempotency keys",
            used: usage.retry_keys,
            max: quota.retry_keys_max,
          }),
          h(Gauge, { label: "Tokens", used: usage.tokens, max: quota.tokens_max }),
          h(Gauge, {
            label: "Schedules",
            used: stats.data?.current.schedules,
            max: quota.schedules_max,
          }),
          h(Gauge, { label: "Unfinished tasks", used: usage.tasks, max: quota.tasks_max }),
          h(Gauge, {
            label: "Payloads of unfinished tasks",
            used: usage.task_bytes,
            max: quota.task_bytes_max,
            format: formatBytes,
          }),
          h(Gauge, { label: "Workers", used: usage.workers, max: quota.workers_max }),
          h(Gauge, {
            label: "Key settings",
            used: usage.key_settings,
            max: quota.key_settings_max,
          }),
          h(Gauge, {
            label: "Task slots",
            used: usage.slots_used ?? usage.running_tasks,
            max: share.running_max,
          }),
        ),
      ),
      h(History, { quota, usage }),
      h(
        "div",
        { className: "grid-2" },
        h(
          Card,
          { title: "Other limits" },
          h(KeyValues, {
            items: [
              [
                "Posts per second",
                quota.posts_per_s_max ? formatCount(quota.posts_per_s_max) : "No limit",
              ],
              ["Long polls per node", formatCount(quota.waiters_max)],
              ["Task timeout", formatDuration(quota.run_time_ms_max)],
              ["Webhook body", formatBytes(quota.webhook_bytes_max)],
              ["Code package", formatBytes(quota.package_bytes_max)],
              ["Scheduling weight", formatCount(share.weight)],
            ],
          }),
        ),
        h(
          Card,
          { title: "Changing a limit", description: "These commands need an operator token." },
          h(Command, {
            command: ["bessemer", "project", "quota", project, { "messages-max": 20_000_000 }],
          }),
          h(Command, {
            command: [
              "bessemer",
              "project",
              "share",
              project,
              { "running-max": 50, weight: share.weight },
            ],
          }),
        ),
      ),
    );
  return h(Panel, { of: poll, render });
}
