// The subscribers of a push queue, with their backlog and last error.

import {
  api,
  Badge,
  Button,
  Card,
  Confirm,
  Empty,
  Field,
  FormDialog,
  Fragment,
  h,
  Notice,
  openDialog,
  Panel,
  path,
  plural,
  Table,
  Text,
  Time,
  toast,
  useGet,
  useSession,
} from "../../kit.js";
import { Prose } from "../../ui/prose.js";
import { URL_HINT } from "./configure.js";
import { Count, queuePath } from "./model.js";

/**
 * @typedef {import("./model.js").Attempt} Attempt
 * @typedef {import("./model.js").Subscriber & {waiting: number, in_flight: number, delivered: number,
 *   failures: number, throttled: boolean, paused_until_ms?: number, last_failure?: Attempt}} State
 */

/** @param {{attempt?: Attempt}} props */
export function AttemptResult({ attempt }) {
  if (!attempt) return h("span", { className: "muted" }, "None");
  const { status_code: status, detail, at_ms: ms } = attempt;
  const succeeded = status >= 200 && status < 300;
  return h(
    "div",
    null,
    h(
      "div",
      { className: "row" },
      (status > 0 || detail) &&
        h(Badge, { tone: succeeded ? "ok" : "bad" }, status ? `HTTP ${status}` : "No response"),
      h("span", { className: "muted small" }, h(Time, { ms })),
    ),
    detail && h("div", { className: "queues-note" }, h(Text, { value: detail, max: 300 })),
  );
}

/** Reads lines of `Name: value`. @param {string} text */
function parseHeaders(text) {
  const lines = text.split("\n").filter((line) => line.trim());
  return Object.fromEntries(
    lines.map((line, index) => {
      const colon = line.indexOf(":");
      if (colon < 1) throw new Error(`Header ${index + 1} must have the form Name: value.`);
      return [line.slice(0, colon).trim(), line.slice(colon + 1).trim()];
    }),
  );
}

/** @param {{url: string, existing?: State, onClose: () => void}} props */
function EditSubscriber({ url, existing, onClose }) {
  /** @param {Record<string, any>} values @param {string} key */
  async function onSubmit(values, key) {
    const name = existing?.name ?? values.name;
    // The same request would replace a subscriber of this name.
    if (
      !existing &&
      (await api.get(url)).subscribers.some((/** @type {State} */ one) => one.name === name)
    ) {
      throw new Error(`Subscriber ${name} already exists.`);
    }
    const subscriber = {
      name,
      url: values.url.trim(),
      headers: parseHeaders(values.headers),
      concurrency: values.concurrency,
      rate_per_s: values.rate_per_s,
      signing_secret: values.signing_secret || undefined,
      delivered_on_202: Boolean(values.delivered_on_202),
      webhook_id: values.unique_webhook_id ? "unique" : undefined,
      // The request replaces the whole subscriber. Only a function's tasks have options.
      task: /^\s*ironworker:/i.test(values.url) ? existing?.task : undefined,
    };
    await api.post(url, { subscribers: [subscriber] }, { key });
    toast(`${existing ? "Saved" : "Added"} subscriber ${name}.`);
  }
  const headers = Object.entries(existing?.headers ?? {}).map((header) => header.join(": "));
  return h(
    FormDialog,
    {
      title: existing ? `Subscriber ${existing.name}` : "Add a subscriber",
      description: existing
        ? "It keeps its waiting deliveries."
        : "It gets the messages whose delivery has not started.",
      submit: existing ? "Save" : "Add",
      onSubmit,
      onClose,
    },
    !existing && h(Field, { name: "name", label: "Name", required: true }),
    h(Field, {
      name: "url",
      label: "URL",
      required: true,
      mono: true,
      defaultValue: existing?.url,
      hint: existing?.task
        ? `${URL_HINT} Its tasks keep their options as long as it names a function.`
        : URL_HINT,
    }),
    h(Field, {
      name: "headers",
      label: "Headers",
      type: "textarea",
      rows: 2,
      mono: true,
      defaultValue: headers.join("\n"),
      hint: "One Name: value on each line.",
    }),
    h(
      "div",
      { className: "field-row" },
      h(Field, {
        name: "concurrency",
        label: "Concurrent requests",
        type: "number",
        min: 1,
        max: 1000,
        placeholder: "32",
        defaultValue: existing?.concurrency,
        hint: "It does not limit running tasks.",
      }),
      h(Field, {
        name: "rate_per_s",
        label: "Attempts per second",
        type: "number",
        min: 0,
        placeholder: "No limit",
        defaultValue: existing?.rate_per_s || undefined,
      }),
    ),
    h(Field, {
      name: "signing_secret",
      label: "Signing secret",
      mono: true,
      placeholder: "None",
      defaultValue: existing?.signing_secret,
      hint: "The name of the project's secret that signs each request.",
    }),
    h(Field, {
      name: "delivered_on_202",
      label: "Count a 202 response as delivered",
      type: "checkbox",
      defaultValue: existing ? existing.delivered_on_202 : true,
    }),
    existing?.webhook_id === "message_id" &&
      h(Field, {
        name: "unique_webhook_id",
        label: "Send a webhook-id that is unique across clusters",
        type: "checkbox",
      }),
  );
}

/** @param {string} url @param {State} subscriber @param {string} type */
function confirmRemove(url, { name, waiting }, type) {
  /** @param {string} key */
  async function onConfirm(key) {
    await api.delete(url + path`/${name}`, undefined, { key });
    toast(`Removed subscriber ${name}.`);
  }
  const backlog = plural(waiting, "waiting delivery", "waiting deliveries");
  openDialog((onClose) =>
    h(
      Confirm,
      {
        title: `Remove subscriber ${name}?`,
        confirm: "Remove subscriber",
        danger: true,
        onConfirm,
        onClose,
      },
      type === "unicast"
        ? "Its messages go to the other subscribers."
        : `It gets no more messages. This drops ${backlog}.`,
    ),
  );
}

/** @param {{subscriber: State}} props */
function Name({ subscriber: { name, url, throttled, paused_until_ms: until = 0 } }) {
  return h(
    "div",
    null,
    h(
      "div",
      { className: "row" },
      h(Text, { value: name }),
      throttled && h(Badge, { tone: "bad", title: "After 50 failures in a row" }, "Throttled"),
      !throttled &&
        until > Date.now() + 1000 &&
        h(Badge, { tone: "warn" }, "Resumes ", h(Time, { ms: until })),
    ),
    // A URL may hold a password or another project's token.
    h(
      "div",
      { className: "queues-note" },
      h(Text, { value: url.replace(/^([^/]*\/\/[^/:]*:)[^/]*@/, "$1***@"), mono: true, max: 120 }),
    ),
  );
}

/** @param {import("./model.js").QueueProps} props */
export function Subscribers({ project, queue }) {
  const url = `${queuePath(project, queue.name)}/subscribers`;
  const list = useGet(queue.push ? url : null);
  const manages = useSession().can("member", "manage", queue.name);
  if (!queue.push) {
    const command =
      "bessemer queue create events --subscriber billing=https://billing.example/hook";
    return h(
      Card,
      null,
      h(
        Empty,
        { icon: "send", title: "A pull queue has no subscribers", command },
        "The type of a queue is fixed, so create a push queue.",
      ),
    );
  }
  /** @param {State} [existing] */
  const edit = (existing) => openDialog((onClose) => h(EditSubscriber, { url, existing, onClose }));
  /** @param {State} subscriber */
  const actions = (subscriber) =>
    h(
      "div",
      { className: "row" },
      h(Button, {
        kind: "ghost",
        small: true,
        icon: "edit",
        label: `Edit ${subscriber.name}`,
        onClick: () => edit(subscriber),
      }),
      // The last subscriber cannot be removed.
      list.data.subscribers.length > 1 &&
        h(Button, {
          kind: "ghost",
          small: true,
          icon: "trash",
          label: `Remove ${subscriber.name}`,
          onClick: () => confirmRemove(url, subscriber, queue.type),
        }),
    );
  /** @type {(import("../../kit.js").Column | false)[]} */
  const columns = [
    { label: "Subscriber", wide: true, cell: (subscriber) => h(Name, { subscriber }) },
    { label: "Waiting", numeric: true, cell: (one) => h(Count, { value: one.waiting }) },
    { label: "In flight", numeric: true, cell: (one) => h(Count, { value: one.in_flight }) },
    { label: "Delivered", numeric: true, cell: (one) => h(Count, { value: one.delivered }) },
    { label: "Failures", numeric: true, cell: (one) => h(Count, { value: one.failures }) },
    {
      label: "Last error",
      wide: true,
      cell: (one) => h(AttemptResult, { attempt: one.last_failure }),
    },
    manages && { label: "Actions", actions: true, cell: actions },
  ];
  return h(
    Fragment,
    null,
    list.data?.hint &&
      h(
        Notice,
        { tone: "warn", title: "Deliveries cannot start" },
        h(Prose, { text: list.data.hint }),
      ),
    h(
      Card,
      {
        title: "Subscribers",
        description: `Each message is pushed to ${queue.type === "unicast" ? "one" : "all"} of them.`,
        actions:
          manages &&
          h(Button, { small: true, icon: "plus", onClick: () => edit() }, "Add subscriber"),
        flush: true,
      },
      h(Panel, {
        of: list,
        render: ({ subscribers }) =>
          h(Table, { label: "Subscribers", rows: subscribers, rowKey: (one) => one.name, columns }),
      }),
    ),
  );
}
