// Lists and deletes the jobs that match a filter.

const { CLIENT, pause, send } = require("./client.js");
const operations = require("./operations.js");
const { DURATION, FLAG, NAME, between, check, expect, oneOf } = require("./options.js");
const { Schedule, allSchedules, isLive } = require("./schedule.js");

/** @import * as api from "./api.js" */
/** @import { Kind } from "./options.js" */
/** @typedef {api.schemas.ListTasksQuery} Query */

const PAGE_TASKS_MAX = 100;
const BULK_TASKS_MAX = 1000;
const WAIT_MS_DEFAULT = 30_000;
const REPEAT_MS_MIN = 50;
const REPEAT_MS_MAX = 1000;
/** @type {NonNullable<Query["state"]>} */
const UNFINISHED = ["delayed", "waiting", "preparing", "running"];
/** @type {Record<keyof api.TaskFilter, Kind>} */
const FILTERS = {
  function: [
    "a task function or its name",
    (value) => NAME[1](value) || (typeof value?.prepare === "function" && NAME[1](value.name)),
  ],
  key: NAME,
  label: NAME,
};
const STATE = oneOf([...UNFINISHED, "suspended", "complete", "error", "timed_out", "cancelled"]);
const LIST_FILTERS = {
  ...FILTERS,
  state: STATE,
  limit: between(1, 2 ** 32 - 1),
  after: NAME,
  children: FLAG,
};

/**
 * @param {string} owner @param {api.TaskFilter} filter @param {Record<string, Kind>} kinds
 * @returns {Query}
 */
function queryOf(owner, filter, kinds) {
  check(owner, /** @type {Record<string, unknown>} */ (filter), kinds);
  // Ignoring an undefined filter would select more than was meant.
  for (const [name, kind] of Object.entries(FILTERS)) {
    if (name in filter) expect(`Option ${name} of ${owner}`, Reflect.get(filter, name), kind);
  }
  const { function: task, key, label } = filter;
  return { code: typeof task === "string" ? task : task?.name, key, label };
}

/** @param {Query} query @param {api.Client} [client] */
async function* pagesOf(query, client) {
  const paged = { per_page: PAGE_TASKS_MAX, ...query };
  do {
    const page = await send(client, operations.listTasks(paged));
    yield page.tasks;
    paged.previous = page.next;
  } while (paged.previous);
}

/** @param {api.ListFilter} filter @param {{ client?: api.Client }} options */
async function* listTasks(filter = {}, options = {}) {
  const { client } = check("listTasks", options, { client: CLIENT });
  const query = queryOf("listTasks", filter, LIST_FILTERS);
  const { state, limit = Infinity, after, children = true } = filter;
  const pages = pagesOf(
    {
      ...query,
      ...(state === "suspended" ? { suspended: true } : { state: state && [state] }),
      jobs: true,
      no_children: !children || undefined,
      previous: after,
      per_page: Math.min(limit, PAGE_TASKS_MAX),
    },
    client,
  );
  let left = limit;
  for await (const tasks of pages) {
    yield* tasks.slice(0, left);
    left -= tasks.length;
    if (left <= 0) return;
  }
}

/**
 * @param {string[]} ids @param {api.Deletion} outcome
 * @param {{ client?: api.Client, cancel?: boolean }} options
 */
async function deleteAll(ids, outcome, { client, cancel }) {
  for (let start = 0; start < ids.length; start += BULK_TASKS_MAX) {
    let tasks = ids.slice(start, start + BULK_TASKS_MAX);
    while (tasks.length > 0) {
      const request = operations.bulkDeleteTasks({ tasks, cancel: cancel || undefined });
      const done = await send(client, request);
      outcome.deleted += done.deleted;
      outcome.kept.push(...done.kept);
      tasks = done.remaining;
    }
  }
}

/**
 * Oldest first, so that a parent is cancelled before the end of a child can fail it.
 * @param {Query} query @param {api.Client} [client]
 */
async function unfinishedTasks(query, client) {
  const found = [];
  for await (const tasks of pagesOf({ ...query, state: UNFINISHED }, client)) {
    found.push(...tasks.map(({ id, original = id }) => ({ id, original })));
  }
  return found.sort((a, b) => (a.original < b.original ? -1 : 1)).map(({ id }) => id);
}

/**
 * Deletes the schedules with the query's key whose tasks match it.
 * @param {Query} query @param {{ client?: api.Client, cancel?: boolean }} options
 */
async function deleteSchedules({ key, code, label }, { client, cancel }) {
  const outcome = { deleted: 0, kept: /** @type {api.schemas.KeptTask[]} */ ([]) };
  for await (const one of key ? allSchedules(key, client) : []) {
    if ((code && one.task?.code !== code) || (label && one.task?.label !== label)) continue;
    if (isLive(one) && !cancel) {
      outcome.kept.push({ task: one.id, reason: "The schedule has not ended" });
    } else if (await Schedule.erase(one, client)) outcome.deleted += 1;
  }
  return outcome;
}

/** @type {typeof api.deleteTasks} */
async function deleteTasks(filter, options = {}) {
  const checked = check("deleteTasks", options, { client: CLIENT, cancel: FLAG, waitMs: DURATION });
  const { client, cancel, waitMs = cancel ? WAIT_MS_DEFAULT : 0 } = checked;
  const query = queryOf("deleteTasks", filter, FILTERS);
  if (!query.code && !query.key && !query.label) {
    throw new TypeError("deleteTasks needs a function, key or label.");
  }
  const deadline = performance.now() + waitMs;
  // They go first, so that they create no task after the list was read.
  const schedules = await deleteSchedules(query, checked);
  /** @type {api.Deletion} */
  const outcome = { deleted: 0, kept: [], schedules: schedules.deleted };
  for (let pauseMs = REPEAT_MS_MIN; ; pauseMs = Math.min(2 * pauseMs, REPEAT_MS_MAX)) {
    if (cancel) await deleteAll(await unfinishedTasks(query, client), outcome, checked);
    outcome.kept = [];
    // Unfinished tasks match too, so that they are reported. This list has children before their
    // parents, so a task that has started meanwhile is cancelled only in the next round.
    for await (const tasks of pagesOf(query, client)) {
      const ids = tasks.map(({ id }) => id);
      await deleteAll(ids, outcome, { client });
    }
    const leftMs = deadline - performance.now();
    if (outcome.kept.length === 0 || leftMs <= 0) {
      return { ...outcome, kept: [...outcome.kept, ...schedules.kept] };
    }
    await pause(Math.min(pauseMs, leftMs));
  }
}

module.exports = { deleteTasks, listTasks };
