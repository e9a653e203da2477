// The dialog that creates a code package, or a new revision of one.

import {
  ApiError,
  api,
  Dialog,
  Field,
  FormDialog,
  h,
  href,
  Notice,
  navigate,
  newKey,
  openDialog,
  path,
  plural,
  Text,
  toast,
} from "../../kit.js";
import { editableVariables, settingChanges } from "./changes.js";
import { SETTING_INPUTS } from "./inputs.js";
import { MoveField } from "./move.js";
import { zipOf } from "./zip.js";

/** @typedef {import("./settings.js").Settings} Settings */

const RUNTIMES = ["sh", "bash", "python", "node", "ruby", "php", "perl", "java", "binary"];
/** The highest value of the quota `package_bytes_max`. */
const PACKAGE_BYTES_MAX = 256 << 20;
/** The plain inputs that share a row. */
const ROWS = [
  ["retries", "retry_delay_ms", "retry_delay_max_ms"],
  ["pool", "timeout_ms", "memory_mib"],
  ["cpus", "disk_mib", "shm_mib"],
  ["concurrency_max", "priority"],
];
/** The plain inputs without a place of their own, which end the form. */
const TRAILING = Object.keys(SETTING_INPUTS).filter(
  (name) => ![...ROWS.flat(), "reuse"].includes(name),
);

/**
 * Reports a new revision. Warnings and removed settings need more time to read than a toast gives.
 * @param {{name: string, revision: number, warnings?: string[], dropped_settings?: string[],
 *   moved?: number}} created
 */
export function announce({ name, revision, warnings = [], dropped_settings = [], moved }) {
  const title = `Created revision ${revision} of ${name}${moved ? `, and moved ${plural(moved, "task")}` : ""}`;
  const removed = `Settings that it no longer has: ${dropped_settings.join(", ")}`;
  const notes = dropped_settings.length > 0 ? [removed, ...warnings] : warnings;
  if (notes.length === 0) return toast(title);
  const notices = notes.map((value) =>
    h(Notice, { key: value, tone: "warn" }, h(Text, { value, max: 1000 })),
  );
  openDialog((onClose) => h(Dialog, { title, onClose }, notices));
}

/**
 * @param {string} url @param {Settings} settings @param {File | undefined} file
 * @param {{key: string, signal: AbortSignal}} options
 */
async function put(url, settings, file, options) {
  if (!file) return api.put(url, settings, options);
  if (file.size > PACKAGE_BYTES_MAX) throw new Error("A package may have at most 256 MiB.");
  const boundary = newKey();
  /** @param {string} name */
  const part = (name) => `--${boundary}\r\nContent-Disposition: form-data; name="${name}"\r\n\r\n`;
  // Unlike FormData, a Blob gets the client's handling of uploads: retries, and no time limit.
  const form = new Blob([
    `${part("settings")}${JSON.stringify(settings)}\r\n${part("package")}`,
    isZip(file) ? file : await zipOf(file),
    `\r\n--${boundary}--\r\n`,
  ]);
  const headers = { "Content-Type": `multipart/form-data; boundary=${boundary}` };
  return api.put(url, form, { ...options, headers });
}

/** @param {File} file */
const isZip = (file) => /\.zip$/i.test(file.name);

/** An upload under a name in use would replace that code package unnoticed. @param {string} url */
async function requireUnused(url) {
  try {
    await api.get(url);
  } catch (error) {
    // A token may deploy what it may not read.
    if (error instanceof ApiError && [403, 404].includes(error.status)) return;
    throw error;
  }
  throw new Error("A function has this name already. Open it to add a revision.");
}

/** @param {{settings: Settings}} props */
function MoreFields({ settings }) {
  const variables = editableVariables(settings);
  const hidden = Object.keys(settings.env ?? {}).length > variables.length;
  /** @param {keyof Settings} name @param {string} label @param {Partial<Parameters<typeof Field>[0]>} rest */
  const field = (name, label, rest) =>
    h(Field, { name, label, defaultValue: settings[name], ...rest });
  /** @param {string} name */
  const plain = (name) =>
    field(/** @type {keyof Settings} */ (name), SETTING_INPUTS[name].label, SETTING_INPUTS[name]);
  return h(
    "details",
    { className: "code-more" },
    h("summary", null, "Retries, limits and environment"),
    h(
      "div",
      { className: "stack" },
      ...ROWS.map((row) => h("div", { className: "field-row" }, ...row.map(plain))),
      field("env", "Environment", {
        type: "textarea",
        mono: true,
        rows: 3,
        defaultValue: variables.map(([name, value]) => `${name}=${value}`).join("\n"),
        hint: `One NAME=VALUE a line. Every reader of the project can see them.${hidden ? " Values with line breaks are kept, and not shown." : ""}`,
      }),
      field("secrets", "Secrets", {
        mono: true,
        defaultValue: settings.secrets?.join(" "),
        hint: "Names of the project's secrets, which tasks get as variables.",
      }),
      field("config", "Config", {
        type: "textarea",
        mono: true,
        rows: 3,
        hint: "The task reads it from $CONFIG_FILE.",
      }),
      plain("reuse"),
      field("warm", "Keep the process warm, as a client of the Lambda API", { type: "checkbox" }),
      ...TRAILING.map(plain),
    ),
  );
}

/** @param {{project: string, code?: import("./settings.js").Code, onClose: () => void}} props */
export function UploadDialog({ project, code, onClose }) {
  /** @type {Settings} */
  const previous = code ?? {};
  /** @param {Record<string, any>} values @param {string} key @param {AbortSignal} signal */
  async function onSubmit(values, key, signal) {
    const name = code?.name ?? values.name.trim();
    if (!name) throw new Error("Name must not be blank.");
    const url = path`/v1/projects/${project}/codes/${name}`;
    const settings = {
      ...settingChanges(previous, values),
      move_waiting: values.move_waiting || undefined,
    };
    const { file } = values;
    // A single script is what runs, unless there is a command or the user named another file.
    if (file && !isZip(file) && !values.command) settings.file_name ||= file.name;
    if (!code) await requireUnused(url);
    const created = await put(url, settings, file, { key, signal });
    if (!code) navigate(href(project, "code", [name]));
    announce(created);
  }
  return h(
    FormDialog,
    {
      title: code ? `New revision of ${code.name}` : "Upload code",
      description: code && `What you do not change is kept from revision ${code.revision}.`,
      submit: code ? "Create revision" : "Upload",
      wide: true,
      onClose,
      onSubmit,
      abortable: true,
    },
    !code && h(Field, { name: "name", label: "Name", required: true, placeholder: "send-email" }),
    h(Field, {
      name: "file",
      label: "Script or zip",
      type: "file",
      hint: code?.package_bytes
        ? "Without a file, the current package is kept."
        : "A single script runs as it is. An image or a command needs no file.",
    }),
    h(Field, {
      name: "command",
      label: "Command",
      type: "textarea",
      mono: true,
      rows: 2,
      defaultValue: previous.command,
      hint: "A shell command, run in the unpacked package. Or name a file to run below.",
    }),
    h(
      "div",
      { className: "field-row" },
      h(Field, {
        name: "file_name",
        label: "File to run",
        mono: true,
        defaultValue: previous.file_name,
      }),
      h(Field, {
        name: "runtime",
        label: "Runtime",
        options: RUNTIMES,
        placeholder: "Inferred",
        defaultValue: previous.runtime,
      }),
      h(Field, { name: "image", label: "Image", mono: true, defaultValue: previous.image }),
    ),
    h(Field, {
      name: "handler",
      label: "Handler",
      mono: true,
      placeholder: "module.function",
      defaultValue: previous.handler,
      hint: "A Python or Node function to call for each task, in a process that stays alive.",
    }),
    code && code.revision_policy !== "latest" && h(MoveField, { code }),
    h(MoreFields, { settings: previous }),
  );
}
