// Submits calls and groups inside a database transaction. docs/reference/outbox.md has the rules.

const { randomBytes } = require("node:crypto");
const { split } = require("../batches.js");
const { Call, collect, refuseMemberNames } = require("../calls.js");
const { CLIENT, Client, clientOf, substitutes } = require("../client.js");
const { requestingAttempt } = require("../context.js");
const { BessemerError } = require("../errors.js");
const { plans } = require("../group.js");
const { attemptTrace } = require("../metadata.js");
const operations = require("../operations.js");
const { COUNT, HEADER, NAME, NAMES, SIGNAL, check, expect } = require("../options.js");
const { waitingForms } = require("../unregistered.js");
const { boundedQueryOf, queryOf } = require("./database.js");
const { TEST_PROJECT, TestRows } = require("./eager.js");
const { encodeRow } = require("./format.js");
const { OutboxHandle } = require("./handle.js");
const { checkLimits } = require("./limits.js");
const { Location } = require("./location.js");
const { HEAD_START_MS, Recent } = require("./recent.js");
const { Sender, TIMEOUT_MS } = require("./sender.js");
const { register, sweep, sweepOnce } = require("./sweeper.js");
const { MIGRATION, Table } = require("./table.js");

/** @import * as api from "../api.js" */
/** @import { Wait } from "../handles.js" */
/** @import { Traced } from "./format.js" */

const LIST_ROWS_DEFAULT = 100;

/** @param {{ client?: api.Client }} options */
function refuseClient({ client }) {
  if (client) throw new TypeError("An outbox refuses the option client. Give it to the Outbox.");
}

const newId = () => randomBytes(16).toString("hex");
const newEarlyId = () => `ea${randomBytes(11).toString("hex")}`;

class Outbox {
  static migration = MIGRATION;

  #database;
  #table;
  #location;
  #sender;
  #recent;
  #testRows;
  /** @type {import("./handle.js").Source} */
  #source;

  /** @param {api.Sql} database @param {api.OutboxOptions} options */
  constructor(database, options = {}) {
    const checked = check("Outbox", options, { client: CLIENT, name: NAME });
    this.#database = database;
    this.#table = new Table(boundedQueryOf("The database of an Outbox", database));
    this.#location = new Location(database);
    this.#sender = new Sender(this.#table, checked);
    this.#recent = new Recent(this.#sender);
    this.#testRows = new TestRows(this.#table);
    this.#source = { client: checked.client, deliver: (id, wait) => this.#deliver(id, wait) };
    register(this.#sender);
  }

  /**
   * @param {api.Sql} transaction @param {api.Call | api.Group<any, any>} job
   * @returns {Promise<any>}
   */
  async submit(transaction, job) {
    if (job instanceof Call)
      return (await this.#submitCalls(transaction, [job], ([call]) => call.options))[0];
    const plan = plans.get(job);
    if (!plan) throw new TypeError("An outbox takes the result of prepare() or of group().");
    const table = this.#tableIn(transaction);
    refuseClient(plan);
    const id = newId();
    return plan.submitting(async (group, requests, outgoing) => {
      for (const { options } of outgoing) refuseClient(options);
      await this.#write(table, id, requests);
      return new OutboxHandle(id, { group }, this.#source);
    });
  }

  /**
   * @param {api.Sql} transaction @param {Iterable<api.Call>} given
   * @param {Pick<api.RequestOptions, "idempotencyKey">} options
   */
  async submitAll(transaction, given, options = {}) {
    const checked = check("submitAll", options, { idempotencyKey: HEADER });
    const { calls } = collect("an outbox", given);
    return this.#submitCalls(transaction, calls, () => checked);
  }

  /**
   * @param {api.Sql} transaction @param {api.Call[]} calls
   * @param {(outgoing: api.Call[]) => api.RequestOptions} optionsOf
   * @returns {Promise<any[]>}
   */
  async #submitCalls(transaction, calls, optionsOf) {
    const table = this.#tableIn(transaction);
    if (calls.length === 0) return [];
    const id = newId();
    return Call.submitting(calls, async (outgoing) => {
      refuseMemberNames(outgoing);
      for (const { options } of outgoing) refuseClient(options);
      // The batches are those of a direct submit, so that the caller's key matches each of them.
      const batches = split(outgoing.map(({ task }) => task)).map((tasks) =>
        tasks.map((task) => ({ ...task, early_id: newEarlyId() })),
      );
      const requests = batches.map((tasks) => ({ request: operations.submitTasks({ tasks }) }));
      await this.#write(table, id, requests, optionsOf(outgoing).idempotencyKey);
      return batches
        .flat()
        .map(
          ({ early_id, reference }) =>
            new OutboxHandle(id, { id: early_id, reference: reference ?? early_id }, this.#source),
        );
    });
  }

  flush() {
    return substitutes.length > 0 ? this.#testRows.flush() : this.#recent.flush();
  }

  send() {
    return sweepOnce(this.#sender);
  }

  /** @param {{ signal?: AbortSignal }} options */
  async sweep(options = {}) {
    await sweep(this.#sender, { ...check("sweep", options, { signal: SIGNAL }), ref: true });
  }

  /** @param {{ limit?: number }} options */
  async list(options = {}) {
    return this.#table.list(check("list", options, { limit: COUNT }).limit ?? LIST_ROWS_DEFAULT);
  }

  /** @param {readonly string[]} [ids] */
  async retry(ids) {
    return this.#table.retry(ids === undefined ? ids : [...expect("The ids of retry", ids, NAMES)]);
  }

  /** @param {readonly string[]} ids */
  async discard(ids) {
    const deleted = await this.#table.delete([...expect("The ids of discard", ids, NAMES)]);
    await this.#sender
      .reportStatus({ timeoutMs: TIMEOUT_MS })
      .catch((error) => this.#sender.warn("Cannot report on the outbox", error));
    return deleted.length;
  }

  /** @param {api.Sql} transaction */
  #tableIn(transaction) {
    if (transaction === this.#database) {
      throw new TypeError(
        "An outbox submit needs a connection of its own. Give the Outbox a pool, and give submit " +
          "the client that has run BEGIN.",
      );
    }
    return new Table(queryOf("The first argument of an outbox submit", transaction));
  }

  /**
   * @param {Table} table @param {string} id
   * @param {(Pick<Traced, "request"> & Partial<Traced>)[]} requests
   * @param {string} [callerKey]
   */
  async #write(table, id, requests, callerKey) {
    checkLimits(
      requests.map(({ request }) => request),
      callerKey,
    );
    const mode = substitutes.at(-1);
    const project = mode ? TEST_PROJECT : this.#sender.project;
    // A sweeper has another client, token and imports, so the row has what they decide.
    const accepts = mode ? () => false : Client.waitsFor(clientOf(this.#source.client));
    const { TASK_ID: writer, TASK_KEY: key } = requestingAttempt() ?? {};
    const content = encodeRow(
      requests.map(({ request, trace = attemptTrace() }) => ({
        request: waitingForms(request, accepts).at(-1) ?? request,
        trace,
      })),
      { writer, key, callerKey },
    );
    const createdMs = Date.now();
    const dueMs = createdMs + HEAD_START_MS;
    await this.#location.insert(table, { id, project, createdMs, dueMs, ...content });
    if (mode) this.#testRows.add(id, mode);
    else this.#recent.add(id);
  }

  /** @param {string} id @param {Wait} wait */
  async #deliver(id, wait) {
    if (substitutes.length > 0) {
      await this.#testRows.flush();
      return true;
    }
    const read = async () => {
      const rows = await this.#table.read(this.#sender.project, [id]);
      if (rows[0]?.refused) {
        throw new BessemerError(`The outbox row ${id} was refused, and is kept: ${rows[0].error}`);
      }
      return rows;
    };
    const timeoutMs = Math.min(TIMEOUT_MS, wait.sendOptions(0).timeoutMs ?? TIMEOUT_MS);
    const limits = { timeoutMs, signal: wait.signal };
    const { outage, refused } = await this.#sender.send(read, limits);
    if (outage) this.#sender.warn("Still waiting for an outbox row", outage.error);
    else await this.#sender.releaseKeys(limits);
    return !outage && refused === 0;
  }
}

module.exports = { Outbox };
