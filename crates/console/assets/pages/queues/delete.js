// Confirmations for deleting a message, all messages or a queue.

import {
  api,
  Confirm,
  errorMessage,
  formatCount,
  h,
  href,
  Notice,
  navigate,
  openDialog,
  plural,
  Text,
  toast,
  useGet,
} from "../../kit.js";
import { queuePath } from "./model.js";

/** @typedef {import("./model.js").Queue} Queue */

/** @param {string} project @param {string} name @param {string} id @param {() => void} [onDeleted] */
export function confirmDeleteMessage(project, name, id, onDeleted) {
  /** @param {string} key */
  async function onConfirm(key) {
    await api.post(`${queuePath(project, name)}/acks`, { messages: [{ id }] }, { key });
    toast(`Deleted message ${id}.`);
    onDeleted?.();
  }
  openDialog((onClose) =>
    h(
      Confirm,
      {
        title: "Delete this message?",
        confirm: "Delete 1 message",
        danger: true,
        onConfirm,
        onClose,
      },
      "Message ",
      h(Text, { value: id, mono: true }),
      " will not be delivered. This cannot be undone.",
    ),
  );
}

/**
 * Clears a queue, or with `remove` deletes it. The counts stay current while the dialog is open.
 * @param {import("./model.js").QueueProps & {remove: boolean, onClose: () => void}} props
 */
export function DeleteMessages({ project, queue: opened, remove, onClose }) {
  const { name } = opened;
  const url = queuePath(project, name);
  const poll = useGet(url, {}, { everyMs: 2000 });
  /** @type {Queue} */
  const queue = poll.data ?? opened;
  const messages = poll.error ? "messages" : plural(queue.size + (queue.failed ?? 0), "message");
  /** @param {string} key */
  async function onConfirm(key) {
    await (remove ? api.delete(url, undefined, { key }) : api.post(`${url}/clear`, {}, { key }));
    toast(`${remove ? "Deleted" : "Cleared"} queue ${name}.`);
    if (remove) navigate(href(project, "queues"));
  }
  const buried = queue.buried ? `${formatCount(queue.buried)} buried, ` : "";
  const failed = queue.failed ? `${formatCount(queue.failed)} failed, ` : "";
  const states = `${formatCount(queue.ready)} ready, ${buried}${failed}${formatCount(queue.reserved)} reserved and ${formatCount(queue.delayed)} delayed`;
  return h(
    Confirm,
    {
      title: remove ? "Delete this queue?" : "Clear this queue?",
      confirm: remove ? `Delete queue and ${messages}` : `Delete ${messages}`,
      danger: true,
      typed: remove ? name : undefined,
      disabled: poll.loading || Boolean(poll.error),
      onConfirm,
      onClose,
    },
    poll.error
      ? h(
          Notice,
          { tone: "bad", title: "The messages cannot be counted" },
          errorMessage(poll.error),
        )
      : h("p", null, h("strong", null, h(Text, { value: name })), ` holds ${messages}: ${states}.`),
    h(
      "p",
      null,
      remove
        ? "Its settings and subscribers are deleted too. A later post creates it again as a pull queue. This cannot be undone."
        : "Its settings stay. This cannot be undone.",
    ),
  );
}
