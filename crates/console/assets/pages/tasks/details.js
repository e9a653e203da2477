// The properties, attempts and result of a task.

import {
  api,
  Badge,
  Body,
  CopyButton,
  Empty,
  formatBytes,
  formatDuration,
  h,
  href,
  KeyValues,
  Panel,
  path,
  plural,
  Table,
  Text,
  Time,
  toBase64,
  usePoll,
} from "../../kit.js";
import {
  CallLink,
  CodeLink,
  formatMib,
  GroupLink,
  KeyLink,
  runTime,
  StateBadge,
  TaskLink,
  VersionLink,
} from "./common.js";
import { optionItems } from "./options.js";

/**
 * @typedef {{project: string, task: import("./common.js").Task}} Props
 * @typedef {import("./common.js").Attempt} Attempt
 */

/** An id or another exact value, with a button that copies it. @param {{text: string, label: string}} props */
export function Copyable({ text, label }) {
  return h(
    "span",
    { className: "tasks-trace" },
    h(Text, { value: text, max: 255, mono: true }),
    h(CopyButton, { text, label }),
  );
}

/** @param {Props} props */
export function Properties({ project, task }) {
  /** @param {string} [id] */
  const link = (id) => id && h(TaskLink, { project, id });
  /** @param {string} [id] */
  const call = (id) => id && h(CallLink, { project, id });
  /** @param {number} [ms] */
  const time = (ms) => ms && h(Time, { ms, absolute: true });
  const { schedule, handed_to: next, key, reference, traceparent, tracestate } = task;
  const traceId = traceparent?.split("-")[1];
  return h(KeyValues, {
    items: [
      ["Function", h(CodeLink, { project, name: task.code })],
      [
        "Revision",
        h("a", { href: href(project, "code", [task.code, "revisions"]) }, task.revision),
      ],
      ...optionItems(task, {
        reference: [
          "Reference",
          reference && h(Copyable, { text: reference, label: "Copy reference" }),
        ],
        key: [
          task.is_key_inherited ? "Inherited key" : "Key",
          key && h(KeyLink, { project, code: task.code, value: key }),
        ],
        // These follow at the end.
        traceparent: [],
        tracestate: [],
      }),
      task.group && [
        task.group_index === undefined ? "Callback of" : "Group",
        h(GroupLink, { project, name: task.group }),
      ],
      task.message_id && [
        (task.batch?.messages ?? 1) > 1 ? "First message" : "Message",
        h(Text, { value: task.message_id, mono: true }),
      ],
      task.batch && ["Messages", `${task.batch.messages}, ${task.batch.failed} failed`],
      task.batch_size && ["Batch", plural(task.batch_size, "task")],
      task.batch_first_task !== task.id && ["First in batch", link(task.batch_first_task)],
      ["Runner", task.attempts?.at(-1)?.runner],
      task.memory_mib && ["Memory", formatMib(task.memory_mib)],
      task.cpus && ["CPU cores", task.cpus],
      schedule && ["Schedule", h("a", { href: href(project, "schedules", [schedule]) }, schedule)],
      ["Due", time(task.slot_at_ms)],
      ["Created", time(task.created_at_ms)],
      !task.wait && ["Not before", time(task.delayed_until_ms)],
      ["Must start by", time(task.expires_at_ms)],
      ["Waits for", link(task.after)],
      ["Started", time(task.started_at_ms)],
      ["Ended", time(task.ended_at_ms)],
      ["First try", link(task.original)],
      task.cause === "child_failed"
        ? ["Cause", "A child failed"]
        : task.no_retry && !task.again && ["Retry", "Declined by the worker"],
      task.retry_after_ms !== undefined && [
        "Retry",
        `Requested after ${formatDuration(task.retry_after_ms)}`,
      ],
      ["Retried as", link(task.again)],
      ["Started by", call(task.parent ?? task.started_by)],
      ["Next task", call(next?.task)],
      next?.queue && [
        "Posted to",
        h("a", { href: href(project, "queues", [next.queue]) }, h(Text, { value: next.queue })),
      ],
      traceId && ["Trace id", h(Copyable, { text: traceId, label: "Copy trace id" })],
      traceparent && ["traceparent", h(Text, { value: traceparent, mono: true })],
      tracestate && ["tracestate", h(Text, { value: tracestate, mono: true })],
    ],
  });
}

/** @param {Props} props */
export function Attempts({ project, task }) {
  const attempts = task.attempts ?? [];
  /** @param {Attempt} attempt */
  const outcome = ({ lost, lost_reason, suspended, throttled }) => {
    if (suspended) return h(Badge, null, throttled ? "Throttled" : "Suspended");
    return lost
      ? h(
          "div",
          { className: "row" },
          h(Badge, { tone: "warn" }, "Lost"),
          h(Text, { value: lost_reason }),
        )
      : h(StateBadge, { state: task.state });
  };
  return h(Table, {
    label: "Attempts",
    rows: attempts,
    rowKey: (attempt) => attempt.number,
    empty: h(Empty, { icon: "clock", title: "No runner has taken this task" }),
    columns: [
      { label: "Attempt", cell: ({ number }) => `Attempt ${number}` },
      { label: "Runner", cell: ({ runner }) => h(Text, { value: runner }) },
      attempts.some((attempt) => attempt.version) && {
        label: "Version",
        cell: ({ version }) => version && h(VersionLink, { project, version }),
      },
      attempts.some((attempt) => attempt.egress_address) && {
        label: "Egress address",
        cell: (attempt) => attempt.egress_address,
      },
      attempts.some((attempt) => attempt.cold_start) && {
        label: "Cold start",
        cell: (attempt) => (attempt.cold_start ? "Yes" : "No"),
      },
      { label: "Assigned", cell: (attempt) => h(Time, { ms: attempt.assigned_at_ms }) },
      { label: "Run time", numeric: true, cell: runTime },
      attempts.some((attempt) => attempt.cpu_ms !== undefined) && {
        label: "CPU time",
        numeric: true,
        cell: (attempt) => formatDuration(attempt.cpu_ms),
      },
      attempts.some((attempt) => attempt.peak_memory_bytes) && {
        label: "Peak memory",
        numeric: true,
        cell: ({ peak_memory_bytes: bytes }) => bytes && formatBytes(bytes),
      },
      attempts.some((attempt) => attempt.exit_code) && {
        label: "Exit code",
        numeric: true,
        cell: (attempt) => attempt.exit_code?.toString(),
      },
      { label: "Outcome", wide: true, cell: outcome },
    ],
  });
}

/** Loads a result as bytes. Its content type is only ever shown. @param {string} url @param {AbortSignal} signal */
async function loadResult(url, signal) {
  const response = await api.raw("GET", url, { signal });
  const bytes = new Uint8Array(await response.arrayBuffer());
  const type = response.headers.get("Content-Type") ?? "";
  try {
    return { type, text: new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes) };
  } catch {
    return { type, base64: toBase64(bytes) };
  }
}

/** @param {Props} props */
function StoredResult({ project, task: { id } }) {
  const url = path`/v1/projects/${project}/tasks/${id}/result`;
  const result = usePoll((signal) => loadResult(url, signal), [url], { everyMs: 0 });
  return h(Panel, {
    of: result,
    render: ({ type, text, base64 }) => [
      h(Body, { key: "body", text, base64, label: "Result", filename: `task-${id}.result` }),
      h("p", { key: "type", className: "muted small" }, "Content type: ", h(Text, { value: type })),
    ],
  });
}

/** @param {Props} props */
export function Result({ project, task }) {
  if (task.result_bytes !== undefined) return h(StoredResult, { project, task });
  const text = task.error?.traceback;
  if (text) return h(Body, { text, label: "Traceback", filename: `task-${task.id}.traceback` });
  return h(
    Empty,
    {
      title: task.ended_at_ms ? "This task has no result" : "No result yet",
      command: `echo '{"ok": true}' > "$RESULT_FILE"`,
    },
    "A worker returns a result by writing it to a file:",
  );
}
