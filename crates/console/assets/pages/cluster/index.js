// The Cluster page. Its status comes from the responding node, which needs no quorum for it.

import {
  Badge,
  Card,
  Empty,
  formatCount,
  h,
  href,
  Notice,
  PageHeader,
  Panel,
  plural,
  Stat,
  Tabs,
  useGet,
} from "../../kit.js";
import { Prose } from "../../ui/prose.js";
import { Notifications } from "../project/notifications.js";
import { Backups, NoBackupsNotice } from "./backups.js";
import { Pools, Runners } from "./fleet.js";
import { health } from "./model.js";
import { Nodes } from "./nodes.js";
import { PauseButton, PauseNotice } from "./pause.js";
import { SignIns } from "./sign-ins.js";

/** @typedef {import("./model.js").Status} Status */

const STATUS_EVERY_MS = 2000;
const TABS = [
  { id: "", label: "Nodes", view: Nodes },
  { id: "runners", label: "Runners", view: Runners },
  { id: "pools", label: "Pools", view: Pools },
  { id: "backups", label: "Backups", view: Backups },
  { id: "notifications", label: "Notifications", view: () => h(Notifications, {}) },
  { id: "sign-ins", label: "Sign-ins", view: SignIns },
];

/** @param {{status: Status}} props */
function Verdict({ status }) {
  const { label, tone } = health(status.health);
  const degraded = [status, ...status.groups].some((group) =>
    group.members.some((member) => member.health !== "healthy"),
  );
  return tone === "ok" && degraded
    ? h(Badge, { tone: "warn" }, "Degraded")
    : h(Badge, { tone }, label);
}

/** @param {{status: Status}} props */
function Summary({ status }) {
  const { members, groups, leader } = status;
  const voters = members.filter((member) => member.voter);
  const healthy = members.filter((member) => member.health === "healthy").length;
  const lags = groups.flatMap((group) => group.members.flatMap((member) => member.lag ?? []));
  const programs = new Set(members.flatMap((member) => member.program_version ?? []));
  return h(
    "div",
    { className: "stats" },
    h(Stat, {
      label: "Leader",
      value: leader ? `Node ${leader}` : "None",
      tone: leader ? undefined : "bad",
      hint: `Term ${formatCount(status.term)}${groups.length > 1 ? " of group 0" : ""}`,
    }),
    h(Stat, {
      label: "Healthy nodes",
      value: `${healthy} of ${members.length}`,
      tone: healthy === members.length ? undefined : leader ? "warn" : "bad",
      hint: `A quorum needs ${plural(Math.floor(voters.length / 2) + 1, "voter")}`,
    }),
    h(Stat, {
      label: "Largest lag",
      value: formatCount(lags.length > 0 ? Math.max(...lags) : undefined),
      hint: "Log entries behind the leader",
    }),
    h(Stat, {
      label: "Cluster version",
      value: status.cluster_version,
      hint:
        programs.size > 1
          ? `${programs.size} program versions`
          : programs.size > 0 && `Bessemer ${[...programs][0]}`,
    }),
  );
}

/** @param {{status: Status, tab: string}} props */
function Content({ status, tab }) {
  const view = TABS.find((one) => one.id === tab)?.view;
  const tabs = TABS.map(({ id, label }) => ({
    label,
    href: href("", "cluster", id ? [id] : []),
    current: id === tab,
  }));
  const { tone, cause } = health(status.health);
  // The pause has a notice of its own, with a button.
  const warnings = status.warnings.filter((text) => !text.includes("`bessemer cluster resume"));
  return h(
    "div",
    { className: "stack" },
    tone !== "ok" &&
      h(
        Notice,
        { tone: "bad", role: "alert", title: `This is only what node ${status.me} knows` },
        `${cause} Reachability is current, as seen from this node. Log positions, runners and pools are from its own copy of the state, and may be out of date.`,
      ),
    h(PauseNotice, { status }),
    warnings.map((text) => h(Notice, { key: text, tone: "warn" }, h(Prose, { text }))),
    tab === "" && h(NoBackupsNotice, null),
    h(Summary, { status }),
    h(Tabs, { label: "Cluster", items: tabs }),
    view
      ? h(view, { status })
      : h(Card, null, h(Empty, { icon: "search", title: "The cluster has no such tab" })),
  );
}

/** @param {import("../../kit.js").PageProps} props */
export default function Cluster({ segments: [tab = ""] }) {
  const poll = useGet("/v1/cluster", {}, { everyMs: STATUS_EVERY_MS });
  /** @type {Status | undefined} */
  const status = poll.error ? undefined : poll.data;
  return h(
    "div",
    { className: "stack" },
    h(PageHeader, {
      title: "Cluster",
      badges: status && h(Verdict, { status }),
      description:
        status && [`As seen by node ${status.me}`, status.origin].filter(Boolean).join(" · "),
      actions: status && h(PauseButton, { status }),
    }),
    h(Panel, { of: poll, needs: "operator", render: (data) => h(Content, { status: data, tab }) }),
  );
}
