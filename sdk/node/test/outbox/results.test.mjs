// An outbox with a worker that runs app.mjs.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { group, TaskHandle } from "bessemer";
import { collect, confirm, echo, ids, outbox, pool, transaction } from "./app.mjs";

const submit = (job) => transaction((db) => outbox.submit(db, job));
after(() => pool.end());

test("a handle has the result of a task, and of a group's typed callback", async () => {
  assert.equal(await (await submit(echo.prepare(7))).result(), 7);
  const members = group([echo.prepare(1), echo.prepare(1)]).callback(collect, new Date(7));
  assert.deepEqual(await (await submit(members)).result({ timeoutMs: 120_000 }), [2, 7]);
});

test("a job knows itself by its handle's id", async () => {
  const handle = await submit(ids.prepare());
  assert.equal(await handle.result(), handle.id);
});

test("a task submits through the outbox", { timeout: 120_000 }, async () => {
  const reference = await confirm.invoke("inner");
  while (!(await TaskHandle.find(reference))) await setTimeout(50);
  assert.equal(await (await TaskHandle.find(reference)).result(), "inner");
});
