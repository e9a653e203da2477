// The API's queue types, and small elements that several views of the page share.

import { Badge, formatCount, formatRate, h, href, path, Text } from "../../kit.js";

/**
 * @typedef {object} Activity
 * @property {number} posted
 * @property {number} acked
 * @property {number} redelivered
 * @property {number} expired
 * @property {number} dead_lettered
 * @property {number} deduplicated
 * @property {number} push_delivered
 * @property {number} push_failed
 * @property {number} posted_per_minute
 * @property {number} acked_per_minute
 *
 * @typedef {object} Subscriber
 * @property {object} [task] The options of the tasks that it creates.
 * @property {string} name
 * @property {string} url
 * @property {Record<string, string>} [headers]
 * @property {number} [concurrency]
 * @property {number} [rate_per_s]
 * @property {string} [signing_secret]
 * @property {boolean} [delivered_on_202]
 * @property {string} [webhook_id]
 *
 * @typedef {object} Push
 * @property {Subscriber[]} subscribers
 * @property {number} retries
 * @property {number} retries_delay_ms
 * @property {number} retries_delay_max_ms
 * @property {boolean} honor_retry_after
 * @property {number} timeout_ms
 * @property {string} [error_queue]
 * @property {boolean} [keep_failed]
 *
 * @typedef {object} Queue
 * @property {string} name
 * @property {string} type
 * @property {number} message_timeout_ms
 * @property {number} message_expiration_ms
 * @property {boolean} [never_expire]
 * @property {number} [delay_ms]
 * @property {number} [message_bytes_max]
 * @property {boolean} [fifo]
 * @property {boolean} [content_based_deduplication]
 * @property {string} [deduplication_scope]
 * @property {boolean} [rotate_returned]
 * @property {Record<string, string>} [tags]
 * @property {boolean} [paused]
 * @property {number} [paused_until_ms]
 * @property {{queue: string, max_reservations: number}} [dead_letter]
 * @property {{code: string, pool: string, timeout_ms?: number, batch?: number,
 *   task?: object}} [worker]
 * @property {Push} [push]
 * @property {{id: string, type: string, direction: string, trigger: number, queue: string}[]} [alerts]
 * @property {number} size
 * @property {number} ready Includes `blocked`.
 * @property {number} [blocked]
 * @property {boolean} [blocked_partial]
 * @property {number} reserved
 * @property {number} delayed
 * @property {number} [buried]
 * @property {number} [failed] Not part of `size`.
 * @property {number} total
 * @property {number} [oldest_age_ms]
 * @property {Activity} [activity]
 *
 * @typedef {{queue: string, reason: string, at_ms: number, source_id?: string,
 *   subscribers?: string[]}} Origin
 *
 * @typedef {object} Message
 * @property {string} id
 * @property {string} [body]
 * @property {string} [body_base64]
 * @property {number} reserved_count
 * @property {string} [state]
 * @property {boolean} [blocked]
 * @property {number} [until_ms]
 * @property {{field: string, before: string, text: string, after: string}} [excerpt]
 * @property {number} [priority]
 * @property {string} [ordering_key]
 * @property {string} [deduplication_id]
 * @property {number} [timeout_ms]
 * @property {number} [expires_at_ms]
 * @property {Record<string, {type: string, value?: string, value_base64?: string}>} [attributes]
 * @property {Record<string, string>} [push_headers]
 * @property {number} [posted_at_ms]
 * @property {number} [first_delivered_at_ms]
 * @property {Origin} [dead_letter]
 * @property {string} [traceparent]
 * @property {string} [tracestate]
 *
 * @typedef {{at_ms: number, status_code: number, detail?: string}} Attempt
 * @typedef {{project: string, queue: Queue}} QueueProps
 */

/** From this age, the Overview also lists a queue as needing attention. */
const OLD_MS = 5 * 60_000;
/** The API omits this priority. */
export const PRIORITY_DEFAULT = 1024;

/** A paused queue is meant to hold its messages back. @param {Queue} queue */
export const isOld = (queue) => !queue.paused && (queue.oldest_age_ms ?? 0) >= OLD_MS;

/** @param {string} project @param {string} name */
export const queuePath = (project, name) => path`/v1/projects/${project}/queues/${name}`;

/** @typedef {Pick<Queue, "ready" | "blocked" | "blocked_partial">} Waiting */

/** The ready messages that no ordering key blocks. @param {Waiting} counts */
export const available = ({ ready = 0, blocked = 0 }) => ready - blocked;

/** @param {Waiting} counts */
export const availableText = (counts) =>
  (counts.blocked_partial ? "≤ " : "") + formatCount(available(counts));

/** @param {Waiting} counts */
export const blockedText = ({ blocked = 0, blocked_partial }) =>
  formatCount(blocked) + (blocked_partial ? "+" : "");

/** The queue that receives this queue's dead letters. @param {Queue} queue */
export const deadLetterQueue = (queue) => queue.dead_letter?.queue ?? queue.push?.error_queue;

/** @param {number | undefined} perMinute */
export const rate = (perMinute) => formatRate(perMinute === undefined ? undefined : perMinute / 60);

/** A count that recedes when it is zero. @param {{value?: number}} props */
export function Count({ value }) {
  return h("span", { className: value ? undefined : "muted" }, formatCount(value));
}

/** A priority that recedes when it is the default. @param {{message: Message}} props */
export function Priority({ message: { priority = PRIORITY_DEFAULT } }) {
  return h("span", { className: priority === PRIORITY_DEFAULT ? "muted" : undefined }, priority);
}

/** @param {{type?: string, fifo?: boolean}} props */
export function TypeBadge({ type = "pull", fifo }) {
  if (fifo) return h(Badge, { tone: "info" }, "FIFO");
  return type === "pull" ? h(Badge, null, "Pull") : h(Badge, { tone: "info" }, `Push, ${type}`);
}

/**
 * A link to a queue, or with `page` to something else that has a name.
 * @param {{project: string, name: string, page?: string}} props
 */
export function NameLink({ project, name, page = "queues" }) {
  return h("a", { href: href(project, page, [name]) }, h(Text, { value: name, max: 255 }));
}

/** Why a message became a dead letter. @param {Message} message */
export function reason({ dead_letter: origin, reserved_count: count }) {
  if (!origin) return "Posted directly";
  if (origin.reason === "manual") return "Moved by an unblock";
  if (origin.reason === "no_retry") return "The worker reported a permanent failure";
  if (origin.reason === "push_failed") {
    return `Push failed for ${(origin.subscribers ?? []).join(", ") || "its subscribers"}`;
  }
  return `Not acknowledged after ${count === 1 ? "1 delivery" : `${formatCount(count)} deliveries`}`;
}
