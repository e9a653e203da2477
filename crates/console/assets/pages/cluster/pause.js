// The cluster-wide pause of task starts and push deliveries.

import {
  api,
  Button,
  Confirm,
  Field,
  FormDialog,
  h,
  Notice,
  openDialog,
  toast,
} from "../../kit.js";
import { serves } from "./model.js";

/** @typedef {import("./model.js").Status} Status */

/** @param {{status: Status, onClose: () => void}} props */
function Pause({ status, onClose }) {
  /** @param {Record<string, any>} values */
  async function onSubmit({ tasks, pushes }) {
    if (!tasks && !pushes) throw new Error("Choose what to pause.");
    await api.post("/v1/cluster/pause", { tasks, pushes });
    toast("Paused.");
  }
  return h(
    FormDialog,
    {
      title: "Pause the cluster?",
      description: "This applies to all projects. What has started continues.",
      submit: "Pause",
      danger: true,
      onSubmit,
      onClose,
    },
    !status.tasks_paused &&
      h(Field, {
        name: "tasks",
        label: "Task starts",
        type: "checkbox",
        hint: "Tasks are still accepted, and wait.",
      }),
    !status.pushes_paused &&
      h(Field, {
        name: "pushes",
        label: "Push deliveries",
        type: "checkbox",
        hint: "Messages are still accepted, and wait.",
      }),
  );
}

/** @param {{status: Status}} props */
export function PauseButton({ status }) {
  if (!serves(status) || (status.tasks_paused && status.pushes_paused)) return null;
  return h(
    Button,
    { icon: "pause", onClick: () => openDialog((onClose) => h(Pause, { status, onClose })) },
    "Pause work",
  );
}

/** @param {{status: Status}} props */
export function PauseNotice({ status }) {
  const { tasks_paused: tasks, pushes_paused: pushes } = status;
  if (!tasks && !pushes) return null;
  const paused = [tasks && "task starts", pushes && "push deliveries"]
    .filter(Boolean)
    .join(" and ");
  async function onConfirm() {
    await api.post("/v1/cluster/resume", { tasks, pushes });
    toast(`Resumed ${paused}.`);
  }
  const resume = () =>
    openDialog((onClose) =>
      h(
        Confirm,
        { title: `Resume ${paused}?`, confirm: "Resume", onConfirm, onClose },
        "Waiting work starts at once, in all projects.",
      ),
    );
  return h(
    Notice,
    {
      tone: "warn",
      title: `Paused: ${paused}`,
      actions:
        serves(status) && h(Button, { small: true, icon: "play", onClick: resume }, "Resume"),
    },
    "New work is accepted in all projects, and waits.",
  );
}
