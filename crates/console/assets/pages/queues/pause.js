// Pausing and resuming a queue.

import {
  act,
  api,
  Button,
  Field,
  FormDialog,
  h,
  openDialog,
  toast,
  useSession,
} from "../../kit.js";
import { queuePath } from "./model.js";

/** @typedef {import("./model.js").QueueProps} QueueProps */

/** @param {{project: string, name: string, onClose: () => void}} props */
function PauseQueue({ project, name, onClose }) {
  /** @param {Record<string, any>} values @param {string} key */
  async function onSubmit({ duration_ms }, key) {
    await api.post(`${queuePath(project, name)}/pause`, { duration_ms }, { key });
    toast(`Paused queue ${name}.`);
  }
  return h(
    FormDialog,
    {
      title: `Pause ${name}`,
      description: "No message is delivered. Posts and acks continue, and messages still expire.",
      submit: "Pause",
      onSubmit,
      onClose,
    },
    h(Field, {
      name: "duration_ms",
      label: "Duration",
      type: "duration",
      min: 1000,
      placeholder: "Until resumed",
      hint: "Such as 15m or 2h.",
    }),
  );
}

/** @param {QueueProps} props */
export function PauseButton({ project, queue: { name, paused } }) {
  if (!useSession().can("member", "manage", name)) return null;
  const pause = () => openDialog((onClose) => h(PauseQueue, { project, name, onClose }));
  const resume = () =>
    act(
      () => api.post(`${queuePath(project, name)}/resume`, {}, { key: true }),
      `Resumed queue ${name}.`,
    );
  return paused
    ? h(Button, { icon: "play", onClick: resume }, "Resume")
    : h(Button, { icon: "pause", onClick: pause }, "Pause");
}
