// Submits task groups.
// Invariant: a repeated submit, also by another run of the same task, creates only what is missing.

const { createHash, randomUUID } = require("node:crypto");
const { split } = require("./batches.js");
const { CLIENT, send } = require("./client.js");
const { attemptVariables } = require("./context.js");
const { GroupHandle, submission } = require("./handles.js");
const operations = require("./operations.js");
const { NAME, check, expect } = require("./options.js");
const { collect } = require("./task.js");

/** @import * as api from "./api.js" */
/** @typedef {api.schemas.NewTaskGroupMember} Member */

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

/** @param {Member[]} members @param {Member} [callback] */
function defaultName(members, callback) {
  const attempt = attemptVariables();
  if (!attempt) return randomUUID();
  const seen = submitted.get(attempt) ?? new Map();
  submitted.set(attempt, seen);
  const content = [callback && identity(callback), members.map(identity).sort()];
  return `${attempt.TASK_ORIGINAL_ID ?? attempt.TASK_ID}-${contentName(content, seen)}`;
}

/**
 * @param {string} name
 * @param {Member[]} members
 * @param {Member} [callback]
 * @param {api.Client} [client]
 */
async function create(name, members, callback, client) {
  const then = callback && { code: callback.code, pool: callback.pool };
  const head = { name, then, then_payload: callback?.payload };
  // After the first request, the cluster recognizes a client's members only by their names.
  const seen = new Map();
  const named = members.map((member) => ({
    ...member,
    name: member.name ?? contentName(identity(member), seen),
  }));
  const [first, ...rest] = split(named, Buffer.byteLength(JSON.stringify(head)));
  await send(client, operations.createTaskGroup({ ...head, tasks: first, seal: !rest.length }));
  for (const tasks of rest) {
    await send(
      client,
      operations.addTaskGroupMembers(name, { tasks, seal: tasks === rest.at(-1) }),
    );
  }
  return new GroupHandle(name, { client });
}

/** @type {(next: api.RemoteTask<any>, args: unknown[], client?: api.Client) => Member} */
function prepareCallback(next, args, client) {
  expect("A group's callback", next, ["a task function", (value) => Boolean(value?.prepare)]);
  // With a placeholder for the results, an error names the right parameter.
  next.prepare([], ...args);
  const { task, options } = next.prepare(...args);
  for (const [option, value] of Object.entries(options)) {
    if (option !== "pool" && value !== client) {
      throw new TypeError(`A group's callback cannot have the option ${option}, only pool.`);
    }
  }
  return task;
}

/**
 * @param {Member[]} members
 * @param {{ name?: string, client?: api.Client }} options
 * @param {Member} [callback]
 * @returns {api.Group<any, any>}
 */
function build(members, options, callback) {
  let { name, client } = options;
  return {
    callback(next, ...args) {
      if (callback) throw new TypeError("A group has one callback. Submit the next step from it.");
      return build(members, options, prepareCallback(next, args, client));
    },
    submit: () =>
      submission(() => {
        name ??= defaultName(members, callback);
        return create(name, members, callback, client);
      }),
  };
}

/** @param {Iterable<api.Call>} given @param {{ name?: string, client?: api.Client }} options */
function group(given, options = {}) {
  check("group", options, { name: NAME, client: CLIENT });
  const { calls, client } = collect("group", given, options.client);
  const members = calls.map((call) => ({ ...call.task, name: call.options.member }));
  return build(members, { ...options, client });
}

module.exports = { group };
