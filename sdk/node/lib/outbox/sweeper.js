// Sends the rows that their writers have left behind, in each process of a worker.

const timers = require("node:timers/promises");
const { substitutes } = require("../client.js");
const { hooks } = require("../hooks.js");
const { TIMEOUT_MS, stopwatch } = require("./sender.js");

/** @import { Sender } from "./sender.js" */

const SWEEP_EVERY_MS = 1000;
const STATUS_EVERY_MS = 30_000;
/** How long other sweepers leave the rows alone that one has taken. */
const CLAIM_MS = 10_000;

/** Those of all outboxes in this process. @type {Sender[]} */
const senders = [];
/** Set while this process is a worker's. @type {{ stop: AbortController, loops: Promise<void>[] } | undefined} */
let running;

/**
 * Sends the rows that are due now. Throws if the database or the cluster is unavailable.
 * @param {Sender} sender @param {AbortSignal} [signal]
 */
async function sendDue(sender, signal) {
  const { table, project } = sender;
  const limits = { timeoutMs: TIMEOUT_MS, signal };
  const startMs = Date.now();
  const total = { sent: 0, refused: 0 };
  for (;;) {
    const claim = () => table.claim(project, startMs, Math.max(startMs, Date.now()) + CLAIM_MS);
    const { read, sent, refused, outage } = await sender.send(claim, limits);
    signal?.throwIfAborted();
    if (outage) {
      const { id, error } = outage;
      await table.fail(id, { error: `${error}`, dueMs: Date.now() + CLAIM_MS, isRefused: false });
      throw error;
    }
    await sender.releaseKeys(limits);
    if (read === 0) return total;
    total.sent += sent;
    total.refused += refused;
  }
}

/** Sends the rows that are due now, and reports the status. @param {Sender} sender */
async function sweepOnce(sender) {
  const total = await sendDue(sender);
  await sender.reportStatus({ timeoutMs: TIMEOUT_MS });
  return total;
}

/**
 * Sweeps until the signal is aborted, and only logs errors.
 * @param {Sender} sender
 * @param {{ signal?: AbortSignal, ref: boolean }} options `ref` keeps the process alive.
 */
async function sweep(sender, { signal, ref }) {
  /** @param {unknown} error */
  const warn = (error) => {
    if (!signal?.aborted) sender.warn("Cannot sweep the outbox", error);
  };
  let sinceStatus = () => Infinity;
  while (!signal?.aborted) {
    const total = await sendDue(sender, signal).catch(warn);
    if (total?.sent || total?.refused || sinceStatus() >= STATUS_EVERY_MS) {
      sinceStatus = stopwatch();
      await sender.reportStatus({ timeoutMs: TIMEOUT_MS, signal }, true).catch(warn);
    }
    await timers.setTimeout(SWEEP_EVERY_MS, true, { signal, ref }).catch(() => {});
  }
}

/** @param {Sender} sender */
function launch(sender) {
  running?.loops.push(sweep(sender, { signal: running.stop.signal, ref: false }));
}

/** Sweeps all outboxes, also those that are created later. Returns a function that stops that. */
function startSweepers() {
  const own = { stop: new AbortController(), loops: [] };
  running = own;
  senders.forEach(launch);
  return async () => {
    running = undefined;
    own.stop.abort();
    await Promise.all(own.loops);
  };
}

/** A child of a task has the same variable, but runs start hooks only in a test mode. */
function startInWorker() {
  if (process.env._BESSEMER_MODULES && substitutes.length === 0) startSweepers();
}

/** @param {Sender} sender */
function register(sender) {
  senders.push(sender);
  launch(sender);
  hooks.onStart(startInWorker);
}

module.exports = { register, senders, startSweepers, sweep, sweepOnce };
