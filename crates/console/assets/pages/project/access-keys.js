// A project's access keys for SQS clients. A new secret exists only in the dialog that shows it.

import { CopyButton, Dialog, h, KeyValues, NODE_URL, Notice } from "../../kit.js";
import { Credentials } from "./tokens.js";

/** @param {string} text @param {string} label */
function copyable(text, label) {
  return h(
    "div",
    { className: "project-copy" },
    h("code", null, text),
    h(CopyButton, { text, label }),
  );
}

/** @param {{token: import("./tokens.js").Token, onClose: () => void}} props */
function Created({ token: { id, name, secret = "", account = "" }, onClose }) {
  return h(
    Dialog,
    { title: `Created access key ${name}`, wide: true, onClose },
    h(
      Notice,
      { tone: "warn", title: "Copy the secret now" },
      "It is shown only once. The cluster keeps it encrypted.",
    ),
    h(KeyValues, {
      items: [
        ["Access key id", copyable(id, "Copy access key id")],
        ["Secret access key", copyable(secret, "Copy secret access key")],
        // A signature covers the path, so a proxy that removes a prefix breaks it.
        [
          "Endpoint",
          NODE_URL === location.origin
            ? copyable(NODE_URL, "Copy endpoint")
            : "The cluster's own URL. SQS does not work under this console's path prefix.",
        ],
        ["Account number", copyable(account, "Copy account number")],
      ],
    }),
  );
}

/** @type {import("./tokens.js").Kind} */
const ACCESS_KEYS = {
  noun: "access key",
  label: "Access key",
  createTitle: "Create an access key",
  resource: "access-keys",
  field: "access_keys",
  description: "SQS clients sign their requests with an access key. It works for no other API.",
  command: "bessemer access-key create",
  roleHints: {
    reader: "Lists queues and reads their attributes.",
    member: "Also creates queues, and sends and receives messages.",
    owner: "Also deletes queues.",
  },
  defaultRole: "member",
  placeholder: "post:orders-*\nconsume:orders-*",
  actions: "post, consume, read and manage",
  users: "Every client",
  Created,
};

/** @param {{project: string}} props */
export function AccessKeys({ project }) {
  return h(Credentials, { project, kind: ACCESS_KEYS });
}
