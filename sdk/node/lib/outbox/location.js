// Writes a row into the table that a sweeper reads, whatever the transaction's `search_path` is.

const { ConfigurationError } = require("../errors.js");
const { boundedQueryOf, within, withoutQueueing } = require("./database.js");
const { Table } = require("./table.js");

/** @import * as api from "../api.js" */
/** @import { NewRow, Place } from "./table.js" */

/** A driver other than `pg` may have no connection left while the transaction is open. */
const FIND_MS_MAX = 2000;

/** Where the sweeper of one outbox finds its table. */
class Location {
  /** Those of all outboxes in this process. @type {Location[]} */
  static #all = [];
  #database;
  /** @type {Place | undefined} */
  #known;
  /** @type {Promise<Place> | undefined} */
  #finding;

  /** @param {api.Sql} database */
  constructor(database) {
    this.#database = database;
    Location.#all.push(this);
  }

  /** Resolves to nothing if the database does not respond in time. */
  async #find() {
    if (this.#known) return this.#known;
    this.#finding ??= withoutQueueing(this.#database, async (sql) => {
      const place = await new Table(boundedQueryOf("The database of an Outbox", sql)).place();
      if (place.schema) this.#known = place;
      return place;
    }).finally(() => {
      this.#finding = undefined;
    });
    const finding = this.#finding;
    return within(FIND_MS_MAX, () => finding).catch(() => undefined);
  }

  /** @param {Table} transaction */
  async #placeFor(transaction) {
    const swept = await this.#find();
    if (swept?.schema) return swept;
    const own = await transaction.place();
    // A connection with its initial `search_path` agrees with its pool. Without a table,
    // the insert fails.
    if (!own.schema || (!swept && !own.isPathChanged)) return own;
    throw new ConfigurationError(
      `The transaction has the table bessemer_outbox in the schema ${own.schema}, but the ` +
        `Outbox's own connection ${swept ? "finds no such table" : "does not respond"}, so a ` +
        "sweeper might never send the job. Create the table in that connection's search_path.",
    );
  }

  /** @param {Table} transaction @param {NewRow} row */
  async insert(transaction, row) {
    const { schema, database: expected } = await this.#placeFor(transaction);
    const database = await transaction.insert(row, schema).catch((error) => {
      // A migration may have moved the table.
      this.#known = undefined;
      throw error;
    });
    if (database === expected) return;
    const places = await Promise.all(Location.#all.map((one) => one.#find()));
    if (places.some((one) => one?.database === database && one.schema === schema)) return;
    // The caller may commit in spite of the error.
    await transaction.undoInsert(row.id, schema);
    throw new ConfigurationError(
      `The transaction is in the database ${database}, but the Outbox reads ${expected}, so no ` +
        "sweeper would send the job. Create an Outbox for each database.",
    );
  }
}

module.exports = { Location };
