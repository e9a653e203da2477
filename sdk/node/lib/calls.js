// Calls of task functions, with their options, and how they are submitted.

const { sendInBatches } = require("./batches.js");
const { CLIENT, send, substitutes } = require("./client.js");
const { invoke, submittedHandle, taskSubmission } = require("./handles.js");
const { aroundSubmits, registry } = require("./hooks.js");
const { decodeArguments } = require("./json.js");
const { attemptTrace, placeholderParent, writeState } = require("./metadata.js");
const operations = require("./operations.js");
const { HEADER, ITERABLE, NAME, check, expect } = require("./options.js");
const { REFUSALS, TASK_OPTIONS, taskFields } = require("./task-options.js");

/** @import * as api from "./api.js" */

const REQUEST_OPTIONS = { idempotencyKey: HEADER, client: CLIENT };
const SUBMIT_OPTIONS = { ...TASK_OPTIONS, member: NAME, ...REQUEST_OPTIONS };

/** @param {api.SubmitOptions} options */
function checkSupersede({ supersede, unique, replace, once }) {
  if (supersede === undefined) return;
  if (!unique) {
    throw new TypeError("Option supersede needs unique, which names what the jobs work on.");
  }
  if (replace || once) {
    const other = replace ? "replace" : "once";
    throw new TypeError(`Option supersede cannot be combined with ${other}. Omit ${other}.`);
  }
}

/**
 * Throws if a call has an option that has no meaning for this way in, with the cluster's reason.
 * @param {keyof typeof REFUSALS} way @param {api.Call[]} calls
 */
function checkWayIn(way, calls) {
  for (const [field, reason] of Object.entries(REFUSALS[way])) {
    const isSet = calls.some(({ task }) => Reflect.get(task, field) !== undefined);
    if (isSet) throw new TypeError(`${reason}.`);
  }
}

/** @param {api.Call[]} calls */
function refuseMemberNames(calls) {
  if (calls.some((call) => call.options.member)) {
    throw new TypeError("Option member applies only in a group. Use unique or idempotencyKey.");
  }
}

class Call {
  #encoding;

  /**
   * @param {string} code @param {string} payload @param {api.SubmitOptions} options
   * @param {{ isTyped: boolean, isChecked: boolean }} encoding
   */
  constructor(code, payload, options, encoding) {
    checkSupersede(options);
    this.#encoding = encoding;
    this.options = options;
    /** @type {api.schemas.NewTask} */
    this.task = {
      code,
      payload,
      ...taskFields(options),
      checked_arguments: encoding.isChecked || undefined,
    };
  }

  /** @returns {api.Submission<api.TaskHandle, unknown>} */
  submit() {
    return taskSubmission(() => Call.submitting([this], ([call]) => submitOne(call)));
  }

  /** @param {api.WaitOptions} [options] */
  invoke(options) {
    return Call.submitting([this], async ([call]) => {
      refuseMemberNames([call]);
      if (substitutes.length > 0) return (await submitOne(call)).result(options);
      return invoke(call, options);
    });
  }

  /** @param {api.SubmitOptions} options @param {Record<string, string>} headers */
  #outgoing(options, headers) {
    const trace = options.traceparent ? options : { ...attemptTrace(), ...options };
    const tracestate = writeState(trace.tracestate, headers, this.#encoding.isTyped) || undefined;
    const traceparent = tracestate
      ? (trace.traceparent ?? placeholderParent())
      : options.traceparent;
    const { code, payload } = this.task;
    return new Call(code, `${payload}`, { ...options, traceparent, tracestate }, this.#encoding);
  }

  /**
   * Runs `work` inside the submit hooks, with the calls' final options and metadata.
   * @template T
   * @param {api.Call[]} given
   * @param {(calls: api.Call[]) => Promise<T>} work
   */
  static async submitting(given, work) {
    const calls = /** @type {Call[]} */ (given);
    if (registry.submits.size === 0)
      return work(calls.map((one) => one.#outgoing(one.options, {})));
    const infos = calls.map(({ task, options }) => ({
      name: task.code,
      args: decodeArguments(JSON.parse(`${task.payload}`), true),
      options: { ...options },
      headers: {},
    }));
    return aroundSubmits(infos, async () => {
      const outgoing = infos.map(({ name, options, headers }, index) =>
        calls[index].#outgoing(check(name, options, SUBMIT_OPTIONS), headers),
      );
      return work(outgoing);
    });
  }
}

/** @param {api.Call} call */
const submitOne = async (call) => (await submitTasks([call], call.options))[0];

/** @type {(calls: api.Call[], options: api.RequestOptions) => Promise<api.TaskHandle[]>} */
async function submitTasks(calls, { client, idempotencyKey }) {
  refuseMemberNames(calls);
  /** @type {api.schemas.SubmitTasksResponse[]} */
  const responses = await sendInBatches(
    calls.map((call) => call.task),
    (tasks, options) => send(client, operations.submitTasks({ tasks }), options),
    idempotencyKey,
  );
  return responses.flatMap(({ ids, existed }) =>
    ids.map((id, index) => submittedHandle(id, client, existed?.[index] ?? false)),
  );
}

/**
 * Checks calls that are sent together, and finds their client.
 * @param {string} owner @param {Iterable<api.Call>} given @param {api.Client} [chosen]
 */
function collect(owner, given, chosen) {
  const calls = [...expect(`The calls of ${owner}`, given, ITERABLE)];
  const client = chosen ?? calls[0]?.options?.client;
  for (const call of calls) {
    expect(`Each call of ${owner}`, call, [
      "the result of prepare()",
      (one) => one instanceof Call,
    ]);
    if (call.options.idempotencyKey) {
      throw new TypeError(`A call of ${owner} cannot have an idempotencyKey of its own.`);
    }
    if ((call.options.client ?? chosen) !== client) {
      throw new TypeError(`All calls of ${owner} must use the same client.`);
    }
  }
  return { calls, client };
}

/** @param {Iterable<api.Call>} given @param {api.RequestOptions} options */
async function submitAll(given, options = {}) {
  check("submitAll", options, REQUEST_OPTIONS);
  const { calls, client } = collect("submitAll", given, options.client);
  return Call.submitting(calls, (outgoing) => submitTasks(outgoing, { ...options, client }));
}

module.exports = { Call, SUBMIT_OPTIONS, checkWayIn, collect, refuseMemberNames, submitAll };
