// A search of a project as a queue of steps. A step appends its continuation, so queues take turns,
// and a large one does not delay the matches of the others.

import { ApiError, api, href, path } from "../../kit.js";

/**
 * @typedef {{rows?: any[], examined?: number, more?: Step[]}} Outcome
 * @typedef {(signal: AbortSignal, wanted: number) => Promise<Outcome>} Step
 * @typedef {{kind: string, name: string, to: string, place?: string, state?: string}} Named
 */

const LIST_SIZE = 100;
/** Matches that one queue adds before the next has its turn. */
const TURN_SIZE = 10;
/** Text that may be a message id of any protocol. The server decides. */
const MESSAGE_ID = /^(\d{1,20}|\d{8}-0000-4000-8000-\d{12})$/;
const NATIVE_ID_LENGTH = 19;

/**
 * Runs the first step, as a page of `useScan`. `steps` is unchanged, so a failure can be retried.
 * @param {Step[]} steps @param {AbortSignal} signal @param {number} wanted
 */
export async function advance([step, ...rest], signal, wanted) {
  const { rows = [], examined, more = [] } = await step(signal, wanted);
  const next = [...rest, ...more];
  return { rows, examined, next: next.length > 0 ? next : undefined };
}

/**
 * Undefined if the text is no such id, or names nothing that the token may read.
 * @param {string} url @param {AbortSignal} signal
 */
const lookUp = (url, signal) =>
  api.get(url, {}, { signal }).catch((error) => {
    if (![400, 403, 404].includes(error.status)) throw error;
  });

/**
 * @param {string} project
 * @param {"queues" | "codes" | "schedules"} list
 * @param {(entries: any[]) => Outcome} visit Gets each page.
 * @returns {Step}
 */
function listing(project, list, visit, previous = "") {
  return async (signal) => {
    const query = { previous, per_page: LIST_SIZE, counts: list === "queues" };
    const page = await api.get(path`/v1/projects/${project}/${list}`, query, { signal });
    const next = list === "queues" ? page.queues[LIST_SIZE - 1]?.name : page.next;
    const { more = [], ...outcome } = visit(page[list]);
    return { ...outcome, more: next ? [...more, listing(project, list, visit, next)] : more };
  };
}

/**
 * @param {string} project
 * @param {{name: string, worker_code?: string}} queue
 * @param {string} id
 * @returns {Step}
 */
function messageById(project, { name, worker_code }, id) {
  return async (signal) => {
    const url = path`/v1/projects/${project}/queues/${name}/messages/${id}`;
    let found = await lookUp(url, signal);
    if (!found && worker_code) {
      // A worker's tasks outlive their message.
      /** @type {{kind: string, requested?: boolean}[]} */
      const steps = (await lookUp(`${url}/lineage`, signal))?.steps ?? [];
      if (steps.some((step) => step.kind === "task")) found = steps.find((step) => step.requested);
    }
    if (!found || (found.name ?? name) !== name) return {};
    // Any small number is also a job id, and must not pass for a match in a body.
    const kind = id.length < NATIVE_ID_LENGTH ? "Message with this beanstalkd job id" : "Message";
    const to = href(project, "queues", [name, "messages", found.id]);
    const state = found.blocked ? "blocked" : found.state;
    return { rows: [{ kind, name: found.id, to, place: name, state }] };
  };
}

/** Its rows are `Named`. @param {string} project @param {string} text @returns {Step[]} */
export function idsAndNames(project, text) {
  /** @param {{name?: string, id?: string}} entry */
  const matches = ({ name = "", id }) =>
    id === text || name.toLowerCase().includes(text.toLowerCase());
  /** @param {string} kind @param {string} page @param {any[]} entries */
  const named = (kind, page, entries) => ({
    examined: entries.length,
    rows: entries.filter(matches).map(({ id, name, state }) => {
      const to = href(project, page, [page === "schedules" ? id : name]);
      return { kind, name: name || id, to, state };
    }),
  });
  return [
    async (signal) => {
      const task = await lookUp(path`/v1/projects/${project}/tasks/${text}`, signal);
      if (!task?.id) return {};
      const to = href(project, "tasks", [task.id]);
      return { rows: [{ kind: "Task", name: task.id, to, place: task.code, state: task.state }] };
    },
    async (signal) => {
      const task = (await lookUp(path`/v1/projects/${project}/references/${text}`, signal))?.task;
      if (!task) return {};
      const to = href(project, "tasks", [task.id]);
      return { rows: [{ kind: "Reference", name: text, to, place: task.code, state: task.state }] };
    },
    async (signal) => {
      const group = await lookUp(path`/v1/projects/${project}/task-groups/${text}`, signal);
      if (!group) return {};
      const to = href(project, "tasks", ["groups", group.name]);
      return { rows: [{ kind: "Task group", name: group.name, to, state: group.state }] };
    },
    listing(project, "queues", (queues) => ({
      ...named("Queue", "queues", queues),
      more: queues
        .filter((queue) => MESSAGE_ID.test(text) && (mayHoldMessages(queue) || queue.worker_code))
        .map((queue) => messageById(project, queue, text)),
    })),
    listing(project, "codes", (codes) => named("Function", "code", codes)),
    listing(project, "schedules", (schedules) => named("Schedule", "schedules", schedules)),
  ];
}

/** A push queue's size leaves out the failed messages that it keeps. @param {any} queue */
function mayHoldMessages(queue) {
  return queue.size > 0 || queue.type === "unicast" || queue.type === "multicast";
}

/** Its rows are messages with their `queue`. @param {string} project @param {string} text */
export function messages(project, text) {
  /** @param {string} queue @returns {Step} */
  const scan =
    (queue, previous = "") =>
    async (signal, wanted) => {
      const query = { text, previous, per_page: Math.min(wanted, TURN_SIZE) };
      try {
        /** @type {{messages: object[], examined: number, next?: string}} */
        const page = await api.get(path`/v1/projects/${project}/queues/${queue}/search`, query, {
          signal,
        });
        const rows = page.messages.map((message) => ({ ...message, queue }));
        return { rows, examined: page.examined, more: page.next ? [scan(queue, page.next)] : [] };
      } catch (error) {
        if (error instanceof ApiError && error.code === "QueueMissing") return {};
        throw error;
      }
    };
  return [
    listing(project, "queues", (queues) => ({
      more: queues.filter(mayHoldMessages).map((queue) => scan(queue.name)),
    })),
  ];
}

/** @param {string} project @param {string} search @returns {Step[]} */
export function tasks(project, search, previous = "") {
  return [
    async (signal, wanted) => {
      const query = { search, previous, per_page: wanted };
      const page = await api.get(path`/v1/projects/${project}/tasks`, query, { signal });
      const more = page.next ? tasks(project, search, page.next) : [];
      return { rows: page.tasks, examined: page.examined, more };
    },
  ];
}
