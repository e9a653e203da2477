// The results of the search box. A section says that nothing matches only after a complete search.

import {
  Badge,
  Button,
  Card,
  Empty,
  Fragment,
  h,
  href,
  PageHeader,
  Panel,
  Table,
  Text,
  Time,
  useSession,
  useState,
} from "../../kit.js";
import { ScanStatus, useScan } from "../../lib/scan.js";
import { submissions } from "../../shell/find.js";
import { PreviewLink, StateBadge } from "../queues/messages.js";
import { STATES, TaskTable } from "../tasks/common.js";
import { advance, idsAndNames, messages, tasks } from "./steps.js";

const TEXT_BYTES_MAX = 256;

/**
 * @param {{title: string, noun: string, none: string, steps: import("./steps.js").Step[],
 *   table: (rows: any[]) => import("../../kit.js").Node}} props
 */
function Section({ title, noun, none, steps, table }) {
  // Where this page of matches starts, and those before it.
  const [starts, setStarts] = useState([steps]);
  const [from, ...earlier] = starts;
  const scan = useScan(advance, [], { from, everyMs: 0 });
  const next = !scan.running && !scan.stopped && !scan.error && scan.data?.next;
  const nothing = h(
    "p",
    { className: "table-none muted" },
    earlier.length > 0 ? "No further matches." : none,
  );
  return h(
    Card,
    { title, flush: true },
    h(Panel, {
      of: scan,
      render: ({ rows }) => (rows.length > 0 ? table(rows) : scan.complete && nothing),
    }),
    !scan.complete && !next && h(ScanStatus, { scan, noun }),
    (next || earlier.length > 0) &&
      h(
        "nav",
        { className: "pager search-pager", "aria-label": `Pages of ${title}` },
        next && h("span", { className: "muted small" }, "More may match."),
        h(
          Button,
          { small: true, disabled: earlier.length === 0, onClick: () => setStarts(earlier) },
          "Previous",
        ),
        h(
          Button,
          { small: true, disabled: !next, onClick: () => setStarts([next, ...starts]) },
          "Next",
        ),
      ),
  );
}

/** @param {import("./steps.js").Named[]} rows */
function namedTable(rows) {
  /** @param {string} state */
  const label = (state) => state[0].toUpperCase() + state.slice(1).replaceAll("_", " ");
  return h(Table, {
    label: "Ids and names",
    rows,
    columns: [
      {
        label: "Id or name",
        wide: true,
        cell: ({ name, to }) => h("a", { href: to }, h(Text, { value: name })),
      },
      { label: "Kind", cell: ({ kind }) => kind },
      rows.some((row) => row.place) && {
        label: "In",
        cell: ({ place }) => place && h(Text, { value: place, max: 60 }),
      },
      rows.some((row) => row.state) && {
        label: "State",
        cell: ({ state }) => state && h(Badge, { tone: STATES[state]?.tone }, label(state)),
      },
    ],
  });
}

/** @param {string} project @param {any[]} rows */
function messageTable(project, rows) {
  return h(Table, {
    label: "Messages",
    rows,
    columns: [
      {
        label: "Message",
        wide: true,
        cell: (message) => h(PreviewLink, { project, name: message.queue, message }),
      },
      {
        label: "Queue",
        cell: ({ queue }) =>
          h("a", { href: href(project, "queues", [queue]) }, h(Text, { value: queue, max: 60 })),
      },
      {
        label: "State",
        cell: (message) =>
          h(
            "div",
            { className: "row" },
            message.dead_letter && h(Badge, { tone: "bad" }, "Dead letter"),
            h(StateBadge, { message }),
          ),
      },
      { label: "Posted", cell: (message) => h(Time, { ms: message.posted_at_ms }) },
    ],
  });
}

/** @param {{project: string, text: string}} props */
function Results({ project, text }) {
  if (!text || new Blob([text]).size > TEXT_BYTES_MAX) {
    const title = text ? "This text is too long" : "Enter an id or text in the search box";
    const hint = `Search for the id of a message or task, a name, or up to ${TEXT_BYTES_MAX} bytes of a body or payload.`;
    return h(Card, null, h(Empty, { icon: "search", title }, hint));
  }
  const named = h(Section, {
    title: "Ids and names",
    noun: "name",
    none: "No id or name matches.",
    steps: idsAndNames(project, text),
    table: namedTable,
  });
  // A short number is more likely part of a body than a beanstalkd job id.
  const namedLast = /^\d{1,15}$/.test(text);
  return h(
    Fragment,
    null,
    !namedLast && named,
    h(Section, {
      title: "Messages",
      noun: "message",
      none: "No stored message contains this text. Acknowledged messages are not kept.",
      steps: messages(project, text),
      table: (rows) => messageTable(project, rows),
    }),
    h(Section, {
      title: "Tasks",
      noun: "task",
      none: "No stored task has this text in its payload, label or key.",
      steps: tasks(project, text),
      table: (rows) =>
        h(TaskTable, { project, tasks: rows, label: "Tasks", withCode: true, empty: null }),
    }),
    namedLast && named,
  );
}

/** @param {import("../../kit.js").PageProps} props */
export default function Search({ project, query: { q = "" } }) {
  const { scoped } = useSession();
  const count = submissions.use();
  const description =
    q &&
    h(
      "span",
      null,
      "Matches for ",
      h(Text, { value: q, mono: true }),
      scoped ? " in what your token may read." : " in this project.",
      /\s/.test(q) && " The words must occur exactly as entered; one word alone may find more.",
    );
  return h(
    "div",
    { className: "stack search-results" },
    h(PageHeader, { title: "Search", description }),
    h(Results, { key: `${count} ${q}`, project, text: q }),
  );
}
