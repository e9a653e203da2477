// The dialog that adds or edits a notification.

import { api, Field, FormDialog, h, path, toast, useState } from "../../kit.js";
import { describeKind } from "../attention/kinds.js";

/**
 * @typedef {{name: string, format: string, kinds: string[], include_errors: boolean,
 *   heartbeat: boolean, heartbeat_error?: string, signed: boolean, muted_until_ms?: number,
 *   pending: number, failures_in_a_row: number, last_success_at_ms?: number, last_error?: string,
 *   last_refusal?: string, last_failure_at_ms?: number, default_url?: boolean,
 *   active: {kind: string, subject: string}[]}} Notification
 * @typedef {{notifications: Notification[], kinds: string[], default_kinds: string[]}} List
 */

/** `paths` matches the path of the service's URLs. Hosts vary, so they are not compared. */
export const FORMATS = [
  { value: "json", label: "JSON" },
  { value: "slack", label: "Slack", paths: /^\/services\/T\w+\/\w+\/\w+$/ },
  { value: "pagerduty", label: "PagerDuty", paths: /^\/v2\/enqueue$/ },
  { value: "teams", label: "Microsoft Teams", paths: /\/triggers\/\w+\/paths\/invoke$/ },
  { value: "google_chat", label: "Google Chat", paths: /^\/v1\/spaces\/[^/]+\/messages$/ },
  { value: "discord", label: "Discord", paths: /^\/api\/(v\d+\/)?webhooks\/\d+\/[^/]+$/ },
  { value: "mattermost", label: "Mattermost", paths: /\/hooks\/[a-z0-9]{26}$/ },
];

const ENCRYPTED = "URLs and keys are stored encrypted, and cannot be read back.";

/** The fields that say where messages go, and in which format. @param {{before?: Notification}} props */
function Receiver({ before }) {
  const [format, setFormat] = useState(before?.format ?? "json");
  // The format that a URL has selected. The select is uncontrolled, so this is also its key.
  const [detected, setDetected] = useState("");
  const [isChosen, setChosen] = useState(false);
  const [hasNewUrl, setHasNewUrl] = useState(false);
  const isPagerDuty = format === "pagerduty";
  // The cluster keeps neither the URL nor the routing key across a change to or from PagerDuty.
  const isKept = before !== undefined && isPagerDuty === (before.format === "pagerduty");
  const keepsKey = isKept && !hasNewUrl;
  /** @param {string} url */
  function onUrl(url) {
    setHasNewUrl(url.trim() !== "");
    const path = url.trim().replace(/^\w+:\/\/[^/]*|[?#].*/g, "");
    const found = FORMATS.find(({ paths }) => paths?.test(path))?.value;
    if (isChosen || !found) return;
    setFormat(found);
    setDetected(found);
  }
  const unset = isPagerDuty ? "Optional" : undefined;
  return [
    h(Field, {
      key: "url",
      name: "url",
      label: "URL",
      mono: true,
      required: !isKept && !isPagerDuty,
      placeholder: isKept && !before.default_url ? "Unchanged" : unset,
      hint: isPagerDuty && "The default is the Events API of PagerDuty's US region.",
      onChange: onUrl,
    }),
    h(Field, {
      key: `format.${detected}`,
      name: "format",
      label: "Format",
      type: "select",
      options: FORMATS,
      defaultValue: format,
      hint: detected && !isChosen && "The URL has selected this format.",
      onChange: (value) => {
        setFormat(value);
        setChosen(true);
      },
    }),
    isPagerDuty &&
      h(Field, {
        key: "routing_key",
        name: "routing_key",
        label: "Routing key",
        mono: true,
        required: !keepsKey,
        placeholder: keepsKey ? "Unchanged" : undefined,
        hint: "The integration key of an Events API v2 integration.",
      }),
  ];
}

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
    const hidden = (field) => (values[`remove.${field}`] ? "" : values[field]?.trim() || undefined);
    const body = {
      url: hidden("url"),
      heartbeat_url: hidden("heartbeat_url"),
      signing_key: hidden("signing_key"),
      routing_key: hidden("routing_key"),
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
      description:
        before?.format === "pagerduty"
          ? `${ENCRYPTED} If you change the receiver, resolve the open alerts in PagerDuty.`
          : ENCRYPTED,
      wide: true,
      onSubmit,
      onClose,
    },
    !before && h(Field, { name: "name", label: "Name", required: true, placeholder: "on-call" }),
    h(Receiver, { before }),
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
