// Finished tasks and their run time, by UTC day and code package.

import {
  act,
  api,
  Button,
  Card,
  Chart,
  downloadCsv,
  Empty,
  Field,
  Fragment,
  formatCount,
  formatDuration,
  formatPercent,
  formValues,
  h,
  href,
  Notice,
  Panel,
  path,
  plural,
  Segmented,
  Stat,
  setQuery,
  Table,
  Text,
  toast,
  usePoll,
  useQuery,
  useState,
} from "../../kit.js";

/**
 * @typedef {"complete" | "error" | "timed_out" | "cancelled" | "run_ms" | "wait_ms"} Measure
 * @typedef {Record<Measure, number>} Totals
 * @typedef {Totals & {day: string, code: string}} Row
 * @typedef {{from: string, to: string, code: string}} Range
 */

/** @type {Measure[]} */
const MEASURES = ["complete", "error", "timed_out", "cancelled", "run_ms", "wait_ms"];
const DAY_MS = 86_400_000;
const DAYS_KEPT = 400;
const ROWS_PER_REQUEST = 1000;
/** The view stops after this many requests. The export has no limit but the retention. */
const VIEW_REQUESTS_MAX = 10;
const PAGE_SIZE = 50;
const PRESETS = [7, 30, 90].map((days) => ({ value: String(days), label: `${days} days` }));
const GROUPINGS = [
  { value: "", label: "Day and function" },
  { value: "day", label: "Day" },
  { value: "code", label: "Function" },
];

/** @type {import("../../kit.js").Series[]} */
const SERIES = [
  { label: "Complete", color: "green", value: (day) => day.complete },
  { label: "Error", color: "red", value: (day) => day.error },
  { label: "Timed out", color: "amber", value: (day) => day.timed_out },
  { label: "Cancelled", color: "gray", value: (day) => day.cancelled },
];

/** @param {number} ms */
const dayOf = (ms) => new Date(ms).toISOString().slice(0, 10);

/** The first of `days` days that end with `to`. The API reports an invalid `to`. @param {string} to @param {number} days */
const firstDay = (to, days) =>
  dayOf((Date.parse(to.slice(0, 10)) || Date.now()) - (days - 1) * DAY_MS);

/** @param {Totals} totals */
const tasks = (totals) => totals.complete + totals.error + totals.timed_out + totals.cancelled;

/** @param {Row[]} rows */
const sum = (rows) =>
  /** @type {Totals} */ (
    Object.fromEntries(
      MEASURES.map((measure) => [measure, rows.reduce((total, row) => total + row[measure], 0)]),
    )
  );

/** @param {Row[]} rows @param {"day" | "code"} key @returns {Row[]} */
function sumBy(rows, key) {
  /** @type {Map<string, Row[]>} */
  const groups = new Map();
  for (const row of rows) {
    if (!groups.has(row[key])) groups.set(row[key], []);
    groups.get(row[key])?.push(row);
  }
  return [...groups.values()].map((group) => ({ ...group[0], ...sum(group) }));
}

/** @param {string} project @param {Range} range @param {number} requestsMax @param {AbortSignal} [signal] */
async function load(project, range, requestsMax, signal) {
  /** @type {Row[]} */
  const rows = [];
  let previous;
  let requests = 0;
  do {
    const page = await api.get(
      path`/v1/projects/${project}/usage`,
      { ...range, previous, per_page: ROWS_PER_REQUEST },
      { signal },
    );
    rows.push(...page.days);
    previous = page.next;
  } while (previous && ++requests < requestsMax);
  return { rows, partial: Boolean(previous) };
}

/** @param {{project: string, range: Range}} props */
function Export({ project, range }) {
  const [busy, setBusy] = useState(false);
  async function save() {
    const { rows } = await load(project, range, Number.POSITIVE_INFINITY);
    const cells = rows.map((row) => [
      row.day,
      row.code,
      ...MEASURES.map((measure) => row[measure]),
    ]);
    downloadCsv(
      `usage-${project}-${range.from}-${range.to}.csv`,
      ["day", "code", ...MEASURES],
      cells,
    );
    toast(`Exported ${plural(rows.length, "row")}.`);
  }
  async function onClick() {
    if (busy) return;
    setBusy(true);
    await act(save);
    setBusy(false);
  }
  return h(Button, { icon: "download", onClick }, busy ? "Exporting…" : "Export CSV");
}

/** @param {{range: Range}} props */
function Filter({ range: { from, to, code } }) {
  /** @param {SubmitEvent} event */
  function apply(event) {
    event.preventDefault();
    setQuery(formValues(/** @type {HTMLFormElement} */ (event.target)));
  }
  // The keys reset a field when a preset or the Back button changes its value.
  return h(
    "form",
    { className: "project-range", onSubmit: apply },
    h(Field, {
      key: `from ${from}`,
      name: "from",
      label: "From (UTC)",
      type: "date",
      defaultValue: from,
    }),
    h(Field, { key: `to ${to}`, name: "to", label: "To (UTC)", type: "date", defaultValue: to }),
    h(Field, {
      key: `code ${code}`,
      name: "code",
      label: "Function",
      placeholder: "All",
      defaultValue: code,
    }),
    h(Button, { type: "submit" }, "Apply"),
  );
}

/** One point for each day of the range that can have usage. @param {Row[]} rows @param {Range} range */
function dailyPoints(rows, { from, to }) {
  const days = new Map(sumBy(rows, "day").map((row) => [row.day, row]));
  const today = Date.parse(dayOf(Date.now()));
  const points = [];
  const last = Math.min(Date.parse(to), today + DAY_MS);
  for (let at = Math.max(Date.parse(from), today - DAYS_KEPT * DAY_MS); at <= last; at += DAY_MS) {
    points.push({ at_ms: at, ...(days.get(dayOf(at)) ?? sum([])) });
  }
  return points;
}

/** @param {{project: string, rows: Row[]}} props */
function Breakdown({ project, rows }) {
  const { by = "" } = useQuery();
  const grouped = by === "day" || by === "code" ? sumBy(rows, by) : rows;
  const sorted = grouped.toSorted(
    (a, b) => (by === "code" ? 0 : b.day.localeCompare(a.day)) || b.run_ms - a.run_ms,
  );
  /** @param {string} label @param {Measure} measure @returns {import("../../kit.js").Column} */
  const count = (label, measure) => ({
    label,
    numeric: true,
    sort: (row) => row[measure],
    cell: (row) =>
      h("span", { className: row[measure] ? undefined : "muted" }, formatCount(row[measure])),
  });
  /** @param {Row} row */
  const code = (row) =>
    row.code
      ? h("a", { href: href(project, "code", [row.code]) }, h(Text, { value: row.code }))
      : "Other functions";
  /** @type {(import("../../kit.js").Column | false)[]} */
  const columns = [
    by !== "code" && { label: "Day", sort: (row) => row.day, cell: (row) => row.day },
    by !== "day" && { label: "Function", sort: (row) => row.code, wide: true, cell: code },
    count("Complete", "complete"),
    count("Error", "error"),
    count("Timed out", "timed_out"),
    count("Cancelled", "cancelled"),
    {
      label: "Run time",
      sort: (row) => row.run_ms,
      numeric: true,
      cell: (row) => formatDuration(row.run_ms),
    },
    {
      label: "Wait time",
      sort: (row) => row.wait_ms,
      numeric: true,
      cell: (row) => formatDuration(row.wait_ms),
    },
  ];
  return h(
    Card,
    {
      title: "Breakdown",
      actions: h(Segmented, {
        label: "Group by",
        value: by,
        options: GROUPINGS,
        onChange: (value) => setQuery({ by: value }),
      }),
      flush: true,
    },
    h(Table, { label: "Usage", rows: sorted, pageSize: PAGE_SIZE, columns }),
  );
}

/** @param {{project: string, range: Range, rows: Row[], partial: boolean}} props */
function Report({ project, range, rows, partial }) {
  if (rows.length === 0 && !partial) {
    return h(
      Card,
      null,
      h(Empty, {
        icon: "tasks",
        title: "No task ended in these days",
        command: ["bessemer", "task", "submit", range.code || "CODE"],
      }),
    );
  }
  const totals = sum(rows);
  const all = tasks(totals);
  const failed = totals.error + totals.timed_out;
  return h(
    Fragment,
    null,
    partial &&
      h(
        Notice,
        { tone: "warn", title: "This range is too large to show" },
        `The numbers below cover only its first ${plural(rows.length, "row")}. Choose fewer days, or export the CSV, which has all rows.`,
      ),
    h(
      "div",
      { className: "stats" },
      h(Stat, {
        label: "Tasks",
        value: formatCount(all),
        hint: plural(sumBy(rows, "code").length, "function"),
      }),
      h(Stat, {
        label: "Failed",
        value: formatCount(failed),
        hint: `${formatPercent(failed / all)} of tasks`,
      }),
      h(Stat, {
        label: "Run time",
        value: formatDuration(totals.run_ms),
        hint: `${formatDuration(totals.run_ms / all)} per task`,
      }),
      h(Stat, {
        label: "Wait time",
        value: formatDuration(totals.wait_ms),
        hint: `${formatDuration(totals.wait_ms / all)} per task`,
      }),
    ),
    h(
      Card,
      { title: "Tasks per day" },
      h(Chart, {
        label: "Tasks per day",
        kind: "bars",
        daily: true,
        points: dailyPoints(rows, range),
        series: SERIES,
      }),
    ),
    h(Breakdown, { project, rows }),
  );
}

/** @param {{project: string}} props */
export function Usage({ project }) {
  const query = useQuery();
  const today = dayOf(Date.now());
  const to = query.to ?? today;
  const range = { from: query.from ?? firstDay(to, 30), to, code: query.code ?? "" };
  const poll = usePoll(
    (signal) => load(project, range, VIEW_REQUESTS_MAX, signal),
    [project, ...Object.values(range)],
    { everyMs: 60_000 },
  );
  const preset = PRESETS.find(
    ({ value }) => to === today && range.from === firstDay(to, Number(value)),
  );
  return h(
    Fragment,
    null,
    h(
      "div",
      { className: "spread project-filters" },
      h(Filter, { range }),
      h(
        "div",
        { className: "row" },
        h(Segmented, {
          label: "Range",
          value: preset?.value ?? "",
          options: PRESETS,
          onChange: (days) => setQuery({ from: firstDay(today, Number(days)), to: "" }),
        }),
        h(Export, { project, range }),
      ),
    ),
    h(Panel, { of: poll, render: (data) => h(Report, { project, range, ...data }) }),
  );
}
