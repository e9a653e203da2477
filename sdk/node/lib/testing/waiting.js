// What a wait for a result does in `testing.eager`, where no time passes by itself.
// Invariant: it changes only the awaited jobs and what they wait for, and it never hangs.

const { ResultTimeout } = require("../errors.js");
const { hasEnded } = require("./jobs.js");

/** @import { EagerJobs, Job } from "./jobs.js" */

/**
 * The unfinished ones of these jobs, and of all that they wait for.
 * @type {(jobs: EagerJobs, awaited: Iterable<Job>) => Job[]}
 */
function unfinished(jobs, awaited) {
  const found = new Set(awaited);
  // The iteration also reaches the jobs that it adds.
  for (const job of found) {
    const group = jobs.journals.waitOf(job)?.row.group;
    const others = group ? jobs.groups.find(group).pending : hasEnded(job) ? [] : job.before;
    for (const other of others) found.add(other);
  }
  return [...found].filter((job) => !hasEnded(job));
}

/** @type {(stuck: Job[]) => ResultTimeout} */
function explain(stuck) {
  /** @param {string} kind */
  const waitingFor = (kind) => stuck.find((job) => job.task.wait?.kind === kind);
  const [signalled, sleeping] = ["signal", "sleep"].map(waitingFor);
  const { task } =
    signalled ?? sleeping ?? stuck.find((job) => job.task.unfit || job.running) ?? stuck[0];
  const subject = `Task ${task.id} of ${task.code}`;
  if (signalled) {
    return new ResultTimeout(
      `${subject} waits for the signal ${task.wait.name}. Send it with signal() first, give it ` +
        "in the option signals of testing.eager, or let the wait time out with advance().",
    );
  }
  if (sleeping) {
    return new ResultTimeout(`${subject} is in the sleep ${task.wait.name}. Call advance().`);
  }
  if (task.unfit) return new ResultTimeout(`${subject} waits for another worker. ${task.message}`);
  return new ResultTimeout(`${subject} cannot end before this wait for a result has ended.`);
}

/**
 * Lets the awaited jobs get further. Returns false if another call is running one of them, and
 * throws `ResultTimeout` if only the test could help them.
 * @param {EagerJobs} jobs
 * @param {Iterable<Job>} awaited
 * @param {{ caller?: Job, totalMs?: number, offered: Set<Job> }} wait `offered` has the unfit
 *   jobs that this wait has tried again.
 */
function pushOn(jobs, awaited, { caller, totalMs, offered }) {
  const stuck = unfinished(jobs, awaited);
  const callers = new Set();
  for (let job = caller; job?.running && !callers.has(job); job = job.caller) callers.add(job);
  if (stuck.some((job) => job.running && !callers.has(job))) return false;
  // A job can be ready behind the caller, in the same submit.
  const runnable = stuck.filter(
    (job) => job.task.state === "waiting" || (job.task.unfit && !offered.has(job)),
  );
  for (const job of runnable) {
    if (job.task.unfit) offered.add(job);
    jobs.start(job);
  }
  if (runnable.length > 0) return true;
  const bounded = totalMs === 0 ? [] : ["sleep"];
  for (const kind of totalMs === undefined ? ["sleep", "signal", "tasks"] : bounded) {
    const due = stuck.filter((job) => {
      const wait = jobs.journals.waitOf(job);
      return wait?.hasTimeout && wait.row.kind === kind;
    });
    for (const job of due) jobs.journals.skip(job);
    if (due.length > 0) return true;
  }
  if (stuck.length === 0) throw new ResultTimeout("The group is not sealed. Submit it again.");
  throw explain(stuck);
}

module.exports = { pushOn };
