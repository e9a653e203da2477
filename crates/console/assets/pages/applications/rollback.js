// Rolls an application back after a preview, and then deals with its backlog and its failures.

import {
  api,
  Dialog,
  errorMessage,
  Field,
  FormDialog,
  formatCount,
  formatTime,
  h,
  href,
  KeyValues,
  Notice,
  Panel,
  path,
  plural,
  refresh,
  Text,
  useEffect,
  useGet,
  usePoll,
  useSession,
  useState,
} from "../../kit.js";
import { Prose } from "../../ui/prose.js";
import { MOVE_KEEPS } from "../code/move.js";
import { managesAndStarts } from "../tasks/common.js";
import { applicationUrl, Byline } from "./common.js";
import { Changes, resourceName } from "./history.js";
import { countFailures, retryFailures } from "./recover.js";

/**
 * @import { Change, Deployment, Resource } from "./common.js"
 * @typedef {{restored: number, changes: Change[], left: (Resource & {reason: string})[],
 *   partial: boolean, codes: string[], failed_since_ms: number, moved: number,
 *   waiting_on_older_revisions: number}} Rollback
 * @typedef {{rollback: Rollback, retry: boolean}} Applied
 * @typedef {{project: string, name: string, onClose: () => void}} Props
 */

/** The functions whose tasks the user may move and retry. @param {string} project @param {Rollback | undefined} rollback */
function useScope(project, rollback) {
  const session = useSession();
  const codes = (rollback?.codes ?? []).filter((code) => managesAndStarts(session, code));
  return { project, codes, sinceMs: rollback?.failed_since_ms ?? 0 };
}

/** Whether it changes anything, or may move or retry tasks. @param {Rollback} rollback */
const hasEffect = ({ changes, codes }) => changes.length > 0 || codes.length > 0;

/** @param {{rollback: Rollback}} props */
function Left({ rollback: { left, partial } }) {
  if (left.length === 0) return null;
  return h(
    Notice,
    { tone: partial ? "bad" : "warn", title: "Not restored" },
    h(
      "ul",
      { className: "applications-left" },
      left.map((item, key) =>
        h("li", { key }, resourceName(item), ": ", h(Prose, { text: item.reason })),
      ),
    ),
  );
}

/** @param {{project: string, rollback: Rollback}} props */
function Paused({ project, rollback }) {
  /** @type {{code: string, paused: boolean}[]} */
  const all = useGet(path`/v1/projects/${project}/code-stats`).data?.codes ?? [];
  const paused = all.filter(({ code, paused }) => paused && rollback.codes.includes(code));
  if (paused.length === 0) return null;
  /** @param {string} code */
  const link = (code) =>
    h("a", { href: href(project, "code", [code]) }, h(Text, { value: code, max: 80 }));
  return h(
    Notice,
    { tone: "warn", title: "Still paused" },
    h(
      "ul",
      { className: "applications-left" },
      paused.map(({ code }) =>
        h("li", { key: code }, link(code), " starts no tasks until you resume it."),
      ),
    ),
  );
}

/** @param {{project: string, rollback: Rollback}} props */
function Preview({ project, rollback }) {
  const scope = useScope(project, rollback);
  const { moved, waiting_on_older_revisions: waiting } = rollback;
  // Counting can take a while, and must not delay the rollback.
  const failed = usePoll((signal) => countFailures(scope, signal), [rollback]).data;
  const unchanged = hasEffect(rollback)
    ? "Nothing that a rollback restores differs from that deployment."
    : "A rollback can restore nothing from that deployment.";
  const denied = rollback.codes.length - scope.codes.length;
  /** @param {number | undefined} count @param {string} noun */
  const some = (count, noun) => (count ? plural(count, noun) : `any ${noun}s`);
  /** @param {string} name @param {string} label @param {string} hint */
  const option = (name, label, hint) =>
    scope.codes.length > 0 && h(Field, { name, label, hint, type: "checkbox", defaultValue: true });
  return h(
    "div",
    { className: "stack" },
    rollback.changes.length > 0
      ? h(Changes, { label: "Changes of the rollback", changes: rollback.changes, all: true })
      : h("p", null, unchanged),
    h(Left, { rollback }),
    h(Paused, { project, rollback }),
    moved > 0 &&
      h(
        "p",
        null,
        `${plural(moved, "waiting task")} will run the restored code, because of `,
        h("code", null, 'revision = "latest"'),
        ".",
      ),
    denied === 0 &&
      option(
        "move_waiting",
        `Move ${some(waiting, moved > 0 ? "other waiting task" : "waiting task")} to the restored code`,
        MOVE_KEEPS,
      ),
    option(
      "retry",
      `Retry ${some(failed, "failed task")}`,
      `Those of the restored functions since ${formatTime(scope.sinceMs)}. For a queue worker, redrive its dead letters; for a task group, retry the group.`,
    ),
    denied > 0 &&
      h(
        Notice,
        { tone: "warn" },
        `Your token may not move or retry the tasks of ${plural(denied, "function")}.`,
      ),
  );
}

/** @param {Props & Applied} props */
function Outcome({ project, name, rollback, retry, onClose }) {
  const scope = useScope(project, rollback);
  const { moved, waiting_on_older_revisions: waiting } = rollback;
  const [{ retried, running, more }, setRecovery] = useState({
    retried: 0,
    running: 0,
    more: false,
  });
  const [end, setEnd] = useState(/** @type {{error?: string} | undefined} */ (undefined));
  useEffect(() => {
    const stop = new AbortController();
    retryFailures(retry ? scope : { ...scope, codes: [] }, stop.signal, setRecovery)
      .then(
        () => setEnd({}),
        (error) => setEnd({ error: errorMessage(error) }),
      )
      .then(() => refresh());
    return () => stop.abort();
  }, []);
  const doing =
    running > 0
      ? `Waiting for ${plural(running, "task")} still running the replaced code.`
      : "Retrying failed tasks.";
  const part = rollback.partial ? "Part of deployment" : "Deployment";
  const [title, done] = hasEffect(rollback)
    ? [`Rolled back ${name}`, `${part} #${rollback.restored} is restored.`]
    : [`${name} is unchanged`, "Nothing was restored."];
  return h(
    Dialog,
    { title, onClose },
    h("p", { role: "status" }, end ? done : `${doing} Closing this dialog stops the retries.`),
    h(KeyValues, {
      items: [
        ["Changes", formatCount(rollback.changes.length)],
        ["Tasks moved", formatCount(moved)],
        waiting > 0 && ["On older revisions", plural(waiting, "waiting task")],
        ["Tasks retried", formatCount(retried)],
      ],
    }),
    (end?.error || more) &&
      h(
        Notice,
        {
          tone: "bad",
          role: "alert",
          title: "Some failures remain. Retry them on the application's page.",
        },
        end?.error,
      ),
    h(Left, { rollback }),
    h(Paused, { project, rollback }),
  );
}

/** @param {Props & {target: Deployment}} props */
export function RollbackDialog({ project, name, target, onClose }) {
  const [applied, setApplied] = useState(/** @type {Applied | undefined} */ (undefined));
  const url = `${applicationUrl(project, name)}/rollback`;
  const request = { to: target.number, holder: "console" };
  const preview = usePoll(
    async (signal) =>
      applied ? undefined : api.post(url, { ...request, dry_run: true }, { signal }),
    [applied],
    { everyMs: 0 },
  );
  if (applied) return h(Outcome, { project, name, onClose, ...applied });
  /** @param {Record<string, any>} values */
  async function onSubmit({ move_waiting, retry = false }) {
    setApplied({
      rollback: await api.post(url, { ...request, move_waiting }, { timeoutMs: 0 }),
      retry,
    });
    return false;
  }
  return h(
    FormDialog,
    {
      title: `Roll back ${name}?`,
      description: h(
        "span",
        null,
        `Restores the code, settings and limits of #${target.number}, from `,
        h(Byline, { of: target }),
        ".",
      ),
      submit: `Roll back to #${target.number}`,
      disabled: !preview.data || Boolean(preview.error) || !hasEffect(preview.data),
      wide: true,
      onSubmit,
      onClose,
    },
    h(Panel, { of: preview, render: (rollback) => h(Preview, { project, rollback }) }),
  );
}
