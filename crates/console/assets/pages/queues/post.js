// The dialog that posts a message.

import { api, Button, Field, FormDialog, formatDuration, h, toast, useState } from "../../kit.js";
import { PRIORITY_DEFAULT, queuePath } from "./model.js";

const ATTRIBUTES_MAX = 32;
const DELAY_MS_MAX = 7 * 86_400_000;
const PRIORITY_MAX = 2 ** 32 - 1;
const ENCODINGS = [
  { value: "body", label: "Text" },
  { value: "body_base64", label: "Base64" },
];
const TYPES = ["String", "Number", { value: "Binary", label: "Binary (base64)" }];

/** @param {Record<string, any>} values @param {number[]} rows */
function attributes(values, rows) {
  const entries = rows.map((row) => {
    const [name, type, value] = ["name", "type", "value"].map((part) => values[`${part}-${row}`]);
    return [name, { type, [type === "Binary" ? "value_base64" : "value"]: value }];
  });
  if (new Set(entries.map(([name]) => name)).size < entries.length)
    throw new Error("Two attributes have the same name.");
  return Object.fromEntries(entries);
}

/** @param {{row: number, onRemove: () => void}} props */
function Attribute({ row, onRemove }) {
  return h(
    "div",
    { className: "queues-attribute", role: "group", "aria-label": "Attribute" },
    h(Field, { name: `name-${row}`, label: "Name", required: true, autoFocus: true }),
    h(Field, { name: `type-${row}`, label: "Type", type: "select", options: TYPES }),
    h(Field, { name: `value-${row}`, label: "Value", required: true }),
    h(Button, { kind: "ghost", icon: "close", label: "Remove attribute", onClick: onRemove }),
  );
}

/** @param {import("./model.js").QueueProps & {onClose: () => void}} props */
export function PostMessage({ project, queue, onClose }) {
  const { name, fifo } = queue;
  const [rows, setRows] = useState(/** @type {number[]} */ ([]));
  /** @param {Record<string, any>} values @param {string} key */
  async function onSubmit(values, key) {
    const message = {
      [values.encoding]: values.encoding === "body" ? values.body : values.body.replace(/\s/g, ""),
      delay_ms: values.delay_ms,
      ordering_key: values.ordering_key || undefined,
      priority: values.priority,
      deduplication_id: values.deduplication_id || undefined,
      attributes: attributes(values, rows),
    };
    const { ids } = await api.post(
      `${queuePath(project, name)}/messages`,
      { messages: [message] },
      { key },
    );
    toast(`Posted message ${ids[0]}.`);
  }
  const add = () => setRows([...rows, (rows.at(-1) ?? 0) + 1]);
  return h(
    FormDialog,
    { title: `Post to ${name}`, submit: "Post", wide: true, onSubmit, onClose },
    h(Field, {
      name: "body",
      label: "Body",
      type: "textarea",
      mono: true,
      rows: 7,
      required: true,
    }),
    h(
      "div",
      { className: "field-row" },
      h(Field, {
        name: "encoding",
        label: "Encoding",
        type: "select",
        options: ENCODINGS,
        hint: "Use base64 for binary data.",
      }),
      h(Field, {
        name: "delay_ms",
        label: "Delay",
        type: "duration",
        max: DELAY_MS_MAX,
        placeholder: queue.delay_ms ? formatDuration(queue.delay_ms) : "None",
        hint: "Such as 30s or 2h.",
      }),
      h(Field, {
        name: "priority",
        label: "Priority",
        type: "number",
        min: 0,
        max: PRIORITY_MAX,
        placeholder: String(PRIORITY_DEFAULT),
        hint: "Lower numbers are delivered first.",
      }),
    ),
    h(
      "div",
      { className: "field-row" },
      h(Field, {
        name: "ordering_key",
        label: "Ordering key",
        required: fifo,
        placeholder: fifo ? undefined : "None",
        hint: "One message of a key at a time.",
      }),
      h(Field, {
        name: "deduplication_id",
        label: "Deduplication id",
        placeholder: queue.content_based_deduplication ? "Hash of the body" : "None",
        hint: "A repeat within 5 minutes is not stored.",
      }),
    ),
    rows.map((row) =>
      h(Attribute, {
        key: row,
        row,
        onRemove: () => setRows(rows.filter((other) => other !== row)),
      }),
    ),
    h(
      "div",
      null,
      h(
        Button,
        { small: true, icon: "plus", disabled: rows.length >= ATTRIBUTES_MAX, onClick: add },
        "Add attribute",
      ),
    ),
  );
}
