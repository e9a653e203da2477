// The acks of one consumer. Whoever sends one also sends those that arrive in the meantime.
// Invariant: an ack is left to another sender only as one of fewer than `waitingMax`.

const { setImmediate } = require("node:timers/promises");
const { Rejected } = require("./errors.js");

/** @import * as api from "./api.js" */
/** @typedef {{ message: api.Message, onError: (error: unknown) => void }} Ack */
/** @typedef {(messages: api.Message[]) => Promise<unknown>} AckAll */

class Acks {
  #ackAll;
  #waitingMax;
  /** @type {Ack[]} */
  #waiting = [];
  #senders = 0;

  /** @param {AckAll} ackAll @param {number} waitingMax */
  constructor(ackAll, waitingMax) {
    this.#ackAll = ackAll;
    this.#waitingMax = waitingMax;
  }

  /** Resolves at once if another call will send it. `onError` must not throw. @param {Ack} ack */
  async add(ack) {
    const count = this.#waiting.push(ack);
    if (this.#senders > 0 && count < this.#waitingMax) return;
    this.#senders += 1;
    // Other handlers may return in this turn of the event loop.
    await setImmediate();
    while (this.#waiting.length > 0) await this.#send(this.#waiting.splice(0, this.#waitingMax));
    this.#senders -= 1;
  }

  /** @param {Ack[]} acks */
  async #send(acks) {
    try {
      await this.#ackAll(acks.map(({ message }) => message));
    } catch (error) {
      if (error instanceof Rejected && acks.length > 1) {
        // One lost reservation refuses the whole request.
        await this.#send(acks.slice(0, acks.length >> 1));
        await this.#send(acks.slice(acks.length >> 1));
      } else {
        for (const { onError } of acks) onError(error);
      }
    }
  }
}

module.exports = { Acks };
