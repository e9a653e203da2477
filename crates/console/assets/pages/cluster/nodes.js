// The members of the cluster and its Raft groups.

import {
  api,
  Badge,
  Button,
  Card,
  Confirm,
  Fragment,
  formatBytes,
  formatCount,
  formatDuration,
  formatPercent,
  h,
  Meter,
  openDialog,
  plural,
  Table,
  Text,
  toast,
} from "../../kit.js";
import { health, serves } from "./model.js";

/**
 * @typedef {import("./model.js").Member} Member
 * @typedef {import("./model.js").Status} Status
 * @typedef {Member & {leads: number}} Row A member over all groups, with the number that it leads.
 */

const TRANSFER_TIMEOUT_MS = 60_000;

/** @param {Status} status @returns {Row[]} */
function rows({ members, groups }) {
  return members.map((member) => {
    const views = groups.flatMap((group) =>
      group.members.filter(({ node }) => node === member.node),
    );
    const lags = views.flatMap((view) => view.lag ?? []);
    return {
      ...member,
      health: views.find((view) => view.health !== "healthy")?.health ?? member.health,
      lag: lags.length > 0 ? Math.max(...lags) : undefined,
      leads: groups.filter((group) => group.leader === member.node).length,
    };
  });
}

/** @param {{value: string}} props */
function Health({ value }) {
  const { label, tone } = health(value);
  return h(Badge, { tone }, label);
}

/** @param {import("../../kit.js").Node} main @param {import("../../kit.js").Node} note */
const withNote = (main, note) =>
  h("div", null, main, note && h("div", { className: "cluster-note" }, note));

/** @param {{member: Member}} props */
function Disk({ member: { node, disk_free_bytes: free, disk_total_bytes: total, disk_low: low } }) {
  if (free === undefined || !total) return h("span", { className: "muted" }, "Unknown");
  return h(
    "div",
    { className: "cluster-gauge" },
    h(
      "span",
      { className: low ? "text-bad" : undefined },
      `${formatPercent(1 - free / total)} used, ${low ? "only " : ""}${formatBytes(free)} free`,
    ),
    h(Meter, {
      label: `Disk use of node ${node}`,
      value: total - free,
      max: total,
      tone: low ? "bad" : undefined,
    }),
  );
}

/** @param {Row} member @param {Status} status */
function confirmTransfer({ node, lag }, { leader, groups }) {
  async function onConfirm() {
    await api.post("/v1/cluster/transfer", { node }, { timeoutMs: TRANSFER_TIMEOUT_MS });
    toast(`Node ${node} is the leader.`);
  }
  openDialog((onClose) =>
    h(
      Confirm,
      {
        title: `Make node ${node} the leader?`,
        confirm: "Transfer leadership",
        onConfirm,
        onClose,
      },
      `This moves the leadership from node ${leader} to node ${node}, which is ${plural(lag ?? 0, "entry", "entries")} behind. Requests wait briefly during the handover.`,
      groups.length > 1 && " It applies to Raft group 0; the other groups balance themselves.",
    ),
  );
}

/** @type {import("../../kit.js").Column[]} */
const GROUP_COLUMNS = [
  { label: "Group", cell: ({ group }) => `Group ${group}` },
  { label: "Leader", cell: ({ leader }) => (leader ? `Node ${leader}` : "None") },
  { label: "Health on this node", cell: (group) => h(Health, { value: group.health }) },
  { label: "Term", numeric: true, cell: ({ term }) => formatCount(term) },
  { label: "Committed index", numeric: true, cell: ({ committed }) => formatCount(committed) },
  { label: "Cluster version", numeric: true, cell: (group) => group.cluster_version },
];

/** @param {{status: Status}} props */
export function Nodes({ status }) {
  const groups = status.groups.length;
  /** @param {Row} row */
  function role({ leads, voter }) {
    if (leads === 0) return voter ? "Voter" : "Learner";
    return h(Badge, { tone: "info" }, leads === groups ? "Leader" : `Leads ${leads} of ${groups}`);
  }
  /** @param {Row} row */
  function contact({ node, health: state, last_contact_ms: ms }) {
    if (state === "healthy" || node === status.me) return undefined;
    return ms === undefined ? "Never responded" : `Responded ${formatDuration(ms)} ago`;
  }
  /** @param {Row} row */
  const transfer = (row) =>
    row.voter &&
    row.health === "healthy" &&
    row.node !== status.leader &&
    h(Button, { small: true, onClick: () => confirmTransfer(row, status) }, "Make leader");
  /** @type {(import("../../kit.js").Column | false)[]} */
  const columns = [
    {
      label: "Node",
      cell: (row) =>
        withNote(
          `Node ${row.node}${row.node === status.me ? " (this node)" : ""}`,
          h(Text, { value: row.http_address }),
        ),
    },
    { label: "Role", cell: role },
    { label: "Health", cell: (row) => withNote(h(Health, { value: row.health }), contact(row)) },
    { label: "Lag", numeric: true, cell: (row) => formatCount(row.lag) },
    { label: "Disk", wide: true, cell: (member) => h(Disk, { member }) },
    {
      label: "Version",
      cell: (row) =>
        withNote(
          h(Text, { value: row.program_version ?? "Unknown" }),
          row.cluster_version_max &&
            `Cluster versions ${row.cluster_version_min}–${row.cluster_version_max}`,
        ),
    },
    serves(status) && { label: "Actions", actions: true, cell: transfer },
  ];
  return h(
    Fragment,
    null,
    h(
      Card,
      { flush: true, className: "cluster-nodes" },
      h(Table, { label: "Nodes", rows: rows(status), rowKey: (row) => row.node, columns }),
    ),
    h(
      Card,
      {
        title: "Raft groups",
        description: "Each project belongs to one group, and every node holds all groups.",
        flush: true,
      },
      h(Table, {
        label: "Raft groups",
        rows: status.groups,
        rowKey: (group) => group.group,
        columns: GROUP_COLUMNS,
      }),
    ),
  );
}
