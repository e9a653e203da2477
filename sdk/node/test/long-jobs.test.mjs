// Jobs that wait, are replaced, cancelled and erased, in eager mode.

import assert from "node:assert/strict";
import { once } from "node:events";
import { mock, test } from "node:test";
import {
  current,
  deleteTasks,
  group,
  listTasks,
  remote,
  sleep,
  step,
  submitAll,
  TaskFailed,
  TaskHandle,
  task,
  testing,
  waitSignal,
  waitTasks,
} from "bessemer";
import { upload } from "./schemas.mjs";

mock.method(console, "error", () => {});

const DAY_MS = 86_400_000;
const eagerly = (name, body, options) =>
  test(name, () => {
    log.length = 0;
    return testing.eager(body, options);
  });
const waitOf = async (handle) => (await handle.status()).wait?.name;
const stateOf = async (handle) => (await handle.status()).state;

async function listed(filter, field = "code") {
  const found = [];
  for await (const one of listTasks(filter)) found.push(one[field]);
  return found;
}

const log = [];
const review = task("review", (id) => waitSignal("reviewed").then((by) => `${id} ${by}`));
const ingest = task("ingest", { aliases: ["load"] }, async (id) => {
  await step("split", () => log.push(`split ${id}`));
  return waitSignal("approved", { timeoutMs: 3 * DAY_MS });
});
const parent = task("parent", (id) => waitTasks("reviews", [review.prepare(id)]));
for (const one of [review, ingest, parent]) {
  one.onFailure((error, id) => log.push(`${one.name} ${id} failed: ${error.errorType}`));
  one.onCancel((error, id) =>
    log.push(`${one.name} ${id} ${error.superseded ? "superseded" : error.state}`),
  );
}

eagerly("a job stays suspended until its signal", async ({ advance }) => {
  await ingest.options({ reference: "upload-1" }).submit(1);
  const handle = await TaskHandle.find("upload-1");
  await advance(3 * DAY_MS - 1);
  await assert.rejects(handle.result({ timeoutMs: 60_000 }), {
    name: "ResultTimeout",
    message: /of ingest waits for the signal approved/,
  });
  assert.deepEqual([await stateOf(handle), await waitOf(handle)], ["delayed", "approved"]);
  await handle.signal("approved", "Ada");
  assert.deepEqual([await stateOf(handle), await handle.result()], ["complete", "Ada"]);
  assert.deepEqual(log, ["split 1"]);
  await assert.rejects(handle.signal("approved"), { code: "TaskEnded" });
});

eagerly("advance ends the waits in order, also those that begin meanwhile", async ({ advance }) => {
  const nap = task("nap", async (name, ms) => {
    for (const round of [1, 2]) {
      await sleep(`sleep-${round}`, ms);
      await step(`log-${round}`, () => log.push(name + round));
    }
    await waitSignal("late", { timeoutMs: 1 }).catch(() => {});
    return waitSignal("early");
  });
  const [slow, fast] = await submitAll([nap.prepare("slow", 30), nap.prepare("fast", 20)]);
  await slow.signal("early", "kept");
  await assert.rejects(fast.result({ timeoutMs: 0 }), /is in the sleep sleep-1/);
  await advance(59);
  assert.deepEqual(log, ["fast1", "slow1", "fast2"]);
  await assert.rejects(fast.signal("late"), { code: "WaitTimedOut" });
  await advance(2);
  assert.deepEqual([await stateOf(slow), await slow.result()], ["complete", "kept"]);
  await assert.rejects(advance("1d"), /number of milliseconds/);
});

eagerly("a wait for a result moves only its own job", async () => {
  const [first, second] = await submitAll([ingest.prepare(1), ingest.prepare(2)]);
  await assert.rejects(first.result(), { errorType: "WaitTimeout" });
  assert.deepEqual(
    [log.at(-1), await waitOf(second)],
    ["ingest 1 failed: WaitTimeout", "approved"],
  );
});

eagerly("a result that can never come is an error", async () => {
  const stuck = { name: "ResultTimeout", message: /of review waits for the signal reviewed/ };
  await assert.rejects(parent.invoke(1), stuck);
  await assert.rejects(parent.submit(1).stream().next(), stuck);
  const members = group([review.prepare(1)]);
  await assert.rejects(members.submit().result(), stuck);
  const selfish = task("selfish", () => new TaskHandle(current().taskId).result());
  await assert.rejects(selfish.invoke(), /cannot end before this wait/);
});

eagerly("a child's signal resumes its parent, and a group's callback follows", async (calls) => {
  const first = task("first", ([result]) => result);
  const handle = await group([parent.prepare(1)])
    .callback(first)
    .submit();
  assert.equal((await handle.status()).pending, 1);
  await new TaskHandle(calls.at(-1).id).signal("reviewed", "Bo");
  assert.deepEqual(await handle.result({ timeoutMs: 0 }), ["1 Bo"]);
});

eagerly("a resumed job restarts its stream", async () => {
  const talk = task("talk", () => current().emit("hello") ?? sleep("pause", 1));
  const kinds = [];
  for await (const event of talk.submit().stream()) kinds.push(event.kind);
  assert.deepEqual(kinds, ["item", "restart", "item", "end"]);
});

eagerly("cancelling a parent cancels its children, and runs each hook once", async () => {
  const handle = await parent.submit(1);
  assert.deepEqual([await handle.cancel(), await handle.cancel()], [true, true]);
  assert.deepEqual(log, ["parent 1 cancelled", "review 1 cancelled"]);
  await assert.rejects(handle.result(), { state: "cancelled", superseded: false });
});

eagerly("the highest number wins, also after its end and under an alias", async () => {
  const submit = (number, to = ingest) =>
    to.options({ unique: "doc", supersede: number }).submit(Number(number));
  const old = await submit(1, remote("load"));
  const newest = await submit(3n);
  await assert.rejects(old.result(), { superseded: true, message: /Superseded by a newer job/ });
  await newest.signal("approved");
  await assert.rejects((await submit(2)).result(), { superseded: true });
  const again = await submit(3, remote("load"));
  assert.deepEqual([again.id, again.existed], [newest.id, true]);
  assert.deepEqual(log, ["split 1", "ingest 1 superseded", "split 3", "ingest 2 superseded"]);
});

eagerly("the descendants of an ended job are superseded too", async () => {
  const starter = task("starter", async (id) => void (await parent.submit(id)));
  for (const id of [1, 2]) await starter.options({ unique: "doc", supersede: id }).submit(id);
  assert.deepEqual(log, ["parent 1 superseded", "review 1 superseded"]);
  assert.deepEqual(await listed({ state: "suspended" }), ["review", "parent"]);
});

eagerly("a running job stops before the newer one starts, and can save nothing", async () => {
  let started;
  const hasStarted = new Promise((resolve) => {
    started = resolve;
  });
  const slow = task("slow", async (id) => {
    log.push(`start ${id}`);
    if (id === 2) return;
    started();
    await once(current().signal, "abort");
    log.push(await step("late", Number).catch((error) => error.code));
  });
  const submit = (id) => slow.options({ unique: "doc", supersede: id }).submit(id);
  const old = submit(1);
  await hasStarted;
  await submit(2).result();
  assert.deepEqual(log, ["start 1", "AttemptEnded", "start 2"]);
  await assert.rejects(old.result(), { superseded: true });
});

eagerly("a suspended job keeps its unique value, and a replacement waits behind it", async () => {
  const unique = ingest.options({ unique: "doc" });
  const first = await unique.submit(1);
  assert.equal((await unique.submit(2)).id, first.id);
  const successor = await unique.options({ replace: true }).submit(3);
  assert.equal((await unique.options({ replace: true }).submit(4)).id, successor.id);
  assert.deepEqual(log, ["split 1"]);
  await first.signal("approved");
  assert.deepEqual(log, ["split 1", "split 4"]);
});

eagerly(
  "onFailure runs after the last retry, with the converted arguments",
  async (calls) => {
    const failing = task("failing", { retries: 2, args: [upload] }, () => assert.fail("down"));
    failing.onFailure({ retries: 1 }, (error, { at }) => {
      assert.ok(current().retry);
      log.push(error instanceof TaskFailed, error.message, at.getUTCFullYear(), current().key);
      assert.match(error.traceback, /long-jobs.test/);
    });
    await assert.rejects(failing.options({ key: "acme" }).submit({ at: "2030-06-01" }), /down/);
    const { message } = await new TaskHandle(calls[0].id).result().catch((error) => error);
    assert.deepEqual(log, [true, message, 2030, "acme"]);
  },
  { propagate: true },
);

eagerly("the hooks of a batch and of a callback get the arguments of their job", async () => {
  const embed = task("embed", { batch: 9 }, (all) => all.map((one) => one || new Error()));
  embed.onFailure((_, item) => log.push(item));
  const publish = task("publish", () => assert.fail());
  publish.onFailure((_, [first], album) => log.push(first, album));
  await group([embed.prepare("a"), embed.prepare("")])
    .callback(publish, 7)
    .submit();
  assert.deepEqual(log, ["", "a", 7]);
  await assert.rejects(remote("embed.on_failure").invoke(), /Do not submit it/);
});

eagerly("a job whose arguments no longer fit waits for a function that fits", async (eager) => {
  const handle = await task("changed", (id) => waitSignal("go").then(() => id)).submit(1);
  task("changed", (_id, _language) => assert.fail()).onFailure(() => log.push("failed"));
  await handle.signal("go");
  assert.equal((await handle.status()).unfit, true);
  await assert.rejects(handle.result(), { name: "ResultTimeout", message: /value for _language/ });
  task("changed", (id, language = "en") => [id, language]);
  await eager.advance(0);
  assert.deepEqual(
    [await stateOf(handle), await handle.result(), log],
    ["complete", [1, "en"], []],
  );
});

eagerly("listTasks has each job once, newest first", async () => {
  const flaky = task("flaky", { retries: 1 }, () => assert.ok(current().retry));
  await flaky.options({ key: "acme" }).submit();
  await remote("load").options({ key: "globex", label: "old" }).submit(1);
  await parent.options({ key: "acme" }).submit(1);
  assert.deepEqual(await listed({ key: "acme" }), ["review", "parent", "flaky"]);
  assert.deepEqual(await listed({ state: "error" }), []);
  assert.deepEqual(await listed({ label: "old", state: "suspended" }), ["load"]);
  await assert.rejects(listed({ key: undefined }), /Option key of listTasks must be/);
  await assert.rejects(listed({ state: "failed" }), /suspended, complete, error/);
});

eagerly("one call erases a customer, without hooks", async () => {
  const handle = await parent.options({ key: "acme", reference: "order" }).submit(1);
  await ingest.options({ key: "globex" }).submit(2);
  assert.equal((await deleteTasks({ key: "acme" })).kept.length, 2);
  assert.deepEqual(await deleteTasks({ key: "acme" }, { cancel: true }), {
    deleted: 2,
    kept: [],
    schedules: 0,
  });
  assert.deepEqual([await listed({}, "key"), log], [["globex"], ["split 2"]]);
  assert.equal(await TaskHandle.find("order"), undefined);
  await assert.rejects(handle.status(), { code: "TaskMissing" });
});
