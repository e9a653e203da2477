// Lets the tasks of a request wait for functions that no worker has registered yet.

/** @import { Request } from "./client.js" */
/** @typedef {(name: string) => boolean} Accepts */

/**
 * The functions that this program defines. Their names cannot be misspelled, so their tasks wait.
 * @type {Set<string>}
 */
const imported = new Set();

/**
 * The tasks that a request submits, or adds to a group.
 * @type {(request: Request<unknown>) => Record<string, any>[]}
 */
const tasksOf = ({ path, body }) =>
  (/^\/task(s|-groups)/.test(path) && body && Reflect.get(body, "tasks")) || [];

/**
 * Returns the request itself if that changes none of its tasks.
 * @type {<T>(request: Request<T>, accepts: Accepts) => Request<T>}
 */
function withAcceptUnknown(request, accepts) {
  const [, invoked] = /^\/codes\/([^/]+)\/invoke$/.exec(request.path) ?? [];
  if (invoked && accepts(decodeURIComponent(invoked))) {
    return { ...request, query: { ...request.query, accept_unknown: true } };
  }
  /** @param {Record<string, any>} task */
  const changes = (task) => !task.accept_unknown && accepts(task.code);
  /** @param {Record<string, any>} task */
  const waiting = (task) => (changes(task) ? { ...task, accept_unknown: true } : task);
  const body = Object(request.body);
  // The SDK creates or updates one schedule at a time.
  const schedule = request.path.startsWith("/schedules") && (body.schedules?.[0] ?? body);
  if (schedule?.task && changes(schedule.task)) {
    const changed = { ...schedule, task: waiting(schedule.task) };
    return { ...request, body: body.schedules ? { schedules: [changed] } : changed };
  }
  if (!tasksOf(request).some(changes)) return request;
  return { ...request, body: { ...body, tasks: tasksOf(request).map(waiting) } };
}

/**
 * The same request, first with tasks that wait, and then also with a callback that does.
 * @type {<T>(request: Request<T>, accepts: Accepts) => Request<T>[]}
 */
function waitingForms(request, accepts) {
  const waiting = withAcceptUnknown(request, accepts);
  const forms = waiting === request ? [] : [waiting];
  const callback = request.path === "/task-groups" && Object(request.body).then;
  if (callback && accepts(callback.code)) {
    forms.push({ ...waiting, body: { ...waiting.body, then_accept_unknown: true } });
  }
  return forms;
}

module.exports = { imported, tasksOf, waitingForms };
