// The jobs of jobs.py.

import { spawn } from "node:child_process";
import { once as event } from "node:events";
import { appendFileSync } from "node:fs";
import { task } from "bessemer";

export const once = task("once", { atMostOnce: true, instanceConcurrency: 50 }, (file, name) => {
  if (name === "crash") process.exit(1);
  if (name.startsWith("kill")) return run(name);
  appendFileSync(file, `${name}\n`);
});

async function run(script) {
  console.log("first");
  await event(spawn("sh", ["-c", script], { stdio: "inherit" }), "exit");
  console.error("last");
}

export const shared = task("shared", { instanceConcurrency: 50 }, run);
export const alone = task("alone", { instanceConcurrency: 1 }, run);

export const chatter = task("chatter", { instanceConcurrency: 1 }, (file) => {
  let count = 0;
  const timer = setInterval(() => {
    process.stdout.write("noise\n".repeat(50_000));
    appendFileSync(file, "\n");
    if (++count === 3000) clearInterval(timer);
  }, 20).unref();
});
