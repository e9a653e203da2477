// The pages of the console. Each is loaded, with its style sheet, when it is first shown.

import {
  Button,
  Card,
  Component,
  Empty,
  h,
  PageHeader,
  ROOT,
  Skeleton,
  useEffect,
  useState,
} from "../kit.js";

/**
 * @typedef {import("../kit.js").Node} Node
 * @typedef {import("../kit.js").PageProps} PageProps
 * @typedef {(props: PageProps) => Node} PageComponent
 */

/** In the order of the navigation. `id` names the page's directory and its icon. */
export const PAGES = [
  { id: "overview", label: "Overview" },
  { id: "queues", label: "Queues" },
  { id: "tasks", label: "Tasks" },
  { id: "workers", label: "Workers" },
  { id: "applications", label: "Applications" },
  { id: "code", label: "Functions" },
  { id: "schedules", label: "Schedules" },
  { id: "project", label: "Project" },
  { id: "cluster", label: "Cluster" },
];

/** @type {Map<string, PageComponent>} */
const loaded = new Map();

/** @param {string} id */
async function load(id) {
  const directory = `${ROOT}/assets/pages/${id}`;
  // The page `attention` only redirects.
  const styles =
    id !== "attention" &&
    new Promise((onload, onerror) => {
      const attributes = { rel: "stylesheet", href: `${directory}/${id}.css`, onload, onerror };
      document.head.append(Object.assign(document.createElement("link"), attributes));
    });
  const [module] = await Promise.all([import(`${directory}/index.js`), styles]);
  loaded.set(id, module.default);
}

/** @param {{title: string, children?: Node}} props */
function Broken({ title, children }) {
  const actions = h(Button, { icon: "retry", onClick: () => location.reload() }, "Reload");
  return h(Card, null, h(Empty, { icon: "warn", title, actions }, children));
}

/**
 * Keeps the navigation usable if a page throws. Going to another `path` tries again.
 * @extends {Component<{path: string, children?: Node}, {error?: unknown, path?: string}>}
 */
class Boundary extends Component {
  /** @type {{error?: unknown, path?: string}} */
  state = {};

  /** @param {unknown} error */
  static getDerivedStateFromError(error) {
    return { error };
  }

  /** @param {{path: string}} props @param {{path?: string}} state */
  static getDerivedStateFromProps({ path }, state) {
    return path === state.path ? null : { path, error: undefined };
  }

  render() {
    const { error } = this.state;
    return error ? h(Broken, { title: "This page failed" }, String(error)) : this.props.children;
  }
}

/** @param {PageProps & {id: string}} props */
export function Page({ id, ...props }) {
  const [status, setStatus] = useState("loading");
  const known = id === "search" || id === "attention" || PAGES.some((page) => page.id === id);
  useEffect(() => {
    if (!known || loaded.has(id)) return;
    load(id).then(
      () => setStatus("loaded"),
      (error) => {
        console.error(error);
        setStatus("failed");
      },
    );
  }, [id]);
  if (!known) {
    const actions = h(Button, { href: `${ROOT}/` }, "Go to the overview");
    return h(
      "div",
      { className: "stack" },
      h(PageHeader, { title: "Page not found" }),
      h(
        Card,
        null,
        h(Empty, { icon: "search", title: "The console has no page at this address", actions }),
      ),
    );
  }
  const component = loaded.get(id);
  if (component) return h(Boundary, { path: location.pathname }, h(component, props));
  // A browser remembers a failed import until the document is loaded again.
  if (status === "failed")
    return h(
      Broken,
      { title: "This page could not be loaded" },
      "Check the connection to the node.",
    );
  return h(Skeleton);
}
