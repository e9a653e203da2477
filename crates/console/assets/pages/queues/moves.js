// Move tasks: the redrives that the cluster runs in the background, with their progress.

import {
  act,
  api,
  Badge,
  Button,
  Card,
  formatCount,
  h,
  Meter,
  plural,
  refresh,
  Table,
  Text,
  Time,
  useEffect,
  useGet,
  useSession,
  useState,
} from "../../kit.js";
import { NameLink, queuePath } from "./model.js";

const RUNNING_POLL_MS = 1000;
const SHOWN_MAX = 3;
const SHOWN_MS = 24 * 3_600_000;

/** Why messages stay, and the remedy. @type {Record<string, string | undefined>} */
export const SKIPPED = {
  missing: "no longer in the queue",
  reserved: "reserved by a consumer, or behind an older FIFO message. Try again later",
  no_source: "no recorded source. Choose a target queue",
  target_missing: "the target queue does not exist. Create it, or choose another",
  subscribers_missing:
    "the failed subscribers were removed. Add one under its old name, or choose a target queue",
  forbidden: "your token may not post to the source queue",
};

/**
 * @typedef {{id: string, state: string, source?: string, to?: string, rate_per_s?: number,
 *   started_at_ms: number, total: number, examined: number, moved: number, strict: boolean,
 *   skipped: {reason: string, count: number}[], failure?: string}} Move
 */

/** @param {string} project @param {string} name */
export const movesPath = (project, name) => `${queuePath(project, name)}/moves`;

/** What a task did not move, and why. @param {Move} move */
function problems({ skipped, failure, strict, state, total, moved }) {
  const lines = skipped.map(
    ({ reason, count }) => `${formatCount(count)} skipped: ${SKIPPED[reason] ?? reason}.`,
  );
  if (failure) lines.push(`Stopped at a message: ${SKIPPED[failure] ?? failure}.`);
  if (strict && state === "completed" && moved < total)
    lines.push(`${formatCount(total - moved)} skipped: reserved, buried or gone.`);
  return lines;
}

/** @param {Move} move */
function badge(move) {
  if (move.state === "running") return h(Badge, { tone: "info" }, "Running");
  if (move.state === "failed") return h(Badge, { tone: "bad" }, "Failed");
  if (move.state === "cancelled") return h(Badge, null, "Cancelled");
  return h(Badge, { tone: problems(move).length > 0 ? "warn" : "ok" }, "Completed");
}

/** @param {Move} move */
function progress(move) {
  const { state, moved, examined, total } = move;
  return h(
    "div",
    { className: "queues-progress" },
    `Moved ${plural(moved, "message")}`,
    state === "running" &&
      h(Meter, { label: "Progress", value: examined, max: total, tone: "info" }),
    state !== "completed" &&
      h(
        "div",
        { className: "muted small" },
        `Examined ${formatCount(examined)} of ${formatCount(total)}`,
      ),
    problems(move).map((line) => h("div", { key: line, className: "small text-warn" }, line)),
  );
}

/**
 * The newest tasks of the queue `name`. With `source`, those that concern it, and a running one of
 * another source, because that prevents a new one.
 * @param {{project: string, name: string, source?: string}} props
 */
export function Moves({ project, name, source }) {
  const cancels = useSession().can("member", "consume", name);
  const [wasRunning, setWasRunning] = useState(false);
  const url = movesPath(project, name);
  /** @type {Move[]} */
  const moves = useGet(url, {}, wasRunning ? { everyMs: RUNNING_POLL_MS } : {}).data?.moves ?? [];
  const running = moves[0]?.state === "running";
  useEffect(() => {
    if (wasRunning && !running) refresh();
    setWasRunning(running);
  }, [running]);
  const rows = moves.filter(
    (one) =>
      one.state === "running" ||
      (Date.now() - one.started_at_ms < SHOWN_MS && (!source || (one.source ?? source) === source)),
  );
  if (rows.length === 0) return null;
  /** @param {Move} move */
  const cancel = ({ id, state }) => {
    const onClick = () =>
      act(() => api.post(`${url}/${id}/cancel`, {}, { key: true }), "Redrive cancelled");
    return (
      state === "running" &&
      cancels &&
      h(Button, { small: true, icon: "stop", onClick }, "Cancel redrive")
    );
  };
  /** @type {import("../../kit.js").Column[]} */
  const columns = [
    { label: "State", cell: badge },
    { label: "Progress", wide: true, cell: progress },
    { label: "Source", cell: (move) => (move.source ? h(Text, { value: move.source }) : "All") },
    { label: "Target", cell: ({ to }) => (to ? h(NameLink, { project, name: to }) : "The source") },
    { label: "Rate", cell: (move) => (move.rate_per_s ? `${move.rate_per_s}/s` : "No limit") },
    { label: "Started", cell: (move) => h(Time, { ms: move.started_at_ms }) },
    { label: "Actions", actions: true, cell: cancel },
  ];
  return h(
    Card,
    {
      title: "Recent redrives",
      description: running ? "A redrive continues if you leave this page." : undefined,
      flush: true,
    },
    h(Table, {
      label: "Redrives",
      rows: rows.slice(0, SHOWN_MAX),
      rowKey: (move) => move.id,
      columns,
    }),
  );
}
