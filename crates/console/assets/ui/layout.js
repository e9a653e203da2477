// The structure of a page: header, tabs, cards and lists of properties.

import { formatCount } from "../lib/format.js";
import { visible } from "../lib/text.js";
import { h, useEffect, useId, useRef } from "../vendor/react.js";
import { classes } from "./basics.js";

/** @import { Node } from "../vendor/react.js" */

/** Titles are often users' names. @param {Node} node */
export const oneLine = (node) =>
  typeof node === "string" ? visible(node, { lines: false }) : node;

/** @param {string} title */
export function useTitle(title) {
  useEffect(() => {
    document.title = title ? `${oneLine(title)} · Bessemer` : "Bessemer";
  }, [title]);
}

/**
 * @param {{title: Node, crumbs?: {label: Node, href: string}[], badges?: Node, description?: Node,
 *   actions?: Node}} props
 */
export function PageHeader({ title, crumbs = [], badges, description, actions }) {
  useTitle(typeof title === "string" ? title : "");
  const trail = crumbs.map((crumb, index) =>
    h("li", { key: index }, h("a", { href: crumb.href }, oneLine(crumb.label))),
  );
  return h(
    "header",
    { className: "page-header" },
    trail.length > 0 &&
      h("nav", { className: "crumbs", "aria-label": "Breadcrumb" }, h("ol", null, trail)),
    h(
      "div",
      { className: "spread" },
      h("div", { className: "row page-title" }, h("h1", null, oneLine(title)), badges),
      actions && h("div", { className: "row" }, actions),
    ),
    description && h("div", { className: "page-description" }, description),
  );
}

/**
 * Links to the views of one subject.
 * @param {{label: string, items: ({label: string, href: string, current?: boolean,
 *   count?: number | string | null} | false | null | undefined)[]}} props
 */
export function Tabs({ label, items }) {
  const bar = useRef(/** @type {HTMLElement | null} */ (null));
  const shown = items.filter((item) => !!item);
  useEffect(() => {
    // On a phone the bar scrolls, and the current tab may start outside it.
    const tab = bar.current?.querySelector("[aria-current]");
    if (bar.current && tab instanceof HTMLElement) bar.current.scrollLeft = tab.offsetLeft - 48;
  }, [shown.findIndex((item) => item.current)]);
  return h(
    "nav",
    { className: "tabs", "aria-label": label, ref: bar },
    shown.map(({ label, href, current, count }) =>
      h(
        "a",
        { key: label, href, "aria-current": current ? "page" : undefined },
        label,
        count !== undefined &&
          count !== null &&
          h(
            "span",
            { className: "tab-count" },
            typeof count === "number" ? formatCount(count) : count,
          ),
      ),
    ),
  );
}

/**
 * @param {{title?: Node, description?: Node, actions?: Node, flush?: boolean, className?: string,
 *   children?: Node}} props
 */
export function Card({ title, description, actions, flush, className, children }) {
  const id = useId();
  return h(
    "section",
    {
      className: classes("card", flush && "flush", className),
      "aria-labelledby": title ? id : undefined,
    },
    (title || actions) &&
      h(
        "div",
        { className: "card-header spread" },
        h(
          "div",
          { className: "card-title" },
          title && h("h2", { id }, oneLine(title)),
          description && h("div", { className: "muted small" }, description),
        ),
        actions && h("div", { className: "row" }, actions),
      ),
    h("div", { className: "card-body" }, children),
  );
}

/** @param {{items: (Node[] | false | null | undefined | "" | 0)[]}} props */
export function KeyValues({ items }) {
  return h(
    "dl",
    { className: "key-values" },
    items.map((item, index) => {
      if (!item || item[1] === undefined || item[1] === null || item[1] === false || item[1] === "")
        return null;
      return h(
        "div",
        { key: index },
        h("dt", null, oneLine(item[0])),
        h("dd", null, oneLine(item[1])),
      );
    }),
  );
}
