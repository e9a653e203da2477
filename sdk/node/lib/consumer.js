// The consumer loop.
// Invariant: it reserves only what it can start at once, and settles all of that before it returns.

const { setImmediate } = require("node:timers/promises");
const { Acks } = require("./acks.js");
const { pause } = require("./client.js");
const { Unavailable, isRejected } = require("./errors.js");
const { FUNCTION, SIGNAL, between, check, expect } = require("./options.js");

/** @import * as api from "./api.js" */
/** @typedef {(body: any, delivery: api.Delivery) => unknown} Handler */
/** @typedef {(error: unknown, delivery?: api.Delivery) => void} Report */

/** Short, because a stop waits for the poll: abandoning it could strand reserved messages. */
const POLL_MS = 2000;
const RESERVE_RETRY_MS = 1000;
/** Of one reserve, and of one ack. */
const MESSAGES_MAX = 100;
const RESERVATION_MS_DEFAULT = 30_000;
const BACKOFF_MS_MAX = 600_000;
const DAY_MS = 86_400_000;
const STOP_SIGNALS = ["SIGINT", "SIGTERM"];
const OPTIONS = {
  concurrency: between(1, 10_000),
  reservationMs: between(1000, DAY_MS),
  signal: SIGNAL,
  onError: FUNCTION,
};

/** Follows the same retry hints as a runner. @param {api.Message} message @param {any} error */
function settleFailed(message, error) {
  const hint = error?.bessemerRetry;
  if (hint === false) return message.bury();
  if (typeof hint === "number" && hint >= 0) {
    return message.release({ delayMs: Math.min(7 * DAY_MS, hint * 1000) });
  }
  const backoffMs = Math.min(BACKOFF_MS_MAX, 1000 * 2 ** message.deliveries);
  return message.release({ delayMs: (backoffMs * (1 + Math.random())) / 2 });
}

/**
 * @param {api.Message} message
 * @param {Handler} handler
 * @param {number} reservationMs
 * @param {Report} report
 * @param {Acks} acks
 */
async function deliver(message, handler, reservationMs, report, acks) {
  const [handled, lost] = [new AbortController(), new AbortController()];
  const { id, deliveries, raw } = message;
  const delivery = { id, deliveries, raw, signal: lost.signal };
  const keepReserved = async () => {
    while (!lost.signal.aborted && (await pause(reservationMs / 3, handled.signal))) {
      await message.extend({ reservationMs }).catch((error) => {
        if (handled.signal.aborted) return;
        if (!(error instanceof Unavailable)) lost.abort(error);
        report(error, delivery);
      });
    }
  };
  const extending = keepReserved();
  /** @param {unknown} error */
  const onError = (error) => report(error, delivery);
  let settle = () => acks.add({ message, onError });
  try {
    await handler(message.body, delivery);
  } catch (error) {
    onError(error);
    settle = () => settleFailed(message, error);
  }
  handled.abort();
  if (!lost.signal.aborted) await settle().catch(onError);
  await extending;
}

/**
 * The listeners go with the first stop, so a second signal ends the process.
 * @param {AbortSignal} [signal]
 */
function stopController(signal) {
  const controller = new AbortController();
  const stop = () => controller.abort();
  controller.signal.addEventListener("abort", () => {
    signal?.removeEventListener("abort", stop);
    for (const name of STOP_SIGNALS) process.off(name, stop);
  });
  if (signal?.aborted) stop();
  else if (signal) signal.addEventListener("abort", stop);
  else for (const name of STOP_SIGNALS) process.on(name, stop);
  return controller;
}

/**
 * @param {string} queue
 * @param {(options: api.ReserveOptions, stop: AbortSignal) => Promise<api.Message[]>} reserve
 * @param {import("./acks.js").AckAll} ackAll
 * @param {Handler} handler
 * @param {api.ConsumeOptions} options
 */
async function consume(queue, reserve, ackAll, handler, options) {
  expect("The handler of consume", handler, FUNCTION);
  check("consume", options, OPTIONS);
  const { concurrency = 1, reservationMs = RESERVATION_MS_DEFAULT, onError } = options;
  const stop = stopController(options.signal);
  /** @type {unknown[]} */
  const fatal = [];
  /** @param {unknown} error */
  const fail = (error) => {
    fatal.push(error);
    stop.abort();
  };
  /** @type {Report} */
  const report = (error, delivery) => {
    try {
      if (onError) onError(error, delivery);
      else console.error("Queue %s%s:", queue, delivery ? `, message ${delivery.id}` : "", error);
    } catch (thrown) {
      fail(thrown);
    }
  };
  const acks = new Acks(ackAll, Math.min(MESSAGES_MAX, concurrency));
  let running = 0;
  let onSettled = () => {};
  const nextSettled = () =>
    new Promise((resolve) => {
      onSettled = () => resolve(undefined);
    });
  let lastError = "";

  while (!stop.signal.aborted) {
    const count = Math.min(MESSAGES_MAX, concurrency - running);
    try {
      for (const message of await reserve({ count, reservationMs, waitMs: POLL_MS }, stop.signal)) {
        running += 1;
        deliver(message, handler, reservationMs, report, acks)
          .catch(fail)
          .finally(() => {
            running -= 1;
            onSettled();
          });
      }
      lastError = "";
    } catch (error) {
      // The first post creates the queue, so a consumer may start before it exists.
      if (!(error instanceof Unavailable) && !isRejected(error, "QueueMissing")) fail(error);
      else if (`${error}` !== lastError) report(error);
      lastError = `${error}`;
      await pause(RESERVE_RETRY_MS, stop.signal);
    }
    if (running === concurrency) await nextSettled();
    // The next reserve also serves the handlers that return in this turn of the event loop.
    await setImmediate();
  }
  while (running > 0) await nextSettled();
  if (fatal.length > 0) throw fatal[0];
}

module.exports = { consume };
