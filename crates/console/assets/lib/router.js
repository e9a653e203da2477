// URLs of the console, and navigation without reloads.

import { useMemo } from "../vendor/react.js";
import { createStore } from "./store.js";

/** @typedef {Record<string, unknown>} Query */

/** The console's path: `/ui`, after the prefix that a proxy removes. */
export const ROOT = new URL("../..", import.meta.url).pathname.slice(0, -1);
/** The node's root as this browser reaches it, without a final slash. */
export const NODE_URL = location.origin + ROOT.slice(0, -"/ui".length);

const here = () => location.pathname + location.search;
const current = createStore(here());
addEventListener("popstate", () => current.set(here()));

/**
 * Formats parameters with a leading `?`. Empty values are left out, and arrays repeat their name.
 * @param {Query} [query]
 */
export function queryString(query = {}) {
  const pairs = Object.entries(query).flatMap(([name, values]) =>
    [values]
      .flat()
      .filter((value) => value !== undefined && value !== null && value !== "" && value !== false)
      .map((value) => `${encodeURIComponent(name)}=${encodeURIComponent(String(value))}`),
  );
  return pairs.length > 0 ? `?${pairs.join("&")}` : "";
}

// Browsers resolve the segments `.` and `..` even if they are percent-encoded, so they get an `@`.
/** @param {string | number} name */
const encodeSegment = (name) => encodeURIComponent(name).replace(/^\.\.?$/, "@$&");

/** @param {string} segment */
function decodeSegment(segment) {
  try {
    return decodeURIComponent(segment.replace(/^@(\.\.?)$/, "$1"));
  } catch {
    return segment;
  }
}

/**
 * The URL of a view.
 * @param {string} project
 * @param {string} [page]
 * @param {(string | number)[]} [segments]
 * @param {Query} [query]
 */
export function href(project, page = "overview", segments = [], query = {}) {
  const base = page === "cluster" ? [page] : ["p", project, ...(page === "overview" ? [] : [page])];
  return `${ROOT}/${[...base, ...segments].map(encodeSegment).join("/")}${queryString(query)}`;
}

/** @param {string} url @param {{replace?: boolean}} [options] */
export function navigate(url, { replace = false } = {}) {
  if (replace || url === here()) history.replaceState(null, "", url);
  else history.pushState(null, "", url);
  current.set(here());
}

/**
 * The current URL with some parameters changed. A changed filter starts at the first page again.
 * @param {Query} changes
 */
export function withQuery(changes) {
  const query = Object.fromEntries(new URLSearchParams(location.search));
  return location.pathname + queryString({ ...query, previous: "", ...changes });
}

/** @param {Query} changes @param {{replace?: boolean}} [options] */
export function setQuery(changes, options) {
  navigate(withQuery(changes), options);
}

/** The parts of the current URL. `page` is empty at `/ui/`, and `unknown` outside the scheme. */
export function useRoute() {
  const url = current.use();
  return useMemo(() => {
    const { pathname, searchParams } = new URL(location.origin + url);
    const parts = pathname.slice(ROOT.length).split("/").filter(Boolean).map(decodeSegment);
    const route = { pathname, query: Object.fromEntries(searchParams), project: "" };
    if (parts[0] === "p" && parts[1] && parts[2] !== "cluster") {
      return {
        ...route,
        project: parts[1],
        page: parts[2] ?? "overview",
        segments: parts.slice(3),
      };
    }
    const page = parts.length === 0 ? "" : parts[0] === "cluster" ? "cluster" : "unknown";
    return { ...route, page, segments: parts.slice(1) };
  }, [url]);
}

export function useQuery() {
  return useRoute().query;
}

/** Makes plain clicks on links to other views navigate without a reload. */
export function interceptLinks() {
  addEventListener("click", (event) => {
    const modified = event.metaKey || event.ctrlKey || event.shiftKey || event.altKey;
    const link = event.target instanceof Element ? event.target.closest("a") : null;
    if (!link || modified || event.defaultPrevented || link.target || link.download) return;
    if (link.origin !== location.origin || link.hash) return;
    if (!link.pathname.startsWith(ROOT)) return;
    if (!/^\/(?!api\/|assets\/)/.test(link.pathname.slice(ROOT.length))) return;
    event.preventDefault();
    navigate(link.pathname + link.search);
  });
}
