// Generated from crates/deploy/src/keys.rs by sdk/generate. Do not edit.

/**
 * @typedef {import("../tasks/common.js").Destination} TaskDestination
 * @typedef {{label: string, type: string, min?: number, max?: number, options?: string[],
 *   step?: string, placeholder?: string}} Input The props of a `Field`. The first option is
 *   the default.
 */

/**
 * @typedef {object} Settings
 * @property {string} [image]
 * @property {string} [command]
 * @property {string} [file_name]
 * @property {string} [runtime]
 * @property {string} [config]
 * @property {Record<string, string>} [env]
 * @property {number} [concurrency_max]
 * @property {number} [retries]
 * @property {number} [retry_delay_ms]
 * @property {"low" | "medium" | "high"} [priority]
 * @property {boolean} [reuse]
 * @property {string} [stack]
 * @property {boolean} [writable_root]
 * @property {Array<string>} [secrets]
 * @property {Array<string>} [allow]
 * @property {TaskDestination} [on_success]
 * @property {TaskDestination} [on_failure]
 * @property {boolean} [warm]
 * @property {string} [handler]
 * @property {number} [warm_min]
 * @property {number} [retry_delay_max_ms]
 * @property {string} [pool]
 * @property {number} [timeout_ms]
 * @property {number} [memory_mib]
 * @property {boolean} [lambda_compat]
 * @property {boolean} [on_workers]
 * @property {boolean} [at_most_once]
 * @property {string} [on_abort]
 * @property {number} [instance_concurrency]
 * @property {"pinned" | "latest"} [revision_policy]
 * @property {string} [architecture]
 * @property {number} [disconnect_grace_ms]
 * @property {number} [cpus]
 * @property {number} [disk_mib]
 * @property {number} [shm_mib]
 * @property {Array<string>} [devices]
 * @property {Array<string>} [volumes]
 * @property {number} [batch]
 * @property {number} [batch_wait_ms]
 * @property {TaskDestination} [on_cancel]
 * @property {Array<string>} [aliases]
 * @property {string} [git_commit]
 */

/**
 * @typedef {object} Limits
 * @property {number} [concurrency_max]
 * @property {number} [key_concurrency]
 * @property {string} [rate]
 * @property {number} [burst]
 * @property {string} [key_rate]
 * @property {number} [key_burst]
 * @property {string} [limit]
 * @property {number} [unfinished_max]
 * @property {number} [keep_successes_ms]
 * @property {number} [keep_failures_ms]
 */

/** The plain settings of a revision, by API field. @type {Record<string, Input>} */
export const SETTING_INPUTS = {
  retries: { label: "Retries", type: "number", min: 0, max: 100, placeholder: "On request" },
  retry_delay_ms: { label: "Retry delay", type: "duration", placeholder: "1s to 10m" },
  retry_delay_max_ms: { label: "Back off up to", type: "duration", placeholder: "Fixed if a delay is set" },
  priority: { label: "Priority", type: "select", options: ["low", "medium", "high"] },
  memory_mib: { label: "Memory in MiB", type: "number", min: 16, placeholder: "Runner's limit" },
  cpus: { label: "CPU cores", type: "number", min: 0, step: "any", placeholder: "Shared" },
  disk_mib: { label: "Disk in MiB", type: "number", min: 1, placeholder: "Runner's limit" },
  shm_mib: { label: "Shared memory in MiB", type: "number", min: 1, placeholder: "64" },
  concurrency_max: { label: "Concurrency", type: "number", min: 1, placeholder: "Unlimited" },
  warm_min: { label: "Instances kept ready per runner", type: "number", min: 0, max: 100, placeholder: "0" },
  instance_concurrency: { label: "Tasks per instance", type: "number", min: 1, max: 1000, placeholder: "1, or a worker's threads" },
  batch: { label: "Tasks per batch", type: "number", min: 1, max: 1000, placeholder: "No batches" },
  batch_wait_ms: { label: "Wait for a full batch", type: "duration", placeholder: "1s" },
  lambda_compat: { label: "Private /tmp and Lambda's rules", type: "checkbox" },
  reuse: { label: "Reuse a container for consecutive tasks", type: "checkbox" },
  on_abort: { label: "On abort", type: "text", placeholder: "No function" },
  at_most_once: { label: "Fail a lost task instead of running it again", type: "checkbox" },
  disconnect_grace_ms: { label: "Disconnect grace", type: "duration", placeholder: "1 to 10 minutes" },
  revision_policy: { label: "Revision of waiting tasks", type: "select", options: ["latest", "pinned"] },
  pool: { label: "Default pool", type: "text", placeholder: "default" },
  timeout_ms: { label: "Default timeout", type: "duration", min: 1000, placeholder: "Project maximum" },
};

/** The limits of a code package, by API field. @type {Record<string, Input>} */
export const LIMIT_INPUTS = {
  concurrency_max: { label: "Concurrency", type: "number", min: 1, placeholder: "Unlimited" },
  key_concurrency: { label: "Concurrency per key", type: "number", min: 1, placeholder: "Unlimited" },
  rate: { label: "Rate", type: "text", placeholder: "Unlimited" },
  burst: { label: "Burst", type: "number", min: 1, placeholder: "Automatic" },
  key_rate: { label: "Rate per key", type: "text", placeholder: "Unlimited" },
  key_burst: { label: "Burst per key", type: "number", min: 1, placeholder: "Automatic" },
  limit: { label: "Shared limits", type: "text", placeholder: "None" },
  unfinished_max: { label: "Unfinished tasks", type: "number", min: 1, placeholder: "Project's quota" },
  keep_successes_ms: { label: "Keep successes for", type: "duration", min: 60000, placeholder: "7d" },
  keep_failures_ms: { label: "Keep failures for", type: "duration", min: 60000, placeholder: "90d" },
};
