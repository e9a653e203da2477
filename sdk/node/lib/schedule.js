// Named schedules that a program creates, changes and deletes.
// The cluster forgets a schedule a week after its last run. So that `set` does not start it again,
// a reference keeps the fingerprint of the definition that `set` last applied. A second one lists
// the definitions that imports have applied, so that an earlier release does not restore its own.

const { createHash } = require("node:crypto");
const { isDate } = require("node:util").types;
const { CLIENT, send } = require("./client.js");
const { BessemerError, Rejected, isRejected } = require("./errors.js");
const { TaskHandle } = require("./handles.js");
const { stringify } = require("./json.js");
const operations = require("./operations.js");
const { COUNT, DURATION, NAME, check, expect, oneOf } = require("./options.js");
const { checkWayIn, collect } = require("./calls.js");
const releases = require("./releases.js");

/** @import * as api from "./api.js" */
/** @typedef {Parameters<typeof operations.createSchedules>[0]["schedules"][0]} Body */

/** @type {import("./options.js").Kind} */
const TIME = ["a valid Date", (value) => isDate(value) && value.getTime() >= 0];
const TIMING = {
  everyMs: DURATION,
  cron: NAME,
  timeZone: NAME,
  startAt: TIME,
  endAt: TIME,
  runsMax: COUNT,
  overlap: oneOf(["allow", "skip", "replace", "queue"]),
  catchUp: oneOf(["one", "never", "all"]),
};

const REFERENCE = "bessemer.schedule.";
const EARLIER = "/imports";
const EARLIER_MAX = 16;
/** This is the cluster's maximum. */
const REMEMBERED_MS = 366 * 86_400_000;
/** This outlasts the cluster's memory of an ended schedule. */
const DELETED_MS = 8 * 86_400_000;
const PAGE_SCHEDULES_MAX = 100;
/** How often a day one definition can be erased and set again. */
const ERASURES_MAX = 100;
/** @type {Record<string, unknown>} */
const DEFAULTS = { time_zone: "UTC", overlap: "allow", catch_up: "one", delay_ms: 0 };
const FALLBACKS = { pool: "default", timeout_ms: 3_600_000 };

/** The order of the keys does not matter. @param {object} value */
function digest(value) {
  const entries = Object.entries(value).sort(([one], [other]) => (one < other ? -1 : 1));
  return createHash("sha256").update(stringify(entries)).digest("hex").slice(0, 32);
}

/**
 * The fields of a request or a response that define the schedule, without default values.
 * @param {Record<string, any>} schedule
 */
function definition(schedule) {
  const { task, every_ms, cron, time_zone, end_at_ms, runs_max, overlap, catch_up } = schedule;
  const start = schedule.requested_start_at_ms ?? schedule.start_at_ms;
  const timing = { start, every_ms, cron, time_zone, end_at_ms, runs_max, overlap, catch_up };
  // The cluster lists the costs in any order.
  const limit_costs = task.limit_costs && digest(task.limit_costs);
  // The client adds `accept_unknown` by itself while the function is not registered.
  const fields = Object.entries({
    ...task,
    accept_unknown: undefined,
    limit_costs,
    ...timing,
  }).filter(([name, value]) => ![undefined, "", DEFAULTS[name]].includes(value));
  return Object.fromEntries(fields);
}

/**
 * The cluster shows an omitted field as its fallback, so both of them count as the same.
 * @type {(found: object, body: object) => boolean}
 */
function matches(found, body) {
  const stored = definition(found);
  // An update without a start keeps the stored one.
  const implied = { ...FALLBACKS, start: stored.start };
  return digest({ ...implied, ...stored }) === digest({ ...implied, ...definition(body) });
}

/** @param {api.schemas.Schedule | null} found */
const isLive = (found) => found?.state === "active" || found?.state === "paused";

/** @param {{ id: string } | null} [found] */
const deletionMark = (found) => `deleted ${found?.id ?? ""}`;

/** The token or the cluster may not allow references. @type {(error: unknown) => undefined} */
const ignoreRejected = (error) => {
  if (!(error instanceof Rejected)) throw error;
};

/** @type {(code: string) => (error: unknown) => null} */
const nullIf = (code) => (error) => {
  if (!isRejected(error, code)) throw error;
  return null;
};

class Schedule {
  #client;

  /** @param {string} name @param {{ client?: api.Client }} options */
  constructor(name, options = {}) {
    this.name = expect("A schedule's name", name, NAME);
    this.#client = check("Schedule", options, { client: CLIENT }).client;
  }

  /** @param {api.Call} call @param {api.Timing} given */
  async set(call, given) {
    const timing = check("a schedule", given, TIMING);
    if (
      collect("a schedule", [call], this.#client).client !== this.#client ||
      call.options.member
    ) {
      throw new TypeError("A scheduled call cannot have the option member or client.");
    }
    if ((timing.everyMs ?? timing.cron ?? timing.startAt) === undefined) {
      throw new TypeError("A schedule needs everyMs, cron or startAt.");
    }
    checkWayIn(timing.everyMs || timing.cron ? "Schedule" : "OneTimeSchedule", [call]);
    const body = {
      name: this.name,
      // A schedule outlives releases, and its unfit tasks must not pile up.
      task: { ...call.task, checked_arguments: undefined },
      every_ms: timing.everyMs,
      cron: timing.cron,
      time_zone: timing.timeZone,
      start_at_ms: timing.startAt?.getTime(),
      end_at_ms: timing.endAt?.getTime(),
      runs_max: timing.runsMax,
      overlap: timing.overlap,
      catch_up: timing.catchUp,
    };
    await this.#replace(digest(definition(body)), () => this.#define(body));
  }

  async status() {
    const found = await this.#read();
    return found?.state === "cancelled" ? null : found;
  }

  async pause() {
    await send(this.#client, operations.pauseSchedule(this.name));
  }

  async resume() {
    await send(this.#client, operations.resumeSchedule(this.name));
  }

  async run() {
    const { id } = await send(this.#client, operations.runSchedule(this.name));
    return new TaskHandle(id, { client: this.#client });
  }

  async delete() {
    const request = operations.cancelSchedule(this.name);
    await this.#replace("deleted", async () => {
      await send(this.#client, request).catch(nullIf("ScheduleMissing"));
      // A schedule that has ended cannot be cancelled, but the next `set` must create it again.
      await this.#remember(deletionMark(await this.#read().catch(ignoreRejected)), DELETED_MS);
    });
  }

  /**
   * Applies the change, unless an import would restore a definition that has been replaced.
   * @param {string} fingerprint @param {() => Promise<unknown>} change
   */
  async #replace(fingerprint, change) {
    if (!releases.isImporting()) {
      releases.changes.delete(this.name);
      return change();
    }
    const imported = async () => (await this.#recall(EARLIER))?.split(" ") ?? [];
    const apply = async () => {
      await change();
      const others = (await imported()).filter((one) => one !== fingerprint).slice(-EARLIER_MAX);
      await this.#remember([...others, fingerprint].join(" "), REMEMBERED_MS, EARLIER);
    };
    const isSkipped = (await imported()).slice(0, -1).includes(fingerprint);
    releases.remember(this.name, apply, isSkipped);
    if (!isSkipped) await apply();
  }

  async #recall(suffix = "") {
    const request = operations.getReference(REFERENCE + this.name + suffix);
    return (await send(this.#client, request).catch(ignoreRejected))?.value;
  }

  #read() {
    return send(this.#client, operations.getSchedule(this.name)).catch(nullIf("ScheduleMissing"));
  }

  /** @param {string} value @param {number} ttl_ms */
  async #remember(value, ttl_ms, suffix = "") {
    const request = operations.putReference(REFERENCE + this.name + suffix, { value, ttl_ms });
    await send(this.#client, request).catch(ignoreRejected);
  }

  /** @param {Body} body */
  async #define(body) {
    const found = await this.#read();
    const remembered = await this.#recall();
    const fingerprint = digest(definition(body));
    const isSame = found !== null && matches(found, body);
    const canEnd = Boolean(body.runs_max || body.end_at_ms || !(body.every_ms || body.cron));
    const hasFinished =
      (canEnd && remembered === fingerprint) || (isSame && remembered !== deletionMark(found));
    const update = () => send(this.#client, operations.updateSchedule(this.name, body));
    if (isLive(found)) {
      if (!isSame) await update();
      // An unchanged schedule may have its last run before the update arrives.
      else if (remembered !== fingerprint) await update().catch(nullIf("TimetableInvalid"));
    } else if (found?.state === "cancelled" || !hasFinished) {
      if (!(await this.#create(body, found?.id))) await update();
    }
    if (canEnd || remembered !== fingerprint) await this.#remember(fingerprint, REMEMBERED_MS);
  }

  /**
   * Resolves to false if another schedule has the name.
   * @param {Body} body @param {string} [previous] The id of the last schedule with this name.
   */
  async #create(body, previous) {
    const request = operations.createSchedules({ schedules: [body] });
    for (let erasures = 0; erasures <= ERASURES_MAX; erasures += 1) {
      // Processes that start together share the key. The name alone would not stop a second
      // schedule, because the first one may end at once.
      const options = { idempotencyKey: `schedule-${digest([previous, body])}` };
      const created = await send(this.#client, request, options).catch(nullIf("ScheduleNameTaken"));
      if (!created || (await this.#read())) return Boolean(created);
      // The key has returned a schedule that was erased since.
      [previous] = created.ids;
    }
    throw new BessemerError(
      `The schedule ${this.name} was erased over ${ERASURES_MAX} times in a day. Use another name.`,
    );
  }

  /**
   * Deletes a schedule with its payload. Resolves to false if it was gone already.
   * @param {api.schemas.Schedule} found @param {api.Client} [client]
   */
  static async erase(found, client) {
    // Otherwise the next `set` would take it for one that has had its last run.
    if (found.name && isLive(found)) {
      const schedule = new Schedule(found.name, { client });
      if (await schedule.#recall()) await schedule.#remember(deletionMark(), DELETED_MS);
    }
    const request = operations.deleteSchedule(found.id);
    return Boolean(await send(client, request).catch(nullIf("ScheduleMissing")));
  }
}

/** Includes cancelled ones. @param {string} [key] @param {api.Client} [client] */
async function* allSchedules(key, client) {
  /** @type {api.schemas.ListSchedulesQuery} */
  const query = { key, per_page: PAGE_SCHEDULES_MAX };
  do {
    const page = await send(client, operations.listSchedules(query));
    yield* page.schedules;
    query.previous = page.next;
  } while (query.previous);
}

/** @type {typeof api.listSchedules} */
async function* listSchedules(filter = {}, options = {}) {
  const { client } = check("listSchedules", options, { client: CLIENT });
  const { key } = check("listSchedules", filter, { key: NAME });
  // Ignoring an undefined key would list the schedules of every customer.
  if ("key" in filter) expect("Option key of listSchedules", key, NAME);
  for await (const one of allSchedules(key, client)) if (one.state !== "cancelled") yield one;
}

module.exports = { Schedule, allSchedules, isLive, listSchedules };
