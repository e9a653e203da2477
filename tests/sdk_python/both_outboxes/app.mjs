// Node's half of test_both_outboxes.py. It has the same functions as app.py. As a program, it reads
// a call from each line of its input, and writes the outcome as a line.

import { createRequire } from "node:module";
import { createInterface } from "node:readline";
import { group, Outbox, remote, task } from "bessemer";

// Only `require` searches NODE_PATH.
const require = createRequire(import.meta.url);
const { env } = process;
const pool = new (require("pg").Pool)({ connectionString: env.DATABASE_URL, max: 1 });
pool.on("error", () => {});
if (env.DATABASE_SCHEMA) pool.on("connect", (db) => db.query(`SET search_path = ${env.DATABASE_SCHEMA}`));
if (env.DEADLINE_SECONDS) {
  require("./node_modules/bessemer/lib/outbox/database.js").deadline.ms = env.DEADLINE_SECONDS * 1000;
}
const outbox = new Outbox(pool, { name: "shop" });

/** Takes Python's options, whose durations are in seconds. */
function prepare({ code = "job", args = [], ...options }) {
  const named = Object.entries(options).map(([name, value]) => {
    const camel = name.replace(/_./g, (text) => text[1].toUpperCase());
    return /^(delay|expires|timeout)/.test(name) ? [`${camel}Ms`, value * 1000] : [camel, value];
  });
  return remote(code).options(Object.fromEntries(named)).prepare(...args);
}

async function transaction(steps) {
  const db = await pool.connect();
  try {
    await db.query("BEGIN");
    for (const step of steps) {
      if (typeof step === "string") await db.query(step);
      else if (Array.isArray(step)) await outbox.submitAll(db, step.map(prepare));
      else if (!step.members) await outbox.submit(db, prepare(step));
      else await outbox.submit(db, group(step.members.map(prepare), { name: step.name }));
    }
    await db.query("COMMIT");
  } catch (error) {
    await db.query("ROLLBACK");
    throw error;
  } finally {
    db.release();
  }
}

export const commitEach = task("commit-each", async (transactions) => {
  for (const steps of transactions) await transaction(steps);
});

const sweep = async () => (await outbox.send()).sent;

if (process.argv[2] === "--calls") {
  for await (const line of createInterface({ input: process.stdin })) {
    const [name, ...args] = JSON.parse(line);
    const outcome = await { transaction, sweep }[name](...args).then(
      (value) => ({ value }),
      (error) => ({ error: `${error}` }),
    );
    console.log(JSON.stringify(outcome));
  }
  process.exit();
}
