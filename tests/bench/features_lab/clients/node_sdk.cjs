// The Node SDK's functions, and the loads of `base.py`. With the argument `serve`, it runs jobs.
"use strict";

const { once } = require("node:events");
const readline = require("node:readline");
const bessemer = require("../../../../sdk/node");

const { Queue, current, task } = bessemer;
const CONSUMERS = 16;
// It stops only when its last long poll has ended, which is not timed.
let consumer;

/** Awaits each call before it starts the next. */
async function inTurn(items, call) {
  const results = [];
  for (const [index, item] of items.entries()) results.push(await call(item, index));
  return results;
}

async function collect(iterable) {
  const items = [];
  for await (const item of iterable) items.push(item);
  return items;
}

const echo = task("echo", (value) => value);
const tasks = {
  echo,
  parked: task("parked", (text) => text),
  signalled: task("signalled", () => current().waitSignal("go", { timeoutMs: 3_600_000 })),
  steps: task("steps", (texts) => {
    const { step } = current();
    return inTurn(texts, (text, index) => step(`step-${index}`, () => text));
  }),
  children: task("children", (texts) => {
    const calls = texts.map((text) => echo.prepare(text));
    return current().waitTasks("all", calls);
  }),
  waits: task("waits", async (texts) => {
    const { waitTasks } = current();
    const wait = (text, index) => waitTasks(`wait-${index}`, [echo.prepare(text)]);
    return (await inTurn(texts, wait)).flat();
  }),
  emits: task("emits", (texts) => {
    const { emit } = current();
    for (const text of texts) emit(text);
  }),
  batched: task("batched", { batch: 50, batchWaitMs: 0 }, (texts) => texts),
};

async function roundTrip(queue, body) {
  await queue.post(body);
  const [message] = await queue.reserve({ waitMs: 20_000 });
  await message.ack();
  return message.body;
}

async function postAndConsume(queue, inputs) {
  await queue.postAll(inputs);
  const [bodies, stop] = [[], new AbortController()];
  const handle = (body) => {
    if (bodies.push(body) === inputs.length) stop.abort();
  };
  consumer = queue.consume(handle, { concurrency: CONSUMERS, signal: stop.signal });
  await once(stop.signal, "abort");
  return bodies;
}

async function prepare({ load, name, inputs }) {
  const target = tasks[name];
  const calls = () => inputs.map((input) => target.prepare(input));
  const waiting = load === "signal" && (await bessemer.submitAll(inputs.map(() => target.prepare())));
  const loads = {
    one_by_one: () => inTurn(inputs, (input) => target.submit(input).result()),
    together: async () => inTurn(await bessemer.submitAll(calls()), (job) => job.result()),
    invoke: () => inTurn(inputs, (input) => target.invoke(input)),
    signal: () =>
      inTurn(waiting, async (job, index) => {
        await job.signal("go", inputs[index]);
        return job.result();
      }),
    group: async () => (await bessemer.group(calls()).submit()).results(),
    stream: () =>
      inTurn(inputs, async (input) => {
        const events = await collect(target.submit(input).stream());
        return events.filter(({ kind }) => kind === "item").map(({ value }) => value);
      }),
    submit: () => bessemer.submitAll(calls()).then(() => []),
    list: async () => {
      const labels = [];
      for await (const { label } of bessemer.listTasks()) {
        if (labels.push(label) === inputs.length) break;
      }
      return labels;
    },
    messages: () => inTurn(inputs, (body) => roundTrip(new Queue(name), body)),
    message_batches: () => postAndConsume(new Queue(name), inputs),
  };
  return loads[load];
}

async function respond() {
  let run;
  let outputs;
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const request = JSON.parse(line);
    if (request === "run") outputs = await run();
    else if (request === "outputs") await consumer;
    else run = await prepare(request);
    console.log(JSON.stringify(request === "outputs" ? outputs : null));
  }
}

if (process.argv[2] === "serve") bessemer.serve(tasks);
else respond();
