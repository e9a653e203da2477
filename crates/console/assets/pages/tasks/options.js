// How a task's options are shown and entered. The list is generated, and each kind has one input.

import { Field, Fragment, formatDuration, h } from "../../kit.js";
import { INHERITED } from "./common.js";
import { isSameLine } from "./line-ends.js";
import { OPTION_ROWS } from "./option-rows.js";

/**
 * @typedef {Record<string, any>} Values
 * @typedef {import("./option-rows.js").Option & {placeholder?: string, min?: number}} Option
 */

/** The rows of a form that are always in view. The other options follow in a closed section. */
const USUAL = [
  ["label", "key", "pool"],
  ["priority", "timeout_ms", "delay_ms", "expires_ms"],
];
/** What differs from the generated row. @type {Record<string, Partial<Option>>} */
const WORDING = {
  pool: { placeholder: INHERITED },
  timeout_ms: { placeholder: INHERITED, min: 1000 },
  delay_ms: { placeholder: "0s" },
  expires_ms: { label: "Expires after", placeholder: "Never", min: 1 },
  supersede: { label: "Supersede number" },
  cost: { placeholder: "1, or LIMIT=AMOUNT" },
  delay_max_ms: { label: "Maximum delay" },
  traceparent: { label: "traceparent" },
  tracestate: { label: "tracestate" },
};
/** @type {Option[]} */
const OPTIONS = OPTION_ROWS.map((row) => ({ ...row, ...WORDING[row.field] }));
const PRIORITIES = [{ value: "", label: INHERITED }, "low", "medium", "high"];
/** The input of any other kind is text. @type {Record<string, string>} */
const INPUT_TYPES = {
  flag: "checkbox",
  duration: "duration",
  delay: "duration",
  priority: "select",
};

/** What the option's input holds for a task; undefined if it is not set. @param {Option} option @param {Values} task */
function inputValue({ field, kind }, task) {
  const value = task[field];
  if (kind === "serial") return value?.toString();
  if (kind !== "cost") return (kind === "duration" ? value : value || undefined) ?? undefined;
  const named = Object.entries(task.limit_costs ?? {}).map((entry) => entry.join("="));
  return (value ? [value, ...named] : named).join(", ") || undefined;
}

/** @param {string} label @param {string} text */
function wholeNumber(label, text) {
  if (/^\s*\d+\s*$/.test(text) && Number.isSafeInteger(Number(text))) return Number(text);
  throw new Error(`${label} must be a whole number.`);
}

/** The fields of the API for what was entered. @param {Option} option @param {any} value @returns {Values} */
function fieldsOf({ field, kind, label }, value) {
  if (kind === "serial") return { [field]: value && wholeNumber(label, value) };
  if (kind !== "cost") return { [field]: value };
  /** @type {Values} */
  const fields = { [field]: undefined, limit_costs: undefined };
  for (const part of value?.split(",") ?? []) {
    const [, limit, amount] = /^(?:(.*)=)?(.*)$/.exec(part) ?? [];
    const number = wholeNumber(label, amount);
    if (limit) fields.limit_costs = { ...fields.limit_costs, [limit.trim()]: number };
    else fields[field] = number;
  }
  return fields;
}

/**
 * The options that the user changed. One that was reset is present as `undefined`.
 * @param {Values} task @param {Values} values
 */
export function optionChanges(task, values) {
  /** @type {Values} */
  const changes = {};
  for (const option of OPTIONS.filter(({ field }) => field in values)) {
    const entered = values[option.field];
    const before = inputValue(option, task);
    const after = option.kind === "duration" ? entered : entered || undefined;
    const isSame =
      typeof entered === "string" ? isSameLine(before ?? "", entered) : before === after;
    if (!isSame) Object.assign(changes, fieldsOf(option, after));
  }
  return changes;
}

/** The fields of a task that are options. @param {Values} task @returns {Values} */
export function optionsOf(task) {
  const fields = [...OPTIONS.map(({ field }) => field), "limit_costs"];
  return Object.fromEntries(fields.map((field) => [field, task[field]]));
}

/**
 * The options that a task has, as items of `KeyValues`.
 * @param {Values} task
 * @param {Record<string, import("../../kit.js").Node[]>} own Replaces the items of these fields.
 */
export function optionItems(task, own = {}) {
  return OPTIONS.map((option) => {
    const [value, type] = [inputValue(option, task), INPUT_TYPES[option.kind]];
    if (option.field in own || value === undefined) return own[option.field];
    if (type === "checkbox") return [option.label, "Yes"];
    return [option.label, type === "duration" ? formatDuration(value) : value];
  });
}

/**
 * `way` names a variant of the model's `WayIn`. An option that it refuses has an input only if the
 * task has it, so that it can be removed.
 * @param {{task: Values, way?: string}} props
 */
export function OptionFields({ task, way = "Submit" }) {
  const shown = OPTIONS.filter(
    (one) => !one.refusedBy.includes(way) || inputValue(one, task) !== undefined,
  );
  const others = shown.filter(({ field }) => !USUAL.flat().includes(field));
  /** @param {Option} option */
  const input = (option) =>
    h(Field, {
      key: option.field,
      name: option.field,
      label: option.label,
      type: INPUT_TYPES[option.kind],
      options: option.kind === "priority" ? PRIORITIES : undefined,
      placeholder: option.placeholder,
      min: option.min,
      defaultValue: inputValue(option, task),
      hint: others.includes(option) && option.help,
    });
  /** @param {string[]} fields */
  const row = (fields) =>
    h(
      "div",
      { className: "field-row" },
      fields.flatMap((field) => shown.filter((one) => one.field === field)).map(input),
    );
  return h(
    Fragment,
    null,
    ...USUAL.map(row),
    h(
      "details",
      { className: "field-more", open: others.some((one) => inputValue(one, task) !== undefined) },
      h("summary", null, "More options"),
      h("div", { className: "stack" }, others.map(input)),
    ),
  );
}
