// Retries what failed under a deployment that has been rolled back.

import { api, path } from "../../kit.js";
import { pause } from "../../lib/http.js";
import { changeTasks, findTasks, RETRY } from "../tasks/bulk.js";
import { listTasks } from "../tasks/common.js";

/**
 * @typedef {{project: string, codes: string[], sinceMs: number}} Scope
 * @typedef {{retried: number, running: number, more: boolean}} Recovery
 */

const RUNNING_EVERY_MS = 1000;

/** @param {Scope} scope @param {string} code */
const failuresOf = ({ project, sinceMs }, code) => ({
  project,
  action: RETRY,
  filters: { code, ended_from_ms: String(sinceMs) },
});

/** @param {Scope} scope @param {AbortSignal} signal */
export async function countFailures(scope, signal) {
  let count = 0;
  for (const code of scope.codes)
    count += (await findTasks(failuresOf(scope, code), signal)).ids.length;
  return count;
}

/** The newest revision, and how many tasks run an older one. @param {string} project @param {string} code @param {AbortSignal} signal */
async function runningOlder(project, code, signal) {
  const { revision, running } = await api.get(
    path`/v1/projects/${project}/codes/${code}`,
    {},
    { signal },
  );
  let [count, previous] = [0, ""];
  if (running === 0) return { revision, count };
  do {
    const page = await listTasks(
      project,
      { code, state: "preparing,running", per_page: 100, previous },
      signal,
    );
    count += page.rows.filter((task) => task.revision < revision).length;
    previous = page.next ?? "";
  } while (previous);
  return { revision, count };
}

/**
 * Tasks that still run the replaced code may fail later, so this follows them until they end or
 * `signal` is aborted. A retry that fails again is not retried.
 * @param {Scope} scope @param {AbortSignal} signal @param {(recovery: Recovery) => void} report
 */
export async function retryFailures(scope, signal, report) {
  /** The functions that are not done, with their running tasks at the last pass. @type {Map<string, number>} */
  const left = new Map(scope.codes.map((code) => [code, 0]));
  const recovery = { retried: 0, running: 0, more: false };
  for (let first = true; left.size > 0; first = false) {
    if (!first) await pause(RUNNING_EVERY_MS);
    for (const [code, before] of left) {
      const { revision, count } = await runningOlder(scope.project, code, signal);
      if (!first && count === before) continue;
      const selection = failuresOf(scope, code);
      const { ids, more } = await findTasks(
        { ...selection, only: (task) => first || task.revision < revision },
        signal,
      );
      const { changed, error } = await changeTasks(selection, ids, signal, (progress) =>
        report({ ...recovery, retried: recovery.retried + progress.changed }),
      );
      if (error) throw new Error(error);
      recovery.retried += changed;
      recovery.running += count - before;
      recovery.more ||= more;
      report({ ...recovery });
      if (count > 0) left.set(code, count);
      else left.delete(code);
    }
  }
}
