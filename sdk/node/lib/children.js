// The children of a `waitTasks`: submits them once, and finds each call's child on a replay.
// Invariant: a child is named after its call, so a result is never returned for another call.

const { Call } = require("./calls.js");
const { attemptVariables } = require("./context.js");
const { defined } = require("./definitions.js");
const { StepError, TaskFailed, isRejected } = require("./errors.js");
const { contentName, create, requestsOf } = require("./group.js");
const { GroupHandle, Wait, memberResult, readMembers } = require("./handles.js");

/** @import * as api from "./api.js" */
/** @import { Journal } from "./journal.js" */
/** @typedef {api.schemas.TaskGroupMember | api.schemas.StepChild} Member */
/** @typedef {Pick<api.Call, "task" | "options">} Child */

/** The SDK of 0.5.0 named children by position, so only their number and functions are compared. */
const POSITIONAL = /^child-\d+$/;
const REMEDY =
  "Every attempt runs the function from the top, so compute the calls' inputs in a step. " +
  "If an argument may differ, such as a timestamp, identify each call with options({ member }). " +
  "To start this job over, retry it with --fresh.";

/** A reviver that makes the order of an object's properties irrelevant. @type {(_: string, value: any) => unknown} */
const sorted = (_, value) =>
  value && typeof value === "object" && !Array.isArray(value)
    ? Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1)))
    : value;

/**
 * The call of a renamed function gets the alias that its children have.
 * @param {api.Call[]} calls @param {Member[]} saved @returns {Child[]}
 */
function asSubmitted(calls, saved) {
  const codes = new Set(saved.map((one) => one.code));
  return calls.map(({ task, options }) => {
    const names = [task.code, ...(defined.get(task.code)?.settings.aliases ?? [])];
    return { task: { ...task, code: names.find((name) => codes.has(name)) ?? task.code }, options };
  });
}

/**
 * A name omits what may vary without changing the result, such as delays and headers.
 * @param {Child[]} calls @param {Member[]} saved
 */
function childNames(calls, saved) {
  const given = new Set(calls.map((call) => call.options.member));
  const isPositional = saved.some(({ name = "" }) => POSITIONAL.test(name) && !given.has(name));
  const seen = new Map();
  return calls.map(({ task: { code, payload, key, pool }, options: { member } }, index) => {
    if (member || isPositional) return member ?? `child-${index}`;
    return contentName([code, JSON.parse(`${payload}`, sorted), key, pool], seen);
  });
}

/**
 * Returns the child of each call. Throws a StepError unless they correspond one to one.
 * @template {Member} M
 * @param {string} name @param {api.Call[]} calls @param {M[]} saved
 */
function match(name, calls, saved) {
  // A member without a name was added to the group by one of the children.
  const children = new Map(saved.filter((one) => one.name).map((one) => [one.name, one]));
  if (children.size !== calls.length) {
    const count = `${children.size} call${children.size === 1 ? "" : "s"}`;
    throw new StepError(`The wait ${name} had ${count}, and now has ${calls.length}. ${REMEDY}`);
  }
  const submitted = asSubmitted(calls, saved);
  return childNames(submitted, saved).map((childName, index) => {
    const [child, { code }] = [children.get(childName), submitted[index].task];
    children.delete(childName);
    if (child?.code === code) return child;
    const isKnown = saved.some((one) => one.code === code);
    const change = isKnown ? "has other arguments or options" : "is to another function";
    throw new StepError(
      `The calls of the wait ${name} have changed: call ${index + 1} of ${calls.length}, ` +
        `${code}, ${change} than in an earlier attempt. ${REMEDY}`,
    );
  });
}

/**
 * What an attempt has submitted that then ended before its wait began.
 * @param {string} group @returns {Promise<Member[]>}
 */
async function earlierChildren(group) {
  const { TASK_ATTEMPT = "1", TASK_RETRY = "0" } = attemptVariables() ?? {};
  if (TASK_ATTEMPT === "1" && TASK_RETRY === "0") return [];
  return readMembers(group, new Wait(`group ${group}`)).catch((error) => {
    if (!isRejected(error, "TaskGroupMissing")) throw error;
    return [];
  });
}

/** Returns their group. @param {Journal} journal @param {string} name @param {api.Call[]} calls */
async function submitChildren(journal, name, calls) {
  if (calls.length === 0) return undefined;
  const group = `steps-${journal.run}-${journal.key(name)}`;
  const saved = await earlierChildren(group);
  const submitted = asSubmitted(calls, saved);
  const names = childNames(submitted, saved);
  const wanted = new Set(names);
  if (saved.some((one) => one.name && !wanted.has(one.name))) match(name, calls, saved);
  const members = submitted.map(({ task }, index) => ({ ...task, name: names[index] }));
  try {
    await Call.submitting(calls, (outgoing) => create(group, requestsOf(group, members, outgoing)));
  } catch (error) {
    // It was cancelled, or sealed with fewer calls. Reading the results reports either.
    if (!isRejected(error, "TaskGroupClosed")) throw error;
  }
  return group;
}

/**
 * The result or the TaskFailed of each call.
 * @param {string} name @param {api.Call[]} calls @param {string} group
 * @param {api.schemas.StepChild[]} [children] The group's members, if the journal has them.
 */
async function readChildren(name, calls, group, children) {
  if (!children?.length) {
    return GroupHandle.selectedResults(group, (members) => match(name, calls, members));
  }
  const [wait, results] = [new Wait(`group ${group}`), /** @type {unknown[]} */ ([])];
  for (const child of match(name, calls, children)) {
    const result = await memberResult(wait, child);
    if (result instanceof TaskFailed && child.task_state) {
      const { error_type: errorType = "", traceback = "", superseded = false } = child;
      Object.assign(result, { errorType, traceback, superseded });
    }
    results.push(result);
  }
  return results;
}

module.exports = { readChildren, submitChildren };
