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
  path,
  SearchBox,
  setQuery,
  Tabs,
  Text,
  timeZone,
  useGet,
} from "../../kit.js";
import { FAILED, STATES } from "./common.js";

/** @typedef {Record<string, string>} Query */

const SHARED = ["code", "pool", "label", "schedule", "not_retried", "since", "from_ms", "to_ms"];
const FILTERS = [...SHARED, "state", "cause", "key"];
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

export const clearFilters = () => setQuery(Object.fromEntries(FILTERS.map((name) => [name, ""])));

/** The API's parameters for the filters of a URL, as of now. @param {Query} query @returns {Query} */
export function apiFilters(query) {
  const { since, ...filters } = pick(query, FILTERS);
  if (!since) return filters;
  // The API rejects what is not a number, so a mistyped filter never matches more than was meant.
  const fromMs = Math.max(Date.now() - parseDuration(since), Number(filters.from_ms ?? 0));
  return { ...filters, from_ms: String(fromMs) };
}

/** @param {{project: string, query: Query, view?: "failures" | "groups", actions?: import("../../kit.js").Node}} props */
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
      ],
    }),
  ];
}

/** @param {{query: Query, onClose: () => void}} props */
function RangeDialog({ query, onClose }) {
  /** @param {string} name @param {string} label */
  const field = (name, label) =>
    h(Field, { name, label, type: "datetime", defaultValue: timeOf(query[name]) });
  return h(
    FormDialog,
    {
      title: "Filter by creation time",
      description: `Times are in ${timeZone()}.`,
      submit: "Apply",
      onClose,
      onSubmit({ from_ms, to_ms }) {
        if (from_ms > to_ms) throw new Error("The start must not be after the end.");
        setQuery({ since: "", from_ms, to_ms });
      },
    },
    field("from_ms", "From"),
    field("to_ms", "Until"),
  );
}

/** @param {string | undefined} text */
const timeOf = (text) => (/^\d{1,14}$/.test(text ?? "") ? Number(text) : undefined);

/** The filters without a control of their own, each with its text. @param {Query} query */
function chips({ schedule, cause, key, from_ms, to_ms }) {
  return Object.entries({
    schedule: schedule && `Schedule ${schedule}`,
    cause: cause && `Cause ${cause}`,
    key: key && `Key ${key}`,
    from_ms: from_ms && `From ${formatTime(timeOf(from_ms))}`,
    to_ms: to_ms && `Until ${formatTime(timeOf(to_ms))}`,
  }).filter(([, text]) => text);
}

/** @param {{project: string, query: Query, withState?: boolean}} props */
export function Filters({ project, query, withState }) {
  const codes = useGet(path`/v1/projects/${project}/codes`, { per_page: 100 }, { everyMs: 0 });
  /** @type {{name: string}[]} */
  const known = codes.data?.codes ?? [];
  const codeOptions = known.map(({ name }) => ({ value: name, label: name }));
  return h(
    "div",
    { className: "toolbar tasks-filters", role: "search", "aria-label": "Filters" },
    withState && h(FilterSelect, { label: "State", param: "state", options: STATE_OPTIONS }),
    codes.data?.next
      ? h(SearchBox, { label: "Code package", param: "code" })
      : h(FilterSelect, {
          label: "Code package",
          param: "code",
          options: [{ value: "", label: "Any code" }, ...codeOptions],
        }),
    h(FilterSelect, { label: "Created", param: "since", options: SINCE_OPTIONS }),
    h(Button, {
      icon: "schedules",
      label: "Choose a time range",
      onClick: () => openDialog((onClose) => h(RangeDialog, { query, onClose })),
    }),
    h(SearchBox, { label: "Label", param: "label" }),
    h(SearchBox, { label: "Pool", param: "pool" }),
    h(
      "label",
      { className: "tasks-check", title: "Hide tasks that have been retried" },
      h("input", {
        type: "checkbox",
        checked: query.not_retried === "true",
        onChange: (event) => setQuery({ not_retried: event.target.checked }),
      }),
      "Not retried",
    ),
    chips(query).map(([name, text]) =>
      h(
        "span",
        { key: name, className: "tasks-chip" },
        h(Text, { value: text, max: 40 }),
        h(Button, {
          kind: "ghost",
          small: true,
          icon: "close",
          label: `Remove the filter ${text.split(" ")[0]}`,
          onClick: () => setQuery({ [name]: "" }),
        }),
      ),
    ),
    isFiltered(query) && h(Button, { kind: "ghost", onClick: clearFilters }, "Clear filters"),
  );
}
