// The navigation: a sidebar, which on a narrow screen is a bar with a menu.

import {
  act,
  Button,
  classes,
  Fragment,
  h,
  href,
  Icon,
  openDialog,
  ROOT,
  Segmented,
  signOut,
  Text,
  useConnection,
  useEffect,
  useRoute,
  useSession,
  useState,
} from "../kit.js";
import { nodeHealth } from "../lib/http.js";
import { setPreference } from "../lib/store.js";
import { Find } from "./find.js";
import { PAGES } from "./pages.js";
import { ProjectPicker, useProjectName } from "./projects.js";

const THEMES = [
  { value: "system", label: "System theme", icon: "system" },
  { value: "light", label: "Light theme", icon: "sun" },
  { value: "dark", label: "Dark theme", icon: "moon" },
];
/** @type {Record<string, string>} */
const STATUS = {
  ok: "Live",
  offline: "Disconnected",
  "no-quorum": "No quorum",
  behind: "Node is behind",
};

export function Brand() {
  return h(
    "span",
    { className: "brand" },
    h("img", { src: `${ROOT}/assets/favicon.svg`, alt: "", width: 26, height: 26 }),
    "Bessemer",
  );
}

export function ThemeSwitch() {
  const root = document.documentElement;
  const [theme, setTheme] = useState(root.dataset.theme ?? "system");
  /** @param {string} value */
  const onChange = (value) => {
    root.dataset.theme = value;
    setPreference("theme", value);
    setTheme(value);
  };
  return h(Segmented, { label: "Theme", value: theme, options: THEMES, onChange });
}

/** @param {{project: string, page: string}} props */
function CurrentProject({ project, page }) {
  const session = useSession();
  const name = useProjectName(project, session.project);
  const content = h(
    "span",
    { className: "project-name" },
    h("span", { className: "muted" }, "Project"),
    h(Text, { value: name || "None selected" }),
  );
  if (session.project) return h("div", { className: "project-switch" }, content);
  const target = PAGES.some(({ id }) => id === page && id !== "cluster") ? page : "overview";
  const onClick = () =>
    openDialog((onClose) => h(ProjectPicker, { current: project, page: target, onClose }));
  return h(
    "button",
    { type: "button", className: "project-switch", onClick },
    h("span", { className: "sr-only" }, "Switch"),
    content,
    h(Icon, { name: "switch" }),
  );
}

function Account() {
  const { kind, name, role, scoped, operator, node, version } = useSession();
  const [connection, health] = [useConnection().state, nodeHealth.use()];
  const state = connection === "ok" ? health : connection;
  const ofToken = kind === "project" ? (scoped ? "scoped token" : `${role} role`) : `${kind} token`;
  const rights = kind === "person" ? (operator ? "operator" : `${role ?? "no"} role`) : ofToken;
  return h(
    Fragment,
    null,
    h(
      "div",
      { className: "account" },
      h(
        "span",
        { className: "project-name" },
        h(Text, { value: name || "Signed in" }),
        h("span", { className: "muted" }, rights),
      ),
      h(Button, { kind: "ghost", icon: "exit", label: "Sign out", onClick: () => act(signOut) }),
    ),
    h(
      "div",
      { className: "spread" },
      h(
        "span",
        {
          className: `connection tone-${state === "ok" ? "ok" : "bad"}`,
          title: `Node ${node}, version ${version}`,
        },
        STATUS[state],
        state === "ok" && ` · node ${node}`,
      ),
      h(ThemeSwitch),
    ),
  );
}

/** @param {{project: string}} props */
export function Sidebar({ project }) {
  const { can } = useSession();
  const route = useRoute();
  const [open, setOpen] = useState(false);
  useEffect(() => setOpen(false), [route]);
  const links = PAGES.filter(({ id }) => (id === "cluster" ? can("operator") : project)).map(
    ({ id, label }) =>
      h(
        "a",
        {
          key: id,
          href: href(project, id),
          className: `nav-${id}`,
          "aria-current": id === route.page ? "page" : undefined,
          onClick: () => setOpen(false),
        },
        h(Icon, { name: id }),
        label,
      ),
  );
  /** @param {KeyboardEvent} event */
  const onKeyDown = (event) => {
    if (event.key !== "Escape" || !open) return;
    setOpen(false);
    document.getElementById("menu-button")?.focus();
  };
  return h(
    "header",
    { className: classes("sidebar", open && "open"), onKeyDown },
    h(
      "div",
      { className: "sidebar-top" },
      h("a", { href: `${ROOT}/` }, h(Brand)),
      project && h(Find, { project }),
      h(
        "button",
        {
          id: "menu-button",
          type: "button",
          className: "button ghost",
          "aria-expanded": open,
          "aria-controls": "menu",
          onClick: () => setOpen(!open),
        },
        h(Icon, { name: open ? "close" : "menu" }),
        "Menu",
      ),
    ),
    h(
      "div",
      { id: "menu" },
      h(CurrentProject, { project, page: route.page }),
      h("nav", { "aria-label": "Main" }, links),
      h("div", { className: "sidebar-bottom" }, h(Account)),
    ),
  );
}
