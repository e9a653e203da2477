// The rows that earlier attempts left in a journal, read page by page as they are needed.
// Invariant: it holds the values of one page and at most HELD_LENGTH_MAX characters of others. A
// value that was dropped is read again with its page.

/** @import { ListStepsResponse, Step } from "./schemas.js" */
/**
 * @typedef {object} Entry
 * @property {Step} row Without its value.
 * @property {string | undefined} page The `previous` with which its page is read.
 * @property {boolean} hasValue
 * @property {boolean} isTaken
 */

const HELD_LENGTH_MAX = 2 * 2 ** 20;

class SavedSteps {
  /** Identifies the run. It is empty until the first `take`. */
  run = "";
  #readPage;
  /** @type {Map<string, Entry>} */
  #entries = new Map();
  /** By name, oldest first. @type {Map<string, string>} */
  #values = new Map();
  /** @type {string | undefined} */
  #next;
  #isComplete = false;
  /** Concurrent steps take turns, so that one page is in flight. @type {Promise<unknown>} */
  #turn = Promise.resolve();

  /** @param {(previous?: string) => Promise<ListStepsResponse>} readPage */
  constructor(readPage) {
    this.#readPage = readPage;
  }

  /** The number of rows. It is final once `take` has not found a name. */
  get size() {
    return this.#entries.size;
  }

  /** Resolves to the row, if there is one, and forgets its value. @param {string} name */
  take(name) {
    const row = this.#turn.then(() => this.#find(name));
    this.#turn = row.then(
      () => {},
      () => {},
    );
    return row;
  }

  /** @param {string} name @returns {Promise<Step | undefined>} */
  async #find(name) {
    while (!this.#entries.has(name) && !this.#isComplete) {
      this.#next = await this.#read(this.#next, name);
      this.#isComplete = !this.#next;
    }
    const entry = this.#entries.get(name);
    if (!entry?.hasValue) return entry?.row;
    // A signal that arrived since then can have moved the row to a later page.
    for (let { page } = entry; !this.#values.has(name); ) {
      page = await this.#read(page, name);
      if (!page && !this.#values.has(name))
        throw new Error(`The step ${name} has left the journal.`);
    }
    const value = this.#values.get(name);
    this.#values.delete(name);
    entry.isTaken = true;
    return { ...entry.row, value };
  }

  /**
   * Resolves to the position of the next page.
   * @param {string | undefined} page @param {string} wanted
   */
  async #read(page, wanted) {
    this.#dropOldest();
    const { run, steps, next } = await this.#readPage(page);
    this.run = run;
    for (const { value, ...row } of steps) {
      // Once all pages are read, a new row is this attempt's own, or a signal that a wait will get.
      if (!this.#entries.has(row.name) && !this.#isComplete) {
        this.#entries.set(row.name, { row, page, hasValue: value !== undefined, isTaken: false });
      }
      const entry = this.#entries.get(row.name);
      const isNeeded = entry?.hasValue && (!entry.isTaken || row.name === wanted);
      if (isNeeded && value !== undefined) this.#values.set(row.name, value);
    }
    return next;
  }

  #dropOldest() {
    let length = [...this.#values.values()].reduce((sum, value) => sum + value.length, 0);
    for (const [name, value] of this.#values) {
      if (length <= HELD_LENGTH_MAX) return;
      this.#values.delete(name);
      length -= value.length;
    }
  }
}

module.exports = { SavedSteps };
