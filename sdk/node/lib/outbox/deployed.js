// The sweeper of deployed code, which `bessemer deploy` schedules. An instance has neither a token
// nor a process between its tasks, so it cannot sweep in the background.

const { readFileSync } = require("node:fs");
const { join } = require("node:path");
const { findModule, loadModule, withoutExtension } = require("../runtime/modules.cjs");
const { task } = require("../task.js");
const { senders, sweepOnce } = require("./sweeper.js");

/** `package.modules` of the manifest, one per line. */
const MODULES_FILE = ".bessemer-imports/modules.txt";
const root = process.env.LAMBDA_TASK_ROOT ?? process.cwd();

/** Returns the number of rows sent. One outbox's error does not keep the others waiting. */
const sweep = task("bessemer.outbox.sweep", async () => {
  for (const name of readFileSync(join(root, MODULES_FILE), "utf8").split("\n")) {
    if (name) await loadModule(findModule([root], withoutExtension(name)) ?? join(root, name));
  }
  const sweeps = senders.map(sweepOnce);
  await Promise.allSettled(sweeps);
  return (await Promise.all(sweeps)).reduce((sum, { sent }) => sum + sent, 0);
});

module.exports = { sweep };
