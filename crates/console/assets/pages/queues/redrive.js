// The redrive dialog: a dry run, then one request for selected messages or a move task for all.

import {
  api,
  Dialog,
  errorMessage,
  Field,
  FormDialog,
  formatCount,
  h,
  Notice,
  openDialog,
  Panel,
  plural,
  refresh,
  Text,
  toast,
  useEffect,
  usePoll,
  useState,
} from "../../kit.js";
import { queuePath } from "./model.js";
import { movesPath, SKIPPED } from "./moves.js";

/** Each request handles 100 messages, so a dry run of a long queue stops early. */
const DRY_RUN_REQUESTS_MAX = 20;
const RATE_MAX = 500;
const TARGETS_SHOWN_MAX = 10;
const TYPING_PAUSE_MS = 400;

/**
 * @typedef {{messages: {result: string, to: string}[], size: number, other_sources?: number,
 *   next?: string}} Page
 * @typedef {ReturnType<typeof tallyOf>} Tally
 */

/** Moved messages by target queue, and the others by result. @param {Page[]} pages */
function tallyOf(pages) {
  const targets = /** @type {Map<string, number>} */ (new Map());
  const skipped = /** @type {Map<string, number>} */ (new Map());
  const messages = pages.flatMap((page) => page.messages);
  for (const { result, to } of messages) {
    const [counts, key] = result === "moved" ? [targets, to] : [skipped, result];
    counts.set(key, (counts.get(key) ?? 0) + 1);
  }
  return {
    targets,
    skipped,
    moved: messages.filter(({ result }) => result === "moved").length,
    examined: pages.reduce((sum, page) => sum + (page.other_sources ?? 0), messages.length),
    total: pages[0].size,
    done: !pages.at(-1)?.next,
  };
}

/** @param {string} url @param {object} request @param {AbortSignal} signal */
async function dryRun(url, request, signal) {
  /** @type {Page[]} */
  const pages = [];
  do {
    const cursor = pages.at(-1)?.next;
    pages.push(await api.post(url, { ...request, dry_run: true, cursor }, { signal }));
  } while (pages.at(-1)?.next && pages.length < DRY_RUN_REQUESTS_MAX);
  return tallyOf(pages);
}

/** @param {{tally: Tally, planned?: boolean}} props */
function Summary({ tally, planned }) {
  const targets = [...tally.targets].sort((a, b) => b[1] - a[1]);
  const others = targets.splice(TARGETS_SHOWN_MAX);
  const verb = planned ? "will move" : "moved";
  /** @param {string} key @param {number} count @param {string} tone @param {...import("../../kit.js").Node} text */
  const line = (key, count, tone, ...text) =>
    h(
      "li",
      { key },
      h("strong", { className: `num text-${tone}` }, formatCount(count)),
      " ",
      h("span", null, ...text),
    );
  if (tally.moved === 0 && tally.skipped.size === 0)
    return tally.done ? h("p", { className: "muted" }, "There are no messages to move.") : null;
  return h(
    "ul",
    { className: "queues-summary" },
    targets.map(([name, count]) =>
      line(name, count, "ok", `${verb} to `, h(Text, { value: name })),
    ),
    others.length > 0 &&
      line(
        "",
        others.reduce((sum, [, count]) => sum + count, 0),
        "ok",
        `${verb} to ${plural(others.length, "other queue")}`,
      ),
    [...tally.skipped].map(([result, count]) =>
      line(
        result,
        count,
        "warn",
        `${planned ? "will be skipped" : "skipped"}: ${SKIPPED[result] ?? result}.`,
      ),
    ),
  );
}

/** @typedef {{project: string, name: string, ids?: string[], source?: string, onClose: () => void}} Props */

/** @param {Props & {title: string, onMoved: (tally: Tally) => void}} props */
function Plan({ project, name, ids, source, title, onMoved, onClose }) {
  const [typed, setTyped] = useState("");
  const [to, setTo] = useState("");
  useEffect(() => {
    const timer = setTimeout(() => setTo(typed), TYPING_PAUSE_MS);
    return () => clearTimeout(timer);
  }, [typed]);
  const url = `${queuePath(project, name)}/redrive`;
  const request = { ids, source, to: to || undefined };
  const plan = usePoll((signal) => dryRun(url, request, signal), [to], { everyMs: 0 });
  const tally = plan.data;
  /** @param {Record<string, any>} values @param {string} key */
  async function onSubmit({ rate_per_s }, key) {
    if (ids) {
      onMoved(tallyOf([await api.post(url, request)]));
      refresh();
      return false;
    }
    await api.post(movesPath(project, name), { ...request, rate_per_s }, { key });
    toast("Redrive started");
  }
  const scope = ids ? "" : "Moves the messages that are there when it starts, in the background. ";
  const selected = tally ? `Redrive ${plural(tally.moved, "message")}` : "Redrive";
  return h(
    FormDialog,
    {
      title,
      description: `${scope}Each message goes to the end of its target, and its delivery count restarts.`,
      submit: ids ? selected : "Start redrive",
      disabled: !tally || typed !== to || (tally.done && tally.moved === 0),
      onSubmit,
      onClose,
    },
    h(Field, {
      name: "to",
      label: "Target queue",
      placeholder: source ?? "The source of each message",
      onChange: setTyped,
    }),
    !ids &&
      h(Field, {
        name: "rate_per_s",
        label: "Messages per second",
        type: "number",
        min: 1,
        max: RATE_MAX,
        placeholder: "No limit",
        hint: `1 to ${RATE_MAX}. A limit protects consumers that have just recovered.`,
      }),
    h(
      "div",
      { className: "stack", "aria-live": "polite" },
      plan.error
        ? h(Notice, { tone: "bad" }, errorMessage(plan.error))
        : h(Panel, { of: plan, render: (data) => h(Summary, { tally: data, planned: true }) }),
      tally &&
        !tally.done &&
        h(
          "p",
          { className: "muted small" },
          `This dry run covers the oldest ${formatCount(tally.examined)} of ${formatCount(tally.total)}.`,
        ),
    ),
  );
}

/** @param {Props} props */
function Redrive(props) {
  const [tally, onMoved] = useState(/** @type {Tally | undefined} */ (undefined));
  const { name, source, onClose } = props;
  const title = source ? `Redrive the dead letters of ${source}` : `Redrive from ${name}`;
  if (!tally) return h(Plan, { ...props, title, onMoved });
  const tone = tally.skipped.size > 0 ? "warn" : "ok";
  return h(
    Dialog,
    { title, onClose },
    h(
      "div",
      { role: "status" },
      h(Notice, { tone, title: `Moved ${plural(tally.moved, "message")}` }),
    ),
    h(Summary, { tally }),
  );
}

/** Redrives up to 100 messages. @param {string} project @param {string} name @param {string[]} ids */
export function openRedrive(project, name, ids) {
  openDialog((onClose) => h(Redrive, { project, name, ids, onClose }));
}

/** Redrives all messages, or those of one source. @param {string} project @param {string} name @param {string} [source] */
export function openMove(project, name, source) {
  openDialog((onClose) => h(Redrive, { project, name, source, onClose }));
}
