// Runs a task function inside a worker: turns the loader's event into arguments.

const { isPacked, unpack } = require("./codec.js");
const {
  hosts,
  isAttached,
  owningAttempt,
  runAttempt,
  signals,
  withAttempt,
} = require("./context.js");
const { PermanentError, Retry, SoftTimeout, isRejected, withCause } = require("./errors.js");
const { memberResults } = require("./handles.js");
const { around, registry, start } = require("./hooks.js");
const { Journal, SUSPENDED, journals } = require("./journal.js");
const { decode, decodeArguments } = require("./json.js");
const { millisecondsOf, reportBackOff } = require("./limits.js");
const { attemptTrace, isMarked, readHeaders } = require("./metadata.js");
const { FLAG, check } = require("./options.js");
const { reportProgress } = require("./progress.js");
const { packResult } = require("./results.js");
const { boundSteps } = require("./steps.js");

/** @import { Variables } from "./context.js" */
/** @import { Definition } from "./task.js" */
/**
 * @typedef {object} SqsRecord
 * @property {string} messageId
 * @property {string} receiptHandle
 * @property {string} body
 * @property {Variables} attributes
 * @property {Record<string, Variables>} [messageAttributes]
 */

const HIDDEN = { enumerable: false };

/** @param {any} value */
const isLambdaContext = (value) =>
  typeof value?.getRemainingTimeInMillis === "function" && Boolean(value.clientContext?.custom);

/** @type {(run: Function, event: any, variables: Variables) => Promise<unknown[]>} */
async function argumentsOf(run, event, { TASK_GROUP: group, TRACESTATE, SCHEDULE_ID }) {
  if (group && event?.group === group && "total" in event && "results_dropped" in event) {
    const extra = event.payload ? decodeArguments(decode(event.payload), true) : [];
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
  if (run.length === 0 && (isEmpty || isScheduled)) return [];
  // In a chain, the event is a result, and the marker is inherited.
  if (isMarked(TRACESTATE) && isPacked(event)) return [unpack(event)];
  // A schedule cannot carry the marker, but its payload is never a stranger's.
  return decodeArguments(event, isMarked(TRACESTATE) || Boolean(SCHEDULE_ID));
}

/**
 * @param {Definition} definition
 * @param {unknown[]} args
 * @param {Journal} journal
 * @param {AbortController} [soft]
 * @param {AbortSignal} [hard] The loader's, for a timeout or a cancellation.
 */
async function apply({ run, settings: { retryOn, softTimeoutMs } }, args, journal, soft, hard) {
  hard?.throwIfAborted();
  const forward = () => soft?.abort(hard?.reason);
  if (soft) hard?.addEventListener("abort", forward);
  const message = `The function ran longer than its softTimeoutMs of ${softTimeoutMs}.`;
  const timer = soft && setTimeout(() => soft.abort(new SoftTimeout(message)), softTimeoutMs);
  try {
    return (await journal.during(() => run(...args))) ?? null;
  } catch (thrown) {
    // Node's own functions wrap the reason of an abort.
    const { name, cause } = Object(thrown);
    const error = name === "AbortError" && cause instanceof SoftTimeout ? cause : thrown;
    const isListed = retryOn?.some((type) => error instanceof Object(type)) ?? true;
    // A retry would lack the same permission.
    const mayPass = isListed && !isRejected(error, "Forbidden");
    if (mayPass || "bessemerRetry" in Object(error)) throw error;
    if (Object.isExtensible(error)) throw Object.assign(Object(error), { bessemerRetry: false });
    throw new PermanentError(String(error), { cause: error });
  } finally {
    clearTimeout(timer);
    if (soft) hard?.removeEventListener("abort", forward);
  }
}

/**
 * A caller without the codec gets the JSON forms alone.
 * @type {(definition: Definition, result: unknown, variables: Variables) => unknown}
 */
function encodeResult({ name, settings }, result, { TRACESTATE, TASK_GROUP }) {
  try {
    const packed = packResult(`The result of ${name}`, result, settings.codec === "typed");
    // A result that only looks packed is packed too, wherever its reader would unpack it.
    const isAmbiguous = isPacked(packed.value) && (isMarked(TRACESTATE) || TASK_GROUP);
    return isAmbiguous || (isMarked(TRACESTATE) && packed.types.length > 0) ? packed : packed.value;
  } catch (error) {
    // A retry would repeat the function's effects, and fail in the same way.
    throw new PermanentError(/** @type {Error} */ (error).message);
  }
}

/** @type {(definition: Definition, args: unknown[], variables: Variables) => Promise<unknown>} */
async function call(definition, args, variables) {
  const soft = definition.settings.softTimeoutMs ? new AbortController() : undefined;
  const hard = signals.get(variables);
  if (soft) signals.set(variables, soft.signal);
  /** For the output of `bessemer worker`. The cluster ignores it. @type {object | undefined} */
  let suspension;
  const work = async () => {
    const journal = new Journal(variables, definition.settings.codec === "typed");
    const result = await apply(definition, args, journal, soft, hard);
    if (result !== SUSPENDED) return encodeResult(definition, result, variables);
    suspension = { $bessemer: "suspended", name: journal.openWait };
    return undefined;
  };
  /** @param {unknown} result */
  const report = (result) => suspension ?? result;
  if (registry.calls.size === 0) return report(await work());
  const headers = readHeaders(variables.TRACESTATE);
  const info = { name: definition.name, args, headers, ...attemptTrace(), attempt: current() };
  return report(await around(registry.calls, info, work));
}

/**
 * @param {Definition} definition
 * @param {SqsRecord[]} records
 * @param {Variables} variables
 */
async function handleMessages(definition, records, variables) {
  /** @param {SqsRecord} record */
  const handle = ({ body, receiptHandle, attributes, messageAttributes }) => {
    // A redelivered message is in another batch, so each has an identity of its own.
    const own = {
      ...variables,
      TASK_ORIGINAL_ID: receiptHandle.split("-")[0],
      RESERVED_COUNT: attributes.ApproximateReceiveCount,
    };
    signals.set(own, signals.get(variables));
    hosts.set(own, hosts.get(variables));
    const value = () =>
      messageAttributes?.["bessemer.encoding"]?.stringValue === "base64"
        ? Buffer.from(body, "base64")
        : decode(body);
    return runAttempt(own, () => call(definition, [value()], own));
  };
  if (records.length === 1) return handle(records[0]);
  const batchItemFailures = [];
  for (const record of records) {
    try {
      await handle(record);
    } catch (error) {
      signals.get(variables)?.throwIfAborted();
      const { bessemerCause } = Object(error);
      if (bessemerCause === "throttled") {
        console.error(`Rate limited: message ${record.messageId} is delivered again.`);
      } else {
        console.error(`Message ${record.messageId} failed:`, error);
      }
      const hint = Object(error).bessemerRetry ?? undefined;
      const bessemerRetry =
        hint === undefined || typeof hint === "boolean" ? hint : String(hint).slice(0, 64);
      const cause = bessemerCause === "throttled" ? { bessemerCause } : {};
      batchItemFailures.push({ itemIdentifier: record.messageId, bessemerRetry, ...cause });
    }
  }
  return { batchItemFailures };
}

/**
 * @param {Definition} definition
 * @param {any} event
 * @param {Variables} variables
 * @param {AbortSignal} [signal]
 * @param {import("./runtime/session.cjs").Host} [host] Only the loader and `serve` provide it.
 * @returns {Promise<unknown>}
 */
async function handleEvent(definition, event, variables, signal, host) {
  signals.set(variables, signal);
  hosts.set(variables, host);
  await start();
  if (event?.Records?.[0]?.eventSource === "aws:sqs") {
    return handleMessages(definition, event.Records, variables);
  }
  return runAttempt(variables, async () =>
    call(definition, await argumentsOf(definition.run, event, variables), variables),
  );
}

/** @returns {import("./api.js").Attempt} */
function current() {
  const owner = owningAttempt();
  const variables = owner ?? {};
  const { TASK_ID: taskId = "", TASK_ORIGINAL_ID: originalId = taskId, RESERVED_COUNT } = variables;
  // A job from an outbox has the id that its submitter's handle has.
  const jobId = variables.TASK_EARLY_ID ?? originalId;
  const attempt = Number(variables.TASK_ATTEMPT ?? 1);
  const { TASK_RETRY = 0, TASK_RETRIES_LEFT = 0 } = variables;
  const isEager = Boolean(variables.BESSEMER_EAGER);
  const canReport = () => taskId && (isEager || isAttached() || process.env.BESSEMER_URL);
  /** @type {import("./api.js").Attempt["backOff"]} */
  const backOff = async (retryAfter, options = {}) => {
    const { onlyKey } = check("backOff", options, { onlyKey: FLAG });
    const afterMs = millisecondsOf(retryAfter);
    if (afterMs > 0 && canReport()) {
      await withAttempt(variables, () => reportBackOff(taskId, afterMs, onlyKey));
    }
    return withCause(new Retry("Rate limited", { afterMs }), "throttled");
  };
  const fields = {
    taskId: taskId === originalId ? jobId : taskId,
    originalId: jobId,
    attempt,
    isRetry: attempt > 1 || (RESERVED_COUNT ? Number(RESERVED_COUNT) > 1 : originalId !== taskId),
    retry: RESERVED_COUNT ? Number(RESERVED_COUNT) - 1 : Number(TASK_RETRY),
    retriesLeft: RESERVED_COUNT ? undefined : Number(TASK_RETRIES_LEFT),
    isEager,
    key: variables.TASK_KEY,
    group: variables.TASK_GROUP,
    reference: variables.TASK_REFERENCE,
    /** @type {(percent: number, message?: string) => Promise<void>} */
    async progress(percent, message) {
      if (!canReport()) return;
      await withAttempt(variables, () => reportProgress(taskId, percent, message));
    },
  };
  const signal = signals.get(variables) ?? new AbortController().signal;
  // Not enumerable, so that the other fields can be spread into JSON.
  return Object.defineProperties(
    { ...fields, ...boundSteps(owner), backOff, signal, isSuspended: false },
    {
      signal: {
        enumerable: false,
        get() {
          hosts.get(variables)?.onSignalRead?.();
          return signal;
        },
      },
      backOff: HIDDEN,
      step: HIDDEN,
      stepKey: HIDDEN,
      sleep: HIDDEN,
      waitSignal: HIDDEN,
      waitTasks: HIDDEN,
      isSuspended: { enumerable: false, get: () => journals.get(variables)?.isSuspended ?? false },
    },
  );
}

module.exports = { current, handleEvent, isLambdaContext };
