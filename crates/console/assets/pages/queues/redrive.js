// The redrive dialog: a dry run, then the moves with their progress, then a summary.

import {
  api,
  Button,
  Dialog,
  errorMessage,
  Field,
  FormDialog,
  formatCount,
  h,
  Meter,
  Notice,
  openDialog,
  Panel,
  plural,
  refresh,
  Text,
  useEffect,
  usePoll,
  useState,
} from "../../kit.js";
import { queuePath } from "./model.js";

/** Each request handles 100 messages, so a dry run of a long queue stops early. */
const DRY_RUN_REQUESTS_MAX = 20;
const IDS_PER_REQUEST = 100;
const TARGETS_SHOWN_MAX = 10;
const TYPING_PAUSE_MS = 400;

/** Why messages stay, and the remedy. @type {Record<string, string | undefined>} */
const SKIPPED = {
  missing: "no longer in the queue",
  reserved: "reserved by a consumer, or behind an older FIFO message. Try again later",
  no_source: "no recorded source. Choose a target queue",
  target_missing: "the target queue does not exist. Create it, or choose another",
  subscribers_missing:
    "the failed subscribers were removed. Add one under its old name, or choose a target queue",
  forbidden: "your token may not post to the source queue",
};

/**
 * @typedef {{ids?: string[], to?: string, dry_run?: boolean}} Request
 *
 * @typedef {object} Tally
 * @property {number} total Messages to handle: the selected ones, or the size at the start.
 * @property {number} seen
 * @property {string[]} ids Those that a dry run has seen.
 * @property {number} moved
 * @property {Map<string, number>} targets Moved messages by target queue.
 * @property {Map<string, number>} skipped The others by result.
 * @property {boolean} done
 */

/**
 * Redrives page by page, and yields the running totals after each.
 * @param {string} url @param {Request} request @param {AbortSignal} [signal]
 * @returns {AsyncGenerator<Tally>}
 */
async function* redrive(url, request, signal) {
  /** @type {Tally} */
  const tally = {
    total: 0,
    seen: 0,
    ids: [],
    moved: 0,
    targets: new Map(),
    skipped: new Map(),
    done: false,
  };
  for (let cursor, start = 0; !tally.done; start += IDS_PER_REQUEST) {
    const ids = request.ids?.slice(start, start + IDS_PER_REQUEST);
    const page = await api.post(url, { ...request, ids, cursor }, { signal });
    if (start === 0) tally.total = request.ids?.length ?? page.size;
    for (const { id, result, to } of page.messages) {
      if (request.dry_run) tally.ids.push(id);
      const [counts, key] = result === "moved" ? [tally.targets, to] : [tally.skipped, result];
      counts.set(key, (counts.get(key) ?? 0) + 1);
      tally.moved += Number(result === "moved");
      tally.seen++;
    }
    cursor = page.next;
    tally.done = request.ids ? start + IDS_PER_REQUEST >= tally.total : !cursor;
    yield { ...tally };
  }
}

/** @param {string} url @param {Request} request @param {AbortSignal} signal */
async function dryRun(url, request, signal) {
  let requests = 0;
  for await (const tally of redrive(url, { ...request, dry_run: true }, signal)) {
    if (tally.done || ++requests === DRY_RUN_REQUESTS_MAX) return tally;
  }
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
  if (tally.seen === 0) return h("p", { className: "muted" }, "The queue has no messages.");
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

/** @param {{url: string, title: string, ids?: string[], onStart: (request: Request) => void, onClose: () => void}} props */
function Plan({ url, title, ids, onStart, onClose }) {
  const [typed, setTyped] = useState("");
  const [to, setTo] = useState("");
  useEffect(() => {
    const timer = setTimeout(() => setTo(typed), TYPING_PAUSE_MS);
    return () => clearTimeout(timer);
  }, [typed]);
  const request = { ids, to: to || undefined };
  const plan = usePoll((signal) => dryRun(url, request, signal), [to], { everyMs: 0 });
  const tally = plan.data;
  const count =
    tally && (tally.done ? plural(tally.moved, "message") : `all, now ${formatCount(tally.total)}`);
  function onSubmit() {
    // Messages that arrived after the count was shown stay where they are.
    onStart(tally?.done ? { ...request, ids: tally.ids } : request);
    return false;
  }
  return h(
    FormDialog,
    {
      title,
      description: "Each message goes to the end of its target, and its delivery count restarts.",
      submit: count ? `Redrive ${count}` : "Redrive",
      disabled: !tally || typed !== to || (tally.done && tally.moved === 0),
      onSubmit,
      onClose,
    },
    h(Field, {
      name: "to",
      label: "Target queue",
      placeholder: "The source of each message",
      onChange: setTyped,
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
          `This dry run covers the oldest ${formatCount(tally.seen)} of ${formatCount(tally.total)}.`,
        ),
    ),
  );
}

/** Closing the dialog stops the redrive after the request in flight. @param {{url: string, title: string, request: Request, onClose: () => void}} props */
function Run({ url, title, request, onClose }) {
  const [tally, setTally] = useState(/** @type {Tally | undefined} */ (undefined));
  const [end, setEnd] = useState(/** @type {{error?: unknown} | undefined} */ (undefined));
  const [control] = useState({ stopped: false });
  const stop = () => {
    control.stopped = true;
  };
  useEffect(() => {
    async function run() {
      for await (const progress of redrive(url, request)) {
        setTally(progress);
        if (control.stopped) break;
      }
    }
    run()
      .then(
        () => setEnd({}),
        (error) => setEnd({ error }),
      )
      .finally(refresh);
    return stop;
  }, []);

  const moved = plural(tally?.moved ?? 0, "message");
  function status() {
    if (!end)
      return h(
        "p",
        null,
        `Moving messages: ${formatCount(tally?.seen ?? 0)} of ${formatCount(tally?.total)}. Keep this dialog open.`,
      );
    if (end.error) {
      return h(
        Notice,
        { tone: "bad", title: `Failed after moving at least ${moved}` },
        errorMessage(end.error),
        " Each message is in exactly one queue, so it is safe to redrive again.",
      );
    }
    if (!tally?.done)
      return h(
        Notice,
        { tone: "warn", title: `Stopped after moving ${moved}` },
        "Redrive again to move the rest.",
      );
    return h(Notice, { tone: tally.skipped.size > 0 ? "warn" : "ok", title: `Moved ${moved}` });
  }
  return h(
    Dialog,
    { title, onClose, actions: !end && h(Button, { icon: "stop", onClick: stop }, "Stop") },
    h("div", { role: "status" }, status()),
    !end &&
      h(Meter, {
        label: "Progress",
        value: tally?.seen ?? 0,
        max: tally?.total ?? 0,
        tone: "info",
      }),
    tally && h(Summary, { tally }),
  );
}

/** @param {{url: string, title: string, ids?: string[], onClose: () => void}} props */
function Redrive({ ids, ...dialog }) {
  const [request, onStart] = useState(/** @type {Request | undefined} */ (undefined));
  return request ? h(Run, { ...dialog, request }) : h(Plan, { ...dialog, ids, onStart });
}

/** Redrives the messages `ids` of a queue, or all. @param {string} project @param {string} name @param {string[]} [ids] */
export function openRedrive(project, name, ids) {
  const url = `${queuePath(project, name)}/redrive`;
  openDialog((onClose) => h(Redrive, { url, title: `Redrive from ${name}`, ids, onClose }));
}
