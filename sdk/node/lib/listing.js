// Lists and deletes the jobs that match a filter.

const { CLIENT, pause, send } = require("./client.js");
const { findDefinition } = require("./definitions.js");
const operations = require("./operations.js");
const { DURATION, FLAG, NAME, check, expect, oneOf } = require("./options.js");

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

/**
 * One query for each name of the function, which a renamed one has several of.
 * @param {string} owner @param {api.TaskFilter} filter @param {Record<string, Kind>} kinds
 * @returns {Query[]}
 */
function queriesOf(owner, filter, kinds) {
  check(owner, /** @type {Record<string, unknown>} */ (filter), kinds);
  // Ignoring an undefined filter would select more than was meant.
  for (const [name, kind] of Object.entries(FILTERS)) {
    if (name in filter) expect(`Option ${name} of ${owner}`, Reflect.get(filter, name), kind);
  }
  const { function: task, key, label } = filter;
  const code = typeof task === "string" ? task : task?.name;
  const aliases = typeof task === "string" || !code ? [] : findDefinition(code)?.settings.aliases;
  return [...new Set([code, ...(aliases ?? [])])].map((one) => ({ code: one, key, label }));
}

/** @param {Query[]} queries @param {api.Client} [client] */
async function* pagesOf(queries, client) {
  for (const query of queries) {
    /** @type {string | undefined} */
    let previous;
    do {
      /** @type {api.schemas.ListTasksResponse} */
      const page = await send(
        client,
        operations.listTasks({ ...query, per_page: PAGE_TASKS_MAX, previous }),
      );
      yield page.tasks;
      previous = page.next;
    } while (previous);
  }
}

/** @param {api.ListFilter} filter @param {{ client?: api.Client }} options */
async function* listTasks(filter = {}, options = {}) {
  const { client } = check("listTasks", options, { client: CLIENT });
  const queries = queriesOf("listTasks", filter, { ...FILTERS, state: STATE });
  const { state } = filter;
  const states = state === "suspended" ? { suspended: true } : { state: state && [state] };
  const selected = queries.map((query) => ({ ...query, ...states, jobs: true }));
  for await (const tasks of pagesOf(selected, client)) yield* tasks;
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
 * @param {Query[]} queries @param {api.Client} [client]
 */
async function unfinishedTasks(queries, client) {
  const found = [];
  const selected = queries.map((query) => ({ ...query, state: UNFINISHED }));
  for await (const tasks of pagesOf(selected, client)) {
    found.push(...tasks.map(({ id, original = id }) => ({ id, original })));
  }
  return found.sort((a, b) => (a.original < b.original ? -1 : 1)).map(({ id }) => id);
}

/** @param {api.TaskFilter} filter @param {api.DeleteOptions} options */
async function deleteTasks(filter, options = {}) {
  const checked = check("deleteTasks", options, { client: CLIENT, cancel: FLAG, waitMs: DURATION });
  const { client, cancel, waitMs = cancel ? WAIT_MS_DEFAULT : 0 } = checked;
  const queries = queriesOf("deleteTasks", filter, FILTERS);
  if (!filter.function && !filter.key && !filter.label) {
    throw new TypeError("deleteTasks needs a function, key or label.");
  }
  const deadline = performance.now() + waitMs;
  /** @type {api.Deletion} */
  const outcome = { deleted: 0, kept: [] };
  for (let pauseMs = REPEAT_MS_MIN; ; pauseMs = Math.min(2 * pauseMs, REPEAT_MS_MAX)) {
    if (cancel) await deleteAll(await unfinishedTasks(queries, client), outcome, checked);
    outcome.kept = [];
    // Unfinished tasks match too, so that they are reported. They are listed newest first, so one
    // that has started meanwhile is cancelled in the next round.
    for await (const tasks of pagesOf(queries, client)) {
      const ids = tasks.map(({ id }) => id);
      await deleteAll(ids, outcome, { client });
    }
    const leftMs = deadline - performance.now();
    if (outcome.kept.length === 0 || leftMs <= 0) return outcome;
    await pause(Math.min(pauseMs, leftMs));
  }
}

module.exports = { deleteTasks, listTasks };
