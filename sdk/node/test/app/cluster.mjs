// Needs a cluster on which this directory is deployed. tests/operations/test_sdk_node.py runs it.

import assert from "node:assert/strict";
import { once } from "node:events";
import http from "node:http";
import { describe, test } from "node:test";
import {
  Client,
  GroupFailed,
  GroupHandle,
  group,
  PermanentError,
  Queue,
  ResultTimeout,
  Retry,
  remote,
  submitAll,
  TaskHandle,
} from "bessemer";
import common from "./common.cjs";
import { echo, flaky, halve, hasty, linger, parent, summarize } from "./tasks.mjs";

const HOUR_MS = 3_600_000;
const later = echo.options({ delayMs: HOUR_MS });
const range = (length) => Array.from({ length }, (_, index) => index);

async function until(condition) {
  while (!(await condition()));
}

describe("with a cluster", { concurrency: true }, () => {
  describe("tasks", { concurrency: 1 }, () => {
    test("code that outlives its attempt acts for the task that runs alone", async () => {
      let handle;
      do handle = await linger.submit();
      while ((await handle.result()) === null);
      assert.equal(await handle.result(), handle.id);
    });

    test("arguments, options and results arrive unchanged", async () => {
      const args = [7, "é😀\ud800", null, { args: [1] }, [false]];
      const handle = await echo
        .options({ key: "acme" })
        .options({ label: "a" })
        .submit(...args);
      assert.deepEqual(await new TaskHandle(handle.id).result({ timeoutMs: 60_000 }), args);
      assert.deepEqual(await handle.result({ timeoutMs: 0 }), args);
      const { key, label } = await handle.status();
      assert.deepEqual([key, label, await handle.cancel()], ["acme", "a", false]);
      assert.deepEqual(
        await remote("echo")
          .options({ key: "a b&c" })
          .invoke(...args),
        args,
      );
      assert.deepEqual(await echo.options({ delayMs: 0.5 }).invoke(), []);
      const own = await common.whoami.submit();
      assert.equal(await own.result(), own.id);
    });

    test("result and cancel follow retries", async () => {
      const handle = await flaky.submit(1);
      assert.equal(await handle.result(), handle.id);
      const slow = await flaky.submit(HOUR_MS);
      await until(async () => (await slow.status()).id !== slow.id);
      const retry = await slow.status();
      assert.equal(retry.delayed_until_ms - retry.created_at_ms, HOUR_MS);
      await assert.rejects(slow.result({ timeoutMs: 10 }), ResultTimeout);
      await assert.rejects(slow.result({ signal: AbortSignal.timeout(10) }), {
        name: "TimeoutError",
      });
      assert.equal(await slow.cancel(), true);
      await assert.rejects(slow.result(), { name: "TaskFailed", state: "cancelled" });
      await assert.rejects(flaky.prepare(HOUR_MS).invoke({ timeoutMs: 10 }), ResultTimeout);
    });

    test("a permanent error or a result that is not JSON is not retried", async () => {
      const [odd, early] = await submitAll([halve.prepare(3), hasty.prepare()]);
      await assert.rejects(odd.result(), { taskId: odd.id, message: /PermanentError: 3 is odd/ });
      await assert.rejects(early.result(), {
        taskId: early.id,
        message: /promise at the key sent/,
      });
      await assert.rejects(halve.invoke(5), {
        name: "TaskFailed",
        message: /^Task \w+ of halve ended as error: PermanentError: 5 is odd/,
      });
    });

    test("unique values and idempotency keys return the first task", async () => {
      for (const options of [{ unique: "a" }, { idempotencyKey: "a" }]) {
        const call = later.options(options).prepare();
        const [first, second] = [await call.submit(), await call.submit()];
        assert.deepEqual([second.id, second.existed], [first.id, "unique" in options]);
      }
    });

    test("rejections have the cluster's code", async () => {
      await assert.rejects(remote("absent").submit(), { name: "Rejected", code: "CodeMissing" });
      await assert.rejects(echo.submit("x".repeat(8_000_000)), { code: "RequestTooLarge" });
      const client = new Client({ token: "wrong" });
      await assert.rejects(echo.options({ client }).submit(), { status: 401 });
    });

    test("a split batch reports what was applied, and can be repeated", async () => {
      const calls = range(5).map(() => later.prepare("é".repeat(30_000)));
      const error = await submitAll([...calls, remote("absent").prepare()]).catch((error) => error);
      assert.deepEqual([error.name, error.cause.code], ["PartlyApplied", "CodeMissing"]);
      const handles = await submitAll(calls, { idempotencyKey: error.idempotencyKey });
      assert.deepEqual(
        handles.slice(0, -1).map(({ id }) => id),
        error.ids,
      );
    });

    test("a callback gets results in order, with failures in place", async () => {
      const members = group([4, 3, 0].map((number) => halve.prepare(number)));
      const { all } = await members.callback(summarize, "all").submit().result();
      assert.match(all.join("|"), /^2\|Task .*3 is odd.*\|0$/s);
      assert.deepEqual(await group([]).callback(summarize, "all").submit().result(), { all: [] });
      const pages = group(range(101).map((number) => halve.prepare(2 * number)));
      assert.deepEqual(await pages.submit().result(), range(101));
    });

    test("a parent that runs twice creates its groups once", async () => {
      await parent.submit().result();
      const [first, second] = await new Queue("seen").reserve({ count: 10 });
      assert.deepEqual(first.body, second.body);
      assert.equal(new Set(first.body).size, 2);
      assert.deepEqual(await new GroupHandle(first.body[0]).result(), { halves: [1, 1, 2] });
    });

    test("a repeat finishes a group that needs several requests", async () => {
      const calls = range(9).map((number) => later.prepare(number % 8, "x".repeat(60_000)));
      const submit = (members) => group(members, { name: "large" }).submit();
      await assert.rejects(submit(calls.with(5, remote("absent").prepare())), {
        code: "CodeMissing",
      });
      await submit(calls.toReversed());
      const handle = await submit(calls);
      const { state, total } = await handle.status();
      assert.deepEqual([state, total], ["sealed", 9]);
      await handle.cancel();
      await assert.rejects(handle.result(), GroupFailed);
    });

    test("a queue worker fails only the faulty message of a batch", async () => {
      const numbers = new Queue("numbers");
      await numbers.postAll([2, 7, 4]);
      await until(async () => (await numbers.info()).size === 0);
      const [dead, ...others] = await new Queue("odd").reserve({ count: 10 });
      assert.deepEqual([dead.body, dead.raw.dead_letter.reason, others], [7, "no_retry", []]);
    });
  });

  test("a consumer waits for its queue, and settles each message by its outcome", async () => {
    const queue = new Queue("outcomes/é 1");
    const stop = new AbortController();
    const calls = [];
    const handler = (body, { deliveries }) => {
      if (calls.push(body) === 6) stop.abort();
      if (body === "bury") throw new PermanentError("no");
      if (body === "later") throw new Retry("busy", { afterMs: HOUR_MS });
      if (body === "again" && deliveries === 1) throw new Error("failed");
    };
    const onError = ({ code }) =>
      code === "QueueMissing" && queue.postAll(["ok", "bury", "later", "again", null]);
    await queue.consume(handler, { signal: stop.signal, onError });
    const { size, buried, delayed } = await queue.info();
    assert.deepEqual({ size, buried, delayed }, { size: 2, buried: 1, delayed: 1 });
  });

  test("after SIGTERM, a consumer keeps its reservations until the handlers return", async () => {
    const queue = new Queue("slow");
    await queue.postAll([1, 2]);
    const stolen = [];
    const handler = async (body) => {
      if (body === 2) process.kill(process.pid, "SIGTERM");
      stolen.push(await queue.reserve({ waitMs: 4000 }));
    };
    await queue.consume(handler, { concurrency: 2, reservationMs: 3000, onError: assert.ifError });
    assert.deepEqual([stolen, (await queue.info()).size], [[[], []], 0]);
  });

  test("a handler learns that its reservation is lost", async () => {
    const queue = new Queue("lost");
    await queue.post(1);
    const { BESSEMER_URL: url, BESSEMER_PROJECT: project, BESSEMER_TOKEN: token } = process.env;
    let reason;
    const handler = async (_, { id, raw, signal }) => {
      const aborted = once(signal, "abort");
      await fetch(`${url}/v1/projects/${project}/queues/lost/messages/${id}/release`, {
        method: "POST",
        headers: { authorization: `Bearer ${token}`, "content-type": "application/json" },
        body: JSON.stringify({ reservation_id: raw.reservation_id }),
      });
      await aborted;
      reason = signal.reason.code;
    };
    const stop = new AbortController();
    await queue.consume(handler, {
      reservationMs: 1000,
      signal: stop.signal,
      onError: () => stop.abort(),
    });
    assert.deepEqual([reason, (await queue.info()).size], ["ReservationStale", 1]);
  });

  test("handlers share their acks, and a lost reservation spares the others", async (t) => {
    const queue = new Queue("shared");
    await queue.postAll(range(160));
    const requests = t.mock.method(http, "request");
    const [stop, handled, errors] = [new AbortController(), [], []];
    const handler = (body, { raw }) => {
      if (body === 5) raw.reservation_id = raw.reservation_id.replace(/./g, "0");
      if (handled.push(body) === 160) stop.abort();
    };
    const onError = ({ code }) => errors.push(code);
    await queue.consume(handler, { concurrency: 16, signal: stop.signal, onError });
    assert.deepEqual([errors, (await queue.info()).size], [["ReservationStale"], 1]);
    const acks = requests.mock.calls.filter((call) => /shared\/acks/.test(call.arguments[1].path));
    assert.ok(acks.length > 0 && acks.length < 80, `${acks.length} acks`);
  });

  test("a consumer ends on an error that waiting cannot fix", async () => {
    const queue = new Queue("slow", { client: new Client({ token: "wrong" }) });
    await assert.rejects(queue.consume(assert.fail), { code: "Unauthorized" });
  });
});
