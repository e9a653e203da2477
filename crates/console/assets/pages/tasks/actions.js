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
import { OptionFields, PayloadFields, taskChanges } from "./fields.js";
import { taskTitle } from "./names.js";

/**
 * @typedef {import("./common.js").TaskSettings} TaskSettings
 * @typedef {{project: string, task: import("./common.js").Task, onClose: () => void}} Props
 */

/** Submits a task and opens its page. @param {string} project @param {TaskSettings & {code: string}} task @param {string} key */
async function submit(project, task, key) {
  const tasks = [{ ...task, priority: task.priority || undefined }];
  const { ids, existed } = await api.post(path`/v1/projects/${project}/tasks`, { tasks }, { key });
  if (existed?.[0]) {
    throw new Error(
      `Task ${ids[0]} has the same unique value and had not ended, so nothing was submitted.`,
    );
  }
  navigate(href(project, "tasks", ids));
}

/** Retries a task and opens the new one's page. @param {string} project @param {string} id @param {string} key @param {{delay_ms?: number, pool?: string, keep_due?: boolean, fresh?: boolean}} options */
async function retry(project, id, key, options) {
  const created = await api.post(path`/v1/projects/${project}/tasks/${id}/retry`, options, { key });
  if (created.existed)
    toast("No task was created: this one has the same unique value or steps", "warn");
  navigate(href(project, "tasks", [created.id]));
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
  /** @param {Record<string, any>} values @param {string} key */
  async function onSubmit(values, key) {
    const changes = await taskChanges(task, values);
    if (mayRetry && Object.keys(changes).every((name) => name === "delay_ms")) {
      return retry(project, task.id, key, changes);
    }
    const { code, payload, payload_base64, priority, timeout_ms, label, unique } = task;
    // Naming a pool takes a permission that using the code package's default does not.
    const defaults = await api.get(path`/v1/projects/${project}/codes/${code}`);
    const pool = task.pool === defaults.pool ? undefined : task.pool;
    const keyField = task.is_key_inherited && !("key" in changes) ? "inherited_key" : "key";
    const settings = { code, priority, timeout_ms, pool, label, [keyField]: task.key, unique };
    const replaced = "payload" in changes || "payload_base64" in changes;
    const kept = replaced ? {} : { payload, payload_base64 };
    return submit(project, { ...settings, reference: task.reference, ...kept, ...changes }, key);
  }
  return h(
    FormDialog,
    {
      title: `Edit and retry ${taskTitle(task)}`,
      description:
        "With any change but the delay, the new task is not linked to this one, and gets no webhook headers.",
      submit: "Run task",
      wide: true,
      onClose,
      onSubmit,
    },
    task.group && h(Notice, { tone: "warn" }, "An edited task does not belong to the group."),
    hasSteps && h(Notice, { tone: "warn" }, "An edited task runs all steps again."),
    h(PayloadFields, { task, rows: 8 }),
    h(OptionFields, { task }),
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
