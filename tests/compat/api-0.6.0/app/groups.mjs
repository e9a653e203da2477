// Submits groups whose names the SDK derives, and prints the case of each.

import { group, remote } from "bessemer";

async function submit(name, calls) {
  await calls.submit();
  console.log(name);
}

const [work, done] = [remote("work"), remote("done")];
const pair = [work.prepare(1), work.prepare(2)];
const call = (options) => work.options(options).prepare(1);

Object.assign(process.env, { TASK_ID: "100", TASK_ATTEMPT: "1" });
await submit("first try", group(pair));
Object.assign(process.env, { TASK_ID: "200", TASK_ORIGINAL_ID: "100" });
await submit("repeated in another order", group(pair.toReversed()));
await submit("empty", group([]));
await submit("equal calls", group([work.prepare(), work.prepare(), done.prepare()]));
await submit("values", group([work.prepare('é😀"\n', 1.5, 1e21, null, true, { b: [], a: 1 })]));
await submit("pool, label and key", group([call({ pool: "p", label: "l", key: "7" })]));
await submit("other options", group([call({ priority: "high", delayMs: 1, timeoutMs: 60000 })]));
await submit("named member", group([call({ member: "first" }), work.prepare(2)]));
await submit("named group", group(pair, { name: "given" }));
await submit("callback", group(pair).callback(done));
await submit("callback with arguments", group(pair).callback(done.options({ pool: "p" }), 1));
await submit("callback on success", group(pair).onSuccess(done, 1));
await submit("expiry", group([call({ expiresMs: 60000 })]));
const typed = remote("work", { codec: "typed" });
await submit("typed values", group([typed.prepare({ b: Buffer.from([0]), a: new Date(0) })]));
