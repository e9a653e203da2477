// Retries or cancels all tasks that match a filter. The set is fixed when it is counted, so later
// tasks, the retries among them, are never added to it.

import {
  api,
  Button,
  Dialog,
  errorMessage,
  Field,
  formatCount,
  h,
  KeyValues,
  Meter,
  Notice,
  openDialog,
  path,
  plural,
  refresh,
  Text,
  useEffect,
  useRef,
  useSession,
  useState,
} from "../../kit.js";
import { ENDED, FAILED, listTasks, managesAndStarts, STATES } from "./common.js";
import { apiFilters } from "./filters.js";

const TASKS_MAX = 100_000;
/** Tasks per request, and so per audit record. */
const BATCH_MAX = 500;
const CODES_SHOWN = 5;
const NOT_STARTED = ["delayed", "waiting", "preparing"];

/**
 * @typedef {Record<string, string>} Filters
 * @typedef {{ids: string[], codes: Map<string, number>, denied: number, notDue: number,
 *   more: boolean}} Found
 * @typedef {{changed: number, skipped: number, early: number, error: string}} Progress
 *
 * @typedef {object} Action
 * @property {string} verb
 * @property {string} doing
 * @property {string} done
 * @property {"primary" | "danger"} kind
 * @property {string} route
 * @property {string[]} states To which it can apply.
 * @property {string[]} defaults To which it applies without a state filter.
 * @property {Filters} filters Added to the user's.
 * @property {typeof managesAndStarts} isAllowed
 * @property {boolean} oldestFirst
 * @property {(states: string[]) => object} options Further fields of its request.
 * @property {(states: string[]) => string} effect
 * @property {string} note
 * @property {string} whySkipped
 *
 * @typedef {object} Selection
 * @property {string} project
 * @property {Action} action
 * @property {Filters} filters
 * @property {(task: import("./common.js").Task) => boolean} [only] Narrows the filters.
 * @property {boolean} [keepDue] Retries of cancelled tasks wait until those were due.
 */

/** @type {Action} */
export const RETRY = {
  verb: "Retry",
  doing: "Retrying",
  done: "Retried",
  kind: "primary",
  route: "task-retries",
  states: ENDED,
  defaults: FAILED,
  filters: { not_retried: "true" },
  isAllowed: managesAndStarts,
  oldestFirst: true,
  options: () => ({}),
  effect: () => "will run again, with the same payload and the newest revision.",
  note: "Tasks that were already retried are left out. So are those of queue triggers; redrive their dead letters instead.",
  whySkipped: "already retried, removed, or not unique",
};

/** @type {Action} */
export const CANCEL = {
  verb: "Cancel",
  doing: "Cancelling",
  done: "Cancelled",
  kind: "danger",
  route: "task-cancellations",
  states: [...NOT_STARTED, "suspended", "running"],
  defaults: NOT_STARTED,
  filters: {},
  isAllowed: ({ can }, code) => can("member", "manage-functions", code),
  // Otherwise each freed slot would start another of the tasks.
  oldestFirst: false,
  options: (states) => ({ keep_running: !states.includes("running") }),
  effect: (states) =>
    `will be cancelled. Running tasks ${states.includes("running") ? "are stopped" : "continue"}.`,
  note: "Delayed tasks include suspended ones. The message of a queue worker's task returns to its queue. To undo this, retry the cancelled tasks with their due times.",
  whySkipped: "started or ended meanwhile",
};

/** The states of a filter to which an action applies. @param {Action} action @param {Filters} filters */
export const statesFor = ({ states, defaults }, { state }) =>
  state ? state.split(",").filter((one) => states.includes(one)) : defaults;

/**
 * @param {string} project @param {Action} action @param {Filters} query The page's filters.
 * @param {Selection["only"]} [only]
 */
export function openBulk(project, action, query, only) {
  const filters = apiFilters(query);
  openDialog((onClose) => h(BulkDialog, { project, action, filters, only, onClose }));
}

/**
 * The matching tasks, newest first. It searches to the end, unless it finds too many.
 * @param {Selection} selection
 * @param {AbortSignal} signal
 * @param {{isAllowed?: (code: string) => boolean, report?: (count: number) => void}} [options]
 */
export async function findTasks(
  { project, action, filters, only },
  signal,
  { isAllowed = () => true, report } = {},
) {
  const state = statesFor(action, filters).join(",");
  /** @type {Found} */
  const found = { ids: [], codes: new Map(), denied: 0, notDue: 0, more: false };
  let previous = "";
  do {
    const query = { ...filters, ...action.filters, state, per_page: 100, previous };
    const page = await listTasks(project, query, signal);
    const rows = only ? page.rows.filter(only) : page.rows;
    const allowed = rows.filter(({ code }) => isAllowed(code));
    found.denied += rows.length - allowed.length;
    for (const { id, code, due_at_ms = 0 } of allowed) {
      if (due_at_ms > Date.now()) found.notDue++;
      found.ids.push(id);
      found.codes.set(code, (found.codes.get(code) ?? 0) + 1);
    }
    report?.(found.ids.length);
    previous = page.next ?? "";
  } while (previous && found.ids.length < TASKS_MAX);
  return { ...found, more: previous !== "" };
}

/**
 * Ends at an error, or when `signal` is aborted. The request in flight is awaited, and counted.
 * @param {Selection} selection
 * @param {string[]} ids Newest first.
 * @param {AbortSignal} signal
 * @param {(progress: Progress) => void} report
 */
export async function changeTasks({ project, action, filters, keepDue }, ids, signal, report) {
  const url = path`/v1/projects/${project}/${action.route}`;
  const options = { ...action.options(statesFor(action, filters)), keep_due: keepDue || undefined };
  const left = action.oldestFirst ? [...ids].reverse() : [...ids];
  const progress = { changed: 0, skipped: 0, early: 0, error: "" };
  try {
    while (left.length > 0 && !signal.aborted) {
      report({ ...progress });
      const tasks = left.splice(0, BATCH_MAX);
      const response = await api.post(url, { ...options, tasks }, { key: true });
      progress.changed += response.changed;
      progress.skipped += response.skipped;
      progress.early += response.early ?? 0;
      left.unshift(...response.remaining);
    }
  } catch (error) {
    progress.error = errorMessage(error);
  }
  report(progress);
  return progress;
}

/** @param {Selection & {found: Found, onKeepDue: (keep: boolean) => void}} props */
function Counted({
  action,
  filters,
  keepDue,
  onKeepDue,
  found: { ids, codes, denied, notDue, more },
}) {
  const states = statesFor(action, filters);
  const labels = states.map((state) => STATES[state].label.toLowerCase());
  const inStates = `in the state ${new Intl.ListFormat("en", { type: "disjunction" }).format(labels)}`;
  const verb = action.verb.toLowerCase();
  const largest = [...codes].sort((a, b) => b[1] - a[1]);
  const others = largest.slice(CODES_SHOWN).reduce((sum, [, count]) => sum + count, 0);
  const items = [
    ...largest
      .slice(0, CODES_SHOWN)
      .map(([code, count]) => [h(Text, { value: code, max: 40 }), plural(count, "task")]),
    others > 0 && ["Others", plural(others, "task")],
  ];
  return h(
    "div",
    { className: "stack" },
    ids.length === 0
      ? h("p", null, `Nothing to ${verb} among the matching tasks ${inStates}.`)
      : h(
          "p",
          null,
          h("strong", null, plural(ids.length, "task")),
          ` ${inStates} ${action.effect(states)}`,
        ),
    ids.length > 0 && h(KeyValues, { items }),
    notDue > 0 &&
      h(Field, {
        name: "keep_due",
        type: "checkbox",
        label: "Keep the due times",
        hint: `${plural(notDue, "task is", "tasks are")} not due yet.`,
        defaultValue: keepDue,
        onChange: onKeepDue,
      }),
    notDue > 0 &&
      !keepDue &&
      h(Notice, { tone: "warn" }, `${plural(notDue, "task")} will start early.`),
    h("p", { className: "muted small" }, action.note),
    denied > 0 &&
      h(
        Notice,
        { tone: "warn" },
        `This leaves out ${plural(denied, "task")} that you may not ${verb}.`,
      ),
    more && h(Notice, { tone: "warn" }, `Older tasks may match too. Repeat this to ${verb} them.`),
  );
}

/** @param {{action: Action, progress: Progress, total: number, running: boolean}} props */
function Outcome({ action, progress: { changed, skipped, early, error }, total, running }) {
  const done = changed + skipped;
  const count = `${formatCount(changed)} of ${plural(total, "task")}`;
  const summary = `${done < total ? "Stopped. " : ""}${action.done} ${count}.`;
  return h(
    "div",
    { className: "stack" },
    h(
      "p",
      { role: "status" },
      running ? `${action.doing}. Closing this dialog stops it.` : summary,
    ),
    h(Meter, { label: "Progress", value: done, max: total, tone: error ? "warn" : "ok" }),
    h(KeyValues, {
      items: [
        [action.done, formatCount(changed)],
        early > 0 && ["Started early", formatCount(early)],
        skipped > 0 && ["Skipped", `${formatCount(skipped)}: ${action.whySkipped}`],
        done < total && ["Remaining", formatCount(total - done)],
      ],
    }),
    error && h(Notice, { tone: "bad", role: "alert" }, error),
  );
}

/** @param {Selection & {onClose: () => void}} props */
function BulkDialog({ onClose, ...selection }) {
  const { action } = selection;
  const [counted, setCounted] = useState(0);
  const [found, setFound] = useState(/** @type {Found | undefined} */ (undefined));
  const [countError, setCountError] = useState("");
  const [progress, setProgress] = useState(/** @type {Progress | undefined} */ (undefined));
  const [running, setRunning] = useState(false);
  const [keep, onKeepDue] = useState(true);
  const keepDue = keep && Boolean(found?.notDue);
  const session = useSession();
  const { current: stop } = useRef(new AbortController());
  useEffect(() => {
    findTasks(selection, stop.signal, {
      isAllowed: (code) => action.isAllowed(session, code),
      report: setCounted,
    }).then(setFound, (error) => setCountError(errorMessage(error)));
    return () => stop.abort();
  }, []);

  const ids = found?.ids ?? [];
  async function start() {
    setRunning(true);
    await changeTasks({ ...selection, keepDue }, ids, stop.signal, setProgress);
    setRunning(false);
    refresh();
  }
  function undo() {
    // A task that ended by itself before its cancellation must not run again.
    const filters = { ...selection.filters, state: "cancelled" };
    const chosen = new Set(ids);
    onClose();
    openBulk(selection.project, RETRY, filters, ({ id }) => chosen.has(id));
  }
  const undoable = action === CANCEL && Boolean(progress?.changed) && RETRY.isAllowed(session);
  const afterStart = running
    ? h(Button, { key: "stop", kind: "danger", onClick: () => stop.abort() }, "Stop")
    : undoable && h(Button, { key: "undo", icon: "undo", onClick: undo }, "Undo");
  const actions = progress
    ? afterStart
    : ids.length > 0 &&
      h(
        Button,
        { kind: action.kind, onClick: start },
        `${action.verb} ${plural(ids.length, "task")}`,
      );
  function content() {
    if (progress) return h(Outcome, { action, progress, total: ids.length, running });
    if (found) return h(Counted, { ...selection, found, keepDue, onKeepDue });
    if (countError) return h(Notice, { tone: "bad", role: "alert" }, countError);
    return h(
      "p",
      { className: "muted" },
      `Counting the tasks that match: ${formatCount(counted)} so far…`,
    );
  }
  return h(Dialog, { title: `${action.verb} tasks`, actions, onClose }, content());
}
