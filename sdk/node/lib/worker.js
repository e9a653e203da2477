// Runs a task function inside a worker: calls it for an event, and reports its outcome.

const { fitAtCall } = require("./arguments.js");
const { entriesOf, isError, responseOf, runItems, unwrap } = require("./batch-items.js");
const { isPacked } = require("./codec.js");
const {
  hosts,
  isAttached,
  owningAttempt,
  runAttempt,
  signals,
  withAttempt,
} = require("./context.js");
const { boundEmit, finishStream } = require("./emit.js");
const { PermanentError, Retry, SoftTimeout, isRejected, withCause } = require("./errors.js");
const { argumentsOf } = require("./event.js");
const { around, registry, start } = require("./hooks.js");
const { Journal, SUSPENDED, journals } = require("./journal.js");
const { decode } = require("./json.js");
const { millisecondsOf, reportBackOff } = require("./limits.js");
const { attemptTrace, isMarked, readHeaders } = require("./metadata.js");
const { FLAG, check } = require("./options.js");
const { reportProgress } = require("./progress.js");
const { packResult } = require("./results.js");
const { boundSteps } = require("./steps.js");
const { streamOwners } = require("./stream-writer.js");

/** @import { Item, Outcome } from "./batch-items.js" */
/** @import { Variables } from "./context.js" */
/** @import { Definition } from "./definitions.js" */
/**
 * @typedef {object} SqsRecord
 * @property {string} messageId
 * @property {string} receiptHandle
 * @property {string} body
 * @property {Variables} attributes
 * @property {Record<string, Variables>} [messageAttributes]
 */

const HIDDEN = { enumerable: false };
/**
 * The variables of each item that a batch's function gets.
 * @type {WeakMap<Variables, Variables[]>}
 */
const batches = new WeakMap();

/** @param {any} value */
const isLambdaContext = (value) =>
  typeof value?.getRemainingTimeInMillis === "function" && Boolean(value.clientContext?.custom);

/**
 * Returns the error to report for one that the function has thrown, or has returned for an item.
 * @param {unknown} thrown @param {Definition["settings"]["retryOn"]} retryOn
 */
function failureOf(thrown, retryOn) {
  // Node's own functions wrap the reason of an abort.
  const { name, cause } = Object(thrown);
  const error = name === "AbortError" && cause instanceof SoftTimeout ? cause : thrown;
  const isListed = retryOn?.some((type) => error instanceof Object(type)) ?? true;
  // A retry would lack the same permission.
  const mayPass = isListed && !isRejected(error, "Forbidden");
  if (mayPass || "bessemerRetry" in Object(error)) return error;
  if (Object.isExtensible(error)) return Object.assign(Object(error), { bessemerRetry: false });
  return new PermanentError(String(error), { cause: error });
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
    throw failureOf(thrown, retryOn);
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

/**
 * A hook must not apply one item's header, such as its tenant, to the others.
 * @param {Variables[]} items
 */
function sharedHeaders(items) {
  const [first, ...others] = items.map((item) => readHeaders(item.TRACESTATE));
  return Object.fromEntries(
    Object.entries(first).filter(([name, value]) => others.every((one) => one[name] === value)),
  );
}

/**
 * @param {Definition} definition
 * @param {unknown[]} args
 * @param {Variables} variables
 * @param {(result: unknown) => unknown} encode
 * @returns {Promise<any>}
 */
async function call(
  definition,
  args,
  variables,
  encode = (result) => encodeResult(definition, result, variables),
) {
  const { name, settings } = definition;
  const soft = settings.softTimeoutMs ? new AbortController() : undefined;
  const hard = signals.get(variables);
  if (soft) signals.set(variables, soft.signal);
  /** For the output of `bessemer worker`. The cluster ignores it. @type {object | undefined} */
  let suspension;
  const work = async () => {
    const journal = new Journal(
      variables,
      settings.codec === "typed",
      settings.batch ? name : undefined,
    );
    const result = await apply(definition, args, journal, soft, hard);
    if (result !== SUSPENDED) return encode(result);
    suspension = { $bessemer: "suspended", name: journal.openWait };
    return undefined;
  };
  /** @param {unknown} result */
  const report = (result) => suspension ?? result;
  if (registry.calls.size === 0) return report(await work());
  const headers = sharedHeaders(batches.get(variables) ?? [variables]);
  const info = { name, args, headers, ...attemptTrace(), attempt: current() };
  return report(await around(registry.calls, info, work));
}

/**
 * Runs a function that has the setting `batch`, as one attempt with `variables`.
 * @type {(definition: Definition, items: Item[], variables: Variables) => Promise<Outcome[]>}
 */
function callBatch(definition, items, variables) {
  const { name, settings } = definition;
  /** @type {(entry: unknown, owner: Variables) => unknown} */
  const encodeEntry = (entry, owner) => {
    if (isError(entry)) return failureOf(entry, settings.retryOn);
    try {
      return encodeResult(definition, entry, owner);
    } catch (error) {
      return error;
    }
  };
  return runAttempt(variables, () =>
    runItems(name, items, (values, owners) => {
      batches.set(variables, owners);
      return call(definition, [values], variables, (returned) =>
        entriesOf(name, returned, owners.length).map((entry, at) => encodeEntry(entry, owners[at])),
      );
    }),
  );
}

/** @type {(definition: Definition, event: unknown, variables: Variables) => Item} */
const itemOf = (definition, event, variables) => ({
  variables,
  decode: () => argumentsOf(definition, event, variables),
});

/**
 * @param {Definition} definition
 * @param {{ event?: unknown, event_base64?: string, variables: Variables }[]} tasks
 * @param {Variables} variables
 */
async function handleBatch(definition, tasks, variables) {
  if (!definition.settings.batch) {
    throw new PermanentError(
      `${definition.name} got a batch of tasks, but takes one task. Set batch in its task() call, ` +
        "or remove batch from the manifest.",
    );
  }
  await start();
  const items = tasks.map(({ event, event_base64: bytes, variables: own }) =>
    itemOf(definition, bytes === undefined ? event : Buffer.from(bytes, "base64"), own),
  );
  return callBatch(definition, items, variables);
}

/** @type {(record: SqsRecord, variables: Variables) => Variables} */
function messageVariables({ receiptHandle, attributes }, variables) {
  // A redelivered message is in another batch, so each has an identity of its own.
  const own = {
    ...variables,
    TASK_ORIGINAL_ID: receiptHandle.split("-")[0],
    RESERVED_COUNT: attributes.ApproximateReceiveCount,
  };
  signals.set(own, signals.get(variables));
  hosts.set(own, hosts.get(variables));
  streamOwners.set(own, variables);
  return own;
}

/** @param {SqsRecord} record */
const bodyOf = ({ body, messageAttributes }) =>
  messageAttributes?.["bessemer.encoding"]?.stringValue === "base64"
    ? Buffer.from(body, "base64")
    : decode(body);

/** @param {Definition} definition @param {SqsRecord} record */
const messageArguments = (definition, record) => fitAtCall(definition, [bodyOf(record)], false);

/**
 * Logs the error, and returns its entry of `batchItemFailures`.
 * @param {SqsRecord} record
 * @param {unknown} error
 */
function messageFailure({ messageId }, error) {
  const { bessemerCause } = Object(error);
  if (bessemerCause === "throttled") {
    console.error(`Rate limited: message ${messageId} is delivered again.`);
  } else {
    console.error(`Message ${messageId} failed:`, error);
  }
  const hint = Object(error).bessemerRetry ?? undefined;
  const bessemerRetry =
    hint === undefined || typeof hint === "boolean" ? hint : String(hint).slice(0, 64);
  const cause = bessemerCause === "throttled" ? { bessemerCause } : {};
  return { itemIdentifier: messageId, bessemerRetry, ...cause };
}

/**
 * @type {(definition: Definition, records: SqsRecord[], variables: Variables) => Promise<unknown>}
 */
async function handleMessages(definition, records, variables) {
  /** @param {SqsRecord} record */
  const handle = (record) => {
    const own = messageVariables(record, variables);
    return runAttempt(own, () => call(definition, messageArguments(definition, record), own));
  };
  if (records.length === 1) return handle(records[0]);
  const batchItemFailures = [];
  for (const record of records) {
    try {
      await handle(record);
    } catch (error) {
      signals.get(variables)?.throwIfAborted();
      batchItemFailures.push(messageFailure(record, error));
    }
  }
  return { batchItemFailures };
}

/** @type {typeof handleMessages} */
async function handleMessageBatch(definition, records, variables) {
  const items = records.map((record) => ({
    variables: messageVariables(record, variables),
    decode: () => messageArguments(definition, record),
  }));
  const outcomes = await callBatch(definition, items, items[0].variables);
  if (records.length === 1) return unwrap(outcomes[0]);
  const batchItemFailures = outcomes.flatMap((outcome, index) =>
    "error" in outcome ? [messageFailure(records[index], outcome.error)] : [],
  );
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
  try {
    return await dispatch(definition, event, variables);
  } finally {
    await finishStream(variables, signal);
  }
}

/** @type {(definition: Definition, event: any, variables: Variables) => Promise<unknown>} */
async function dispatch(definition, event, variables) {
  if (variables.BESSEMER_BATCH) {
    const ids = event.map((/** @type {{ id: string }} */ task) => task.id);
    return responseOf(await handleBatch(definition, event, variables), ids);
  }
  await start();
  const { batch } = definition.settings;
  if (!definition.job && event?.Records?.[0]?.eventSource === "aws:sqs") {
    return (batch ? handleMessageBatch : handleMessages)(definition, event.Records, variables);
  }
  if (batch) return unwrap((await handleBatch(definition, [{ event, variables }], variables))[0]);
  return runAttempt(variables, async () =>
    call(definition, await argumentsOf(definition, event, variables), variables),
  );
}

/** @param {Variables} variables */
function identityOf(variables) {
  const { TASK_ID: taskId = "", TASK_ORIGINAL_ID: originalId = taskId, RESERVED_COUNT } = variables;
  // A job from an outbox has the id that its submitter's handle has.
  const jobId = variables.TASK_EARLY_ID ?? originalId;
  const { TASK_RETRY = 0, TASK_RETRIES_LEFT = 0 } = variables;
  return {
    taskId: taskId === originalId ? jobId : taskId,
    originalId: jobId,
    retry: RESERVED_COUNT ? Number(RESERVED_COUNT) - 1 : Number(TASK_RETRY),
    retriesLeft: RESERVED_COUNT ? undefined : Number(TASK_RETRIES_LEFT),
  };
}

/** @param {Variables} variables */
const itemsOf = (variables) =>
  (batches.get(variables) ?? []).map((item) => ({
    ...identityOf(item),
    headers: readHeaders(item.TRACESTATE),
  }));

/** @returns {import("./api.js").Attempt} */
function current() {
  const owner = owningAttempt();
  const variables = owner ?? {};
  const { TASK_ID: taskId = "", TASK_ORIGINAL_ID: originalId = taskId, RESERVED_COUNT } = variables;
  const attempt = Number(variables.TASK_ATTEMPT ?? 1);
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
    ...identityOf(variables),
    attempt,
    isRetry: attempt > 1 || (RESERVED_COUNT ? Number(RESERVED_COUNT) > 1 : originalId !== taskId),
    isEager,
    key: variables.TASK_KEY,
    group: variables.TASK_GROUP,
    reference: variables.TASK_REFERENCE,
    /** @type {(percent: number, message?: string) => Promise<void>} */
    async progress(percent, message) {
      if (!canReport()) return;
      await withAttempt(variables, () => reportProgress(variables, percent, message));
    },
  };
  const signal = signals.get(variables) ?? new AbortController().signal;
  // Not enumerable, so that the other fields can be spread into JSON.
  return Object.defineProperties(
    {
      ...fields,
      ...boundSteps(owner),
      emit: boundEmit(),
      backOff,
      signal,
      isSuspended: false,
      items: [],
    },
    {
      signal: {
        enumerable: false,
        get() {
          hosts.get(variables)?.onSignalRead?.();
          return signal;
        },
      },
      items: { enumerable: false, get: () => itemsOf(variables) },
      backOff: HIDDEN,
      emit: HIDDEN,
      step: HIDDEN,
      stepKey: HIDDEN,
      sleep: HIDDEN,
      waitSignal: HIDDEN,
      waitTasks: HIDDEN,
      isSuspended: { enumerable: false, get: () => journals.get(variables)?.isSuspended ?? false },
    },
  );
}

module.exports = { current, handleBatch, handleEvent, isLambdaContext };
