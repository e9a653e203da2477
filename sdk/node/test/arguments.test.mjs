// The options of long jobs and the checks of arguments, as a cluster and a worker see them.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { mock, test } from "node:test";
import { Client, group, Limit, remote, Schedule, task, testing } from "bessemer";
import { decodeRow, encodeRow } from "../lib/outbox/format.js";
import { language, schema, upload } from "./schemas.mjs";

mock.method(console, "error", () => {});

const UPLOAD = { at: "2030-01-01T00:00:00.000Z" };
const UNFIT = { bessemerCause: "unfit", bessemerRetry: false };
const CHECKED = { BESSEMER_CHECKED: "1" };
const pair = task("pair", (first, second) => [first, second ?? null]);
const ingest = task("ingest", { args: [upload, language] }, (file, words) => [
  file.at.getUTCFullYear(),
  words,
]);

/** Calls the function as the loader does. */
const deliver = (subject, event, custom = {}) =>
  subject(event, { getRemainingTimeInMillis: () => 1, clientContext: { custom } });

/** A node on loopback. `respond` gets each request's body, and may return an error's code. */
async function scripted(t) {
  const bodies = [];
  const server = createServer(async (request, response) => {
    bodies.push(await text(request));
    response.writeHead(200, { connection: "close" });
    response.end(JSON.stringify({ ids: ["1"] }));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  const url = `http://127.0.0.1:${server.address().port}`;
  return { bodies, client: new Client({ url, project: "p", token: "t" }) };
}

test("a schema checks at the submit, and converts for the function", async () => {
  assert.throws(() => ingest.prepare({ at: 7 }), {
    name: "TypeError",
    message: "Argument 1 of ingest does not fit its schema: file.at: expected a string",
  });
  assert.throws(() => ingest.prepare(UPLOAD, "en", 3), /at most 2 arguments, but got 3/);
  const calls = await testing.eager(async () => {
    assert.deepEqual(await ingest.invoke(UPLOAD), [2030, "en"]);
    await assert.rejects(remote("ingest").invoke({}), { state: "error", message: /file.at/ });
  });
  assert.deepEqual([calls[0].args, calls[0].options], [[UPLOAD], {}]);
});

test("a callback's schemas skip the results at the submit", async () => {
  const results = schema((all) => all.map(([first]) => first));
  const publish = task("publish", { args: [results, upload] }, (all, { at }) => [all, +at > 0]);
  const members = group([pair.prepare(1, 2)]);
  assert.throws(() => members.callback(publish, {}), /Argument 2 of publish/);
  await testing.eager(async () => {
    assert.deepEqual(await members.callback(publish, UPLOAD).submit().result(), [[1], true]);
  });
});

test("an item that does not fit fails alone, as unfit", async () => {
  const years = task("years", { batch: 9, args: [upload] }, (all) =>
    all.map(({ at }) => at.getUTCFullYear()),
  );
  assert.throws(() => years.prepare({}), /item.at: expected a string/);
  const event = [[{}], [UPLOAD], []].map((args, id) => ({ id, event: { args }, variables: {} }));
  const response = await deliver(years, event, { BESSEMER_BATCH: "3" });
  assert.deepEqual(
    response.map(({ result, error }) => result ?? error.bessemerCause),
    ["unfit", 2030, "unfit"],
  );
});

test("only a call that has every parameter is checked", () => {
  const calls = [pair.prepare(1, 2), ingest.prepare(UPLOAD), pair.prepare(1, undefined)];
  assert.deepEqual(
    [...calls, remote("pair").prepare(1, 2)].map((call) => call.task.checked_arguments),
    [true, true, undefined, undefined],
  );
});

test("a new parameter without a default does not get undefined", async () => {
  await assert.rejects(deliver(pair, { args: [1] }, CHECKED), {
    ...UNFIT,
    message: /no value for second. Give each new parameter a default value/,
  });
  assert.deepEqual(await deliver(pair, { args: [1] }), [1, null]);
  assert.deepEqual(await deliver(pair, { args: [1, 2, 3] }, CHECKED), [1, 2]);
  const defaulted = task("defaulted", (first, second = 2) => [first, second]);
  assert.deepEqual(await deliver(defaulted, { args: [1] }, CHECKED), [1, 2]);
});

test("a type that the worker does not know is unfit", () => {
  const args = { $bessemer: "typed", value: [["x", 1], {}], types: [[[0, 0], "removed"]] };
  return assert.rejects(deliver(pair, { args }, { TRACESTATE: "bessemer-codec=typed" }), UNFIT);
});

test("a bigint keeps its digits in a request and in an outbox's row", async (t) => {
  const { bodies, client } = await scripted(t);
  const options = { unique: "a", supersede: 2n ** 63n + 1n, cost: { tokens: 9 } };
  await remote("pair")
    .options({ ...options, client })
    .submit();
  assert.match(bodies[0], /"supersede":9223372036854775809,"limit_costs":\{"tokens":9\}/);
  const tasks = [remote("pair").options(options).prepare().task];
  const row = encodeRow([{ request: { path: "/tasks", body: { tasks } }, trace: {} }], {});
  const [{ request }] = decodeRow({ id: "0".repeat(32), ...row });
  assert.deepEqual([row.version, request.body.tasks[0].supersede], [3, options.supersede]);
});

test("a cost is recorded, also in a group, and a schedule keeps it", async () => {
  const tokens = new Limit("tokens", { rate: "9000/m" });
  const priced = task("priced", { limit: ["requests", tokens] }, () => 1);
  const calls = await testing.eager(async () => {
    await priced.options({ cost: 1800 }).invoke();
    await group([priced.options({ cost: { [tokens.name]: 9 } }).prepare()]).submit();
    const schedule = new Schedule("nightly");
    await schedule.set(priced.options({ cost: 5 }).prepare(), { cron: "@daily" });
    const { task } = await schedule.status();
    assert.deepEqual([task.cost, task.checked_arguments], [5, undefined]);
  });
  assert.deepEqual(
    calls.map((call) => call.options),
    [{ cost: 1800 }, { cost: { tokens: 9 } }],
  );
  // The manifest may give the function a limit that its definition does not name.
  assert.deepEqual(priced.options({ cost: { more: 9 } }).prepare().task.limit_costs, { more: 9 });
});

test("bad input", async () => {
  for (const cost of [0, 1.5, 1e9 + 1, "9", null, {}, [9], { a: 0 }, { "a b": 1 }]) {
    assert.throws(() => remote("pair").options({ cost }), /Option cost of pair must be/);
  }
  for (const supersede of [-1, 1.5, 2 ** 53, 2n ** 64n, "7"]) {
    assert.throws(() => pair.options({ supersede }), /safe integer of 0 or more, or a bigint/);
  }
  for (const limit of [[], ["a", "a"], [..."abcde"], [7]]) {
    assert.throws(() => task("t", { limit }, Number), /array of 1 to 4 different ones/);
  }
  const newest = pair.options({ unique: "a", supersede: 0 });
  assert.throws(() => pair.options({ supersede: 0 }).prepare(), /needs unique/);
  assert.throws(() => newest.options({ replace: true }).prepare(), /Omit replace/);
  assert.throws(() => newest.options({ once: "a" }).prepare(), /Omit once/);
  assert.throws(() => task("t", { args: upload }, Number), /array with a Standard Schema/);
  assert.throws(() => task("t", { args: [] }, Number), /1 parameter, but args has 0 schemas/);
  assert.throws(() => task("t", { batch: 2, args: [upload, upload] }, Number), /one schema/);
  const slow = { "~standard": { validate: async (value) => ({ value }) } };
  assert.throws(() => task("t", { args: [slow] }, Number).prepare(1), /is asynchronous/);
  assert.throws(() => pair.onCancel({ batch: 2 }, Number), /onCancel has no option batch/);
  pair.onCancel(Number);
  assert.throws(() => pair.onCancel(String), /already has onCancel/);
});
