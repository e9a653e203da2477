// The body of an outbox's row, as docs/reference/outbox.md specifies it.
// Invariant: whatever a row contains, `decodeRow` returns only submits of tasks and groups, because
// its sender may have more rights than its writer.

const { batchKey } = require("../batches.js");
const { stringify } = require("../json.js");
const { HEADER, NAME, OBJECT } = require("../options.js");
const { parseJson } = require("../runtime/bodies.cjs");
const { OUTBOX_FIELDS } = require("../task-options.js");

/** @import * as api from "../api.js" */
/** @import { Request } from "../client.js" */
/** @typedef {Record<string, any>} Json */
/** @typedef {{ request: Request<unknown>, trace: { traceparent?: string, tracestate?: string } }} Traced */

const VERSION = 3;
const VERSIONS = [1, 2, VERSION];
const KEY_PREFIX = "bessemer-outbox:";
const TASK_FIELDS = ["code", "payload", ...OUTBOX_FIELDS];
const MEMBER_FIELDS = [...TASK_FIELDS, "name"];
const GROUP_FIELDS = [
  ...["name", "tasks", "seal", "callback_on_success"],
  ...["then", "then_payload", "then_inherited_key", "then_accept_unknown"],
];

let lastWrittenAtUs = 0;

/** The time for a new row. It increases strictly, so that `replace` keeps the later arguments. */
function writtenAtUs() {
  lastWrittenAtUs = Math.max(Date.now() * 1000, lastWrittenAtUs + 1);
  return lastWrittenAtUs;
}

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

/**
 * @param {Traced[]} requests
 * @param {{ writer?: string, key?: string, callerKey?: string }} origin The id and the key of the
 *   task that writes the row, and the application's idempotency key.
 */
function encodeRow(requests, { writer, key, callerKey }) {
  const written_at_us = writtenAtUs();
  const stored = requests.map(({ request: { path, body }, trace }, index) => ({
    path: escapeReserved(path.slice(1)),
    body: {
      ...(key ? withInheritedKey(Object(body), key) : body),
      outbox: { written_at_us, writer, caller_key: callerKey && batchKey(callerKey, index).trim() },
    },
    trace: trace.traceparent ? trace : undefined,
  }));
  return { body: stringify({ requests: stored }), version: VERSION };
}

/** Returns a copy without absent values. @type {(what: string, value: any, allowed: string[]) => Json} */
function only(what, value, allowed) {
  if (!OBJECT[1](value) || Array.isArray(value)) throw new Error(`${what} is not an object`);
  const fields = Object.entries(value).filter(([, one]) => one !== null);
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
 * @param {Json} stored Its body is without `outbox`.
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
    const { task = {} } = only("a group's callback", group.then ?? {}, ["code", "pool", "task"]);
    only("a group's callback", task, TASK_FIELDS);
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
function decodeRow({ id, version, body }) {
  if (!/^[0-9a-f]{32}$/.test(id)) throw new Error("its id is not 32 hexadecimal digits");
  const { requests } = only("the body", parseJson(body), ["requests"]);
  if (!Array.isArray(requests) || requests.length === 0) throw new Error("it has no requests");
  return requests.map((one, index) => {
    const stored = only("a request", one, ["path", "body", "trace"]);
    let outbox;
    if (version === VERSION) {
      ({ outbox, ...stored.body } = Object(stored.body));
      only("outbox", outbox, ["written_at_us", "writer", "caller_key"]);
    }
    const { path, body } = checkRequest(stored, index > 0 ? requests[0] : undefined);
    if (outbox) body.outbox = outbox;
    const trace = only("a trace", stored.trace ?? {}, ["traceparent", "tracestate"]);
    if (!Object.values(trace).every(HEADER[1])) throw new Error("a trace is not printable ASCII");
    const idempotencyKey = KEY_PREFIX + (requests.length > 1 ? `${id}:${index}` : id);
    return { request: { method: "POST", path: `/${path}`, body }, trace, idempotencyKey };
  });
}

/**
 * The tasks to send. Without `outbox`, which versions 1 and 2 lack, the cluster does not know the
 * row's age, so the sender subtracts it from delays and expiries.
 * @type {(body: Json, row: api.OutboxRow) => Json[]}
 */
function agedTasks({ tasks, outbox }, { createdMs }) {
  if (outbox) return tasks;
  const ageMs = Math.max(0, Date.now() - createdMs);
  return tasks.map((/** @type {Json} */ task) => ({
    ...task,
    ...(task.delay_ms > 0 && { delay_ms: Math.max(0, task.delay_ms - ageMs) }),
    ...(task.expires_ms >= 0 && { expires_ms: task.expires_ms - ageMs }),
  }));
}

module.exports = { KEY_PREFIX, VERSIONS, agedTasks, decodeRow, encodeRow, writtenAtUs };
