// The Node SDK as a client of the functions that test_sdk_features.py has deployed.

import assert from "node:assert/strict";
import { GroupFailed, Schedule, TypedValue, group, hooks, remote } from "bessemer";

const [echo, inspect, flaky] = ["echo", "inspect", "flaky"].map((name) =>
  remote(`python.${name}`, { codec: "typed" }),
);
hooks.aroundSubmit((info, next) => {
  info.headers.to = info.name;
  return next();
});

const value = [new Date(), Buffer.of(255), { price: new TypedValue("decimal", "1.10") }];
assert.deepEqual(await echo.invoke(value), value);
assert.deepEqual(await group([echo.prepare(value)]).callback(echo).submit().result(), [value]);
const seen = { starts: 1, headers: { to: "python.inspect" }, is_bytes: true };
assert.deepEqual(await inspect.submit(Buffer.of(1)).result(), seen);
for (const old of ["old-python", "old-node"]) assert.equal(await remote(old).invoke(7), 7);

const schedule = new Schedule("from-node");
await schedule.set(echo.prepare(1), { cron: "0 3 * * *", timeZone: "Europe/Berlin" });
await schedule.pause();
await schedule.set(echo.prepare(2), { everyMs: 10_000 });
const { state, every_ms, cron } = await schedule.status();
assert.deepEqual([state, every_ms, cron], ["paused", 10_000, undefined]);
await schedule.resume();
await schedule.delete();
assert.equal(await schedule.status(), null);

await assert.rejects(flaky.invoke(), { errorType: "TypeError", traceback: /jobs\.py/ });
const failing = await group([echo.prepare(), echo.prepare(1)]).onSuccess(echo).submit();
await assert.rejects(failing.result(), GroupFailed);
assert.equal((await failing.results())[1], 1);
await assert.rejects(echo.options({ pool: "empty", expiresMs: 1 }).invoke(1), /Expired/);
const large = "x".repeat(2 ** 20 - 20);
assert.ok((await echo.submit(large).result()) === large);
