// Tables, with paging and filters that are kept in the URL.

import { setQuery, useQuery, useRoute } from "../lib/router.js";
import { h, useEffect, useRef, useState } from "../vendor/react.js";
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
 */

/**
 * @param {{label: string, rows?: any[], rowKey?: (row: any) => string | number,
 *   columns: (Column | false | null | undefined)[], empty?: Node}} props
 */
export function Table({ label, rows = [], rowKey, columns, empty }) {
  const { ref, overflows } = useWidth();
  if (rows.length === 0) return empty ?? h("p", { className: "table-none muted" }, "None");
  const shown = columns.filter((column) => !!column);
  const kinds = shown.map((column) =>
    classes(column.numeric && "numeric", column.wide && "wide", column.actions && "actions"),
  );
  const head = shown.map((column, index) =>
    h(
      "th",
      { key: index, scope: "col", className: kinds[index] },
      column.actions
        ? h("span", { className: "sr-only" }, column.label || "Actions")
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
  return h(
    "div",
    { className: "table", ref, tabIndex: overflows ? 0 : undefined },
    h(
      "table",
      { "aria-label": label },
      h("thead", null, h("tr", null, head)),
      h(
        "tbody",
        null,
        rows.map((row, index) => h("tr", { key: rowKey?.(row) ?? index }, cells(row))),
      ),
    ),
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
