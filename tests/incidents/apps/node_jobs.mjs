// The same jobs with the Node SDK. Each saves its work as a step.

import { appendFileSync, existsSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { step, task, waitTasks } from "bessemer";

const { INCIDENT_LEDGER: ledger, INCIDENT_PREFIX: prefix = "" } = process.env;
const record = (event, job) =>
  appendFileSync(ledger, `${event} ${job} ${process.pid} ${Date.now() / 1000}\n`);

export const child = task("node_child", () => {
  if (!existsSync(`${ledger}.fixed`)) throw new Error("the bug is not fixed yet");
});

async function run(job, seconds, hasChild) {
  await step("work", async () => {
    record("start", job);
    while (existsSync(`${ledger}.hold`)) await setTimeout(100);
    await setTimeout(1000 * seconds);
    record("end", job);
  });
  if (hasChild) await waitTasks("child", [child.prepare()]);
}

export const plain = task(`${prefix}node`, run);
