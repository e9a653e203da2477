// The page of one worker: its version, load, running tasks and functions.

import {
  api,
  Button,
  Card,
  Confirm,
  Empty,
  formatCount,
  formatDuration,
  h,
  href,
  KeyValues,
  openDialog,
  PageHeader,
  Pager,
  Panel,
  path,
  plural,
  Text,
  toast,
  useGet,
  useSession,
} from "../../kit.js";
import { ScanStatus, useScan } from "../../lib/scan.js";
import { ApplicationLink } from "../applications/common.js";
import { shortHash } from "../code/settings.js";
import { CodeLink, listTasks, TaskTable, Unfinished } from "../tasks/common.js";
import { Load, shortName, WorkerState, WorkerVersion } from "./cells.js";
import { sameVersion, workersUrl } from "./model.js";
import { PauseButton } from "./pause.js";

/** @import { Fleet, Version, Worker } from "./model.js" */

const PER_PAGE = 50;

/** @param {{project: string, name: string, from?: string}} props */
function Running({ project, name, from }) {
  const query = { runner: name, state: "preparing,running", preview: true };
  const scan = useScan(
    (previous, signal, per_page) => listTasks(project, { ...query, previous, per_page }, signal),
    [project, name],
    { want: PER_PAGE, from },
  );
  const empty = scan.complete
    ? h("p", { className: "table-none muted" }, "This worker is running no task.")
    : h(Unfinished);
  const label = "Running tasks";
  return h(
    Card,
    { title: label, flush: true, className: "workers-running" },
    h(ScanStatus, { scan, noun: "task" }),
    h(Panel, {
      of: scan,
      render: ({ rows: tasks, next }) => [
        h(TaskTable, { key: "table", project, tasks, label, withCode: true, empty }),
        h(Pager, { key: "pager", next: tasks.length >= PER_PAGE && next }),
      ],
    }),
  );
}

/** @param {{project: string, worker: Worker, version?: Version}} props */
function Details({ project, worker, version }) {
  const { application, threads, functions = [] } = worker;
  const items = [
    application && ["Application", h(ApplicationLink, { project, name: application })],
    ["Version", h(WorkerVersion, { project, of: worker })],
    version?.git_commit && ["Commit", shortHash(version.git_commit)],
    ["Processes", h(Load, { of: worker })],
    threads && ["Threads per process", formatCount(threads)],
    ["Pools", h(Text, { value: worker.pools.join(", ") })],
    ["Bessemer release", worker.program_version],
    ["Architecture", worker.architecture],
    ["Last contact", `${formatDuration(worker.last_contact_ms)} ago`],
  ];
  return h(
    "div",
    { className: "grid-2" },
    h(Card, { title: "Details" }, h(KeyValues, { items })),
    h(
      Card,
      { title: "Functions" },
      functions.length === 0
        ? h("p", { className: "muted" }, "None of its functions is registered.")
        : h(
            "ul",
            { className: "workers-functions" },
            functions.map((name) => h("li", { key: name }, h(CodeLink, { project, name }))),
          ),
    ),
  );
}

/** @param {{project: string, name: string}} props */
function EndGracesButton({ project, name }) {
  if (!useSession().can("member", "manage", "*")) return null;
  async function onConfirm() {
    const url = path`/v1/projects/${project}/workers/${shortName(name)}/end-graces`;
    const { tasks } = await api.post(url, {});
    toast(`Ended the graces of ${plural(tasks, "task")}.`);
  }
  const title = "End this worker's graces?";
  const onClick = () =>
    openDialog((onClose) =>
      h(
        Confirm,
        { title, confirm: "End graces", danger: true, onConfirm, onClose },
        "Its tasks count as lost at once. Do this only if its machine is dead, because otherwise they can run twice at the same time.",
      ),
    );
  return h(Button, { onClick }, "End graces");
}

/** @param {{project: string, name: string, query: Record<string, string>}} props */
export function WorkerPage({ project, name, query }) {
  const poll = useGet(workersUrl(project), { worker: name });
  /** @type {Fleet | undefined} */
  const fleet = poll.error ? undefined : poll.data;
  const worker = fleet?.workers.find((one) => one.name === name);
  const version = worker && fleet?.versions?.find((one) => sameVersion(one, worker));
  function render() {
    if (!worker)
      return h(
        Card,
        null,
        h(
          Empty,
          { icon: "workers", title: "This worker is not connected" },
          "A worker is listed until its lease and its tasks' graces expire. Its tasks stay in the task history.",
        ),
      );
    return h(
      "div",
      { className: "stack" },
      h(Details, { project, worker, version }),
      h(Running, { project, name, from: query.previous }),
    );
  }
  const tasks = href(project, "tasks", [], { runner: name });
  return h(
    "div",
    { className: "stack" },
    h(PageHeader, {
      title: shortName(name),
      crumbs: [{ label: "Workers", href: href(project, "workers") }],
      badges: worker && h(WorkerState, { of: worker }),
      actions: [
        h(Button, { key: "tasks", icon: "tasks", href: tasks }, "All its tasks"),
        worker?.state === "lost" && h(EndGracesButton, { key: "graces", project, name }),
        version && h(PauseButton, { key: "pause", project, of: version }),
      ],
    }),
    h(Panel, { of: poll, render }),
  );
}
