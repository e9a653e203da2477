// Dead letters with their reasons: those that a queue holds, and those that it has sent away.

import {
  Button,
  Card,
  Empty,
  Fragment,
  formatCount,
  h,
  Panel,
  plural,
  Table,
  Text,
  Time,
  useGet,
  useSession,
  useState,
} from "../../kit.js";
import { MessageLink, PEEK_MAX, Preview } from "./messages.js";
import { deadLetterQueue, NameLink, queuePath, reason } from "./model.js";
import { openRedrive } from "./redrive.js";

/**
 * @typedef {import("./model.js").Message} Message
 * @typedef {import("../../lib/poll.js").Poll<{messages: Message[]}>} Peek
 */

/** @param {string} project @param {string} name @returns {Peek} */
const usePeek = (project, name) =>
  useGet(`${queuePath(project, name)}/messages`, { count: PEEK_MAX });

/**
 * The oldest messages of the dead letter queue `name`, which holds `size` messages.
 * @param {{project: string, name: string, title: import("../../kit.js").Node, size?: number, peek: Peek}} props
 */
function Letters({ project, name, title, size, peek }) {
  const redrives = useSession().can("member", "consume", name);
  const [checked, setChecked] = useState(/** @type {string[]} */ ([]));
  const messages = peek.data?.messages ?? [];
  const ids = messages.map((message) => message.id);
  const selected = ids.filter((id) => checked.includes(id));
  /** @param {string} id */
  const toggle = (id) =>
    setChecked(
      selected.includes(id) ? selected.filter((other) => other !== id) : [...selected, id],
    );
  /** @param {Message} message */
  const first = ({ id }) =>
    h(
      "div",
      { className: "queues-select" },
      redrives &&
        h("input", {
          type: "checkbox",
          "aria-label": `Select message ${id}`,
          checked: selected.includes(id),
          onChange: () => toggle(id),
        }),
      h(MessageLink, { project, name, id }),
    );
  /** @param {Message} message */
  const cause = (message) =>
    h(
      "div",
      null,
      h(Text, { value: reason(message), max: 120 }),
      message.dead_letter &&
        h("div", { className: "queues-note" }, h(Time, { ms: message.dead_letter.at_ms })),
    );
  /** @type {import("../../kit.js").Column[]} */
  const columns = [
    { label: "Id", cell: first },
    {
      label: "Source",
      cell: ({ dead_letter: origin }) => origin && h(NameLink, { project, name: origin.queue }),
    },
    { label: "Reason", wide: true, cell: cause },
    { label: "Body", wide: true, cell: (message) => h(Preview, { message }) },
  ];
  const all = selected.length === ids.length;
  const actions =
    redrives &&
    (ids.length > 0 || Boolean(size)) &&
    h(
      Fragment,
      null,
      ids.length > 0 &&
        h(
          Button,
          { small: true, kind: "ghost", onClick: () => setChecked(all ? [] : ids) },
          all ? "Select none" : "Select shown",
        ),
      h(
        Button,
        {
          small: true,
          disabled: selected.length === 0,
          onClick: () => openRedrive(project, name, selected),
        },
        selected.length > 0 ? `Redrive ${selected.length} selected` : "Redrive selected",
      ),
      h(
        Button,
        { small: true, icon: "undo", onClick: () => openRedrive(project, name) },
        "Redrive all",
      ),
    );
  const empty = size
    ? h(Empty, { icon: "clock", title: "All dead letters are reserved or delayed" })
    : h(
        Empty,
        { icon: "ok", title: "No dead letters" },
        "Messages that cannot be processed or delivered appear here.",
      );
  return h(
    Card,
    {
      title,
      description: size
        ? `${plural(size, "message")}. A redrive returns each to its source.`
        : undefined,
      actions,
      flush: true,
    },
    peek.error?.code === "QueueMissing"
      ? empty
      : h(Panel, {
          of: peek,
          render: () =>
            h(Table, {
              label: "Dead letters",
              rows: messages,
              rowKey: (message) => message.id,
              columns,
              empty,
            }),
        }),
    ids.length > 0 &&
      ids.length < (size ?? 0) &&
      h(
        "p",
        { className: "queues-footer" },
        `Showing the oldest ${ids.length} of ${formatCount(size)}.`,
      ),
  );
}

/** @param {{project: string, name: string}} props */
function Sent({ project, name }) {
  const size = useGet(queuePath(project, name)).data?.size;
  const title = h(Fragment, null, "Dead letters in ", h(NameLink, { project, name }));
  return h(Letters, { project, name, title, size, peek: usePeek(project, name) });
}

/** @param {import("./model.js").QueueProps} props */
export function DeadLetters({ project, queue }) {
  const { name, size, push } = queue;
  const target = deadLetterQueue(queue);
  const peek = usePeek(project, name);
  const holds = peek.data?.messages.some((message) => message.dead_letter);
  const command = [
    "bessemer",
    "queue",
    "create",
    name,
    { [push ? "error-queue" : "dead-letter-queue"]: `${name}-failed` },
  ];
  const unset = () =>
    h(
      Card,
      null,
      h(
        Empty,
        { icon: "ok", title: "No dead letters", command },
        push
          ? "This queue has no error queue, so a message is deleted after its last retry. To keep such messages, set one."
          : "This queue holds none, and has no dead letter queue of its own. To move its failing messages aside, set one.",
      ),
    );
  return h(
    Fragment,
    null,
    holds && h(Letters, { project, name, title: "Dead letters in this queue", size, peek }),
    target && h(Sent, { key: target, project, name: target }),
    !holds && !target && h(Panel, { of: peek, render: unset }),
  );
}
