// Keeps signals from the application while its tasks must keep running.

/** The worker sends this signal after SIGTERM when it means to stop the process. */
const STOP_SIGNAL = "SIGSTKFLT";

/** While this is true, `STOP_SIGNAL` does not reach the application. */
let isStopHeld = false;

/** While this listener is registered, its signal does not end the process. */
function keepAlive() {}

/** Whether the application listens for the signal. @param {string} name */
const hasListener = (name) => process.listeners(name).some((listener) => listener !== keepAlive);

/**
 * Calls `onSignal` in place of the application's listeners and the default action.
 * @param {string[]} names
 * @param {(name: string) => void} onSignal
 * @returns {() => void} Ends the interception.
 */
function intercept(names, onSignal) {
  const { emit } = process;
  let isActive = true;
  /** @type {typeof emit} */
  const filter = (name, ...values) => {
    // Only a real signal comes with its number.
    if (!isActive || !names.includes(name) || typeof values[1] !== "number") {
      return emit.call(process, name, ...values);
    }
    onSignal(name);
    return false;
  };
  process.emit = filter;
  for (const name of names) {
    // Node binds `emit` when a signal gets its first listener, so earlier ones are added again.
    const listeners = process.rawListeners(name);
    process.removeAllListeners(name);
    for (const listener of [keepAlive, ...listeners]) process.on(name, listener);
  }
  return () => {
    isActive = false;
    for (const name of names) process.off(name, keepAlive);
    if (process.emit === filter) process.emit = emit;
  };
}

/**
 * Runs the application's listeners for a signal that was intercepted. Some libraries end the
 * process if theirs is the only listener, which `keepAlive` prevents.
 * @param {string} name
 */
function deliver(name) {
  process.on(name, keepAlive);
  try {
    process.emit(name, name);
  } finally {
    process.off(name, keepAlive);
  }
}

/**
 * Holds back a SIGTERM that a supervisor sent to every process, so that running tasks finish. The
 * application's listeners, or the default action, apply to `STOP_SIGNAL` instead.
 * @param {() => void} replace Asks for a new process, when this one sends SIGTERM to itself.
 * @returns {() => void} Ends the shield, and delivers a SIGTERM that it has held back.
 */
function shieldFromSigterm(replace) {
  let isPending = false;
  // A signal does not name its sender, and would arrive only after the task's answer.
  const { kill } = process;
  /** @type {typeof kill} */
  const noticeKill = (pid, signal) => {
    if (pid === process.pid && ["SIGTERM", 15].includes(signal ?? "SIGTERM")) replace();
    return kill.call(process, pid, signal);
  };
  process.kill = noticeKill;
  const release = intercept(["SIGTERM"], () => {
    isPending = true;
  });
  const stop = () => {
    if (isStopHeld) return;
    isPending = false;
    release();
    process.emit("SIGTERM", "SIGTERM");
  };
  /** @param {unknown} name */
  const onAdded = (name) => {
    if (name === "SIGTERM" && !process.listeners(STOP_SIGNAL).includes(stop)) {
      process.on(STOP_SIGNAL, stop);
    }
  };
  /** @param {unknown} name */
  const onRemoved = (name) => {
    if (name === "SIGTERM" && !hasListener(name)) process.off(STOP_SIGNAL, stop);
  };
  if (hasListener("SIGTERM")) onAdded("SIGTERM");
  process.on("newListener", onAdded).on("removeListener", onRemoved);
  return () => {
    process.off("newListener", onAdded).off("removeListener", onRemoved).off(STOP_SIGNAL, stop);
    if (process.kill === noticeKill) process.kill = kill;
    release();
    if (isPending) deliver("SIGTERM");
  };
}

/**
 * Calls `onStop` for `STOP_SIGNAL`, in place of its usual effect.
 * @param {() => void} onStop
 * @returns {() => void} Ends the hold. A signal that has arrived then has its usual effect.
 */
function holdStop(onStop) {
  let isPending = false;
  const hold = () => {
    isPending = true;
    onStop();
  };
  isStopHeld = true;
  process.on(STOP_SIGNAL, hold);
  return () => {
    isStopHeld = false;
    process.off(STOP_SIGNAL, hold);
    if (isPending) process.kill(process.pid, STOP_SIGNAL);
    isPending = false;
  };
}

module.exports = { deliver, hasListener, holdStop, intercept, shieldFromSigterm };
