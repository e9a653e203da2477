// Turns the upload form into a request that names only what the user changed. The server keeps every
// other setting, including those that the form does not show.

import { isSameLine, restoreLineEnds } from "../tasks/line-ends.js";
import { SETTING_INPUTS } from "./inputs.js";

/** @typedef {import("./settings.js").Settings} Settings */

/** The variables that fit on a line of the form. The others are left alone. @param {Settings} settings */
export function editableVariables({ env = {} }) {
  return Object.entries(env).filter(([name, value]) => !/[\r\n]/.test(name + value));
}

/** @param {string} text Lines of NAME=VALUE. */
function parseVariables(text) {
  /** @type {Map<string, string>} */
  const variables = new Map();
  for (const [index, line] of text.split(/\r?\n/).entries()) {
    if (line.trim() === "") continue;
    const at = line.indexOf("=");
    if (at < 1) throw new Error(`Line ${index + 1} of Environment is not NAME=VALUE.`);
    variables.set(line.slice(0, at), line.slice(at + 1));
  }
  return variables;
}

/**
 * The body of PutCode.
 * @param {Settings} previous Empty for a new code package.
 * @param {Record<string, any>} values
 */
export function settingChanges(previous, values) {
  /** @type {Record<string, unknown>} */
  const body = {};
  const drop = [];
  for (const name of /** @type {const} */ (["file_name", "handler", "runtime", "image"])) {
    if (!isSameLine(previous[name] ?? "", values[name])) body[name] = values[name].trim();
  }
  for (const name of /** @type {const} */ (["command", "config"])) {
    const text = restoreLineEnds(previous[name] ?? "", values[name]);
    if (text !== (previous[name] ?? "")) body[name] = text;
  }
  if (values.warm !== Boolean(previous.warm)) body.warm = values.warm;
  for (const [name, { type, options }] of Object.entries(SETTING_INPUTS)) {
    // An empty input removes the setting.
    const unset = type === "checkbox" ? false : options?.[0];
    const value = values[name] || unset;
    if (value === (previous[/** @type {keyof Settings} */ (name)] || unset)) continue;
    body[name] = value;
    drop.push(name);
  }

  const [before, after] = [new Map(editableVariables(previous)), parseVariables(values.env)];
  body.env = Object.fromEntries([...after].filter(([name, value]) => before.get(name) !== value));
  for (const name of before.keys()) if (!after.has(name)) drop.push(`env.${name}`);

  /** @type {string[]} */
  const secrets = values.secrets.split(/[\s,]+/).filter(Boolean);
  body.secrets = secrets.filter((name) => !previous.secrets?.includes(name));
  for (const name of previous.secrets ?? [])
    if (!secrets.includes(name)) drop.push(`secrets.${name}`);

  return /** @type {Settings} */ ({ ...body, keep_settings: true, drop_settings: drop });
}
