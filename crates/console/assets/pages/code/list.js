// The list of code packages.

import {
  Badge,
  Button,
  Card,
  Empty,
  errorMessage,
  formatCount,
  h,
  Notice,
  openDialog,
  PageHeader,
  Pager,
  Panel,
  path,
  SearchBox,
  Segmented,
  setQuery,
  Table,
  Time,
  useSession,
} from "../../kit.js";
import { useListing } from "../../lib/listing.js";
import { RunDialog } from "../tasks/actions.js";
import { CodeLink } from "../tasks/common.js";
import { Starts } from "./settings.js";
import { statsColumns, useCodeStats } from "./stats.js";
import { UploadDialog } from "./upload.js";

/** @typedef {import("./settings.js").Code} Code */

const PERIODS = [
  { value: "hour", label: "Last hour", days: 0 },
  { value: "today", label: "Today", days: 1 },
  { value: "", label: "7 days", days: 7 },
  { value: "30d", label: "30 days", days: 30 },
];

/** @param {number} value */
const count = (value) => h("span", { className: value ? undefined : "muted" }, formatCount(value));

/**
 * @param {{project: string, listing: import("../../lib/listing.js").Listing,
 *   stats: import("./stats.js").CodeStats}} props
 */
function CodeTable({ project, listing, stats }) {
  const { can } = useSession();
  /** @param {Code} code */
  const title = (code) =>
    h(
      "div",
      null,
      h(
        "div",
        { className: "row" },
        h(CodeLink, { project, name: code.name }),
        code.paused && h(Badge, { tone: "warn" }, "Paused"),
      ),
      h(
        "div",
        { className: "muted small code-starts" },
        `Revision ${code.revision} · `,
        h(Starts, { of: code }),
      ),
    );
  /** @param {Code} code */
  const run = ({ name }) => {
    const onClick = () => openDialog((onClose) => h(RunDialog, { project, code: name, onClose }));
    return (
      can("member", "invoke", name) && h(Button, { small: true, icon: "play", onClick }, "Run")
    );
  };
  return h(Table, {
    label: "Functions",
    ...listing,
    rowKey: (code) => code.name,
    empty: h(
      Empty,
      { icon: "code", title: "No functions", command: "bessemer code upload hello hello.py" },
      "A function is what a task runs. Start a worker, deploy, or upload a script, a zip or an image.",
    ),
    columns: [
      { label: "Name", wide: true, sort: (row) => row.name, cell: title },
      ...statsColumns(project, stats),
      {
        label: "Waiting",
        sort: (row) => row.waiting,
        numeric: true,
        cell: (code) => count(code.waiting),
      },
      {
        label: "Running",
        sort: (row) => row.running,
        numeric: true,
        cell: (code) => count(code.running),
      },
      {
        label: "Changed",
        sort: (row) => row.changed_at_ms,
        cell: (code) => h(Time, { ms: code.changed_at_ms }),
      },
      can("member", "invoke") && { label: "Actions", actions: true, cell: run },
    ],
  });
}

/** @param {{project: string, query: Record<string, string>}} props */
export function CodeList({ project, query: { sort, name = "", period } }) {
  const { value, days } = PERIODS.find((one) => one.value === period) ?? PERIODS[2];
  const stats = useCodeStats(project, days);
  const { can } = useSession();
  const list = useListing(path`/v1/projects/${project}/codes`, "codes", { whole: Boolean(name) });
  /** @param {Code} code */
  const matches = (code) => code.name.toLowerCase().includes(name.toLowerCase());
  const onClick = () => openDialog((onClose) => h(UploadDialog, { project, onClose }));
  return h(
    "div",
    { className: "stack" },
    h(PageHeader, {
      title: "Functions",
      description:
        "Failures are counted after all automatic retries. Wait and run time are means. Days are in UTC.",
      actions:
        can("member", "deploy") &&
        h(Button, { kind: "primary", icon: "upload", onClick }, "Upload code"),
    }),
    h(
      "div",
      { className: "toolbar" },
      h(SearchBox, { label: "Filter by name", param: "name" }),
      h(Segmented, {
        label: "Period",
        value,
        options: PERIODS,
        onChange: (period) => setQuery({ period }),
      }),
    ),
    stats.error &&
      !list.error &&
      h(Notice, { tone: "warn", title: "No figures for this period" }, errorMessage(stats.error)),
    h(
      Card,
      { flush: true },
      h(Panel, {
        of: list,
        render: (all) => {
          const listing = { ...all, rows: all.rows.filter(matches) };
          if (name && listing.rows.length === 0) {
            const limit = all.partial && `Only the first ${all.rows.length} were examined.`;
            return h(Empty, { icon: "search", title: "No function matches" }, limit);
          }
          return [
            h(CodeTable, { key: "table", project, listing, stats }),
            !sort && !name && h(Pager, { key: "pager", next: listing.next }),
          ];
        },
      }),
    ),
  );
}
