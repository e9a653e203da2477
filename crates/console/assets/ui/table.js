// Tables, with sorting, paging and filters that are kept in the URL.

import { formatCount } from "../lib/format.js";
import { setQuery, useQuery, useRoute, withQuery } from "../lib/router.js";
import { Fragment, h, useEffect, useRef, useState } from "../vendor/react.js";
import { Button, classes } from "./basics.js";
import { Icon } from "./icons.js";
import { oneLine } from "./layout.js";
import { useWidth } from "./size.js";

const SEARCH_DELAY_MS = 250;

/**
 * @import { Node } from "../vendor/react.js"
 *
 * @typedef {object} Column
 * @property {string} label
 * @property {(row: any) => Node} cell
 * @property {boolean} [numeric] Aligned to the right.
 * @property {boolean} [wide] Gets the spare width, and a line of its own on a phone.
 * @property {boolean} [actions] Holds buttons; the label is for screen readers only.
 * @property {(row: any) => number | string | undefined} [sort] The value to sort by.
 */

const collator = new Intl.Collator(undefined, { numeric: true });

/** The column in the parameter `sort`, where a leading `-` means descending. @param {Column} column */
const sortName = ({ label }) => label.toLowerCase().replace(/\W+/g, "_");

/** Rows without a value come last. @param {any[]} rows @param {Column["sort"]} value @param {number} sign */
function sorted(rows, value, sign) {
  if (!value) return rows;
  const pairs = rows.map((row) => [value(row), row]);
  pairs.sort(([a], [b]) => {
    if (a === undefined || b === undefined)
      return Number(a === undefined) - Number(b === undefined);
    return sign * (typeof a === "string" ? collator.compare(a, b) : a - b);
  });
  return pairs.map(([, row]) => row);
}

/** Leads to one direction, then the other, then the list's own order. @param {{column: Column, sort: string}} props */
function SortLink({ column, sort }) {
  const name = sortName(column);
  const orders = column.numeric ? [`-${name}`, name] : [name, `-${name}`];
  const at = orders.indexOf(sort);
  return h(
    "a",
    { href: withQuery({ sort: orders[at + 1] }) },
    column.label,
    h(Icon, { name: at < 0 ? "switch" : sort === name ? "up" : "down" }),
  );
}

/**
 * With `pageSize`, the table pages `rows` itself. `partial` says that the list has further rows.
 * @param {{label: string, rows?: any[], rowKey?: (row: any) => string | number,
 *   columns: (Column | false | null | undefined)[], empty?: Node, pageSize?: number,
 *   partial?: boolean}} props
 */
export function Table({ label, rows = [], rowKey, columns, empty, pageSize, partial }) {
  const { sort = "", previous } = useQuery();
  const { ref, overflows } = useWidth();
  if (rows.length === 0) return empty ?? h("p", { className: "table-none muted" }, "None");
  const shown = columns.filter((column) => !!column);
  const descending = sort.startsWith("-");
  const by = shown.find((column) => column.sort && sortName(column) === sort.replace(/^-/, ""));
  const start = pageSize ? Math.min(Math.max(Number(previous) || 0, 0), rows.length - 1) : 0;
  const end = start + (pageSize ?? rows.length);
  const page = sorted(rows, by?.sort, descending ? -1 : 1).slice(start, end);
  const order = descending ? "descending" : "ascending";
  const kinds = shown.map((column) =>
    classes(column.numeric && "numeric", column.wide && "wide", column.actions && "actions"),
  );
  const head = shown.map((column, index) =>
    h(
      "th",
      {
        key: index,
        scope: "col",
        className: kinds[index],
        "aria-sort": column === by ? order : undefined,
      },
      column.actions
        ? h("span", { className: "sr-only" }, column.label || "Actions")
        : column.sort
          ? h(SortLink, { column, sort })
          : column.label,
    ),
  );
  /** @param {any} row */
  const cells = (row) =>
    shown.map((column, index) => {
      const content = oneLine(column.cell(row));
      if (index === 0)
        return h("th", { key: index, scope: "row", className: kinds[index] }, content);
      return h("td", { key: index, className: kinds[index], "data-label": column.label }, content);
    });
  const table = h(
    "div",
    { className: "table", ref, tabIndex: overflows ? 0 : undefined },
    h(
      "table",
      { "aria-label": label },
      h("thead", null, h("tr", null, head)),
      h(
        "tbody",
        null,
        page.map((row, index) => h("tr", { key: rowKey?.(row) ?? index }, cells(row))),
      ),
    ),
  );
  const note = `Only the first ${formatCount(rows.length)} rows of the list are sorted and shown.`;
  return h(
    Fragment,
    null,
    sort && partial && h("p", { className: "table-none small text-warn" }, note),
    table,
    pageSize && h(Pager, { next: end < rows.length && end }),
  );
}

/** The API's cursors lead only forward, so this remembers the cursor before each visited one. */
const cursorBefore = new Map();
const CURSORS_MAX = 1000;

/** @param {{next?: string | number | null | false, param?: string}} props */
export function Pager({ next, param = "previous" }) {
  const { pathname, query } = useRoute();
  const cursor = query[param] ?? "";
  if (!cursor && !next) return null;
  /** @param {unknown} at */
  const id = (at) =>
    JSON.stringify([pathname, Object.entries({ ...query, [param]: String(at) }).sort()]);
  /** @param {unknown} to */
  const go = (to) => {
    setQuery({ previous: query.previous, [param]: to });
    scrollTo(0, 0);
  };
  const forward = () => {
    if (cursorBefore.size >= CURSORS_MAX) cursorBefore.clear();
    cursorBefore.set(id(next), cursor);
    go(next);
  };
  const before = cursorBefore.get(id(cursor));
  return h(
    "nav",
    { className: "pager", "aria-label": "Pages" },
    cursor &&
      before !== "" &&
      h(Button, { small: true, kind: "ghost", onClick: () => go("") }, "First"),
    h(
      Button,
      { small: true, icon: "left", disabled: before === undefined, onClick: () => go(before) },
      "Previous",
    ),
    h(
      Button,
      { small: true, disabled: !next, onClick: forward },
      "Next",
      h(Icon, { name: "right" }),
    ),
  );
}

/** @param {{label: string, param: string, placeholder?: string}} props */
export function SearchBox({ label, param, placeholder }) {
  const applied = useQuery()[param] ?? "";
  const [text, setText] = useState(applied);
  const timer = useRef(0);
  useEffect(() => {
    if (!timer.current) setText(applied);
  }, [applied]);
  useEffect(() => () => clearTimeout(timer.current), []);
  /** @param {string} value */
  const change = (value) => {
    setText(value);
    clearTimeout(timer.current);
    timer.current = setTimeout(() => {
      timer.current = 0;
      setQuery({ [param]: value }, { replace: true });
    }, SEARCH_DELAY_MS);
  };
  return h(
    "div",
    { className: "search" },
    h(Icon, { name: "search" }),
    h("input", {
      type: "search",
      "aria-label": label,
      placeholder: placeholder ?? label,
      value: text,
      spellCheck: false,
      autoCapitalize: "none",
      onChange: (event) => change(event.target.value),
    }),
  );
}

/** @param {{label: string, param: string, options: {value: string, label: string}[]}} props */
export function FilterSelect({ label, param, options }) {
  const value = useQuery()[param] ?? "";
  // A filter from a link applies even if it is not among the options, so it must be shown.
  const all =
    !value || options.some((option) => option.value === value)
      ? options
      : [...options, { value, label: value }];
  return h(
    "select",
    { "aria-label": label, value, onChange: (event) => setQuery({ [param]: event.target.value }) },
    all.map((option) =>
      h("option", { key: option.value, value: option.value }, oneLine(option.label)),
    ),
  );
}
