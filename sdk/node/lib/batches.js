// Splits lists of tasks or messages into requests that a node accepts.

const { generateKey } = require("./client.js");
const { PartlyApplied } = require("./errors.js");
const { stringify } = require("./json.js");

const ITEMS_MAX = 1000;
/** Just under the default `request_bytes_max`. */
const BYTES_MAX = 250_000;

/**
 * `extraBytes` is the size of a request's other fields.
 * @type {<T>(items: T[], extraBytes?: number) => T[][]}
 */
function split(items, extraBytes = 0) {
  const batches = [];
  let start = 0;
  let bytes = extraBytes;
  for (const [index, item] of items.entries()) {
    const size = Buffer.byteLength(stringify(item)) + 1;
    if (index > start && (index - start === ITEMS_MAX || bytes + size > BYTES_MAX)) {
      batches.push(items.slice(start, index));
      [start, bytes] = [index, extraBytes];
    }
    bytes += size;
  }
  return items.length > 0 ? [...batches, items.slice(start)] : [];
}

/** The idempotency key of a batch. @type {(key: string, index: number) => string} */
const batchKey = (key, index) => (index ? `${key}#${index}` : key);

/**
 * Sends the batches in order, with keys derived from `key`.
 * @template T
 * @template {{ ids: string[] }} R
 * @param {T[]} items
 * @param {(batch: T[], options: { idempotencyKey: string }) => Promise<R>} sendBatch
 */
async function sendInBatches(items, sendBatch, key = generateKey()) {
  /** @type {R[]} */
  const responses = [];
  for (const [index, batch] of split(items).entries()) {
    try {
      responses.push(await sendBatch(batch, { idempotencyKey: batchKey(key, index) }));
    } catch (error) {
      const applied = responses.flatMap(({ ids }) => ids);
      throw index ? new PartlyApplied(applied, key, error) : error;
    }
  }
  return responses;
}

module.exports = { batchKey, sendInBatches, split };
