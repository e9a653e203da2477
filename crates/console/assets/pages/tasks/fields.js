// Form fields for a task's payload, as used to run code, retry a task and edit a schedule.
// What the user does not change is never sent in another form.

import { Field, Fragment, formatBytes, fromBase64, h, toBase64 } from "../../kit.js";
import { restoreLineEnds } from "./line-ends.js";
import { optionChanges } from "./options.js";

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
 * The payload and the options that the user changed. One that was reset is present as `undefined`.
 * @param {TaskSettings} task
 * @param {Record<string, any>} values
 * @returns {Promise<TaskSettings>}
 */
export async function taskChanges(task, values) {
  return { ...(await payloadChange(task, values)), ...optionChanges(task, values) };
}
