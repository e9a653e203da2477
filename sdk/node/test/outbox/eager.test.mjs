// An outbox in the test modes, and its bad input. It needs a database, but no cluster.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { Client, ConfigurationError, current, group, hooks, Outbox, task, testing } from "bessemer";
import { collect, echo, outbox, pool, transaction } from "./app.mjs";

const eagerly = (name, body, options) => test(name, () => testing.eager(body, options));
const submit = (job, end) => transaction((db) => outbox.submit(db, job), end);
const argumentsOf = (calls) => calls.map(({ args }) => args[0]);
after(() => pool.end());

eagerly("a task runs only after its commit", async (calls) => {
  const handle = await transaction(async (db) => {
    const kept = await outbox.submit(db, echo.prepare("kept"));
    await db.query("SAVEPOINT inner_part");
    await outbox.submit(db, echo.prepare("savepoint"));
    await db.query("ROLLBACK TO inner_part");
    await assert.rejects(kept.result(), /transaction is still open/);
    assert.deepEqual(calls, []);
    return kept;
  });
  await submit(echo.prepare("rolled back"), "ROLLBACK");
  await outbox.flush();
  assert.deepEqual(argumentsOf(calls), ["kept"]);
  assert.equal(await handle.result(), "kept");
  assert.deepEqual(await outbox.list(), []);
});

eagerly("a handle reads its job's stream, and a group has none", async () => {
  const handle = await submit(task("say", (word) => current().emit(word)).prepare("hi"));
  const seen = [];
  for await (const event of handle.stream()) seen.push(event.value ?? event.state);
  assert.deepEqual(seen, ["hi", "complete"]);
  const members = await submit(group([echo.prepare(1)]));
  await assert.rejects(members.stream().next(), { name: "TypeError", message: /no stream/ });
});

eagerly("a late row with a lower number is superseded", async (calls) => {
  const version = (supersede) => echo.options({ unique: "doc", supersede, cost: 9 });
  await submit(version(2n ** 63n + 1n).prepare("newer"));
  const late = await submit(version(2n ** 63n).prepare("older"));
  await assert.rejects(late.result(), { superseded: true });
  assert.equal(calls[0].options.cost, 9);
});

eagerly("each item of a batch has its own handle", async () => {
  const sized = task("sized", { batch: 9 }, (all) => all.map((one) => [one, all.length]));
  const calls = [sized.prepare("a"), sized.prepare("b")];
  const [, second] = await transaction((db) => outbox.submitAll(db, calls));
  assert.deepEqual(await second.result(), ["b", 2]);
});

test("the end of a test mode submits what was committed, with its options", async () => {
  const calls = await testing.record(async () => {
    await submit(echo.options({ delayMs: 5000, reference: "r" }).prepare(1));
    await submit(echo.prepare(2), "ROLLBACK");
    assert.equal((await outbox.list())[0].project, "(test)");
  });
  assert.deepEqual(argumentsOf(calls), [1]);
  assert.deepEqual(calls[0].options, { delayMs: 5000, reference: "r" });
  assert.deepEqual(await outbox.list(), []);
});

eagerly(
  "flush propagates a task's error once",
  async () => {
    await submit(task("parse", (text) => JSON.parse(text)).prepare("{"));
    await assert.rejects(outbox.flush(), SyntaxError);
    await outbox.flush();
  },
  { propagate: true },
);

eagerly("a group runs with its callback", async () => {
  const handle = await submit(group([echo.prepare(1)]).onSuccess(collect, new Date(7)));
  assert.deepEqual(await handle.result(), [1, 7]);
});

eagerly("options without a meaning in a row are refused, also if a hook sets them", async () => {
  const client = new Client();
  await assert.rejects(submit(echo.options({ client }).prepare(1)), /the option client\./);
  await assert.rejects(submit(group([], { client })), /the option client\./);
  await assert.rejects(submit(echo.options({ member: "m" }).prepare(1)), /only in a group/);
  const hook = hooks.aroundSubmit((info, next) => {
    info.options.unique = "u";
    return next();
  });
  const submitting = submit(group([echo.prepare(1)])).finally(() => hooks.remove(hook));
  await assert.rejects(submitting, /cannot have unique/);
  assert.deepEqual(await outbox.list(), []);
});

eagerly("mistakes have clear errors", async () => {
  const call = echo.prepare(1);
  const isMisconfigured = (text) => (error) =>
    error instanceof ConfigurationError && error.message.includes(text);
  assert.throws(() => new Outbox("postgresql://"), /database of an Outbox must be an object/);
  await assert.rejects(submit(echo), /the result of prepare\(\) or of group\(\)/);
  await assert.rejects(outbox.submit(pool, call), /a connection of its own/);
  await assert.rejects(
    outbox.submit((text, values) => pool.query(text, values), call),
    isMisconfigured("needs a transaction"),
  );
  await assert.rejects(new Outbox(async () => 1).list(), /must be an array of rows/);
  assert.deepEqual(await outbox.list(), []);
});
