// The limits and retention of a code package, and its keys. Shared limits use the same dialog.

import {
  api,
  Badge,
  Button,
  Card,
  Empty,
  Field,
  FormDialog,
  formatCount,
  formatDuration,
  h,
  href,
  KeyValues,
  openDialog,
  Panel,
  path,
  Table,
  toast,
  useGet,
  useSession,
} from "../../kit.js";
import { KeyLink } from "../tasks/common.js";
import { HistoryCard } from "../tasks/history.js";
import { LIMIT_INPUTS } from "./inputs.js";
import { KeySettings, pauseKey } from "./key-settings.js";

/**
 * @typedef {import("./settings.js").CodeProps} Props
 * @typedef {import("./inputs.js").Limits} Limits
 * @typedef {{key: string, waiting: number, running: number, limited_by?: string,
 *   is_shared?: boolean, is_inherited?: boolean}} Key
 */

const KEYS_SHOWN = 30;
const RATES = /** @type {const} */ ([
  ["rate", "burst"],
  ["key_rate", "key_burst"],
]);
const CONCURRENCIES = /** @type {const} */ (["concurrency_max", "key_concurrency"]);
const RETENTIONS = /** @type {const} */ (["keep_successes_ms", "keep_failures_ms"]);
/** 0 removes each of them. */
const NUMBERS = /** @type {const} */ ([...CONCURRENCIES, "unfinished_max", ...RETENTIONS]);
/** The values of `limited_by` that are no setting. @type {Record<string, string | undefined>} */
const PAUSES = { paused: "Paused", backoff: "Paused by a task" };

/** @param {Props["code"]} code @returns {Limits} */
const limitsOf = ({ concurrency_max, limits }) => ({ concurrency_max, ...limits });

/** The names in a value of `limit`. @param {string | undefined} limit */
const namesOf = (limit) => (limit ? limit.split(",") : []);

/** A patch with only what changed. @param {Limits} before @param {Record<string, any>} values */
function limitChanges(before, values) {
  /** @type {Limits} */
  const body = {};
  for (const name of NUMBERS) {
    if (name in values && values[name] !== before[name]) body[name] = values[name] ?? 0;
  }
  const limit = values.limit?.trim();
  if (limit !== undefined && limit !== (before.limit ?? "")) body.limit = limit || "none";
  for (const [rate, burst] of RATES) {
    const text = values[rate].trim();
    if (text === (before[rate] ?? "") && values[burst] === before[burst]) continue;
    if (!text && !before[rate]) throw new Error(`${LIMIT_INPUTS[burst].label} needs a rate.`);
    body[rate] = text || "none";
    if (text) body[burst] = values[burst];
  }
  return body;
}

/**
 * `withPolicy` adds what only a code package has.
 * @param {{url: string, name: string, before: Limits, withPolicy?: boolean, onClose: () => void}} props
 */
export function LimitsDialog({ url, name, before, withPolicy, onClose }) {
  /** @param {Record<string, any>} values @param {string} key */
  async function onSubmit(values, key) {
    const body = limitChanges(before, values);
    if (Object.keys(body).length === 0) return;
    await api.patch(url, body, { key });
    toast(`Saved the limits of ${name}`);
  }
  /** @param {keyof Limits} name @param {string} [hint] */
  const field = (name, hint) =>
    h(Field, { key: name, name, defaultValue: before[name], hint, ...LIMIT_INPUTS[name] });
  return h(
    FormDialog,
    {
      title: `Limits of ${name}`,
      description: "They apply at once, without a new revision. Running tasks continue.",
      submit: "Save",
      onClose,
      onSubmit,
    },
    h(
      "div",
      { className: "field-row" },
      CONCURRENCIES.map((name) => field(name)),
    ),
    RATES.map(([rate, burst]) =>
      h(
        "div",
        { key: rate, className: "field-row" },
        field(rate, "Starts, such as 100/s or 5/m"),
        field(burst, "Starts at once after idle time"),
      ),
    ),
    withPolicy && [
      h(
        "div",
        { key: "bounds", className: "field-row" },
        field("limit", "Up to 4 names, separated by commas"),
        field("unfinished_max", "Further submits are refused"),
      ),
      h(
        "div",
        { key: "retention", className: "field-row" },
        RETENTIONS.map((name) => field(name, "1m to 90d. Older tasks are deleted now")),
      ),
    ],
  );
}

/** @param {Props} props */
function BusiestKeys({ project, code: { name: code, limits } }) {
  const { can } = useSession();
  /** @param {Key} row */
  function limitedBy({ key, limited_by: cause, is_shared, is_inherited }) {
    if (!cause) return is_inherited ? "No limit: the key is inherited" : null;
    if (cause === "batch_wait") return h(Badge, null, "Its batch is filling");
    // A task pauses its key under all of its shared limits, so the button resumes it under all.
    const names = is_shared && limits?.limit ? namesOf(limits.limit) : [code];
    const label = PAUSES[cause] ?? LIMIT_INPUTS[cause]?.label ?? cause;
    const of = is_shared ? "limits" : "codes";
    const onClick = () =>
      Promise.all(names.map((name) => pauseKey({ project, of, name }, key, false)));
    return h(
      "div",
      { className: "row" },
      h(Badge, { tone: "warn" }, is_shared ? `${label} under ${names.join(" or ")}` : label),
      PAUSES[cause] &&
        names.every((name) => can("member", "limit", name)) &&
        h(Button, { small: true, onClick }, "Resume key"),
    );
  }
  const list = useGet(path`/v1/projects/${project}/codes/${code}/keys`, { count: KEYS_SHOWN });
  const command = ["bessemer", "task", "submit", code, "PAYLOAD", { key: "KEY" }];
  /** @param {{keys: Key[]}} data */
  const render = ({ keys }) =>
    h(Table, {
      label: "Busiest keys",
      rows: keys,
      rowKey: ({ key, is_inherited = false }) => `${is_inherited} ${key}`,
      empty: h(Empty, {
        icon: "tasks",
        title: "No task with a key is waiting or running",
        command,
      }),
      columns: [
        { label: "Key", wide: true, cell: ({ key }) => h(KeyLink, { project, code, value: key }) },
        { label: "Waiting", numeric: true, cell: ({ waiting }) => formatCount(waiting) },
        { label: "Running", numeric: true, cell: ({ running }) => formatCount(running) },
        { label: "Limited by", cell: limitedBy },
      ],
    });
  const { keys = [], total = 0 } = list.data ?? {};
  const description = keys.length === KEYS_SHOWN && `${KEYS_SHOWN} of ${formatCount(total)}`;
  return h(
    Card,
    { title: "Busiest keys", description, flush: true },
    h(Panel, { of: list, render }),
  );
}

/** @param {number | undefined} count @param {string} otherwise */
const atMost = (count, otherwise) => (count ? `At most ${formatCount(count)}` : otherwise);

/** The concurrencies and rates, for `KeyValues`. @param {Limits} limits */
export const startLimitItems = (limits) => [
  ...CONCURRENCIES.map((name) => [LIMIT_INPUTS[name].label, atMost(limits[name], "Unlimited")]),
  ...RATES.flatMap(([rate, burst]) => [
    [LIMIT_INPUTS[rate].label, limits[rate] || "Unlimited"],
    [LIMIT_INPUTS[burst].label, limits[burst]],
  ]),
];

/** @param {string} project @param {Limits} limits */
const policyItems = (project, { limit, unfinished_max, ...limits }) => [
  [
    LIMIT_INPUTS.limit.label,
    limit
      ? h(
          "div",
          { className: "row" },
          namesOf(limit).map((name) =>
            h("a", { key: name, href: href(project, "project", ["limits", name]) }, name),
          ),
        )
      : "None",
  ],
  [LIMIT_INPUTS.unfinished_max.label, atMost(unfinished_max, "The project's quota")],
  ...RETENTIONS.map((name) => [
    LIMIT_INPUTS[name].label,
    limits[name]
      ? formatDuration(limits[name])
      : `The default of ${name === "keep_failures_ms" ? 90 : 7} days`,
  ]),
];

/** @param {Props} props */
export function LimitsView({ project, code }) {
  const [name, before] = [code.name, limitsOf(code)];
  const url = path`/v1/projects/${project}/codes/${name}/limits`;
  const onClick = () =>
    openDialog((onClose) => h(LimitsDialog, { url, name, before, withPolicy: true, onClose }));
  const actions =
    useSession().can("member", "deploy", name) &&
    h(Button, { icon: "edit", onClick }, "Edit limits");
  const items = [...startLimitItems(before), ...policyItems(project, before)];
  return h(
    "div",
    { className: "stack" },
    h(
      Card,
      { title: "Limits", description: "Across the cluster", actions },
      h(KeyValues, { items }),
    ),
    h(HistoryCard, { project, code: name }),
    h(BusiestKeys, { project, code }),
    h(KeySettings, { project, of: "codes", name }),
  );
}
