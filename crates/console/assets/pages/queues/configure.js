// The dialogs that create a queue and change its settings.

import {
  ApiError,
  api,
  Field,
  FormDialog,
  Fragment,
  h,
  href,
  navigate,
  path,
  toast,
  useRef,
  useState,
} from "../../kit.js";
import { INHERITED } from "../tasks/common.js";
import { isSameLine } from "../tasks/line-ends.js";
import { queuePath } from "./model.js";

/**
 * @typedef {import("./model.js").Queue} Queue
 * @typedef {Record<string, any>} Values
 */

const DAY_MS = 86_400_000;
const TYPES = [
  { value: "pull", label: "Pull: consumers reserve messages" },
  { value: "fifo", label: "FIFO: pull, with ordering keys and deduplication" },
  { value: "multicast", label: "Push to every subscriber (multicast)" },
  { value: "unicast", label: "Push to one subscriber (unicast)" },
];
export const URL_HINT = "An HTTP or HTTPS URL, ironmq:///QUEUE or ironworker:///CODE.";

/** @param {string} title @param {...import("../../kit.js").Node} fields */
const section = (title, ...fields) =>
  h(
    "fieldset",
    { className: "queues-section" },
    h("legend", null, title),
    h("div", { className: "field-row" }, ...fields),
  );

/** @param {{queue?: Queue, fifo?: boolean}} props */
function PullFields({ queue, fifo = queue?.fifo }) {
  return h(
    Fragment,
    null,
    section(
      "Messages",
      h(Field, {
        name: "message_timeout_ms",
        label: "Reservation timeout",
        type: "duration",
        min: 1000,
        max: DAY_MS,
        required: true,
        defaultValue: queue?.message_timeout_ms ?? 60_000,
        hint: "Then the message is delivered again.",
      }),
      h(Retention, { queue }),
      h(Field, {
        name: "delay_ms",
        label: "Default delay",
        type: "duration",
        max: 7 * DAY_MS,
        placeholder: "None",
        defaultValue: queue?.delay_ms,
        hint: "For messages without their own.",
      }),
    ),
    fifo &&
      h(Field, {
        name: "content_based_deduplication",
        label: "Deduplicate messages without a deduplication id by their body",
        type: "checkbox",
        defaultValue: queue?.content_based_deduplication,
      }),
    h(Field, {
      name: "rotate_returned",
      label: "Put released and timed-out messages behind the ready ones",
      type: "checkbox",
      defaultValue: queue?.rotate_returned,
    }),
    section(
      "Dead letters",
      h(Field, {
        name: "dead_letter_queue",
        label: "Dead letter queue",
        placeholder: "None",
        defaultValue: queue?.dead_letter?.queue,
        hint: "Created when it is first needed.",
      }),
      h(Field, {
        name: "max_reservations",
        label: "Maximum deliveries",
        type: "number",
        min: 1,
        max: 1000,
        required: true,
        defaultValue: queue?.dead_letter?.max_reservations ?? 10,
        hint: "Then the message is moved there.",
      }),
    ),
    section(
      "Worker",
      h(Field, {
        name: "code",
        label: "Function",
        placeholder: "None",
        defaultValue: queue?.worker?.code,
        hint: "Runs a task for each message.",
      }),
      h(Field, {
        name: "pool",
        label: "Pool",
        placeholder: INHERITED,
        defaultValue: queue?.worker?.pool,
      }),
      h(Field, {
        name: "task_timeout_ms",
        label: "Task timeout",
        type: "duration",
        min: 1000,
        placeholder: INHERITED,
        defaultValue: queue?.worker?.timeout_ms,
      }),
      h(Field, {
        name: "batch",
        label: "Batch size",
        type: "number",
        min: 1,
        max: 100,
        placeholder: "None",
        defaultValue: queue?.worker?.batch,
        hint: "Messages per task, as an SQS event.",
      }),
    ),
  );
}

/** @param {{queue?: Queue}} props */
function Retention({ queue }) {
  return h(Field, {
    name: "message_expiration_ms",
    label: "Retention",
    type: "duration",
    min: 1000,
    max: 30 * DAY_MS,
    placeholder: "Unlimited",
    defaultValue: queue?.never_expire ? undefined : queue?.message_expiration_ms,
    hint: "Then the message expires.",
  });
}

/** @param {{queue?: Queue}} props */
function PushFields({ queue }) {
  const push = queue?.push;
  return h(
    Fragment,
    null,
    section(
      "Delivery",
      h(Field, {
        name: "timeout_ms",
        label: "Request timeout",
        type: "duration",
        min: 100,
        max: 300_000,
        required: true,
        defaultValue: push?.timeout_ms ?? 10_000,
      }),
      h(Retention, { queue }),
      h(Field, {
        name: "error_queue",
        label: "Error queue",
        placeholder: "None",
        defaultValue: push?.error_queue,
        hint: "It gets a report of each failed message.",
      }),
    ),
    section(
      "After a failure",
      h(Field, {
        name: "retries",
        label: "Retries",
        type: "number",
        min: 0,
        max: 100,
        required: Boolean(push),
        placeholder: "For three days",
        defaultValue: push?.retries,
      }),
      h(Field, {
        name: "retries_delay_ms",
        label: "Retry delay",
        type: "duration",
        min: 100,
        max: DAY_MS,
        required: true,
        defaultValue: push?.retries_delay_ms ?? 60_000,
      }),
      h(Field, {
        name: "retries_delay_max_ms",
        label: "Backoff limit",
        type: "duration",
        placeholder: push ? "No backoff" : "1 hour, unless retries are set",
        defaultValue: push?.retries_delay_max_ms || undefined,
        hint: "The delay doubles up to this.",
      }),
    ),
    h(Field, {
      name: "honor_retry_after",
      label: "Honor Retry-After response headers",
      type: "checkbox",
      defaultValue: push?.honor_retry_after,
    }),
    push &&
      h(Field, {
        name: "keep_failed",
        label: "Without an error queue, keep failed messages for a redrive",
        type: "checkbox",
        defaultValue: push.keep_failed,
      }),
  );
}

/** The settings that a form describes, in the shape of the API's patch. @param {Values} values @param {boolean} isPush @returns {Values} */
function settings(values, isPush) {
  const { message_timeout_ms, message_expiration_ms } = values;
  const retention = message_expiration_ms
    ? { message_expiration_ms, never_expire: false }
    : { never_expire: true };
  if (isPush) {
    const {
      timeout_ms,
      error_queue,
      retries,
      retries_delay_ms,
      retries_delay_max_ms = retries === undefined ? undefined : 0,
      honor_retry_after,
      keep_failed,
    } = values;
    return {
      ...retention,
      push: {
        timeout_ms,
        error_queue,
        retries,
        retries_delay_ms,
        retries_delay_max_ms,
        honor_retry_after,
        keep_failed,
      },
    };
  }
  const { dead_letter_queue: queue, max_reservations, code, pool, task_timeout_ms, batch } = values;
  return {
    message_timeout_ms,
    ...retention,
    delay_ms: values.delay_ms ?? 0,
    content_based_deduplication: values.content_based_deduplication ?? false,
    rotate_returned: values.rotate_returned ?? false,
    dead_letter: queue ? { queue, max_reservations } : null,
    worker: code ? { code, pool, timeout_ms: task_timeout_ms, batch } : null,
  };
}

/** The API omits settings with these values. */
const OMITTED = {
  delay_ms: 0,
  content_based_deduplication: false,
  rotate_returned: false,
  never_expire: false,
};

/** @param {any} wanted @param {any} current @returns {boolean} */
function differs(wanted, current) {
  if (wanted && current && typeof wanted === "object")
    return Object.keys(wanted).some((key) => wanted[key] !== current[key]);
  return (wanted === "" ? null : wanted) !== (current ?? null);
}

/**
 * Only what was edited is sent. That keeps a concurrent change of another setting, and needs no
 * permission for a dead letter queue or worker that stays as it is.
 * @param {Values} wanted @param {Values} current @returns {Values}
 */
function changes(wanted, current) {
  return Object.fromEntries(
    Object.entries(wanted)
      .filter(([key, value]) => differs(value, current[key]))
      .map(([key, value]) => [key, key === "push" ? changes(value, current.push ?? {}) : value]),
  );
}

/** Nothing if it is missing or may not be read. @param {string} url */
const find = (url) =>
  api.get(url).catch((error) => {
    if (error instanceof ApiError && (error.status === 404 || error.status === 403))
      return undefined;
    throw error;
  });

/** @param {{project: string, onClose: () => void}} props */
export function CreateQueue({ project, onClose }) {
  const [type, setType] = useState("pull");
  const fifo = type === "fifo";
  const isPush = type !== "pull" && !fifo;
  const sentKey = useRef("");
  /** @param {Values} values @param {string} key */
  async function onSubmit(values, key) {
    const url = queuePath(project, values.name);
    // The same request would replace the settings of an existing queue.
    if (key !== sentKey.current && (await find(url)))
      throw new Error(`Queue ${values.name} already exists.`);
    // After a lost response, the queue may exist because of this very request.
    sentKey.current = key;
    const patch = changes(settings(values, isPush), OMITTED);
    if (isPush) patch.push.subscribers = [{ name: values.subscriber, url: values.url.trim() }];
    await api.put(url, { ...(fifo ? { fifo } : { type }), ...patch }, { key });
    toast(`Created queue ${values.name}.`);
    navigate(href(project, "queues", [values.name]));
  }
  return h(
    FormDialog,
    { title: "Create a queue", submit: "Create", wide: true, onSubmit, onClose },
    h(
      "div",
      { className: "field-row" },
      h(Field, { name: "name", label: "Queue name", required: true }),
      h(Field, {
        name: "type",
        label: "Type",
        type: "select",
        options: TYPES,
        onChange: setType,
        hint: "It cannot be changed later.",
      }),
    ),
    isPush &&
      section(
        "First subscriber",
        h(Field, { name: "subscriber", label: "Subscriber name", required: true }),
        h(Field, { name: "url", label: "URL", required: true, mono: true, hint: URL_HINT }),
      ),
    isPush ? h(PushFields) : h(PullFields, { fifo }),
  );
}

/**
 * While a code package has no pool, the API shows the built-in one in its place. Sent back, it
 * would become the worker's own, and override any default that is set later.
 * @param {string} project @param {Values} shown @param {Values} edited
 */
async function withoutBuiltInDefaults(project, shown, edited) {
  const code = await find(path`/v1/projects/${project}/codes/${shown.code}`);
  const worker = { ...edited };
  if (code && !code.pool && shown.pool === "default" && edited.pool === "default") {
    delete worker.pool;
  }
  return worker;
}

/** @param {import("./model.js").QueueProps & {onClose: () => void}} props */
export function EditQueue({ project, queue, onClose }) {
  /** @param {Values} values @param {string} key */
  async function onSubmit(values, key) {
    const { dead_letter: dead, push, worker } = queue;
    const names = {
      dead_letter_queue: dead?.queue,
      error_queue: push?.error_queue,
      code: worker?.code,
      pool: worker?.pool,
    };
    for (const [field, name] of Object.entries(names)) {
      if (name && isSameLine(name, values[field] ?? "")) values[field] = name;
    }
    const current = { ...OMITTED, ...queue, push: push && { keep_failed: false, ...push } };
    const patch = changes(settings(values, Boolean(push)), current);
    if (Object.keys(patch).length === 0) return;
    if (worker && patch.worker) {
      // The request replaces the whole worker, including the options that the form does not show.
      const edited = { ...patch.worker, task: worker.task };
      patch.worker = await withoutBuiltInDefaults(project, worker, edited);
    }
    await api.put(queuePath(project, queue.name), patch, { key });
    toast("Saved the settings.");
  }
  return h(
    FormDialog,
    { title: `Settings of ${queue.name}`, wide: true, onSubmit, onClose },
    h(queue.push ? PushFields : PullFields, { queue }),
  );
}
