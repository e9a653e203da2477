// The names of a project's secrets. No API returns their values.

import {
  api,
  Button,
  Card,
  Confirm,
  Dialog,
  Empty,
  Field,
  FormDialog,
  h,
  Notice,
  openDialog,
  Panel,
  path,
  Table,
  Text,
  Time,
  toast,
  useGet,
  useSession,
  useState,
} from "../../kit.js";

/** @typedef {{name: string, changed_at_ms: number, key_id: string}} Secret */

/**
 * Warnings need more time to read than a toast gives.
 * @param {string} name @param {{warnings?: string[]}} stored
 */
function announce(name, { warnings = [] }) {
  if (warnings.length === 0) return toast(`Set secret ${name}.`);
  const notices = warnings.map((text) => h(Notice, { key: text, tone: "warn" }, text));
  openDialog((onClose) => h(Dialog, { title: `Set secret ${name}`, onClose }, notices));
}

/** @param {{url: string, name?: string, secrets: Secret[], onClose: () => void}} props */
function SetSecret({ url, name: fixed, secrets, onClose }) {
  const [name, setName] = useState(fixed ?? "");
  const [multiline, setMultiline] = useState(false);
  const [pasted, setPasted] = useState("");
  /** A password input would drop the line breaks, which a PEM key needs. @param {ClipboardEvent} event */
  function onPaste(event) {
    const text = event.clipboardData?.getData("text") ?? "";
    if (multiline || !/[\r\n]/.test(text.trimEnd())) return;
    event.preventDefault();
    setPasted(text);
    setMultiline(true);
  }
  const replaces = secrets.some((secret) => secret.name === name);
  /** @param {Record<string, any>} values @param {string} key */
  async function onSubmit({ value }, key) {
    announce(name, await api.put(url + path`/${name}`, { value }, { key }));
  }
  return h(
    FormDialog,
    {
      title: fixed ? `Replace the value of ${fixed}` : "Set a secret",
      description: "Attempts that start afterwards get this value. It cannot be read back.",
      submit: replaces ? "Replace value" : "Save",
      onSubmit,
      onClose,
    },
    !fixed &&
      h(Field, {
        name: "name",
        label: "Name",
        required: true,
        mono: true,
        placeholder: "DB_PASSWORD",
        onChange: setName,
        hint: "The name of its environment variable: letters, digits and underscores.",
      }),
    !fixed &&
      replaces &&
      h(Notice, { tone: "warn" }, "A secret with this name exists. Its value will be replaced."),
    h(
      "div",
      { onPaste },
      h(Field, {
        key: String(multiline),
        defaultValue: multiline ? pasted : "",
        autoFocus: Boolean(pasted),
        name: "value",
        label: "Value",
        type: multiline ? "textarea" : "password",
        required: true,
        mono: true,
        autoComplete: multiline ? "off" : "new-password",
      }),
    ),
    h(Field, {
      key: pasted,
      defaultValue: multiline,
      name: "multiline",
      label: "Several lines, visible while you type",
      type: "checkbox",
      onChange: (checked) => {
        setMultiline(checked);
        setPasted("");
      },
    }),
  );
}

/** @param {string} url @param {string} name */
function confirmDelete(url, name) {
  /** @param {string} key */
  async function onConfirm(key) {
    await api.delete(url + path`/${name}`, undefined, { key });
    toast(`Deleted secret ${name}.`);
  }
  openDialog((onClose) =>
    h(
      Confirm,
      {
        title: `Delete secret ${name}?`,
        confirm: "Delete secret",
        danger: true,
        onConfirm,
        onClose,
      },
      "Tasks of functions that still name it will fail, as will routes and subscribers that sign with it. This cannot be undone.",
    ),
  );
}

/** @param {{project: string}} props */
export function Secrets({ project }) {
  const writes = useSession().can("member");
  const url = path`/v1/projects/${project}/secrets`;
  const list = useGet(url);
  /** @type {Secret[]} */
  const secrets = list.data?.secrets ?? [];
  /** @param {string} [name] */
  const set = (name) => openDialog((onClose) => h(SetSecret, { url, name, secrets, onClose }));
  /** @param {Secret} secret */
  const actions = ({ name }) =>
    h(
      "div",
      { className: "row" },
      h(Button, { small: true, onClick: () => set(name) }, "Replace"),
      h(Button, {
        small: true,
        kind: "ghost",
        icon: "trash",
        label: `Delete ${name}`,
        onClick: () => confirmDelete(url, name),
      }),
    );
  /** @type {(import("../../kit.js").Column | false)[]} */
  const columns = [
    {
      label: "Name",
      sort: (row) => row.name,
      wide: true,
      cell: ({ name }) => h(Text, { value: name, mono: true }),
    },
    {
      label: "Last set",
      sort: (row) => row.changed_at_ms,
      cell: (secret) => h(Time, { ms: secret.changed_at_ms }),
    },
    {
      label: "Encryption key",
      cell: (secret) => h("span", { className: "mono muted" }, secret.key_id),
    },
    writes && { label: "Actions", actions: true, cell: actions },
  ];
  const empty = h(Empty, {
    icon: "lock",
    title: "No secrets",
    command: "bessemer secret set DB_PASSWORD",
  });
  return h(
    Card,
    {
      title: "Secrets",
      description:
        "Tasks get them as environment variables. Values are encrypted, and never shown.",
      actions:
        writes && h(Button, { kind: "primary", icon: "plus", onClick: () => set() }, "Set secret"),
      flush: true,
    },
    h(Panel, {
      of: list,
      render: () =>
        h(Table, {
          label: "Secrets",
          rows: secrets,
          rowKey: (secret) => secret.name,
          columns,
          empty,
        }),
    }),
  );
}
