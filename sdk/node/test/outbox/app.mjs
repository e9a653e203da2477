// An application with an outbox. `pg` finds its database in the variables PG*.

import { createRequire } from "node:module";
import { current, Outbox, task } from "bessemer";

// Only `require` searches NODE_PATH.
export const pg = createRequire(import.meta.url)("pg");
export const pool = new pg.Pool().on("error", () => {});
export const outbox = new Outbox(pool);

export const echo = task("echo", (value) => value);
export const ids = task("ids", { retries: 1, retryDelayMs: 0 }, () => {
  const { originalId, isRetry } = current();
  if (!isRetry) throw new Error("again");
  return originalId;
});
export const collect = task("collect", { codec: "typed" }, (results, at) => [
  results.length,
  at.getTime(),
]);

/** Runs `work` in a transaction that ends with the statement `end`. */
export async function transaction(work, end = "COMMIT") {
  const db = await pool.connect();
  try {
    await db.query("BEGIN");
    const result = await work(db);
    await db.query(end);
    return result;
  } catch (error) {
    await db.query("ROLLBACK");
    throw error;
  } finally {
    db.release();
  }
}

export const confirm = task("confirm", async (value) => {
  const handle = await transaction((db) => outbox.submit(db, echo.prepare(value)));
  return handle.reference;
});
