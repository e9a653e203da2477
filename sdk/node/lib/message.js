// A reserved message.

const { send } = require("./client.js");
const { decodeField } = require("./json.js");
const operations = require("./operations.js");
const { DELAY, DURATION, check } = require("./options.js");

/** @import * as api from "./api.js" */

class Message {
  #queue;
  #client;
  #reservation;

  /** @param {string} queue @param {api.schemas.Message} raw @param {api.Client} [client] */
  constructor(queue, raw, client) {
    this.#queue = queue;
    this.#client = client;
    this.#reservation = { reservation_id: `${raw.reservation_id}` };
    this.id = raw.id;
    this.body = decodeField(raw.body, raw.body_base64);
    this.deliveries = raw.reserved_count;
    this.raw = raw;
  }

  async ack() {
    const messages = [{ id: this.id, ...this.#reservation }];
    await send(this.#client, operations.ackMessages(this.#queue, { messages }));
  }

  /** @param {{ delayMs?: number }} options */
  async release(options = {}) {
    const { delayMs } = check("release", options, { delayMs: DELAY });
    const body = { ...this.#reservation, delay_ms: delayMs };
    await send(this.#client, operations.releaseMessage(this.#queue, this.id, body));
  }

  /** @param {{ reservationMs?: number }} options */
  async extend(options = {}) {
    const { reservationMs } = check("extend", options, { reservationMs: DURATION });
    const body = { ...this.#reservation, timeout_ms: reservationMs };
    await send(this.#client, operations.extendMessage(this.#queue, this.id, body));
  }

  async bury() {
    await send(this.#client, operations.buryMessage(this.#queue, this.id, this.#reservation));
  }
}

module.exports = { Message };
