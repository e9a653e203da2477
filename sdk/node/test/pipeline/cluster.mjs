// Streams, batches and large steps on a cluster that runs tasks.mjs.
// tests/operations/test_sdk_node.py runs it.

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { group, Queue, StreamOutput, submitAll } from "bessemer";
import * as tasks from "./tasks.mjs";

async function read(handle, options) {
  const [events, output] = [[], new StreamOutput()];
  for await (const event of handle.stream(options)) {
    events.push(event);
    output.apply(event);
  }
  return { events, output };
}

/** The result or the error of each item. */
async function outcomes(subject, ...items) {
  const handles = await submitAll(items.map((item) => subject.prepare(item)));
  return Promise.all(handles.map((handle) => handle.result().catch((error) => error)));
}

async function take(name) {
  for (;;) {
    const [message] = await new Queue(name).reserve({ waitMs: 20_000 });
    if (message) return message.body;
  }
}

describe("streams", { concurrency: true }, () => {
  test("a reader ends with the final text after a retry and two waits", async () => {
    const handle = await tasks.answer.submit();
    const { events, output } = await read(handle, { children: true });
    assert.deepEqual([output.text(), output.hasGap()], ["Hello!", false]);
    assert.equal(output.text(events.find((event) => event.isChild).taskId), "page 1");
    assert.deepEqual(events.find((event) => event.kind === "restart").keepSteps, ["draft"]);
    const [progress, item, end] = events.slice(-3);
    assert.deepEqual([progress.message, item.value, end.state], ["almost", "!", "complete"]);
    const rest = await read(handle, { after: progress.cursor });
    assert.deepEqual(
      rest.events.map((event) => event.kind),
      ["item", "end"],
    );

    const response = await fetch(await handle.streamUrl({ ttlMs: 600_000 }));
    assert.match(await response.text(), /"value":"!".*event: end/s);
    const proxied = await handle.streamUrl({ baseUrl: "https://app.invalid/jobs/" });
    assert.match(proxied, /^https:\/\/app.invalid\/jobs\/streams\/./);
  });

  test("an item arrives while its job runs", async () => {
    for await (const event of tasks.live.submit().stream()) {
      if (event.kind === "end") return assert.equal(event.state, "complete");
      assert.deepEqual(event.value, { half: "\ud83d" });
      await new Queue("seen").post(true);
    }
    assert.fail("The stream has no end.");
  });

  test("no item of a burst before the end is lost", async () => {
    const { output } = await read(tasks.burst.submit(2500));
    assert.deepEqual(output.values(), [...Array(2500).keys(), '"'.repeat(32_767)]);
  });
});

describe("batches", () => {
  test("each item has its own outcome, also in a group and in a wait", async () => {
    const [first, empty, last] = await outcomes(tasks.measure, "a", "", "c");
    assert.deepEqual([first, empty.errorType, last], [["a", 3], "PermanentError", ["c", 3]]);
    const expected = [..."abc"].map((word) => [word, 3]);
    const members = [..."abc"].map((word) => tasks.measure.prepare(word));
    assert.deepEqual(await group(members).submit().result(), expected);
    assert.deepEqual(await tasks.parent.submit().result(), expected);
  });

  test("only the item that failed is retried", async () => {
    assert.deepEqual(await outcomes(tasks.flaky, "a", "flaky", "c"), [0, 1, 0]);
  });

  test("an item that crashes its process fails alone", async () => {
    const [first, crash, last] = await outcomes(tasks.fragile, "a", "crash", "c");
    assert.deepEqual([first, crash.name, last], ["a", "TaskFailed", "c"]);
  });

  test("a result of the wrong length fails all items", async () => {
    for (const { message } of await outcomes(tasks.short, "a", "b", "c")) {
      assert.match(message, /got 3 items, and returned 2 results/);
    }
  });

  test("a queue trigger makes one call, and only the failed message is set aside", async () => {
    for (const body of ["a", "bad", "c"]) await new Queue("inbox").post(body);
    assert.deepEqual(await take("calls"), ["a", "bad", "c"]);
    assert.equal(await take("failed"), "bad");
  });
});

test("steps and a signal of 1 MiB are replayed", async () => {
  const handle = await tasks.large.submit();
  for (let status = {}; !status.wait; status = await handle.status()) {
    assert.equal(status.ended_at_ms, undefined, status.message);
    await setTimeout(50);
  }
  await handle.signal("go", "x".repeat(2 ** 20 - 2));
  assert.deepEqual(await handle.result(), [0, "12345", 2 ** 20 - 2]);
});
