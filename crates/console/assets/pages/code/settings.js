// The settings of a revision: their names, how they are shown, and what differs between two.

import {
  Body,
  Card,
  formatBytes,
  formatDuration,
  h,
  href,
  KeyValues,
  Text,
  Time,
} from "../../kit.js";
import { CodeLink, DestinationLink, formatMib } from "../tasks/common.js";
import { SETTING_INPUTS } from "./inputs.js";

/**
 * @typedef {import("./inputs.js").Settings} Settings
 * @typedef {Settings & {revision: number, package_bytes?: number, package_checksum?: string,
 *   created_at_ms: number}} Revision
 * @typedef {Revision & {name: string, paused: boolean, changed_at_ms: number, waiting: number,
 *   running: number, limits?: import("./inputs.js").Limits, application?: string,
 *   waiting_on_older_revisions?: number}} Code
 * @typedef {{project: string, code: Code}} CodeProps
 */

/** What has its own wording, here and in `SettingsView`. @type {[keyof Revision, string][]} */
const WORDED = [
  ["package_checksum", "files"],
  ["command", "command"],
  ["file_name", "file to run"],
  ["handler", "handler"],
  ["warm", "warm process"],
  ["warm_min", "instances kept ready"],
  ["lambda_compat", "Lambda compatibility"],
  ["on_workers", "where it runs"],
  ["architecture", "architecture"],
  ["runtime", "runtime"],
  ["stack", "stack"],
  ["image", "image"],
  ["config", "config"],
  ["env", "environment"],
  ["secrets", "secrets"],
  ["allow", "permissions"],
  ["concurrency_max", "concurrency"],
  ["retries", "retries"],
  ["retry_delay_ms", "retry delay"],
  ["retry_delay_max_ms", "retry backoff"],
  ["pool", "default pool"],
  ["timeout_ms", "default timeout"],
  ["memory_mib", "memory"],
  ["volumes", "volumes"],
  ["devices", "devices"],
  ["priority", "priority"],
  ["reuse", "container reuse"],
  ["writable_root", "writable root"],
  ["on_success", "on success"],
  ["on_failure", "on failure"],
  ["on_cancel", "on cancel"],
  ["on_abort", "on abort"],
  ["aliases", "aliases"],
  ["at_most_once", "at most once"],
];

/** Any other setting is shown under the label of its input. */
const PLAIN = Object.entries(SETTING_INPUTS)
  .map(([name, input]) => ({ ...input, name: /** @type {keyof Settings} */ (name) }))
  .filter(({ name }) => !WORDED.some(([key]) => key === name));
const COMPARED = WORDED.concat(PLAIN.map(({ name, label }) => [name, label.toLowerCase()]));

/** @param {string} type @param {any} value */
function plainValue(type, value) {
  if (type === "checkbox") return value ? "On" : "Off";
  return type === "duration" && value !== undefined ? formatDuration(value) : value;
}

/** The names of what differs. @param {Revision} a @param {Revision} b */
export function differences(a, b) {
  const differing = COMPARED.filter(([key]) => JSON.stringify(a[key]) !== JSON.stringify(b[key]));
  return differing.map(([, label]) => label);
}

/** Keeps a suffix such as `-dirty`. @param {string} [hash] */
export const shortHash = (hash) =>
  hash
    ? h("code", { className: "nowrap", title: hash }, hash.replace(/^([\da-f]{12})[\da-f]+/, "$1"))
    : h("span", { className: "muted" }, "–");

/** What a revision starts. @param {{of: Settings}} props */
export function Starts({ of: { command, handler, file_name, image } }) {
  return h(Text, { value: command || handler || file_name || image, mono: true, max: 70 });
}

/** @param {string | undefined} value */
const mono = (value) => value && h(Text, { value, mono: true, max: 2000 });

/** @param {Settings} settings */
function retryDelay({ retry_delay_ms: first, retry_delay_max_ms: max }) {
  if (!max) return formatDuration(first);
  return `${formatDuration(first || 1000)}, doubling up to ${formatDuration(max)}`;
}

/** @param {CodeProps} props */
export function SettingsView({ project, code }) {
  const variables = Object.entries(code.env ?? {});
  const secrets = code.secrets ?? [];
  const secret = h("a", { href: href(project, "project", ["secrets"]) }, "Secret");
  const aliases = (code.aliases ?? []).map((name) => h(CodeLink, { key: name, project, name }));
  const program = h(KeyValues, {
    items: [
      ["Command", mono(code.command)],
      ["File to run", mono(code.file_name)],
      ["Handler", mono(code.handler)],
      code.on_workers && ["Runs on", h("a", { href: href(project, "workers") }, "Workers")],
      aliases.length > 0 && ["Other names", h("span", { className: "row" }, aliases)],
      ["Runtime", code.runtime],
      ["Stack", code.stack],
      ["Image", mono(code.image)],
      ["Package", code.package_bytes === undefined ? "None" : formatBytes(code.package_bytes)],
      ["Checksum", mono(code.package_checksum)],
      ["Git commit", mono(code.git_commit)],
      ["Root file system", code.writable_root && "Writable"],
      ["Permissions", mono(code.allow?.join(" "))],
      ["Changed", h(Time, { ms: code.changed_at_ms, absolute: true })],
    ],
  });
  const execution = h(KeyValues, {
    items: [
      ["Concurrency", code.concurrency_max ? `At most ${code.concurrency_max}` : "Unlimited"],
      ["Retries", code.retries === undefined ? "Only on request" : code.retries || "None"],
      code.retries && ["Retry delay", retryDelay(code)],
      ["Default pool", code.pool],
      code.timeout_ms && ["Default timeout", formatDuration(code.timeout_ms)],
      code.memory_mib && ["Memory", formatMib(code.memory_mib)],
      ["Volumes", mono(code.volumes?.join(" "))],
      ["Devices", mono(code.devices?.join(" "))],
      ["Priority", code.priority],
      ["Process", code.warm ? "Warm" : "New for each task"],
      code.warm_min && ["Kept ready", `${code.warm_min} per runner`],
      code.lambda_compat && ["Lambda compatibility", "On"],
      code.architecture && ["Architecture", code.architecture],
      ["Container reuse", code.reuse ? "On" : "Off"],
      ...PLAIN.map(({ name, label, type }) => [label, plainValue(type, code[name])]),
      ["On success", code.on_success && h(DestinationLink, { project, to: code.on_success })],
      ["On failure", code.on_failure && h(DestinationLink, { project, to: code.on_failure })],
      code.on_cancel && ["On cancel", h(DestinationLink, { project, to: code.on_cancel })],
      code.on_abort && ["On abort", h(DestinationLink, { project, to: { code: code.on_abort } })],
      code.at_most_once && ["Lost tasks", "Fail, and do not run again"],
    ],
  });
  const environment = h(KeyValues, {
    items: [
      ...variables.map(([name, value]) => [mono(name), mono(value) || "(empty)"]),
      ...secrets.map((name) => [mono(name), secret]),
    ],
  });
  return h(
    "div",
    { className: "grid-2 code-settings" },
    h(Card, { title: "Program" }, program),
    h(Card, { title: "Execution" }, execution),
    variables.length + secrets.length > 0 && h(Card, { title: "Environment" }, environment),
    code.config &&
      h(
        Card,
        { title: "Config" },
        h(Body, { text: code.config, label: "Config", filename: "config" }),
      ),
  );
}
