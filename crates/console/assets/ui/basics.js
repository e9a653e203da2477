// Buttons, badges, notices and other small elements.

import { formatPercent, formatRelative, formatTime } from "../lib/format.js";
import { createStore } from "../lib/store.js";
import { h } from "../vendor/react.js";
import { Icon } from "./icons.js";

/** @import { Node } from "../vendor/react.js" */

/** Joins the class names that are not false. @param {...unknown} names */
export const classes = (...names) => names.filter(Boolean).join(" ");

/**
 * @param {{kind?: string, small?: boolean, icon?: string, label?: string, href?: string,
 *   type?: string, title?: string, disabled?: boolean, pressed?: boolean,
 *   onClick?: (event: any) => unknown, children?: Node}} props
 */
export function Button({
  kind,
  small,
  icon,
  label,
  href,
  type = "button",
  pressed,
  children,
  ...rest
}) {
  const link = href && !rest.disabled;
  return h(
    link ? "a" : "button",
    {
      className: classes("button", kind, small && "compact", !children && "icon-only"),
      "aria-label": label,
      "aria-pressed": pressed,
      title: children ? undefined : label,
      ...(link ? { href } : { type }),
      ...rest,
    },
    icon && h(Icon, { name: icon }),
    children,
  );
}

/** @param {{tone?: string, title?: string, children?: Node}} props */
export function Badge({ tone = "neutral", title, children }) {
  return h("span", { className: `badge tone-${tone}`, title }, children);
}

/** @param {{tone?: string, title?: Node, actions?: Node, role?: string, children?: Node}} props */
export function Notice({ tone = "info", title, actions, role, children }) {
  return h(
    "div",
    { className: `notice tone-${tone}`, role },
    h(Icon, { name: tone }),
    h(
      "div",
      { className: "notice-text" },
      title && h("strong", null, title),
      children && h("div", null, children),
    ),
    actions && h("div", { className: "row" }, actions),
  );
}

/** @param {{label: string, value: Node, hint?: Node, tone?: string, href?: string}} props */
export function Stat({ label, value, hint, tone, href }) {
  return h(
    href ? "a" : "div",
    { className: "stat", href },
    h("div", { className: "stat-label" }, label),
    h("div", { className: classes("stat-value", tone && `text-${tone}`) }, value),
    hint && h("div", { className: "stat-hint" }, hint),
  );
}

/** @param {{label: string, value: number, max: number, tone?: string}} props */
export function Meter({ label, value, max, tone }) {
  const share = max > 0 ? Math.min(Math.max(value / max, 0), 1) : Number(value > 0);
  const level = tone ?? (share >= 0.95 ? "bad" : share >= 0.8 ? "warn" : "info");
  return h(
    "div",
    {
      className: `meter tone-${level}`,
      role: "meter",
      "aria-label": label,
      "aria-valuemin": 0,
      "aria-valuemax": 100,
      "aria-valuenow": Math.round(share * 100),
      "aria-valuetext": formatPercent(share),
    },
    share > 0 && h("div", { style: { width: `${share * 100}%` } }),
  );
}

/**
 * @param {{label: string, value: string, options: {value: string, label: string, icon?: string}[],
 *   onChange: (value: any) => unknown}} props
 */
export function Segmented({ label, value, options, onChange }) {
  return h(
    "div",
    { className: "segmented", role: "group", "aria-label": label },
    options.map((option) =>
      h(
        "button",
        {
          key: option.value,
          type: "button",
          "aria-pressed": option.value === value,
          ...(option.icon ? { "aria-label": option.label, title: option.label } : {}),
          onClick: () => onChange(option.value),
        },
        option.icon ? h(Icon, { name: option.icon }) : option.label,
      ),
    ),
  );
}

const clock = createStore(0);
setInterval(() => document.hidden || clock.set(Date.now()), 5000);

/** @param {{ms?: number | null, absolute?: boolean}} props */
export function Time({ ms, absolute }) {
  clock.use();
  const date = new Date(ms || Number.NaN);
  if (!ms || Number.isNaN(date.getTime())) return h("span", { className: "muted" }, "–");
  const [text, title] = absolute
    ? [formatTime(ms), formatRelative(ms)]
    : [formatRelative(ms), formatTime(ms)];
  return h(
    "time",
    { dateTime: date.toISOString(), title, className: absolute ? undefined : "nowrap" },
    text,
  );
}
