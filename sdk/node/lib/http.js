// One HTTP exchange. `fetch` would neither take a CA nor tell whether a failed request was sent.

const dns = require("node:dns");
const http = require("node:http");
const https = require("node:https");

/**
 * @typedef {object} Outgoing
 * @property {string} method
 * @property {string} path
 * @property {Record<string, string>} headers
 * @property {string | Uint8Array} [body]
 */
/** @typedef {{ status: number, headers: http.Response["headers"], body: Uint8Array }} Response */
/** @typedef {{ error: Error & { code?: string }, isSent: boolean }} Failure */

const CONNECT_MS_MAX = 5000;
const IDLE_MS_MAX = 20_000;

/**
 * By origin and CA, for all clients. Idle sockets keep no process alive.
 * @type {Map<string, http.Agent>}
 */
const agents = new Map();
/**
 * By origin, the order in which its addresses are tried: negative for one that has served a
 * request, and otherwise the time of its latest failure.
 * @type {Map<string, Map<string, number>>}
 */
const ranks = new Map();

/**
 * Node tries a name's addresses in turn, but would always return to one that accepts connections
 * and serves no request.
 * @type {(origin: string) => http.Lookup}
 */
const rankedLookup = (origin) => (host, options, done) =>
  dns.lookup(host, { ...options, all: true }, (error, found) => {
    if (error) return done(error);
    /** @param {dns.Address} one */
    const rankOf = (one) => ranks.get(origin)?.get(one.address) ?? 0;
    ranks.set(origin, new Map(found.map((one) => [one.address, rankOf(one)])));
    found.sort((one, other) => rankOf(one) - rankOf(other));
    return options.all ? done(null, found) : done(null, found[0].address, found[0].family);
  });

/**
 * @param {URL} url
 * @param {Outgoing} outgoing
 * @param {{ ca?: string, timeoutMs: number, signal?: AbortSignal }} options
 * @returns {Promise<Response | Failure>}
 */
function exchange(url, { body, ...head }, { ca, timeoutMs, signal }) {
  const isTls = url.protocol === "https:";
  const { Agent, request } = isTls ? https : http;
  const key = `${url.origin} ${isTls ? ca : ""}`;
  const agent = agents.get(key) ?? new Agent({ keepAlive: true, timeout: IDLE_MS_MAX, ca });
  agents.set(key, agent);

  return new Promise((resolve) => {
    const sending = request(url, { ...head, agent, signal, lookup: rankedLookup(url.origin) });
    const expire = () =>
      sending.destroy(Object.assign(new Error("timed out"), { code: "ETIMEDOUT" }));
    const connectTimer = setTimeout(expire, CONNECT_MS_MAX);
    const responseTimer = setTimeout(expire, timeoutMs);
    let isSent = false;
    /** @type {string | undefined} */
    let address;
    const onConnect = () => {
      isSent = true;
      clearTimeout(connectTimer);
    };
    /** @param {Response | Failure} outcome */
    const finish = (outcome) => {
      clearTimeout(connectTimer);
      clearTimeout(responseTimer);
      // Behind a load balancer, the agent's other connections may lead to the same failed node.
      const hasFailed = "error" in outcome ? !signal?.aborted : outcome.status >= 500;
      if (hasFailed && agents.get(key) === agent) agents.delete(key);
      if (address) ranks.get(url.origin)?.set(address, hasFailed ? performance.now() : -1);
      resolve(outcome);
    };
    sending.on("socket", (socket) => {
      const noteAddress = () => {
        address = socket.remoteAddress;
      };
      if (sending.reusedSocket) {
        noteAddress();
        onConnect();
      } else {
        socket.once("connect", noteAddress).once(isTls ? "secureConnect" : "connect", onConnect);
      }
    });
    sending.on("response", (response) => {
      const { statusCode: status, headers } = response;
      /** @type {Uint8Array[]} */
      const parts = [];
      response.on("data", (part) => parts.push(part));
      response.on("error", (error) => finish({ error, isSent }));
      response.on("end", () => finish({ status, headers, body: Buffer.concat(parts) }));
    });
    sending.on("error", (error) => finish({ error, isSent })).end(body);
  });
}

module.exports = { exchange };
