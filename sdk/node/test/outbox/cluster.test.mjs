// An outbox with a cluster that has the function `echo`, but no worker and no sweeper.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { after, afterEach, mock, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { Client, group, Outbox, remote, TaskHandle } from "bessemer";
import { echo, outbox, pool, transaction } from "./app.mjs";

const { BESSEMER_URL: url, BESSEMER_PROJECT: project, BESSEMER_TOKEN: token } = process.env;
const warn = mock.method(console, "warn", () => {});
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

test("the writer sends a row by itself after the commit", async () => {
  // With this clock standing still, the writer polls however slow the machine is.
  const { now } = Date;
  const clocks = [Date, performance].map((clock) => {
    const ms = clock.now();
    return mock.method(clock, "now", () => ms);
  });
  const { reference } = await submit(echo.prepare(1));
  const deadline = now() + 60_000;
  while (!(await TaskHandle.find(reference))) {
    assert.ok(now() < deadline);
    await setTimeout(20);
  }
  for (const clock of clocks) clock.mock.restore();
});

test("a call keeps its options, and a rollback creates nothing", async () => {
  const options = { label: "kept", key: "k", priority: "high", pool: "p", timeoutMs: 5000 };
  const handle = await submit(echo.options({ ...options, replace: false }).prepare(1));
  const lost = await submit(echo.options({ label: "kept" }).prepare(2), "ROLLBACK");
  const { id, label, key, priority, pool, timeout_ms } = await (await handle.sent()).status();
  assert.deepEqual({ label, key, priority, pool, timeoutMs: timeout_ms }, options);
  await assert.rejects(lost.sent(), /was rolled back/);
  assert.deepEqual(
    (await labelled("kept")).map((task) => task.id),
    [id],
  );
});

test("a large list and a large group each take one row of several requests", async () => {
  const calls = [1, 2, 3].map((n) =>
    echo.options({ label: "big" }).prepare(`${n}`.repeat(150_000)),
  );
  const [handles, members] = await transaction(async (db) => {
    const both = [
      await outbox.submitAll(db, calls),
      await outbox.submit(db, group(calls, { name: "a/b (é)" })),
    ];
    const { rows } = await db.query("SELECT body FROM bessemer_outbox");
    assert.deepEqual(
      rows.map(({ body }) => JSON.parse(body).requests.length),
      [3, 3],
    );
    return both;
  });
  const tasks = await Promise.all(handles.map((handle) => handle.sent()));
  assert.equal(new Set(tasks.map(({ id }) => id)).size, 3);
  const { total, state } = await (await members.sent()).status();
  assert.deepEqual([total, state === "open"], [3, false]);
  assert.equal((await labelled("big")).length, 6);
});

test("a row that is sent again later creates nothing, and its age counts", async () => {
  const [hour, now] = [3_600_000, Date.now()];
  const body = submits(
    { code: "echo", label: "late", delay_ms: 3 * hour, reference: null },
    { code: "echo", label: "late", expires_ms: hour / 2 },
  );
  const id = await insert(body, { createdMs: now - hour });
  assert.deepEqual(await outbox.send(), { sent: 1, refused: 0 });
  await insert(body, { id, createdMs: now - 2 * hour });
  assert.deepEqual(await outbox.send(), { sent: 1, refused: 0 });
  const [task, ...others] = await labelled("late");
  assert.deepEqual(others, []);
  assert.equal(Math.round((task.delayed_until_ms - now) / hour), 2);
  assert.ok(warn.mock.calls.some((call) => call.arguments[0].includes("A task of echo expired")));
});

test("a row can only be a submit, and a bad one blocks no other", async () => {
  const task = { code: "echo", label: "bad" };
  const request = (path, body) => ({ requests: [{ path, body }] });
  const after = (first, path) => ({
    requests: [...first.requests, { path, body: { tasks: [task] } }],
  });
  const bad = [
    ["{", /JSON/],
    ["null", /not an object/],
    [{ requests: [] }, /no requests/],
    [request("tokens", { role: "owner" }), /path "tokens"/],
    [after(submits(task), "tasks/../tokens"), /path/],
    [after(request("task-groups", { name: "own" }), "task-groups/other/members"), /path/],
    [request("task-groups/other/members", { tasks: [task] }), /path/],
    [request("tasks", { tasks: [task], project: "other" }), /field project/],
    [JSON.stringify(request("task-groups", { THEN: { queue: "q" } })).toLowerCase(), /field queue/],
    [submits({ ...task, retry_of: "1" }), /field retry_of/],
    [submits({ ...task, "\0": 1 }), /field/],
    [{ requests: [{ ...submits(task).requests[0], trace: { authorization: "x" } }] }, /field/],
    [submits({ ...task, delay_ms: "soon" }), /RequestMalformed/],
  ];
  const ids = await Promise.all(bad.map(([body]) => insert(body)));
  await insert(submits(task), { id: "not hexadecimal" });
  await insert(submits({ code: "echo" }));
  assert.deepEqual(await outbox.send(), { sent: 1, refused: bad.length + 1 });
  const rows = await outbox.list();
  for (const [index, [, reason]] of bad.entries()) {
    const { refused, tries, error } = rows.find(({ id }) => id === ids[index]);
    assert.deepEqual([refused, tries], [true, 1]);
    assert.match(error, reason);
  }
  assert.deepEqual(await labelled("bad"), []);
});

test("rows of another project or version are left alone, and reported as waiting", async () => {
  const body = submits({ code: "echo" });
  await insert(body, { owner: "production", createdMs: 0 });
  await insert(body, { version: 3 });
  const before = await outbox.list();
  assert.deepEqual(await new Outbox(pool, { name: "copy" }).send(), { sent: 0, refused: 0 });
  assert.deepEqual(await outbox.list(), before);
  const { kind, count } = (await get("/attention")).items.find((one) => one.subject === "copy");
  assert.deepEqual([kind, count], ["outbox_waiting", 2]);
});

test("an outbox that shares the writer's connection sends nothing uncommitted", async () => {
  await transaction(async (db) => {
    await insert(submits({ code: "echo" }), {}, db);
    const shared = new Outbox(async (text, values) => (await db.query(text, values)).rows);
    assert.deepEqual(await shared.send(), { sent: 0, refused: 0 });
  }, "ROLLBACK");
});

test("a handle reports a refusal, and a sender's own problem refuses nothing", async () => {
  const handle = await submit(remote("missing").prepare());
  await assert.rejects(handle.sent(), /was refused.*CodeMissing/);
  assert.equal(await outbox.discard([handle.row]), 1);

  await insert(submits({ code: "echo" }));
  const revoked = new Outbox(pool, { client: new Client({ token: "revoked" }) });
  await assert.rejects(revoked.send(), { code: "Unauthorized" });
  const [{ refused, tries }] = await outbox.list();
  assert.deepEqual([refused, tries], [false, 1]);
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
