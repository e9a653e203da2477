// The source addresses of a project's connections, and its destination rules.

import {
  Badge,
  Card,
  CopyButton,
  Empty,
  Fragment,
  h,
  Notice,
  Panel,
  path,
  plural,
  Table,
  Text,
  Time,
  useGet,
} from "../../kit.js";

/**
 * @typedef {{time?: number, result: string, seen?: string}} Verification
 * @typedef {{address: string, state: string, holders: string[], standbys: string[], detail: string,
 *   verification?: Verification}} Address
 * @typedef {{action: string, network: string, protocol?: string, first_port?: number, last_port?: number}} Rule
 * @typedef {{name: string, address?: string, holder?: string, problem: string,
 *   denied_connections: number}} Worker
 * @typedef {{addresses: Address[], source: string, set?: string, rules: Rule[], default_action: string,
 *   denied_connections: number, workers: Worker[]}} ProjectEgress
 */

/** Label and tone by address state. @type {Record<string, [string, string] | undefined>} */
const STATES = {
  ready: ["Ready", "ok"],
  claiming: ["Claiming", "info"],
  mismatch: ["Mismatch", "bad"],
  failed: ["Failed", "bad"],
  unheld: ["No runner", "warn"],
};

/** @param {Address} address */
function verification({ verification: check }) {
  if (!check?.time) return h("span", { className: "muted" }, "Not yet");
  const results = /** @type {Record<string, string>} */ ({
    match: "Matched",
    mismatch: `Seen as ${check.seen}`,
  });
  return h(
    "span",
    null,
    `${results[check.result] ?? "Inconclusive"}, `,
    h(Time, { ms: check.time }),
  );
}

/** @param {string[]} runners */
const names = (runners) =>
  runners.length > 0
    ? h(Text, { value: runners.join(", ") })
    : h("span", { className: "muted" }, "None");

/** @type {import("../../kit.js").Column[]} */
const ADDRESS_COLUMNS = [
  { label: "Address", cell: ({ address }) => h("span", { className: "mono" }, address) },
  {
    label: "State",
    cell: ({ state }) => h(Badge, { tone: STATES[state]?.[1] }, STATES[state]?.[0] ?? state),
  },
  { label: "Runner", cell: ({ holders }) => names(holders) },
  { label: "Standby", cell: ({ standbys }) => names(standbys) },
  { label: "Verified", cell: verification },
  {
    label: "Detail",
    wide: true,
    cell: ({ detail }) => detail && h(Text, { value: detail, max: 400 }),
  },
];

/** @type {import("../../kit.js").Column[]} */
const WORKER_COLUMNS = [
  { label: "Worker", cell: ({ name }) => h(Text, { value: name }) },
  { label: "Address", cell: ({ address }) => address && h("span", { className: "mono" }, address) },
  { label: "Tunnel to", cell: ({ holder }) => names(holder ? [holder] : []) },
  { label: "Denied", cell: ({ denied_connections: denied }) => plural(denied, "connection") },
  {
    label: "Problem",
    wide: true,
    cell: ({ problem }) => problem && h(Text, { value: problem, max: 400 }),
  },
];

/** @param {Rule} rule */
function ports({ first_port: first, last_port: last = first }) {
  if (first === undefined) return "All";
  return first === last ? String(first) : `${first}–${last}`;
}

/** @type {import("../../kit.js").Column[]} */
const RULE_COLUMNS = [
  {
    label: "Destination",
    cell: ({ network }) =>
      network ? h("span", { className: "mono" }, network) : "Everything else",
  },
  {
    label: "Protocol",
    cell: (rule) => rule.protocol?.toUpperCase() ?? (rule.first_port ? "TCP and UDP" : "All"),
  },
  { label: "Ports", cell: ports },
  {
    label: "Action",
    cell: ({ action }) =>
      action === "deny" ? h(Badge, { tone: "bad" }, "Deny") : h(Badge, { tone: "ok" }, "Allow"),
  },
];

/** @param {{egress: ProjectEgress}} props */
function Addresses({ egress: { addresses, source, set } }) {
  const list = addresses.map(({ address }) => address);
  const command = "bessemer egress assign 203.0.113.7";
  const empty = h(
    Empty,
    { icon: "link", title: "No egress addresses", command },
    source === "host" && "Connections come from whichever machine runs a task. ",
    "An operator can assign fixed addresses.",
  );
  const owner = set
    ? h(Fragment, null, "Shared with other projects as the set ", h(Text, { value: set }), ".")
    : "Used only by this project.";
  return h(
    Fragment,
    null,
    source !== "host" &&
      !addresses.some(({ state }) => state === "ready") &&
      h(
        Notice,
        { tone: "warn", title: "No address is ready" },
        "The project's tasks wait until a runner holds one.",
      ),
    list.length > 0 &&
      h(
        Card,
        {
          title: "Allowlist",
          description:
            "Allow all of these in the destination's firewall. They change only on an operator's command.",
        },
        h(
          "div",
          { className: "project-copy" },
          h("code", null, list.join("\n")),
          h(CopyButton, { text: list.join("\n"), label: "Copy allowlist" }),
        ),
      ),
    h(
      Card,
      { title: "Addresses", description: list.length > 0 && owner, flush: true },
      h(Table, {
        label: "Egress addresses",
        rows: addresses,
        rowKey: (one) => one.address,
        columns: ADDRESS_COLUMNS,
        empty,
      }),
    ),
  );
}

/** @param {{egress: ProjectEgress}} props */
function Workers({ egress: { workers } }) {
  if (workers.length === 0) return null;
  return h(
    Card,
    { title: "Workers", description: "A worker with a problem starts no tasks.", flush: true },
    h(Table, {
      label: "Egress of workers",
      rows: workers,
      rowKey: (one) => one.name,
      columns: WORKER_COLUMNS,
    }),
  );
}

/** @param {{egress: ProjectEgress}} props */
function Rules({ egress: { rules, default_action: action, denied_connections: denied } }) {
  const restricted = rules.length > 0 || action === "deny";
  const empty = h(
    Empty,
    { icon: "link", title: "No destination rules", command: "bessemer egress rules set --help" },
    "An operator can restrict where this project's tasks may connect.",
  );
  return h(
    Card,
    {
      title: "Destination rules",
      description:
        restricted &&
        `The first match decides. ${plural(denied, "connection")} denied since the runners and workers started.`,
      flush: true,
    },
    h(Table, {
      label: "Destination rules",
      rows: restricted ? [...rules, { action }] : [],
      columns: RULE_COLUMNS,
      empty,
    }),
  );
}

/** @param {{project: string}} props */
export function Egress({ project }) {
  return h(Panel, {
    of: useGet(path`/v1/projects/${project}/egress`),
    render: (egress) =>
      h(Fragment, null, h(Addresses, { egress }), h(Workers, { egress }), h(Rules, { egress })),
  });
}
