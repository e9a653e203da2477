// Turns the bytes of a task log into rows of text. It has no I/O and no DOM.
// A character, an escape sequence or a CRLF may be split between any two pieces.

import { BELL, ESC, ESCAPE } from "./escapes.js";

/** Longer lines continue in the next row, so that no row is expensive to lay out. */
const ROW_CHARS_MAX = 2000;
/** Beyond either limit, the oldest rows are discarded. */
const ROWS_MAX = 200_000;
const CHARS_MAX = 4 << 20;
const BYTES_MAX = 4 << 20;
/** An unterminated escape sequence that is longer than this is shown as text. */
const ESCAPE_CHARS_MAX = 2100;

const TOKEN = new RegExp(`\\r*\\n|\\r+|${ESCAPE}`, "g");
const UNFINISHED = new RegExp(
  `(?:\\r|${ESC}(?:\\[[0-?]*[ -/]*|\\][^${BELL}${ESC}\\n]*${ESC}?|[()])?)$`,
);
const COLORS = ["", "red", "green", "yellow", "blue", "magenta", "cyan", ""];

/**
 * @typedef {object} Row
 * @property {number} id Consecutive, and stable while older rows are discarded.
 * @property {number} line Line number from 1; 0 for a note.
 * @property {string} text Without escape sequences.
 * @property {[number, string][]} styles Offsets in `text` at which the CSS classes change.
 * @property {boolean} continued Whether it continues the line of the previous row.
 */

export class LogBuffer {
  /** @type {Row[]} */
  rows = [];
  /** The bytes as they were received, for a download. @type {Uint8Array<ArrayBuffer>[]} */
  pieces = [];
  /** Whether rows were discarded. */
  trimmed = false;
  lines = 0;

  #decoder = new TextDecoder();
  #held = "";
  /** Whether the last row still lacks its line end. */
  #open = false;
  #color = "";
  #bold = false;
  #nextId = 0;
  #chars = 0;
  #bytes = 0;

  /** @param {Uint8Array<ArrayBuffer>} bytes */
  append(bytes) {
    this.pieces.push(bytes);
    this.#bytes += bytes.length;
    const text = this.#held + this.#decoder.decode(bytes, { stream: true });
    this.#held = UNFINISHED.exec(text.slice(-ESCAPE_CHARS_MAX))?.[0] ?? "";
    this.#parse(text.slice(0, text.length - this.#held.length));
    this.#trim();
  }

  /** Ends the current line: what follows, if anything, does not continue it. */
  flush() {
    this.#parse(this.#held + this.#decoder.decode());
    this.#held = this.#color = "";
    this.#open = this.#bold = false;
  }

  /** Adds a row that is not part of the output. @param {string} text */
  note(text) {
    this.flush();
    this.rows.push({ id: this.#nextId++, line: 0, text, styles: [], continued: false });
    this.#chars += text.length;
  }

  /** @param {string} text */
  #parse(text) {
    let at = 0;
    for (const match of text.matchAll(TOKEN)) {
      this.#write(text.slice(at, match.index));
      at = match.index + match[0].length;
      if (match[0][0] !== ESC) {
        // A carriage return alone redraws a progress bar. Each state gets a line, so nothing is hidden.
        if (!this.#open && match[0].endsWith("\n")) this.#startRow(false);
        this.#open = false;
      } else if (match[2] === "m") {
        this.#select((match[1] ?? "").split(";").map(Number));
      }
    }
    this.#write(text.slice(at));
  }

  /** @param {boolean} continued @returns {Row} */
  #startRow(continued) {
    if (!continued) this.lines += 1;
    const row = { id: this.#nextId++, line: this.lines, text: "", styles: [], continued };
    this.rows.push(row);
    this.#open = true;
    return row;
  }

  /** @param {string} text Without line ends. */
  #write(text) {
    const style = `${this.#color}${this.#bold ? " tasks-ansi-bold" : ""}`;
    for (let at = 0; at < text.length; ) {
      const last = this.#open ? this.rows.at(-1) : undefined;
      const row = last && last.text.length < ROW_CHARS_MAX ? last : this.#startRow(this.#open);
      let end = Math.min(text.length, at + ROW_CHARS_MAX - row.text.length);
      // Keep a surrogate pair in one row.
      if ((text.codePointAt(end - 1) ?? 0) > 0xffff) end += 1;
      if (style !== (row.styles.at(-1)?.[1] ?? "")) row.styles.push([row.text.length, style]);
      row.text += text.slice(at, end);
      this.#chars += end - at;
      at = end;
    }
  }

  /** Applies "select graphic rendition". Backgrounds are ignored, to keep the contrast. @param {number[]} codes */
  #select(codes) {
    for (let index = 0; index < codes.length; index++) {
      const code = codes[index] ?? 0;
      if (code === 0 || code === 1 || code === 22) this.#bold = code === 1;
      if (code === 0 || code === 38 || code === 39) this.#color = "";
      if (code === 38 || code === 48) index += codes[index + 1] === 5 ? 2 : 4;
      if ((code >= 30 && code <= 37) || (code >= 90 && code <= 97)) {
        this.#color = COLORS[code % 10] ? `tasks-ansi-${COLORS[code % 10]}` : "";
      }
    }
  }

  #trim() {
    let count = 0;
    while (this.rows.length - count > ROWS_MAX || this.#chars > CHARS_MAX) {
      this.#chars -= this.rows[count++]?.text.length ?? 0;
    }
    this.rows.splice(0, count);
    this.trimmed ||= count > 0;
    while (this.#bytes > BYTES_MAX) this.#bytes -= this.pieces.shift()?.length ?? 0;
  }
}

/** Matches `text` literally, in any case. @param {string} text */
export function searchPattern(text) {
  return new RegExp(text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&"), "gi");
}

/**
 * The rows in which a match of `text` starts. It may end in the next row of the same line.
 * @param {Row[]} rows
 * @param {string} text
 */
export function searchRows(rows, text) {
  const pattern = searchPattern(text);
  return rows.filter((row, index) => {
    const next = rows[index + 1];
    const overlap = next?.continued ? next.text.slice(0, text.length - 1) : "";
    return row.line > 0 && (row.text + overlap).search(pattern) >= 0;
  });
}
