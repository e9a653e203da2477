// Checked by tsc, and never run.

import type * as api from "bessemer";
import {
  current,
  deleteTasks,
  group,
  Limit,
  listTasks,
  Outbox,
  Queue,
  remote,
  StreamOutput,
  serve,
  step,
  submitAll,
  TaskFailed,
  task,
  testing,
  waitSignal,
  waitTasks,
} from "bessemer";
import implementation from "../lib/index.js";

implementation satisfies Omit<typeof api, "default">;

type Same<A, B> =
  (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;
declare function typeOf<Actual>(value: Actual): {
  is<Expected>(same: Same<Actual, Expected>): void;
};

const notify = task("notify", { retries: 5 }, async (id: number, text?: string) => `${id} ${text}`);
const count = task("count", () => 7);
const stripe = new Limit("stripe", { rate: "100/s" });
task("charge", { limit: stripe }, async () => {
  await stripe.setKey("acme", { concurrency: 20 });
  // @ts-expect-error A number could mean seconds or milliseconds.
  await current().backOff(30);
  throw await current().backOff("30", { onlyKey: true });
});
typeOf(deleteTasks({ function: notify.options({}) })).is<Promise<api.Deletion>>(true);
task("strict", { codec: "typed", retryOn: [RangeError, TaskFailed] }, (at: Date) => at);
const sum = task("sum", (counts: number[]) => counts.length);
group([count.prepare()]).onSuccess(sum);
const nothing = task("nothing", async () => {});
const publish = task("publish", (results: api.Results<string>, album: number) => ({
  album,
  failed: results.some((result) => result instanceof TaskFailed),
}));
const careless = task("careless", (results: string[]) => results.length);
const members = group([notify.prepare(1), notify.prepare(2, "b")]);

typeOf(count()).is<number>(true);
typeOf(await notify.options({ key: "a" }).submit(7).result()).is<string>(true);
typeOf(await nothing.submit().result()).is<null>(true);
typeOf(await remote<[string], boolean>("other").submit("a").result()).is<boolean>(true);
typeOf(await submitAll([count.prepare()])).is<[api.TaskHandle<number>]>(true);
typeOf(await submitAll([1].map(count.prepare))).is<api.TaskHandle<number>[]>(true);
typeOf(await members.callback(publish, 7).submit().result()).is<{ album: number; failed: boolean }>(
  true,
);
typeOf(await members.callback(count).submit().result()).is<number>(true);
typeOf(await members.callback(remote("other"), 1).submit().result()).is<unknown>(true);
typeOf(
  await group([notify.prepare(1), count.prepare()])
    .submit()
    .result(),
).is<api.Results<string | number>>(true);
new Queue<{ to: string }>("emails").consume((body) => typeOf(body.to).is<string>(true));
typeOf(await step("a", notify, 1)).is<string>(true);
typeOf(await step("a", () => {})).is<null>(true);
typeOf(await waitSignal<boolean>("a")).is<boolean>(true);
typeOf(await waitTasks("a", [count.prepare(), notify.prepare(1)])).is<[number, string]>(true);
typeOf(await waitTasks("a", [count.prepare(), notify.prepare(1)], { returnErrors: true })).is<
  [number | TaskFailed, string | TaskFailed]
>(true);
typeOf(await waitTasks("a", [1].map(count.prepare))).is<number[]>(true);
typeOf(await waitTasks("a", new Set([count.prepare()]))).is<number[]>(true);
typeOf(await waitTasks("a", [1].map(count.prepare), { returnErrors: true })).is<
  api.Results<number>
>(true);
typeOf(await current().step("a", notify, 1)).is<string>(true);
typeOf(await current().waitTasks("a", [count.prepare()])).is<[number]>(true);
await serve([notify, count, task("inline", (id: number) => id), task("bare", () => {})]);
await serve({ notify, publish }, { concurrency: 8, signal: new AbortController().signal });
declare const pool: { query(text: string, values?: unknown[]): Promise<{ rows: object[] }> };
const outbox = new Outbox((text, values) => pool.query(text, values));
typeOf(await (await outbox.submit(pool, count.prepare())).result()).is<number>(true);
typeOf(await (await outbox.submit(pool, members)).result()).is<api.Results<string>>(true);
typeOf(await (await outbox.submitAll(pool, [count.prepare()]))[0].sent()).is<
  api.TaskHandle<number>
>(true);
const embed = task("embed", { batch: 50, batchWaitMs: 2000 }, async (texts: string[]) =>
  texts.map((text) => (text ? [text.length] : new RangeError("empty"))),
);
typeOf(await embed.submit("a").result()).is<number[]>(true);
typeOf(await embed(["a"])).is<(number[] | RangeError)[]>(true);
typeOf(await waitTasks("a", [embed.prepare("a")])).is<[number[]]>(true);
typeOf(
  await group([embed.prepare("a")])
    .submit()
    .result(),
).is<api.Results<number[]>>(true);
typeOf(await (await outbox.submit(pool, embed.prepare("a"))).result()).is<number[]>(true);
const store = task("store", { batch: 9 }, async (_: readonly { id: number }[]) => {});
typeOf(await store.invoke({ id: 1 })).is<null>(true);
const greet = task("greet", { batch: 9 }, (all: string[]) =>
  all.map((name) => ({ name, message: "" })),
);
typeOf(await greet.invoke("a")).is<{ name: string; message: string }>(true);
declare const sharedSettings: api.TaskSettings;
typeOf(await task("plain", sharedSettings, (ids: number[]) => ids).invoke([1])).is<number[]>(true);
typeOf(await task("untyped", JSON.parse("{}"), (id: number) => id).invoke(1)).is<number>(true);
const batchSettings = { batch: 9, retries: 1 };
typeOf(await task("named", batchSettings, (ids: number[]) => ids).invoke(1)).is<number>(true);
await serve([embed, store]);
typeOf(current().emit({ token: "a" })).is<void>(true);
const output = new StreamOutput<string>();
for await (const event of count.submit().stream<string>({ children: true })) {
  output.apply(event);
  if (event.kind === "item") typeOf(event.value).is<string>(true);
  if (event.kind === "restart") typeOf(event.keepSteps).is<readonly string[]>(true);
  // @ts-expect-error: only an item has a value
  event.value;
}
typeOf(output.values()).is<string[]>(true);
for await (const event of (await outbox.submit(pool, count.prepare())).stream()) {
  typeOf(event).is<api.StreamEvent>(true);
}
typeOf(await (await count.submit()).streamUrl({ ttlMs: 60_000 })).is<string>(true);
const tokens = new Limit("tokens", { rate: "9000/m" });
const priced = task("priced", { limit: [stripe, tokens, "other"], aliases: ["old"] }, () => 1);
priced.options({ cost: 18, unique: "a", supersede: 2n ** 60n }).options({ cost: { tokens: 18 } });
notify.onFailure((error, id, text) => {
  typeOf([error.superseded, id, text] as const).is<readonly [boolean, number, string | undefined]>(
    true,
  );
});
embed.onCancel({ retries: 5 }, (_, text) => typeOf(text).is<string>(true));
declare const isoDate: api.Schema<string, Date>;
declare const language: api.Schema<string | undefined, string>;
const remind = task("remind", { args: [isoDate, language], retries: 1 }, (at, text) => {
  typeOf([at, text] as const).is<readonly [Date, string]>(true);
  return at.getTime();
});
typeOf(await remind.invoke("2030-01-01")).is<number>(true);
typeOf(await remind.invoke("2030-01-01", "en")).is<number>(true);
typeOf(remind(new Date(), "en")).is<number>(true);
remind.onCancel((_, at) => typeOf(at).is<Date>(true));
const years = task("years", { batch: 9, args: [isoDate] }, (all) => all.map((at) => at.getDay()));
typeOf(await years.invoke("2030-01-01")).is<number>(true);
await serve([remind, years]);
for await (const found of listTasks({ function: remind, state: "suspended" })) {
  typeOf(found).is<api.schemas.Task>(true);
}
await deleteTasks({ key: "acme" }, { cancel: true, waitMs: 1000 });
await testing.eager(({ advance }) => advance(1000));
typeOf(await (await testing.worker("tasks.mjs")).run("task", "list")).is<string>(true);

// @ts-expect-error: a submit takes the schema's input
remind.submit(new Date());
// @ts-expect-error: the first argument is required
remind.submit();
// @ts-expect-error: the function gets the schema's output
task("text", { args: [isoDate] }, (at: string) => at);
// @ts-expect-error: a hook gets the job's arguments
notify.onCancel((_, id: string) => id);
// @ts-expect-error: a hook is no batch
notify.onCancel({ batch: 9 }, () => {});
// @ts-expect-error: a remote function has no hooks here
remote("other").onFailure(() => {});
// @ts-expect-error: a submit takes one item
embed.submit(["a"]);
// @ts-expect-error: a direct call takes the array
embed("a");
// @ts-expect-error: the function takes one item
task("single", { batch: 9 }, (text: string) => [text]);
// @ts-expect-error: the function returns one result
task("total", { batch: 9 }, (texts: string[]) => texts.length);
// @ts-expect-error: batchWaitMs needs batch
task("waiting", { batchWaitMs: 9 }, (texts: string[]) => texts);
// @ts-expect-error: a group has no stream
members.submit().stream();
// @ts-expect-error: the transaction is missing
outbox.submit(count.prepare());
// @ts-expect-error: a remote function cannot run here
serve([remote("other")]);
// @ts-expect-error: a plain function is not a task
serve({ plain: () => {} });
// @ts-expect-error: wrong argument of the step
step("a", notify, "7");
// @ts-expect-error: wrong argument
notify.submit("7");
// @ts-expect-error: missing argument
notify.prepare();
// @ts-expect-error: misspelled setting
task("a", { retry: 1 }, () => {});
// @ts-expect-error: wrong argument of the callback
members.callback(publish, "7");
// @ts-expect-error: missing argument of the callback
members.callback(publish);
// @ts-expect-error: a member can fail
members.callback(careless);
// @ts-expect-error: wrong body
new Queue<number>("numbers").post("1");
