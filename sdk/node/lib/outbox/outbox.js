// Submits calls and groups inside a database transaction. docs/reference/outbox.md has the rules.

const { randomBytes } = require("node:crypto");
const { split } = require("../batches.js");
const { Call } = require("../calls.js");
const { CLIENT, Client, clientOf, substitutes } = require("../client.js");
const { requestingAttempt } = require("../context.js");
const { BessemerError } = require("../errors.js");
const { plans } = require("../group.js");
const { attemptTrace } = require("../metadata.js");
const operations = require("../operations.js");
const { COUNT, ITERABLE, NAME, NAMES, SIGNAL, check, expect } = require("../options.js");
const { withAcceptUnknown } = require("../unregistered.js");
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
const ANY_ORDER = "Rows are sent in any order, so a late row could overwrite newer arguments";
const UNSAFE = {
  replace: `${ANY_ORDER}. Use supersede, with which the highest number wins`,
  delayMaxMs: ANY_ORDER,
  idempotencyKey: "The row's id is the key. Use once or unique to merge separate submits",
  client: "Give the client to the Outbox instead",
};
const UNSAFE_IN_CALL = { ...UNSAFE, member: "It applies only in a group" };
const NOT_IN_GROUP = "It does not apply in a group";
const UNSAFE_IN_GROUP = {
  ...UNSAFE,
  expiresMs: "Leaving out an expired member would change the group's results",
  unique: NOT_IN_GROUP,
  once: NOT_IN_GROUP,
  reference: NOT_IN_GROUP,
};

/** @param {object} options @param {Record<string, string>} reasons By the option's name. */
function refuseUnsafe(options, reasons) {
  for (const [name, reason] of Object.entries(reasons)) {
    if ((Reflect.get(options, name) ?? false) === false) continue;
    throw new TypeError(`An outbox refuses the option ${name}. ${reason}.`);
  }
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
    if (job instanceof Call) return (await this.submitAll(transaction, [job]))[0];
    const plan = plans.get(job);
    if (!plan) throw new TypeError("An outbox takes the result of prepare() or of group().");
    const table = this.#tableIn(transaction);
    refuseUnsafe(plan, UNSAFE);
    const id = newId();
    return plan.submitting(async (group, requests, outgoing) => {
      for (const { options } of outgoing) refuseUnsafe(options, UNSAFE_IN_GROUP);
      await this.#write(table, id, requests);
      return new OutboxHandle(id, { group }, this.#source);
    });
  }

  /** @param {api.Sql} transaction @param {Iterable<api.Call>} given @returns {Promise<any[]>} */
  async submitAll(transaction, given) {
    const table = this.#tableIn(transaction);
    const calls = [...expect("The calls of an outbox", given, ITERABLE)];
    for (const call of calls) {
      expect("Each call of an outbox", call, [
        "the result of prepare()",
        (one) => one instanceof Call,
      ]);
    }
    if (calls.length === 0) return [];
    const id = newId();
    return Call.submitting(calls, async (outgoing) => {
      const tasks = outgoing.map(({ task, options }) => {
        refuseUnsafe(options, UNSAFE_IN_CALL);
        return { ...task, early_id: newEarlyId() };
      });
      const requests = split(tasks).map((tasks) => ({
        request: operations.submitTasks({ tasks }),
      }));
      await this.#write(table, id, requests);
      return tasks.map(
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
   */
  async #write(table, id, requests) {
    checkLimits(requests.map(({ request }) => request));
    const mode = substitutes.at(-1);
    const project = mode ? TEST_PROJECT : this.#sender.project;
    // A sweeper has another client, token and imports, so the row has what they decide.
    const accepts = mode ? () => false : Client.waitsFor(clientOf(this.#source.client));
    const content = encodeRow(
      requests.map(({ request, trace = attemptTrace() }) => ({
        request: withAcceptUnknown(request, accepts),
        trace,
      })),
      requestingAttempt()?.TASK_KEY,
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
