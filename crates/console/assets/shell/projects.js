// Choosing a project, for operators and people, and creating one.

import {
  api,
  Button,
  Card,
  Dialog,
  Empty,
  Field,
  FormDialog,
  h,
  href,
  Icon,
  navigate,
  openDialog,
  PageHeader,
  Panel,
  path,
  ROOT,
  Text,
  toast,
  useEffect,
  useGet,
  usePoll,
  useSession,
  useState,
} from "../kit.js";
import { preference } from "../lib/store.js";

const PAGE_SIZE = 100;
const LISTED_MAX = 5000;
const SHOWN_MAX = 50;

/** @typedef {{id: string, name?: string}} Project */

function createProject() {
  openDialog((close) =>
    h(
      FormDialog,
      {
        title: "Create a project",
        description: "A project has its own queues, functions, tokens and quotas.",
        submit: "Create project",
        onClose: close,
        onSubmit: async ({ name }, key) => {
          const project = await api.post("/v1/projects", { name }, { key });
          toast(`Created project ${name}.`);
          navigate(href(project.id));
        },
      },
      h(Field, { name: "name", label: "Name", required: true }),
    ),
  );
}

/** @param {AbortSignal} signal */
async function listProjects(signal) {
  /** @type {Project[]} */
  const projects = [];
  while (projects.length < LISTED_MAX) {
    const page = await api.get(
      "/v1/projects",
      { per_page: PAGE_SIZE, previous: projects.at(-1)?.id },
      { signal },
    );
    projects.push(...page.projects);
    if (page.projects.length < PAGE_SIZE) break;
  }
  return projects;
}

/** The projects of a person who is not an operator. */
function useOwnProjects() {
  const { operator, projects } = useSession();
  return operator ? undefined : projects;
}

/** @param {{current: string, page: string, onClose: () => void}} props */
export function ProjectPicker({ current, page, onClose }) {
  const own = useOwnProjects();
  const list = usePoll(async (signal) => own ?? listProjects(signal), [], { everyMs: 0 });
  const [search, setSearch] = useState("");

  /** @param {Project[]} projects */
  function render(projects) {
    const found = projects.filter(({ id, name }) =>
      `${name} ${id}`.toLowerCase().includes(search.toLowerCase()),
    );
    found.sort((a, b) => (a.name || a.id).localeCompare(b.name || b.id));
    const links = found.slice(0, SHOWN_MAX).map(({ id, name }) =>
      h(
        "a",
        {
          key: id,
          href: href(id, page),
          onClick: onClose,
          "aria-current": id === current ? "true" : undefined,
        },
        h(
          "span",
          null,
          h(Text, { value: name || id }),
          " ",
          h("span", { className: "muted small" }, h(Text, { value: id, mono: true })),
        ),
        id === current && h(Icon, { name: "check" }),
      ),
    );
    return h(
      "div",
      { className: "project-list" },
      links,
      found.length === 0 && h("p", { className: "muted" }, "No project matches."),
      found.length > SHOWN_MAX &&
        h(
          "p",
          { className: "muted" },
          `${found.length - SHOWN_MAX} more match. Type more of the name.`,
        ),
      projects.length >= LISTED_MAX &&
        h(
          "p",
          { className: "muted" },
          `Only the first ${LISTED_MAX} projects are searched. Open others at ${ROOT}/p/ID.`,
        ),
    );
  }

  const create = () => {
    onClose();
    createProject();
  };
  return h(
    Dialog,
    {
      title: "Switch project",
      onClose,
      actions: !own && h(Button, { icon: "plus", onClick: create }, "Create project"),
    },
    h(Field, { name: "search", label: "Name or id", type: "search", onChange: setSearch }),
    h(Panel, { of: list, render }),
  );
}

/** The project that an operator used last if it still exists, or else the first, or null. @param {AbortSignal} signal */
async function defaultProject(signal) {
  const last = preference("project");
  // Stale reads work without a quorum, when an operator needs the console most.
  const kept =
    last &&
    (await api.get(path`/v1/projects/${last}`, { stale: true }, { signal }).catch(() => null));
  if (kept) return kept.id;
  return (
    (await api.get("/v1/projects", { per_page: 1, stale: true }, { signal })).projects[0]?.id ??
    null
  );
}

/** `/ui/` without a project token: continues to a project, or offers to create the first. */
export function Home() {
  const own = useOwnProjects();
  const kept = own?.find(({ id }) => id === preference("project")) ?? own?.[0];
  const found = usePoll(
    async (signal) => (own ? (kept?.id ?? null) : defaultProject(signal)),
    [kept?.id],
  );
  useEffect(() => {
    if (found.data) navigate(href(found.data), { replace: true });
  }, [found.data]);
  if (own?.length === 0)
    return h(Card, null, h(Empty, { icon: "project", title: "Your projects no longer exist" }));
  const firstRun = h(
    "div",
    { className: "stack" },
    h(PageHeader, { title: "Welcome to Bessemer" }),
    h(
      Card,
      null,
      h(
        Empty,
        {
          icon: "project",
          title: "This cluster has no projects",
          command: "bessemer project create shop",
          actions: h(
            Button,
            { kind: "primary", icon: "plus", onClick: createProject },
            "Create project",
          ),
        },
        "Queues, functions and schedules belong to a project.",
      ),
    ),
  );
  return h(Panel, { of: found, render: (id) => id === null && firstRun });
}

/** The display name of a project. @param {string} id @param {Project | null} own The session's project. */
export function useProjectName(id, own) {
  const { data } = useGet(
    id && !own ? path`/v1/projects/${id}` : null,
    { stale: true },
    { everyMs: 0 },
  );
  return (own ?? data)?.name || id;
}
