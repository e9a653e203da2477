// A project's audit log, newest first.

import {
  Badge,
  Card,
  Empty,
  Fragment,
  h,
  Pager,
  Panel,
  path,
  Table,
  Text,
  Time,
  timeZone,
  useGet,
  useQuery,
} from "../../kit.js";

const PAGE_SIZE = 50;

/** @param {string} main @param {string} note @param {boolean} [mono] */
const withNote = (main, note, mono) =>
  h(
    Fragment,
    null,
    main && h(Text, { value: main, max: 255 }),
    note && h("div", { className: "project-note" }, h(Text, { value: note, max: 1024, mono })),
  );

/** @type {import("../../kit.js").Column[]} */
const COLUMNS = [
  { label: "Action", cell: ({ action }) => h("span", { className: "mono nowrap" }, action) },
  { label: "Target", wide: true, cell: ({ target, detail }) => withNote(target, detail, true) },
  {
    label: "Actor",
    cell: ({ actor, actor_name: name, address }) =>
      withNote(name || actor, [name && actor, address].filter(Boolean).join(" · ")),
  },
  {
    label: "Result",
    cell: ({ result }) =>
      result === "ok" ? h(Badge, { tone: "ok" }, "OK") : h(Badge, { tone: "bad" }, result),
  },
  {
    label: "Time",
    cell: (record) =>
      h("span", { className: "nowrap small" }, h(Time, { ms: record.at_ms, absolute: true })),
  },
];

/** @param {{project: string}} props */
export function Audit({ project }) {
  const list = useGet(path`/v1/projects/${project}/audit`, {
    previous: useQuery().previous,
    per_page: PAGE_SIZE,
  });
  const empty = h(Empty, { icon: "clock", title: "No records", command: "bessemer audit list" });
  return h(
    Card,
    {
      title: "Audit log",
      description: `Changes to the project's setup, and failed attempts. Times are in ${timeZone()}.`,
      flush: true,
    },
    h(Panel, {
      of: list,
      needs: "owner",
      render: ({ records }) =>
        h(Table, {
          label: "Audit log",
          rows: records,
          rowKey: (record) => record.id,
          columns: COLUMNS,
          empty,
        }),
    }),
    h(Pager, { next: list.data?.next }),
  );
}
