// Shared limits, backoff and deletion, without a cluster.

import assert from "node:assert/strict";
import { test } from "node:test";
import { current, deleteTasks, Limit, TaskHandle, task, testing } from "bessemer";

const stripe = new Limit("stripe", { rate: "100/s", keyConcurrency: 2 });
const pay = task("pay", { limit: stripe, retries: 1, keepSuccessesMs: 60_000 }, async () => {
  const { attempt, retry, backOff } = current();
  if (attempt < 4) throw await backOff("120", { onlyKey: true });
  if (retry === 0) throw new Error("the only failure");
  return retry;
});

test("backOff returns a Retry after the same time", async (t) => {
  t.mock.method(Date, "now", () => 1_000_000);
  for (const [retryAfter, seconds] of [
    ["120", 120],
    [{ afterMs: 7_200_000 }, 7200],
    [new Date(1_090_000), 90],
    [new Date(1_090_000).toUTCString(), 90],
    [new Date(0).toUTCString(), 0],
    [null, 5],
    ["soon", 5],
  ]) {
    assert.equal((await current().backOff(retryAfter)).bessemerRetry, seconds);
  }
});

test("eager mode ignores limits and deletes tasks", async (t) => {
  const warn = t.mock.method(console, "warn");
  await testing.eager(async () => {
    for (const limits of [stripe, pay]) {
      await limits.setKey("acme", { concurrency: 20 });
      await limits.pauseKey("acme");
    }
    const first = await pay.options({ key: "acme", once: "a", reference: "r" }).submit();
    const second = await pay.options({ key: "acme" }).submit();
    const other = await pay.options({ key: "globex" }).submit();
    assert.equal(await first.result(), 1);
    assert.deepEqual([await first.delete(), await first.delete()], [true, false]);
    assert.equal(await TaskHandle.find("r"), undefined);
    assert.equal((await pay.options({ once: "a" }).submit()).id, first.id);
    assert.deepEqual(await deleteTasks({ key: "acme" }), { deleted: 1, kept: [], schedules: 0 });
    await assert.rejects(second.result(), { code: "TaskMissing" });
    assert.equal(await other.result(), 1);
  });
  assert.equal(warn.mock.callCount(), 0);
  await testing.record(async () => {
    const waiting = await pay.submit();
    assert.equal((await deleteTasks({ function: pay })).kept[0].task, waiting.id);
  });
});

test("mistakes are refused", () =>
  testing.record(async () => {
    for (const [mistake, message] of [
      [() => new Limit("none"), /A limit's name must be/],
      [() => new Limit("a", { rate: 100 }), /must be a rate/],
      [() => new Limit("a", { rate: "1/s", keyBurst: 2 }), /keyBurst needs keyRate/],
      [() => task("t", { limit: { name: "a" } }, () => 1), /a Limit or its name/],
      [() => stripe.setKey("acme", { concurrency: 0 }), /an integer from 1/],
      [() => stripe.setKey("acme", {}), /use resetKey/],
      [() => stripe.pauseKey(""), /A key must be/],
      [() => current().backOff(30), /Retry-After header/],
      [() => deleteTasks({}), /needs a function, key or label/],
      [() => deleteTasks({ function: pay, key: undefined }), /key of deleteTasks must be/],
      [() => deleteTasks({ function: pay, label: "" }), /label of deleteTasks must be/],
    ]) {
      await assert.rejects(async () => mistake(), { name: "TypeError", message });
    }
  }));
