// The entry point for both `require` and `import`, so that a process has one attempt context.
// api.d.ts documents it. Node finds the named exports only in a plain object literal.

const { submitAll } = require("./calls.js");
const { Client, configure } = require("./client.js");
const { TypedValue, registerType } = require("./codec.js");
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
  SoftTimeout,
  StepError,
  TaskFailed,
  Unavailable,
  WaitTimeout,
} = require("./errors.js");
const { group } = require("./group.js");
const { GroupHandle, TaskHandle } = require("./handles.js");
const { hooks } = require("./hooks.js");
const { Limit } = require("./limits.js");
const { deleteTasks, listTasks } = require("./listing.js");
const { Outbox } = require("./outbox/outbox.js");
const { Queue } = require("./queue.js");
const { Schedule, listSchedules } = require("./schedule.js");
const { serve } = require("./serve.js");
const { sleep, step, stepKey, waitSignal, waitTasks } = require("./steps.js");
const { StreamOutput } = require("./stream-reader.js");
const { remote, task } = require("./task.js");
const { testing } = require("./testing.js");

module.exports = {
  BessemerError,
  Client,
  ConfigurationError,
  GroupFailed,
  GroupHandle,
  Limit,
  NotApplied,
  Outbox,
  OutcomeUnknown,
  PartlyApplied,
  PermanentError,
  Queue,
  Rejected,
  ResultTimeout,
  Retry,
  Schedule,
  SoftTimeout,
  StepError,
  StreamOutput,
  TaskFailed,
  TaskHandle,
  TypedValue,
  Unavailable,
  WaitTimeout,
  configure,
  current,
  deleteTasks,
  group,
  hooks,
  listSchedules,
  listTasks,
  registerType,
  remote,
  serve,
  sleep,
  step,
  stepKey,
  submitAll,
  task,
  testing,
  waitSignal,
  waitTasks,
};
