// An outbox with a cluster that has the function `echo`, but no worker and no sweeper.
// test_both_outboxes.py has the rules that Python's outbox shares.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { after, afterEach, mock, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { Client, group, Outbox, remote, TaskHandle } from "bessemer";
import { echo, outbox, pg, pool, transaction } from "./app.mjs";
import { deadline } from "./node_modules/bessemer/lib/outbox/database.js";

const { BESSEMER_URL: url, BESSEMER_PROJECT: project, BESSEMER_TOKEN: token } = process.env;
mock.method(console, "warn", () => {});
const submit = (job, end) => transaction((db) => outbox.submit(db, job), end);
afterEach(() => outbox.flush().then(() => pool.query("DELETE FROM bessemer_outbox")));
after(() => pool.end());

async function get(path) {
  const headers = { authorization: `Bearer ${token}` };
  return (await fetch(`${url}/v1/projects/${project}${path}`, { headers })).json();
}
const labelled = async (label) => (await get(`/tasks?label=${label}`)).tasks;
const submits = (...tasks) => ({ requests: [{ path: "tasks", body: { tasks } }] });

/** Inserts a row that is due, as another writer would. */
async function insert(body, { id = randomBytes(16).toString("hex"), ...columns } = {}, db = pool) {
  const { version = 1, owner = project, createdMs = Date.now() } = columns;
  await db.query("INSERT INTO bessemer_outbox VALUES ($1, $2, $3, NULL, $4, 0, 0, false, '', $5)", [
    ...[id, version, owner, createdMs],
    typeof body === "string" ? body : JSON.stringify(body),
  ]);
  return id;
}

test("a handle's stream and its URL wait for the row", async () => {
  const handle = await submit(echo.options({ delayMs: 3_600_000 }).prepare(1));
  const [url, first] = await Promise.all([
    handle.streamUrl(),
    handle.stream().next(),
    handle.sent().then((task) => task.cancel()),
  ]);
  assert.deepEqual([first.value.kind, first.value.state], ["end", "cancelled"]);
  assert.match(await (await fetch(url)).text(), /event: end/);
});

test("the writer sends a row by itself after the commit", async () => {
  // With this clock standing still, the writer polls however slow the machine is.
  const { now } = Date;
  const clocks = [Date, performance].map((clock) => {
    const ms = clock.now();
    return mock.method(clock, "now", () => ms);
  });
  const { reference } = await submit(echo.prepare(1));
  const untilMs = now() + 60_000;
  while (!(await TaskHandle.find(reference))) {
    assert.ok(now() < untilMs);
    await setTimeout(20);
  }
  for (const clock of clocks) clock.mock.restore();
});

test("a handle knows its task's id, also for a duplicate, but not after a rollback", async () => {
  const call = echo.options({ unique: "u", pool: "nowhere" }).prepare(1);
  const [first, second] = await transaction((db) => outbox.submitAll(db, [call, call]));
  const lost = await submit(echo.prepare(2), "ROLLBACK");
  assert.equal((await second.sent()).id, second.id);
  const [one, other] = await Promise.all([first, second].map(({ id }) => get(`/tasks/${id}`)));
  assert.deepEqual([one.id.length, one.reference], [24, undefined]);
  assert.equal(one.id, other.id);
  await assert.rejects(lost.sent(), /was rolled back/);
  assert.equal(await TaskHandle.find(lost.reference), undefined);
});

test("each commit of an unnamed group creates a group", async () => {
  const members = group([echo.options({ label: "twice" }).prepare(1)]);
  for (const handle of [await submit(members), await submit(members)]) await handle.sent();
  assert.equal((await labelled("twice")).length, 2);
});

test("a transaction of a database without an outbox is refused", async () => {
  const other = new pg.Pool({ database: "template1" });
  const db = await other.connect();
  await db.query(`BEGIN; ${Outbox.migration}`);
  await assert.rejects(outbox.submit(db, echo.prepare(1)), /in the database template1/);
  assert.deepEqual((await db.query("SELECT * FROM bessemer_outbox")).rows, []);
  db.release(true);
  await other.end();
});

test("a statement that never ends stops neither flush nor later sends", async (t) => {
  const { ms } = deadline;
  t.after(() => Object.assign(deadline, { ms }));
  let hasHung = false;
  const hanging = new Outbox((text, values) => {
    if (hasHung || !text.startsWith("SELECT *")) return pool.query(text, values);
    hasHung = true;
    deadline.ms = ms;
    return new Promise(() => {});
  });
  const handle = await transaction((db) => hanging.submit(db, echo.prepare(1)));
  deadline.ms = 10;
  await hanging.flush();
  await handle.sent();
  assert.ok(hasHung);
});

test("an outbox that shares the writer's connection sends nothing uncommitted", async () => {
  await transaction(async (db) => {
    await insert(submits({ code: "echo" }), {}, db);
    const shared = new Outbox(async (text, values) => (await db.query(text, values)).rows);
    assert.deepEqual(await shared.send(), { sent: 0, refused: 0 });
  }, "ROLLBACK");
});

test("a handle reports a refusal", async () => {
  const handle = await submit(remote("missing").prepare());
  await assert.rejects(handle.sent(), /was refused.*CodeMissing/);
  assert.equal(await outbox.discard([handle.row]), 1);
  await insert(submits({ code: "echo" }), { id: "not hexadecimal" });
  assert.deepEqual(await outbox.send(), { sent: 0, refused: 1 });
});

test("sweep outlasts a database error, and sends more rows than one batch", async () => {
  await pool.query(
    `INSERT INTO bessemer_outbox SELECT md5(n::text), 1, $1, NULL, 0, 0, 0, false, '', $2
     FROM generate_series(1, 501) AS n`,
    [project, JSON.stringify(submits({ code: "echo", expires_ms: 1 }))],
  );
  const stop = new AbortController();
  let statements = 0;
  const flaky = new Outbox(async (text, values) => {
    statements += 1;
    if (statements === 1) throw new Error("the database is down");
    const result = await pool.query(text, values);
    if (text.includes("SKIP LOCKED") && result.rows.length === 0) stop.abort();
    return result;
  });
  await flaky.sweep({ signal: stop.signal });
  assert.deepEqual(await outbox.list(), []);
});

test("a batch of large rows is bounded by its size", async () => {
  const padded = JSON.stringify(submits({ code: "echo" })) + " ".repeat(9 * 2 ** 20);
  for (let count = 0; count < 3; count += 1) await insert(padded);
  const batches = [];
  const counting = new Outbox(async (text, values) => {
    const result = await pool.query(text, values);
    if (text.includes("SKIP LOCKED")) batches.push(result.rows.length);
    return result;
  });
  await counting.send();
  assert.deepEqual(batches, [2, 1, 0]);
});

test("a row that was read long ago is read again before it is sent", async (t) => {
  await insert(submits({ code: "echo", label: "stale" }));
  const { now } = Date;
  const paused = new Outbox(async (text, values) => {
    const result = await pool.query(text, values);
    if (text.includes("SKIP LOCKED") && result.rows.length > 0) {
      await pool.query("DELETE FROM bessemer_outbox");
      t.mock.method(Date, "now", () => now() + 61_000);
    }
    return result;
  });
  assert.deepEqual(await paused.send(), { sent: 0, refused: 0 });
  assert.deepEqual(await labelled("stale"), []);
});

test("keys are released after the deletion, and a failed report stops nothing", async (t) => {
  const { send } = Client.prototype;
  const released = [];
  t.mock.method(Client.prototype, "send", async function (request, options) {
    if (request.path !== "/outbox/reports") return send.call(this, request, options);
    if (request.body.deleted_keys) released.push([request.body.deleted_keys, await outbox.list()]);
    throw new Error("the report is lost");
  });
  const [request] = submits({ code: "echo" }).requests;
  const id = await insert({ requests: [request, request] });
  assert.deepEqual(await new Outbox(pool).send(), { sent: 1, refused: 0 });
  assert.deepEqual(released, [[[0, 1].map((n) => `bessemer-outbox:${id}:${n}`), []]]);
});
