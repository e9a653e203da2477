// A pull queue of JSON messages.

const { sendInBatches } = require("./batches.js");
const { CLIENT, send } = require("./client.js");
const { consume } = require("./consumer.js");
const { expectJson } = require("./json.js");
const { Message } = require("./message.js");
const operations = require("./operations.js");
const {
  COUNT,
  DELAY,
  DURATION,
  HEADER,
  ITERABLE,
  NAME,
  between,
  check,
  expect,
} = require("./options.js");

/** @import * as api from "./api.js" */
/** @typedef {api.PostOptions & { deduplicationId?: string }} PostOptions */

const POST_OPTIONS = {
  delayMs: DELAY,
  expirationMs: DURATION,
  orderingKey: NAME,
  priority: COUNT,
  idempotencyKey: HEADER,
};
const RESERVE_OPTIONS = { count: between(1, 100), waitMs: DURATION, reservationMs: DURATION };

class Queue {
  #client;

  /** @param {string} name @param {{ client?: api.Client }} options */
  constructor(name, options = {}) {
    this.name = expect("A queue's name", name, NAME);
    this.#client = check("Queue", options, { client: CLIENT }).client;
  }

  /** @param {unknown} body @param {PostOptions} options */
  async post(body, options = {}) {
    expectJson(`The message for ${this.name}`, "body", body);
    const checked = check("post", options, { ...POST_OPTIONS, deduplicationId: NAME });
    return (await this.#post([body], checked))[0];
  }

  /** @param {Iterable<unknown>} given @param {api.PostOptions} options */
  async postAll(given, options = {}) {
    const bodies = [...expect("The bodies of postAll", given, ITERABLE)];
    expectJson(`A message for ${this.name}`, "bodies", bodies);
    return this.#post(bodies, check("postAll", options, POST_OPTIONS));
  }

  /** @param {api.ReserveOptions} options */
  async reserve(options = {}) {
    return this.#reserve(check("reserve", options, RESERVE_OPTIONS));
  }

  /** @param {import("./consumer.js").Handler} handler @param {api.ConsumeOptions} options */
  consume(handler, options = {}) {
    return consume(this.name, this.#reserve.bind(this), this.#ackAll.bind(this), handler, options);
  }

  info() {
    return send(this.#client, operations.getQueue(this.name));
  }

  /** @param {{ to?: string }} options */
  async redrive(options = {}) {
    const { to } = check("redrive", options, { to: NAME });
    let moved = 0;
    /** @type {string | undefined} */
    let cursor;
    do {
      const page = await send(this.#client, operations.redrive(this.name, { to, cursor }));
      moved += page.messages.filter(({ result }) => result === "moved").length;
      cursor = page.next;
    } while (cursor);
    return moved;
  }

  /** @param {unknown[]} bodies @param {PostOptions} options */
  async #post(bodies, options) {
    /** @type {api.schemas.NewMessage} */
    const shared = {
      delay_ms: options.delayMs,
      expiration_ms: options.expirationMs,
      ordering_key: options.orderingKey,
      priority: options.priority,
      deduplication_id: options.deduplicationId,
    };
    const responses = await sendInBatches(
      bodies.map((body) => ({ ...shared, body: JSON.stringify(body) })),
      (messages, key) => send(this.#client, operations.postMessages(this.name, { messages }), key),
      options.idempotencyKey,
    );
    return responses.flatMap(({ ids }) => ids);
  }

  /** @param {api.Message[]} reserved */
  #ackAll(reserved) {
    const messages = reserved.map(({ id, raw }) => ({ id, reservation_id: raw.reservation_id }));
    return send(this.#client, operations.ackMessages(this.name, { messages }));
  }

  /** @param {api.ReserveOptions} options @param {AbortSignal} [stop] */
  async #reserve({ count, waitMs, reservationMs }, stop) {
    const body = { count, wait_ms: waitMs, timeout_ms: reservationMs };
    const request = operations.reserveMessages(this.name, body);
    const { messages } = await send(this.#client, request, { waitMs, stop });
    return messages.map((raw) => new Message(this.name, raw, this.#client));
  }
}

module.exports = { Queue };
