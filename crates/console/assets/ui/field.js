// Labelled inputs. They are uncontrolled, so data that arrives meanwhile never resets them.

import { exactBytes, exactDuration, parseBytes, parseDuration } from "../lib/format.js";
import { h, useId, useState } from "../vendor/react.js";
import { classes } from "./basics.js";
import { oneLine } from "./layout.js";

/**
 * @import { Node } from "../vendor/react.js"
 * @typedef {{input: string, parse: (text: string) => number, format: (value: number) => string,
 *   expected: string}} NumericType
 */

/** @param {number} ms */
function localDateTime(ms) {
  return new Date(ms - new Date(ms).getTimezoneOffset() * 60_000).toISOString().slice(0, 16);
}

/** @type {Record<string, NumericType | undefined>} */
const NUMERIC = {
  number: { input: "number", parse: Number, format: String, expected: "a number" },
  duration: {
    input: "text",
    parse: parseDuration,
    format: exactDuration,
    expected: "a duration such as 90s, 15m or 1h30m",
  },
  size: {
    input: "text",
    parse: parseBytes,
    format: exactBytes,
    expected: "a size such as 512 MiB or 2 GiB",
  },
  datetime: {
    input: "datetime-local",
    parse: Date.parse,
    format: localDateTime,
    expected: "a date and time",
  },
};

/** The value of a field's input, by its type. NaN if it cannot be read. @param {HTMLInputElement} input */
function read(input) {
  const type = input.dataset.type ?? "text";
  if (type === "checkbox") return input.checked;
  if (type === "file") return input.files?.[0];
  const numeric = NUMERIC[type];
  if (!numeric) return input.value;
  return input.value.trim() === "" ? undefined : numeric.parse(input.value);
}

/** What is wrong with a value, as the end of "LABEL must be …". @param {HTMLInputElement} input @param {unknown} value */
function problem(input, value) {
  const { type = "", min, max } = input.dataset;
  const numeric = NUMERIC[type];
  if (!numeric || typeof value !== "number") return undefined;
  if (!(Math.abs(value) <= Number.MAX_SAFE_INTEGER)) return numeric.expected;
  if (min && value < Number(min)) return `at least ${numeric.format(Number(min))}`;
  if (max && value > Number(max)) return `at most ${numeric.format(Number(max))}`;
  return undefined;
}

/**
 * The values of a form's fields, by name. Throws for the first invalid one, and focuses it.
 * @param {HTMLFormElement} form
 */
export function formValues(form) {
  /** @type {Record<string, any>} */
  const values = {};
  for (const element of form.querySelectorAll("[data-type]")) {
    const input = /** @type {HTMLInputElement} */ (element);
    const value = read(input);
    const expected = problem(input, value);
    input.setAttribute("aria-invalid", String(Boolean(expected)));
    if (expected) {
      input.closest("details")?.setAttribute("open", "");
      input.focus();
      throw new Error(`${input.labels?.[0].textContent} must be ${expected}.`);
    }
    values[input.name] = value;
  }
  return values;
}

/**
 * @param {{name: string, label: Node, hint?: Node, type?: string, defaultValue?: any,
 *   required?: boolean, disabled?: boolean, options?: (string | {value: string, label: string})[],
 *   placeholder?: string, mono?: boolean, min?: number, max?: number, step?: number | string,
 *   rows?: number, accept?: string, pattern?: string, maxLength?: number, autoComplete?: string,
 *   autoFocus?: boolean, onChange?: (value: any) => unknown}} props
 */
export function Field({
  label,
  hint,
  type = "text",
  defaultValue,
  options,
  mono,
  min,
  max,
  onChange,
  ...rest
}) {
  const id = useId();
  const numeric = NUMERIC[type];
  const [initial] = useState(
    numeric && typeof defaultValue === "number" ? numeric.format(defaultValue) : defaultValue,
  );
  const common = {
    id,
    className: mono ? "mono" : undefined,
    "data-type": type,
    "data-min": min,
    "data-max": max,
    "aria-describedby": hint ? `${id}-hint` : undefined,
    onChange:
      onChange &&
      ((/** @type {{target: HTMLInputElement}} */ event) => onChange(read(event.target))),
    ...rest,
  };
  const typed = {
    defaultValue: initial ?? undefined,
    autoComplete: "off",
    autoCapitalize: "none",
    spellCheck: false,
  };
  const choices = options?.map((option) => {
    const { value, label } = typeof option === "string" ? { value: option, label: option } : option;
    return h("option", { key: value, value }, oneLine(label));
  });

  function control() {
    if (type === "checkbox")
      return h("input", { type, defaultChecked: Boolean(initial), ...common });
    if (type === "file") return h("input", { type, ...common });
    if (type === "textarea") return h("textarea", { rows: 5, ...typed, ...common });
    if (type === "select") return h("select", { defaultValue: initial, ...common }, choices);
    return h("input", {
      type: numeric?.input ?? type,
      list: choices && `${id}-list`,
      ...typed,
      ...common,
    });
  }
  return h(
    "div",
    { className: classes("field", type === "checkbox" && "check") },
    h("label", { htmlFor: id }, label),
    control(),
    choices && type !== "select" && h("datalist", { id: `${id}-list` }, choices),
    hint && h("div", { className: "field-hint", id: `${id}-hint` }, hint),
  );
}
