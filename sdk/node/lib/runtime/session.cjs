// The tasks that a worker has sent to this process: their asynchronous context, output and
// interrupts.

const { AsyncLocalStorage } = require("node:async_hooks");
const { writeSync } = require("node:fs");
const { Stream } = require("./stream.cjs");

/**
 * @typedef {object} Meta
 * @property {string} function
 * @property {number} deadline_ms
 * @property {string} arn
 * @property {boolean} is_json
 * @property {number} concurrency
 * @property {Record<string, string>} variables
 * @property {string[]} [exported]
 * @property {boolean} [at_most_once]
 * @property {string} [leftovers] Is set if earlier tasks have left other writers of output behind.
 */
/**
 * @typedef {object} Task
 * @property {string} id
 * @property {Meta} meta
 * @property {boolean} isShared Whether other tasks may run in the process at the same time.
 * @property {AbortController} [interrupt] It is created on first use.
 * @property {() => void} [releaseStop] Is set while the loader holds the stop signal for the task.
 * @property {string} [uncaught] The loader's report of an uncaught error that the task caused.
 */
/**
 * @typedef {object} Listener
 * @property {(task: Task, body: Uint8Array) => void} onEvent It must lead to a call of `answer`.
 * @property {() => void} onRetire
 * @property {(reason: string) => void} onRefusal
 * @property {(error?: Error) => void} onLoss
 */
/**
 * @typedef {object} Host What the SDK learns about a task, under the key `HOST` of its context.
 * @property {boolean} isAlone Whether the task has the process to itself.
 * @property {() => void} [onSignalRead] Reports that the function has read its abort signal.
 */

const HOST = Symbol.for("bessemer.host");
/** The optional parts of the protocol that a session supports, for its `hello`. */
const FEATURES = ["ping", "leftovers"];
const LOG_FRAME_BYTES_MAX = 1 << 20;
/** Beyond this backlog, output goes to the process's own streams, which block. */
const UNSENT_BYTES_MAX = 16 << 20;
/** A longer answer gains nothing from sharing a write. */
const HELD_LENGTH_MAX = 16 << 10;
/** @type {Map<string, string>} */
const INTERRUPTS = new Map([
  ["timeout", "The task timed out"],
  ["cancel", "The task was cancelled"],
]);

/** Makes writes synchronous, because a task's output must be in the pipe when the task ends. */
function blockOnOutput() {
  for (const stream of [process.stdout, process.stderr]) stream._handle?.setBlocking?.(true);
}

/**
 * Makes loggers such as pino use `process.stdout`. They write to its descriptor, where no task can
 * be told from another, unless `write` has been replaced when they are created.
 */
function steerLoggers() {
  for (const output of [process.stdout, process.stderr]) {
    const prototype = Object.getPrototypeOf(output);
    if (output.write !== prototype.write) continue;
    output.write = (...values) => prototype.write.apply(output, values);
  }
}

/** Returns undefined on Node 14, which has no AbortController. @param {Task} task */
function interruptOf(task) {
  if (!task.interrupt && typeof AbortController === "function") {
    task.interrupt = new AbortController();
  }
  return task.interrupt;
}

class Session {
  stream = new Stream();
  /** @type {Map<string, Task>} */
  running = new Map();
  /** The task that started a timer or a promise. @type {AsyncLocalStorage<Task | undefined>} */
  owner = new AsyncLocalStorage();
  /** Whether output is sent in `log` frames. That starts with the first task that needs it. */
  #isAttributing = false;
  /** Whether tasks have shared the process. */
  hasShared = false;
  #isAttached;
  /** @type {(() => void)[]} */
  #restoreOutput = [];

  /** A worker cannot read the output of an attached process, so all of it is sent in frames. */
  constructor(isAttached = false) {
    this.#isAttached = isAttached;
  }

  /** @param {import("./stream.cjs").Address} address @param {Listener} listener */
  open(address, listener) {
    // This ends the import, whose changes to schedules belong to the release.
    Reflect.set(globalThis, Symbol.for("bessemer.serving"), true);
    /** @type {import("./stream.cjs").OnFrame} */
    const onFrame = (kind, id, meta, body) => {
      if (kind === "event") this.#start(id, meta, body, listener);
      // The tasks that have already arrived run first, until they end or wait.
      else if (kind === "ping") setImmediate(() => this.stream.send("pong", "-", ""));
      else if (kind === "note") writeSync(2, `${String(body).trimEnd()}\n`);
      else if (kind === "retire" || kind === "refused") {
        this.stream.close();
        if (kind === "retire") listener.onRetire();
        else listener.onRefusal(String(body));
      } else {
        const [task, message] = [this.running.get(id), INTERRUPTS.get(kind)];
        if (task && message) this.interrupt(task, message);
      }
    };
    this.stream.connect(address, onFrame, listener.onLoss);
  }

  /** @param {Task} task @param {string} kind @param {string | Uint8Array} body */
  answer(task, kind, body) {
    this.running.delete(task.id);
    const isShort = typeof body === "string" && body.length <= HELD_LENGTH_MAX;
    const mayHold = isShort && this.running.size > 0 && !task.meta.at_most_once;
    if (mayHold) this.stream.sendSoon(kind, task.id, body);
    else this.stream.send(kind, task.id, body);
  }

  /** @param {Task} task @param {string} message */
  interrupt(task, message) {
    this.stream.send("log", task.id, `[bessemer] ${message}; aborting its signal.\n`);
    const reason = Object.assign(new Error(message), { name: "TaskInterrupted" });
    this.owner.run(task, () => interruptOf(task)?.abort(reason));
  }

  /** Closes the connection, and gives the output streams back to the application. */
  close() {
    this.stream.close();
    this.running.clear();
    for (const restore of this.#restoreOutput.splice(0)) restore();
  }

  /** @param {string} id @param {Uint8Array} text @param {Uint8Array} body @param {Listener} listener */
  #start(id, text, body, listener) {
    /** @type {Task} */
    let task;
    try {
      const meta = JSON.parse(String(text));
      task = { id, meta, isShared: meta.concurrency > 1 };
    } catch {
      return this.stream.reject();
    }
    if (task.isShared) this.hasShared = true;
    if (!this.#isAttributing && this.#needsFrames(task)) this.#attributeOutput();
    this.running.set(id, task);
    this.owner.run(task, () => listener.onEvent(task, body));
  }

  /** @param {Task} task */
  #needsFrames(task) {
    return task.isShared || this.#isAttached || Boolean(task.meta.leftovers);
  }

  /** The task whose log gets the current write in a frame, if any. */
  #writer() {
    const task = this.owner.getStore();
    if (task && this.running.has(task.id)) {
      return this.#needsFrames(task) ? task : undefined;
    }
    // A task that runs alone gets all output, as it would through a worker's pipe.
    return this.#isAttached ? [...this.running.values()].find((one) => !one.isShared) : undefined;
  }

  #attributeOutput() {
    this.#isAttributing = true;
    for (const output of [process.stdout, process.stderr]) {
      // This method is below `write`, which a logger may have bound or wrapped at import.
      const plain = output._write;
      /** @type {typeof plain} */
      const attributed = (chunk, encoding, done) => {
        const task = this.#writer();
        if (!task || this.stream.socket.writableLength > UNSENT_BYTES_MAX) {
          return plain.call(output, chunk, encoding, done);
        }
        const data = typeof chunk === "string" ? Buffer.from(chunk, encoding) : chunk;
        for (let start = 0; start < data.length; start += LOG_FRAME_BYTES_MAX) {
          this.stream.send("log", task.id, data.subarray(start, start + LOG_FRAME_BYTES_MAX));
        }
        if (this.#isAttached) plain.call(output, chunk, encoding, done);
        else done();
      };
      output._write = attributed;
      this.#restoreOutput.push(() => {
        if (output._write === attributed) output._write = plain;
      });
    }
  }
}

module.exports = {
  FEATURES,
  HOST,
  INTERRUPTS,
  Session,
  blockOnOutput,
  interruptOf,
  steerLoggers,
};
