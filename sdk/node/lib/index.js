// The entry point for both `require` and `import`, so that a process has one attempt context.
// api.d.ts documents it. Node finds the named exports only in a plain object literal.

const { Client, configure } = require("./client.js");
const { current } = require("./worker.js");
const {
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
  TaskFailed,
  Unavailable,
} = require("./errors.js");
const { group } = require("./group.js");
const { GroupHandle, TaskHandle } = require("./handles.js");
const { Queue } = require("./queue.js");
const { remote, submitAll, task } = require("./task.js");

module.exports = {
  BessemerError,
  Client,
  ConfigurationError,
  GroupFailed,
  GroupHandle,
  NotApplied,
  OutcomeUnknown,
  PartlyApplied,
  PermanentError,
  Queue,
  Rejected,
  ResultTimeout,
  Retry,
  TaskFailed,
  TaskHandle,
  Unavailable,
  configure,
  current,
  group,
  remote,
  submitAll,
  task,
};
