// Long jobs on a cluster that runs the functions of tasks.mjs and hooks.mjs.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { deleteTasks, listTasks, remote, Schedule, TaskHandle, task } from "bessemer";
import { ingest, summarize } from "./tasks.mjs";

const WAIT = { timeoutMs: 120_000 };
const AT = new Date(0);

async function until(handle, isReady) {
  const deadline = performance.now() + WAIT.timeoutMs;
  for (;;) {
    const status = await handle.status();
    if (isReady(status)) return status;
    assert.ok(performance.now() < deadline && !status.ended_at_ms, JSON.stringify(status));
    await setTimeout(50);
  }
}

async function suspended(submission) {
  const handle = await submission;
  await until(handle, ({ wait }) => wait?.name === "approved");
  return handle;
}

const hookResult = async (handle) =>
  new TaskHandle((await handle.status()).handed_to.task).result(WAIT);

async function listed(filter) {
  const found = [];
  for await (const one of listTasks(filter)) found.push(one);
  return found;
}

test("the newest job wins, also over one of the old name, and both hooks run", async () => {
  const options = (supersede) => ({ unique: "doc", supersede: 2n ** 63n + supersede });
  const load = remote("load", { codec: "typed" });
  const old = await suspended(load.options(options(1n)).submit(1, AT));
  const newest = await ingest.options(options(2n)).submit(2, AT);
  assert.equal((await ingest.options(options(2n)).submit(2, AT)).id, newest.id);
  await assert.rejects(old.result(WAIT), { state: "cancelled", superseded: true });
  assert.deepEqual(await hookResult(old), ["cancelled", "", true, 1, true]);
  await newest.signal("approved", "no");
  await assert.rejects(newest.result(WAIT), { errorType: "RangeError" });
  assert.deepEqual(await hookResult(newest), ["error", "RangeError", false, 2, true]);
});

test("a cost reaches the task and the schedule", async () => {
  const handle = await summarize.options({ cost: 1800 }).submit("ab");
  assert.deepEqual([await handle.result(WAIT), (await handle.status()).cost], [2, 1800]);
  const cost = { tokens: 9, requests: 2 };
  const schedule = new Schedule("nightly");
  await schedule.set(summarize.options({ cost }).prepare("a"), { cron: "@yearly" });
  assert.deepEqual((await schedule.status()).task.limit_costs, cost);
  await schedule.delete();
});

test("an edited retry keeps the steps", async () => {
  const handle = await suspended(ingest.submit(1, AT));
  assert.equal((await handle.retry({ args: [2, AT] })).id, handle.id);
  await handle.signal("approved");
  assert.deepEqual(await handle.result(WAIT), [1, 2]);
});

test("one call erases a customer, without hooks", async () => {
  await suspended(ingest.options({ key: "acme" }).submit(1, AT));
  const [waiting, ...others] = await listed({ key: "acme", state: "suspended" });
  assert.deepEqual([waiting.code, others], ["ingest", []]);
  assert.deepEqual(await deleteTasks({ key: "acme" }, { cancel: true }), {
    deleted: 2,
    kept: [],
    schedules: 0,
  });
  assert.deepEqual(await listed({ key: "acme" }), []);
});

test("a job of an earlier release waits until its arguments fit", async () => {
  const handle = await task("summarize", () => {}).submit();
  assert.match((await until(handle, ({ unfit }) => unfit)).message, /no value for text/);
  summarize.prepare("");
  // An edit is refused during the short attempts in which the job is offered again.
  for (let edited; !edited; ) {
    edited = await handle.retry({ args: ["abc"] }).catch((error) => {
      assert.equal(error.code, "RunBusy");
    });
  }
  assert.equal(await handle.result(WAIT), 3);
});
