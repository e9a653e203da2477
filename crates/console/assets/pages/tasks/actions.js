// Dialogs that start, stop and delete single tasks.

import {
  api,
  Confirm,
  Field,
  FormDialog,
  formatTime,
  h,
  href,
  Notice,
  navigate,
  path,
  Text,
  toast,
  useSession,
} from "../../kit.js";
import { managesAndStarts } from "./common.js";
import { PayloadFields, payloadChange, taskChanges } from "./fields.js";
import { taskTitle } from "./names.js";
import { OptionFields, optionsOf } from "./options.js";

/**
 * @typedef {import("./common.js").TaskSettings} TaskSettings
 * @typedef {{project: string, task: import("./common.js").Task, onClose: () => void}} Props
 */

/** What a retry can change. Any other change needs a new job, which has no saved steps. */
const RETRY_CHANGES = ["payload", "payload_base64", "pool", "delay_ms"];
const ANCESTORS_MAX = 100;

/** Submits a task and opens its page. @param {string} project @param {TaskSettings & {code: string}} task @param {string} key */
async function submit(project, task, key) {
  const tasks = [task];
  const { ids, existed } = await api.post(path`/v1/projects/${project}/tasks`, { tasks }, { key });
  if (existed?.[0]) {
    throw new Error(
      `Task ${ids[0]} has the same unique value or once value, so nothing was submitted.`,
    );
  }
  navigate(href(project, "tasks", ids));
}

/** Retries a task and opens the new one's page. @param {string} project @param {string} id @param {string} key @param {{keep_due?: boolean, fresh?: boolean} & TaskSettings} options */
async function retry(project, id, key, options) {
  const created = await api.post(path`/v1/projects/${project}/tasks/${id}/retry`, options, { key });
  if (created.existed) {
    toast(`Nothing was changed, because the newer task ${created.id} stands for it`, "warn");
  } else if (created.id === id) toast("The task has the new payload");
  navigate(href(project, "tasks", [created.id]));
}

/**
 * Whether a newer job can supersede this task, itself or through a task that started it.
 * @param {string} project @param {Props["task"]} task
 */
async function maySupersede(project, task) {
  let at = task;
  for (let depth = 0; at && depth < ANCESTORS_MAX; depth += 1) {
    if (at.superseded || at.supersede !== undefined) return true;
    if (!at.started_by) break;
    at = await api.get(path`/v1/projects/${project}/tasks/${at.started_by}`).catch((error) => {
      if (error.status !== 403 && error.status !== 404) throw error;
    });
  }
  return false;
}

/** @param {{project: string, code: string, onClose: () => void}} props */
export function RunDialog({ project, code, onClose }) {
  return h(
    FormDialog,
    {
      title: `Run ${code}`,
      submit: "Run task",
      wide: true,
      onClose,
      onSubmit: async (values, key) =>
        submit(project, { code, ...(await taskChanges({}, values)) }, key),
    },
    h(PayloadFields, { task: {} }),
    h(OptionFields, { task: {} }),
  );
}

/** @param {Props & {hasSteps: boolean}} props */
export function RetryDialog({ project, task, hasSteps, onClose }) {
  return h(
    FormDialog,
    {
      title: `Retry ${taskTitle(task)}?`,
      submit: "Retry 1 task",
      onClose,
      onSubmit: ({ pool, keep_due, fresh }, key) =>
        retry(project, task.id, key, { pool: pool || undefined, keep_due, fresh }),
    },
    h(
      "p",
      null,
      "A new task runs the newest revision of ",
      h("strong", null, h(Text, { value: task.code })),
      " with the same payload.",
    ),
    h(Field, { name: "pool", label: "Pool", placeholder: task.pool }),
    (task.due_at_ms ?? 0) > Date.now() &&
      h(Field, {
        name: "keep_due",
        type: "checkbox",
        label: "Keep the due time",
        defaultValue: true,
        hint: `It is due ${formatTime(task.due_at_ms)}. Otherwise it starts now.`,
      }),
    hasSteps &&
      h(Field, {
        name: "fresh",
        type: "checkbox",
        label: "Start fresh",
        hint: "Runs the saved steps again, and waits for new signals. Otherwise their results are reused.",
      }),
    task.again && h(Notice, { tone: "warn" }, `This task was already retried as ${task.again}.`),
  );
}

/** @param {Props & {hasSteps: boolean}} props */
export function EditDialog({ project, task, hasSteps, onClose }) {
  const mayRetry = managesAndStarts(useSession(), task.code);
  const mayKeepSteps = hasSteps && mayRetry;
  /** @param {Record<string, any>} values @param {string} key */
  async function onSubmit(values, key) {
    const changes = await taskChanges(task, values);
    const isRetry = Object.entries(changes).every(
      // A retry cannot return to the function's pool.
      ([name, value]) => RETRY_CHANGES.includes(name) && value !== undefined,
    );
    if (mayRetry && isRetry) {
      const fresh = (mayKeepSteps && !values.keep_steps) || undefined;
      return retry(project, task.id, key, { ...changes, fresh });
    }
    if (values.keep_steps) {
      throw new Error(
        "With the saved steps, only the payload, the pool and the delay can change. Undo the other changes, or do not keep the steps.",
      );
    }
    // Only a retry lets the cluster decide whether a newer job has replaced this one.
    if (await maySupersede(project, task)) {
      throw new Error(
        mayRetry
          ? "A newer job can supersede this one, so only the payload, the pool and the delay can change. Undo the other changes."
          : "A newer job can supersede this one, so editing it needs the permission manage.",
      );
    }
    const { code, payload, payload_base64 } = task;
    const options = optionsOf(task);
    // Naming a pool takes a permission that using the code package's default does not.
    const defaults = await api.get(path`/v1/projects/${project}/codes/${code}`);
    if (task.pool === defaults.pool) options.pool = undefined;
    if (task.is_key_inherited && !("key" in changes)) {
      Object.assign(options, { key: undefined, inherited_key: task.key });
    }
    const replaced = "payload" in changes || "payload_base64" in changes;
    const kept = replaced ? {} : { payload, payload_base64 };
    return submit(project, { code, ...options, ...kept, ...changes }, key);
  }
  return h(
    FormDialog,
    {
      title: `Edit and retry ${taskTitle(task)}`,
      description: `${mayRetry ? "With any change but the payload, the pool or the delay, the" : "The"} new task is a separate job, without this one's group and webhook headers.`,
      submit: "Run task",
      wide: true,
      onClose,
      onSubmit,
    },
    task.superseded &&
      h(Notice, { tone: "warn" }, "A newer job has superseded this one, and stands for it."),
    hasSteps && !mayRetry && h(Notice, { tone: "warn" }, "An edited task runs all steps again."),
    h(PayloadFields, { task, rows: 8 }),
    mayKeepSteps &&
      h(Field, {
        name: "keep_steps",
        type: "checkbox",
        label: "Keep the saved steps",
        defaultValue: true,
        hint: "The job resumes after them, with the signals that it has received. Otherwise all steps run again.",
      }),
    h(OptionFields, { task }),
  );
}

/** Edits a job in place that waits because its arguments do not fit. @param {Props} props */
export function UnfitDialog({ project, task, onClose }) {
  /** @param {Record<string, any>} values @param {string} key */
  async function onSubmit(values, key) {
    const change = await payloadChange(task, values);
    if (Object.keys(change).length === 0) throw new Error("Change the payload first.");
    return retry(project, task.id, key, change);
  }
  return h(
    FormDialog,
    {
      title: `Edit and retry ${taskTitle(task)}`,
      description: "The job keeps its saved steps, and continues at once with the new payload.",
      submit: "Run task",
      wide: true,
      onClose,
      onSubmit,
    },
    h(Notice, { tone: "warn" }, h(Text, { value: task.message, max: 1024 })),
    h(PayloadFields, { task, rows: 8 }),
  );
}

/** @param {Props} props */
export function CancelDialog({ project, task, onClose }) {
  /** @param {string} key */
  async function onConfirm(key) {
    await api.post(path`/v1/projects/${project}/tasks/${task.id}/cancel`, {}, { key });
    toast(`Cancelled task ${task.id}`);
  }
  return h(
    Confirm,
    {
      title: `Cancel ${taskTitle(task)}?`,
      confirm: "Cancel 1 task",
      danger: true,
      onClose,
      onConfirm,
    },
    "If it is running, its worker is stopped. It is not retried automatically.",
  );
}

/** @param {Props} props */
export function DeleteDialog({ project, task, onClose }) {
  /** @param {string} key */
  async function onConfirm(key) {
    await api.delete(path`/v1/projects/${project}/tasks/${task.id}`, undefined, { key });
    toast(`Deleted task ${task.id}`);
    navigate(href(project, "tasks", [], { code: task.code }), { replace: true });
  }
  return h(
    Confirm,
    {
      title: `Delete ${taskTitle(task)}?`,
      confirm: "Delete task",
      danger: true,
      onClose,
      onConfirm,
    },
    "This deletes it and its other tries, with their payloads, results, logs and steps. ",
    "It cannot be undone. Backups and what it passed to other tasks keep their copies.",
  );
}
