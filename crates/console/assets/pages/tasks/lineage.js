// The lineage of a task or message, and the last error of a dead letter. The pages that show a
// lineage import lineage.css.

import {
  Badge,
  Card,
  formatCount,
  h,
  href,
  Icon,
  Panel,
  path,
  plural,
  Text,
  Time,
  useGet,
} from "../../kit.js";
import { GroupName } from "./common.js";
import { callText, shortName } from "./names.js";

/**
 * @typedef {{kind: string, id?: string, name: string, state: string, detail?: string, link: string,
 *   parent?: number, depth: number, at_ms?: number, requested?: boolean, failed?: boolean,
 *   omitted?: number, arguments?: string, times?: import("./common.js").Times}} Step
 * @typedef {{steps: Step[], last_error?: Step, partial: boolean, restricted: boolean}} Lineage
 * @typedef {{project: string, queue: string, id: string}} MessageProps
 */

const DEPTH_MAX = 4;
const FAILURES_NAMED_MAX = 3;
/** Icon, title and what `omitted` counts. @type {Record<string, string[] | undefined>} */
const KINDS = {
  message: ["queues", "Message in", "Deliveries"],
  task: ["tasks", "Task", "Further steps"],
  group: ["overview", "Group", "Members"],
  push: ["send", "Push to"],
};
/** @type {Record<string, string | undefined>} */
const LINKS = {
  retry: "Retry:",
  on_success: "On success:",
  on_failure: "On failure:",
  on_cancel: "On cancel:",
  chain: "Next step:",
  callback: "Callback:",
  dead_letter: "Dead letter:",
  moved: "Moved here:",
  batch: "In the batch:",
  started: "Started:",
};
const STATES_BY_TONE = {
  ok: ["complete", "processed", "delivered"],
  info: ["preparing", "running", "reserved", "sealed"],
  warn: ["waiting", "blocked", "buried", "retrying"],
  bad: ["error", "timed_out", "failed", "dead_lettered"],
};

/** @param {string} state */
function stateLabel(state) {
  if (state === "dead_lettered") return "Dead-lettered";
  return state.charAt(0).toUpperCase() + state.slice(1).replaceAll("_", " ");
}

/** @param {Step} step */
const title = ({ kind, name, arguments: args }) =>
  `${KINDS[kind]?.[1] ?? kind} ${kind === "group" ? shortName(name) : callText(name, args)}`.trim();

/** @param {string} project @param {Step} step @param {Step[]} steps @returns {string} */
function target(project, { kind, id = "", name, state, parent }, steps) {
  if (state === "expired") return "";
  if (kind === "task") return href(project, "tasks", [id]);
  if (kind === "group") return href(project, "tasks", ["groups", name]);
  if (kind === "message") return href(project, "queues", [name, "messages", id]);
  return parent === undefined ? "" : href(project, "queues", [steps[parent].name, "subscribers"]);
}

/** @param {{project: string, step: Step, steps: Step[]}} props */
function StepLink({ project, step, steps }) {
  const url = target(project, step, steps);
  const text =
    step.kind === "group" && url
      ? h("span", null, "Group ", h(GroupName, { project, name: step.name }))
      : h(Text, { value: title(step), max: 120 });
  return url && url !== location.pathname ? h("a", { href: url }, text) : text;
}

/** @param {{project: string, step: Step, steps: Step[]}} props */
function Row({ project, step, steps }) {
  const [icon = "info", , omitted] = KINDS[step.kind] ?? [];
  const [byState] = Object.entries(STATES_BY_TONE).find(([, all]) => all.includes(step.state)) ?? [
    "neutral",
  ];
  // A batch or a group completes even if a part of it failed.
  const inPart = byState === "ok" && (step.failed || /\bfailed\b/.test(step.detail ?? ""));
  const tone = inPart ? "warn" : byState;
  const label = inPart && step.kind === "group" ? "Ended with failures" : stateLabel(step.state);
  return h(
    "li",
    {
      className: `tone-${tone}`,
      style: { "--depth": Math.min(step.depth, DEPTH_MAX) },
      "aria-current": step.requested ? "step" : undefined,
    },
    h("span", { className: "lineage-mark" }, h(Icon, { name: icon })),
    h(
      "div",
      { className: "lineage-step" },
      h(
        "div",
        { className: "lineage-title" },
        LINKS[step.link] && h("span", { className: "muted" }, LINKS[step.link]),
        h("strong", null, h(StepLink, { project, step, steps })),
        h(Badge, { tone }, label),
        step.requested && h("span", { className: "muted small" }, `this ${step.kind}`),
        step.at_ms &&
          h("span", { className: "lineage-time muted small" }, h(Time, { ms: step.at_ms })),
      ),
      step.detail &&
        h(
          "div",
          { className: step.failed ? "text-bad small" : "muted small" },
          h(Text, { value: step.detail, max: 300 }),
        ),
      step.omitted &&
        h(
          "div",
          { className: "muted small" },
          `${omitted} not listed: ${formatCount(step.omitted)}`,
        ),
    ),
  );
}

/** @param {{project: string, lineage: Lineage}} props */
function Steps({ project, lineage: { steps, last_error: last, partial, restricted } }) {
  /** @param {string} label @param {Step} step @param {number} [key] */
  const verdict = (label, step, key) =>
    h(
      "p",
      { key },
      h("strong", { className: "text-bad" }, `${label}: `),
      h(StepLink, { project, step, steps }),
      step.detail && h(Text, { value: ` – ${step.detail}`, max: 200 }),
    );
  const failed = steps.filter((step) => step.failed && (!last || step.id !== last.id));
  const more = failed.length - FAILURES_NAMED_MAX;
  const notes = [
    partial && "Steps may be missing: not all links could be followed.",
    restricted && "Steps that you may not read are left out.",
  ].filter(Boolean);
  return h(
    "div",
    { className: "lineage" },
    failed.slice(0, FAILURES_NAMED_MAX).map((step, key) => verdict("Failed step", step, key)),
    more > 0 && h("p", { className: "muted" }, `and ${more} more below`),
    last && verdict("Last error", last),
    h(
      "ol",
      { tabIndex: 0, "aria-label": "Steps" },
      steps.map((step, key) => h(Row, { key, project, step, steps })),
    ),
    notes.length > 0 && h("p", { className: "muted small" }, notes.join(" ")),
  );
}

/**
 * Shows nothing if the only step is the one on this page.
 * @param {{project: string, poll: ReturnType<typeof useGet>, name: string}} props
 */
export function LineageCard({ project, poll, name }) {
  /** @type {Lineage | undefined} */
  const found = poll.data;
  // The page itself reports an id that is malformed or unknown.
  if (poll.loading || [400, 404].includes(poll.error?.status ?? 0)) return null;
  const alone = found?.steps.length === 1 && found.steps[0].name === name;
  if (alone && !found.partial && !found.restricted) return null;
  return h(
    Card,
    {
      title: "Lineage",
      actions: found && h("span", { className: "muted" }, plural(found.steps.length, "step")),
    },
    h(Panel, { of: poll, render: (lineage) => h(Steps, { project, lineage }) }),
  );
}

/** @param {MessageProps} props */
const messageUrl = ({ project, queue, id }) =>
  path`/v1/projects/${project}/queues/${queue}/messages/${id}/lineage`;

/** @param {MessageProps} props */
export function MessageLineage(props) {
  const poll = useGet(messageUrl(props));
  return h(LineageCard, { project: props.project, poll, name: props.queue });
}

/** Links to the last error of a dead letter in `queue`. @param {MessageProps} props */
export function LastError(props) {
  const { data, loading } = useGet(messageUrl(props), {}, { everyMs: 0 });
  /** @type {Step | undefined} */
  const step = data?.last_error;
  if (step) {
    const text = h(Text, { value: step.detail || stateLabel(step.state), max: 160 });
    return h("a", { href: target(props.project, step, data.steps) }, text);
  }
  const none = data && !data.partial && !data.restricted ? "No error on record" : "Unknown";
  return h("span", { className: "muted" }, loading ? "…" : none);
}
