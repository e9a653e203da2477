// The settings of a queue, and the actions that delete its messages.

import {
  Button,
  Card,
  Fragment,
  formatBytes,
  formatCount,
  formatDuration,
  h,
  KeyValues,
  openDialog,
  plural,
  useSession,
} from "../../kit.js";
import { INHERITED } from "../tasks/common.js";
import { optionItems } from "../tasks/options.js";
import { EditQueue } from "./configure.js";
import { DeleteMessages } from "./delete.js";
import { NameLink } from "./model.js";
import { Tags } from "./tags.js";

/** @typedef {import("./model.js").QueueProps} QueueProps */

const none = (text = "None") => h("span", { className: "muted" }, text);

/** @param {import("./model.js").Queue} queue */
const retention = (queue) =>
  queue.never_expire ? "Until acknowledged" : formatDuration(queue.message_expiration_ms);

/** The rows of the settings that apply to new messages. @param {import("./model.js").Queue} queue */
const postRows = ({ delay_ms: delay, message_bytes_max: bytes }) =>
  [
    ["Default delay", delay && formatDuration(delay)],
    ["Largest message", bytes && formatBytes(bytes)],
  ].filter(([, value]) => value);

/** @param {QueueProps} props */
function PullSettings({ project, queue }) {
  const { dead_letter: dead, worker, alerts = [] } = queue;
  const rules = alerts.map(({ id, type, direction, trigger, queue: name }) =>
    h(
      "div",
      { key: id },
      `${direction === "desc" ? "Falls" : "Rises"} to ${type === "progressive" ? "a multiple of " : ""}${formatCount(trigger)}: posts to `,
      h(NameLink, { project, name }),
    ),
  );
  return h(KeyValues, {
    items: [
      ["Reservation timeout", formatDuration(queue.message_timeout_ms)],
      ["Retention", retention(queue)],
      ...postRows(queue),
      queue.fifo && ["Order", "FIFO: every message has an ordering key"],
      queue.fifo && [
        "Deduplication",
        `By id${queue.content_based_deduplication ? ", or else by body" : ""}, within ${queue.deduplication_scope === "ordering_key" ? "an ordering key" : "the queue"}`,
      ],
      queue.rotate_returned && ["Returned messages", "Go behind the ready ones"],
      ["Dead letter queue", dead ? h(NameLink, { project, name: dead.queue }) : none()],
      dead && ["Maximum deliveries", formatCount(dead.max_reservations)],
      ["Worker", worker ? h(NameLink, { project, name: worker.code, page: "code" }) : none()],
      worker && ["Pool", worker.pool || INHERITED],
      worker?.timeout_ms && ["Task timeout", formatDuration(worker.timeout_ms)],
      ...optionItems(worker?.task ?? {}),
      worker?.batch && ["Batch size", worker.batch],
      rules.length > 0 && ["Size alerts", rules],
    ],
  });
}

/** @param {QueueProps & {push: import("./model.js").Push}} props */
function PushSettings({ project, queue, push }) {
  const backoff = push.retries_delay_max_ms
    ? `, doubling up to ${formatDuration(push.retries_delay_max_ms)}`
    : "";
  return h(KeyValues, {
    items: [
      ["Each message goes to", queue.type === "unicast" ? "One subscriber" : "Every subscriber"],
      ["Request timeout", formatDuration(push.timeout_ms)],
      ["Retention", retention(queue)],
      ...postRows(queue),
      ["Retries", formatCount(push.retries)],
      ["Retry delay", formatDuration(push.retries_delay_ms) + backoff],
      ["Retry-After", push.honor_retry_after ? "Honored" : "Ignored"],
      [
        "Error queue",
        push.error_queue
          ? h(NameLink, { project, name: push.error_queue })
          : none(`None: failed messages ${push.keep_failed ? "stay" : "are deleted"}`),
      ],
    ],
  });
}

/** @param {QueueProps} props */
export function Settings({ project, queue }) {
  const { can } = useSession();
  const manages = can("member", "manage", queue.name);
  const edit = () => openDialog((onClose) => h(EditQueue, { project, queue, onClose }));
  /** @param {string} label @param {string} text @param {boolean} remove */
  const deletion = (label, text, remove) =>
    h(
      "div",
      { className: "spread" },
      h("span", null, text),
      h(
        Button,
        {
          kind: "danger",
          onClick: () =>
            openDialog((onClose) => h(DeleteMessages, { project, queue, remove, onClose })),
        },
        label,
      ),
    );
  return h(
    Fragment,
    null,
    h(
      Card,
      {
        title: "Settings",
        actions:
          manages && h(Button, { small: true, icon: "edit", onClick: edit }, "Edit settings"),
      },
      queue.push
        ? h(PushSettings, { project, queue, push: queue.push })
        : h(PullSettings, { project, queue }),
    ),
    h(Tags, { project, queue }),
    manages &&
      h(
        Card,
        { title: "Clear or delete" },
        deletion(
          "Clear queue",
          `Delete ${plural(queue.size, "message")}, and keep the queue.`,
          false,
        ),
        can("owner", "manage", queue.name) &&
          deletion("Delete queue", "Delete the queue with its messages and settings.", true),
      ),
  );
}
