// Resumes from a journal of 32 MiB on a scripted node. It needs `node --expose-gc`.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { after, test } from "node:test";
import { step, task } from "bessemer";

const MIB = 2 ** 20;
const ROWS = 32;
const indexes = Array.from({ length: ROWS }, (_, index) => index);
let reads = 0;

const server = createServer((request, response) => {
  if (request.method === "POST") return request.pipe(response);
  reads += 1;
  const index = Number(new URL(request.url, "http://node").searchParams.get("previous"));
  const value = JSON.stringify(`${index}`.padEnd(MIB - 2));
  const steps = [{ name: `${index}`, kind: "step", state: "done", value }];
  response.end(
    JSON.stringify({ run: "r", steps, next: index + 1 < ROWS ? `${index + 1}` : undefined }),
  );
});
await once(server.listen(0, "127.0.0.1"), "listening");
after(() => server.close().closeAllConnections());
process.env.BESSEMER_URL = `http://127.0.0.1:${server.address().port}`;
process.env.BESSEMER_PROJECT = "p";

function usedBytes() {
  // A buffer's memory is returned only in the second collection.
  globalThis.gc();
  globalThis.gc();
  const { heapUsed, external } = process.memoryUsage();
  return heapUsed + external;
}

async function replay(index) {
  assert.equal(Number(await step(`${index}`, assert.fail)), index);
}

/** Runs an attempt, and checks the memory that it holds after each of the actions. */
async function resume(actions) {
  reads = 0;
  const before = usedBytes();
  const run = async () => {
    for (const action of actions) {
      await action();
      assert.ok(usedBytes() - before < 12 * MIB, "the journal is in memory");
    }
  };
  const custom = { TASK_ID: "1", BESSEMER_TOKEN: "attempt" };
  await task("subject", run)({}, { getRemainingTimeInMillis: Number, clientContext: { custom } });
}

test("a replay in order reads each page once", async () => {
  await resume(indexes.map((index) => () => replay(index)));
  assert.equal(reads, ROWS);
});

test("concurrent steps read each page once", async () => {
  await resume([() => Promise.all(indexes.map(replay))]);
  assert.equal(reads, ROWS);
});

test("after a new step, a replay in reverse reads the dropped pages again", async () => {
  const added = async () => assert.equal(await step("new", () => 1), 1);
  await resume([added, ...indexes.toReversed().map((index) => () => replay(index))]);
  assert.ok(reads > ROWS && reads <= 2 * ROWS);
});
