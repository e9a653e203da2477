// The filters that the task list and the failure groups share. All of them are in the URL.

import {
  Button,
  Field,
  FilterSelect,
  FormDialog,
  formatTime,
  h,
  href,
  openDialog,
  PageHeader,
  parseDuration,
  SearchBox,
  setQuery,
  Tabs,
  Text,
  timeZone,
} from "../../kit.js";
import { useCodeNames } from "../../lib/listing.js";
import { FAILED, STATES } from "./common.js";

/** @typedef {Record<string, string>} Query */

const CREATED = ["since", "from_ms", "to_ms"];
const ENDED = CREATED.map((name) => `ended_${name}`);
const VERSION = ["application", "version"];
const SHARED = [
  "code",
  "pool",
  "label",
  "schedule",
  "not_retried",
  ...VERSION,
  ...CREATED,
  ...ENDED,
];
const FILTERS = [...SHARED, "state", "cause", "key", "runner", "search", "no_children"];
/** These name a property of one try, which a later try of its job need not have. */
const OF_ONE_TRY = ["cause", "schedule", "runner", ...VERSION];
const STATE_OPTIONS = [
  { value: "", label: "Any state" },
  { value: "delayed,waiting,preparing,running", label: "Not ended" },
  { value: FAILED.join(","), label: "Failed" },
  ...Object.entries(STATES).map(([value, { label }]) => ({ value, label })),
];
const SINCE_OPTIONS = [
  { value: "", label: "Any time" },
  { value: "15m", label: "Last 15 minutes" },
  { value: "1h", label: "Last hour" },
  { value: "12h", label: "Last 12 hours" },
  { value: "24h", label: "Last 24 hours" },
];

/** @param {Query} query @param {string[]} names @returns {Query} */
const pick = (query, names) =>
  Object.fromEntries(
    Object.entries(query).filter(([name, value]) => value && names.includes(name)),
  );

/** The filters that apply to failure groups too. @param {Query} query */
export const sharedFilters = (query) => pick(query, SHARED);

/** @param {Query} query */
export const isFiltered = (query) => FILTERS.some((name) => query[name]);

/** Whether a filter other than the state excludes unfinished tasks. @param {Query} query */
export const onlyEnded = (query) => [...ENDED, "cause"].some((name) => query[name]);

/** @param {Query} query */
const selectsTries = (query) => OF_ONE_TRY.some((name) => query[name]);

/** Whether the list has a row for each try, and not for each job. @param {Query} query */
export const listsTries = (query) => query.tries === "true" || selectsTries(query);

export const clearFilters = () => setQuery(Object.fromEntries(FILTERS.map((name) => [name, ""])));

/** The API's parameters for the filters of a URL, as of now. @param {Query} query @returns {Query} */
export function apiFilters(query) {
  const filters = pick(query, FILTERS);
  for (const [since, from] of [CREATED, ENDED]) {
    if (!filters[since]) continue;
    // The API rejects what is not a number, so a mistyped filter never matches more than was meant.
    const fromMs = Date.now() - parseDuration(filters[since]);
    filters[from] = String(Math.max(fromMs, Number(filters[from] ?? 0)));
    delete filters[since];
  }
  return filters;
}

/** @param {{project: string, query: Query, view?: "failures" | "groups" | "history", actions?: import("../../kit.js").Node}} props */
export function ListHeader({ project, query, view, actions }) {
  const shared = sharedFilters(query);
  return [
    h(PageHeader, { key: "header", title: "Tasks", actions }),
    h(Tabs, {
      key: "tabs",
      label: "Views of tasks",
      items: [
        { label: "All tasks", href: href(project, "tasks", [], shared), current: !view },
        {
          label: "Failures",
          href: href(project, "tasks", ["failures"], shared),
          current: view === "failures",
        },
        { label: "Groups", href: href(project, "tasks", ["groups"]), current: view === "groups" },
        {
          label: "History",
          href: href(project, "tasks", ["history"]),
          current: view === "history",
        },
      ],
    }),
  ];
}

/** @param {{query: Query, byEnd: boolean, onClose: () => void}} props */
function RangeDialog({ query, byEnd, onClose }) {
  const [since, from, to] = byEnd ? ENDED : CREATED;
  /** @param {string} name @param {string} label */
  const field = (name, label) =>
    h(Field, { name, label, type: "datetime", defaultValue: timeOf(query[name]) });
  return h(
    FormDialog,
    {
      title: byEnd ? "Filter by end time" : "Filter by creation time",
      description: `Times are in ${timeZone()}.`,
      submit: "Apply",
      onClose,
      onSubmit(values) {
        if (values[from] > values[to]) throw new Error("The start must not be after the end.");
        setQuery({ [since]: "", [from]: values[from], [to]: values[to] });
      },
    },
    field(from, "From"),
    field(to, "Until"),
  );
}

/** @param {string | undefined} text */
const timeOf = (text) => (/^\d{1,14}$/.test(text ?? "") ? Number(text) : undefined);

/**
 * The filters without a control of their own: parameter, label and value.
 * @param {Query} query
 * @param {boolean} byEnd
 */
function chips(query, byEnd) {
  return [
    ["schedule", "Schedule"],
    ["cause", "Cause"],
    ["application", "Application"],
    ["version", "Version"],
    ["runner", "Worker"],
    byEnd ? ["since", "Created in the last"] : ["ended_since", "Ended in the last"],
    ["from_ms", "From"],
    ["to_ms", "Until"],
    ["ended_from_ms", "Ended from"],
    ["ended_to_ms", "Ended until"],
  ]
    .filter(([name]) => query[name])
    .map(([name, label]) => [
      name,
      label,
      name.endsWith("_ms") ? formatTime(timeOf(query[name])) : query[name],
    ]);
}

/** @param {{project: string, query: Query, failures?: boolean}} props */
export function Filters({ project, query, failures }) {
  // What matters of a failure is when it happened, however long its task had waited or run.
  const byEnd =
    failures ||
    Boolean(query.cause) ||
    (query.state ?? "").split(",").every((state) => FAILED.includes(state));
  const codes = useCodeNames(project);
  const codeOptions = codes.names.map((name) => ({ value: name, label: name }));
  /** @param {string} param @param {string} label @param {string} title */
  const check = (param, label, title) =>
    h(
      "label",
      { className: "tasks-check", title },
      h("input", {
        type: "checkbox",
        checked: query[param] === "true",
        onChange: (event) => setQuery({ [param]: event.target.checked }),
      }),
      label,
    );
  return h(
    "div",
    { className: "toolbar tasks-filters", role: "search", "aria-label": "Filters" },
    !failures &&
      h(SearchBox, {
        label: "Search tasks",
        param: "search",
        placeholder: "Search payloads and labels",
      }),
    !failures && h(FilterSelect, { label: "State", param: "state", options: STATE_OPTIONS }),
    codes.partial
      ? h(SearchBox, { label: "Function", param: "code" })
      : h(FilterSelect, {
          label: "Function",
          param: "code",
          options: [{ value: "", label: "Any function" }, ...codeOptions],
        }),
    h(FilterSelect, {
      label: byEnd ? "Ended" : "Created",
      param: byEnd ? "ended_since" : "since",
      options: SINCE_OPTIONS,
    }),
    h(Button, {
      icon: "schedules",
      label: "Choose a time range",
      onClick: () => openDialog((onClose) => h(RangeDialog, { query, byEnd, onClose })),
    }),
    !failures && h(SearchBox, { label: "Key", param: "key" }),
    h(SearchBox, { label: "Label", param: "label" }),
    h(SearchBox, { label: "Pool", param: "pool" }),
    check("not_retried", "Not retried", "Hide tasks that have been retried"),
    !failures && check("no_children", "Hide children", "Hide jobs that other jobs have started"),
    !failures && !selectsTries(query) && check("tries", "Each try", "Show a row for each try"),
    chips(query, byEnd).map(([name, label, value]) =>
      h(
        "span",
        { key: name, className: "tasks-chip" },
        h(Text, { value: `${label} ${value}`, max: 48 }),
        h(Button, {
          kind: "ghost",
          small: true,
          icon: "close",
          label: `Remove the filter ${label}`,
          onClick: () => setQuery({ [name]: "" }),
        }),
      ),
    ),
    isFiltered(query) && h(Button, { kind: "ghost", onClick: clearFilters }, "Clear filters"),
  );
}
