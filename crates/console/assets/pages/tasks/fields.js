// Form fields for a task's payload and options, as used to run code, retry a task and edit a
// schedule. What the user does not change is never sent in another form.

import { Field, Fragment, formatBytes, fromBase64, h, toBase64 } from "../../kit.js";
import { INHERITED } from "./common.js";
import { isSameLine, restoreLineEnds } from "./line-ends.js";

/** @typedef {import("./common.js").TaskSettings} TaskSettings */

const PAYLOAD_BYTES_MAX = 1_048_576;

/** What happens to a payload that a textarea cannot hold; empty for any other. @param {TaskSettings} task */
function opaquePayload({ payload = "", payload_base64 }) {
  const { size } = new Blob([payload_base64 ? fromBase64(payload_base64) : payload]);
  if (size > PAYLOAD_BYTES_MAX) {
    return `The payload has ${formatBytes(size)}, which is more than a new task may have. To keep it, change only the delay.`;
  }
  if (!payload_base64) return "";
  return `The payload is binary (${formatBytes(size)}). It is kept unless you enter text or choose a file.`;
}

/** @param {{task: TaskSettings, rows?: number, limit?: string}} props */
export function PayloadFields({ task, rows = 6, limit = "1 MiB" }) {
  const opaque = opaquePayload(task);
  return h(
    Fragment,
    null,
    h(Field, {
      name: "payload",
      label: "Payload",
      type: "textarea",
      mono: true,
      rows,
      defaultValue: opaque ? "" : task.payload,
      hint: opaque || `The task reads it from $PAYLOAD_FILE. Up to ${limit}.`,
    }),
    h(Field, { name: "payload_file", label: "Or use a file's bytes", type: "file" }),
  );
}

/** @param {{task: TaskSettings}} props */
export function OptionFields({ task }) {
  const priorities = [{ value: "", label: INHERITED }, "low", "medium", "high"];
  return h(
    Fragment,
    null,
    h(
      "div",
      { className: "field-row" },
      h(Field, { name: "label", label: "Label", defaultValue: task.label }),
      h(Field, { name: "key", label: "Key", defaultValue: task.key }),
      h(Field, { name: "pool", label: "Pool", placeholder: INHERITED, defaultValue: task.pool }),
    ),
    h(
      "div",
      { className: "field-row" },
      h(Field, {
        name: "priority",
        label: "Priority",
        type: "select",
        options: priorities,
        defaultValue: task.priority ?? "",
      }),
      h(Field, {
        name: "timeout_ms",
        label: "Timeout",
        type: "duration",
        placeholder: INHERITED,
        min: 1000,
        defaultValue: task.timeout_ms,
      }),
      h(Field, {
        name: "delay_ms",
        label: "Delay",
        type: "duration",
        placeholder: "0s",
        defaultValue: task.delay_ms || undefined,
      }),
      h(Field, {
        name: "expires_ms",
        label: "Expires after",
        type: "duration",
        placeholder: "Never",
        min: 1,
        defaultValue: task.expires_ms,
      }),
    ),
  );
}

/** @param {TaskSettings} task @param {Record<string, any>} values @returns {Promise<TaskSettings>} */
export async function payloadChange(task, { payload, payload_file: file }) {
  if (file) {
    if (file.size > PAYLOAD_BYTES_MAX) {
      throw new Error(`The file has ${formatBytes(file.size)}; a payload may have up to 1 MiB.`);
    }
    return { payload_base64: toBase64(new Uint8Array(await file.arrayBuffer())) };
  }
  const shown = opaquePayload(task) ? "" : (task.payload ?? "");
  const edited = restoreLineEnds(shown, payload);
  return edited === shown ? {} : { payload: edited };
}

/**
 * The settings that the user changed. A priority or pool that was reset is the empty string, and
 * such a timeout or expiry is present as `undefined`.
 * @param {TaskSettings} task
 * @param {Record<string, any>} values
 * @returns {Promise<TaskSettings>}
 */
export async function taskChanges(task, values) {
  const changes = await payloadChange(task, values);
  if (!isSameLine(task.label ?? "", values.label)) changes.label = values.label;
  if (!isSameLine(task.key ?? "", values.key)) changes.key = values.key;
  if (!isSameLine(task.pool ?? "", values.pool)) changes.pool = values.pool;
  if (values.priority !== (task.priority ?? "")) changes.priority = values.priority;
  if (values.timeout_ms !== task.timeout_ms) changes.timeout_ms = values.timeout_ms;
  if ((values.delay_ms ?? 0) !== (task.delay_ms ?? 0)) changes.delay_ms = values.delay_ms ?? 0;
  if (values.expires_ms !== task.expires_ms) changes.expires_ms = values.expires_ms;
  return changes;
}
