// Runs a task function inside a worker: turns the loader's event into arguments.

const { send } = require("./client.js");
const { attemptVariables, withAttempt } = require("./context.js");
const { PermanentError } = require("./errors.js");
const { memberResults } = require("./handles.js");
const { decode, decodeArguments, expectJson } = require("./json.js");
const operations = require("./operations.js");

/** @import { Variables } from "./context.js" */
/** @typedef {{ clientContext: { custom: Variables } }} LambdaContext */
/**
 * @typedef {object} SqsRecord
 * @property {string} messageId
 * @property {string} receiptHandle
 * @property {string} body
 * @property {Variables} attributes
 * @property {Record<string, Variables>} [messageAttributes]
 */

/** @param {any} value */
const isLambdaContext = (value) =>
  typeof value?.getRemainingTimeInMillis === "function" && Boolean(value.clientContext?.custom);

/** @type {(run: Function, event: any, group?: string) => Promise<unknown[]>} */
async function argumentsOf(run, event, group) {
  if (group && event?.group === group && "total" in event && "results_dropped" in event) {
    const extra = event.payload ? decodeArguments(decode(event.payload)) : [];
    return [await memberResults(group), ...extra];
  }
  // An empty payload arrives as `{}`, or as the scheduled event. It must not replace a default.
  const isEmpty = event?.constructor === Object && Object.keys(event).length === 0;
  const isScheduled = event?.["detail-type"] === "Scheduled Event";
  if (isScheduled && run.length > 0) {
    throw new PermanentError(
      "The function takes an argument. Give the schedule a payload, or the parameter a default.",
    );
  }
  return run.length === 0 && (isEmpty || isScheduled) ? [] : decodeArguments(event);
}

/** @type {(name: string, run: Function, args: unknown[]) => Promise<unknown>} */
async function call(name, run, args) {
  const result = (await run(...args)) ?? null;
  try {
    return expectJson(`The result of ${name}`, "result", result);
  } catch (error) {
    // A retry would repeat the function's effects, and fail in the same way.
    throw new PermanentError(/** @type {Error} */ (error).message);
  }
}

/**
 * @param {string} name
 * @param {Function} run
 * @param {SqsRecord[]} records
 * @param {Variables} variables
 */
async function handleMessages(name, run, records, variables) {
  /** @param {SqsRecord} record */
  const handle = ({ body, receiptHandle, attributes, messageAttributes }) => {
    // A redelivered message is in another batch, so each has an identity of its own.
    const own = {
      ...variables,
      TASK_ORIGINAL_ID: receiptHandle.split("-")[0],
      RESERVED_COUNT: attributes.ApproximateReceiveCount,
    };
    const value =
      messageAttributes?.["bessemer.encoding"]?.stringValue === "base64"
        ? Buffer.from(body, "base64")
        : decode(body);
    return withAttempt(own, () => call(name, run, [value]));
  };
  if (records.length === 1) return handle(records[0]);
  const batchItemFailures = [];
  for (const record of records) {
    try {
      await handle(record);
    } catch (error) {
      console.error(`Message ${record.messageId} failed:`, error);
      const hint = Object(error).bessemerRetry ?? undefined;
      const bessemerRetry =
        hint === undefined || typeof hint === "boolean" ? hint : String(hint).slice(0, 64);
      batchItemFailures.push({ itemIdentifier: record.messageId, bessemerRetry });
    }
  }
  return { batchItemFailures };
}

/** @type {(name: string, run: Function, event: any, context: LambdaContext) => Promise<unknown>} */
function handleEvent(name, run, event, context) {
  const variables = context.clientContext.custom;
  if (event?.Records?.[0]?.eventSource === "aws:sqs") {
    return handleMessages(name, run, event.Records, variables);
  }
  return withAttempt(variables, async () =>
    call(name, run, await argumentsOf(run, event, variables.TASK_GROUP)),
  );
}

/** @returns {import("./api.js").Attempt} */
function current() {
  const variables = attemptVariables() ?? {};
  const { TASK_ID: taskId = "", TASK_ORIGINAL_ID: originalId = taskId, RESERVED_COUNT } = variables;
  const attempt = Number(variables.TASK_ATTEMPT ?? 1);
  return {
    taskId,
    originalId,
    attempt,
    isRetry: attempt > 1 || (RESERVED_COUNT ? Number(RESERVED_COUNT) > 1 : originalId !== taskId),
    group: variables.TASK_GROUP,
    async progress(percent, message) {
      if (!taskId || !process.env.BESSEMER_URL) return;
      const request = operations.setProgress(taskId, { percent: Math.floor(percent), message });
      await withAttempt(variables, () => send(undefined, request));
    },
  };
}

module.exports = { current, handleEvent, isLambdaContext };
