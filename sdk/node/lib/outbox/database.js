// Runs an outbox's statements on the application's driver.
// Invariant: a sender's statement ends within a deadline, and holds a connection only meanwhile.

const { BessemerError, ConfigurationError } = require("../errors.js");
const { expect } = require("../options.js");

/** @import * as api from "../api.js" */
/** @typedef {Record<string, any>} Row */
/** @typedef {(text: string, values: (string | number)[]) => Promise<Row[]>} Query */

/** For one statement, including the wait for a connection. Tests lower it. */
const deadline = { ms: 15_000 };
const MISSING =
  "The table bessemer_outbox does not exist. Create it with the SQL of Outbox.migration.";
/** By SQLSTATE. @type {Record<string, string>} */
const REMEDIES = {
  "25P01":
    "An outbox submit needs a transaction. Pass the client that has run BEGIN, and not the pool.",
  "42P01": MISSING,
  "3F000": MISSING,
};

/** Whether it has the interface of `pg.Pool`. @param {any} sql */
const isPool = (sql) => typeof sql.connect === "function" && typeof sql.totalCount === "number";

/**
 * For the application's transaction, which has no deadline.
 * @type {(what: string, sql: api.Sql) => Query}
 */
function queryOf(what, sql) {
  expect(what, sql, [
    "an object with a method query, or a function that runs SQL",
    (value) => typeof value === "function" || typeof value?.query === "function",
  ]);
  return async (text, values) => {
    try {
      const result = await (typeof sql === "function"
        ? sql(text, values)
        : sql.query(text, values));
      return Object(result).rows ?? result;
    } catch (cause) {
      const remedy = REMEDIES[Object(cause).code];
      throw remedy ? new ConfigurationError(remedy, { cause }) : cause;
    }
  };
}

/**
 * Rejects after `ms`. `work` gets a promise of that rejection, so that it can clean up.
 * @type {<T>(ms: number, work: (expiry: Promise<never>) => Promise<T>) => Promise<T>}
 */
async function within(ms, work) {
  let timer;
  /** @type {Promise<never>} */
  const expiry = new Promise((_, reject) => {
    const expire = () =>
      reject(new BessemerError(`The database did not respond within ${ms / 1000} s.`));
    timer = setTimeout(expire, ms);
  });
  try {
    return await Promise.race([work(expiry), expiry]);
  } finally {
    clearTimeout(timer);
  }
}

/**
 * `pool.query` would keep a silent connection forever. This closes it, so the pool opens another.
 * @param {any} pool @param {(client: api.Sql) => Promise<any>} run @param {Promise<never>} expiry
 */
async function borrowing(pool, run, expiry) {
  const client = await pool.connect();
  // Without a listener, the loss of the connection would end the process. `run` reports it.
  const ignore = () => {};
  client.on("error", ignore);
  let isSuspect = false;
  try {
    // After a long wait for the connection, the caller has gone.
    await Promise.race([expiry, undefined]);
    isSuspect = true;
    const result = await Promise.race([run(client), expiry]);
    isSuspect = false;
    return result;
  } finally {
    client.release(isSuspect);
    client.off("error", ignore);
  }
}

/** For a sender. @type {(what: string, sql: api.Sql) => Query} */
function boundedQueryOf(what, sql) {
  const query = queryOf(what, sql);
  return (text, values) =>
    within(deadline.ms, (expiry) =>
      isPool(sql)
        ? borrowing(sql, (client) => queryOf(what, client)(text, values), expiry)
        : query(text, values),
    );
}

/**
 * Runs `work` without waiting for a pool's connections, whose holders may be waiting for `work`.
 * @type {<T>(sql: any, work: (sql: api.Sql) => Promise<T>) => Promise<T>}
 */
async function withoutQueueing(sql, work) {
  const isFull = isPool(sql) && sql.totalCount >= sql.options?.max;
  if (!isFull || sql.idleCount > sql.waitingCount) return work(sql);
  const spare = new sql.constructor(sql.options).on("error", () => {});
  // These listeners may select the schema.
  for (const event of ["connect", "acquire"]) {
    for (const listener of sql.listeners(event)) spare.on(event, listener);
  }
  try {
    return await work(spare);
  } finally {
    spare.end().catch(() => {});
  }
}

module.exports = { boundedQueryOf, deadline, queryOf, within, withoutQueueing };
