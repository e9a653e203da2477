// The list of code packages.

import {
  Badge,
  Button,
  Card,
  Empty,
  formatCount,
  formatPercent,
  h,
  openDialog,
  PageHeader,
  Pager,
  Panel,
  path,
  Table,
  Time,
  useGet,
  useSession,
} from "../../kit.js";
import { useListing } from "../../lib/listing.js";
import { RunDialog } from "../tasks/actions.js";
import { CodeLink } from "../tasks/common.js";
import { Starts } from "./settings.js";
import { UploadDialog } from "./upload.js";

/** @typedef {import("./settings.js").Code} Code */

const USAGE_DAYS = 7;
const DAY_MS = 86_400_000;

/** @param {number} value */
const count = (value) => h("span", { className: value ? undefined : "muted" }, formatCount(value));

/** The success rate of each code package, if one response holds all recent usage. @param {string} project */
function useSuccessRate(project) {
  const from = new Date(Date.now() - (USAGE_DAYS - 1) * DAY_MS).toISOString().slice(0, 10);
  const url = path`/v1/projects/${project}/usage`;
  const { data, error } = useGet(url, { from, per_page: 1000 }, { everyMs: 30_000 });
  if (error || data?.next) return undefined;
  /** @type {{code: string, complete: number, error: number, timed_out: number}[]} */
  const days = data?.days ?? [];
  /** @param {Code} code */
  return ({ name }) => {
    let [complete, failed] = [0, 0];
    for (const day of days.filter(({ code }) => code === name)) {
      complete += day.complete;
      failed += day.error + day.timed_out;
    }
    const rate = complete / (complete + failed);
    const className = Number.isNaN(rate) ? "muted" : rate < 0.9 ? "text-bad" : undefined;
    return h("span", { className }, formatPercent(rate));
  };
}

/** @param {{project: string, listing: import("../../lib/listing.js").Listing}} props */
function CodeTable({ project, listing }) {
  const { can } = useSession();
  const successRate = useSuccessRate(project);
  /** @param {Code} code */
  const title = ({ name, paused }) =>
    h(
      "div",
      { className: "row" },
      h(CodeLink, { project, name }),
      paused && h(Badge, { tone: "warn" }, "Paused"),
    );
  /** @param {Code} code */
  const run = ({ name }) => {
    const onClick = () => openDialog((onClose) => h(RunDialog, { project, code: name, onClose }));
    return (
      can("member", "invoke", name) && h(Button, { small: true, icon: "play", onClick }, "Run")
    );
  };
  return h(Table, {
    label: "Code packages",
    ...listing,
    rowKey: (code) => code.name,
    empty: h(
      Empty,
      { icon: "code", title: "No code packages", command: "bessemer code upload hello hello.py" },
      "A code package is the program that tasks run: a script, a zip or a container image.",
    ),
    columns: [
      { label: "Name", sort: (row) => row.name, cell: title },
      { label: "Command", wide: true, cell: (code) => h(Starts, { of: code }) },
      { label: "Revision", numeric: true, cell: (code) => code.revision },
      successRate && { label: `Success, ${USAGE_DAYS} days`, numeric: true, cell: successRate },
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
export function CodeList({ project, query: { sort } }) {
  const { can } = useSession();
  const list = useListing(path`/v1/projects/${project}/codes`, "codes");
  const onClick = () => openDialog((onClose) => h(UploadDialog, { project, onClose }));
  return h(
    "div",
    { className: "stack" },
    h(PageHeader, {
      title: "Code",
      actions:
        can("member", "deploy") &&
        h(Button, { kind: "primary", icon: "upload", onClick }, "Upload code"),
    }),
    h(
      Card,
      { flush: true },
      h(Panel, {
        of: list,
        render: (listing) => [
          h(CodeTable, { key: "table", project, listing }),
          !sort && h(Pager, { key: "pager", next: listing.next }),
        ],
      }),
    ),
  );
}
