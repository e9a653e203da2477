// The limits that several functions share: the list, and one with its keys.

import {
  act,
  api,
  Badge,
  Button,
  Card,
  Empty,
  Fragment,
  formatCount,
  formatTime,
  h,
  href,
  KeyValues,
  openDialog,
  Panel,
  path,
  Table,
  useGet,
  useSession,
} from "../../kit.js";
import { KeySettings } from "../code/key-settings.js";
import { LimitsDialog, startLimitItems } from "../code/limits.js";
import { CodeLink } from "../tasks/common.js";

/**
 * @typedef {{name: string, settings?: import("../code/inputs.js").Limits, paused: boolean,
 *   backoff_until_ms?: number, running: number, waiting: number, functions: string[]}} Limit
 * @typedef {{project: string, limit: Limit}} Props
 */

/** @param {Pick<Props, "limit">} props */
function State({ limit: { paused, backoff_until_ms: until } }) {
  if (paused) return h(Badge, { tone: "warn" }, "Paused");
  if (!until) return h(Badge, { tone: "ok" }, "Active");
  return h(Badge, { tone: "warn" }, `Paused by a task until ${formatTime(until)}`);
}

/** @param {Props} props */
function PauseButton({ project, limit: { name, paused, backoff_until_ms } }) {
  const isPaused = paused || backoff_until_ms !== undefined;
  const url = path`/v1/projects/${project}/limits/${name}`;
  const onClick = () =>
    act(
      () => api.patch(url, { paused: !isPaused }, { key: true }),
      `${isPaused ? "Resumed" : "Paused"} ${name}`,
    );
  return h(Button, { icon: isPaused ? "play" : "pause", onClick }, isPaused ? "Resume" : "Pause");
}

/** @param {{project: string, name: string}} props */
function SharedLimit({ project, name }) {
  const url = path`/v1/projects/${project}/limits/${name}`;
  const poll = useGet(url);
  const mayChange = useSession().can("member", "deploy", name);
  /** @param {Limit} limit */
  function render(limit) {
    const before = limit.settings ?? {};
    const onClick = () => openDialog((onClose) => h(LimitsDialog, { url, name, before, onClose }));
    const actions = mayChange && [
      h(PauseButton, { key: "pause", project, limit }),
      h(Button, { key: "edit", icon: "edit", onClick }, "Edit limits"),
    ];
    const links = limit.functions.map((name) => h(CodeLink, { key: name, project, name }));
    const items = [
      ["State", h(State, { limit })],
      ["Running", formatCount(limit.running)],
      ["Waiting", formatCount(limit.waiting)],
      ["Functions", links.length > 0 ? h("div", { className: "row" }, links) : "None"],
      ...startLimitItems(before),
    ];
    return h(
      Fragment,
      null,
      h(Card, { title: `Shared limit ${name}`, actions }, h(KeyValues, { items })),
      h(KeySettings, { project, of: "limits", name }),
    );
  }
  return h(Panel, { of: poll, render });
}

/** @param {{project: string}} props */
function List({ project }) {
  const list = useGet(path`/v1/projects/${project}/limits`);
  const empty = h(Empty, {
    icon: "clock",
    title: "No shared limits",
    command: ["bessemer", "limit", "set", "NAME", { rate: "100/s" }],
  });
  /** @param {Limit} limit */
  const running = ({ running, settings: { concurrency_max: max } = {} }) =>
    formatCount(running) + (max ? ` of ${formatCount(max)}` : "");
  /** @param {{limits: Limit[]}} data */
  const render = ({ limits }) =>
    h(Table, {
      label: "Shared limits",
      rows: limits,
      rowKey: ({ name }) => name,
      pageSize: 50,
      empty,
      columns: [
        {
          label: "Name",
          wide: true,
          cell: ({ name }) => h("a", { href: href(project, "project", ["limits", name]) }, name),
        },
        { label: "State", cell: (limit) => h(State, { limit }) },
        { label: "Rate", cell: ({ settings }) => settings?.rate ?? "Unlimited" },
        { label: "Functions", numeric: true, cell: (limit) => formatCount(limit.functions.length) },
        { label: "Waiting", numeric: true, cell: ({ waiting }) => formatCount(waiting) },
        { label: "Running", numeric: true, cell: running },
      ],
    });
  const description = "Each limits the task starts of all functions that use it.";
  return h(
    Card,
    { title: "Shared limits", description, flush: true },
    h(Panel, { of: list, render }),
  );
}

/** @param {{project: string, name?: string}} props */
export function SharedLimits({ project, name }) {
  return name === undefined ? h(List, { project }) : h(SharedLimit, { key: name, project, name });
}
