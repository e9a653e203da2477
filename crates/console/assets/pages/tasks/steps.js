// The durable steps of a task: its journal, its open wait, and sending a signal.

import {
  api,
  Badge,
  Body,
  Button,
  Card,
  Dialog,
  Field,
  FormDialog,
  formatDuration,
  h,
  href,
  Notice,
  openDialog,
  Panel,
  path,
  Table,
  Text,
  Time,
  toast,
  usePoll,
} from "../../kit.js";
import { waitText } from "./common.js";
import { taskTitle } from "./names.js";
import { currentTime, stepTimes } from "./spans.js";

/**
 * @typedef {{project: string, task: import("./common.js").Task}} Props
 * @typedef {{name: string, kind: string, state: string, value?: string, group?: string,
 *   created_at_ms: number, deadline_ms?: number, ended_at_ms?: number, run_ms?: number}} Step
 * @typedef {{steps: Step[], runName?: string}} Journal `runName` contains its first try's id.
 */

const PAGE_SIZE = 20;
const VALUE_LENGTH_MAX = 60;
/** The label of a kind, and of its state `done`. @type {Record<string, string[] | undefined>} */
const KINDS = {
  step: ["Step", "Saved"],
  sleep: ["Sleep", "Elapsed"],
  signal: ["Signal", "Received"],
  tasks: ["Tasks", "Ended"],
};

/**
 * @param {string} project @param {string} id @param {boolean} preview Shortens the values.
 * @param {AbortSignal} signal
 * @returns {Promise<Journal>}
 */
async function loadSteps(project, id, preview, signal) {
  const url = path`/v1/projects/${project}/tasks/${id}/steps`;
  const steps = [];
  let [previous, runName] = ["", ""];
  do {
    const page = await api.get(url, { preview, previous }, { signal });
    steps.push(...page.steps);
    [previous, runName] = [page.next, page.run];
  } while (previous);
  return { steps, runName };
}

/** The journal with shortened values. @param {string} project @param {string} id @param {AbortSignal} signal */
export const previewSteps = (project, id, signal) => loadSteps(project, id, true, signal);

/** @param {Props & {onClose: () => void}} props */
export function SignalDialog({ project, task, onClose }) {
  const { id, wait } = task;
  /** @param {Record<string, any>} values @param {string} key */
  async function onSubmit({ name, value: text }, key) {
    const value = text.trim() || "null";
    const url = path`/v1/projects/${project}/tasks/${id}/signals`;
    const stored = await api.post(url, { name, value }, { key });
    if (stored.value !== value) {
      throw new Error("This signal was already sent with another value, which the task keeps.");
    }
    toast("Sent the signal");
  }
  return h(
    FormDialog,
    {
      title: `Signal ${taskTitle(task)}`,
      description: "A signal may come before its wait. Only the first one of a name counts.",
      submit: "Send signal",
      onClose,
      onSubmit,
    },
    h(Field, {
      name: "name",
      label: "Name",
      required: true,
      defaultValue: wait?.kind === "signal" ? wait.name : "",
    }),
    h(Field, {
      name: "value",
      label: "Value",
      type: "textarea",
      mono: true,
      rows: 4,
      placeholder: "null",
      hint: "JSON, up to 64 KiB. Put text in double quotes.",
    }),
  );
}

/** @param {{wait: import("./common.js").Wait}} props */
export function OpenWait({ wait }) {
  return h(
    Notice,
    { title: h(Text, { value: waitText(wait), max: 300 }) },
    h(
      "p",
      null,
      wait.kind === "sleep" ? "The task resumes " : "The wait times out ",
      h(Time, { ms: wait.deadline_ms }),
      ". A suspended task holds no slot.",
    ),
  );
}

/** @param {Props & {name: string, onClose: () => void}} props */
function ValueDialog({ project, task: { id }, name, onClose }) {
  const poll = usePoll((signal) => loadSteps(project, id, false, signal), [id], { everyMs: 0 });
  /** @param {Journal} journal */
  const render = ({ steps }) =>
    h(Body, {
      text: steps.find((step) => step.name === name)?.value,
      label: "Result",
      filename: `task-${id}-step.json`,
    });
  return h(
    Dialog,
    { title: `Result of ${name}`, wide: true, onClose },
    h(Panel, { of: poll, render }),
  );
}

/** @param {Props & {step: Step}} props */
function Value({ project, task, step: { name, value, group } }) {
  if (group) return h("a", { href: href(project, "tasks", ["groups", group]) }, "Open group");
  if (!value) return h("span", { className: "muted" }, "–");
  if (value.length <= VALUE_LENGTH_MAX) return h(Text, { value, mono: true });
  const onClick = () => openDialog((onClose) => h(ValueDialog, { project, task, name, onClose }));
  return h(
    "div",
    { className: "row" },
    h(Text, { value, mono: true, max: VALUE_LENGTH_MAX }),
    h(Button, { small: true, onClick }, "Show all"),
  );
}

/** @param {Props["task"]} task @param {Step} step */
function stateBadge(task, { kind, state }) {
  if (state === "done")
    return h(Badge, { tone: kind === "tasks" ? "neutral" : "ok" }, KINDS[kind]?.[1] ?? "Done");
  if (state === "timed_out") return h(Badge, { tone: "warn" }, "Timed out");
  return task.ended_at_ms ? h(Badge, null, "No outcome") : h(Badge, { tone: "info" }, "Waiting");
}

/** @param {Props & {steps: Step[], tries: import("./run.js").Try[]}} props */
export function Steps({ project, task, steps, tries }) {
  const [times, nowMs] = [stepTimes(tries, steps), currentTime(tries)];
  /** @param {Step} step */
  function durationMs({ name }) {
    const { from = nowMs, to = nowMs } = times.get(name) ?? {};
    return to - from;
  }
  /** @param {Step} step */
  function duration(step) {
    const { isEstimate, to } = times.get(step.name) ?? {};
    return `${isEstimate ? "~" : ""}${formatDuration(durationMs(step))}${to ? "" : " so far"}`;
  }
  return h(
    Card,
    { title: "Steps", flush: true },
    h(Table, {
      label: "Durable steps",
      rows: steps,
      rowKey: (step) => step.name,
      pageSize: PAGE_SIZE,
      columns: [
        { label: "Name", cell: ({ name }) => h(Text, { value: name, max: 40 }) },
        { label: "Kind", cell: ({ kind }) => KINDS[kind]?.[0] ?? kind },
        { label: "State", cell: (step) => stateBadge(task, step) },
        { label: "Duration", numeric: true, cell: duration, sort: durationMs },
        { label: "Since", cell: (step) => h(Time, { ms: step.ended_at_ms ?? step.created_at_ms }) },
        { label: "Result", wide: true, cell: (step) => h(Value, { project, task, step }) },
      ],
    }),
  );
}
