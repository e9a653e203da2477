// Users' text and bytes, prepared for a page or a shell.

/** Controls, line separators and invisible format characters, except joiners, which scripts need. */
const HIDDEN = /(?![\u200c\u200d])[\p{Cc}\p{Cf}\p{Cs}\p{Zl}\p{Zp}]/gu;
const JSON_DEPTH_MAX = 32;
const PROJECT_COMMAND = /^bessemer (audit|code|egress|queue|route|schedule|secret|task|token) /;

/** @param {number} value @param {number} digits */
const hex = (value, digits) => value.toString(16).padStart(digits, "0");

/**
 * Replaces characters that are invisible or reorder text with symbols: ␛, ⟨U+202E⟩.
 * @param {string} text
 * @param {{lines?: boolean}} [options] `lines: false` also replaces line feeds and tabs.
 */
export function visible(text, { lines = true } = {}) {
  return String(text).replace(HIDDEN, (character) => {
    if (lines && (character === "\n" || character === "\t")) return character;
    const code = character.codePointAt(0) ?? 0;
    if (code < 0x20) return String.fromCharCode(0x2400 + code);
    return code === 0x7f ? "\u2421" : `⟨U+${hex(code, 4).toUpperCase()}⟩`;
  });
}

/** The first `max` code units, without half of a surrogate pair. @param {string} text @param {number} max */
export const truncate = (text, max) => text.slice(0, max).replace(/[\ud800-\udbff]$/, "");

/** A command line for a POSIX shell. @param {(string | number)[]} args */
export function shellQuote(args) {
  return args.map((arg) => quoteArgument(String(arg))).join(" ");
}

/**
 * Constant text, or `bessemer`, its two subcommands, the positional arguments and an object of flags.
 * @typedef {string | (string | number | Record<string, string | number | boolean>)[]} CliCommand
 */

/**
 * The line to paste. No name becomes a flag, and a command that acts on a project names it, because
 * the CLI's current project may be another.
 * @param {CliCommand} command
 * @param {string} [project]
 */
export function commandLine(command, project) {
  const parts = typeof command === "string" ? [] : command;
  const words = parts.filter((part) => typeof part !== "object").map(String);
  const head = typeof command === "string" ? command : shellQuote(words.slice(0, 3));
  const options = { ...parts.find((part) => typeof part === "object") };
  if (project && PROJECT_COMMAND.test(head)) options.project = project;
  const flags = Object.entries(options).flatMap(([name, value]) => {
    if (typeof value === "boolean") return value ? [`--${name}`] : [];
    return String(value).startsWith("-") ? [`--${name}=${value}`] : [`--${name}`, value];
  });
  const names = words.slice(3);
  const dashed = names.some((name) => name.startsWith("-"));
  return `${head} ${shellQuote(dashed ? [...flags, "--", ...names] : [...names, ...flags])}`.trimEnd();
}

/** @param {string} arg */
function quoteArgument(arg) {
  if (/^[\w@%+:,./-][\w@%+=:,./-]*$/.test(arg)) return arg;
  if (arg.search(HIDDEN) < 0) return `'${arg.replaceAll("'", "'\\''")}'`;
  // A terminal would act on pasted control characters, so they are written as escapes.
  const escaped = arg
    .replace(/['\\]/g, "\\$&")
    .replace(HIDDEN, (character) =>
      Array.from(new TextEncoder().encode(character), (byte) => `\\x${hex(byte, 2)}`).join(""),
    );
  return `$'${escaped}'`;
}

/** @param {string} base64 */
export const fromBase64 = (base64) =>
  Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));

/** @param {Uint8Array} bytes */
export const toBase64 = (bytes) =>
  btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));

/** Offsets, bytes and their ASCII, 16 bytes to a line. @param {Uint8Array} bytes */
export function hexDump(bytes) {
  const lines = [];
  for (let at = 0; at < bytes.length; at += 16) {
    const row = [...bytes.subarray(at, at + 16)];
    const ascii = row.map((byte) =>
      byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : ".",
    );
    lines.push(
      `${hex(at, 6)}  ${row
        .map((byte) => hex(byte, 2))
        .join(" ")
        .padEnd(47)}  ${ascii.join("")}`,
    );
  }
  return lines.join("\n");
}

/**
 * Indents a JSON object or array; undefined for any other text. Only white space changes, so
 * large numbers and repeated keys stay as they were written.
 * @param {string} text
 */
export function prettyJson(text) {
  if (!/^\s*[[{]/.test(text)) return undefined;
  try {
    JSON.parse(text);
  } catch {
    return undefined;
  }
  let depth = 0;
  const newline = () => `\n${"  ".repeat(Math.min(depth, JSON_DEPTH_MAX))}`;
  return text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g, (token) => {
    if (token === "{" || token === "[") {
      depth++;
      return token + newline();
    }
    if (token === "}" || token === "]") {
      depth--;
      return newline() + token;
    }
    if (token === ",") return token + newline();
    if (token === ":") return ": ";
    return token.startsWith('"') ? token : token.replace(/\s/g, "");
  });
}
