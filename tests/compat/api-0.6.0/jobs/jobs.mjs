// Jobs for the Node SDK. Each result names the SDK that computed it.
// As a program, it sends jobs to the pools in its arguments, and prints their results as JSON.

import { AsyncLocalStorage } from "node:async_hooks";
import { randomUUID } from "node:crypto";
import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";
import * as bessemer from "bessemer";

const { current, hooks, step, task } = bessemer;
// The test names each SDK's directory after its release.
const SDK = createRequire(import.meta.url).resolve("bessemer/package.json").split("/").at(-4);
const submitter = new AsyncLocalStorage();
let started = null;

hooks.onStart(() => {
  started = "yes";
});
hooks.aroundSubmit((info, next) => {
  info.headers.sdk = SDK;
  return next();
});
hooks.aroundCall((info, next) => submitter.run(info.headers.sdk, next));

export const double = task("double", (number) => [2 * number, SDK]);

export const hooked = task("hooked", () => [started, submitter.getStore(), SDK]);

export const nextDay = task("next_day", { codec: "typed" }, (day) => {
  return new Date(day.getTime() + 86_400_000);
});

export const flaky = task("flaky", { retries: 1, retryDelayMs: 0 }, () => {
  if (!current().retry) throw new Error("the first try fails");
  return [current().retry, SDK];
});

export const broken = task("broken", () => {
  throw new bessemer.PermanentError("broken");
});

export const collect = task("collect", (results) => [results, SDK]);

export const parent = task("parent", { allow: ["invoke:pool:*"] }, async (pool) => {
  const saved = await step("saved", () => SDK);
  const children = await bessemer.waitTasks("children", [double.options({ pool }).prepare(1)]);
  return [saved, children];
});

export const speak = task("speak", () => current().emit(SDK));

export const batched = task("batched", { batch: 2, batchWaitMs: 60_000 }, (numbers) =>
  numbers.map((number) => [number, numbers.length, SDK]),
);

/** One worker runs the step before the signal, and another one runs the step after it. */
export const approval = task("approval", async () => {
  const before = await step("before", () => [SDK, bessemer.stepKey()]);
  const signal = await bessemer.waitSignal("approved");
  const after = await step("after", () => [SDK, bessemer.stepKey()]);
  return { before, signal, after };
});

/** Whether a job gives way to an earlier one with a higher number. */
async function isSuperseded(pool) {
  const unique = randomUUID();
  await double.options({ pool, unique, supersede: 2 }).submit(1);
  const late = await double.options({ pool, unique, supersede: 1 }).submit(1);
  return late.result().catch((error) => error.superseded);
}

async function send(pool, other) {
  const reference = randomUUID();
  await double.options({ pool, reference }).submit(21);
  const members = [pool, other].map((one, at) => double.options({ pool: one }).prepare(at + 1));
  const handles = {
    result: await bessemer.TaskHandle.find(reference),
    hooks: await hooked.options({ pool }).submit(),
    retry: await flaky.options({ pool }).submit(),
    steps: await parent.options({ pool }).submit(other),
    group: await bessemer.group(members).onSuccess(collect.options({ pool })).submit(),
  };
  const day = await nextDay.options({ pool }).invoke(new Date("2027-01-04"));
  const failed = broken.options({ pool }).invoke();
  const results = {
    typed: day.toISOString().slice(0, 10),
    failure: await failed.catch((error) => error.errorType),
  };
  const batch = await bessemer.submitAll([1, 2].map((one) => batched.options({ pool }).prepare(one)));
  results.batch = await Promise.all(batch.map((handle) => handle.result()));
  results.superseded = await isSuperseded(pool);
  results.stream = [];
  for await (const event of (await speak.options({ pool }).submit()).stream()) {
    if (event.kind === "item") results.stream.push(event.value);
  }
  for (const [name, handle] of Object.entries(handles)) results[name] = await handle.result();
  return results;
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const [first, second] = process.argv.slice(2);
  const results = { [first]: await send(first, second), [second]: await send(second, first) };
  console.log(JSON.stringify({ sender: SDK, ...results }));
}
