import { current, PermanentError, Queue, sleep, step, task, waitSignal, waitTasks } from "bessemer";

const retried = { retries: 1, retryDelayMs: 0 };
/** Only a full batch starts within a test. */
const full = { batch: 3, batchWaitMs: 3_600_000 };

export const page = task("page", (number) => current().emit(`page ${number}`));

export const answer = task("answer", retried, async () => {
  const { emit, retry } = current();
  await step("draft", () => [..."Hel"].forEach(emit));
  if (retry === 0) {
    emit("wrong");
    throw new Error("The model is overloaded.");
  }
  emit("lo");
  await sleep("pause", 1);
  await waitTasks("pages", [page.prepare(1)]);
  await current().progress(90, "almost");
  emit("!");
});

/** It ends only after a reader has seen its item. */
export const live = task("live", { allow: ["consume:seen"] }, async () => {
  current().emit({ half: "\ud83d" });
  while ((await new Queue("seen").reserve({ waitMs: 20_000 })).length === 0);
});

export const burst = task("burst", (count) => {
  for (let index = 0; index < count; index++) current().emit(index);
  current().emit('"'.repeat(32_767));
});

export const measure = task("measure", full, (words) =>
  words.map((word) => (word ? [word, words.length] : new PermanentError("The word is empty."))),
);

export const parent = task("parent", () =>
  waitTasks(
    "all",
    ["a", "b", "c"].map((word) => measure.prepare(word)),
  ),
);

export const flaky = task("flaky", { batch: 3, batchWaitMs: 0, ...retried }, (words) =>
  current().items.map(({ retry }, index) =>
    words[index] === "flaky" && !retry ? new Error("down") : retry,
  ),
);

export const fragile = task("fragile", full, (words) =>
  words.includes("crash") ? process.exit(3) : words,
);

export const short = task("short", full, (words) => words.slice(1));

export const consume = task("consume", { ...full, allow: ["post:calls"] }, async (bodies) => {
  await new Queue("calls").post(bodies);
  return bodies.map((body) => (body === "bad" ? new PermanentError("The body is bad.") : null));
});

/** Escaping doubles the request of each step. */
export const large = task("large", async () => {
  let calls = 0;
  const fill = () => `${++calls}`.padEnd(2 ** 19 - 1, '"').padEnd(2 ** 19);
  const parts = [];
  for (const name of "abcde") parts.push(await step(name, fill));
  const signal = await waitSignal("go");
  return [calls, parts.map((part) => part[0]).join(""), signal.length];
});
