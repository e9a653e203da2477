// Retries all tasks that match a filter. The set is fixed when it is counted, so tasks that fail
// later, the retries among them, are never added to it.

import {
  ApiError,
  api,
  Button,
  Dialog,
  errorMessage,
  formatCount,
  h,
  KeyValues,
  Meter,
  Notice,
  path,
  plural,
  refresh,
  Text,
  useEffect,
  useRef,
  useSession,
  useState,
} from "../../kit.js";
import { ENDED, FAILED, managesAndStarts, STATES } from "./common.js";

const TASKS_MAX = 10_000;
const LIST_REQUESTS_MAX = 300;
const IN_FLIGHT_MAX = 4;
const CODES_SHOWN = 5;

/**
 * @typedef {Record<string, string>} Filters
 * @typedef {{tasks: {id: string, code: string, created_at_ms: number}[], more: boolean}} Found
 * @typedef {{retried: number, skipped: number, failed: number, error: string}} Progress
 */

/** The ended states of a state filter. Without one, only failed tasks are retried. @param {string} [filter] */
export const retryableStates = (filter) =>
  filter ? filter.split(",").filter((state) => ENDED.includes(state)) : FAILED;

/**
 * The matching tasks that have not been retried, newest first.
 * @param {string} project
 * @param {Filters} filters
 * @param {(code: string) => boolean} isAllowed
 * @param {AbortSignal} signal
 * @returns {Promise<Found>}
 */
async function findTasks(project, filters, isAllowed, signal) {
  const state = retryableStates(filters.state).join(",");
  /** @type {Found["tasks"]} */
  const tasks = [];
  let [previous, requests] = ["", 0];
  do {
    const parameters = { ...filters, state, not_retried: true, per_page: 100, previous };
    const page = await api.get(path`/v1/projects/${project}/tasks`, parameters, { signal });
    for (const { id, code, created_at_ms } of page.tasks) {
      if (isAllowed(code)) tasks.push({ id, code, created_at_ms });
    }
    previous = page.next ?? "";
  } while (previous && tasks.length < TASKS_MAX && ++requests < LIST_REQUESTS_MAX);
  return { tasks, more: previous !== "" };
}

/**
 * Retries `ids`, oldest first, until `signal` is aborted. Requests in flight are awaited, so the
 * counts are exact. An error that is not about one task stops the run.
 * @param {string} project
 * @param {string[]} ids Newest first. It is emptied.
 * @param {Progress} progress
 * @param {AbortSignal} signal
 * @param {() => void} report
 */
async function retryEach(project, ids, progress, signal, report) {
  async function work() {
    for (let id = ids.pop(); id && !signal.aborted; id = ids.pop()) {
      try {
        // The key depends only on the task, so two people who do this at once retry it once.
        const key = `bessemer-auto:console-retry-${id}`;
        const url = path`/v1/projects/${project}/tasks/${id}/retry`;
        const { existed } = await api.post(url, {}, { key });
        progress[existed ? "skipped" : "retried"] += 1;
      } catch (error) {
        progress.failed += 1;
        progress.error = errorMessage(error);
        if (!(error instanceof ApiError && [403, 404].includes(error.status))) ids.length = 0;
      }
      report();
    }
  }
  await Promise.all(Array.from({ length: IN_FLIGHT_MAX }, work));
}

/** @param {{found: Found, filters: Filters}} props */
function Counted({ found: { tasks, more }, filters }) {
  const states = retryableStates(filters.state).map((state) => STATES[state].label.toLowerCase());
  const inStates = `in the state ${states.join(" or ")}`;
  if (tasks.length === 0) {
    return h("p", null, `Nothing to retry: no task ${inStates} matches and has not been retried.`);
  }
  /** @type {Map<string, number>} */
  const counts = new Map();
  for (const { code } of tasks) counts.set(code, (counts.get(code) ?? 0) + 1);
  const largest = [...counts].sort((a, b) => b[1] - a[1]);
  const others = largest.slice(CODES_SHOWN).reduce((sum, [, count]) => sum + count, 0);
  return h(
    "div",
    { className: "stack" },
    h(
      "p",
      null,
      h("strong", null, plural(tasks.length, "task")),
      ` ${inStates} will run again, with the same payload and the newest revision. `,
      "Tasks that were already retried are left out. ",
      "So are those of queue workers; redrive their dead letters instead.",
    ),
    h(KeyValues, {
      items: [
        ...largest
          .slice(0, CODES_SHOWN)
          .map(([code, count]) => [h(Text, { value: code, max: 40 }), plural(count, "task")]),
        others > 0 && ["Others", plural(others, "task")],
      ],
    }),
    more && h(Notice, { tone: "warn" }, "Older tasks may match too. Repeat this to retry them."),
  );
}

/** @param {{progress: Progress, total: number, running: boolean}} props */
function Outcome({ progress: { retried, skipped, failed, error }, total, running }) {
  const done = retried + skipped + failed;
  const count = `${formatCount(retried)} of ${plural(total, "task")}`;
  const summary = `${done < total ? "Stopped. " : ""}Retried ${count}.`;
  return h(
    "div",
    { className: "stack" },
    h("p", { role: "status" }, running ? "Retrying. Closing this dialog stops it." : summary),
    h(Meter, { label: "Progress", value: done, max: total, tone: failed ? "warn" : "ok" }),
    h(KeyValues, {
      items: [
        ["Retried", formatCount(retried)],
        skipped > 0 && [
          "Skipped",
          `${formatCount(skipped)}, retried or removed meanwhile, or not unique`,
        ],
        failed > 0 && ["Failed", formatCount(failed)],
        done < total && ["Remaining", formatCount(total - done)],
      ],
    }),
    error && h(Notice, { tone: "bad", role: "alert" }, error),
  );
}

/** @param {{project: string, filters: Filters, onClose: () => void}} props */
export function RetryAll({ project, filters, onClose }) {
  const [found, setFound] = useState(/** @type {Found | undefined} */ (undefined));
  const [countError, setCountError] = useState("");
  const [progress, setProgress] = useState(/** @type {Progress | undefined} */ (undefined));
  const [running, setRunning] = useState(false);
  const session = useSession();
  /** @param {string} code */
  const isAllowed = (code) => managesAndStarts(session, code);
  const { current: stop } = useRef(new AbortController());
  useEffect(() => {
    findTasks(project, filters, isAllowed, stop.signal).then(setFound, (error) =>
      setCountError(errorMessage(error)),
    );
    return () => stop.abort();
  }, []);

  /** @param {Found["tasks"]} confirmed */
  async function start(confirmed) {
    const counts = { retried: 0, skipped: 0, failed: 0, error: "" };
    const report = () => setProgress({ ...counts });
    setRunning(true);
    report();
    try {
      // The confirmation may have been open for a long time.
      const until = { ...filters, to_ms: String(confirmed[0].created_at_ms) };
      const { tasks } = await findTasks(project, until, isAllowed, stop.signal);
      const current = new Set(tasks.map(({ id }) => id));
      const ids = confirmed.map(({ id }) => id).filter((id) => current.has(id));
      counts.skipped = confirmed.length - ids.length;
      await retryEach(project, ids, counts, stop.signal, report);
    } catch (error) {
      if (!stop.signal.aborted) counts.error = errorMessage(error);
    }
    report();
    setRunning(false);
    refresh();
  }

  const tasks = found?.tasks ?? [];
  const action = progress
    ? running && h(Button, { key: "stop", kind: "danger", onClick: () => stop.abort() }, "Stop")
    : tasks.length > 0 &&
      h(
        Button,
        { kind: "primary", onClick: () => start(tasks) },
        `Retry ${plural(tasks.length, "task")}`,
      );
  function content() {
    if (progress) return h(Outcome, { progress, total: tasks.length, running });
    if (found) return h(Counted, { found, filters });
    if (countError) return h(Notice, { tone: "bad", role: "alert" }, countError);
    return h("p", { className: "muted" }, "Counting the tasks that match…");
  }
  return h(Dialog, { title: "Retry tasks", actions: action, onClose }, content());
}
