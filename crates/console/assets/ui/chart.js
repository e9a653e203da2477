// Time-series charts in SVG, with a read-out for the pointer and the arrow keys.

import { formatCompact, formatCount } from "../lib/format.js";
import { h, useState } from "../vendor/react.js";
import { useWidth } from "./size.js";

const MARGIN = { top: 10, right: 8, bottom: 24 };
const DAY_MS = 86_400_000;
const TICK_STEPS_MS = [1, 2, 5, 10, 15, 30, 60, 120, 180, 360, 720, 1440].map(
  (minutes) => minutes * 60_000,
);
const TICK_WIDTH = 72;

/** @type {Intl.DateTimeFormatOptions} */
const CLOCK = { hour: "2-digit", minute: "2-digit", hourCycle: "h23" };
const minuteLabel = new Intl.DateTimeFormat("en-US", CLOCK);
const secondLabel = new Intl.DateTimeFormat("en-US", {
  ...CLOCK,
  second: "2-digit",
  weekday: "short",
});
const dayLabel = new Intl.DateTimeFormat("en-US", {
  month: "short",
  day: "numeric",
  timeZone: "UTC",
});

/**
 * @typedef {{label: string, value: (point: any) => number | null | undefined, color: string}} Series
 * @typedef {{x: (index: number) => number, y: (value: number) => number, slot: number}} Scale
 */

/**
 * Round values from 0 to at least `max`.
 * @param {number} max
 * @param {boolean} integers Whether a fraction would be meaningless.
 */
function valueTicks(max, integers) {
  const rough = (max || 1) / 4;
  const magnitude = 10 ** Math.floor(Math.log10(rough));
  const round = ([1, 2, 5].find((factor) => factor * magnitude >= rough) ?? 10) * magnitude;
  const step = Math.max(round, integers ? 1 : 0.01);
  return Array.from({ length: Math.ceil((max || 1) / step) + 1 }, (_, index) => index * step);
}

/**
 * Labels of the time axis, each at a possibly fractional index of `points`.
 * @param {{at_ms: number}[]} points
 * @param {number} room The number of labels that fit.
 * @param {boolean} [daily]
 */
function timeTicks(points, room, daily) {
  const last = points.length - 1;
  const [from, to] = [points[0].at_ms, points[last].at_ms];
  if (daily || last === 0) {
    const every = Math.ceil(points.length / room);
    const format = daily ? dayLabel : minuteLabel;
    return points.flatMap((point, index) =>
      (last - index) % every ? [] : [{ index, text: format.format(point.at_ms) }],
    );
  }
  const step =
    TICK_STEPS_MS.find((ms) => (to - from) / ms <= room) ??
    Math.ceil((to - from) / room / DAY_MS) * DAY_MS;
  const zoneMs = new Date(to).getTimezoneOffset() * 60_000;
  const ticks = [];
  for (let at = Math.ceil((from - zoneMs) / step) * step + zoneMs; at <= to; at += step) {
    ticks.push({ index: ((at - from) / (to - from)) * last, text: minuteLabel.format(at) });
  }
  return ticks;
}

/** @param {number[]} values @param {Scale} scale */
function line(values, { x, y }) {
  const path = values
    .map((value, index) => `${index ? "L" : "M"}${x(index).toFixed(1)} ${y(value).toFixed(1)}`)
    .join("");
  return [
    h("path", { key: "area", className: "chart-area", d: `${path}V${y(0)}H${x(0)}z` }),
    h("path", { key: "line", className: "chart-line", d: path }),
  ];
}

/** @param {number[]} values @param {number[]} below What other series have stacked up. @param {Scale} scale */
function bars(values, below, { x, y, slot }) {
  const width = Math.min(Math.max(slot * 0.72, 1), 36);
  const path = values.map((value, index) => {
    if (value <= 0) return "";
    const height = Math.max(y(0) - y(value), 1);
    return `M${x(index) - width / 2} ${y(below[index])}h${width}v${-height}h${-width}z`;
  });
  return h("path", { className: "chart-bar", d: path.join("") });
}

/**
 * The points must be evenly spaced, oldest first. Bars are stacked. `daily` points are UTC days.
 * @param {{label: string, points: any[], series: Series[], kind?: string, daily?: boolean,
 *   format?: (value: number) => string, height?: number}} props
 */
export function Chart({ label, points, series, kind = "line", daily, format, height = 180 }) {
  const { ref, width } = useWidth();
  const [cursor, setCursor] = useState(
    /** @type {{index: number, keyboard: boolean} | null} */ (null),
  );
  const stacked = kind === "bars";
  const last = points.length - 1;
  const values = series.map((one) => points.map((point) => one.value(point) || 0));
  /** @param {number} count */
  const stack = (count) =>
    points.map((_, index) => values.slice(0, count).reduce((sum, row) => sum + row[index], 0));
  const peak = Math.max(0, ...(stacked ? stack(series.length) : values.flat()));
  const ticks = valueTicks(peak, values.flat().every(Number.isInteger));
  const tickLabels = ticks.map((tick) => (format ?? formatCompact)(tick));
  const show = format ?? formatCount;

  const left = 12 + 6.5 * Math.max(3, ...tickLabels.map((text) => text.length));
  const plot = Math.max(width - left - MARGIN.right, 1);
  const bottom = height - MARGIN.bottom;
  const slot = plot / Math.max(stacked ? points.length : last, 1);
  /** @type {Scale} */
  const scale = {
    slot,
    x: (index) => left + (index + (stacked ? 0.5 : 0)) * slot,
    y: (value) => bottom - (value / ticks[ticks.length - 1]) * (bottom - MARGIN.top),
  };
  const { x, y } = scale;

  /** @param {number} index @param {boolean} keyboard */
  const moveTo = (index, keyboard) =>
    setCursor({ index: Math.min(Math.max(index, 0), last), keyboard });
  const at = cursor && last >= 0 ? Math.min(cursor.index, last) : undefined;
  /** @param {PointerEvent} event */
  const onPointer = (event) => {
    const offset =
      event.clientX - /** @type {Element} */ (event.currentTarget).getBoundingClientRect().left;
    moveTo(Math.round((offset - x(0)) / slot), false);
  };
  /** @param {KeyboardEvent} event */
  const onKeyDown = (event) => {
    const from = at ?? points.length;
    const to = {
      ArrowLeft: from - 1,
      ArrowRight: from + 1,
      PageUp: from - 10,
      PageDown: from + 10,
      Home: 0,
      End: last,
    }[event.key];
    if (event.key === "Escape") setCursor(null);
    if (to === undefined) return;
    event.preventDefault();
    moveTo(to, true);
  };

  const drawing = width > 0 &&
    last >= 0 && [
      ...ticks.map((tick, index) =>
        h(
          "g",
          null,
          h("path", {
            className: tick ? "chart-grid" : "chart-axis",
            d: `M${left} ${Math.round(y(tick)) + 0.5}h${plot}`,
          }),
          h("text", { x: left - 8, y: y(tick) + 4, textAnchor: "end" }, tickLabels[index]),
        ),
      ),
      ...timeTicks(points, Math.max(Math.floor(plot / TICK_WIDTH), 1), daily).map(
        ({ index, text }) =>
          h(
            "text",
            { x: Math.min(x(index), width - 20), y: height - 6, textAnchor: "middle" },
            text,
          ),
      ),
      ...series
        .map((one, index) =>
          h(
            "g",
            { className: `series-${one.color}` },
            stacked ? bars(values[index], stack(index), scale) : line(values[index], scale),
            at !== undefined &&
              !stacked &&
              h("circle", { className: "chart-dot", cx: x(at), cy: y(values[index][at]), r: 3.5 }),
          ),
        )
        .reverse(),
      at !== undefined &&
        h("path", { className: "chart-cursor", d: `M${x(at)} ${MARGIN.top}V${bottom}` }),
    ];
  /** @param {Series} one @param {string} [value] */
  const entry = (one, value) =>
    h(
      "div",
      { key: one.label, className: `chart-entry series-${one.color}` },
      h("span", null, one.label),
      value && h("strong", null, ` ${value} `),
    );
  const readout =
    at !== undefined &&
    h(
      "div",
      {
        className: "chart-readout",
        style:
          x(at) > width / 2
            ? { right: Math.min(width - x(at) + 10, width - 190) }
            : { left: Math.min(x(at) + 10, width - 190) },
      },
      h(
        "div",
        { className: "muted" },
        (daily ? dayLabel : secondLabel).format(points[at].at_ms),
        " ",
      ),
      series.map((one, index) => entry(one, show(values[index][at]))),
    );

  return h(
    "div",
    { className: "chart" },
    h(
      "div",
      {
        ref,
        className: "chart-plot",
        style: { height },
        tabIndex: 0,
        role: "group",
        "aria-roledescription": "chart",
        "aria-label": `${label}. Peak ${show(peak)}. The arrow keys read the values.`,
        onKeyDown,
        onPointerMove: onPointer,
        onPointerDown: onPointer,
        onPointerLeave: (event) => event.pointerType === "mouse" && setCursor(null),
        onBlur: () => setCursor(null),
      },
      h("svg", { width, height, "aria-hidden": true }, ...(drawing || [])),
      h(
        "div",
        { "aria-live": cursor?.keyboard === false ? "off" : "polite", "aria-atomic": true },
        readout,
      ),
    ),
    h(
      "div",
      { className: "chart-legend" },
      series.map((one) => entry(one)),
    ),
  );
}
