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
import { DestinationLink, formatMib } from "../tasks/common.js";

/**
 * @typedef {import("../tasks/common.js").Destination} Destination
 *
 * @typedef {object} Settings
 * @property {string} [command]
 * @property {string} [file_name]
 * @property {string} [handler]
 * @property {boolean} [warm]
 * @property {number} [warm_min]
 * @property {string} [runtime]
 * @property {string} [stack]
 * @property {string} [image]
 * @property {string} [config]
 * @property {Record<string, string>} [env]
 * @property {string[]} [secrets]
 * @property {string[]} [allow]
 * @property {number} [concurrency_max]
 * @property {number} [retries]
 * @property {number} [retry_delay_ms]
 * @property {number} [retry_delay_max_ms]
 * @property {string} [pool]
 * @property {number} [timeout_ms]
 * @property {number} [memory_mib]
 * @property {string} [priority]
 * @property {boolean} [reuse]
 * @property {boolean} [writable_root]
 * @property {Destination} [on_success]
 * @property {Destination} [on_failure]
 *
 * @typedef {Settings & {revision: number, package_bytes?: number, package_checksum?: string,
 *   git_commit?: string, created_at_ms: number}} Revision
 * @typedef {Revision & {name: string, paused: boolean, changed_at_ms: number, waiting: number,
 *   running: number, limits?: import("./limits.js").Limits}} Code
 * @typedef {{project: string, code: Code}} CodeProps
 */

/** @type {[keyof Revision, string][]} */
const COMPARED = [
  ["package_checksum", "files"],
  ["command", "command"],
  ["file_name", "file to run"],
  ["handler", "handler"],
  ["warm", "warm process"],
  ["warm_min", "instances kept ready"],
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
  ["priority", "priority"],
  ["reuse", "container reuse"],
  ["writable_root", "writable root"],
  ["on_success", "on success"],
  ["on_failure", "on failure"],
];

/** The names of what differs. @param {Revision} a @param {Revision} b */
export function differences(a, b) {
  const differing = COMPARED.filter(([key]) => JSON.stringify(a[key]) !== JSON.stringify(b[key]));
  return differing.map(([, label]) => label);
}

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
  const program = h(KeyValues, {
    items: [
      ["Command", mono(code.command)],
      ["File to run", mono(code.file_name)],
      ["Handler", mono(code.handler)],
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
      ["Retries", code.retries || "None"],
      code.retries && ["Retry delay", retryDelay(code)],
      ["Default pool", code.pool],
      code.timeout_ms && ["Default timeout", formatDuration(code.timeout_ms)],
      code.memory_mib && ["Memory", formatMib(code.memory_mib)],
      ["Priority", code.priority],
      ["Process", code.warm ? "Warm" : "New for each task"],
      code.warm_min && ["Kept ready", `${code.warm_min} per runner`],
      ["Container reuse", code.reuse ? "On" : "Off"],
      ["On success", code.on_success && h(DestinationLink, { project, to: code.on_success })],
      ["On failure", code.on_failure && h(DestinationLink, { project, to: code.on_failure })],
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
