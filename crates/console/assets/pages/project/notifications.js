// Where a project's attention items, or the cluster's problems, are sent. No API returns the URLs.

import {
  act,
  api,
  Badge,
  Button,
  Card,
  Confirm,
  Empty,
  errorMessage,
  Field,
  FormDialog,
  h,
  openDialog,
  Panel,
  path,
  plural,
  refresh,
  Table,
  Text,
  Time,
  toast,
  useGet,
  useSession,
  useState,
} from "../../kit.js";
import { describeKind } from "../attention/kinds.js";
import { FORMATS, NotificationDialog } from "./notification-form.js";

/** @typedef {import("./notification-form.js").Notification} Notification */

const HOUR_MS = 3_600_000;
/** The node waits up to 10 seconds for the receiver. */
const TEST_TIMEOUT_MS = 30_000;

/** @param {...import("../../kit.js").Node} content */
const note = (...content) => h("div", { className: "muted small" }, ...content);

/** It ends with the receiver's own words, so it is not shortened. @param {string} [value] */
const reason = (value) => h(Text, { value, max: 400 });

/** @param {Notification} notification */
const isMuted = ({ muted_until_ms = 0 }) => muted_until_ms > Date.now();

/** @param {Notification} notification */
function delivery(notification) {
  const { failures_in_a_row, last_error, last_success_at_ms, pending, muted_until_ms } =
    notification;
  const [tone, label] = failures_in_a_row
    ? ["bad", "Failing"]
    : last_success_at_ms
      ? ["ok", "Delivered"]
      : ["neutral", "No reports yet"];
  return h(
    "div",
    null,
    h(
      "div",
      { className: "row" },
      h(Badge, { tone }, label),
      isMuted(notification) && h(Badge, { tone: "warn" }, "Muted"),
    ),
    failures_in_a_row > 0 &&
      note(`${plural(failures_in_a_row, "failure")} in a row: `, reason(last_error)),
    Boolean(notification.last_refusal) &&
      note(
        "A message was refused ",
        h(Time, { ms: notification.last_failure_at_ms }),
        ": ",
        reason(notification.last_refusal),
      ),
    pending > 0 && note(`${plural(pending, "message")} pending`),
    Boolean(last_success_at_ms) && note("Last delivery ", h(Time, { ms: last_success_at_ms })),
    isMuted(notification) && note("The mute ends ", h(Time, { ms: muted_until_ms })),
  );
}

/** @param {Notification} notification */
function heartbeat({ heartbeat, heartbeat_error }) {
  if (!heartbeat) return h("span", { className: "muted" }, "Off");
  if (!heartbeat_error) return "On";
  return h(
    "div",
    null,
    h(Badge, { tone: "bad" }, "Failing"),
    note(h(Text, { value: heartbeat_error, max: 80 })),
  );
}

/** @param {Notification} notification */
function title({ name, format, signed, include_errors }) {
  const traits = [
    FORMATS.find(({ value }) => value === format)?.label ?? format,
    signed && "signed",
    include_errors && "with error texts",
  ];
  return h("div", null, h(Text, { value: name }), note(traits.filter(Boolean).join(" · ")));
}

/** @param {Notification} notification */
function filter({ kinds, active }) {
  const value = kinds.map((kind) => describeKind(kind).title).join(", ") || "Default kinds";
  return h(
    "div",
    null,
    h(Text, { value, max: 120 }),
    active.length > 0 && note(plural(active.length, "open item")),
  );
}

/** @param {{url: string, name: string, onClose: () => void}} props */
function MuteDialog({ url, name, onClose }) {
  return h(
    FormDialog,
    {
      title: `Mute ${name}`,
      submit: "Mute",
      onClose,
      onSubmit: (values, key) => api.post(`${url}/mute`, values, { key }),
    },
    h(Field, {
      name: "duration_ms",
      label: "Duration",
      type: "duration",
      required: true,
      defaultValue: HOUR_MS,
      min: 1000,
      max: 30 * 24 * HOUR_MS,
      hint: "Problems that remain are sent afterwards. The heartbeat continues.",
    }),
  );
}

/** @param {{base: string, notification: Notification, onEdit: () => void}} props */
function Actions({ base, notification, onEdit }) {
  const { name } = notification;
  const url = base + path`/${name}`;
  const [testing, setTesting] = useState(false);
  async function test() {
    if (testing) return;
    setTesting(true);
    try {
      const { delivered, accepted, error } = await api.post(
        `${url}/test`,
        {},
        { timeoutMs: TEST_TIMEOUT_MS },
      );
      if (accepted) toast(`The receiver of ${name} accepted the test. Check that it arrives.`);
      else if (delivered) toast(`Delivered a test to ${name}.`);
      else if (error) toast(`The test was not delivered: ${error}`, "bad");
      else toast("The test is still queued.", "warn");
    } catch (error) {
      toast(errorMessage(error), "bad");
    }
    setTesting(false);
    refresh();
  }
  const muted = isMuted(notification);
  const mute = () => openDialog((onClose) => h(MuteDialog, { url, name, onClose }));
  const unmute = () =>
    act(() => api.post(`${url}/mute`, { duration_ms: 0 }, { key: true }), `Unmuted ${name}.`);
  const remove = () =>
    openDialog((onClose) =>
      h(
        Confirm,
        {
          title: `Remove ${name}?`,
          confirm: "Remove notification",
          danger: true,
          onClose,
          onConfirm: (key) => api.delete(url, undefined, { key }),
        },
        "Its URL and its pending messages are deleted.",
        notification.format === "pagerduty" && " Resolve its open alerts in PagerDuty.",
        notification.heartbeat &&
          " Its heartbeat stops, so the outside monitor will report an outage.",
      ),
    );
  return h(
    "div",
    { className: "row" },
    h(Button, { small: true, icon: "send", onClick: test }, testing ? "Sending…" : "Test"),
    h(Button, { small: true, onClick: muted ? unmute : mute }, muted ? "Unmute" : "Mute"),
    h(Button, { small: true, kind: "ghost", icon: "edit", label: `Edit ${name}`, onClick: onEdit }),
    h(Button, {
      small: true,
      kind: "ghost",
      icon: "trash",
      label: `Remove ${name}`,
      onClick: remove,
    }),
  );
}

/** Without a project, those of the cluster. @param {{project?: string}} props */
export function Notifications({ project }) {
  const { can, scoped, permissions = [] } = useSession();
  const writes = scoped ? permissions.includes("manage:*") : can("member");
  const base = project ? path`/v1/projects/${project}/notifications` : "/v1/cluster/notifications";
  const list = useGet(base);
  /** @param {Notification} [notification] */
  const edit = (notification) =>
    openDialog((onClose) =>
      h(NotificationDialog, { base, ofCluster: !project, list: list.data, notification, onClose }),
    );
  const render = () =>
    h(Table, {
      label: "Notifications",
      rows: list.data.notifications,
      rowKey: (row) => row.name,
      empty: h(
        Empty,
        { icon: "bell", title: "Nobody is notified" },
        "Add PagerDuty, Slack, Teams, Google Chat, Discord, Mattermost, or any receiver of JSON.",
      ),
      columns: [
        { label: "Name", cell: title },
        { label: "Kinds", cell: filter },
        { label: "Delivery", wide: true, cell: delivery },
        { label: "Heartbeat", cell: heartbeat },
        writes && {
          label: "Actions",
          actions: true,
          cell: (notification) =>
            h(Actions, { base, notification, onEdit: () => edit(notification) }),
        },
      ],
    });
  return h(
    Card,
    {
      title: "Notifications",
      description: `A message is sent when ${project ? "something needs attention" : "a node, disk, backup or certificate has a problem"}, and when that clears.`,
      actions:
        writes &&
        list.data &&
        h(Button, { kind: "primary", icon: "plus", onClick: () => edit() }, "Add notification"),
      flush: true,
    },
    h(Panel, { of: list, render }),
  );
}
