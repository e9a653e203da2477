// A project's tokens, and what its access keys share with them. A new token's secret exists only
// in the dialog that shows it.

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
  useQuery,
  useSession,
  useState,
} from "../../kit.js";
import { useListing } from "../../lib/listing.js";

/** @typedef {{id: string, name: string, role?: string, allow?: string[], expires_at_ms?: number, created_at_ms?: number, last_used_at_ms?: number, unused_since_ms?: number, token?: string, secret?: string, account?: string}} Token */

/**
 * What differs between tokens and access keys.
 * @typedef {object} Kind
 * @property {string} noun
 * @property {string} label The noun at the start of a heading.
 * @property {string} createTitle
 * @property {string} resource The last segment of the API's path.
 * @property {string} field The list in the API's response.
 * @property {string} description
 * @property {string} command
 * @property {Record<string, string>} roleHints
 * @property {string} defaultRole
 * @property {string} placeholder Example permissions.
 * @property {string} actions Those that a permission can have.
 * @property {string} users Who loses access when one is revoked.
 * @property {(props: {token: Token, onClose: () => void}) => import("../../kit.js").Node} Created
 */

/** The API pages by id, so names are sorted only within a page. */
const PAGE_SIZE = 99;
const DAY_MS = 86_400_000;
const PERMISSIONS_SHOWN_MAX = 4;
const ACCESS = [
  { value: "scoped", label: "Scoped" },
  { value: "reader", label: "Reader" },
  { value: "member", label: "Member" },
  { value: "owner", label: "Owner" },
];
const SCOPED_HINT = "For an application: only the permissions listed below.";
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

/** @type {Kind} */
const TOKENS = {
  noun: "token",
  label: "Token",
  createTitle: "Create a token",
  resource: "tokens",
  field: "tokens",
  description: "Give people a role, and applications a scoped token.",
  command: "bessemer token create --role owner",
  roleHints: {
    reader: "Reads everything in the project, except the values of secrets.",
    member: "Also uses queues, runs any code with any secret, and sets secrets.",
    owner:
      "Also deletes queues and tasks, manages tokens and access keys, and reads the audit log.",
  },
  defaultRole: "reader",
  placeholder: "post:orders-*\ninvoke:resize",
  actions: "post, consume, invoke, signal, read, deploy, manage, work, reference, erase and limit",
  users: "Every client and console session",
  Created,
};

/** @param {{url: string, kind: Kind, onClose: () => void}} props */
function Create({ url, kind, onClose }) {
  const [access, setAccess] = useState(kind.defaultRole);
  const [lifetime, setLifetime] = useState("90");
  const [created, setCreated] = useState(/** @type {Token | undefined} */ (undefined));
  // Fixed, so that a repeated request is the same request.
  const [openedMs] = useState(Date.now());
  if (created) return h(kind.Created, { token: created, onClose });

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
    { title: kind.createTitle, submit: "Create", onSubmit, onClose },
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
      hint: kind.roleHints[access] ?? SCOPED_HINT,
    }),
    access === "scoped" &&
      h(Field, {
        name: "allow",
        label: "Permissions",
        type: "textarea",
        rows: 3,
        mono: true,
        placeholder: kind.placeholder,
        hint: `One ACTION:PATTERN on each line. The actions are ${kind.actions}.`,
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

/** @param {string} url @param {Kind} kind @param {Token} token @param {boolean} own */
function confirmRevoke(url, { noun, users }, { id, name }, own) {
  /** @param {string} key */
  async function onConfirm(key) {
    await api.delete(url + path`/${id}`, undefined, { key });
    toast(`Revoked ${noun} ${name || id}.`);
  }
  openDialog((onClose) =>
    h(
      Confirm,
      {
        title: `Revoke ${noun} ${name || id}?`,
        confirm: own ? "Revoke and sign out" : `Revoke ${noun}`,
        danger: true,
        onConfirm,
        onClose,
      },
      h("p", null, `${users} that uses it loses access at once. This cannot be undone.`),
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

const unknown = () =>
  h("span", { className: "muted", title: "An earlier release did not record it" }, "Unknown");

/** @param {Token} token */
const createdAt = ({ created_at_ms: ms }) => (ms === undefined ? unknown() : h(Time, { ms }));

/** Only a token that was observed from its creation on was never used. @param {Token} token */
function lastUsed({ created_at_ms, last_used_at_ms, unused_since_ms: ms }) {
  if (last_used_at_ms !== undefined) return h(Time, { ms: last_used_at_ms });
  if (ms === undefined) return unknown();
  if (created_at_ms !== undefined) return h("span", { className: "muted nowrap" }, "Never used");
  return h("span", { className: "muted" }, "Not since ", h(Time, { ms, absolute: true }));
}

/** @param {{project: string}} props */
export function Tokens({ project }) {
  return h(Credentials, { project, kind: TOKENS });
}

/** @param {{project: string, kind: Kind}} props */
export function Credentials({ project, kind }) {
  const { can, token_id: own } = useSession();
  const url = path`/v1/projects/${project}/${kind.resource}`;
  const { sort } = useQuery();
  const list = useListing(url, kind.field, { cursor: (token) => token.id, size: PAGE_SIZE });
  /** @type {Token[]} */
  const tokens = list.data?.rows ?? [];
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
      label: kind.label,
      sort: (token) => token.name,
      cell: (token) =>
        h(
          "div",
          null,
          name(token),
          h("div", { className: "project-note" }, h("code", null, token.id)),
        ),
    },
    { label: "Access", wide: true, cell: (token) => h(Access, { token }) },
    { label: "Created", cell: createdAt, sort: (token) => token.created_at_ms ?? 0 },
    { label: "Last used", cell: lastUsed, sort: (token) => token.last_used_at_ms ?? 0 },
    { label: "Expires", cell: expires, sort: (token) => token.expires_at_ms },
    {
      label: "Actions",
      actions: true,
      cell: (token) =>
        h(
          Button,
          {
            small: true,
            kind: "danger",
            onClick: () => confirmRevoke(url, kind, token, token.id === own),
          },
          "Revoke",
        ),
    },
  ];
  const create = () => openDialog((onClose) => h(Create, { url, kind, onClose }));
  const empty = h(Empty, { icon: "key", title: `No ${kind.noun}s`, command: kind.command });
  return h(
    Card,
    {
      title: `${kind.label}s`,
      description: kind.description,
      actions:
        can("owner") &&
        h(Button, { kind: "primary", icon: "plus", onClick: create }, `Create ${kind.noun}`),
      flush: true,
    },
    h(Panel, {
      of: list,
      needs: "owner",
      render: () =>
        h(Table, {
          label: `${kind.label}s`,
          ...list.data,
          rows: tokens.toSorted((a, b) => a.name.localeCompare(b.name)),
          rowKey: (token) => token.id,
          columns,
          empty,
        }),
    }),
    !sort && h(Pager, { next: list.data?.next }),
  );
}
