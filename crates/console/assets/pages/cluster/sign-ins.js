// The people who are signed in through the identity provider.

import {
  api,
  Button,
  Card,
  Confirm,
  Empty,
  h,
  openDialog,
  Panel,
  plural,
  Table,
  Text,
  Time,
  toast,
  useGet,
} from "../../kit.js";

/** @typedef {{id: string, subject: string, name: string, created_at_ms: number, expires_at_ms: number}} SignIn */

/** @param {SignIn} signIn */
function end({ subject, name }) {
  async function onConfirm() {
    const { ended } = await api.post("/v1/cluster/sign-ins/end", { subject });
    toast(`Ended ${plural(ended, "sign-in")}.`);
  }
  openDialog((onClose) =>
    h(
      Confirm,
      {
        title: "Sign this person out?",
        confirm: "End all sign-ins",
        danger: true,
        onConfirm,
        onClose,
      },
      h(
        "p",
        null,
        h(Text, { value: name }),
        " is signed out in every browser, but can sign in again unless the identity provider prevents it. Tokens that they created stay valid.",
      ),
    ),
  );
}

/** @type {{label: string, actions?: boolean, cell: (row: SignIn) => import("../../kit.js").Node}[]} */
const COLUMNS = [
  { label: "Person", cell: (row) => h(Text, { value: row.name }) },
  { label: "Subject", cell: (row) => h(Text, { value: row.subject, mono: true }) },
  { label: "Signed in", cell: (row) => h(Time, { ms: row.created_at_ms }) },
  { label: "Expires", cell: (row) => h(Time, { ms: row.expires_at_ms }) },
  {
    label: "Actions",
    actions: true,
    cell: (row) => h(Button, { small: true, onClick: () => end(row) }, "End sign-ins"),
  },
];

export function SignIns() {
  const list = useGet("/v1/cluster/sign-ins");
  const empty = h(
    Empty,
    { icon: "lock", title: "Nobody is signed in with single sign-on" },
    "The setting oidc_issuer turns it on. Sign-ins with a token are not listed.",
  );
  /** @param {{sign_ins: SignIn[]}} data */
  const render = (data) =>
    h(Table, {
      label: "Sign-ins",
      rows: data.sign_ins,
      rowKey: (row) => row.id,
      columns: COLUMNS,
      empty,
    });
  return h(Card, { flush: true }, h(Panel, { of: list, render }));
}
