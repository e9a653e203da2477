// The page of one code package.

import {
  act,
  api,
  Badge,
  Button,
  Confirm,
  h,
  href,
  Notice,
  openDialog,
  PageHeader,
  Panel,
  path,
  plural,
  Tabs,
  toast,
  useGet,
  useSession,
} from "../../kit.js";
import { ApplicationLink } from "../applications/common.js";
import { RunDialog } from "../tasks/actions.js";
import { LimitsView } from "./limits.js";
import { OlderRevisions } from "./move.js";
import { Overview } from "./overview.js";
import { Revisions } from "./revisions.js";
import { SettingsView, Starts } from "./settings.js";
import { Triggers } from "./triggers.js";
import { UploadDialog } from "./upload.js";

/** @typedef {import("./settings.js").CodeProps} Props */

const TABS = {
  overview: "Overview",
  limits: "Limits and keys",
  revisions: "Revisions",
  settings: "Settings",
  triggers: "Webhook and routes",
};

/** @param {Props & {onClose: () => void}} props */
function PauseDialog({ project, code: { name, waiting, running }, onClose }) {
  /** @param {string} key */
  async function onConfirm(key) {
    await api.post(path`/v1/projects/${project}/codes/${name}/pause`, {}, { key });
    toast(`Paused ${name}`);
  }
  return h(
    Confirm,
    { title: `Pause ${name}?`, confirm: "Pause", onClose, onConfirm },
    `${plural(waiting, "waiting task")} and all new ones will not start until you resume it. `,
    `${plural(running, "running task")} will continue.`,
  );
}

/** @param {Props} props */
function Actions({ project, code }) {
  const { can } = useSession();
  const { name, paused } = code;
  const resume = () =>
    act(
      () => api.post(path`/v1/projects/${project}/codes/${name}/resume`, {}, { key: true }),
      `Resumed ${name}`,
    );
  const pause = () => openDialog((onClose) => h(PauseDialog, { project, code, onClose }));
  const upload = () => openDialog((onClose) => h(UploadDialog, { project, code, onClose }));
  const run = () => openDialog((onClose) => h(RunDialog, { project, code: name, onClose }));
  const deploys = can("member", "deploy", name);
  return [
    deploys &&
      h(
        Button,
        { key: "pause", icon: paused ? "play" : "pause", onClick: paused ? resume : pause },
        paused ? "Resume" : "Pause",
      ),
    deploys && h(Button, { key: "upload", icon: "upload", onClick: upload }, "New revision"),
    can("member", "invoke", name) &&
      h(Button, { key: "run", kind: "primary", icon: "play", onClick: run }, "Run"),
  ];
}

/** @param {{project: string, name: string, tab?: string, query: Record<string, string>}} props */
export function CodePage({ project, name, tab = "overview", query }) {
  const poll = useGet(path`/v1/projects/${project}/codes/${name}`);
  /** @type {Props["code"] | undefined} */
  const shown = poll.error ? undefined : poll.data;
  const current = Object.hasOwn(TABS, tab) ? tab : "overview";
  const items = Object.entries(TABS).map(([id, label]) => ({
    label,
    href: href(project, "code", id === "overview" ? [name] : [name, id]),
    current: id === current,
  }));
  /** @param {Props["code"]} code */
  const render = (code) =>
    h(
      "div",
      { className: "stack" },
      code.paused &&
        h(
          Notice,
          { tone: "warn", title: "New tasks do not start while it is paused" },
          `${plural(code.waiting, "task is", "tasks are")} waiting.`,
        ),
      h(OlderRevisions, { project, codes: [code] }),
      h(Tabs, { label: "Views of the function", items }),
      current === "overview" && h(Overview, { project, code, query }),
      current === "limits" && h(LimitsView, { project, code }),
      current === "revisions" && h(Revisions, { project, code, query }),
      current === "settings" && h(SettingsView, { project, code }),
      current === "triggers" && h(Triggers, { project, code }),
    );
  return h(
    "div",
    { className: "stack" },
    h(PageHeader, {
      title: name,
      crumbs: [{ label: "Functions", href: href(project, "code") }],
      badges: shown && [
        h(Badge, { key: "revision" }, `Revision ${shown.revision}`),
        shown.paused && h(Badge, { key: "paused", tone: "warn" }, "Paused"),
      ],
      description:
        shown &&
        h(
          "span",
          null,
          h(Starts, { of: shown }),
          shown.application &&
            h(
              "span",
              null,
              " · in the application ",
              h(ApplicationLink, { project, name: shown.application }),
            ),
        ),
      actions: shown && h(Actions, { project, code: shown }),
    }),
    h(Panel, { of: poll, render }),
  );
}
