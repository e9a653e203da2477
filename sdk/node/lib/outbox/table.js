// The SQL of an outbox, for PostgreSQL. Parameters are scalars, so that any driver can bind them.
// Invariant: `read` and `claim` return only committed rows.

const { expect } = require("../options.js");
const { VERSIONS } = require("./format.js");

/** @import * as api from "../api.js" */
/** @import { Query } from "./database.js" */
/** @typedef {Omit<api.OutboxRow, "tries" | "refused" | "error">} NewRow */
/**
 * @typedef {object} Place Where a connection finds the table.
 * @property {string} database
 * @property {string} [schema] Absent if it finds none.
 * @property {boolean} isPathChanged Whether a statement has changed its `search_path`.
 */

const MIGRATION = `CREATE TABLE bessemer_outbox (
    id CHAR(32) PRIMARY KEY,
    version SMALLINT NOT NULL,
    project VARCHAR(128) NOT NULL,
    reference VARCHAR(255),
    created_ms BIGINT NOT NULL,
    due_ms BIGINT NOT NULL,
    tries INTEGER NOT NULL,
    refused BOOLEAN NOT NULL,
    error TEXT NOT NULL,
    body TEXT NOT NULL
);
CREATE INDEX bessemer_outbox_due ON bessemer_outbox (due_ms);
CREATE INDEX bessemer_outbox_reference ON bessemer_outbox (reference);
`;
/** Per statement. */
const ROWS_MAX = 500;
/** A sweeper takes no further row once its batch has this size. */
const CLAIM_BYTES_MAX = 16 * 2 ** 20;
const ERROR_CHARS_MAX = 1000;
const OWN = `project = $1 AND version IN (${VERSIONS})`;
/** A connection in a transaction that has written would also see that transaction's rows. */
const COMMITTED = "(SELECT txid_current_if_assigned()) IS NULL";

/** @param {string} [schema] */
const nameIn = (schema) => `${schema ? `"${schema.replaceAll('"', '""')}".` : ""}bessemer_outbox`;

/** @type {(ids: string[], first: number) => string} */
const among = (ids, first) => `id IN (${ids.map((_, index) => `$${first + index}`).join()})`;

/** @type {(row: Record<string, any>) => api.OutboxRow} */
const rowOf = (row) => ({
  id: row.id,
  version: Number(row.version),
  project: row.project,
  createdMs: Number(row.created_ms),
  dueMs: Number(row.due_ms),
  tries: Number(row.tries),
  refused: row.refused,
  error: row.error,
  body: row.body,
});

class Table {
  #query;

  /** @param {Query} query */
  constructor(query) {
    this.#query = query;
  }

  /** @type {Query} */
  async #rows(text, values) {
    return expect("The result of an outbox's SQL function", await this.#query(text, values), [
      "an array of rows, or an object with rows",
      Array.isArray,
    ]);
  }

  /**
   * Runs `statement` for each chunk of the ids, which are the parameters after `values`.
   * @param {(condition: string) => string} statement
   * @param {(string | number)[]} values
   * @param {string[]} ids
   */
  async #forIds(statement, values, ids) {
    const rows = [];
    for (let start = 0; start < ids.length; start += ROWS_MAX) {
      const chunk = ids.slice(start, start + ROWS_MAX);
      const text = statement(among(chunk, values.length + 1));
      rows.push(...(await this.#rows(text, [...values, ...chunk])));
    }
    return rows;
  }

  /** @returns {Promise<Place>} */
  async place() {
    const [row] = await this.#rows(
      `SELECT current_database()::text AS database,
         (SELECT nspname::text FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace
          WHERE pg_class.oid = to_regclass('bessemer_outbox')) AS schema,
         (SELECT setting <> reset_val FROM pg_settings WHERE name = 'search_path') AS is_changed`,
      [],
    );
    return {
      database: row.database,
      schema: row.schema ?? undefined,
      isPathChanged: row.is_changed,
    };
  }

  /** Returns the database's name. @type {(row: NewRow, schema?: string) => Promise<string>} */
  async insert({ id, version, project, createdMs, dueMs, body }, schema) {
    // The INSERT takes the same lock, but only this statement fails outside a transaction.
    await this.#query(`LOCK TABLE ${nameIn(schema)} IN ROW EXCLUSIVE MODE`, []);
    const [{ database }] = await this.#rows(
      `INSERT INTO ${nameIn(schema)}
         (id, version, project, reference, created_ms, due_ms, tries, refused, error, body)
       VALUES ($1, $6, $2, NULL, $3, $4, 0, false, '', $5)
       RETURNING current_database()::text AS database`,
      [id, project, createdMs, dueMs, body, version],
    );
    return database;
  }

  /** @param {string} id @param {string} [schema] */
  async undoInsert(id, schema) {
    await this.#query(`DELETE FROM ${nameIn(schema)} WHERE id = $1`, [id]);
  }

  /** @param {string} project @param {string[]} ids */
  async read(project, ids) {
    const statement = (/** @type {string} */ chosen) =>
      `SELECT * FROM bessemer_outbox WHERE ${OWN} AND ${chosen} AND ${COMMITTED}`;
    return (await this.#forIds(statement, [project], ids)).map(rowOf);
  }

  /**
   * Returns rows that were due at `nowMs`, and postpones them, so that other sweepers take others.
   * @param {string} project @param {number} nowMs @param {number} untilMs
   */
  async claim(project, nowMs, untilMs) {
    const rows = await this.#rows(
      `UPDATE bessemer_outbox SET due_ms = $3 WHERE id = ANY (ARRAY(
         SELECT id FROM (
           SELECT id, sum(bytes) OVER (ORDER BY due_ms, id) - bytes AS bytes_before FROM (
             SELECT id, due_ms, octet_length(body) AS bytes FROM bessemer_outbox
             WHERE ${OWN} AND due_ms <= $2 AND ${COMMITTED}
             ORDER BY due_ms LIMIT ${ROWS_MAX} FOR UPDATE SKIP LOCKED
           ) AS due
         ) AS summed WHERE bytes_before < ${CLAIM_BYTES_MAX}
       )) RETURNING *`,
      [project, nowMs, untilMs],
    );
    return rows.map(rowOf);
  }

  /**
   * An outage does not clear an earlier refusal, or hide its reason.
   * @param {string} id @param {{ error: string, dueMs: number, isRefused: boolean }} failure
   */
  async fail(id, { error, dueMs, isRefused }) {
    const changes = isRefused
      ? "refused = true, error = $2"
      : "error = CASE WHEN refused THEN error ELSE $2 END";
    await this.#query(
      `UPDATE bessemer_outbox SET ${changes}, tries = LEAST(tries, 2000000000) + 1, due_ms = $3
       WHERE id = $1`,
      [id, error.replaceAll("\0", " ").slice(0, ERROR_CHARS_MAX), dueMs],
    );
  }

  /** Returns the ids of the rows that existed. @param {string[]} ids @returns {Promise<string[]>} */
  async delete(ids) {
    const statement = (/** @type {string} */ chosen) =>
      `DELETE FROM bessemer_outbox WHERE ${chosen} RETURNING id`;
    return (await this.#forIds(statement, [], ids)).map(({ id }) => id);
  }

  /** Makes these rows due, or all refused ones, and returns their number. @param {string[]} [ids] */
  async retry(ids) {
    const statement = (/** @type {string} */ chosen) =>
      `UPDATE bessemer_outbox SET due_ms = 0 WHERE ${chosen} RETURNING id`;
    const rows = ids ? this.#forIds(statement, [], ids) : this.#rows(statement("refused"), []);
    return (await rows).length;
  }

  /** @param {number} limit */
  async list(limit) {
    const text = "SELECT * FROM bessemer_outbox ORDER BY refused DESC, created_ms, id LIMIT $1";
    return (await this.#rows(text, [limit])).map(rowOf);
  }

  /** @param {string} project @returns {Promise<api.schemas.OutboxStatus>} */
  async status(project) {
    const refused = `refused AND ${OWN}`;
    const [row] = await this.#rows(
      `SELECT current_database()::text AS name,
         count(*) FILTER (WHERE ${refused}) AS refused,
         max(error) FILTER (WHERE ${refused}) AS error,
         count(*) FILTER (WHERE NOT (${refused})) AS waiting,
         min(created_ms) FILTER (WHERE NOT (${refused})) AS oldest_ms
       FROM bessemer_outbox`,
      [project],
    );
    const ageMs = Date.now() - Number(row.oldest_ms ?? Infinity);
    return {
      name: row.name,
      refused: Number(row.refused),
      error: row.error ?? "",
      waiting: Number(row.waiting),
      oldest_age_ms: Math.min(Math.max(0, ageMs), Number.MAX_SAFE_INTEGER),
    };
  }
}

module.exports = { MIGRATION, Table };
