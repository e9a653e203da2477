// Durable steps in eager mode, and against scripted nodes on loopback.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import {
  current,
  group,
  hooks,
  sleep,
  step,
  stepKey,
  task,
  testing,
  waitSignal,
  waitTasks,
} from "bessemer";

async function eager(run, { signals, ...settings } = {}) {
  let result;
  const submit = async () => {
    result = await task("subject", { retries: 1, ...settings }, run).invoke();
  };
  await testing.eager(submit, { propagate: true, signals });
  return result;
}

test("a retry repeats only the step that failed, with the same key", async () => {
  const keys = { slow: [], flaky: [] };
  const run = async (name) => {
    keys[name].push(stepKey());
    if (name === "slow") await setImmediate();
    else if (!current().retry) throw new Error("down");
  };
  const both = () => Promise.all(["slow", "flaky"].map((name) => step(name, run, name)));
  assert.deepEqual(await eager(both), [null, null]);
  assert.equal(keys.slow.length, 1);
  assert.deepEqual(keys.flaky, [keys.flaky[0], keys.flaky[0]]);
  assert.notEqual(keys.slow[0], keys.flaky[0]);
});

test("a wait cannot be raced", async () => {
  const signals = { yes: 1, no: 2 };
  const pending = new Promise(() => {});
  const child = task("child", () => assert.fail("it was submitted"));
  for (const run of [
    () => Promise.race([waitSignal("yes"), waitSignal("no")]),
    () => Promise.race([current().sleep("nap", 1), pending]),
    () => Promise.race([waitSignal("yes").then(String).finally(Number), pending]),
    () => Promise.race([waitTasks("children", [child.prepare()]), pending]),
    () => Promise.any([waitSignal("yes"), pending]),
  ]) {
    await assert.rejects(eager(run, { signals }), { name: "StepError", message: /cannot race/ });
  }
  const race = () => Promise.all([waitSignal("yes"), Promise.race([step("a", () => 3), pending])]);
  assert.deepEqual(await eager(race, { signals }), [1, 3]);
});

test("equal groups of one task all run once, also if a replay skips some of them", async () => {
  let runs = 0;
  const count = task("count", () => ++runs);
  const submit = async (delayMs) =>
    (await group([count.options({ delayMs }).prepare()]).submit()).name;
  const failOn = (retry) => assert.notEqual(current().retry, retry);
  const plain = async () => [await submit(1), await submit(2), failOn(0)];
  await eager(plain);
  assert.equal(runs, 2);
  const stepped = async () => {
    await step("other", Number);
    await step("first", () => submit(1).finally(() => failOn(0)));
    failOn(1);
    await step("second", () => submit(2).finally(() => failOn(2)));
  };
  await eager(stepped, { retries: 3 });
  assert.equal(runs, 4);
});

/** Runs two tasks that pass `save` to one queue, and returns the step names of each journal. */
async function journalsAfterSharedQueue(save) {
  const queue = [];
  // As in a batching library, all callbacks run in the context of the caller that fills the queue.
  const limit = (callback) =>
    new Promise((resolve) => {
      if (queue.push(() => resolve(callback())) === 2) for (const run of queue) run();
    });
  const charge = task("charge", (name) => save(limit, name));
  let journals;
  await testing.eager(
    async () => {
      const handles = await Promise.all([charge.submit("first"), charge.submit("second")]);
      journals = await Promise.all(handles.map((handle) => handle.steps()));
    },
    { propagate: true },
  );
  return journals.map((rows) => rows.map((row) => row.name));
}

test("in a shared queue, the exported step follows the context of another task", async () => {
  const journals = await journalsAfterSharedQueue((limit, name) => limit(() => step(name, Number)));
  assert.deepEqual(journals, [[], ["first", "second"]]);
});

test("in a shared queue, bound steps and waits stay with their attempt", async () => {
  const journals = await journalsAfterSharedQueue((limit, name) => {
    const { sleep, step, stepKey, taskId } = current();
    return limit(async () => {
      const [id, key] = await step(name, () => [current().taskId, stepKey()]);
      assert.deepEqual([id, key.length], [taskId, 32]);
      await sleep(`${name}-rest`, 1);
    });
  });
  assert.deepEqual(journals, [
    ["first", "first-rest"],
    ["second", "second-rest"],
  ]);
});

test("bound steps cannot be nested, and only make the call outside a task", async () => {
  const nested = () => {
    const { step } = current();
    return step("outer", () => step("inner", Number));
  };
  await assert.rejects(eager(nested), /inner is inside the step outer/);
  assert.equal(await current().step("plain", Math.abs, -1), 1);
});

test("a step that failed can be tried again, and its value is decoded", async () => {
  const lookalike = { $bessemer: "typed", value: 1, types: [] };
  const run = async () => {
    await assert.rejects(step("at", assert.fail));
    assert.deepEqual(await step("at", () => ({ at: new Date(7), no: undefined })), {
      at: new Date(7),
    });
    assert.deepEqual(await step("lookalike", () => lookalike), lookalike);
  };
  await eager(run, { codec: "typed", retries: 0 });
});

test("a wait for the result skips sleeps, supplies signals and runs children", async () => {
  const child = task("child", (number) => step("own", () => number * 2));
  const run = async () => [
    await sleep("year", 365 * 86_400_000).then(() => "slept"),
    await waitSignal("given"),
    await waitSignal("absent", { timeoutMs: 1000 }).catch((error) => error.name),
    await waitTasks("two", [child.prepare(2), child.prepare(1)]),
    await waitTasks("none", []),
    await step("own", child.invoke, 4),
  ];
  assert.deepEqual(await eager(run, { signals: { given: null } }), [
    "slept",
    null,
    "WaitTimeout",
    [4, 2],
    [],
    8,
  ]);
});

test("returnErrors puts a child's failure among the results", async (t) => {
  t.mock.method(console, "error", () => {});
  const child = task("child", (value) => value || assert.fail());
  const parent = task("parent", async () => {
    const results = await waitTasks("a", [child.prepare(0), child.prepare(1)], {
      returnErrors: true,
    });
    return results.map((result) => result.name ?? result);
  });
  await testing.eager(async () => assert.deepEqual(await parent.invoke(), ["TaskFailed", 1]));
});

const one = () => 1;
async function endless() {
  for (let index = 0; ; index++) await step(`${index}`, () => assert.ok(index < 1000));
}

for (const [message, run] of [
  [/used twice/, () => Promise.all([step("a", one), step("a", assert.fail)])],
  [/1 to 255 bytes/, () => step("é".repeat(128), assert.fail)],
  [/control character/, () => step("line\n", assert.fail)],
  [/number of milliseconds/, () => sleep(1000)],
  [/more than 1048576 bytes/, () => step("a", () => "é".repeat(2 ** 19))],
  [/promise at the key 0/, () => step("a", () => [Promise.resolve()])],
  [/at most 1000 steps/, endless],
  [/inside the step a/, () => step("a", () => sleep("b", 1))],
  [/366 days/, () => sleep("a", 1e12)],
  [/No step is running/, stepKey],
]) {
  test(`fails without a retry: ${message.source}`, () =>
    assert.rejects(eager(run), { name: "StepError", message, bessemerRetry: false }));
}

test("outside a task, a step is a call and a wait is an error", async () => {
  assert.match(await step("a", stepKey), /^[0-9a-f]{32}$/);
  await assert.rejects(sleep("a", 1), /testing.eager/);
});

test("with scripted nodes", async (t) => {
  let requests;
  let script;
  const server = createServer(async (request, response) => {
    assert.equal(request.headers.authorization, "Bearer attempt");
    const body = JSON.parse((await text(request)) || "{}");
    requests.push(body.name ?? "list");
    if (!body.name) return response.end(JSON.stringify({ run: "r", steps: script.steps ?? [] }));
    const [status = 200, code] = script.failures?.shift() ?? [];
    if (status === "lost") return request.socket.destroy();
    const row = { ...body, state: body.kind ? "open" : "done" };
    response.writeHead(status).end(JSON.stringify(code ? { code } : row));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  const url = `http://127.0.0.1:${server.address().port}`;
  Object.assign(process.env, { BESSEMER_URL: url, BESSEMER_PROJECT: "p", BESSEMER_TOKEN: "other" });

  /** Calls the function as the runner's loader does. */
  function attempt(run, given = {}) {
    [requests, script] = [[], given];
    const custom = { TASK_ID: "1", BESSEMER_TOKEN: "attempt" };
    return task("subject", run)(given.event ?? {}, {
      getRemainingTimeInMillis: one,
      clientContext: { custom },
    });
  }

  await t.test("a task without steps makes no request", async () => {
    assert.deepEqual([await attempt(one), requests], [1, []]);
  });

  await t.test("a wait is repeated while its cancelled children are stopping", async () => {
    const failures = [[409, "TaskGroupBusy"]];
    await attempt(() => sleep("a", 1), { failures });
    assert.deepEqual(requests, ["list", "a", "a"]);
  });

  await t.test("a save continues through a failover, and the step runs once", async () => {
    let calls = 0;
    const failures = [["lost"], [503, "NoLeader"]];
    assert.equal(await attempt(() => step("a", () => ++calls), { failures }), 1);
    assert.deepEqual(requests, ["list", "a", "a", "a"]);
  });

  await t.test("a stale attempt does not get past its step", async () => {
    const failures = [[401, "Unauthorized"]];
    await assert.rejects(
      attempt(() => step("a", one), { failures }),
      { code: "Unauthorized" },
    );
  });

  await t.test("a limit of the run is permanent", async () => {
    const failures = [[400, "StepInvalid"]];
    await assert.rejects(
      attempt(() => step("a", one), { failures }),
      { name: "StepError" },
    );
  });

  await t.test("after a deploy, a new name runs and another kind fails", async () => {
    const steps = [{ name: "old", kind: "step", state: "done", value: "7" }];
    assert.equal(await attempt(() => step("new", one), { steps }), 1);
    await assert.rejects(
      attempt(() => sleep("old", 1), { steps }),
      /kind step, not sleep/,
    );
  });

  await t.test("a queue worker's step does not run", async () => {
    const attributes = { ApproximateReceiveCount: "1" };
    const event = {
      Records: [{ eventSource: "aws:sqs", body: "1", receiptHandle: "1", attributes }],
    };
    await assert.rejects(
      attempt(() => step("a", assert.fail), { event }),
      /queue worker/,
    );
  });

  await t.test("a failed step is not hidden by a concurrent wait", async () => {
    const run = () => Promise.all([sleep("nap", 1), step("a", assert.fail, "down")]);
    await assert.rejects(attempt(run), /down/);
    assert.deepEqual(requests, ["list"]);
  });

  await t.test("a suspension follows running steps, and is no error or result", async () => {
    const seen = [];
    const hook = hooks.aroundCall(async (info, next) =>
      seen.push(await next(), info.attempt.isSuspended),
    );
    const reported = await attempt(() =>
      Promise.all([
        sleep("nap", 1).finally(() => seen.push("settled")),
        waitSignal("later"),
        step("a", setImmediate).then(() => step("b", one)),
      ]),
    );
    hooks.remove(hook);
    assert.deepEqual(requests, ["list", "a", "b", "nap"]);
    assert.deepEqual(seen, [undefined, true]);
    assert.equal(JSON.stringify(reported), '{"$bessemer":"suspended","name":"nap"}');
  });
});

const keyed = task("keyed", (value = null) => [value, current().key ?? null]);

/** Waits for the first calls, fails, and waits for the second ones in its retry. */
const replayed = (first, second) =>
  eager(async () => {
    const results = await waitTasks("each", current().retry ? second : first);
    assert.ok(current().retry);
    return results.map(([value]) => value);
  });
const callsOf = (...values) => values.map((value) => keyed.prepare(value));

test("a wait refuses other calls", async () => {
  const other = task("other", (value) => value);
  for (const [second, change] of [
    [callsOf(0, 1, 2), "each had 2 calls, and now has 3"],
    [[], "each had 2 calls, and now has 0"],
    [callsOf(1, 3), "each have changed: call 2 of 2, keyed, has other arguments"],
    [callsOf(1, 1), "call 2 of 2, keyed, has other arguments"],
    [[other.prepare(1), ...callsOf(2)], "call 1 of 2, other, is to another function"],
  ]) {
    const message = new RegExp(`${change}.*inputs in a step.*member`);
    await assert.rejects(replayed(callsOf(1, 2), second), { name: "StepError", message });
  }
});

test("a wait recognizes its calls in spite of what may vary", async () => {
  assert.deepEqual(await replayed(callsOf(1, 2), callsOf(2, 1)), [2, 1]);
  const value = { a: 1, b: 2 };
  assert.deepEqual(await replayed(callsOf(value), callsOf({ b: 2, a: 1 })), [value]);
  const varied = keyed.options({ delayMs: 5, label: "new" });
  assert.deepEqual(await replayed(callsOf(1), [varied.prepare(1)]), [1]);
  const named = keyed.options({ member: "invoice" });
  assert.deepEqual(await replayed([named.prepare("noon")], [named.prepare("one")]), ["noon"]);
});

test("children inherit the key", async () => {
  const parent = task("parent", async () => [
    ...(await waitTasks("each", callsOf(1))),
    await keyed.invoke(),
    await keyed.options({ key: "globex" }).invoke(),
    await group(callsOf(1)).callback(keyed).submit().result(),
  ]);
  const check = async () => {
    const keys = (await parent.options({ key: "acme" }).invoke()).map(([, key]) => key);
    assert.deepEqual(keys, ["acme", "acme", "globex", "acme"]);
    assert.deepEqual(await keyed.invoke(), [null, null]);
  };
  await testing.eager(check, { propagate: true });
});
