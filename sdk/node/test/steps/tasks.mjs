import { randomUUID } from "node:crypto";
import {
  current,
  PermanentError,
  sleep,
  step,
  stepKey,
  task,
  waitSignal,
  waitTasks,
} from "bessemer";

const retried = { retries: 1, retryDelayMs: 0 };

export const halve = task("halve", (number) => {
  if (number % 2) throw new PermanentError(`${number} is odd`);
  return number / 2;
});

export const order = task("order", { ...retried, instanceConcurrency: 4 }, async (number) => {
  const [answer, charge] = await Promise.all([
    waitSignal("approved").catch(() => "caught"),
    step("charge", () => ({ number, id: randomUUID(), key: stepKey() })),
  ]);
  await sleep("cool-off", 1);
  const halves = await waitTasks("ship", [halve.prepare(number), halve.prepare(2)]);
  if (current().retry === 0) throw new Error("the receipt was not sent");
  return { answer, charge, halves };
});

export const impatient = task("impatient", retried, () => waitSignal("never", { timeoutMs: 1 }));

export const parent = task("parent", retried, () => waitTasks("odd", [halve.prepare(1)]));

export const exact = task("exact", async (id, others) => {
  const saved = await step("saved", () => id);
  const signal = await waitSignal("id");
  return [[id, saved, signal.id].map((one) => one + 1n), others];
});

/** Its journal has several pages. */
export const large = task("large", async () => {
  let calls = 0;
  const fill = () => `${++calls}`.padEnd(65_000);
  await Promise.all(Array.from({ length: 20 }, (_, index) => step(`part-${index}`, fill)));
  await waitSignal("go");
  return calls;
});
