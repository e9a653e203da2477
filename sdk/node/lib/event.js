// Turns a task's event into the arguments of its function.

const { fitAtCall } = require("./arguments.js");
const { send } = require("./client.js");
const { isPacked, unpack } = require("./codec.js");
const { BessemerError, PermanentError, TaskFailed, unfit } = require("./errors.js");
const { memberResults } = require("./handles.js");
const { decode, decodeArguments } = require("./json.js");
const { isMarked } = require("./metadata.js");
const operations = require("./operations.js");

/** @import { Variables } from "./context.js" */
/** @import { Definition } from "./definitions.js" */

/**
 * Another release may know the types that this one lacks.
 * @type {<T>(name: string, run: () => T) => T}
 */
function orUnfit(name, run) {
  try {
    return run();
  } catch (error) {
    throw unfit(`Cannot decode the arguments of ${name}: ${Object(error).message}`);
  }
}

/** @type {(definition: Definition, event: any, variables: Variables) => Promise<unknown[]>} */
async function decodeEvent({ name, needsArgument }, event, variables) {
  const { TASK_GROUP: group, TRACESTATE, SCHEDULE_ID } = variables;
  if (group && event?.group === group && "total" in event && "results_dropped" in event) {
    const extra =
      event.payload && orUnfit(name, () => decodeArguments(decode(event.payload), true));
    return [await memberResults(group), ...(extra || [])];
  }
  // An empty payload arrives as `{}`, or as the scheduled event. It must not replace a default.
  const isEmpty = event?.constructor === Object && Object.keys(event).length === 0;
  const isScheduled = event?.["detail-type"] === "Scheduled Event";
  if (isScheduled && needsArgument) {
    throw unfit(
      "The function takes an argument. Give the schedule a payload, or the parameter a default.",
    );
  }
  if (!needsArgument && (isEmpty || isScheduled)) return [];
  // In a chain, the event is a result, and the marker is inherited.
  if (isMarked(TRACESTATE) && isPacked(event)) return orUnfit(name, () => [unpack(event)]);
  // A schedule cannot carry the marker, but its payload is never a stranger's.
  return orUnfit(name, () => decodeArguments(event, isMarked(TRACESTATE) || Boolean(SCHEDULE_ID)));
}

/**
 * The error of the job that has ended, followed by the arguments that its function got.
 * @type {(name: string, job: Definition, event: unknown, variables: Variables) =>
 *   Promise<unknown[]>}
 */
async function hookArguments(name, job, event, { BESSEMER_ENDED, TRACESTATE }) {
  if (!BESSEMER_ENDED) {
    throw new PermanentError(`${name} runs only when a job of ${job.name} ends. Do not submit it.`);
  }
  const ended = JSON.parse(BESSEMER_ENDED);
  // The job may have left the history already.
  const task = await send(undefined, operations.getTask(ended.task)).catch((error) => {
    if (!(error instanceof BessemerError)) throw error;
  });
  const failure = new TaskFailed(ended.task, ended.state, ended.message, ended.function);
  Object.assign(failure, {
    errorType: ended.type,
    traceback: task?.error?.traceback ?? "",
    superseded: ended.superseded,
  });
  const variables = { TRACESTATE, TASK_GROUP: task?.group, SCHEDULE_ID: task?.schedule };
  return [failure, ...(await argumentsOf(job, event, variables))];
}

/** @type {(definition: Definition, event: unknown, variables: Variables) => Promise<unknown[]>} */
async function argumentsOf(definition, event, variables) {
  if (definition.job) return hookArguments(definition.name, definition.job, event, variables);
  const args = await decodeEvent(definition, event, variables);
  return fitAtCall(definition, args, Boolean(variables.BESSEMER_CHECKED));
}

module.exports = { argumentsOf };
