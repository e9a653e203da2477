// Hooks, retries, the typed codec and the test modes, without a cluster.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { randomBytes } from "node:crypto";
import { mock, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import {
  current,
  GroupFailed,
  group,
  hooks,
  Queue,
  Retry,
  registerType,
  remote,
  Schedule,
  submitAll,
  TypedValue,
  task,
  testing,
} from "bessemer";

const LOOKALIKE = { $bessemer: "typed", value: "2027-01-02", types: [[[], "date"]] };
const plain = task("plain", (value) => value);
const typed = task("typed", { codec: "typed" }, (value) => value);
const parse = task("parse", (text) => JSON.parse(text));
const eagerly = (name, body) => test(name, (t) => testing.eager((calls) => body(calls, t)));
mock.method(console, "error", () => {});

eagerly("a task runs in its submit, and a failure has its stack", async () => {
  const handle = await plain.options({ delayMs: 1e6 }).submit({ a: 1, b: undefined });
  assert.equal((await handle.status()).state, "complete");
  assert.deepEqual(await handle.result(), { a: 1 });
  await assert.rejects(parse.invoke("{"), { errorType: "SyntaxError", traceback: /eager.test/ });
  await assert.rejects(
    testing.eager(() => parse.submit("{"), { propagate: true }),
    SyntaxError,
  );
});

eagerly("retryOn", async () => {
  for (const [error, tries] of [
    [new RangeError(), 3],
    [new Retry(), 3],
    [new Error(), 1],
    ["text", 1],
  ]) {
    const seen = [];
    await task("failing", { retries: 2, retryOn: [RangeError] }, () => {
      seen.push(`${current().retry}/${current().retriesLeft}`);
      throw error;
    }).submit();
    assert.deepEqual(seen, ["0/2", "1/1", "2/0"].slice(0, tries));
  }
});

eagerly("a soft timeout aborts the signal", async () => {
  const wait = () => setTimeout(20_000, null, { signal: current().signal });
  await assert.rejects(task("wait", { softTimeoutMs: 5 }, wait).invoke(), /SoftTimeout/);
});

eagerly("onSuccess", async (calls) => {
  const parseAll = (...texts) => group(texts.map((text) => parse.prepare(text))).onSuccess(plain);
  const handle = await parseAll("{", "2").submit();
  await assert.rejects(handle.result(), GroupFailed);
  assert.deepEqual([calls.length, (await handle.results())[1]], [2, 2]);
  assert.deepEqual(await parseAll("1", "2").submit().result(), [1, 2]);
});

test("recording", async () => {
  const [call] = await testing.record(async () => {
    await assert.rejects(remote("elsewhere").options({ expiresMs: 5 }).invoke(7), /recorded/);
  });
  assert.deepEqual([call.name, call.args, call.options], ["elsewhere", [7], { expiresMs: 5 }]);
});

eagerly("schedules are stored and do not run", async (calls) => {
  const schedule = new Schedule("report");
  await schedule.set(plain.prepare(1), { cron: "@daily" });
  await schedule.set(plain.prepare(1), { everyMs: 10_000 });
  assert.deepEqual([(await schedule.status()).every_ms, calls], [10_000, []]);
  await schedule.delete();
  assert.equal(await schedule.status(), null);
});

eagerly("typed values arrive as themselves", async () => {
  registerType(Set, "set", { encode: (set) => [...set], decode: (items) => new Set(items) });
  const nested = { a: [new Set([Buffer.of(255)]), new TypedValue("decimal", "1.10"), LOOKALIKE] };
  for (const value of [new Date(), nested, LOOKALIKE]) {
    assert.deepEqual(await typed.invoke(value), value);
  }
  assert.deepEqual(await plain.invoke(LOOKALIKE), LOOKALIKE);
  assert.deepEqual(
    await group([plain.prepare(LOOKALIKE)])
      .submit()
      .result(),
    [LOOKALIKE],
  );
});

eagerly("hooks pass on headers, see errors, and are not nested in a batch", async (calls, t) => {
  const [events, depth] = [[], new AsyncLocalStorage()];
  const added = [
    hooks.onStart(async () => events.push(await setTimeout(1, "start"))),
    hooks.aroundSubmit(({ args, headers }, next) => {
      if (args[0] === "refused") throw new RangeError();
      if (args[0] === "huge") headers.huge = randomBytes(999).join();
      headers.depth = depth.getStore() ?? "0";
      return depth.run("1", next);
    }),
    hooks.aroundCall((info, next) => next().catch(() => events.push(info.headers))),
  ];
  t.after(() => added.forEach(hooks.remove));
  const [handle] = await submitAll([parse.prepare("{"), parse.prepare("[")]);
  assert.deepEqual(events, ["start", { depth: "0" }, { depth: "0" }]);
  await assert.rejects(parse.submit("huge"), /350 bytes .* the largest is huge/);
  await assert.rejects(handle.result(), /SyntaxError/);
  await assert.rejects(submitAll([parse.prepare("1"), parse.prepare("refused")]), RangeError);
  added.push(hooks.aroundSubmit(() => {}));
  await assert.rejects(plain.submit(1), /without calling next/);
  assert.equal(calls.length, 2);
});

eagerly("bad input", async () => {
  assert.throws(() => plain.prepare(new Date()), /set codec: "typed"/);
  assert.throws(() => typed.prepare([new Map()]), /value\[0\] is an instance of Map.*registerType/);
  assert.throws(() => typed.prepare(new Date("never")), /NaN/);
  assert.throws(() => task("t", { retryOn: ["Error"] }, plain), /error classes/);
  assert.throws(() => task("t", { softTimeoutMs: 5, timeoutMs: 5 }, plain), /below timeoutMs/);
  await assert.rejects(remote("undefined").submit(), /Import its module/);
  await assert.rejects(new Queue("orders").post(1), /Queues need a cluster/);
  await assert.rejects(new Schedule("s").set(plain.prepare(1), {}), /needs everyMs, cron/);
});
