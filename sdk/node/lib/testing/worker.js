// Starts a temporary cluster and a real worker for a test.
// Invariant: `stop` and a failed start undo every change to the process, and leave nothing behind.

const { spawn } = require("node:child_process");
const { closeSync, mkdtempSync, openSync, readFileSync, rmSync } = require("node:fs");
const { createServer } = require("node:net");
const { tmpdir } = require("node:os");
const { delimiter, dirname, join } = require("node:path");
const { Client, pause, replaceDefaultClient } = require("../client.js");
const { BessemerError, ConfigurationError } = require("../errors.js");
const { NAME, expect } = require("../options.js");

/** @import * as api from "../api.js" */

const START_MS_MAX = 90_000;
const STOP_MS_MAX = 40_000;
const POLL_MS = 50;

/** @returns {Promise<number>} */
const freePort = () =>
  new Promise((resolve, reject) => {
    const server = createServer().on("error", reject);
    server.listen(0, "127.0.0.1", () => {
      const { port } = server.address();
      server.close(() => resolve(port));
    });
  });

/** One `bessemer` process. Its output goes to files, which never block it. */
class Program {
  #child;
  #files;
  #name;
  /** @type {Error | undefined} */
  #failure;
  /** Undefined while it runs. @type {number | string | undefined} */
  #status;
  /** @type {Promise<void>} */
  #ended;

  /** @param {string} binary @param {string[]} args @param {string} directory */
  constructor(binary, args, directory) {
    const own = mkdtempSync(join(directory, "output-"));
    this.#name = `\`bessemer ${args.join(" ")}\``;
    this.#files = [join(own, "stdout"), join(own, "stderr")];
    const [stdout, stderr] = this.#files.map((file) => openSync(file, "a"));
    // Tasks then run on the test's Node. They must not report to its test runner.
    const PATH = `${dirname(process.execPath)}${delimiter}${process.env.PATH}`;
    const env = { ...process.env, PATH, NODE_TEST_CONTEXT: undefined };
    this.#child = spawn(binary, args, { env, stdio: ["ignore", stdout, stderr] });
    for (const descriptor of [stdout, stderr]) closeSync(descriptor);
    this.#ended = new Promise((resolve) => {
      this.#child.on("exit", (code, signal) => {
        this.#status = code ?? `${signal}`;
        resolve();
      });
      this.#child.on("error", (cause) => {
        const remedy = "Put it on the PATH, or set BESSEMER_BINARY.";
        this.#failure = new ConfigurationError(`Cannot run ${binary}. ${remedy}`, { cause });
        this.#status = "not started";
        resolve();
      });
    });
  }

  stdout = () => readFileSync(this.#files[0], "utf8");
  output = () => this.#files.map((file) => readFileSync(file, "utf8")).join("");
  terminate = () => this.#child.kill("SIGTERM");

  /** @param {string} problem */
  #error(problem) {
    return this.#failure ?? new BessemerError(`${this.#name} ${problem}:\n${this.output()}`);
  }

  /** It then no longer keeps the test's process alive. @param {() => boolean} isReady */
  async ready(isReady) {
    const deadline = performance.now() + START_MS_MAX;
    while (!isReady()) {
      const isOver = this.#status !== undefined || performance.now() > deadline;
      if (isOver) throw this.#error("did not start");
      await pause(POLL_MS);
    }
    this.#child.unref();
  }

  async result() {
    await this.#ended;
    if (this.#status !== 0) throw this.#error("failed");
    return this.stdout();
  }

  async stop() {
    const timer = setTimeout(() => this.#child.kill("SIGKILL"), STOP_MS_MAX);
    this.terminate();
    await this.#ended;
    clearTimeout(timer);
  }
}

/**
 * Replaces the variables that could select another cluster, and returns what restores them.
 * @param {string} directory
 */
function isolate(directory) {
  const { env } = process;
  const own = () => Object.keys(env).filter((name) => name.startsWith("BESSEMER_"));
  const saved = Object.fromEntries(own().map((name) => [name, env[name]]));
  for (const name of own()) delete env[name];
  env.BESSEMER_DIR = join(directory, "cluster");
  // With the default weight, other tests on a busy machine would starve the tasks.
  env.BESSEMER_TASK_CPU_WEIGHT = "100";
  const client = replaceDefaultClient(new Client());
  return () => {
    for (const name of own()) delete env[name];
    Object.assign(env, saved);
    replaceDefaultClient(client);
  };
}

/** @type {api.Testing["worker"]} */
async function worker(...args) {
  for (const arg of args) expect("Each argument of testing.worker", arg, NAME);
  const binary = process.env.BESSEMER_BINARY || "bessemer";
  const directory = mkdtempSync(join(tmpdir(), "bessemer-"));
  /** Last first. @type {(() => unknown)[]} */
  const cleanups = [() => rmSync(directory, { recursive: true, force: true }), isolate(directory)];
  const stop = async () => {
    for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
  };
  /** @param {string[]} words */
  const start = (...words) => {
    const program = new Program(binary, words, directory);
    process.on("exit", program.terminate);
    cleanups.push(() => program.stop().then(() => process.off("exit", program.terminate)));
    return program;
  };
  try {
    const cluster = start("dev", "--json", "--nodes=1", `--http-port=${await freePort()}`);
    await cluster.ready(() => cluster.stdout().includes("\n"));
    const { nodes, project_id, token } = JSON.parse(cluster.stdout().split("\n")[0]);
    const variables = { BESSEMER_PROJECT: project_id, BESSEMER_TOKEN: token };
    Object.assign(process.env, { BESSEMER_URL: nodes[0].http, ...variables });
    const program = start("worker", ...args);
    await program.ready(() => program.output().includes(" is ready: "));
    return {
      output: program.output,
      run: (...words) => new Program(binary, words, directory).result(),
      stop,
    };
  } catch (error) {
    await stop();
    throw error;
  }
}

module.exports = { worker };
