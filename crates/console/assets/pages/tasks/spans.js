// Turns a run into a tree of time spans: its tries, their queueing and attempts, steps, waits and
// children. All times are in the cluster's log time.

import { formatDuration, href, plural } from "../../kit.js";
import { FAILED, STATES } from "./common.js";
import { callText } from "./names.js";
import { tryIndexes, withRetries } from "./run.js";

/**
 * @import { Attempt, Task, Times } from "./common.js"
 * @import { Lineage } from "./lineage.js"
 * @import { Member, Try } from "./run.js"
 * @import { Journal, Step } from "./steps.js"
 *
 * @typedef {object} Span
 * @property {string} key
 * @property {string} title
 * @property {string} color
 * @property {number} [from] Absent if its times are unknown.
 * @property {number} [to] Absent while it is in progress.
 * @property {number} [activeFrom] Until then it was queued or starting.
 * @property {boolean} [isEstimate]
 * @property {string} [note]
 * @property {string} [href]
 * @property {string} [version] Of an attempt's worker.
 * @property {string} [group] The task group whose members belong below it.
 * @property {string[]} [chain] The names of the first group and of all its retries.
 * @property {boolean} [isTitledByGroup]
 * @property {Span[]} [children]
 *
 * @typedef {{project: string, id: string, tries: Try[], lineage?: Lineage} & Journal} Run
 */

/** A shorter startup, or a shorter time in the queue after the first, gets no row of its own. */
const NOTABLE_MS = 100;
/** @type {Record<string, string | undefined>} */
const WAITS = { sleep: "Sleep", signal: "Signal", tasks: "Wait for tasks" };

/** @param {Span[]} spans */
const inOrder = (spans) => spans.sort((a, b) => (a.from ?? 0) - (b.from ?? 0));

/** @param {unknown[]} parts */
const joined = (...parts) => parts.filter(Boolean).join(" · ");

/** @param {string} state Of a task, a member or a group. */
function stateColor(state) {
  if (state === "failed" || FAILED.includes(state)) return "red";
  return state === "cancelled" ? "gray" : "blue";
}

/** @param {string} state */
const stateLabel = (state) => STATES[state]?.label ?? state.replace(/^./, (it) => it.toUpperCase());

/** Whether a span began during a try. @param {Try} one @param {Span} span */
const isIn = ({ task }, { from = 0 }) =>
  task.created_at_ms <= from && from <= (task.ended_at_ms ?? from);

/** @param {Try} one @param {string} name */
const spent = ({ explanation }, name) => explanation.parts.find((it) => it.part === name)?.ms ?? 0;

/**
 * When each step and wait began and ended, by name. A step ends when it is saved. If its task
 * reported no run time, it is assumed to have begun with the preceding event of its attempt.
 * @param {Try[]} tries @param {Step[]} steps
 */
export function stepTimes(tries, steps) {
  const starts = tries.flatMap(attemptSpans).map((it) => it.activeFrom ?? it.from ?? 0);
  const runEnd = tries.every(({ task }) => task.ended_at_ms)
    ? tries.at(-1)?.task.ended_at_ms
    : undefined;
  /** @type {Map<string, {from: number, to?: number, isEstimate?: boolean}>} */
  const times = new Map();
  let previous = 0;
  for (const { name, kind, created_at_ms: at, ended_at_ms: ended, deadline_ms, run_ms } of steps) {
    if (kind !== "step") {
      // A signal that came before its wait is not an event of the attempt.
      if (deadline_ms) previous = ended ?? at;
      times.set(name, { from: at, to: ended ?? (runEnd && Math.max(runEnd, at)) });
      continue;
    }
    const before = Math.max(previous, ...starts.filter((start) => start <= at));
    const from = run_ms === undefined ? Math.min(before || at, at) : at - run_ms;
    times.set(name, { from, to: at, isEstimate: run_ms === undefined });
    previous = at;
  }
  return times;
}

/** @param {string} project @param {Step} step @param {ReturnType<typeof stepTimes>} times @returns {Span} */
function stepSpan(project, { name, kind, state, group, deadline_ms }, times) {
  const span = { key: `step/${name}`, title: name, ...times.get(name) };
  if (kind === "step") return { ...span, color: "green" };
  const outcome = state === "timed_out" ? "timed out" : !deadline_ms && "sent before its wait";
  return {
    ...span,
    color: "violet",
    note: joined(WAITS[kind] ?? kind, outcome),
    group,
    href: group && href(project, "tasks", ["groups", group]),
  };
}

/** @param {Attempt} attempt @param {number | undefined} until @returns {Span} */
function startupSpan({ assigned_at_ms: from, cold_start, code_ms, create_ms }, until) {
  const note = joined(
    code_ms && `package ${formatDuration(code_ms)}`,
    create_ms && `sandbox ${formatDuration(create_ms)}`,
  );
  const title = cold_start ? "Cold start" : "Starting";
  return { key: `start/${from}`, title, note, color: "gray", from, to: until };
}

/** @param {Task} task @param {Attempt} attempt @returns {Span} */
function attemptSpan(task, attempt) {
  const { number, assigned_at_ms: from, ended_at_ms: to, lost, suspended, run_ms } = attempt;
  let started = attempt.started_at_ms ?? to;
  // A warm instance's startup is told apart from the run only once the attempt has ended.
  if (attempt.cold_start && started && to && run_ms) started = Math.max(started, to - run_ms);
  const isSlow = started === undefined || started - from >= NOTABLE_MS;
  const paused = attempt.throttled ? "Throttled" : "Suspended";
  const outcome = suspended ? paused : stateLabel(task.state);
  return {
    key: `${task.id}/attempt/${number}`,
    title: `Attempt ${number}`,
    note: lost ? joined("Lost", attempt.lost_reason) : outcome,
    color: lost ? "red" : stateColor(suspended ? "running" : task.state),
    version: attempt.version,
    from,
    to,
    activeFrom: started,
    children: isSlow ? [startupSpan(attempt, started)] : [],
  };
}

/**
 * The wait that a later retry has reopened after this time. Reopening moves a wait's start to the
 * creation of that retry.
 * @param {Run} run @param {Try} one @param {number} at
 */
function reopenedAfter({ tries, steps, runName }, one, at) {
  // The tries before a fresh retry had another journal.
  if (tries.indexOf(one) < tries.findIndex(({ task }) => runName?.includes(task.id))) return;
  return steps.find(
    ({ deadline_ms, created_at_ms: since }) =>
      deadline_ms && since >= at && tries.some(({ task }) => task.created_at_ms === since),
  );
}

/**
 * The suspensions of a try that `waits` do not account for, because a retry has reopened their wait,
 * or because it is in another journal. Only their total is known, so several are estimates.
 * @param {Run} run @param {Try} one @param {Span[]} waits @returns {Span[]}
 */
function suspensionSpans(run, one, waits) {
  const { id, attempts = [], wait, created_at_ms: created } = one.task;
  const end = created + one.explanation.total_ms;
  const hasDropped = attempts[0]?.number > 1;
  // The total also covers the attempts that are no longer listed.
  let unknownMs = waits
    .filter((it) => hasDropped && isIn(one, it) && (it.from ?? 0) < attempts[0].assigned_at_ms)
    .reduce((rest, { from = 0, to = from }) => rest - (to - from), spent(one, "suspended"));
  const gaps = attempts.flatMap(({ number, suspended, throttled, ended_at_ms: from }, index) => {
    if (!suspended || throttled || from === undefined) return [];
    const next = attempts[index + 1]?.assigned_at_ms;
    const until = next ?? end;
    const ends = waits
      .filter((it) => (it.from ?? 0) <= from)
      .map((it) => it.to ?? until)
      .filter((to) => to >= from && (next === undefined || to <= next));
    if (ends.length === 0) return [{ number, from, ms: until - from, open: !next && wait }];
    unknownMs -= Math.min(Math.max(...ends), until) - from;
    return [];
  });
  const gapsMs = gaps.reduce((sum, { ms }) => sum + ms, 0);
  if (unknownMs <= 0 || gapsMs <= 0) return [];
  return gaps.map(({ number, from, ms, open }) => {
    const known = open || reopenedAfter(run, one, from);
    return {
      key: `${id}/suspended/${number}`,
      title: known?.name ?? "Suspended",
      note: known && WAITS[known.kind],
      color: "violet",
      from,
      to: open ? undefined : from + Math.round(ms * Math.min(unknownMs / gapsMs, 1)),
      isEstimate: gaps.length > 1 || hasDropped,
    };
  });
}

/**
 * The times in which a try was delayed or queued.
 * @param {Try} one @param {Span[]} attempts @param {Span[]} waits @returns {Span[]}
 */
function queueSpans(one, attempts, waits) {
  const { id, state, wait, created_at_ms: created, ended_at_ms: ended } = one.task;
  const due = created + spent(one, "delay");
  /** @type {Span[]} */
  const spans = [];
  const isDelayed = state === "delayed" && attempts.length === 0;
  if (due > created || isDelayed) {
    const to = isDelayed ? undefined : due;
    spans.push({ key: `${id}/delay`, title: "Delayed", color: "gray", from: created, to });
  }
  /** @param {number} index Of the attempt that follows. @param {number | undefined} to */
  function addQueued(index, to) {
    const ends = waits.map((it) => it.to ?? 0).filter((end) => end <= (to ?? end));
    const from = index === 0 ? due : Math.max(attempts[index - 1].to ?? 0, ...ends);
    if (to !== undefined && to - from < (index === 0 ? 0 : NOTABLE_MS)) return;
    spans.push({ key: `${id}/queued/${index}`, title: "Queued", color: "amber", from, to });
  }
  attempts.forEach((attempt, index) => {
    if (!attempt.isEstimate) addQueued(index, attempt.from);
  });
  const isQueued = state === "waiting" || (state === "delayed" && !wait && !isDelayed);
  if (isQueued || (attempts.length === 0 && ended && ended > due))
    addQueued(attempts.length, ended);
  return spans;
}

/**
 * The attempts of a try, after one span for those that the cluster no longer lists.
 * @param {Try} one @returns {Span[]}
 */
function attemptSpans(one) {
  const { id, created_at_ms: created, attempts = [] } = one.task;
  const spans = attempts.map((attempt) => attemptSpan(one.task, attempt));
  const dropped = (attempts[0]?.number ?? 1) - 1;
  if (dropped === 0) return spans;
  const earlier = {
    key: `${id}/earlier`,
    title: plural(dropped, "earlier attempt"),
    color: "blue",
    from: created + spent(one, "delay"),
    to: attempts[0].assigned_at_ms,
    isEstimate: true,
    children: [],
  };
  return [earlier, ...spans];
}

/** @param {Times | undefined} times */
const childTimes = (times) =>
  times && {
    from: times.created_at_ms,
    to: times.ended_at_ms,
    activeFrom: times.started_at_ms ?? times.ended_at_ms ?? Number.POSITIVE_INFINITY,
  };

/** @param {string} project @param {string} parentKey @param {Member} member @returns {Span} */
export function memberSpan(project, parentKey, { task, code, state, times, arguments: args }) {
  return {
    key: `${parentKey}/${task}`,
    title: callText(code, args),
    href: href(project, "tasks", [task]),
    note: state === "complete" ? "" : stateLabel(state),
    color: stateColor(state),
    ...childTimes(times),
  };
}

/**
 * A task or group that a try started, with its retries and callback. Messages have no duration.
 * @param {string} project @param {Lineage["steps"]} entries @param {number} index
 * @returns {Span[]}
 */
function childSpans(project, entries, index) {
  const first = entries[index];
  if (!first.times) return [];
  const chain = withRetries(entries, index);
  if (first.kind === "task") {
    const { id = "", state, times } = entries[chain[chain.length - 1]];
    const role = first.link === "callback" ? "Callback" : "Child task";
    const span = {
      key: `task/${first.id}`,
      title: callText(first.name, first.arguments),
      href: href(project, "tasks", [id]),
      note: joined(role, stateLabel(state), chain.length > 1 && "retried"),
      color: stateColor(state),
    };
    return [{ ...span, ...childTimes(first.times), to: times?.ended_at_ms }];
  }
  return chain.flatMap((at) => {
    const { name, state, detail = "", times } = entries[at];
    const callback = entries.findIndex((it) => it.parent === at && it.link === "callback");
    /** @type {Span} */
    const span = {
      key: `group/${name}`,
      title: name,
      group: name,
      chain: chain.map((it) => entries[it].name),
      isTitledByGroup: true,
      href: href(project, "tasks", ["groups", name]),
      note: detail,
      color: /\bfailed\b/.test(detail) ? "red" : stateColor(state),
      from: times?.created_at_ms,
      to: times?.ended_at_ms,
    };
    return [span, ...(callback < 0 ? [] : childSpans(project, entries, callback))];
  });
}

/**
 * A reopened wait has only its latest times and group. This returns its part in an earlier try, if
 * that try waited for `group` from its start to its end.
 * @param {Try} one @param {Span} group @param {Span} wait @returns {Span | undefined}
 */
function earlierWait(one, group, wait) {
  const ended = one.task.ended_at_ms;
  if (!ended || ended > (wait.from ?? 0) || !isIn(one, group)) return undefined;
  if (group.to === undefined || group.to > ended) return undefined;
  const note = joined(WAITS.tasks, group.note);
  return { ...group, title: wait.title, note, color: wait.color, isTitledByGroup: false };
}

/**
 * What each try started, by its index, and the number of retries and children that the lineage
 * omits. A group that a wait is for shares the span of that wait. `earlier` has the spans among them
 * that are the earlier parts of reopened waits.
 * @param {Run} run @param {Span[]} waits
 */
function startedByTry({ project, tries, lineage }, waits) {
  const entries = lineage?.steps ?? [];
  const byGroup = new Map(waits.filter((it) => it.group).map((it) => [it.group, it]));
  const unlisted = new Set(byGroup.keys());
  /** @type {Span[][]} */
  const started = tries.map(() => []);
  /** @type {Span[]} */
  const earlier = [];
  let omitted = 0;
  for (const at of lineage ? tryIndexes(lineage) : []) {
    const starter = tries.findIndex(({ task }) => task.id === entries[at].id);
    const spans = entries.flatMap(({ parent, link }, index) =>
      parent === at && link === "started" ? childSpans(project, entries, index) : [],
    );
    for (const span of spans) {
      // The lineage lists all retries of a group under the try that started the first group.
      const during = span.group ? tries.findLastIndex((one) => isIn(one, span)) : -1;
      const index = Math.max(during, starter);
      const wait = span.chain?.map((name) => byGroup.get(name)).find(Boolean);
      const part = wait && index >= 0 && earlierWait(tries[index], span, wait);
      const isShared = unlisted.delete(span.group);
      if (wait && isShared) wait.note = joined(wait.note, span.note);
      if (part) earlier.push(part);
      if (part || !isShared) started[index]?.push(part || span);
    }
    omitted += entries[at].omitted ?? 0;
  }
  return { started, earlier, omitted: Math.max(omitted - unlisted.size, 0) };
}

/** @param {Run} run @param {number} index @param {Span[]} children @returns {Span} */
function trySpan({ project, id: shown, tries }, index, children) {
  const { id, state, wait, original, created_at_ms: from, ended_at_ms: to } = tries[index].task;
  const earlier = tries.slice(0, index).map(({ task }) => task);
  const isCounted = earlier.every((task, at) => task.again === tries[at + 1].task.id);
  const retry = isCounted && earlier[0]?.id === original ? `Retry ${index}` : "Retry";
  return {
    key: id,
    title: original ? retry : "First try",
    href: id === shown ? undefined : href(project, "tasks", [id]),
    note: joined(wait ? "Suspended" : stateLabel(state), id === shown && "this task"),
    color: stateColor(state),
    from,
    to,
    children,
  };
}

/** @param {Run} run */
export function runSpans(run) {
  const { project, tries, steps } = run;
  const times = stepTimes(tries, steps);
  const attempts = tries.map(attemptSpans);
  const allAttempts = attempts.flat();
  /** @type {Span[][]} The waits of each try, and the steps that belong to no listed attempt. */
  const loose = tries.map(() => []);
  /** @type {Span[]} */
  const waits = [];
  for (const step of steps) {
    const span = stepSpan(project, step, times);
    const at = step.created_at_ms;
    if (step.kind !== "step") waits.push(span);
    const owner = allAttempts.findLast(({ from = 0, to = at }) => from <= at && at <= to);
    if (owner && (step.kind === "step" || owner.isEstimate)) {
      owner.children?.push(span);
    } else {
      const index = tries.findLastIndex(({ task }) => task.created_at_ms <= at);
      loose[Math.max(index, 0)].push(span);
    }
  }
  for (const attempt of allAttempts) inOrder(attempt.children ?? []);
  const { started, earlier, omitted } = startedByTry(run, waits);
  const known = [...waits, ...earlier];
  const byTry = tries.map((one, index) => {
    const suspensions = suspensionSpans(run, one, known);
    return inOrder([
      ...queueSpans(one, attempts[index], [...known, ...suspensions]),
      ...attempts[index],
      ...loose[index],
      ...suspensions,
      ...started[index],
    ]);
  });
  const spans = tries.length === 1 ? byTry[0] : byTry.map((it, index) => trySpan(run, index, it));
  const limitedMs = tries.reduce((sum, one) => sum + spent(one, "limit"), 0);
  return { spans, omitted, limitedMs };
}

/** The cluster's time if a try is unfinished, because the browser's clock may differ. @param {Try[]} tries */
export function currentTime(tries) {
  const open = tries.findLast(({ task }) => !task.ended_at_ms);
  return open ? open.task.created_at_ms + open.explanation.total_ms : Date.now();
}
