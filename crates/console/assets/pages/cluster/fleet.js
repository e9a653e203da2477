// Runners and their pools.

import {
  act,
  api,
  Badge,
  Button,
  Card,
  Confirm,
  Empty,
  formatBytes,
  formatCount,
  formatDuration,
  formatPercent,
  h,
  Meter,
  openDialog,
  Panel,
  path,
  plural,
  SearchBox,
  Table,
  Text,
  toast,
  useGet,
  useQuery,
} from "../../kit.js";
import { serves } from "./model.js";

/**
 * @typedef {import("./model.js").Status} Status
 * @typedef {{name: string, state: string, pools: string[], slots: number, used: number,
 *   drained: boolean, program_version?: string, last_contact_ms?: number, memory_mib?: number,
 *   memory_used_mib?: number, cpus?: number, cpus_used?: number, volumes?: string[],
 *   devices?: Record<string, number>, devices_used?: Record<string, number>}} Runner
 * @typedef {{name: string, runners: number, slots: number, used: number, waiting: number,
 *   reserved: Record<string, number>, start_within_ms?: number, punctual: number, late: number,
 *   memory_mib?: number, disk_mib?: number, project_only?: string}} Pool
 */

const PAGE_SIZE = 100;
const MIB = 2 ** 20;
const RUNNER_COMMAND = "bessemer runner --nodes URL --token-file token --dir data";

/** Label and tone by runner state. @type {Record<string, [string, string] | undefined>} */
export const STATES = {
  active: ["Active", "ok"],
  draining: ["Draining", "warn"],
  drained: ["Drained", "neutral"],
  unavailable: ["Unavailable", "warn"],
  stopped: ["Stopped", "neutral"],
  lost: ["Lost", "bad"],
};

/** Without a leader, the node's own state is all there is. @param {string} url @param {Status} status */
const useFleet = (url, status) => useGet(url, { stale: !serves(status) });

/** @param {{of: {name: string, used: number, slots: number}}} props */
function Slots({ of: { name, used, slots } }) {
  return h(
    "div",
    { className: "cluster-gauge" },
    `${formatCount(used)} of ${formatCount(slots)} in use`,
    h(Meter, { label: `Slots in use of ${name}`, value: used, max: slots, tone: "info" }),
  );
}

/** @param {Runner} runner @param {Runner[]} runners */
function confirmDrain({ name, used, slots, pools }, runners) {
  const others = runners.filter((other) => other.name !== name && other.state === "active");
  const unserved = pools.filter((pool) => !others.some((other) => other.pools.includes(pool)));
  async function onConfirm() {
    await api.post(path`/v1/runners/${name}/drain`, {});
    toast(`Runner ${name} gets no new tasks.`);
  }
  openDialog((onClose) =>
    h(
      Confirm,
      { title: `Drain runner ${name}?`, confirm: "Drain runner", onConfirm, onClose },
      h(
        "p",
        null,
        `It has ${plural(used, "running task")}, which can finish. Its ${plural(slots, "slot")} will get no new tasks until you undrain it.`,
      ),
      unserved.length > 0 &&
        h(
          "p",
          { className: "text-warn" },
          "No other active runner serves ",
          h(Text, { value: unserved.join(", ") }),
          ", so tasks there will wait.",
        ),
    ),
  );
}

/** @param {{status: Status}} props */
export function Runners({ status }) {
  const { search = "" } = useQuery();
  const list = useFleet("/v1/runners", status);
  /** @type {Runner[]} */
  const runners = list.data?.runners ?? [];
  const matching = runners.filter(({ name, pools }) =>
    [name, ...pools].some((text) => text.includes(search)),
  );
  /** @param {Runner} runner */
  const undrain = ({ name }) =>
    act(() => api.post(path`/v1/runners/${name}/undrain`, {}), `Runner ${name} takes tasks again.`);
  /** @param {Runner} runner */
  const action = (runner) =>
    h(
      Button,
      {
        small: true,
        onClick: () => (runner.drained ? undrain(runner) : confirmDrain(runner, runners)),
      },
      runner.drained ? "Undrain" : "Drain",
    );
  /** @type {(import("../../kit.js").Column | false)[]} */
  const columns = [
    { label: "Runner", sort: (row) => row.name, cell: ({ name }) => h(Text, { value: name }) },
    {
      label: "State",
      sort: (row) => row.state,
      cell: ({ state }) => h(Badge, { tone: STATES[state]?.[1] }, STATES[state]?.[0] ?? state),
    },
    { label: "Pools", cell: ({ pools }) => h(Text, { value: pools.join(", ") }) },
    {
      label: "Slots",
      sort: (row) => row.used,
      wide: true,
      cell: (runner) => h(Slots, { of: runner }),
    },
    runners.some((runner) => runner.memory_used_mib) && {
      label: "Declared memory",
      numeric: true,
      cell: ({ memory_mib: total, memory_used_mib: used = 0 }) =>
        total && `${formatBytes(used * MIB)} of ${formatBytes(total * MIB)}`,
    },
    runners.some((runner) => runner.cpus_used) && {
      label: "Requested cores",
      numeric: true,
      cell: ({ cpus, cpus_used: used = 0 }) => cpus && `${used} of ${cpus}`,
    },
    runners.some((runner) => runner.devices) && {
      label: "Devices in use",
      cell: ({ devices = {}, devices_used: used = {} }) => {
        const counts = new Map(Object.entries(used));
        const all = Object.entries(devices);
        return all
          .map(([name, total]) => `${counts.get(name) ?? 0} of ${total} ${name}`)
          .join(", ");
      },
    },
    runners.some((runner) => runner.volumes) && {
      label: "Volumes",
      cell: (runner) => runner.volumes?.join(", "),
    },
    {
      label: "Version",
      sort: (row) => row.program_version,
      cell: (runner) => h(Text, { value: runner.program_version ?? "Unknown" }),
    },
    {
      label: "Last contact",
      sort: (row) => row.last_contact_ms,
      numeric: true,
      cell: ({ last_contact_ms: ms }) =>
        ms === undefined ? "Unknown" : `${formatDuration(ms)} ago`,
    },
    serves(status) && { label: "Actions", actions: true, cell: action },
  ];
  const empty =
    runners.length > 0
      ? h(Empty, { icon: "search", title: "No runner matches" })
      : h(
          Empty,
          { icon: "cluster", title: "No runners", command: RUNNER_COMMAND },
          "Tasks wait until a runner joins.",
        );
  const running = runners.reduce((sum, runner) => sum + runner.used, 0);
  return h(
    Card,
    { flush: true },
    h(
      "div",
      { className: "toolbar spread" },
      h(SearchBox, { label: "Runner or pool", param: "search" }),
      list.data &&
        !list.error &&
        h(
          "span",
          { className: "muted small" },
          `${plural(runners.length, "runner")}, ${plural(running, "running task")}`,
        ),
    ),
    h(Panel, {
      of: list,
      render: () =>
        h(Table, {
          label: "Runners",
          rows: matching,
          pageSize: PAGE_SIZE,
          rowKey: (runner) => runner.name,
          columns,
          empty,
        }),
    }),
  );
}

/** @param {Pool} pool */
function target({ start_within_ms: ms, punctual, late }) {
  if (ms === undefined) return undefined;
  const met = punctual + late > 0 ? `, met by ${formatPercent(punctual / (punctual + late))}` : "";
  return `Start within ${formatDuration(ms)}${met}`;
}

/** @param {Pool} pool */
function settings(pool) {
  const reserved = Object.entries(pool.reserved).map(
    ([project, slots]) => `${formatCount(slots)} for ${project}`,
  );
  const lines = [
    pool.project_only && `Only for project ${pool.project_only}`,
    target(pool),
    pool.memory_mib && `${formatBytes(pool.memory_mib * MIB)} of memory per task`,
    pool.disk_mib && `${formatBytes(pool.disk_mib * MIB)} of disk per task`,
    reserved.length > 0 && `Reserved: ${reserved.join(", ")}`,
  ].filter((line) => typeof line === "string");
  if (lines.length === 0) return h("span", { className: "muted" }, "Defaults");
  return lines.map((value) => h("div", { key: value }, h(Text, { value })));
}

/** @type {import("../../kit.js").Column[]} */
const POOL_COLUMNS = [
  { label: "Pool", sort: (row) => row.name, cell: ({ name }) => h(Text, { value: name }) },
  {
    label: "Runners",
    sort: (row) => row.runners,
    numeric: true,
    cell: ({ runners, demand_slots: demand }) =>
      runners > 0 || demand === 0 ? formatCount(runners) : h(Badge, { tone: "warn" }, "None"),
  },
  {
    label: "Waiting tasks",
    sort: (row) => row.waiting,
    numeric: true,
    cell: ({ waiting }) => formatCount(waiting),
  },
  {
    label: "Slots needed",
    sort: (row) => row.demand_slots,
    numeric: true,
    cell: (pool) => formatCount(pool.demand_slots),
  },
  { label: "Slots", wide: true, cell: (pool) => h(Slots, { of: pool }) },
  { label: "Settings", wide: true, cell: settings },
];

/** @param {{status: Status}} props */
export function Pools({ status }) {
  const empty = h(
    Empty,
    { icon: "cluster", title: "No pools", command: `${RUNNER_COMMAND} --pools gpu` },
    "A pool exists while it has runners, settings or waiting tasks.",
  );
  return h(
    Card,
    { flush: true },
    h(Panel, {
      of: useFleet("/v1/pools", status),
      render: ({ pools }) =>
        h(Table, {
          label: "Pools",
          rows: pools,
          rowKey: (pool) => pool.name,
          columns: POOL_COLUMNS,
          empty,
        }),
    }),
  );
}
