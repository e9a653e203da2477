// An application's deployments, each with what it changed and how its tasks fared.

import {
  Badge,
  Button,
  Card,
  Empty,
  formatCount,
  h,
  plural,
  Table,
  Text,
  useState,
} from "../../kit.js";
import { shortHash } from "../code/settings.js";
import { Byline } from "./common.js";

/** @import { Change, Deployment, Resource } from "./common.js" */

const CHANGES_SHOWN = 6;
/** @type {Record<string, string | undefined>} */
const TITLES = { deploy: "Deploy", worker: "Deploy by a worker", baseline: "Earlier state" };
/** @type {Record<string, string | undefined>} */
const ACTIONS = { create: "Created", delete: "Deleted" };

/** @param {Resource} resource */
export const resourceName = ({ kind, name }) =>
  h(
    "span",
    null,
    h("span", { className: "muted" }, `${kind === "code" ? "function" : kind} `),
    h(Text, { value: name, max: 80 }),
  );

/** @param {Change} change */
function values(change) {
  if (ACTIONS[change.action]) return ACTIONS[change.action];
  /** @param {string} [value] */
  const shown = (value) =>
    h(Text, { value: value?.replace(/^"([^"]+)"$/, "$1") || "none", mono: true });
  return h(
    "div",
    { className: "row" },
    change.old || change.new
      ? h("span", null, shown(change.old), " → ", shown(change.new))
      : "Changed",
    change.by_hand && h(Badge, { tone: "warn" }, "Was set by hand"),
  );
}

/** `all` does not fold a long list. @param {{label: string, changes: Change[], all?: boolean}} props */
export function Changes({ label, changes, all }) {
  const [open, setOpen] = useState(Boolean(all));
  const rows = open ? changes : changes.slice(0, CHANGES_SHOWN);
  return h(
    "div",
    { className: "applications-changes" },
    h(Table, {
      label,
      rows,
      empty: h("p", { className: "table-none muted" }, "No changes were recorded."),
      columns: [
        { label: "Resource", cell: resourceName },
        { label: "Setting", cell: ({ field }) => field && h(Text, { value: field, mono: true }) },
        { label: "Change", cell: values },
      ],
    }),
    rows.length < changes.length &&
      h(
        "div",
        { className: "pager" },
        h(
          Button,
          { small: true, onClick: () => setOpen(true) },
          `Show all ${changes.length} changes`,
        ),
      ),
  );
}

/** @param {{deployment: Deployment, current: boolean, onRollback?: (to: number) => void}} props */
function Entry({ deployment, current, onRollback }) {
  const {
    number,
    kind,
    restored,
    complete,
    holder,
    git_commit,
    environment,
    changes,
    changes_omitted,
    tasks_completed,
    tasks_failed,
  } = deployment;
  const title = h(
    "span",
    { className: "row" },
    `#${number} ${kind === "rollback" ? `Rollback to #${restored}` : (TITLES[kind] ?? kind)}`,
    current && complete && h(Badge, { tone: "ok" }, "Current"),
    !complete && h(Badge, { tone: "warn" }, current ? "Running or interrupted" : "Interrupted"),
  );
  const facts = [
    holder && h(Text, { value: holder, max: 80 }),
    environment && h(Text, { value: environment }),
    git_commit && shortHash(git_commit),
  ];
  const description = h(
    "span",
    null,
    h(Byline, { of: deployment }),
    ...facts.flatMap((fact) => (fact ? [" · ", fact] : [])),
  );
  const actions = [
    h(
      "span",
      { key: "tasks", className: "muted small", title: "Each retry counts as a task" },
      `${current ? "Since then" : "While current"}: ${plural(tasks_completed, "task")} complete, `,
      h(
        "span",
        { className: tasks_failed ? "text-warn" : undefined },
        `${formatCount(tasks_failed)} failed`,
      ),
    ),
    !current &&
      complete &&
      onRollback &&
      h(
        Button,
        { key: "restore", small: true, icon: "undo", onClick: () => onRollback(number) },
        `Roll back to #${number}`,
      ),
  ];
  return h(
    Card,
    { title, description, actions, flush: true },
    h(Changes, { label: `Changes of deployment ${number}`, changes }),
    Boolean(changes_omitted) &&
      h(
        "p",
        { className: "table-none muted small" },
        `${plural(changes_omitted ?? 0, "further change was", "further changes were")} not recorded.`,
      ),
  );
}

/** @param {{history: import("./common.js").History, onRollback?: (to: number) => void}} props */
export function Deployments({ history: { deployments, changed_by_hand }, onRollback }) {
  if (deployments.length === 0)
    return h(
      Card,
      null,
      h(
        Empty,
        { icon: "clock", title: "No history yet", command: "bessemer deploy" },
        "It starts with the next deploy that changes something.",
      ),
    );
  return h(
    "div",
    { className: "stack" },
    changed_by_hand.length > 0 &&
      h(
        Card,
        {
          title: "Changed by hand",
          description: "The next deploy resets this code and these limits to the manifest's.",
          flush: true,
        },
        h(Changes, {
          label: "Changes by hand",
          changes: changed_by_hand.map((change) => ({ ...change, by_hand: false })),
        }),
      ),
    deployments.map((deployment, index) =>
      h(Entry, { key: deployment.number, deployment, current: index === 0, onRollback }),
    ),
  );
}
