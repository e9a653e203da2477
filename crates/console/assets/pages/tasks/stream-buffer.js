// The valid output of a job's stream, as pieces of text. It holds all of it, because a restart can
// bring the start back into view, and the cluster bounds a stream to 8 MiB.

/** A piece takes no further item once it has this length. */
const PIECE_CHARS = 4096;
const SHOWN_CHARS = 65_536;
const SHOWN_PIECES_MAX = 500;

/**
 * @typedef {object} StreamEvent
 * @property {string} kind
 * @property {string} [value] JSON text.
 * @property {string} [step]
 * @property {number} [percent]
 * @property {string} [message]
 * @property {string[]} [keep_steps]
 * @property {number} [count]
 * @property {string} [state]
 *
 * @typedef {object} Gap
 * @property {number} [count] Absent if the stream is full.
 * @property {boolean} [isUncertain] A later attempt may have emitted its items again.
 *
 * @typedef {{id: number, text: string, step?: string, gap?: Gap}} Piece
 */

export class StreamBuffer {
  /** @type {Piece[]} */
  pieces = [];
  /** Where the next read continues. */
  cursor = "";
  restarts = 0;
  /** Whether the job has emitted anything, even if that was replaced since. */
  hasOutput = false;
  /** @type {StreamEvent | undefined} */
  progress;
  /** The job's final state. @type {string | undefined} */
  state;
  #nextId = 0;
  #isLineOpen = false;

  /** @param {StreamEvent} event */
  apply(event) {
    this.state = event.state;
    if (event.kind === "item") this.#addItem(event.value ?? "null", event.step);
    else if (event.kind === "gap") this.#addPiece({ text: "", gap: { count: event.count } });
    else if (event.kind === "restart") this.#restart(new Set(event.keep_steps));
    else if (event.kind === "progress") this.progress = event;
  }

  /** The last pieces, as many as a page can show without becoming slow. */
  tail() {
    let [start, chars] = [this.pieces.length, 0];
    const first = Math.max(start - SHOWN_PIECES_MAX, 0);
    while (start > first && chars < SHOWN_CHARS) chars += this.pieces[--start].text.length;
    return this.pieces.slice(start);
  }

  /** Other values than strings stay JSON text, so that no number is rounded. @param {string} json @param {string} [step] */
  #addItem(json, step) {
    const value = json.trimStart().startsWith('"') ? JSON.parse(json) : undefined;
    const text = value ?? `${this.#isLineOpen ? "\n" : ""}${json}\n`;
    if (text) this.#isLineOpen = !text.endsWith("\n");
    const last = this.pieces.at(-1);
    if (last && !last.gap && last.step === step && last.text.length < PIECE_CHARS) {
      last.text += text;
    } else {
      this.#addPiece({ text, step });
    }
  }

  /** @param {Omit<Piece, "id">} piece */
  #addPiece(piece) {
    this.pieces.push({ id: this.#nextId++, ...piece });
    this.hasOutput = true;
    if (piece.gap) this.#isLineOpen = false;
  }

  /** A gap may be inside a saved step, so it stays if any step does. @param {Set<string>} steps */
  #restart(steps) {
    this.pieces = this.pieces.filter(({ gap, step }) =>
      gap ? steps.size > 0 : steps.has(step ?? ""),
    );
    for (const { gap } of this.pieces) if (gap) gap.isUncertain = true;
    this.#isLineOpen = /[^\n]/.test(this.pieces.at(-1)?.text.slice(-1) ?? "");
    this.progress = undefined;
    this.restarts++;
  }
}
