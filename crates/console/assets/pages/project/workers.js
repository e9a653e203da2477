// The project's workers, and the demand in their pools.

import {
  Badge,
  Card,
  Empty,
  formatCount,
  formatDuration,
  h,
  Panel,
  path,
  Table,
  Text,
  useGet,
} from "../../kit.js";
import { STATES } from "../cluster/fleet.js";

/** @typedef {import("../../kit.js").Column} Column */

/** @param {string} label @param {string} field @returns {Column} */
const count = (label, field) => ({
  label,
  numeric: true,
  sort: (row) => row[field],
  cell: (row) => formatCount(row[field]),
});

/** @param {string} label @returns {Column} */
const named = (label) => ({
  label,
  sort: (row) => row.name,
  cell: ({ name }) => h(Text, { value: name }),
});

/** @type {Column[]} */
const WORKERS = [
  named("Worker"),
  {
    label: "State",
    cell: ({ state }) => h(Badge, { tone: STATES[state]?.[1] }, STATES[state]?.[0] ?? state),
  },
  { label: "Pools", cell: ({ pools }) => h(Text, { value: pools.join(", ") }) },
  count("Processes", "slots"),
  count("Running", "used"),
  {
    label: "Last contact",
    numeric: true,
    cell: ({ last_contact_ms: ms }) => `${formatDuration(ms)} ago`,
  },
];
const POOLS = [
  named("Pool"),
  count("Processes", "slots"),
  count("Waiting", "waiting"),
  count("Demand", "demand_slots"),
];

/** @param {{project: string}} props */
export function Workers({ project }) {
  const list = useGet(path`/v1/projects/${project}/workers`);
  const empty = h(
    Empty,
    { icon: "cluster", title: "No workers", command: "bessemer worker shop.tasks" },
    "A worker runs functions inside your application's own environment.",
  );
  /** @param {string} label @param {string} field @param {Column[]} columns */
  const card = (label, field, columns) =>
    h(
      Card,
      { title: label, flush: true },
      h(Panel, {
        of: list,
        render: (data) =>
          h(Table, { label, rows: data[field], rowKey: (row) => row.name, columns, empty }),
      }),
    );
  return h(
    "div",
    { className: "stack" },
    card("Workers", "workers", WORKERS),
    list.data?.pools.length > 0 && card("Pools", "pools", POOLS),
  );
}
