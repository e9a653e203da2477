// The API's cluster status, and what its values mean.

/**
 * @typedef {object} Member
 * @property {number} node
 * @property {string} http_address
 * @property {string} peer_address
 * @property {boolean} voter
 * @property {string} health
 * @property {number} [last_contact_ms]
 * @property {number} [lag]
 * @property {string} [program_version]
 * @property {number} [cluster_version_min]
 * @property {number} [cluster_version_max]
 * @property {number} [disk_free_bytes]
 * @property {number} [disk_total_bytes]
 * @property {boolean} [disk_low]
 *
 * @typedef {object} Group
 * @property {number} group
 * @property {number} [leader]
 * @property {number} term
 * @property {number} committed
 * @property {number} cluster_version
 * @property {string} health
 * @property {Member[]} members
 *
 * @typedef {object} Status
 * @property {number} me
 * @property {number} [leader]
 * @property {number} term
 * @property {string} health
 * @property {number} cluster_version
 * @property {Member[]} members
 * @property {Group[]} groups
 * @property {string[]} warnings
 * @property {string} [origin]
 * @property {boolean} tasks_paused
 * @property {boolean} pushes_paused
 */

/** @type {Record<string, {label: string, tone: string, cause?: string} | undefined>} */
const HEALTH = {
  healthy: { label: "Healthy", tone: "ok" },
  no_leader: {
    label: "No leader",
    tone: "bad",
    cause:
      "It has no contact with a leader. The cluster has lost its quorum, or this node is partitioned from it.",
  },
  no_quorum: {
    label: "No quorum",
    tone: "bad",
    cause: "Its leader cannot confirm a quorum, so no change can be applied.",
  },
  not_replicating: {
    label: "Not replicating",
    tone: "bad",
    cause: "Committed changes do not reach it.",
  },
  catching_up: {
    label: "Catching up",
    tone: "warn",
    cause: "It is still receiving the cluster's state.",
  },
  unreachable: { label: "Unreachable", tone: "bad" },
};

/** @param {string | undefined} value */
export const health = (value) => ({
  label: "Unknown",
  tone: "neutral",
  cause: "",
  ...HEALTH[value ?? ""],
});

/** Whether the responding node can read current data and apply changes. @param {Status} status */
export const serves = (status) => status.health === "healthy";
