// Numbers, durations, sizes and times as text, and back. A missing value is shown as a dash.

/** @typedef {number | null | undefined} Amount */

const NONE = "–";
/** @type {[string, number][]} */
const DURATION_UNITS = [
  ["d", 86_400_000],
  ["h", 3_600_000],
  ["m", 60_000],
  ["s", 1000],
  ["ms", 1],
];
const SIZE_UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];

const whole = new Intl.NumberFormat("en-US", { maximumFractionDigits: 0 });
const short = new Intl.NumberFormat("en-US", { maximumSignificantDigits: 3 });
const compact = new Intl.NumberFormat("en-US", {
  notation: "compact",
  maximumSignificantDigits: 3,
});
const dateTime = new Intl.DateTimeFormat("en-US", {
  year: "numeric",
  month: "short",
  day: "numeric",
  hour: "2-digit",
  minute: "2-digit",
  second: "2-digit",
  hourCycle: "h23",
  timeZoneName: "short",
});

/** @param {(value: number) => string} format @returns {(value: Amount) => string} */
const orNone = (format) => (value) =>
  value === null || value === undefined || !Number.isFinite(Number(value))
    ? NONE
    : format(Number(value));

export const formatCount = orNone((count) => whole.format(count));

/** Three significant digits at most: 0.25, 12.5, 1.2K. */
export const formatCompact = orNone((value) => compact.format(Math.round(value * 100) / 100));

export const formatRate = orNone((perSecond) =>
  perSecond > 0 && perSecond < 0.01 ? "<0.01/s" : `${formatCompact(perSecond)}/s`,
);

/** Formats a share from 0 to 1. Only exactly none and all are 0% and 100%. */
export const formatPercent = orNone((share) => {
  if (share > 0 && share < 0.001) return "<0.1%";
  const percent = Math.round(share * 1000) / 10;
  return `${share < 1 ? Math.min(percent, 99.9) : percent}%`;
});

/** @param {number} ms */
function durationParts(ms) {
  let rest = Math.round(ms);
  return DURATION_UNITS.map(([unit, size]) => {
    const count = Math.floor(rest / size);
    rest -= count * size;
    return count > 0 ? `${count}${unit}` : "";
  });
}

/** The two largest units: 250ms, 1.5s, 3m 20s, 2d 4h. */
export const formatDuration = orNone((ms) => {
  if (ms <= 0) return "0s";
  if (ms < 999.5) return `${Math.round(ms)}ms`;
  if (ms < 10_000) return `${Math.round(ms / 100) / 10}s`;
  const parts = durationParts(Math.round(ms / 1000) * 1000);
  const first = parts.findIndex(Boolean);
  return parts
    .slice(first, first + 2)
    .join(" ")
    .trim();
});

/** A duration that `parseDuration` reads back unchanged. @param {number} ms */
export const exactDuration = (ms) => durationParts(ms).join("") || "0s";

/**
 * Reads `90s`, `1h 30m` or plain seconds as milliseconds; NaN if it is none of these.
 * @param {string} text
 */
export function parseDuration(text) {
  const plain = text
    .trim()
    .toLowerCase()
    .replace(/^[\d.]+$/, "$&s");
  let ms = 0;
  const rest = plain.replace(/(\d+(?:\.\d+)?) *(ms|[dhms]) */g, (_, count, name) => {
    ms += Number(count) * (DURATION_UNITS.find(([unit]) => unit === name)?.[1] ?? Number.NaN);
    return "";
  });
  return plain && !rest ? Math.round(ms) : Number.NaN;
}

export const formatBytes = orNone((bytes) => {
  const power = Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), SIZE_UNITS.length - 1);
  const value = bytes / 1024 ** power;
  return `${(value < 100 ? short : whole).format(value)} ${SIZE_UNITS[power]}`;
});

/** A size that `parseBytes` reads back unchanged. @param {number} bytes */
export function exactBytes(bytes) {
  const power = bytes > 0 ? SIZE_UNITS.findLastIndex((_, index) => bytes % 1024 ** index === 0) : 0;
  return `${bytes / 1024 ** power} ${SIZE_UNITS[power]}`;
}

/**
 * Reads `512 MiB`, `2G`, `5 MB` or plain bytes; NaN if it is none of these. Only units like `MB`
 * are decimal.
 * @param {string} text
 */
export function parseBytes(text) {
  const match = /^(\d+(?:\.\d+)?) *(?:([kmgtp])(ib?|b)?|b)?$/.exec(text.trim().toLowerCase());
  if (!match) return Number.NaN;
  const power = match[2] ? "kmgtp".indexOf(match[2]) + 1 : 0;
  return Math.round(Number(match[1]) * (match[3] === "b" ? 1000 : 1024) ** power);
}

/** Date and time in the viewer's zone. */
export const formatTime = orNone((ms) =>
  Number.isNaN(new Date(ms).getTime()) ? NONE : dateTime.format(ms),
);

/** `5m ago` or `in 2h 30m`. @param {number} ms @param {number} [nowMs] */
export function formatRelative(ms, nowMs = Date.now()) {
  const distance = Math.abs(nowMs - ms);
  if (distance < 2000) return ms > nowMs ? "now" : "just now";
  const step = distance < 60_000 ? 1000 : distance < 7 * 86_400_000 ? 60_000 : 86_400_000;
  const text = formatDuration(Math.floor(distance / step) * step);
  return ms > nowMs ? `in ${text}` : `${text} ago`;
}

export const timeZone = () => dateTime.resolvedOptions().timeZone;

/** `1 task`, `2,000 tasks`. @param {number} count @param {string} one @param {string} [many] */
export const plural = (count, one, many = `${one}s`) =>
  `${formatCount(count)} ${count === 1 ? one : many}`;
