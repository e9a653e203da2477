// The dialog that adds or edits a notification.

import { api, Field, FormDialog, h, path, toast, useState } from "../../kit.js";
import { describeKind } from "../attention/kinds.js";

/**
 * @typedef {{name: string, format: string, kinds: string[], include_errors: boolean,
 *   heartbeat: boolean, heartbeat_error?: string, signed: boolean, muted_until_ms?: number,
 *   pending: number, failures_in_a_row: number, last_success_at_ms?: number, last_error?: string,
 *   active: {kind: string, subject: string}[]}} Notification
 * @typedef {{notifications: Notification[], kinds: string[], default_kinds: string[]}} List
 */

const FORMATS = [
  { value: "json", label: "JSON" },
  { value: "slack", label: "Slack" },
];

/** An optional value that cannot be read back. @param {{name: string, label: string, hint: string, isSet?: boolean}} props */
function HiddenField({ name, label, hint, isSet }) {
  const [removed, setRemoved] = useState(false);
  return [
    h(Field, {
      key: "value",
      name,
      label,
      hint,
      mono: true,
      disabled: removed,
      placeholder: removed ? "" : isSet ? "Unchanged" : "Optional",
    }),
    isSet &&
      h(Field, {
        key: "remove",
        name: `remove.${name}`,
        label: `Remove the ${label[0].toLowerCase()}${label.slice(1)}`,
        type: "checkbox",
        onChange: setRemoved,
      }),
  ];
}

/** @param {{base: string, ofCluster: boolean, list: List, notification?: Notification, onClose: () => void}} props */
export function NotificationDialog({ base, ofCluster, list, notification: before, onClose }) {
  const chosen = before?.kinds ?? [];
  const [filtered, setFiltered] = useState(chosen.length > 0);
  /** @param {Record<string, any>} values @param {string} key */
  async function onSubmit(values, key) {
    const name = before?.name ?? values.name.trim();
    if (!name) throw new Error("Name must not be blank.");
    if (!before && list.notifications.some((one) => one.name === name))
      throw new Error("A notification has this name already. Edit it, or choose another name.");
    const kinds = list.kinds.filter((kind) => values[`kind.${kind}`]);
    if (filtered && kinds.length === 0) throw new Error("Choose at least one kind.");
    /** An absent value is kept, and an empty one removed. @param {string} field */
    const hidden = (field) => (values[`remove.${field}`] ? "" : values[field].trim() || undefined);
    const body = {
      url: hidden("url"),
      heartbeat_url: hidden("heartbeat_url"),
      signing_key: hidden("signing_key"),
      format: values.format,
      kinds,
      include_errors: values.include_errors,
    };
    await api.put(base + path`/${name}`, body, { key });
    toast(`Saved notification ${name}.`);
  }
  return h(
    FormDialog,
    {
      title: before ? `Edit ${before.name}` : "Add a notification",
      description: "URLs and the signing key are stored encrypted, and cannot be read back.",
      wide: true,
      onSubmit,
      onClose,
    },
    h(
      "div",
      { className: "field-row" },
      !before && h(Field, { name: "name", label: "Name", required: true, placeholder: "on-call" }),
      h(Field, {
        name: "format",
        label: "Format",
        type: "select",
        options: FORMATS,
        defaultValue: before?.format,
      }),
    ),
    h(Field, {
      name: "url",
      label: "URL",
      mono: true,
      required: !before,
      placeholder: before && "Unchanged",
    }),
    h(Field, {
      name: "filtered",
      label: "Send only some kinds",
      type: "checkbox",
      defaultValue: filtered,
      onChange: setFiltered,
    }),
    filtered &&
      h(
        "div",
        { className: "field-choices", role: "group", "aria-label": "Kinds" },
        list.kinds.map((kind) =>
          h(Field, {
            key: kind,
            name: `kind.${kind}`,
            label: describeKind(kind).title,
            type: "checkbox",
            defaultValue: chosen.includes(kind),
          }),
        ),
      ),
    h(Field, {
      name: "include_errors",
      label: "Include error texts",
      type: "checkbox",
      defaultValue: before?.include_errors,
      hint: !ofCluster && "They can contain your users' data. Payloads are never sent.",
    }),
    h(HiddenField, {
      name: "heartbeat_url",
      label: "Heartbeat URL",
      isSet: before?.heartbeat,
      hint: "Called regularly, so that an outside monitor notices when the cluster is down.",
    }),
    h(HiddenField, {
      name: "signing_key",
      label: "Signing key",
      isSet: before?.signed,
      hint: "A Standard Webhooks key, whsec_…, with which the receiver verifies messages.",
    }),
  );
}
