// Generated from crates/deploy/src/keys.rs by sdk/generate. Do not edit.

const options = require("./options.js");

/** @import { BatchSettings, TaskSettings } from "./api.js" */

exports.SETTINGS = {
  retries: options.COUNT,
  retryDelayMs: options.DURATION,
  retryDelayMaxMs: options.DURATION,
  timeoutMs: options.DURATION,
  priority: options.oneOf(["low", "medium", "high"]),
  pool: options.NAME,
  memoryMib: options.COUNT,
  warmMin: options.COUNT,
  cpus: options.NUMBER,
  diskMib: options.COUNT,
  shmMib: options.COUNT,
  volumes: options.NAMES,
  devices: options.NAMES,
  maxConcurrency: options.COUNT,
  keyConcurrency: options.COUNT,
  rate: options.NAME,
  burst: options.COUNT,
  keyRate: options.NAME,
  keyBurst: options.COUNT,
  limit: options.NAME,
  maxUnfinished: options.COUNT,
  keepSuccessesMs: options.DURATION,
  keepFailuresMs: options.DURATION,
  instanceConcurrency: options.COUNT,
  batch: options.COUNT,
  batchWaitMs: options.DURATION,
  secrets: options.NAMES,
  allow: options.NAMES,
  aliases: options.NAMES,
  onAbort: options.NAME,
  atMostOnce: options.FLAG,
  disconnectGraceMs: options.DURATION,
  revision: options.oneOf(["latest", "pinned"]),
};

/** The fields of PutCode, without `limits`. @param {TaskSettings | BatchSettings} given */
exports.codeFields = (given) => ({
  retries: given.retries,
  retry_delay_ms: given.retryDelayMs,
  retry_delay_max_ms: given.retryDelayMaxMs,
  timeout_ms: given.timeoutMs,
  priority: given.priority,
  pool: given.pool,
  memory_mib: given.memoryMib,
  warm_min: given.warmMin,
  cpus: given.cpus,
  disk_mib: given.diskMib,
  shm_mib: given.shmMib,
  volumes: given.volumes,
  devices: given.devices,
  concurrency_max: given.maxConcurrency,
  instance_concurrency: given.instanceConcurrency,
  batch: given.batch,
  batch_wait_ms: given.batchWaitMs,
  secrets: given.secrets,
  allow: given.allow,
  aliases: given.aliases,
  on_abort: given.onAbort,
  at_most_once: given.atMostOnce,
  disconnect_grace_ms: given.disconnectGraceMs,
  revision_policy: given.revision,
});

/** The fields of `limits`. @param {TaskSettings | BatchSettings} given */
exports.limitFields = (given) => ({
  key_concurrency: given.keyConcurrency,
  rate: given.rate,
  burst: given.burst,
  key_rate: given.keyRate,
  key_burst: given.keyBurst,
  limit: given.limit,
  unfinished_max: given.maxUnfinished,
  keep_successes_ms: given.keepSuccessesMs,
  keep_failures_ms: given.keepFailuresMs,
});
