// A project's tokens. A new token's secret exists only in the dialog that shows it.

import {
  api,
  Badge,
  Button,
  Card,
  Confirm,
  CopyButton,
  Dialog,
  Empty,
  Field,
  FormDialog,
  h,
  Notice,
  openDialog,
  Pager,
  Panel,
  path,
  Table,
  Text,
  Time,
  toast,
  useGet,
  useQuery,
  useSession,
  useState,
} from "../../kit.js";

/** @typedef {{id: string, name: string, role?: string, allow?: string[], expires_at_ms?: number, token?: string}} Token */

/** The API pages by id, so names are sorted only within a page. */
const PAGE_SIZE = 99;
const DAY_MS = 86_400_000;
const PERMISSIONS_SHOWN_MAX = 4;
const ACCESS = [
  {
    value: "scoped",
    label: "Scoped",
    hint: "For an application: only the permissions listed below.",
  },
  {
    value: "reader",
    label: "Reader",
    hint: "Reads everything in the project, except the values of secrets.",
  },
  {
    value: "member",
    label: "Member",
    hint: "Also uses queues, runs any code with any secret, and sets secrets.",
  },
  {
    value: "owner",
    label: "Owner",
    hint: "Also deletes queues, manages tokens and reads the audit log.",
  },
];
const LIFETIMES = [
  ...[7, 30, 90, 365].map((days) => ({ value: String(days), label: `In ${days} days` })),
  { value: "custom", label: "At a set time" },
  { value: "never", label: "Never" },
];

/** @param {{token: Token, onClose: () => void}} props */
function Created({ token: { name, token = "" }, onClose }) {
  return h(
    Dialog,
    { title: `Created token ${name}`, onClose },
    h(
      Notice,
      { tone: "warn", title: "Copy it now" },
      "It is shown only once. The cluster keeps only its hash.",
    ),
    h(
      "div",
      { className: "project-copy" },
      h("code", null, token),
      h(CopyButton, { text: token, label: "Copy token" }),
    ),
  );
}

/** @param {{url: string, onClose: () => void}} props */
function CreateToken({ url, onClose }) {
  const [access, setAccess] = useState("reader");
  const [lifetime, setLifetime] = useState("90");
  const [created, setCreated] = useState(/** @type {Token | undefined} */ (undefined));
  // Fixed, so that a repeated request is the same request.
  const [openedMs] = useState(Date.now());
  if (created) return h(Created, { token: created, onClose });

  /** @param {Record<string, any>} values */
  function expiry(values) {
    if (lifetime === "never") return undefined;
    if (lifetime !== "custom") return openedMs + Number(lifetime) * DAY_MS;
    if (values.expires_at_ms <= Date.now()) throw new Error("The expiry must be in the future.");
    return values.expires_at_ms;
  }
  /** @param {Record<string, any>} values @param {string} key */
  async function onSubmit(values, key) {
    const allow = String(values.allow ?? "")
      .split("\n")
      .map((line) => line.trim())
      .filter(Boolean);
    if (access === "scoped" && allow.length === 0) throw new Error("List at least one permission.");
    const rights = access === "scoped" ? { allow } : { role: access };
    setCreated(
      await api.post(url, { name: values.name, expires_at_ms: expiry(values), ...rights }, { key }),
    );
    return false;
  }
  return h(
    FormDialog,
    { title: "Create a token", submit: "Create", onSubmit, onClose },
    h(Field, {
      name: "name",
      label: "Name",
      required: true,
      hint: "Who or what uses it. The audit log shows it.",
    }),
    h(Field, {
      name: "access",
      label: "Access",
      type: "select",
      options: ACCESS,
      defaultValue: access,
      onChange: setAccess,
      hint: ACCESS.find((one) => one.value === access)?.hint,
    }),
    access === "scoped" &&
      h(Field, {
        name: "allow",
        label: "Permissions",
        type: "textarea",
        rows: 3,
        mono: true,
        placeholder: "post:orders-*\ninvoke:resize",
        hint: "One ACTION:PATTERN on each line. The actions are post, consume, invoke, read, deploy and manage.",
      }),
    h(
      "div",
      { className: "field-row" },
      h(Field, {
        name: "lifetime",
        label: "Expires",
        type: "select",
        options: LIFETIMES,
        defaultValue: lifetime,
        onChange: setLifetime,
      }),
      lifetime === "custom" &&
        h(Field, { name: "expires_at_ms", label: "Local time", type: "datetime", required: true }),
    ),
  );
}

/** @param {string} url @param {Token} token @param {boolean} own */
function confirmRevoke(url, { id, name }, own) {
  /** @param {string} key */
  async function onConfirm(key) {
    await api.delete(url + path`/${id}`, undefined, { key });
    toast(`Revoked token ${name || id}.`);
  }
  openDialog((onClose) =>
    h(
      Confirm,
      {
        title: `Revoke token ${name || id}?`,
        confirm: own ? "Revoke and sign out" : "Revoke token",
        danger: true,
        onConfirm,
        onClose,
      },
      h(
        "p",
        null,
        "Every client and console session that uses it loses access at once. This cannot be undone.",
      ),
      own &&
        h(
          Notice,
          { tone: "warn", title: "You are signed in with this token" },
          "You will need another token to sign in again.",
        ),
    ),
  );
}

/** @param {{token: Token}} props */
function Access({ token: { role, allow = [] } }) {
  if (role)
    return h(
      Badge,
      { tone: role === "owner" ? "warn" : role === "member" ? "info" : "neutral" },
      ACCESS.find((one) => one.value === role)?.label ?? role,
    );
  const list = h(
    "div",
    { className: "project-permissions" },
    allow.map((value, key) => h(Text, { key, value, mono: true, max: 520 })),
  );
  return allow.length > PERMISSIONS_SHOWN_MAX
    ? h("details", null, h("summary", null, `${allow.length} permissions`), list)
    : list;
}

/** @param {Token} token */
function expires({ expires_at_ms: ms }) {
  if (ms === undefined) return h("span", { className: "muted" }, "Never");
  return ms <= Date.now()
    ? h(Badge, { tone: "bad" }, "Expired ", h(Time, { ms }))
    : h(Time, { ms });
}

/** @param {{project: string}} props */
export function Tokens({ project }) {
  const { can, token_id: own } = useSession();
  const url = path`/v1/projects/${project}/tokens`;
  const list = useGet(url, { previous: useQuery().previous, per_page: PAGE_SIZE + 1 });
  /** @type {Token[]} */
  const tokens = list.data?.tokens ?? [];
  /** @param {Token} token */
  const name = (token) =>
    h(
      "div",
      { className: "row" },
      token.name ? h(Text, { value: token.name }) : h("span", { className: "muted" }, "Unnamed"),
      token.id === own && h(Badge, { tone: "ok" }, "This session"),
    );
  /** @type {import("../../kit.js").Column[]} */
  const columns = [
    {
      label: "Token",
      cell: (token) =>
        h(
          "div",
          null,
          name(token),
          h("div", { className: "project-note" }, h("code", null, token.id)),
        ),
    },
    { label: "Access", wide: true, cell: (token) => h(Access, { token }) },

    { label: "Expires", cell: expires },
    {
      label: "Actions",
      actions: true,
      cell: (token) =>
        h(
          Button,
          {
            small: true,
            kind: "danger",
            onClick: () => confirmRevoke(url, token, token.id === own),
          },
          "Revoke",
        ),
    },
  ];
  const create = () => openDialog((onClose) => h(CreateToken, { url, onClose }));
  const empty = h(Empty, {
    icon: "key",
    title: "No tokens",
    command: "bessemer token create --role owner",
  });
  return h(
    Card,
    {
      title: "Tokens",
      description: "Give people a role, and applications a scoped token.",
      actions:
        can("owner") &&
        h(Button, { kind: "primary", icon: "plus", onClick: create }, "Create token"),
      flush: true,
    },
    h(Panel, {
      of: list,
      needs: "owner",
      render: () =>
        h(Table, {
          label: "Tokens",
          rows: tokens.slice(0, PAGE_SIZE).sort((a, b) => a.name.localeCompare(b.name)),
          rowKey: (token) => token.id,
          columns,
          empty,
        }),
    }),
    h(Pager, { next: tokens.length > PAGE_SIZE && tokens[PAGE_SIZE - 1].id }),
  );
}
