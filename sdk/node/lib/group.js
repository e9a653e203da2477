// Submits task groups.
// Invariant: a repeated submit, also by another run of the same task, creates only what is missing.

const { randomUUID } = require("node:crypto");
const { split } = require("./batches.js");
const { CLIENT, send } = require("./client.js");
const { requestingAttempt } = require("./context.js");
const { callbackPreparers } = require("./definitions.js");
const { contentHash, withDerivedName } = require("./group-names.js");
const { GroupHandle, submission } = require("./handles.js");
const { stringify } = require("./json.js");
const { attemptTrace, placeholderParent } = require("./metadata.js");
const operations = require("./operations.js");
const { NAME, check, expect } = require("./options.js");
const { Call, checkWayIn, collect } = require("./calls.js");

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

/**
 * Names content by its hash and occurrence.
 * @type {(content: unknown, seen: Map<string, number>) => string}
 */
function contentName(content, seen) {
  const hash = contentHash(content);
  seen.set(hash, (seen.get(hash) ?? 0) + 1);
  return `${hash}-${seen.get(hash)}`;
}

/** What the cluster recognizes a member by. @param {Member} member */
const identity = ({ name, code, payload, pool, label, key }) =>
  JSON.stringify(name ?? [code, payload, pool, label, key]);

/** What a default name is derived from. @param {Member[]} members @param {Callback} [callback] */
function contentOf(members, callback) {
  const content = [callback && identity(callback.call.task), members.map(identity).sort()];
  return callback?.needsSuccess ? [...content, "on_success"] : content;
}

/**
 * A callback without its payload and trace context, which the request carries.
 * @param {api.schemas.NewTask} task @returns {api.schemas.TaskDestination}
 */
function destinationOf({ code, pool, payload, traceparent, tracestate, ...options }) {
  // The field `task` needs cluster version 7.
  const hasOptions = Object.values(options).some((value) => value !== undefined);
  return { code, pool, task: hasOptions ? { code, ...options } : undefined };
}

/**
 * @param {string} name
 * @param {Member[]} members As they were prepared, which decides their names.
 * @param {api.Call[]} calls The members after the hooks, and then the callback.
 * @param {boolean} [needsSuccess]
 * @returns {{ request: import("./client.js").Request<unknown>, trace?: { traceparent: string } }[]}
 */
function requestsOf(name, members, calls, needsSuccess) {
  // A submit hook may have added options.
  checkWayIn("Member", calls.slice(0, members.length));
  const callback = calls.at(members.length);
  const then = callback && destinationOf(callback.task);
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
  const [first, ...rest] = split(named, Buffer.byteLength(stringify(head)));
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
  const call = (callbackPreparers.get(next.prepare) ?? next.prepare)(...args);
  const { member, idempotencyKey, client: own = client } = call.options;
  if (member || idempotencyKey || own !== client) {
    throw new TypeError(
      "A group's callback is sent with its group, so it cannot have the option member, " +
        "idempotencyKey or client.",
    );
  }
  checkWayIn("Callback", [call]);
  return call;
}

/**
 * @param {api.Call[]} calls
 * @param {{ name?: string, client?: api.Client }} options
 * @param {Callback} [callback]
 * @returns {api.Group<any, any>}
 */
function build(calls, options, callback) {
  const { client } = options;
  /** A repeated `submit` completes the same group, whereas each row of an outbox is a new one. */
  let submittedAs = options.name;
  /** @type {(needsSuccess: boolean, next: api.RemoteTask<any>, args: unknown[]) => api.Group<any, any>} */
  const followedBy = (needsSuccess, next, args) => {
    if (callback) throw new TypeError("A group has one callback. Submit the next step from it.");
    return build(calls, options, { call: prepareCallback(next, args, client), needsSuccess });
  };
  /** @type {(given?: string) => Submitting} */
  const submittingAs = (given) => (work) => {
    const members = calls.map((call) => ({ ...call.task, name: call.options.member }));
    /** @param {string} name */
    const submitAs = (name) =>
      Call.submitting(callback ? [...calls, callback.call] : calls, (outgoing) =>
        work(name, requestsOf(name, members, outgoing, callback?.needsSuccess), outgoing),
      );
    const attempt = requestingAttempt();
    if (given || !attempt) return submitAs(given ?? randomUUID());
    return withDerivedName(attempt, contentOf(members, callback), client, submitAs);
  };
  const submit = async () => {
    if (!requestingAttempt()) submittedAs ??= randomUUID();
    const handle = await submittingAs(submittedAs)((name, all) => create(name, all, client));
    submittedAs = handle.name;
    return handle;
  };
  /** @type {api.Group<any, any>} */
  const built = {
    callback: (next, ...args) => followedBy(false, next, args),
    onSuccess: (next, ...args) => followedBy(true, next, args),
    submit: () => Object.assign(submission(submit), { stream: undefined }),
  };
  plans.set(built, { client, submitting: submittingAs(options.name) });
  return built;
}

/** @param {Iterable<api.Call>} given @param {{ name?: string, client?: api.Client }} options */
function group(given, options = {}) {
  check("group", options, { name: NAME, client: CLIENT });
  const { calls, client } = collect("group", given, options.client);
  checkWayIn("Member", calls);
  return build(calls, { ...options, client });
}

module.exports = { contentName, create, group, plans, requestsOf };
