// An outbox's rows in `testing.eager` and `testing.record`.
// Invariant: they have a project that no sender has, so they never reach a cluster.

const { decodeRow } = require("./format.js");

/** @import { Substitute } from "../client.js" */
/** @import { Table } from "./table.js" */

const TEST_PROJECT = "(test)";

class TestRows {
  #table;
  /** The test mode of each row that is not sent, in the order of writing. @type {Map<string, Substitute>} */
  #modes = new Map();

  /** @param {Table} table */
  constructor(table) {
    this.#table = table;
  }

  /** @param {string} id @param {Substitute} mode */
  add(id, mode) {
    this.#modes.set(id, mode);
    mode.beforeEnd.push(async () => {
      await this.#send(id, mode);
      this.#modes.delete(id);
    });
  }

  /** Submits the committed rows. It throws what a direct submit would throw. */
  async flush() {
    for (const [id, mode] of this.#modes) await this.#send(id, mode);
  }

  /** @param {string} id @param {Substitute} mode */
  async #send(id, mode) {
    if (!this.#modes.has(id)) return;
    const [row] = await this.#table.read(TEST_PROJECT, [id]);
    // Only the caller that deletes the row sends it, also if its task calls `flush`.
    if (!row || (await this.#table.delete([id])).length === 0) return;
    this.#modes.delete(id);
    for (const { request, trace } of decodeRow(row)) {
      await mode.send(request, { trace, idempotencyKey: request.body.outbox.caller_key });
    }
  }
}

module.exports = { TEST_PROJECT, TestRows };
