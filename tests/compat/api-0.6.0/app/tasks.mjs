// An application for the Node SDK.

import { createHash } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import { current, group, Limit, PermanentError, Queue, TaskFailed, task } from "bessemer";

/** The version of the SDK that is running, and the checksum of its source. */
function loadedSdk() {
  const require = createRequire(import.meta.url);
  const lib = dirname(require.resolve("bessemer"));
  const hash = createHash("sha256");
  for (const file of readdirSync(lib).sort()) {
    if (file.endsWith(".js")) hash.update(readFileSync(join(lib, file)));
  }
  return `${require("bessemer/package.json").version} ${hash.digest("hex")}`;
}

export const start = task("start", async (number) => {
  await current().progress(50, "submitting");
  await report.options({ unique: "once", label: "child" }).submit(number, "task");
  const calls = [1, -1, 3].map((one) => double.prepare(one));
  await group(calls).callback(report, "group").submit();
  await new Queue("jobs").post(number);
  return loadedSdk();
});

export const double = task("double", (number) => {
  if (number < 0) throw new PermanentError("negative");
  return 2 * number;
});

export const report = task("report", { retries: 1 }, async (value, source = "message") => {
  const shown = value.map?.((one) => (one instanceof TaskFailed ? "failed" : one)) ?? value;
  await new Queue("reports").post([source, shown, loadedSdk()]);
});

export const everySetting = task(
  "every-setting",
  {
    retries: 3,
    retryDelayMs: 2000,
    retryDelayMaxMs: 60000,
    timeoutMs: 90000,
    priority: "high",
    pool: "default",
    memoryMib: 256,
    warmMin: 0,
    maxConcurrency: 8,
    keyConcurrency: 2,
    rate: "100/s",
    burst: 10,
    keyRate: "20/m",
    keyBurst: 5,
    secrets: ["API_KEY"],
    allow: ["post:audit"],
  },
  () => {},
);

export const otherSettings = task(
  "other-settings",
  {
    codec: "typed",
    retryOn: [RangeError],
    softTimeoutMs: 30000,
    timeoutMs: 60000,
    instanceConcurrency: 4,
    onAbort: "report",
    atMostOnce: true,
    revision: "latest",
    limit: new Limit("shared", { maxConcurrency: 8, rate: "100/s", keyRate: "20/m" }),
    maxUnfinished: 1000,
    keepSuccessesMs: 3600000,
    keepFailuresMs: 2592000000,
    disconnectGraceMs: 300000,
  },
  () => {},
);

export const batchSettings = task(
  "batch-settings",
  {
    batch: 10,
    batchWaitMs: 2000,
    aliases: ["former-name"],
    limit: ["shared", new Limit("tokens", { rate: "9000/m" })],
    cpus: 0.5,
    diskMib: 64,
    shmMib: 16,
    volumes: ["media:/data"],
    devices: ["gpu=1"],
  },
  () => {},
);

everySetting.onFailure({ retries: 1 }, () => {});
everySetting.onCancel(() => {});
