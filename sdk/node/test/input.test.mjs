// What the SDK decides without a cluster: arguments, options, events and `describe`.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { runInNewContext } from "node:vm";
import { Client, current, group, Queue, Retry, task } from "bessemer";

const SDK = fileURLToPath(new URL("..", import.meta.url));
const notify = task("notify", (userId, details = "none") => [userId, details]);

test("a task is callable in a unit test", async () => {
  assert.deepEqual([notify.name, notify(7)], ["notify", [7, "none"]]);
  await current().progress(10);
  assert.equal(current().isRetry, false);
});

test("an argument that is not JSON is named", async () => {
  const circle = {};
  circle.next = circle;
  for (const [value, text] of [
    [{ at: [new Date()] }, "details.at[0] is an instance of Date"],
    [new Map(), "details is an instance of Map"],
    [Promise.resolve(), "details is an instance of Promise"],
    [1n, "details is a bigint"],
    [{ score: NaN }, "details.score is NaN"],
    [Array(1), "details[0] is undefined"],
    [{ toJSON() {} }, "details.toJSON is a function"],
    [circle, "details.next is a circular reference"],
  ]) {
    const start = `TypeError: Argument 2 of notify is not JSON: ${text}.`;
    await assert.rejects(notify.submit(7, value), (error) => `${error}`.startsWith(start));
  }
  assert.throws(() => task("a", ({ b }) => b).prepare({ b: 1n }), /arguments\[0\]\.b is/);
  assert.throws(() => group([]).callback(notify, 1n), /details is a bigint/);
  await assert.rejects(new Queue("q").postAll([1, NaN]), /bodies\[1\] is NaN/);
});

test("optional values, shared objects and other realms are JSON", () => {
  const shared = runInNewContext("({ a: undefined })");
  const { payload } = notify.prepare([shared, shared, Object.create(null)], undefined).task;
  assert.equal(payload, '{"args":[[{},{},{}]]}');
});

test("an option is never ignored", () => {
  assert.throws(() => notify.options({ delay: 5 }), /no option delay\. Use key, delayMs/);
  assert.throws(() => notify.options({ key: 5 }), /key of notify must be a string, not 5/);
  assert.throws(() => notify.options({ priority: 9 }), /priority of notify must be low/);
  assert.throws(() => task(() => {}), /first argument/);
  assert.throws(() => new Retry({ afterMs: 5 }), /must be a string/);
  assert.throws(() => group([notify(1)]), /must be the result of prepare/);
  assert.throws(() => group([]).callback(notify.options({ member: "a" })), /option member/);
  const elsewhere = notify.options({ client: new Client() }).prepare();
  assert.throws(() => group([elsewhere, notify.prepare()]), /same client/);
});

test("each kind of event becomes arguments", async () => {
  const context = { clientContext: { custom: {} }, getRemainingTimeInMillis: () => 1 };
  const echo = task("echo", (...args) => args);
  for (const [event, args] of [
    [{ args: [1], kwargs: { a: 2 } }, [1, { a: 2 }]],
    [{ args: [1], other: 2 }, [{ args: [1], other: 2 }]],
    [{ kwargs: { a: 2 } }, [{ a: 2 }]],
    [[], [[]]],
    [null, [null]],
    [{}, []],
    [{ "detail-type": "Scheduled Event" }, []],
  ]) {
    assert.deepEqual(await echo(event, context), args);
  }
  assert.deepEqual(await notify({}, context), [{}, "none"]);
  for (const event of [{ "detail-type": "Scheduled Event" }, { args: 1 }]) {
    await assert.rejects(notify(event, context), { name: "PermanentError", message: /payload/ });
  }
});

/** Describes tasks.mjs. Each file starts with a line that imports the SDK. */
function describeFiles(t, files) {
  const cwd = mkdtempSync(join(tmpdir(), "my (é) app-"));
  t.after(() => rmSync(cwd, { recursive: true }));
  mkdirSync(join(cwd, "node_modules"));
  symlinkSync(SDK, join(cwd, "node_modules/bessemer"));
  for (const [name, text] of Object.entries(files)) {
    writeFileSync(join(cwd, name), `\uFEFFimport { task } from "bessemer";\r\n${text}\r\n`);
  }
  const args = [join(SDK, "lib/describe.js"), "./tasks.mjs"];
  const env = { BESSEMER_DIR: cwd };
  return spawnSync(process.execPath, args, { cwd, env, encoding: "utf8", timeout: 60_000 });
}

test("describe prints only JSON, whatever the modules print or start", (t) => {
  const { stdout } = describeFiles(t, {
    "tasks.mjs": 'export { a as b, a as c } from "./a.mjs"; console.log(1); setInterval(Date, 99);',
    "a.mjs": 'export const a = task("send", { retries: 5, keyRate: "1/s" }, () => {});',
  });
  const settings = { retries: 5, retry_delay_max_ms: 600_000, limits: { key_rate: "1/s" } };
  assert.deepEqual(JSON.parse(stdout).functions, [
    { name: "send", handler: "tasks.b", file: "a.mjs", line: 2, settings, arguments: { min: 0 } },
  ]);
});

test("describe ends a failure with its file and line", (t) => {
  for (const [files, expected] of [
    [{ "tasks.mjs": 'task("a", { retry: 1 }, Date);' }, /^tasks.mjs:2: .*no option retry/],
    [{ "tasks.mjs": 'import "./a.mjs";', "a.mjs": "\nlet = = 1" }, /^a.mjs:3: SyntaxError/],
    [{ "tasks.mjs": 'export let a = task("a", Date),\nb = task("a", Date)' }, /^tasks.mjs:3: .*:2/],
    [{ "tasks.mjs": 'task("a", Date);' }, /^tasks.mjs:1: .*exports no task/],
    [{ "tasks.mjs": "", "tasks.js": "" }, /would load tasks.js/],
    ...["await a.submit()", "a.submit()", "a.invoke()"].map((call) => [
      { "tasks.mjs": `export const a = task("a", Date);\n${call};` },
      /^tasks.mjs:3: .*`bessemer deploy` is importing/,
    ]),
    [{}, /tasks.mjs: .*no such module. Check the path/],
  ]) {
    const { status, stderr } = describeFiles(t, files);
    assert.match(stderr.trim().split("\n").at(-1), expected);
    assert.equal(status, 1);
  }
});
