// Streams in eager mode, and against a scripted node on loopback.

import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import {
  current,
  hooks,
  StreamOutput,
  sleep,
  step,
  TaskHandle,
  task,
  testing,
  waitTasks,
} from "bessemer";

async function read(handle, options) {
  const [events, output] = [[], new StreamOutput()];
  for await (const event of handle.stream(options)) {
    events.push(event);
    output.apply(event);
  }
  return { events, output, shown: events.map((one) => one.value ?? one.state ?? one.kind) };
}

test("a retry replaces all items but those of saved steps", async () => {
  const answer = task("answer", { retries: 1 }, async () => {
    const { emit, progress, retry } = current();
    await step("draft", () => emit("a"));
    await step("polish", async () => {
      emit(retry ? "b" : "wrong");
      await progress(50, "half");
      assert.ok(retry);
    });
    emit({ at: new Date(0) });
  });
  await testing.eager(async () => {
    const handle = await answer.submit();
    const { events, output, shown } = await read(handle);
    const last = { at: "1970-01-01T00:00:00.000Z" };
    assert.deepEqual(shown, [
      "a",
      "wrong",
      "progress",
      "restart",
      "b",
      "progress",
      last,
      "complete",
    ]);
    assert.deepEqual(
      [events[0].step, events[2].percent, events[3].keepSteps],
      ["draft", 50, ["draft"]],
    );
    assert.ok(events.every((one) => one.taskId === handle.id && one.function === "answer"));
    assert.deepEqual(
      [output.values(), output.text(), output.hasGap()],
      [["a", "b", last], "ab", false],
    );
    for (const [index, { cursor }] of events.entries()) {
      assert.deepEqual((await read(handle, { after: cursor })).events, events.slice(index + 1));
    }
  });
});

test("a job that emits nothing, or fails, has an end", async (t) => {
  t.mock.method(console, "error", () => {});
  const failing = task("failing", () => assert.fail(current().emit("last") ?? "down"));
  await testing.eager(async () => {
    assert.deepEqual((await read(task("silent", Number).submit())).shown, ["complete"]);
    assert.deepEqual((await read(failing.submit())).shown, ["last", "error"]);
    await assert.rejects((await failing.submit()).streamUrl(), /needs a cluster/);
  });
  await testing.record(() => assert.rejects(read(failing.submit()), /Use testing.eager/));
});

test("a reader can include the children, whose restarts leave other items alone", async () => {
  const grandchild = task("grandchild", () => current().emit("hidden"));
  const page = task("page", { retries: 1 }, async () => {
    current().emit(`page ${current().retry}`);
    await grandchild.submit();
    assert.ok(current().retry);
  });
  const book = task("book", async () => {
    current().emit("title");
    await waitTasks("pages", [page.prepare()]);
  });
  await testing.eager(async () => {
    const handle = await book.submit();
    assert.deepEqual((await read(handle)).shown, ["title", "complete"]);
    const { events, output, shown } = await read(handle, { children: true });
    assert.deepEqual(shown, ["title", "page 0", "restart", "page 1", "complete", "complete"]);
    assert.deepEqual(
      events.map((one) => one.isChild),
      [false, true, true, true, true, false],
    );
    assert.deepEqual([output.text(), output.text(events[1].taskId)], ["title", "page 1"]);
  });
});

test("a value that cannot be sent throws at the call, also outside a task", () => {
  const { emit } = current();
  emit("x".repeat(65_534));
  assert.throws(() => emit("é".repeat(32_768)), { name: "TypeError", message: /65538 bytes/ });
  assert.throws(() => emit(String), { name: "TypeError", message: /is a function/ });
  assert.throws(() => emit({ all: new Map() }), {
    name: "TypeError",
    message: /Map at the key all/,
  });
  assert.throws(() => new TaskHandle("a").stream({ child: true }), /no option child/);
});

test("a full stream has a gap, and its job completes", async () => {
  const flood = task("flood", async () => {
    for (let index = 0; index < 3; index++) {
      await step(`${index}`, () => Array(60).fill("x".repeat(60_000)).forEach(current().emit));
    }
  });
  await testing.eager(async () => {
    const { events, output } = await read(flood.submit());
    assert.deepEqual([events.at(-2).kind, events.at(-2).count], ["gap", undefined]);
    assert.deepEqual([events.at(-1).state, output.hasGap()], ["complete", true]);
  });
});

test("with a scripted node", async (t) => {
  let requests;
  /** Returns the status and the body, or "lost". */
  let respond;
  const arrivals = new EventEmitter();
  const server = createServer(async (request, response) => {
    const url = new URL(request.url, "http://node");
    const body = JSON.parse((await text(request)) || "{}");
    const action = url.pathname.split("/").at(-1);
    if (request.method === "GET" && action === "steps")
      return response.end('{"run":"r","steps":[]}');
    const received = { action, after: url.searchParams.get("after"), ...body };
    requests.push(received);
    arrivals.emit("request");
    const usual = [200, { ...body, state: body.kind ? "open" : "done" }];
    const scripted = (await respond?.(received)) ?? usual;
    received.isAnswered = true;
    if (scripted === "lost") request.socket.destroy();
    else response.writeHead(scripted[0]).end(JSON.stringify(scripted[1]));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  const url = `http://127.0.0.1:${server.address().port}`;
  Object.assign(process.env, { BESSEMER_URL: url, BESSEMER_PROJECT: "p", BESSEMER_TOKEN: "t" });
  t.beforeEach(() => {
    [requests, respond] = [[], undefined];
  });

  /** Calls the function as the runner's loader does. */
  const attempt = (run, { event = {}, ...context } = {}) =>
    task("subject", run)(event, {
      getRemainingTimeInMillis: Number,
      clientContext: { custom: { TASK_ID: "1", BESSEMER_TOKEN: "attempt" } },
      [Symbol.for("bessemer.host")]: { isAlone: true },
      ...context,
    });
  const emitAll = (...values) => values.forEach(current().emit);
  const sent = () =>
    requests.map(({ action, offset, items }) =>
      items ? [offset, ...items.map(({ value }) => JSON.parse(value))] : action,
    );

  await t.test("the first item leaves at once, and later ones together", async () => {
    await attempt(async () => {
      emitAll("a", "b", "c");
      while (requests.length < 2) await once(arrivals, "request");
    });
    assert.deepEqual(sent(), [
      [0, "a"],
      [1, "b", "c"],
    ]);
  });

  await t.test("items are stored before a step, a report of progress and a wait", async () => {
    respond = () => assert.ok(requests.slice(0, -1).every((one) => one.isAnswered));
    await attempt(async () => {
      await step("s", emitAll, 1, 2);
      emitAll(3);
      await current().progress(1);
      emitAll(4);
      await sleep("w", 1);
    });
    assert.deepEqual(sent(), [[0, 1], [1, 2], "steps", [2, 3], "progress", [3, 4], "waits"]);
  });

  await t.test("items are stored before an error, also those of a hook", async (t) => {
    const hook = hooks.aroundCall((_, next) => next().finally(() => emitAll("hook")));
    t.after(() => hooks.remove(hook));
    await assert.rejects(
      attempt(() => assert.fail(emitAll(1, 2) ?? "down")),
      /down/,
    );
    assert.deepEqual(sent(), [
      [0, 1],
      [1, 2, "hook"],
    ]);
  });

  await t.test("a request is repeated with its offset through a failover", async () => {
    const failures = ["lost", [503, { code: "NoLeader" }]];
    respond = () => failures.shift();
    await attempt(() => emitAll(1, 2));
    assert.deepEqual(sent(), [
      [0, 1],
      [0, 1],
      [0, 1],
      [1, 2],
    ]);
  });

  await t.test("a backlog is bounded, and the offsets show what was dropped", async () => {
    const padding = "x".repeat(50_000);
    await attempt(() => emitAll(...Array.from({ length: 400 }, (_, index) => [index, padding])));
    const items = sent().flatMap(([offset, ...all]) =>
      all.map(([index], at) => [offset + at, index]),
    );
    assert.ok(items.length > 100 && items.length * padding.length < 8.1 * 2 ** 20);
    assert.ok(items.every(([offset, index]) => offset === index));
    assert.deepEqual(items.at(-1), [399, 399]);
  });

  await t.test("a closed or refused stream does not fail the job", async (t) => {
    const warn = t.mock.method(console, "warn", () => {});
    for (const response of [
      [200, { closed: true }],
      [409, { code: "UpgradeRequired" }],
    ]) {
      respond = () => response;
      assert.equal(await attempt(() => emitAll(1, 2) ?? "result"), "result");
    }
    assert.deepEqual(sent(), [
      [0, 1],
      [0, 1],
    ]);
    assert.equal(warn.mock.callCount(), 1);
  });

  await t.test("an interrupted task does not wait for a silent node", async () => {
    const interrupt = new AbortController();
    respond = () => new Promise(() => interrupt.abort());
    await attempt(() => emitAll(1, 2), { signal: interrupt.signal });
    assert.ok(requests.every(({ offset }) => offset === 0));
  });

  await t.test("the messages of a queue trigger share the task's offsets", async () => {
    const record = { eventSource: "aws:sqs", receiptHandle: "1", attributes: {} };
    const Records = ["1", "2"].map((body) => ({ ...record, body }));
    await attempt((body) => emitAll(body), { event: { Records } });
    assert.deepEqual(sent(), [
      [0, 1],
      [1, 2],
    ]);
  });

  await t.test("a task's leftover never writes to the stream of the next task", async (t) => {
    const warn = t.mock.method(console, "warn", () => {});
    const next = new EventEmitter();
    let leftover;
    await attempt(() => {
      leftover = once(next, "start").then(() => emitAll("private", "too"));
    });
    await attempt(async () => {
      next.emit("start");
      await leftover;
      await setImmediate();
    });
    assert.deepEqual([requests, warn.mock.callCount()], [[], 1]);
  });

  await t.test("a callback without the task's context can use the emit of a step", async () => {
    const shared = new EventEmitter();
    const called = once(shared, "job").then(([callback]) => callback());
    await attempt(() =>
      step("s", () => {
        const { emit } = current();
        shared.emit("job", () => emit(1));
        return called;
      }),
    );
    assert.deepEqual(requests[0].items, [{ value: "1", step: "s" }]);
  });

  await t.test("a reader resumes at its cursor, until the job's own end", async () => {
    const page = (next, ended, ...events) => [200, { events, next, ended }];
    const script = [
      page("1", false, { kind: "item", value: '"a"' }, { kind: "later" }),
      "lost",
      [503, { code: "NoLeader" }],
      page("2", false),
      page("3", false, { kind: "end", state: "error", child: true }),
      page("4", true, { kind: "end", state: "complete" }),
    ];
    respond = () => script.shift();
    assert.deepEqual((await read(new TaskHandle("1"))).shown, ["a", "error", "complete"]);
    assert.deepEqual(
      requests.map(({ after }) => after),
      [null, "1", "1", "1", "2", "3"],
    );
  });

  await t.test("a reader ends at its signal or its timeout", async () => {
    const [handle, stop] = [new TaskHandle("1"), new AbortController()];
    respond = () => new Promise(() => stop.abort(new Error("enough")));
    await assert.rejects(read(handle, { signal: stop.signal }), /enough/);
    respond = () => [200, { events: [], next: "1" }];
    await assert.rejects(read(handle, { timeoutMs: 0 }), { name: "ResultTimeout" });
  });
});
