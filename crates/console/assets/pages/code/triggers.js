// The HTTP requests that start a code package: its webhook and its routes.

import {
  api,
  Badge,
  Button,
  Card,
  Command,
  CopyButton,
  Dialog,
  Empty,
  Field,
  FormDialog,
  formatRate,
  h,
  NODE_URL,
  Notice,
  openDialog,
  Panel,
  path,
  queryString,
  Table,
  Text,
  useGet,
  useSession,
} from "../../kit.js";
import { INHERITED } from "../tasks/common.js";

/**
 * @typedef {import("./settings.js").CodeProps} Props
 * @typedef {{method: string, path: string, code?: string, auth: string, pool?: string,
 *   rate_per_s?: number, event_format?: string, url_path: string}} Route
 */

const TOKEN_NAME_BYTES_MAX = 255;

/** @param {string} project @param {string} name @param {Record<string, string>} query */
function webhookUrl(project, name, query) {
  // Unlike `path`, for the public API: a client would resolve the names `.` and `..`.
  const code = encodeURIComponent(name).replace(/^\.\.?$/, (dots) => "%2E".repeat(dots.length));
  return `${NODE_URL}/v1/projects/${encodeURIComponent(project)}/codes/${code}/webhook${queryString(query)}`;
}

/** The permission for exactly this name, whatever characters it has. @param {string} name */
const invoke = (name) => `invoke:${name.replace(/[\\*]/g, "\\$&")}`;

/** As `bessemer code webhook` names its tokens. @param {string} code */
function tokenName(code) {
  const name = `webhook ${code}`;
  const { read } = new TextEncoder().encodeInto(name, new Uint8Array(TOKEN_NAME_BYTES_MAX));
  return name.slice(0, read);
}

/** @param {{url: string, copy?: boolean}} props */
function Url({ url, copy }) {
  return h(
    "div",
    { className: "code-url" },
    h(Badge, null, "POST"),
    h("code", null, url),
    copy && h(CopyButton, { text: url, label: "Copy URL" }),
  );
}

/** @param {{url: string, onClose: () => void}} props */
function CreatedDialog({ url, onClose }) {
  const isLocal = /^(localhost$|127\.|\[::1\]$)/.test(location.hostname);
  return h(
    Dialog,
    {
      title: "Webhook URL",
      description: "Copy it now. It is not shown again.",
      wide: true,
      onClose,
    },
    h(Url, { url, copy: true }),
    h("p", null, "To try it:"),
    h(Command, { command: ["curl", "-d", "hello", url] }),
    location.protocol !== "https:" &&
      !isLocal &&
      h(Notice, { tone: "warn" }, "The URL is not https, so its token travels in clear text."),
  );
}

/** @param {Props & {onClose: () => void}} props */
function WebhookDialog({ project, code: { name }, onClose }) {
  /** @param {Record<string, any>} values @param {string} key */
  async function onSubmit({ pool, expires_at_ms }, key) {
    if (expires_at_ms <= Date.now()) throw new Error("The expiry must be in the future.");
    const allow = [name, ...(pool && pool !== "default" ? [`pool:${pool}`] : [])].map(invoke);
    const body = { name: tokenName(name), allow, expires_at_ms };
    const { token } = await api.post(path`/v1/projects/${project}/tokens`, body, { key });
    const url = webhookUrl(project, name, { pool, token });
    openDialog((close) => h(CreatedDialog, { url, onClose: close }));
  }
  return h(
    FormDialog,
    {
      title: "Create a webhook URL",
      description:
        "It gets a token that can only start this function. Revoke it on the Project page.",
      submit: "Create URL",
      onClose,
      onSubmit,
    },
    h(Field, { name: "pool", label: "Pool", placeholder: INHERITED }),
    h(Field, { name: "expires_at_ms", label: "Expires", type: "datetime", hint: "Empty: never." }),
  );
}

/** @param {Props} props */
function Routes({ project, code: { name } }) {
  const list = useGet(path`/v1/projects/${project}/routes`);
  /** @param {Route} route */
  const url = ({ url_path }) => h(Text, { value: NODE_URL + url_path, mono: true });
  const command = ["bessemer", "route", "add", "POST", "/hooks/example", { code: name }];
  /** @param {{routes: Route[]}} data */
  const render = ({ routes }) =>
    h(Table, {
      label: "Routes",
      rows: routes.filter((route) => route.code === name),
      rowKey: (route) => `${route.method} ${route.path}`,
      empty: h(Empty, { icon: "link", title: "No route runs this function", command }),
      columns: [
        { label: "Route", cell: (route) => `${route.method} ${route.path}` },
        { label: "URL", wide: true, cell: url },
        { label: "Authentication", cell: (route) => h(Badge, null, route.auth) },
        { label: "Event format", cell: (route) => route.event_format ?? "Default" },
        { label: "Pool", cell: (route) => route.pool || INHERITED },
        {
          label: "Rate limit",
          numeric: true,
          cell: (route) => (route.rate_per_s === 0 ? "None" : formatRate(route.rate_per_s)),
        },
      ],
    });
  const description =
    "A route verifies the sender's signature, and responds with the task's result.";
  return h(Card, { title: "Routes", description, flush: true }, h(Panel, { of: list, render }));
}

/** @param {Props} props */
export function Triggers({ project, code }) {
  const owner = useSession().can("owner");
  const onClick = () => openDialog((onClose) => h(WebhookDialog, { project, code, onClose }));
  return h(
    "div",
    { className: "stack" },
    h(
      Card,
      {
        title: "Webhook",
        description: "Each request starts a task, with the request's body as its payload.",
        actions: owner && h(Button, { icon: "link", onClick }, "Create webhook URL"),
      },
      h(Url, { url: webhookUrl(project, code.name, { token: "TOKEN" }) }),
      h(
        "p",
        { className: "muted small" },
        owner
          ? "Create a URL for each sender, so that you can revoke them separately."
          : "Creating a URL with its own token needs the owner role.",
      ),
    ),
    h(Routes, { project, code }),
  );
}
