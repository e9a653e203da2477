// What tasks and steps may return.

import assert from "node:assert/strict";
import { test } from "node:test";
import { current, step, task, testing } from "bessemer";

const at = new Date(0);

class Row {
  id = 7;
  createdAt = at;
}

async function resultOf(run, settings = {}) {
  let result;
  const invoke = async () => {
    result = await task("returns", settings, run).invoke();
  };
  await testing.eager(invoke, { propagate: true });
  return result;
}

test("a result arrives as JSON.stringify writes it", async () => {
  for (const value of [
    [undefined, undefined],
    { id: 7, createdAt: at, save() {} },
    [new Row()],
    { price: { toJSON: () => "1.10" }, link: new URL("http://localhost/a") },
    Buffer.from("a"),
    [{}, new (class Empty {})()],
  ]) {
    assert.deepEqual(await resultOf(() => value), JSON.parse(JSON.stringify(value)));
  }
  assert.deepEqual(await resultOf(() => ({ id: 2n ** 64n })), { id: "18446744073709551616" });
  assert.equal(await resultOf(() => test), null);
});

class Secretive {
  #id = 7;
  get id() {
    return this.#id;
  }
}

const OPAQUE = [
  ...[new Error("down"), /a/, new Secretive(), new Date(Number.NaN), Promise.resolve()],
  ...[new Float32Array(1), new ArrayBuffer(1), new URLSearchParams("a=b"), [1].values()],
];

test("a result that JSON would lose fails without a retry", async () => {
  for (const part of [...OPAQUE, new Set([1]), new Map([[1, 2]]), 0 / 0, -1 / 0]) {
    for (const codec of ["json", "typed"]) {
      await assert.rejects(
        resultOf(() => ({ part }), { codec }),
        { name: "PermanentError", message: /result of returns .* at the key part/ },
      );
    }
  }
});

test("a step keeps its value in each attempt, or fails", async () => {
  const value = [new Set([at, 1]), new Map([[2n ** 64n + 1n, new Set()]]), -5n, 0 / 0, 1 / 0];
  const job = async () => {
    assert.deepEqual(await step("all", () => (current().retry ? null : value)), value);
    if (!current().retry) throw new Error("again");
  };
  await resultOf(job, { retries: 1 });
  for (const part of OPAQUE) {
    const fails = () => step("lossy", () => new Map([["part", part]]));
    await assert.rejects(resultOf(fails), { name: "StepError", message: /result of step lossy/ });
  }
});

test("a step and the typed codec keep a Date", async () => {
  const expected = [{ id: 7, createdAt: at }, null];
  const rows = () => [new Row(), undefined];
  assert.deepEqual(await resultOf(rows, { codec: "typed" }), expected);
  await resultOf(async () => assert.deepEqual(await step("rows", rows), expected));
});

test("a circular result fails without a retry", async () => {
  const ring = {};
  ring.next = ring;
  for (const codec of ["json", "typed"]) {
    await assert.rejects(
      resultOf(() => ring, { codec }),
      { name: "PermanentError", message: /circular/ },
    );
  }
});
