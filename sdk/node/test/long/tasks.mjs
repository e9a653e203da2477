// The functions of cluster.mjs.

import { current, Limit, task } from "bessemer";

const requests = new Limit("requests", { rate: "1000/s" });
const tokens = new Limit("tokens", { rate: "1000000/s" });

export const summarize = task("summarize", { limit: [requests, tokens] }, (text) => text.length);

export const ingest = task("ingest", { aliases: ["load"], codec: "typed" }, async (id, _at) => {
  const { step, waitSignal, waitTasks } = current();
  const saved = await step("first", () => id);
  await waitTasks("parts", [summarize.options({ cost: { tokens: 1800 } }).prepare("text")]);
  if ((await waitSignal("approved")) === "no") throw new RangeError("refused");
  return [saved, id];
});
