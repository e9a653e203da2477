// The buried messages of a queue, and the kicks that make them ready again.

import {
  act,
  api,
  Button,
  Card,
  Confirm,
  Empty,
  h,
  openDialog,
  Pager,
  Panel,
  path,
  plural,
  Table,
  Time,
  toast,
  useGet,
  useQuery,
  useSession,
} from "../../kit.js";
import { confirmDeleteMessage } from "./delete.js";
import { PreviewLink } from "./messages.js";
import { Count, Priority, queuePath } from "./model.js";

const PAGE_SIZE = 25;
/** The limit of one request. */
const KICK_MAX = 1000;

/** Makes a buried or delayed message ready. @param {string} project @param {string} name @param {string} id */
export const kickMessage = (project, name, id) =>
  act(
    () => api.post(queuePath(project, name) + path`/messages/${id}/kick`, {}, { key: true }),
    `Message ${id} is ready.`,
  );

/** @param {string} project @param {string} name @param {number} count */
function confirmKick(project, name, count) {
  /** @param {string} key */
  async function onConfirm(key) {
    const { kicked } = await api.post(`${queuePath(project, name)}/kick`, { count }, { key });
    toast(`Kicked ${plural(kicked, "message")}.`);
  }
  const confirm = `Kick ${plural(count, "message")}`;
  openDialog((onClose) =>
    h(
      Confirm,
      { title: "Kick buried messages?", confirm, onConfirm, onClose },
      "They become ready, and consumers receive them again.",
    ),
  );
}

/** @param {import("./model.js").QueueProps} props */
export function Buried({ project, queue: { name, buried = 0 } }) {
  const kicks = useSession().can("member", "consume", name);
  const { previous } = useQuery();
  const list = useGet(`${queuePath(project, name)}/buried`, { previous, per_page: PAGE_SIZE });
  /** @param {{id: string}} message */
  const rowActions = ({ id }) =>
    h(
      "div",
      { className: "row queues-actions" },
      h(Button, { small: true, onClick: () => kickMessage(project, name, id) }, "Kick"),
      h(Button, {
        kind: "ghost",
        small: true,
        icon: "trash",
        label: `Delete message ${id}`,
        onClick: () => confirmDeleteMessage(project, name, id),
      }),
    );
  /** @type {(import("../../kit.js").Column | false)[]} */
  const columns = [
    { label: "Message", wide: true, cell: (message) => h(PreviewLink, { project, name, message }) },
    { label: "Posted", cell: (message) => h(Time, { ms: message.posted_at_ms }) },
    { label: "Priority", numeric: true, cell: (message) => h(Priority, { message }) },
    {
      label: "Deliveries",
      numeric: true,
      cell: (message) => h(Count, { value: message.reserved_count }),
    },
    kicks && { label: "Actions", actions: true, cell: rowActions },
  ];
  const count = Math.min(buried, KICK_MAX);
  return h(
    Card,
    {
      title: "Buried messages",
      description: "In the order of burial. They are not delivered and do not expire.",
      actions:
        kicks &&
        count > 0 &&
        h(
          Button,
          { small: true, icon: "undo", onClick: () => confirmKick(project, name, count) },
          count < buried ? `Kick the first ${plural(count, "message")}` : "Kick all",
        ),
      flush: true,
      className: "queues-messages",
    },
    h(Panel, {
      of: list,
      render: ({ messages }) =>
        h(Table, {
          label: "Buried messages",
          rows: messages,
          rowKey: (message) => message.id,
          columns,
          empty: h(
            Empty,
            { icon: "ok", title: previous ? "No more buried messages" : "No buried messages" },
            "A consumer buries a message to set it aside until someone kicks it.",
          ),
        }),
    }),
    h(Pager, { next: list.data?.next }),
  );
}
