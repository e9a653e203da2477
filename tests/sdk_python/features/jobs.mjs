// jobs.py has the same functions.

import { setTimeout } from "node:timers/promises";
import { SoftTimeout, current, hooks, task } from "bessemer";

const seen = { starts: 0 };
hooks.onStart(() => seen.starts++);
hooks.aroundCall((info, next) => {
  seen.headers = info.headers;
  return next();
});

export const echo = task("node.echo", { codec: "typed" }, (value) => value);

export const inspect = task("node.inspect", { codec: "typed" }, (value) => ({
  ...seen,
  is_bytes: Buffer.isBuffer(value),
}));

const retries = { retries: 3, retryDelayMs: 0, retryOn: [SoftTimeout], softTimeoutMs: 50 };
export const flaky = task("node.flaky", retries, async () => {
  const { retry, retriesLeft, signal } = current();
  if (retry === 0) await setTimeout(20_000, null, { signal });
  throw new TypeError(`retry ${retry}, ${retriesLeft} left`);
});
