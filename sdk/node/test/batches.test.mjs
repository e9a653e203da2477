// Functions with the setting `batch`, in eager mode and with the events that a worker sends.

import assert from "node:assert/strict";
import { beforeEach, mock, test } from "node:test";
import {
  current,
  group,
  hooks,
  PermanentError,
  Retry,
  sleep,
  step,
  submitAll,
  task,
  testing,
  waitSignal,
  waitTasks,
} from "bessemer";

beforeEach(() => mock.method(console, "error", () => {}));

/** Calls the function as the loader does. */
const deliver = (subject, event, custom = {}) =>
  subject(event, { getRemainingTimeInMillis: () => 1, clientContext: { custom } });

function deliverBatch(subject, items) {
  const event = items.map((item, id) => ({ id, variables: { TASK_ID: `${id}` }, ...item }));
  return deliver(subject, event, { ...event[0].variables, BESSEMER_BATCH: `${items.length}` });
}

const itemsOf = (...values) => values.map((value) => ({ event: { args: [value] } }));
const summary = (response) =>
  response.map(({ result, error }) => (error ? [error.errorType, error.bessemerRetry] : result));
const records = (...bodies) => ({
  Records: bodies.map((body, index) => ({
    eventSource: "aws:sqs",
    messageId: `m${index}`,
    receiptHandle: `${index}-receipt`,
    body: JSON.stringify(body),
    attributes: { ApproximateReceiveCount: `${index + 1}` },
  })),
});

test("items that are submitted together share calls, by size and key", async () => {
  const calls = [];
  const double = task("double", { batch: 2 }, (numbers) => {
    calls.push(numbers);
    return numbers.map((number) => number * 2);
  });
  const parent = task("parent", () => waitTasks("both", [double.prepare(5), double.prepare(6)]));
  await testing.eager(async () => {
    const keyed = double.options({ key: "other" }).prepare(9);
    const members = [double.prepare(1), keyed, double.prepare(2), double.prepare(3)];
    assert.deepEqual(await group(members).submit().result(), [2, 18, 4, 6]);
    assert.equal(await double.submit(4).result(), 8);
    assert.deepEqual(await parent.invoke(), [10, 12]);
  });
  assert.deepEqual(double([7, 8, 9]), [14, 16, 18]);
  assert.deepEqual(calls, [[1, 2], [9], [3], [4], [5, 6], [7, 8, 9]]);
});

test("only the items that failed are retried", async () => {
  const calls = [];
  const check = task("check", { batch: 9, retries: 1 }, (words) => {
    calls.push(words);
    return words.map((word, index) => {
      if (word === "bad") return new PermanentError("no");
      return word === "flaky" && current().items[index].retry === 0 ? new Error("down") : word;
    });
  });
  await testing.eager(async () => {
    const [good, bad, flaky] = await submitAll(
      ["good", "bad", "flaky"].map((one) => check.prepare(one)),
    );
    assert.deepEqual([await good.result(), await flaky.result()], ["good", "flaky"]);
    await assert.rejects(bad.result(), { errorType: "PermanentError" });
  });
  assert.deepEqual(calls, [["good", "bad", "flaky"], ["flaky"]]);
});

test("a returned error means what a thrown one means", async () => {
  const subject = task("subject", { batch: 9, retryOn: [RangeError] }, async () => [
    new RangeError("listed"),
    new TypeError("not listed"),
    new Retry("later", { afterMs: 1500 }),
    await current().backOff("2"),
    new Map(),
    undefined,
  ]);
  const response = await deliverBatch(subject, itemsOf(1, 2, 3, 4, 5, 6));
  assert.deepEqual(summary(response), [
    ["RangeError", null],
    ["TypeError", false],
    ["Retry", "1.5"],
    ["Retry", "2"],
    ["PermanentError", false],
    null,
  ]);
  assert.equal(response[3].error.bessemerCause, "throttled");
});

test("an item that cannot be decoded fails alone, also if the function throws", async () => {
  const typed = { TRACESTATE: "bessemer-codec=typed" };
  const packed = (value, type) => ({
    args: { $bessemer: "typed", value: [[value], {}], types: [[[0, 0], type]] },
  });
  const items = [
    { event: { args: [1, 2] } },
    { event: packed("2030-01-01T00:00:00Z", "datetime"), variables: typed },
    { event: packed("x", "unknown"), variables: typed },
    { event_base64: "/w==" },
    { event: packed("/w==", "bytes") },
    { event: { args: [] } },
  ];
  const names = (values) => values.map((value) => value.constructor.name);
  const refused = ["PermanentError", false];
  const response = await deliverBatch(task("subject", { batch: 9 }, names), items);
  assert.deepEqual(summary(response), [refused, "Date", refused, "Buffer", "Object", refused]);
  const failing = task("subject", { batch: 9 }, () => Promise.reject(new Error("down")));
  const failed = await deliverBatch(failing, items.slice(0, 2));
  assert.deepEqual(summary(failed), [refused, ["Error", null]]);
  await assert.rejects(deliverBatch(failing, itemsOf(1, 2)), /down/);
});

test("each item's result has the codec of its own caller", async () => {
  const dates = task("dates", { batch: 2, codec: "typed" }, (all) => all.map((ms) => new Date(ms)));
  const [typed, plain] = itemsOf(0, 0);
  const variables = { TRACESTATE: "bessemer-codec=typed" };
  const [first, second] = summary(await deliverBatch(dates, [{ ...typed, variables }, plain]));
  assert.deepEqual([first.$bessemer, second], ["typed", "1970-01-01T00:00:00.000Z"]);
});

test("the function returns nothing, or one entry for each item", async () => {
  const returning = (value) =>
    deliverBatch(
      task("subject", { batch: 9 }, () => value),
      itemsOf(1, 2),
    );
  assert.deepEqual(await returning(undefined), [{ result: null }, { result: null }]);
  await assert.rejects(returning([1]), {
    message: /got 2 items, and returned 1 result/,
    bessemerRetry: false,
  });
  await assert.rejects(returning("ab"), { message: /not an array/, bessemerRetry: false });
});

test("no function gets the wrong shape", async () => {
  const batched = task("batched", { batch: 9 }, (all) =>
    all.map((one) => one || new Error("zero")),
  );
  assert.deepEqual(await deliver(batched, [1, 2]), [1, 2]);
  await assert.rejects(deliver(batched, { args: [0] }), /zero/);
  await assert.rejects(deliverBatch(task("single", assert.fail), itemsOf(1)), {
    message: /single got a batch of tasks/,
    bessemerRetry: false,
  });
  await assert.rejects(batched.submit(1, 2), { name: "TypeError", message: /one item, not 2/ });
  assert.throws(() => task("a", { batchWaitMs: 0 }, Number), /batchWaitMs without batch/);
  assert.throws(() => group([]).callback(batched.options({})), /cannot be a group's callback/);
  assert.throws(() => task("a", { batch: 0 }, Number), /from 1 to 1000/);
});

test("a queue trigger makes one call, and reports the messages that failed", async () => {
  const calls = [];
  const subject = task("subject", { batch: 9 }, (bodies) => {
    calls.push([bodies, current().items.map(({ originalId, retry }) => [originalId, retry])]);
    return bodies.map((body) => body.ok ?? new PermanentError("no"));
  });
  assert.deepEqual(await deliver(subject, records({ ok: 1 }, { args: [2] })), {
    batchItemFailures: [{ itemIdentifier: "m1", bessemerRetry: false }],
  });
  assert.deepEqual(calls, [
    [
      [{ ok: 1 }, { args: [2] }],
      [
        ["0", 0],
        ["1", 1],
      ],
    ],
  ]);
  await assert.rejects(deliver(subject, records({})), { name: "PermanentError" });
});

test("a call hook runs once, with the headers that all items share", async (t) => {
  const seen = [];
  const registered = [
    hooks.aroundSubmit(({ args, headers }, next) => {
      Object.assign(headers, { region: "eu", tenant: args[0] });
      return next();
    }),
    hooks.aroundCall(({ args, headers, attempt }, next) => {
      seen.push([args, headers, attempt.items.map((item) => item.headers.tenant)]);
      return next();
    }),
  ];
  t.after(() => registered.map(hooks.remove));
  const subject = task("subject", { batch: 9 }, () => {});
  await testing.eager(() => submitAll([subject.prepare("a"), subject.prepare("b")]));
  assert.deepEqual(seen, [[[["a", "b"]], { region: "eu" }, ["a", "b"]]]);
});

for (const [call, run] of Object.entries({
  step: () => step("a", assert.fail),
  emit: () => current().emit(1),
  sleep: () => sleep("a", 1),
  waitSignal: () => waitSignal("a"),
  waitTasks: () => current().waitTasks("a", []),
})) {
  test(`${call} is refused by name`, () =>
    assert.rejects(
      testing.eager(() => task("embed", { batch: 9 }, run).submit(1), { propagate: true }),
      { name: "StepError", message: new RegExp(`^${call}\\b.* in embed,`) },
    ));
}
