// Finds the cluster: options, the environment, then a development cluster.
// Invariant: a saved token is used only with the URLs that it was saved with.

const { existsSync, readFileSync } = require("node:fs");
const { homedir } = require("node:os");
const { join } = require("node:path");
const { ConfigurationError } = require("./errors.js");
const { decode } = require("./json.js");

/** @import { ClientOptions } from "./api.js" */
/**
 * @typedef {object} Config
 * @property {URL[]} urls
 * @property {string} project
 * @property {string} [token]
 * @property {string} [ca]
 * @property {string} [fallbackFile]
 */

/** `trim` also removes a byte order mark. @param {string} name */
function variable(name) {
  const value = process.env[name];
  if (value?.includes("\rBESSEMER_")) {
    // An error about the value would show the token that it contains.
    throw new ConfigurationError(
      `${name} contains further variables, because the file that sets them has CR line ends. Convert that file to LF.`,
    );
  }
  return value?.trim() || undefined;
}

/** @param {string} path */
function read(path) {
  try {
    return readFileSync(path, "utf8").trim();
  } catch (cause) {
    throw new ConfigurationError(`Cannot read ${path}: ${cause}`, { cause });
  }
}

/** @returns {ClientOptions} */
function developmentCluster() {
  if (variable("BESSEMER_CONTEXT")) {
    throw new ConfigurationError(
      "BESSEMER_CONTEXT is for the CLI. Set BESSEMER_URL, BESSEMER_PROJECT and BESSEMER_TOKEN.",
    );
  }
  const base = variable("XDG_DATA_HOME") ?? join(homedir(), ".local/share");
  const file = join(variable("BESSEMER_DIR") ?? join(base, "bessemer/dev"), "cluster.json");
  if (!existsSync(file)) return {};
  const saved = decode(read(file));
  if (!saved?.nodes) throw new ConfigurationError(`${file} is damaged. Restart \`bessemer dev\`.`);
  const url = saved.nodes.map((/** @type {{ http: string }} */ node) => node.http);
  return { url, project: saved.project_id, caFile: saved.ca_file, token: saved.token };
}

/** @param {string} text */
function parseUrl(text) {
  const full = text.includes("://") ? text : `http://${text}`;
  if (/^https?:\/\/[^/?#@]+\/*$/i.test(full) && URL.canParse(full)) return new URL(full);
  throw new ConfigurationError(
    `${text.replace(/.*@/, "***@")} is not a node's URL. Use https://host:port or http://host:port.`,
  );
}

/** A task that has changed BESSEMER_URL may mean another cluster than that of its runner. */
function environmentUrls() {
  const [url, nodes] = ["BESSEMER_URL", "BESSEMER_NODE_URLS"].map(variable);
  return nodes?.split(",")[0] === url ? nodes : url;
}

/** Applies only to a client of the cluster that its worker or runner uses. @param {string[]} urls */
function fallbackFileOf(urls) {
  const nodes = variable("BESSEMER_NODE_URLS")?.split(",") ?? [];
  const applies = urls.every((url) => nodes.includes(url));
  return applies ? variable("BESSEMER_FALLBACK_URL_FILE") : undefined;
}

/**
 * The node that the worker or runner uses while the configured ones fail.
 * @type {(config: Config) => URL | undefined}
 */
function fallbackUrl({ urls, fallbackFile }) {
  if (!fallbackFile) return undefined;
  try {
    const line = /^(.+)\n/.exec(readFileSync(fallbackFile, "utf8"))?.[1];
    const scheme = urls.some((url) => url.protocol === "https:") ? "https://" : "http://";
    return line?.startsWith(scheme) ? parseUrl(line) : undefined;
  } catch {
    return undefined;
  }
}

/** @type {(options: ClientOptions) => Config} */
function loadConfig(options) {
  const given = options.url ?? environmentUrls();
  const saved = given ? {} : developmentCluster();
  const texts = `${given ?? saved.url ?? ""}`.match(/[^,\s]+/g);
  if (!texts) {
    throw new ConfigurationError(
      "No cluster is selected. Set BESSEMER_URL, or start `bessemer dev`.",
    );
  }
  const urls = texts.map(parseUrl);
  const project = options.project ?? variable("BESSEMER_PROJECT") ?? saved.project;
  if (!project)
    throw new ConfigurationError("No project is selected. Set BESSEMER_PROJECT to its id.");
  const token = (options.token ?? variable("BESSEMER_TOKEN") ?? saved.token)?.trim();
  if (token && /[^ -~]/.test(token)) {
    throw new ConfigurationError(
      "The token has a control or non-ASCII character. Check BESSEMER_TOKEN.",
    );
  }
  const caFile = options.caFile ?? variable("BESSEMER_CA_FILE") ?? saved.caFile;
  const ca = caFile && urls.some((url) => url.protocol === "https:") ? read(caFile) : undefined;
  if (ca !== undefined && !ca.includes("CERTIFICATE-----")) {
    throw new ConfigurationError(`${caFile} has no PEM certificate. Check BESSEMER_CA_FILE.`);
  }
  return { urls, project, token, ca, fallbackFile: fallbackFileOf(texts) };
}

module.exports = { fallbackUrl, loadConfig };
