// Keeps an earlier release from undoing a newer one's changes to schedules at its import.
// `Schedule` skips a change that would restore an earlier definition. The worker creates a file for
// a few seconds when its release has turned out to be the current one: `start` just after its start,
// and `rollback` once no other release has had workers for ten minutes. The change is repeated then.

const { existsSync, readFileSync } = require("node:fs");
const { setTimeout } = require("node:timers/promises");

const POLL_MS = 1000;
/**
 * By the schedule's name: the import's last change, and whether it was skipped.
 * @type {Map<string, { change: () => Promise<unknown>, isSkipped: boolean }>}
 */
const changes = new Map();
let isWatching = false;

/** Whether this is a worker's process that does not serve tasks yet. */
const isImporting = () =>
  Boolean(process.env._BESSEMER_CURRENT_FILE) &&
  !Reflect.get(globalThis, Symbol.for("bessemer.serving"));

/** @param {string} file */
function read(file) {
  try {
    return existsSync(file) ? String(readFileSync(file, "utf8")) : "";
  } catch {
    return "";
  }
}

/** @param {string} file */
async function watch(file) {
  for (let previous = ""; ; await setTimeout(POLL_MS, undefined, { ref: false })) {
    const occasion = read(file);
    for (const [name, { change, isSkipped }] of occasion && occasion !== previous ? changes : []) {
      if (!isSkipped && occasion !== "rollback") continue;
      await change().catch((error) => {
        console.error(`Cannot change the schedule ${name}: ${error.message}`);
      });
    }
    previous = occasion;
  }
}

/** @type {(name: string, change: () => Promise<unknown>, isSkipped: boolean) => void} */
function remember(name, change, isSkipped) {
  changes.set(name, { change, isSkipped });
  if (isWatching || process.env.BESSEMER_DESCRIBING) return;
  isWatching = true;
  watch(String(process.env._BESSEMER_CURRENT_FILE));
}

module.exports = { changes, isImporting, remember };
