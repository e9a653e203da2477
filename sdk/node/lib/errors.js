// The errors that the SDK throws, and the two that handlers throw to control retries.

const { DELAY, TEXT, check, expect } = require("./options.js");

class BessemerError extends Error {
  name = this.constructor.name;
}

class ConfigurationError extends BessemerError {}
class Unavailable extends BessemerError {}
class NotApplied extends Unavailable {}
class ResultTimeout extends BessemerError {}

class Rejected extends BessemerError {
  /** @param {number} status @param {string} code @param {string} detail */
  constructor(status, code, detail) {
    super(`${detail} (${code})`);
    this.status = status;
    this.code = code;
  }
}

class OutcomeUnknown extends Unavailable {
  /** @param {string} reason @param {string} idempotencyKey */
  constructor(reason, idempotencyKey) {
    super(`The request may or may not have been applied: ${reason}`);
    this.idempotencyKey = idempotencyKey;
  }
}

class PartlyApplied extends BessemerError {
  /** @param {string[]} ids @param {string} idempotencyKey @param {unknown} cause */
  constructor(ids, idempotencyKey, cause) {
    super(`The first ${ids.length} items were applied. The next batch failed: ${cause}`, { cause });
    this.ids = ids;
    this.idempotencyKey = idempotencyKey;
  }
}

class TaskFailed extends BessemerError {
  errorType = "";
  traceback = "";
  superseded = false;

  /** @param {string} taskId @param {string} state @param {string} [detail] @param {string} [code] */
  constructor(taskId, state, detail, code) {
    super(
      `Task ${taskId}${code ? ` of ${code}` : ""} ended as ${state}${detail ? `: ${detail}` : ""}`,
    );
    this.taskId = taskId;
    this.state = state;
  }
}

class GroupFailed extends BessemerError {
  /** @param {string} group @param {string} state @param {string} [detail] */
  constructor(group, state, detail) {
    super(`Group ${group} ended as ${state}${detail ? `: ${detail}` : ""}`);
    this.group = group;
    this.state = state;
  }
}

class SoftTimeout extends Error {
  name = this.constructor.name;
}

class Retry extends Error {
  name = this.constructor.name;

  /** @param {{ afterMs?: number, cause?: unknown }} options */
  constructor(message = "Retry requested", options = {}) {
    super(expect("The message of Retry", message, TEXT), options);
    const { cause: _, ...rest } = options;
    const { afterMs } = check("Retry", rest, { afterMs: DELAY });
    /** The runner's retry hint, in seconds. */
    this.bessemerRetry = afterMs === undefined ? undefined : afterMs / 1000;
  }
}

class PermanentError extends Error {
  name = this.constructor.name;
  bessemerRetry = false;
}

class StepError extends PermanentError {}

class WaitTimeout extends BessemerError {
  /** A retry would read the same outcome. */
  bessemerRetry = false;
}

/**
 * Sets what an error, or every error of a class, means to the cluster. A minifier may rename classes.
 * @type {<T extends object>(error: T, cause: string) => T}
 */
const withCause = (error, value) => Object.defineProperty(error, "bessemerCause", { value });

withCause(Retry.prototype, "retry_requested");
withCause(WaitTimeout.prototype, "wait_timed_out");
withCause(TaskFailed.prototype, "child_failed");
withCause(GroupFailed.prototype, "child_failed");

/** The cluster decides whether such a task fails or waits. @param {string} message */
const unfit = (message) => withCause(new PermanentError(message), "unfit");

/** @type {(error: unknown, code: string) => boolean} */
const isRejected = (error, code) => error instanceof Rejected && error.code === code;

module.exports = {
  BessemerError,
  ConfigurationError,
  GroupFailed,
  NotApplied,
  OutcomeUnknown,
  PartlyApplied,
  PermanentError,
  Rejected,
  ResultTimeout,
  Retry,
  SoftTimeout,
  StepError,
  TaskFailed,
  Unavailable,
  WaitTimeout,
  isRejected,
  unfit,
  withCause,
};
