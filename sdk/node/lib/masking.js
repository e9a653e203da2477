// Has the worker mask secrets in a text that goes to the API instead of the log.
// docs/reference/worker-protocol.md specifies the exchange.

const { Socket } = require("node:net");

const MASK = "***";
const TIMEOUT_MS = 10_000;

/**
 * Resolves to `text` outside a worker, and to the mask alone if the worker does not respond.
 * @param {string} text
 * @returns {Promise<string>}
 */
async function masked(text) {
  const { BESSEMER_MASK_ADDRESS: address, BESSEMER_MASK_KEY: key } = process.env;
  if (!address || !key || !text) return text;
  const [host, port] = address.split(":");
  const [socket, decoder] = [new Socket(), new TextDecoder()];
  return new Promise((resolve) => {
    let response = "";
    /** @param {string} result */
    const finish = (result) => {
      clearTimeout(timer);
      socket.destroy();
      resolve(result);
    };
    const timer = setTimeout(() => finish(MASK), TIMEOUT_MS);
    socket.on("data", (part) => {
      response += decoder.decode(part, { stream: true });
    });
    socket.on("end", () => finish(response || MASK));
    socket.on("error", () => finish(MASK));
    socket.connect(Number(port), host).end(key + text);
  });
}

module.exports = { masked };
