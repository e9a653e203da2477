// The dialog that creates or edits a schedule, with a live preview of its runs.

import {
  api,
  errorMessage,
  Field,
  FormDialog,
  h,
  href,
  Notice,
  navigate,
  path,
  timeZone,
  toast,
  usePoll,
  useState,
} from "../../kit.js";
import { pause } from "../../lib/http.js";
import { useCodeNames } from "../../lib/listing.js";
import { PayloadFields, taskChanges } from "../tasks/fields.js";
import { isSameLine } from "../tasks/line-ends.js";
import { OptionFields } from "../tasks/options.js";
import { CATCH_UP, nameOf, OVERLAP, RunTable } from "./common.js";
import { newTiming, previewRequest, timingChanges, timingOf } from "./timing.js";

/**
 * @typedef {import("./common.js").Schedule} Schedule
 * @typedef {import("./timing.js").Timing} Timing
 */

const RUNS_SHOWN = 3;
const TYPING_PAUSE_MS = 250;
const EVERY_MS_MIN = 10_000;
const KINDS = { cron: "By cron expression", interval: "At an interval", once: "Once" };
const ZONES = [...new Set(["UTC", ...Intl.supportedValuesOf("timeZone")])];

/** @param {Record<string, string>} labels */
const optionsOf = (labels) => Object.entries(labels).map(([value, label]) => ({ value, label }));

/** What must be entered before there can be a preview. @param {Timing} timing */
function missing({ kind, cron, every_ms = 0 }) {
  if (kind === "cron" && !cron?.trim()) return "Enter a cron expression to see its runs.";
  const tooShort = kind === "interval" && !(every_ms >= EVERY_MS_MIN);
  return tooShort ? "Enter an interval of at least 10s, such as 15m or 1h30m." : "";
}

/** @param {{project: string, schedule?: Schedule, before: Timing, timing: Timing}} props */
function Preview({ project, schedule, before, timing }) {
  const { body, skip } = previewRequest(schedule, before, timing);
  const hint = missing(timing);
  /** @param {AbortSignal} signal */
  async function load(signal) {
    await pause(TYPING_PAUSE_MS);
    if (hint || signal.aborted) return undefined;
    const url = path`/v1/projects/${project}/schedules/preview`;
    const { runs } = await api.post(url, { ...body, count: RUNS_SHOWN + skip }, { signal });
    return runs.slice(skip);
  }
  const runs = usePoll(load, [JSON.stringify(body), skip], { everyMs: 0 });
  const zone = body.cron && (body.time_zone ?? /TZ=(\S+)/.exec(body.cron)?.[1]);
  const empty = h(Notice, { tone: "warn" }, "With these settings it never runs.");
  return h(
    "div",
    { className: "schedules-runs schedules-preview", "aria-live": "polite" },
    hint && h("p", { className: "muted" }, hint),
    runs.error && h(Notice, { tone: "bad" }, errorMessage(runs.error)),
    runs.data && h(RunTable, { runs: runs.data, zone, empty }),
  );
}

/** @param {string} project @param {Record<string, any>} values @param {string} key */
async function create(project, values, key) {
  const { code, overlap, catch_up } = values;
  const task = { code, ...(await taskChanges({}, values)) };
  const timing = newTiming(/** @type {Timing} */ (values));
  const schedules = [{ name: values.name || undefined, task, overlap, catch_up, ...timing }];
  const { ids } = await api.post(path`/v1/projects/${project}/schedules`, { schedules }, { key });
  navigate(href(project, "schedules", ids));
}

/**
 * Sends only what was changed, so the payload and the interval's phase are otherwise untouched.
 * @param {string} project
 * @param {Schedule} schedule
 * @param {Timing} before
 * @param {Record<string, any>} values
 * @param {string} key
 */
async function update(project, schedule, before, values, key) {
  const patch = timingChanges(before, /** @type {Timing} */ (values));
  const task = await taskChanges(schedule.task, values);
  for (const [name, value] of Object.entries(task)) if (value === undefined) patch.clear.push(name);
  const code = isSameLine(schedule.task.code, values.code) ? undefined : values.code;
  const body = {
    ...patch,
    name: values.name === (schedule.name ?? "") ? undefined : values.name,
    task: { ...task, code },
    overlap: values.overlap === schedule.overlap ? undefined : values.overlap,
    catch_up: values.catch_up === schedule.catch_up ? undefined : values.catch_up,
  };
  await api.patch(path`/v1/projects/${project}/schedules/${schedule.id}`, body, { key });
  toast("Saved the schedule");
}

/** @param {{project: string, schedule?: Schedule, onClose: () => void}} props */
export function ScheduleDialog({ project, schedule, onClose }) {
  const [before] = useState(() => (schedule ? timingOf(schedule) : { kind: "cron" }));
  const [timing, setTiming] = useState(
    /** @type {Timing} */ ({ ...before, time_zone: before.time_zone ?? timeZone() }),
  );
  const codes = useCodeNames(project);
  const task = schedule?.task ?? {};
  const { kind } = timing;

  /** @param {keyof Timing} name @param {string} label @param {Partial<Parameters<typeof Field>[0]>} rest */
  const field = (name, label, rest) =>
    h(Field, {
      key: name,
      name,
      label,
      defaultValue: Number.isNaN(timing[name]) ? undefined : timing[name],
      onChange: (value) => setTiming((last) => ({ ...last, [name]: value })),
      ...rest,
    });
  /** @param {"overlap" | "catch_up"} name @param {string} label @param {Record<string, string>} labels */
  const policy = (name, label, labels) =>
    h(Field, {
      name,
      label,
      type: "select",
      options: optionsOf(labels),
      defaultValue: schedule?.[name],
    });
  const start = field("start_at_ms", kind === "once" ? "Run at" : "Start", {
    type: "datetime",
    hint: `Your time. Empty: ${schedule && !before.start_at_ms ? "as before" : "now"}.`,
  });

  return h(
    FormDialog,
    {
      title: schedule ? `Edit ${nameOf(schedule)}` : "Create a schedule",
      submit: schedule ? "Save" : "Create",
      wide: true,
      onClose,
      onSubmit: (values, key) =>
        schedule ? update(project, schedule, before, values, key) : create(project, values, key),
    },
    h(
      "div",
      { className: "field-row" },
      h(Field, {
        name: "code",
        label: "Function",
        required: true,
        options: codes.names,
        defaultValue: schedule?.task.code,
      }),
      h(Field, {
        name: "name",
        label: "Name",
        required: Boolean(schedule?.name),
        placeholder: schedule?.name ? undefined : "Optional",
        defaultValue: schedule?.name,
      }),
      field("kind", "Runs", { type: "select", options: optionsOf(KINDS) }),
    ),
    h(
      "div",
      { className: "field-row schedules-timing" },
      kind === "cron" &&
        field("cron", "Cron expression", {
          mono: true,
          required: true,
          placeholder: "30 3 * * mon-fri",
          hint: "Minute, hour, day, month, weekday",
        }),
      kind === "cron" && field("time_zone", "Time zone", { options: ZONES, placeholder: "UTC" }),
      kind === "interval" &&
        field("every_ms", "Interval", {
          type: "duration",
          required: true,
          min: EVERY_MS_MIN,
          placeholder: "15m",
        }),
      start,
    ),
    h(Preview, { project, schedule, before, timing }),
    h(PayloadFields, { task, rows: 3, limit: "64 KiB" }),
    h(
      "details",
      { className: "schedules-more" },
      h("summary", null, "Label, limits and missed runs"),
      h(
        "div",
        { className: "stack" },
        h(OptionFields, { task, way: kind === "once" ? "OneTimeSchedule" : "Schedule" }),
        h(
          "div",
          { className: "field-row schedules-timing" },
          field("end_at_ms", "End", { type: "datetime", hint: "Your time. Empty: never." }),
          field("runs_max", "Run limit", { type: "number", min: 1, placeholder: "Unlimited" }),
        ),
        h(
          "div",
          { className: "field-row schedules-timing" },
          policy("overlap", "If runs overlap", OVERLAP),
          policy("catch_up", "Missed runs", CATCH_UP),
        ),
      ),
    ),
  );
}
