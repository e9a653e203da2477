// The SDK behind proxies, in outages, and inside a task, against a scripted node on loopback.

import assert from "node:assert/strict";
import dns from "node:dns";
import { once } from "node:events";
import fs from "node:fs";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { test } from "node:test";
import timers from "node:timers/promises";
import { configure, current, group, Queue, Retry, remote, TaskHandle } from "bessemer";

const { Outage } = createRequire(import.meta.url)("../lib/outage.js");

const HTML = { "content-type": "text/html" };
const JSON_TYPE = { "content-type": "application/json" };
const CREATED = [201, {}, '{"ids":["1"]}'];
const PAGE = [200, HTML, Buffer.from("<html>café", "latin1")];
const IN_TASK = { TASK_ID: "9", TASK_ATTEMPT: "1" };

/** Plays the script, and repeats its last step. The default client leads to it. */
async function start(t, ...script) {
  const requests = [];
  const server = createServer(async (request, response) => {
    const text = Buffer.concat(await request.toArray()).toString();
    requests.push({ url: request.url, headers: request.headers, body: text && JSON.parse(text) });
    const [status, headers, body] = script.length > 1 ? script.shift() : script[0];
    response.writeHead(status, headers).end(body);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  const url = `http://127.0.0.1:${server.address().port}`;
  process.env = { BESSEMER_URL: url, BESSEMER_PROJECT: "p", BESSEMER_TOKEN: "t" };
  configure();
  return { server, requests, url, warn: t.mock.method(console, "warn", () => {}).mock };
}

/** Makes the pause after the first round of tries exceed every timeout. */
const oneRound = (t) => t.mock.method(Math, "random", () => 1e6);

test("requests name the SDK", async (t) => {
  const { requests } = await start(t, CREATED);
  await remote("a").submit();
  assert.match(requests[0].headers["user-agent"], /^bessemer-node\/\d+\.\d+\.\d+/);
});

test("a page throws an error of the SDK", async (t) => {
  await start(t, PAGE);
  oneRound(t);
  const message = /not from a node/;
  await assert.rejects(remote("a").submit(), { name: "OutcomeUnknown", message });
  await assert.rejects(remote("a").invoke(), { name: "OutcomeUnknown", message });
  await assert.rejects(new TaskHandle("1").result(), { name: "Unavailable", message });
});

test("a result waits through an outage, and may be HTML", async (t) => {
  const { warn } = await start(
    t,
    [503, {}, '{"code":"NoLeader"}'],
    // A task that has failed can have a result too.
    [200, { ...JSON_TYPE, "bessemer-task-state": "error" }, "1"],
    [200, {}, '{"id":"1","state":"complete","ended_at_ms":1,"result_bytes":1}'],
    PAGE,
    [200, { ...HTML, "content-security-policy": "sandbox" }, "<p>own"],
  );
  oneRound(t);
  const { reportAfterMs } = Outage;
  t.after(() => Object.assign(Outage, { reportAfterMs }));
  Outage.reportAfterMs = 0;
  assert.equal(await new TaskHandle("1").result(), "<p>own");
  assert.match(warn.calls[0].arguments[0], /has been unavailable/);
  assert.match(warn.calls[1].arguments[0], /is available again/);
});

test("the result of a short job takes one request, which is stale only once", async (t) => {
  const task = {
    "bessemer-task-state": "complete",
    "bessemer-task-tracestate": "bessemer-codec%3Dtyped",
  };
  const packed = '{"$bessemer":"typed","value":7,"types":[]}';
  const { requests } = await start(t, CREATED, [200, { ...JSON_TYPE, ...task }, packed]);
  const handle = await remote("a").submit();
  assert.deepEqual([await handle.result(), await handle.result()], [7, 7]);
  assert.deepEqual(
    requests.map(({ url }) => url.replace("/v1/projects/p", "")),
    ["/tasks", "/tasks/1/result?stale=true&wait_ms=1000", "/tasks/1/result?wait_ms=1000"],
  );
});

test("a name leads past an address that serves nothing", async (t) => {
  const { port } = new URL((await start(t, CREATED)).url);
  const first = createServer((_, response) => response.writeHead(503).end('{"code":"NoLeader"}'));
  await once(first.listen(port, "127.0.0.2"), "listening");
  t.after(() => first.close().closeAllConnections());
  const found = () => ["127.0.0.2", "127.0.0.1"].map((address) => ({ address, family: 4 }));
  t.mock.method(dns, "lookup", (_host, _options, done) => setImmediate(done, null, found()));
  configure({ url: `http://mq.test:${port}`, timeoutMs: 5000 });
  assert.equal((await remote("a").submit()).id, "1");
});

test("the worker's fallback applies only to the worker's URLs", async (t) => {
  const { server, url: down } = await start(t, CREATED);
  const { url } = await start(t, CREATED);
  await once(server.close(), "close");
  const folder = fs.mkdtempSync(`${tmpdir()}/bessemer-test-`);
  t.after(() => fs.rmSync(folder, { recursive: true }));
  process.env.BESSEMER_FALLBACK_URL_FILE = `${folder}/fallback`;
  const submit = (own, nodes) => {
    Object.assign(process.env, { BESSEMER_URL: own, BESSEMER_NODE_URLS: nodes });
    configure();
    return remote("a").submit();
  };
  await assert.rejects(submit(down, down), { name: "NotApplied" });
  fs.writeFileSync(`${folder}/fallback`, `${url}\n`);
  assert.equal((await submit(down, down)).id, "1");
  const secure = down.replace("http", "https");
  await assert.rejects(submit(down, secure), { name: "NotApplied" });
  await assert.rejects(submit(secure, secure), { name: "NotApplied" });
});

test("only a task waits for its first connection", async (t) => {
  const { server, url } = await start(t, CREATED);
  await once(server.close(), "close");
  // The client draws its backoff after a failed round.
  t.mock.method(
    Math,
    "random",
    () => {
      server.listen(new URL(url).port, "127.0.0.1");
      return 0;
    },
    { times: 1 },
  );
  await assert.rejects(remote("a").submit(), { name: "NotApplied" });
  Object.assign(process.env, IN_TASK);
  assert.equal((await remote("a").submit()).id, "1");
});

test("a task retries for minutes", async (t) => {
  const later = [429, { "retry-after": "100" }, '{"code":"RateLimited"}'];
  await start(t, later, later, CREATED);
  t.mock.method(timers, "setTimeout", async () => true);
  await assert.rejects(remote("a").submit(), { name: "NotApplied" });
  Object.assign(process.env, IN_TASK);
  assert.equal((await remote("a").submit()).id, "1");
});

test("the runner's nodes apply only to the runner's URL", async (t) => {
  const { url } = await start(t, CREATED);
  const broken = url.replace("http", "https");
  Object.assign(process.env, { BESSEMER_URL: broken, BESSEMER_NODE_URLS: `${broken},${url}` });
  assert.equal((await remote("a").submit()).id, "1");
  process.env.BESSEMER_NODE_URLS = `${url},${url}`;
  configure();
  await assert.rejects(remote("a").submit(), { name: "NotApplied" });
});

test("groups that differ only in options are two groups", async (t) => {
  await start(t, CREATED);
  Object.assign(process.env, IN_TASK);
  const submit = (delayMs) => group([remote("a").options({ delayMs }).prepare()]).submit();
  assert.notEqual((await submit(1)).name, (await submit(2)).name);
});

test("a delay that has passed means now", async (t) => {
  const { requests } = await start(t, CREATED, CREATED, [200, {}, '{"messages":[{"id":"1"}]}']);
  await remote("a").options({ delayMs: -3 }).submit();
  await new Queue("q").post(1, { delayMs: -0.5 });
  await (await new Queue("q").reserve())[0].release({ delayMs: -3 });
  const [submit, post, , release] = requests.map(({ body }) => body);
  for (const sent of [submit.tasks[0], post.messages[0], release]) assert.equal(sent.delay_ms, 0);
  assert.equal(new Retry("late", { afterMs: -3 }).bessemerRetry, 0);
  // A Retry-After header is in seconds, so its text has no single meaning here.
  for (const afterMs of ["1", NaN]) assert.throws(() => new Retry("", { afterMs }), TypeError);
});

test("progress never fails its task", async (t) => {
  const { requests, warn } = await start(t, [403], [502], [200, {}, "{}"]);
  oneRound(t);
  Object.assign(process.env, IN_TASK);
  for (const [given, percent, message] of [
    [[101, "rows"], 100, "rows"],
    [[-1, 7], 0, "7"],
    [[0 / 0, "\ud800"], 0, "\ufffd"],
    [[1 / 0, "€".repeat(400)], 100, "€".repeat(341)],
  ]) {
    await current().progress(...given);
    assert.deepEqual(requests.at(-1).body, { percent, message });
  }
  assert.equal(warn.callCount(), 2);
});
