// The schedule and last outcome of backups, as the responding node knows them.

import {
  Badge,
  Card,
  Command,
  Empty,
  Fragment,
  formatBytes,
  formatDuration,
  h,
  href,
  KeyValues,
  Notice,
  Panel,
  plural,
  Text,
  Time,
  useGet,
} from "../../kit.js";

/**
 * @typedef {object} BackupStatus
 * @property {number} node
 * @property {string} target
 * @property {number} interval_ms
 * @property {number} keep
 * @property {number} [keep_hourly]
 * @property {{location: string, created_at_ms: number, bytes: number}} [last_success]
 * @property {{at_ms: number, message: string}} [last_error]
 * @property {number} running
 * @property {string[]} [recipients]
 */

/** @param {{backups: BackupStatus}} props */
function Newest({ backups: { last_success: last, interval_ms: interval } }) {
  if (!last)
    return h(Card, { title: "Newest backup" }, h(Empty, { icon: "clock", title: "None yet" }));
  const overdue = Date.now() - last.created_at_ms > 2 * interval;
  return h(
    Card,
    { title: "Newest backup", actions: overdue && h(Badge, { tone: "bad" }, "Overdue") },
    h(KeyValues, {
      items: [
        ["Taken", h(Time, { ms: last.created_at_ms })],
        ["Size", formatBytes(last.bytes)],
        ["Location", h(Text, { value: last.location, mono: true, max: 1024 })],
      ],
    }),
    h(Command, { command: ["bessemer", "backup", "verify", last.location] }),
  );
}

/** @param {BackupStatus} backups */
function render(backups) {
  const { node, target, keep, keep_hourly: hourly, running, last_error: error } = backups;
  const kept = hourly
    ? `${hourly} hourly and ${keep} daily`
    : `The newest ${plural(keep, "backup")}`;
  const unscheduled = h(
    Empty,
    {
      icon: "download",
      title: `Node ${node} has no scheduled backups`,
      command: "bessemer backup create cluster.backup",
    },
    "Set ",
    h("code", null, "backup_target"),
    " on every node to schedule them, or take one now.",
  );
  const schedule = h(KeyValues, {
    items: [
      ["Target", h(Text, { value: target, mono: true, max: 1024 })],
      ["Interval", formatDuration(backups.interval_ms)],
      ["Kept", keep ? kept : "All backups"],
      ["Encrypted", backups.recipients ? `To ${plural(backups.recipients.length, "key")}` : "No"],
    ],
  });
  return h(
    Fragment,
    null,
    error &&
      h(
        Notice,
        {
          tone: "bad",
          title: h(
            Fragment,
            null,
            `The last attempt of node ${node} failed `,
            h(Time, { ms: error.at_ms }),
          ),
        },
        h(Text, { value: error.message, max: 1000 }),
      ),
    running > 0 && h(Notice, null, `Node ${node} is streaming ${plural(running, "backup")}.`),
    target
      ? h(
          "div",
          { className: "grid-2" },
          h(Newest, { backups }),
          h(Card, { title: `Schedule of node ${node}` }, schedule),
        )
      : h(Card, null, unscheduled),
  );
}

/** Warns if the responding node has no backup target. */
export function NoBackupsNotice() {
  /** @type {BackupStatus | undefined} */
  const backups = useGet("/v1/backups").data;
  if (!backups || backups.target) return null;
  return h(
    Notice,
    { tone: "warn", title: "There are no scheduled backups" },
    "If all disks are lost, so is all data. ",
    h("a", { href: href("", "cluster", ["backups"]) }, "See how to schedule them"),
    ".",
  );
}

export function Backups() {
  return h(Panel, { of: useGet("/v1/backups"), render });
}
