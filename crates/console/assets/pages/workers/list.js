// The project's workers, their versions, and the demand in their pools.

import {
  Button,
  Card,
  Empty,
  formatCount,
  formatDuration,
  h,
  href,
  PageHeader,
  Panel,
  Table,
  Text,
  useGet,
} from "../../kit.js";
import { Load, runningTasks, shortName, WorkerState, WorkerVersion } from "./cells.js";
import { workersUrl } from "./model.js";
import { Versions } from "./versions.js";

/**
 * @import { Fleet, Pool, Worker } from "./model.js"
 * @typedef {{project: string, query: Record<string, string>}} Props
 */

const PAGE_SIZE = 50;

/** @param {string} label @param {(row: any) => number | undefined} value @returns {import("../../kit.js").Column} */
const count = (label, value) => ({
  label,
  numeric: true,
  sort: value,
  cell: (row) => formatCount(value(row)),
});

/** @param {Props & {workers: Worker[]}} props */
function Workers({ project, query: { application, version }, workers }) {
  const scope = [version && `version ${version}`, application].filter(Boolean).join(" of ");
  const rows = workers.filter(
    (worker) =>
      (!application || worker.application === application) &&
      (!version || worker.version === version),
  );
  const empty = scope
    ? h(Empty, { icon: "search", title: `No worker runs ${scope}` })
    : h(
        Empty,
        { icon: "workers", title: "No workers", command: "bessemer worker shop.tasks" },
        "A worker runs functions inside your application's own environment.",
      );
  return h(
    Card,
    {
      title: scope ? `Workers of ${scope}` : "Workers",
      actions: scope && h(Button, { small: true, href: href(project, "workers") }, "Show all"),
      flush: true,
    },
    h(Table, {
      label: "Workers",
      rows,
      rowKey: (row) => row.name,
      pageSize: PAGE_SIZE,
      empty,
      columns: [
        {
          label: "Worker",
          sort: (row) => row.name,
          cell: ({ name }) =>
            h("a", { href: href(project, "workers", [name]) }, h(Text, { value: shortName(name) })),
        },
        {
          label: "Version",
          sort: (row) => row.version,
          cell: (of) => h(WorkerVersion, { project, of }),
        },
        { label: "State", cell: (of) => h(WorkerState, { of }) },
        { label: "Pools", cell: ({ pools }) => h(Text, { value: pools.join(", ") }) },
        count("Functions", (row) => row.function_count),
        { label: "Processes", cell: (of) => h(Load, { of }) },
        count("Running", runningTasks),
        {
          label: "Last contact",
          numeric: true,
          cell: ({ last_contact_ms: ms }) => `${formatDuration(ms)} ago`,
        },
      ],
    }),
  );
}

/** @param {{pools: Pool[]}} props */
function Pools({ pools }) {
  return h(
    Card,
    {
      title: "Pools",
      description: "Demand is the number of processes that a pool could use now.",
      flush: true,
    },
    h(Table, {
      label: "Pools",
      rows: pools,
      rowKey: (row) => row.name,
      columns: [
        { label: "Pool", sort: (row) => row.name, cell: ({ name }) => h(Text, { value: name }) },
        count("Processes", (row) => row.slots),
        count("Waiting", (row) => row.waiting),
        count("Demand", (row) => row.demand_slots),
      ],
    }),
  );
}

/** @param {Props} props */
export function WorkerList({ project, query }) {
  const fleet = useGet(workersUrl(project));
  /** @param {Fleet} data */
  function render({ workers, pools, versions: all = [] }) {
    const versions = all.filter(
      (one) => !query.application || one.application === query.application,
    );
    return h(
      "div",
      { className: "stack" },
      versions.length > 0 && h(Versions, { project, versions, selected: query.version }),
      h(Workers, { project, query, workers }),
      pools.length > 0 && h(Pools, { pools }),
    );
  }
  return h(
    "div",
    { className: "stack" },
    h(PageHeader, { title: "Workers" }),
    h(Panel, { of: fleet, render }),
  );
}
