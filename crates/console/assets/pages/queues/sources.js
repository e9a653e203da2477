// The messages of a dead letter queue, counted by the queue that they came from.

import { api, formatCount, useGet } from "../../kit.js";
import { useScan } from "../../lib/scan.js";
import { deadLetterQueue, queuePath } from "./model.js";

/**
 * @typedef {{queue: string, count: number, first_at_ms: number, last_at_ms: number}} Source
 * @typedef {{sources: Source[], without_source: number, examined: number, next?: string}} Counts
 */

/** @param {string} project @param {string} name */
export const countsPath = (project, name) => `${queuePath(project, name)}/dead-letters`;

/** Counts the whole queue. `sources` has the largest first. @param {string} project @param {string} name */
export function useSources(project, name) {
  const scan = useScan(
    async (previous, signal) => {
      const page = await api.get(countsPath(project, name), { previous }, { signal });
      return { ...page, rows: [page] };
    },
    [project, name],
    { want: Infinity },
  );
  const pages = /** @type {Counts[]} */ (scan.data?.rows ?? []);
  /** @type {Map<string, Source>} */
  const sums = new Map();
  for (const one of pages.flatMap((page) => page.sources)) {
    const sum = sums.get(one.queue) ?? { ...one, count: 0 };
    sums.set(one.queue, {
      queue: one.queue,
      count: sum.count + one.count,
      first_at_ms: Math.min(sum.first_at_ms, one.first_at_ms),
      last_at_ms: Math.max(sum.last_at_ms, one.last_at_ms),
    });
  }
  return {
    scan,
    sources: [...sums.values()].sort((a, b) => b.count - a.count),
    withoutSource: pages.reduce((sum, page) => sum + page.without_source, 0),
  };
}

/**
 * A queue's own dead letters, from one request: a lower bound, or nothing, if that is not enough.
 * @param {string} project @param {import("./model.js").Queue} queue
 */
export function useDeadLetterCount(project, queue) {
  const target = deadLetterQueue(queue);
  /** @type {Counts | undefined} */
  const page = useGet(target ? countsPath(project, target) : null).data;
  if (!page) return undefined;
  const count = page.sources.find((one) => one.queue === queue.name)?.count ?? 0;
  if (!page.next) return count;
  return count > 0 ? `${formatCount(count)}+` : undefined;
}
