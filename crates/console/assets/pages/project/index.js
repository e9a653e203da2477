// The Project page: access, limits and history of one project.

import {
  Card,
  CopyButton,
  Empty,
  h,
  href,
  PageHeader,
  path,
  Tabs,
  Text,
  useGet,
  useSession,
} from "../../kit.js";
import { AccessKeys } from "./access-keys.js";
import { Audit } from "./audit.js";
import { Egress } from "./egress.js";
import { SharedLimits } from "./limits.js";
import { Notifications } from "./notifications.js";
import { Quotas } from "./quotas.js";
import { Secrets } from "./secrets.js";
import { Tokens } from "./tokens.js";
import { Usage } from "./usage.js";

/** @type {{id: string, label: string, view: (props: {project: string, name?: string}) => import("../../kit.js").Node, owner?: boolean}[]} */
const TABS = [
  { id: "tokens", label: "Tokens", view: Tokens, owner: true },
  { id: "access-keys", label: "Access keys", view: AccessKeys, owner: true },
  { id: "secrets", label: "Secrets", view: Secrets },
  { id: "notifications", label: "Notifications", view: Notifications },
  { id: "limits", label: "Shared limits", view: SharedLimits },
  { id: "quotas", label: "Quotas", view: Quotas },
  { id: "usage", label: "Usage", view: Usage },
  { id: "egress", label: "Egress", view: Egress },
  { id: "audit", label: "Audit log", view: Audit, owner: true },
];

/** @param {import("../../kit.js").PageProps} props */
export default function Project({ project, segments }) {
  const session = useSession();
  const read = useGet(session.project ? null : path`/v1/projects/${project}`, {}, { everyMs: 0 });
  const name = session.project?.name ?? read.data?.name;
  const allowed = TABS.filter((tab) => !tab.owner || session.can("owner"));
  const current = segments[0] ?? allowed[0].id;
  const view = TABS.find((tab) => tab.id === current)?.view;
  const description = h(
    "div",
    { className: "row" },
    name && name !== project && h(Text, { value: `${name} ·` }),
    h(Text, { value: project, mono: true }),
    h(CopyButton, { text: project, label: "Copy project id" }),
  );
  return h(
    "div",
    { className: "stack" },
    h(PageHeader, { title: "Project", description }),
    h(Tabs, {
      label: "Project",
      items: allowed.map(({ id, label }) => ({
        label,
        href: href(project, "project", [id]),
        current: id === current,
      })),
    }),
    view
      ? h(view, { project, name: segments[1] })
      : h(Card, null, h(Empty, { icon: "search", title: "A project has no such tab" })),
  );
}
