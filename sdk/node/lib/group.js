// Submits task groups.
// Invariant: a repeated submit, also by another run of the same task, creates only what is missing.

const { createHash, randomUUID } = require("node:crypto");
const { split } = require("./batches.js");
const { CLIENT, send } = require("./client.js");
const { requestingAttempt } = require("./context.js");
const { GroupHandle, submission } = require("./handles.js");
const { attemptTrace, placeholderParent } = require("./metadata.js");
const operations = require("./operations.js");
const { NAME, check, expect } = require("./options.js");
const { Call, collect } = require("./calls.js");

/** @import * as api from "./api.js" */
/** @typedef {api.schemas.NewTaskGroupMember} Member */
/** @typedef {{ call: api.Call, needsSuccess: boolean }} Callback */
/** @typedef {ReturnType<typeof requestsOf>} Requests */
/**
 * Runs `work` inside the submit hooks, with the group's name, requests and final calls.
 * @typedef {<T>(work: (name: string, requests: Requests, calls: api.Call[]) => Promise<T>) => Promise<T>} Submitting
 */

/** For an outbox. @type {WeakMap<object, { client?: api.Client, submitting: Submitting }>} */
const plans = new WeakMap();
/** How often each attempt has submitted each group. @type {WeakMap<object, Map<string, number>>} */
const submitted = new WeakMap();

/**
 * Names content by its hash and occurrence.
 * @type {(content: unknown, seen: Map<string, number>) => string}
 */
function contentName(content, seen) {
  const hash = createHash("sha256").update(JSON.stringify(content)).digest("hex").slice(0, 24);
  seen.set(hash, (seen.get(hash) ?? 0) + 1);
  return `${hash}-${seen.get(hash)}`;
}

/** What the cluster recognizes a member by. @param {Member} member */
const identity = ({ name, code, payload, pool, label, key }) =>
  JSON.stringify(name ?? [code, payload, pool, label, key]);

/** @param {Member[]} members @param {Callback} [callback] */
function defaultName(members, callback) {
  const attempt = requestingAttempt();
  if (!attempt) return randomUUID();
  const seen = submitted.get(attempt) ?? new Map();
  submitted.set(attempt, seen);
  const content = [callback && identity(callback.call.task), members.map(identity).sort()];
  if (callback?.needsSuccess) content.push("on_success");
  return `${attempt.TASK_ORIGINAL_ID ?? attempt.TASK_ID}-${contentName(content, seen)}`;
}

/**
 * @param {string} name
 * @param {Member[]} members As they were prepared, which decides their names.
 * @param {api.Call[]} calls The members after the hooks, and then the callback.
 * @param {boolean} [needsSuccess]
 * @returns {{ request: import("./client.js").Request<unknown>, trace?: { traceparent: string } }[]}
 */
function requestsOf(name, members, calls, needsSuccess) {
  const callback = calls.at(members.length);
  const then = callback && { code: callback.task.code, pool: callback.task.pool };
  const head = {
    name,
    then,
    then_payload: callback?.task.payload,
    callback_on_success: needsSuccess || undefined,
  };
  const { traceparent, tracestate } = callback?.options ?? {};
  const trace = traceparent ? { traceparent, ...(tracestate && { tracestate }) } : undefined;
  // The callback gets the request's trace context, and so would a member without its own.
  const parent = trace && (attemptTrace().traceparent ?? placeholderParent());
  // After the first request, the cluster recognizes a client's members only by their names.
  const seen = new Map();
  const named = members.map((member, index) => ({
    ...calls[index].task,
    traceparent: calls[index].task.traceparent ?? parent,
    name: member.name ?? contentName(identity(member), seen),
  }));
  const [first, ...rest] = split(named, Buffer.byteLength(JSON.stringify(head)));
  return [
    { request: operations.createTaskGroup({ ...head, tasks: first, seal: !rest.length }), trace },
    ...rest.map((tasks) => ({
      request: operations.addTaskGroupMembers(name, { tasks, seal: tasks === rest.at(-1) }),
    })),
  ];
}

/** @param {string} name @param {Requests} requests @param {api.Client} [client] */
async function create(name, requests, client) {
  for (const { request, trace } of requests) await send(client, request, { trace });
  return new GroupHandle(name, { client });
}

/** @type {(next: api.RemoteTask<any>, args: unknown[], client?: api.Client) => api.Call} */
function prepareCallback(next, args, client) {
  expect("A group's callback", next, ["a task function", (value) => Boolean(value?.prepare)]);
  // With a placeholder for the results, an error names the right parameter.
  next.prepare([], ...args);
  const call = next.prepare(...args);
  for (const [option, value] of Object.entries(call.options)) {
    if (option !== "pool" && value !== client) {
      throw new TypeError(`A group's callback cannot have the option ${option}, only pool.`);
    }
  }
  return call;
}

/**
 * @param {api.Call[]} calls
 * @param {{ name?: string, client?: api.Client }} options
 * @param {Callback} [callback]
 * @returns {api.Group<any, any>}
 */
function build(calls, options, callback) {
  let { name, client } = options;
  /** @type {(needsSuccess: boolean, next: api.RemoteTask<any>, args: unknown[]) => api.Group<any, any>} */
  const followedBy = (needsSuccess, next, args) => {
    if (callback) throw new TypeError("A group has one callback. Submit the next step from it.");
    return build(calls, options, { call: prepareCallback(next, args, client), needsSuccess });
  };
  /** @type {Submitting} */
  const submitting = (work) => {
    const members = calls.map((call) => ({ ...call.task, name: call.options.member }));
    name ??= defaultName(members, callback);
    return Call.submitting(callback ? [...calls, callback.call] : calls, (outgoing) =>
      work(`${name}`, requestsOf(`${name}`, members, outgoing, callback?.needsSuccess), outgoing),
    );
  };
  /** @type {api.Group<any, any>} */
  const built = {
    callback: (next, ...args) => followedBy(false, next, args),
    onSuccess: (next, ...args) => followedBy(true, next, args),
    submit: () => submission(() => submitting((name, requests) => create(name, requests, client))),
  };
  plans.set(built, { client, submitting });
  return built;
}

/** @param {Iterable<api.Call>} given @param {{ name?: string, client?: api.Client }} options */
function group(given, options = {}) {
  check("group", options, { name: NAME, client: CLIENT });
  const { calls, client } = collect("group", given, options.client);
  return build(calls, { ...options, client });
}

module.exports = { contentName, create, group, plans, requestsOf };
