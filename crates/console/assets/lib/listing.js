// Lists that the API pages in one order, and that a table may sort in another.

import { api, path } from "./api.js";
import { usePoll } from "./poll.js";
import { queryString, useQuery } from "./router.js";

const PAGE_SIZE = 50;
/** A sorted list is loaded with at most this many requests, of the API's largest page. */
const REQUESTS_MAX = 10;
const PER_REQUEST = 100;
const SORTED_EVERY_MS = 15_000;

/**
 * Polls one page, or while the URL has `sort`, the whole list. The data are props of `Table`.
 * @param {string} url
 * @param {string} field The response's array.
 * @param {{query?: import("./router.js").Query, cursor?: (row: any) => string,
 *   size?: number, whole?: boolean}} [options]
 *   `cursor` is for a response without `next`. `whole` loads the whole list without `sort`.
 * @returns {import("./poll.js").Poll<Listing>}
 *
 * @typedef {{rows: any[], next?: string, pageSize?: number, partial?: boolean}} Listing
 */
export function useListing(url, field, { query, cursor, size = PAGE_SIZE, whole } = {}) {
  const { sort, previous } = useQuery();
  /** @param {AbortSignal} signal @returns {Promise<Listing>} */
  async function onePage(signal) {
    // One row more than is shown tells whether another page follows.
    const per_page = size + (cursor ? 1 : 0);
    const page = await api.get(url, { ...query, previous, per_page }, { signal });
    const rows = page[field].slice(0, size);
    return { rows, next: page[field].length > size ? cursor?.(rows.at(-1)) : page.next };
  }
  /** @param {AbortSignal} signal @returns {Promise<Listing>} */
  async function allPages(signal) {
    return { ...(await loadAll(url, field, signal, { query, cursor })), pageSize: size };
  }
  const all = sort || whole;
  const deps = [url, queryString(query), all ? null : previous];
  return usePoll(all ? allPages : onePage, deps, all ? { everyMs: SORTED_EVERY_MS } : {});
}

/** The names of a project's code packages, loaded once. @param {string} project */
export function useCodeNames(project) {
  const url = path`/v1/projects/${project}/codes`;
  const { data } = usePoll((signal) => loadAll(url, "codes", signal), [url], { everyMs: 0 });
  return { names: (data?.rows ?? []).map(({ name }) => `${name}`), partial: data?.partial };
}

/**
 * @param {string} url @param {string} field @param {AbortSignal} signal
 * @param {{query?: import("./router.js").Query, cursor?: (row: any) => string}} [options]
 * @returns {Promise<Listing>}
 */
async function loadAll(url, field, signal, { query, cursor } = {}) {
  const rows = [];
  let next = "";
  for (let count = 0; count === 0 || (next && count < REQUESTS_MAX); count++) {
    const paged = { ...query, previous: next, per_page: PER_REQUEST };
    const page = await api.get(url, paged, { signal });
    rows.push(...page[field]);
    next = cursor && page[field].length === PER_REQUEST ? cursor(rows.at(-1)) : page.next;
  }
  return { rows, partial: Boolean(next) };
}
