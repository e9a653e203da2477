// Every way in with every option, on a cluster and in `testing.eager`. A worker serves tasks.mjs,
// and no other function ever runs. OPTIONS_FILE has the generated table of options.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import * as sdk from "bessemer";
import { outbox, pool, transaction } from "../outbox/app.mjs";
import { waiter, writer } from "./tasks.mjs";

const { deleteTasks, group, listSchedules, listTasks, remote, Schedule, task, testing } = sdk;
const { BESSEMER_URL: url, BESSEMER_PROJECT: project, BESSEMER_TOKEN: token } = process.env;
const TABLE = JSON.parse(readFileSync(process.env.OPTIONS_FILE)).options;
const HOUR_MS = 3_600_000;
const traceparent = `00-${"1".repeat(32)}-${"2".repeat(16)}-01`;
after(() => pool.end());

/** By the name in the table: a value, together with the options that it needs. */
const VALUES = {
  key: { key: "acme" },
  delay: { delayMs: 2 * HOUR_MS },
  expires: { expiresMs: 3 * HOUR_MS },
  unique: { unique: "unique" },
  replace: { unique: "replace", replace: true },
  supersede: { unique: "supersede", supersede: 7 },
  cost: { cost: 5 },
  "cost by limit": { cost: { tokens: 5 } },
  delay_max: { unique: "delay_max", replace: true, delayMs: HOUR_MS, delayMaxMs: 4 * HOUR_MS },
  reference: { reference: "order-7" },
  once: { once: "once" },
  accept_unknown: { acceptUnknown: true },
  priority: { priority: "high" },
  pool: { pool: "far" },
  timeout: { timeoutMs: 90_000 },
  label: { label: "blue" },
  traceparent: { traceparent },
  tracestate: { traceparent, tracestate: "vendor=1" },
};

const inOutbox = async (job) => (await transaction((db) => outbox.submit(db, job))).sent();
const asCallback = ({ fn, mark }) => group([]).callback(fn, mark);
const scheduled = async ({ call, name }, timing) => {
  const schedule = new Schedule(name);
  await schedule.set(call, timing);
  return schedule;
};
const YEARLY = { cron: "0 0 29 2 *" };

/** By name: the way in of the table's refusals, and how to create a job. */
const WAYS = {
  submit: ["Submit", ({ fn, mark }) => fn.submit(mark)],
  submitAll: ["Submit", ({ call }) => sdk.submitAll([call])],
  invoke: ["Submit", ({ call, signal }) => call.invoke({ signal })],
  member: ["Member", ({ call }) => group([call]).submit()],
  callback: ["Callback", (cell) => asCallback(cell).submit()],
  waitTasks: [
    "Member",
    ({ fn, options, mark, signal }) => waiter.prepare(fn.name, options, mark).invoke({ signal }),
  ],
  outbox: ["Submit", ({ call }) => inOutbox(call)],
  outboxMember: ["Member", ({ call }) => inOutbox(group([call]))],
  outboxCallback: ["Callback", (cell) => inOutbox(asCallback(cell))],
  oneTime: ["OneTimeSchedule", (cell) => scheduled(cell, { startAt: new Date(1) })],
  repeating: ["Schedule", (cell) => scheduled(cell, { everyMs: HOUR_MS })],
  run: ["Schedule", async (cell) => (await scheduled(cell, YEARLY)).run()],
};

/** The fields that identify a task, or that its way in adds. */
const OWN = [
  ...["id", "code", "payload", "arguments", "created_at_ms", "early_id", "message"],
  ...["group", "group_index", "started_by", "schedule", "slot_at_ms"],
];

async function request(method, path, body) {
  const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
  const options = { method, headers, body: JSON.stringify(body) };
  const response = await fetch(`${url}/v1/projects/${project}${path}`, options);
  assert.ok(response.ok, await response.clone().text());
  return response.json();
}

async function register(code) {
  await request("PUT", `/codes/${code}`, { command: "true", pool: "nowhere" });
  return remote(code);
}

/** The task whose payload has the mark, once it exists. */
async function find({ fn, mark, signal }) {
  for (;;) {
    const [found] = (await request("GET", `/tasks?code=${fn.name}&search=${mark}`)).tasks;
    if (found) return request("GET", `/tasks/${found.id}`);
    await setTimeout(20, undefined, { signal });
  }
}

function cellOf(code, name, signal) {
  const [options, mark] = [VALUES[name], `mark.${name.replaceAll(" ", "_")}.`];
  const fn = remote(code).options(options);
  return { fn, options, mark, signal, call: fn.prepare(mark), name: `${code}.${mark}` };
}

/** The table's reason for the first of the options that the way in refuses. */
function reasonFor(way, options) {
  const fields = Object.keys(options).map((name) => name.replace(/[A-Z]/g, "_$&").toLowerCase());
  const [kind] = WAYS[way];
  return TABLE.find((row) => fields.includes(row.field) && row.refusals[kind])?.refusals[kind];
}

const refuses = (way, cell, reason) =>
  assert.rejects(
    async () => WAYS[way][1](cell),
    (error) => error.message.includes(reason),
  );

/** What the cluster has stored, and the effects of the options that a task does not show. */
async function observe(way, name) {
  const stop = new AbortController();
  const code = name === "accept_unknown" ? `unknown-${way}` : way;
  const cell = cellOf(code, name, stop.signal);
  const { unique, replace } = cell.options;
  const earlier = replace && (await remote(code).options({ unique }).submit("earlier"));
  const finding = find(cell);
  // Some ways wait for the result, which never comes.
  const creating = WAYS[way][1](cell).then(() => finding);
  const stored = await Promise.race([finding, creating]).finally(() => stop.abort());
  const seen = Object.fromEntries(Object.entries(stored).filter(([field]) => !OWN.includes(field)));
  for (const field of ["delayed_until_ms", "expires_at_ms"]) {
    if (field in seen) seen[field] = Math.round((seen[field] - stored.created_at_ms) / HOUR_MS);
  }
  if (seen.label === stored.group) seen.label = "";
  const hasReplaced = earlier?.id === stored.id;
  return { ...seen, hasReplaced, isFoundAgain: (await cell.fn.submit("again")).id === stored.id };
}

test("every offered option has a value", () => {
  const missing = TABLE.filter(({ name, is_offered }) => is_offered && !VALUES[name]);
  assert.deepEqual(missing, []);
});

test("each way in stores the job of a direct submit, or gives the reason", async (t) => {
  await Promise.all(Object.keys(WAYS).map(register));
  for (const [name, options] of Object.entries(VALUES)) {
    await t.test(name, { timeout: 120_000 }, async () => {
      const direct = await observe("submit", name);
      const check = async (way) => {
        const reason = reasonFor(way, options);
        if (reason) return refuses(way, cellOf(way, name), reason);
        // A manual run starts now.
        const { delayed_until_ms, ...undelayed } = { ...direct, state: "waiting" };
        const expected = way === "run" ? undelayed : direct;
        assert.deepEqual({ way, ...(await observe(way, name)) }, { way, ...expected });
      };
      await Promise.all(Object.keys(WAYS).slice(1).map(check));
    });
  }
});

test("eager mode records the same options, and gives the same reasons", async (t) => {
  t.mock.method(console, "error", () => {});
  task("local", () => {});
  for (const [name, options] of Object.entries(VALUES)) {
    for (const [way, [, create]] of Object.entries(WAYS)) {
      await testing.eager(async (calls) => {
        const [cell, reason] = [cellOf("local", name), reasonFor(way, options)];
        if (reason) return refuses(way, cell, reason);
        const created = await create(cell);
        // No time passes here.
        if (created instanceof Schedule) await created.run();
        assert.deepEqual({ way, ...calls.at(-1).options }, { way, ...options });
      });
    }
  }
});

/** Runs the test on the cluster and in eager mode, each with a function of its own. */
function inBothModes(title, code, body) {
  test(title, async () => body(await register(code), false));
  test(`${title}, in eager mode`, () => {
    const waits = task(`${code}-eager`, (..._) => sdk.waitSignal("never"));
    return testing.eager(() => body(waits, true));
  });
}

const listed = async (jobs) => {
  const all = [];
  for await (const one of jobs) all.push(one);
  return all;
};

inBothModes("a row's job is its writer's child, and is superseded with it", "child", async (fn) => {
  const version = (supersede) => writer.options({ unique: "doc", supersede }).submit(fn.name);
  const first = await version(1);
  const child = new sdk.TaskHandle(await first.result());
  assert.equal((await child.status()).started_by, first.id);
  assert.deepEqual(await listed(listTasks({ function: fn, children: false })), []);
  await (await version(2)).result();
  await assert.rejects(child.result(), { superseded: true });
});

inBothModes("a late row keeps the newer arguments, and causes a run", "late", async (fn) => {
  const debounced = fn.options({ unique: "page", replace: true });
  const [row, newer] = await transaction(async (db) => {
    const written = await outbox.submit(db, debounced.prepare("older"));
    const direct = await debounced.submit("newer");
    await direct.cancel();
    return [written, direct];
  });
  const run = await (await row.sent()).status();
  assert.notEqual(run.id, newer.id);
  assert.deepEqual([run.payload, run.ended_at_ms], ['{"args":["newer"]}', undefined]);
});

test("the caller's key matches a direct submit, and another call is refused", async (t) => {
  t.mock.method(console, "warn", () => {});
  await register("keyed");
  // A row of an imported function has `accept_unknown`, which a direct submit lacks.
  const keyed = task("keyed", (_) => {});
  const call = (idempotencyKey, value = 1) => keyed.options({ idempotencyKey }).prepare(value);
  const idOf = async (job) => (await (await job).status()).id;
  assert.equal(await idOf(call("a").submit()), await idOf(inOutbox(call("a"))));
  assert.equal(await idOf(inOutbox(call("b"))), await idOf(call("b").submit()));
  await assert.rejects(inOutbox(call("a", 2)), /was refused.*RetryKeyMismatch/);
  await outbox.discard((await outbox.list()).map(({ id }) => id));

  const large = [..."xy"].map((letter) => keyed.prepare(letter.repeat(150_000)));
  const direct = await sdk.submitAll(large, { idempotencyKey: "c" });
  const rows = await transaction((db) => outbox.submitAll(db, large, { idempotencyKey: "c" }));
  assert.equal(await idOf(rows[1].sent()), direct[1].id);
});

test("a row is done if its group was cancelled between two of its requests", async (t) => {
  const member = (await register("cut")).prepare("x".repeat(150_000));
  const { send } = sdk.Client.prototype;
  t.mock.method(sdk.Client.prototype, "send", async function (sent, options) {
    if (sent.path === "/task-groups/cut/members") await new sdk.GroupHandle("cut").cancel();
    return send.call(this, sent, options);
  });
  // The worker's sweeper would send the row without this interruption.
  const row = await transaction(async (db) => {
    const written = await outbox.submit(db, group([member, member], { name: "cut" }));
    await db.query("UPDATE bessemer_outbox SET due_ms = due_ms + $1", [HOUR_MS]);
    return written;
  });
  const { state, total } = await (await row.sent()).status();
  assert.deepEqual([state, total, await outbox.list()], ["cancelled", 1, []]);
});

inBothModes("a callback inherits the key that all members share", "shared", async (fn) => {
  const members = [1, 2].map((n) => fn.options({ key: "acme" }).prepare(n));
  const handle = await group(members).callback(fn).submit();
  for await (const { id } of listTasks({ function: fn })) await new sdk.TaskHandle(id).cancel();
  const { callback } = await handle.status();
  assert.equal((await new sdk.TaskHandle(callback.task).status()).key, "acme");
});

inBothModes("a customer's schedules are erased, and can be set again", "erased", async (fn) => {
  const names = async (key) => (await listed(listSchedules({ key }))).map(({ name }) => name);
  const set = (key) => scheduled({ name: key, call: fn.options({ key }).prepare() }, YEARLY);
  await (await set("gone")).run();
  await set("stays");
  const { id } = await new Schedule("gone").status();
  assert.equal((await deleteTasks({ key: "gone" })).kept.at(-1).task, id);
  assert.equal((await deleteTasks({ key: "gone", label: "other" }, { cancel: true })).schedules, 0);
  for (const deleted of [1, 0]) {
    const outcome = await deleteTasks({ key: "gone" }, { cancel: true });
    assert.deepEqual(outcome, { deleted, kept: [], schedules: 1 });
    assert.deepEqual([await names("gone"), await names("stays")], [[], ["stays"]]);
    await set("gone");
  }
});

inBothModes("a list is read page by page", "paged", async (fn) => {
  const handles = await sdk.submitAll([1, 2, 3].map((number) => fn.prepare(number)));
  const page = async (after) =>
    (await listed(listTasks({ function: fn, limit: 2, after }))).map(({ id }) => id);
  const [third, second, first] = handles.map(({ id }) => id).reverse();
  assert.deepEqual([await page(), await page(second)], [[third, second], [first]]);
});

test("a schedule waits for an imported function that is not registered", async () => {
  const later = task("later", (_) => {});
  for (const value of [1, 2])
    await scheduled({ name: "early", call: later.prepare(value) }, YEARLY);
  const handle = await new Schedule("early").run();
  assert.equal((await handle.status()).payload, '{"args":[2]}');
  const misspelled = { name: "misspelled", call: remote("latter").prepare() };
  await assert.rejects(scheduled(misspelled, YEARLY), { code: "CodeMissing" });
});
