// The body of an outbox's row, as docs/reference/outbox.md specifies it.
// Invariant: whatever a row contains, `decodeRow` returns only submits of tasks and groups, because
// its sender may have more rights than its writer.

const { stringify } = require("../json.js");
const { HEADER, NAME, OBJECT } = require("../options.js");
const { parseJson } = require("../runtime/bodies.cjs");
const { tasksOf } = require("../unregistered.js");

/** @import * as api from "../api.js" */
/** @import { Request } from "../client.js" */
/** @typedef {Record<string, any>} Json */
/** @typedef {{ request: Request<unknown>, trace: { traceparent?: string, tracestate?: string } }} Traced */

const VERSIONS = [1, 2];
/** A row with one of these or an inherited key has version 2. */
const VERSION_2_FIELDS = ["early_id", "supersede", "cost", "limit_costs", "checked_arguments"];
const KEY_PREFIX = "bessemer-outbox:";
const COMMON_FIELDS = [
  ...["code", "payload", "priority", "timeout_ms", "delay_ms", "pool", "label", "key"],
  ...["traceparent", "tracestate", "accept_unknown", "inherited_key"],
  ...["cost", "limit_costs", "checked_arguments"],
];
const TASK_FIELDS = [
  ...COMMON_FIELDS,
  ...["expires_ms", "unique", "supersede", "once", "reference", "early_id"],
];
const MEMBER_FIELDS = [...COMMON_FIELDS, "name"];
const GROUP_FIELDS = [
  ...["name", "tasks", "seal"],
  ...["then", "then_payload", "then_inherited_key", "callback_on_success"],
];

/** Python compares a path as text, and escapes more than `encodeURIComponent`. @param {string} path */
const escapeReserved = (path) =>
  path.replace(/[!'()*]/g, (char) => `%${char.charCodeAt(0).toString(16).toUpperCase()}`);

/** @type {(body: Json, key: string) => Json} */
const withInheritedKey = (body, key) => ({
  ...body,
  tasks: body.tasks.map((/** @type {Json} */ task) =>
    task.key ? task : { ...task, inherited_key: key },
  ),
  then_inherited_key: body.then && key,
});

/** @param {Traced[]} requests @param {string} [key] */
const encodeBody = (requests, key) =>
  stringify({
    requests: requests.map(({ request: { path, body }, trace }) => ({
      path: escapeReserved(path.slice(1)),
      body: key ? withInheritedKey(Object(body), key) : body,
      trace: trace.traceparent ? trace : undefined,
    })),
  });

/** @param {Traced[]} requests @param {string} [key] That of the task that writes the row. */
function encodeRow(requests, key) {
  const body = encodeBody(requests, key);
  const hasNewField = requests
    .flatMap(({ request }) => tasksOf(request))
    .some((task) => VERSION_2_FIELDS.some((field) => task[field] !== undefined));
  return { body, version: hasNewField || (key && body !== encodeBody(requests)) ? 2 : 1 };
}

/** Returns a copy without absent values. @type {(what: string, value: any, allowed: string[]) => Json} */
function only(what, value, allowed) {
  if (!OBJECT[1](value) || Array.isArray(value)) throw new Error(`${what} is not an object`);
  const fields = Object.entries(value).filter(
    ([name, one]) => one !== null && !(name === "replace" && one === false),
  );
  const [other] = fields.find(([name]) => !allowed.includes(name)) ?? [];
  if (other !== undefined) throw new Error(`${what} cannot have the field ${other}`);
  return Object.fromEntries(fields);
}

/** @type {(body: Json, allowed: string[]) => Json} */
function withTasks({ tasks = [], ...rest }, allowed) {
  if (!Array.isArray(tasks)) throw new Error("tasks is not an array");
  return { ...rest, tasks: tasks.map((task) => only("a task", task, allowed)) };
}

/**
 * @param {Json} stored
 * @param {Json} [first] The row's first request, unless this is it.
 * @returns {{ path: string, body: Json }}
 */
function checkRequest({ path, body }, first) {
  if (path === "tasks") {
    const checked = withTasks(only("a submit", body, ["tasks"]), TASK_FIELDS);
    if (checked.tasks.length === 0) throw new Error("a submit has no tasks");
    return { path, body: checked };
  }
  if (path === "task-groups" && !first) {
    const group = withTasks(only("a group", body, GROUP_FIELDS), MEMBER_FIELDS);
    if ("then" in group) only("a group's callback", group.then, ["code", "pool"]);
    return { path, body: group };
  }
  const name = first?.path === "task-groups" && first.body.name;
  const [, segment] = /^task-groups\/([^/]+)\/members$/.exec(NAME[1](path) ? path : "") ?? [];
  if (!segment || decodeURIComponent(segment) !== name) {
    throw new Error(`the path ${JSON.stringify(path)} is not allowed`);
  }
  return {
    path: `task-groups/${encodeURIComponent(name)}/members`,
    body: withTasks(only("a group's request", body, ["tasks", "seal"]), MEMBER_FIELDS),
  };
}

/**
 * Throws if the row breaks a rule of the format.
 * @param {api.OutboxRow} row
 * @returns {(Traced & { request: { body: Json }, idempotencyKey: string })[]}
 */
function decodeRow({ id, body }) {
  if (!/^[0-9a-f]{32}$/.test(id)) throw new Error("its id is not 32 hexadecimal digits");
  const { requests } = only("the body", parseJson(body), ["requests"]);
  if (!Array.isArray(requests) || requests.length === 0) throw new Error("it has no requests");
  return requests.map((one, index) => {
    const stored = only("a request", one, ["path", "body", "trace"]);
    const { path, body } = checkRequest(stored, index > 0 ? requests[0] : undefined);
    const trace = only("a trace", stored.trace ?? {}, ["traceparent", "tracestate"]);
    if (!Object.values(trace).every(HEADER[1])) throw new Error("a trace is not printable ASCII");
    const idempotencyKey = KEY_PREFIX + (requests.length > 1 ? `${id}:${index}` : id);
    return { request: { method: "POST", path: `/${path}`, body }, trace, idempotencyKey };
  });
}

/** Delays and expiries count from the submit. @type {(task: Json, ageMs: number) => Json} */
function aged(task, ageMs) {
  const { delay_ms, expires_ms } = task;
  return {
    ...task,
    ...(delay_ms > 0 && { delay_ms: Math.max(0, delay_ms - ageMs) }),
    ...(expires_ms >= 0 && { expires_ms: expires_ms - ageMs }),
  };
}

module.exports = { VERSIONS, aged, decodeRow, encodeRow };
