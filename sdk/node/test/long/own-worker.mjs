// `testing.worker`. It needs the program at BESSEMER_BINARY.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { test } from "node:test";
import { configure, task, testing } from "bessemer";

export const setting = task("setting", () => process.env.SETTING);

if (!process.env.BESSEMER_WORKER) {
  test("the worker has the test's environment, and leaves nothing behind", async (t) => {
    Object.assign(process.env, { SETTING: "of the test", BESSEMER_PROJECT: "earlier" });
    configure({ url: "invalid://" });
    const worker = await testing.worker("own-worker.mjs", "--processes=1");
    t.after(worker.stop);
    const directory = process.env.BESSEMER_DIR;
    assert.equal(await setting.invoke(), "of the test");
    assert.match(await worker.run("task", "list"), /setting/);
    await assert.rejects(worker.run("task", "nonsense"), /nonsense` failed/);
    await worker.stop();
    assert.deepEqual([process.env.BESSEMER_PROJECT, existsSync(directory)], ["earlier", false]);
    await assert.rejects(setting.invoke(), /is not a node's URL/);
  });

  test("a missing program is named", async () => {
    process.env.BESSEMER_BINARY = "./missing";
    await assert.rejects(testing.worker("own-worker.mjs"), /Cannot run .\/missing/);
  });
}
