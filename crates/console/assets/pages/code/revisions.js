// The retained revisions of a code package, with download and rollback.

import {
  act,
  api,
  Badge,
  Button,
  Card,
  download,
  FormDialog,
  formatBytes,
  h,
  openDialog,
  Pager,
  Panel,
  path,
  Table,
  Time,
  useGet,
  useSession,
} from "../../kit.js";
import { MoveField } from "./move.js";
import { differences, Starts, shortHash } from "./settings.js";
import { announce } from "./upload.js";

/**
 * @typedef {import("./settings.js").CodeProps} Props
 * @typedef {import("./settings.js").Revision} Revision
 */

/** @param {Props & {target: Revision, onClose: () => void}} props */
function RollbackDialog({ project, code, target, onClose }) {
  const { revision } = target;
  const differing = differences(code, target);
  /** @param {Record<string, any>} values @param {string} key */
  async function onSubmit({ move_waiting }, key) {
    const url = path`/v1/projects/${project}/codes/${code.name}/rollback`;
    announce(await api.post(url, { revision, move_waiting: move_waiting || undefined }, { key }));
  }
  return h(
    FormDialog,
    {
      title: `Roll back ${code.name}?`,
      submit: `Roll back to revision ${revision}`,
      onClose,
      onSubmit,
    },
    h("p", null, `A new revision gets the files and the settings of revision ${revision}.`),
    differing.length > 0 && h("p", null, "This changes: ", h("strong", null, differing.join(", "))),
    h(
      "p",
      null,
      "Rate limits and limits per key stay as they are.",
      code.application && " To restore them too, roll back the application.",
    ),
    target.revision_policy === "latest"
      ? h("p", null, "Waiting tasks will run the new revision.")
      : h(MoveField, { code }),
  );
}

/** @param {Props & {revisions: Revision[]}} props */
function RevisionTable({ project, code, revisions }) {
  const { can } = useSession();
  /** @param {Revision} row */
  const title = ({ revision }) =>
    h(
      "div",
      { className: "row" },
      `Revision ${revision}`,
      revision === code.revision && h(Badge, { tone: "ok" }, "Current"),
    );
  /** @param {Revision} row */
  const contents = (row) => {
    const before = revisions.find(({ revision }) => revision === row.revision - 1);
    const changed = before ? differences(before, row).join(", ") : "";
    return [
      h(Starts, { key: "starts", of: row }),
      changed && h("div", { key: "changed", className: "muted small" }, `Differs in ${changed}`),
    ];
  };
  /** @param {number} revision */
  async function save(revision) {
    const url = path`/v1/projects/${project}/codes/${code.name}/package`;
    const response = await api.raw("GET", url, { query: { revision } });
    download(`${code.name}-${revision}.zip`, await response.blob());
  }
  /** @param {Revision} target */
  const actions = (target) => {
    const onClick = () =>
      openDialog((onClose) => h(RollbackDialog, { project, code, target, onClose }));
    return h(
      "div",
      { className: "row" },
      target.revision < code.revision &&
        can("member", "deploy", code.name) &&
        h(Button, { small: true, icon: "undo", onClick }, "Roll back"),
      target.package_bytes !== undefined &&
        h(Button, {
          small: true,
          icon: "download",
          label: `Download revision ${target.revision}`,
          onClick: () => act(() => save(target.revision)),
        }),
    );
  };
  return h(Table, {
    label: "Revisions",
    rows: revisions,
    rowKey: (row) => row.revision,
    columns: [
      { label: "Revision", cell: title },
      { label: "Command", wide: true, cell: contents },
      { label: "Package", numeric: true, cell: (row) => formatBytes(row.package_bytes) },
      { label: "Checksum", cell: (row) => shortHash(row.package_checksum) },
      { label: "Git commit", cell: (row) => shortHash(row.git_commit) },
      { label: "Created", cell: (row) => h(Time, { ms: row.created_at_ms }) },
      { label: "Actions", actions: true, cell: actions },
    ],
  });
}

/** @param {Props & {query: Record<string, string>}} props */
export function Revisions({ project, code, query: { previous } }) {
  const list = useGet(path`/v1/projects/${project}/codes/${code.name}/revisions`, { previous });
  return h(
    Card,
    { flush: true },
    h(Panel, {
      of: list,
      render: ({ revisions, next }) => [
        h(RevisionTable, { key: "table", project, code, revisions }),
        h(Pager, { key: "pager", next }),
      ],
    }),
  );
}
