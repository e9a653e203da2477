// The test modes, and the real worker of a test.

const { substitutes } = require("./client.js");
const { FLAG, FUNCTION, OBJECT, check, expect } = require("./options.js");
const { Eager } = require("./testing/eager.js");

/** @import * as api from "./api.js" */

/** @type {<Calls>(mode: Eager, calls: Calls, test: (calls: Calls) => unknown) => Promise<Calls>} */
async function during(mode, calls, test) {
  expect("The test", test, FUNCTION);
  substitutes.push(mode);
  try {
    await test(calls);
    for (const finish of mode.beforeEnd) await finish();
    return calls;
  } finally {
    substitutes.splice(substitutes.indexOf(mode), 1);
  }
}

/** @type {api.Testing} */
const testing = {
  async eager(test, options = {}) {
    const mode = new Eager(true, check("eager", options, { propagate: FLAG, signals: OBJECT }));
    const calls = Object.assign(mode.calls, { advance: mode.advance.bind(mode) });
    // The list must equal a plain array.
    Object.defineProperty(calls, "advance", { enumerable: false });
    return during(mode, calls, test);
  },
  record(test) {
    const mode = new Eager(false);
    return during(mode, mode.calls, test);
  },
  // Its modules would slow down the start of every task process.
  worker: (...args) => require("./testing/worker.js").worker(...args),
};

module.exports = { testing };
