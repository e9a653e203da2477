// Renders rows of a log, with their colors and the matches of a search.

import { classes, h, memo, visible } from "../../kit.js";
import { searchPattern } from "./log-buffer.js";

/** @typedef {import("./log-buffer.js").Row} Row */

/** The rows in the document are limited to this weight, which is about 2,000 short lines. */
const WINDOW_WEIGHT_MAX = 300_000;
const MARKS_PER_ROW_MAX = 20;

/** @param {Row} row */
const weight = (row) => 130 + row.text.length + 30 * row.styles.length;

/**
 * How many rows fit into `share` of the window, starting at `index` and going in `direction`.
 * @param {Row[]} rows
 * @param {number} index
 * @param {1 | -1} direction
 * @param {number} [share]
 */
export function fitting(rows, index, direction, share = 1) {
  let count = 0;
  for (let left = WINDOW_WEIGHT_MAX * share; rows[index + count * direction]; count++) {
    left -= weight(rows[index + count * direction]);
    if (left < 0) break;
  }
  return count;
}

/** @param {string} text @param {Row["styles"]} styles @param {string} search @param {string} overlap */
function spans(text, styles, search, overlap) {
  /** @type {[number, number][]} */
  const marks = [];
  for (const match of search ? (text + overlap).matchAll(searchPattern(search)) : []) {
    if (marks.push([match.index, match.index + match[0].length]) === MARKS_PER_ROW_MAX) break;
  }
  if (marks.length === 0 && styles.length === 0) return visible(text);
  const classAt = new Map(styles);
  const cuts = [...new Set([0, ...classAt.keys(), ...marks.flat()])].sort((a, b) => a - b);
  let className = "";
  return cuts.map((start, index) => {
    className = classAt.get(start) ?? className;
    const part = visible(text.slice(start, cuts[index + 1]));
    const marked = marks.some(([from, to]) => from <= start && start < to);
    return (
      part &&
      (marked ? h("mark", { key: start }, part) : h("span", { key: start, className }, part))
    );
  });
}

/**
 * `text` is a property of its own because the last row grows in place. `overlap` is the start of
 * the next row of the same line, in which a match may end.
 */
export const LogRow = memo(
  /** @param {{row: Row, text: string, search: string, overlap: string, current: boolean}} props */
  ({ row, text, search, overlap, current }) =>
    row.line === 0
      ? h("div", { className: "tasks-log-note", "data-row": row.id }, text)
      : h(
          "div",
          {
            className: classes("tasks-log-row", current && "tasks-log-current"),
            "data-row": row.id,
            "data-line": row.continued ? "" : row.line,
          },
          spans(text, row.styles, search, overlap),
        ),
);
